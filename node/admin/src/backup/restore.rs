//! Restoring: a backup comes into a new cluster, of any size. Everything is checked before anything is
//! written; said again after it broke off, it goes on.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_broker::{levels, shard::Phase, tables::Outward};
use heronry_proto::{
    admin::{RestoreAdvanceRequest, RestoreBeginRequest, RestorePhase, RestoreRowsRequest, admin_client::AdminClient},
    raft::SnapshotRow,
};
use indicatif::ProgressBar;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    BackupError, RestoreOutcome, Transport, bans, file,
    manifest::{MANIFEST, Manifest, Unreadable},
};

/// Bytes of rows in one request, one row more or less.
const REQUEST_BYTES: usize = 256 << 10;

/// Requests that wait to be sent.
const WAITING_MAX: usize = 4;

/// Requests under way. Effects keep their order: one at a time.
const UNDER_WAY_MAX: usize = 8;

/// The order in which rows come back: the phase, and whether it is those that come before others of it. All of a pass
/// are there before the next one begins.
const PASSES: [(Phase, bool); 4] = [
    (Phase::Belongings, true),
    (Phase::Belongings, false),
    (Phase::Accounts, false),
    (Phase::Effects, false),
];

/// The manifest of a backup.
pub fn read_manifest(directory: &Path) -> Result<Manifest, BackupError> {
    if !directory.exists() {
        super::refuse_url(directory)?;
    }
    let path = directory.join(MANIFEST);
    let path = path.display();
    Manifest::read(directory).map_err(|error| match error {
        Unreadable::Missing => BackupError::Unusable(format!(
            "there is no {path}: that is no backup, or one that was not finished"
        )),
        Unreadable::Newer(form) => BackupError::Newer(format!(
            "{path} was written by a newer version (its form is {form}): upgrade this program"
        )),
        Unreadable::Damaged(problem) => BackupError::Damaged(format!("{path} is damaged or cannot be read: {problem}")),
    })
}

/// Whether every file is as it was written, and can be read. Returns what in the backup acts on other systems.
pub fn check(directory: &Path, manifest: &Manifest, bar: &ProgressBar) -> Result<BTreeSet<String>, BackupError> {
    bar.set_message("checking");
    let mut outward = BTreeSet::new();
    for shard in &manifest.shards {
        let path = directory.join(file::name(shard.shard));
        let differs = |problem: &str| BackupError::Damaged(format!("{} is damaged: {problem}", path.display()));
        let sum = file::sum(&path, |read| bar.inc(read))
            .map_err(|error| BackupError::Damaged(format!("{} cannot be read: {error}", path.display())))?;
        if sum.bytes != shard.bytes {
            return Err(differs(&format!("it has {} bytes and had {}", sum.bytes, shard.bytes)));
        }
        if sum.sha256 != shard.sha256 {
            return Err(differs("its checksum is wrong"));
        }
        // Whole, and yet not understood: then by this version.
        let looked = file::look(&path, &manifest.map(), |_, (key, row)| {
            outward.extend(Outward::of(&key, &row).map(|it| it.what));
            Ok(())
        });
        let looked = looked.map_err(|problem| {
            let sentence = format!("{} cannot be read by this version: {problem}", path.display());
            BackupError::Newer(sentence)
        })?;
        if (looked.rows, looked.accounts) != (shard.rows, shard.accounts) {
            return Err(differs("it has not the rows that the manifest says"));
        }
    }
    if let Some(bans) = &manifest.bans {
        let path = directory.join(bans::BANS);
        let sum = file::sum(&path, |_| ())
            .map_err(|error| BackupError::Damaged(format!("{} cannot be read: {error}", path.display())))?;
        if (sum.bytes, &sum.sha256) != (bans.bytes, &bans.sha256) {
            return Err(BackupError::Damaged(format!(
                "{} is damaged: its checksum is wrong",
                path.display()
            )));
        }
        bans::read(directory, bans).map_err(BackupError::Damaged)?;
    }
    Ok(outward)
}

/// Restores a backup that has been checked, and tells whether there was anything left to do.
pub async fn restore(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
    manifest: &Manifest,
    is_rehearsal: bool,
    bar: &ProgressBar,
) -> Result<RestoreOutcome, BackupError> {
    bar.set_length(PASSES.len() as u64 * manifest.sums().0);
    // Neither kind of restore continues the other.
    let backup = (manifest.id() ^ u128::from(is_rehearsal)).to_be_bytes().to_vec();
    let begin = RestoreBeginRequest {
        backup: backup.clone().into(),
        feature_level: manifest
            .feature_level
            .max(if is_rehearsal { levels::SINK_CONTROL } else { 0 }),
        domains: manifest.domains.clone(),
        added_domains: manifest.added_domains.clone(),
        at: manifest.shards.iter().map(|shard| shard.at).max().unwrap_or_default(),
    };
    let begun = phase(admin.restore_begin(begin).await?.into_inner().phase());
    if begun == Phase::Done {
        return Ok(RestoreOutcome::RestoredAlready);
    }
    if let Some(bans) = &manifest.bans {
        // Before anybody can come in.
        bans::restore(admin, &bans::read(directory, bans).map_err(BackupError::Damaged)?).await?;
    }
    for (number, (phase, first)) in PASSES.into_iter().enumerate().filter(|(_, (phase, _))| *phase >= begun) {
        let (send, requests) = mpsc::channel(WAITING_MAX);
        bar.set_position(number as u64 * manifest.sums().0);
        bar.set_message(match phase {
            Phase::Belongings => "what accounts own",
            Phase::Accounts => "accounts",
            Phase::Effects | Phase::Done => "what was under way",
        });
        let reading = Reading {
            directory: directory.to_owned(),
            manifest: manifest.clone(),
            phase,
            first,
            is_rehearsal,
            send,
            bar: bar.clone(),
        };
        let reader = tokio::task::spawn_blocking(move || reading.read());
        let at_once = if phase == Phase::Effects { 1 } else { UNDER_WAY_MAX };
        let sent = ReceiverStream::new(requests)
            .map(|rows| {
                let mut admin = admin.clone();
                let backup = backup.clone().into();
                let phase = wire_phase(phase).into();
                async move { admin.restore_rows(RestoreRowsRequest { backup, phase, rows }).await }
            })
            .buffered(at_once)
            .try_for_each(|_| std::future::ready(Ok(())))
            .await;
        let read = reader.await;
        sent?;
        read.map_err(|_| BackupError::Damaged("the backup could not be read".to_owned()))?
            .map_err(BackupError::Damaged)?;
        if !first {
            let advance = RestoreAdvanceRequest {
                backup: backup.clone().into(),
                to: wire_phase(phase.next()).into(),
            };
            admin.restore_advance(advance).await?;
        }
    }
    Ok(RestoreOutcome::Restored)
}

/// Reads the rows of one pass on a thread of its own; what waits to be sent is bounded.
struct Reading {
    directory: PathBuf,
    manifest: Manifest,
    phase: Phase,
    first: bool,
    is_rehearsal: bool,
    send: mpsc::Sender<Vec<SnapshotRow>>,
    bar: ProgressBar,
}

impl Reading {
    fn read(self) -> Result<(), String> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for shard in &self.manifest.shards {
            let path = self.directory.join(file::name(shard.shard));
            let looked = file::look(&path, &self.manifest.map(), |place, (key, value)| {
                if (place.phase, place.first) != (self.phase, self.first) {
                    return Ok(());
                }
                let outward = Outward::of(&key, &value).filter(|_| self.is_rehearsal);
                let Some(value) = outward.map_or(Some(value), |it| it.at_rest) else {
                    return Ok(());
                };
                let more = key.len() + value.len();
                if bytes + more > REQUEST_BYTES && !rows.is_empty() {
                    self.send(std::mem::take(&mut rows))?;
                    bytes = 0;
                }
                bytes += more;
                rows.push(SnapshotRow { key, value });
                Ok(())
            });
            looked.map_err(|problem| format!("{}: {problem}", path.display()))?;
            self.bar.inc(shard.bytes);
        }
        if !rows.is_empty() {
            self.send(rows)?;
        }
        Ok(())
    }

    fn send(&self, rows: Vec<SnapshotRow>) -> Result<(), String> {
        // The broker has given up; it says why itself.
        let gone = |_| "the broker takes no more".to_owned();
        self.send.blocking_send(rows).map_err(gone)
    }
}

fn phase(phase: RestorePhase) -> Phase {
    match phase {
        RestorePhase::Belongings => Phase::Belongings,
        RestorePhase::Accounts => Phase::Accounts,
        RestorePhase::Effects => Phase::Effects,
        RestorePhase::Restored => Phase::Done,
    }
}

fn wire_phase(phase: Phase) -> RestorePhase {
    match phase {
        Phase::Belongings => RestorePhase::Belongings,
        Phase::Accounts => RestorePhase::Accounts,
        Phase::Effects => RestorePhase::Effects,
        Phase::Done => RestorePhase::Restored,
    }
}
