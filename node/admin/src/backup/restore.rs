//! Restoring: a backup comes into a new cluster of any size, or one of its domains into a running one. Everything is checked before anything is
//! written; said again after it broke off, it goes on.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_broker::{
    domains::{DomainRow, DomainState},
    levels,
    link::streams::{Change, Changing},
    shard::{DomainRows, Phase, ShardMap},
    tables::{Outward, Table},
};
use heronry_proto::{
    admin::{
        ClusterStatusRequest, RestoreAdvanceRequest, RestoreBeginRequest, RestorePhase, RestoreRowsRequest,
        admin_client::AdminClient,
    },
    raft::SnapshotRow,
};
use heronry_rows::Value;
use heronry_xmpp::jid::BareJid;
use indicatif::ProgressBar;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    BackupError, RestoreOutcome, Transport, bans, file,
    manifest::{MANIFEST, Manifest, Unreadable, map_of},
    removals,
    setup::Setup,
};

/// Bytes of rows in one request, one row more or less.
const REQUEST_BYTES: usize = 256 << 10;

/// Rows in one request that the files do not give, such as removals of accounts.
const REQUEST_FURTHER: usize = 64;

/// Requests that wait to be sent.
const WAITING_MAX: usize = 4;

/// Requests under way. Effects keep their order: one at a time.
const UNDER_WAY_MAX: usize = 8;

/// The order in which rows come back. All of a pass are there before the next one begins.
const PASSES: [(Phase, Pass); 5] = [
    (Phase::Belongings, Pass::First),
    (Phase::Belongings, Pass::Main),
    (Phase::Belongings, Pass::Streams),
    (Phase::Accounts, Pass::Main),
    (Phase::Effects, Pass::Main),
];

/// A part of a phase.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// The rows without which others would be dropped.
    First,
    Main,
    /// The catalog of one domain, which a running cluster may act on as soon as it has it.
    Streams,
}

/// What of a checked backup comes back.
#[derive(Default)]
pub struct Contents {
    /// What in it acts on other systems.
    pub outward: BTreeSet<String>,
    /// Its accounts.
    pub accounts: u64,
    /// Its rows.
    pub rows: u64,
    /// What a new cluster may have too.
    pub(super) setup: Setup,
    /// Its accounts whose predecessors were removed while it was made.
    pub(super) successors: Vec<String>,
    pub(super) only: Option<DomainRows>,
}

/// The manifest of a backup.
pub fn read_manifest(directory: &Path) -> Result<Manifest, BackupError> {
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

/// Whether every file is as it was written, and can be read. Returns what it has, or what it has of one domain.
pub fn check(
    directory: &Path,
    manifest: &Manifest,
    domain: Option<&str>,
    bar: &ProgressBar,
) -> Result<Contents, BackupError> {
    bar.set_message("checking");
    let all = || manifest.domains.iter().chain(&manifest.added_domains).cloned();
    let only = domain.map(|domain| DomainRows::new(&prepared(domain), all()));
    let mut is_whole = only
        .as_ref()
        .is_none_or(|only| all().any(|domain| domain == only.domain()));
    let mut contents = Contents {
        only,
        ..Contents::default()
    };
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
        let looked = file::look(&path, &manifest.map(), |place, (key, row)| {
            if contents.only.as_mut().is_none_or(|only| only.takes(&key, &row)) {
                contents.outward.extend(Outward::of(&key, &row).map(|it| it.what));
                contents.accounts += u64::from(place.phase == Phase::Accounts);
                contents.rows += 1;
                contents.successors.extend(removals::successor(&manifest.removed, &key));
                if shard.shard == 0 {
                    contents.setup.take(&key, &row);
                }
                is_whole &= Table::of_key(&key) != Some(Table::Domain)
                    || DomainRow::decode(row).is_ok_and(|row| row.state() != DomainState::Removing);
            }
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
    match domain {
        None => contents.rows = manifest.sums().1,
        Some(_) if is_whole => {}
        Some(domain) => {
            return Err(BackupError::Unusable(format!(
                "the backup has no domain {domain:?}, or was made while that was removed: take an earlier one, or an \
                 earlier time with --at; `heronry audit` tells when a domain was removed"
            )));
        }
    }
    Ok(contents)
}

/// The name of a domain as rows have it.
pub fn prepared(domain: &str) -> String {
    BareJid::new(None, domain).map_or_else(|_| domain.to_owned(), |domain| domain.to_string())
}

/// Restores a backup that has been checked, and tells whether there was anything left to do.
pub async fn restore(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
    backup: (&Manifest, &Contents),
    is_rehearsal: bool,
    bar: &ProgressBar,
) -> Result<RestoreOutcome, BackupError> {
    restore_with(admin, directory, backup, &[], is_rehearsal, bar).await
}

/// As [`restore`], with further rows of accounts, each for its phase.
pub(super) async fn restore_with(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
    (manifest, contents): (&Manifest, &Contents),
    further: &[(Phase, SnapshotRow)],
    is_rehearsal: bool,
    bar: &ProgressBar,
) -> Result<RestoreOutcome, BackupError> {
    bar.set_length(PASSES.len() as u64 * manifest.sums().0);
    let (domain, target) = (
        contents.only.as_ref().map(DomainRows::domain),
        map_of_cluster(admin).await?,
    );
    // No kind of restore continues another.
    let of_domain = domain
        .and_then(|domain| Sha256::digest(domain).first_chunk().copied())
        .map_or(0, u128::from_be_bytes);
    let backup = (manifest.id() ^ u128::from(is_rehearsal) ^ of_domain)
        .to_be_bytes()
        .to_vec();
    let mut begin = RestoreBeginRequest {
        backup: backup.clone().into(),
        feature_level: manifest
            .feature_level
            .max(if is_rehearsal { levels::SINK_CONTROL } else { 0 }),
        domains: manifest.domains.clone(),
        added_domains: manifest.added_domains.clone(),
        at: manifest.shards.iter().map(|shard| shard.at).max().unwrap_or_default(),
        only_domain: domain.unwrap_or_default().to_owned(),
    };
    if let Some(domain) = domain {
        begin.feature_level = begin.feature_level.max(levels::STANDBYS);
        (begin.domains, begin.added_domains) = (Vec::new(), vec![domain.to_owned()]);
    }
    let begun = phase(admin.restore_begin(begin).await?.into_inner().phase());
    if begun == Phase::Done {
        return Ok(RestoreOutcome::RestoredAlready);
    }
    if let Some(bans) = manifest.bans.as_ref().filter(|_| domain.is_none()) {
        // Before anybody can come in.
        bans::restore(admin, &bans::read(directory, bans).map_err(BackupError::Damaged)?).await?;
    }
    for (number, (phase, pass)) in PASSES.into_iter().enumerate().filter(|(_, (phase, _))| *phase >= begun) {
        let (send, requests) = mpsc::channel(WAITING_MAX);
        bar.set_position(number as u64 * manifest.sums().0);
        bar.set_message(match phase {
            Phase::Belongings => "what accounts own",
            Phase::Accounts => "accounts",
            Phase::Effects | Phase::Done => "what was under way",
        });
        let further = further.iter().filter(|(of, _)| (*of, Pass::Main) == (phase, pass));
        let reading = Reading {
            further: further.map(|(_, row)| row.clone()).collect(),
            directory: directory.to_owned(),
            manifest: manifest.clone(),
            phase,
            pass,
            only: contents.only.clone(),
            target: target.clone(),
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
        if phase != Phase::Belongings || pass == Pass::Streams {
            let advance = RestoreAdvanceRequest {
                backup: backup.clone().into(),
                to: wire_phase(phase.next()).into(),
            };
            admin.restore_advance(advance).await?;
        }
    }
    Ok(RestoreOutcome::Restored)
}

/// The map of the cluster, unless its feature level cannot give a stream new parts.
async fn map_of_cluster(admin: &mut AdminClient<impl Transport>) -> Result<Option<ShardMap>, BackupError> {
    let status = admin.cluster_status(ClusterStatusRequest {}).await?.into_inner();
    let sharding = status.sharding.filter(|_| status.feature_level >= levels::STANDBYS);
    Ok(sharding.map(|it| map_of(Some(it.founded), it.shards as usize)))
}

/// Reads the rows of one pass on a thread of its own; what waits to be sent is bounded.
struct Reading {
    directory: PathBuf,
    manifest: Manifest,
    phase: Phase,
    pass: Pass,
    only: Option<DomainRows>,
    /// Rows of this pass that the files do not give.
    further: Vec<SnapshotRow>,
    /// As from [`map_of_cluster`].
    target: Option<ShardMap>,
    is_rehearsal: bool,
    send: mpsc::Sender<Vec<SnapshotRow>>,
    bar: ProgressBar,
}

impl Reading {
    fn read(mut self) -> Result<(), String> {
        let (mut rows, mut bytes, mut only) = (Vec::new(), 0, self.only.take());
        // The first shard's catalog is the one that counts.
        let shards = if self.pass == Pass::Streams {
            usize::from(only.is_some())
        } else {
            usize::MAX
        };
        for shard in self.manifest.shards.iter().take(shards) {
            let path = self.directory.join(file::name(shard.shard));
            let looked = file::look(&path, &self.manifest.map(), |place, (key, value)| {
                let is_catalog = Table::of_key(&key) == Some(Table::StreamCatalog);
                let pass = match place.first {
                    true if is_catalog && only.is_some() => Pass::Streams,
                    true => Pass::First,
                    false => Pass::Main,
                };
                if (place.phase, pass) != (self.phase, self.pass)
                    || removals::is_session_of(&self.manifest.removed, &key)
                    || only.as_mut().is_some_and(|it| !it.takes(&key, &value))
                {
                    return Ok(());
                }
                let value = is_catalog.then(|| self.in_order(&value)).flatten().unwrap_or(value);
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
                if shard.shard == 0 && Table::of_key(&key) == Some(Table::Policy) {
                    // It ends its request, since it may grow by what the cluster has.
                    bytes = REQUEST_BYTES;
                }
                rows.push(SnapshotRow { key, value });
                Ok(())
            });
            looked.map_err(|problem| format!("{}: {problem}", path.display()))?;
            self.bar.inc(shard.bytes);
        }
        if !rows.is_empty() {
            self.send(rows)?;
        }
        if self.phase == Phase::Effects {
            let domain = only.as_ref().map(DomainRows::domain);
            self.further.extend(removals::effects(&self.manifest.removed, domain));
        }
        let mut requests = self.further.chunks(REQUEST_FURTHER);
        requests.try_for_each(|rows| self.send(rows.to_vec()))
    }

    /// The row of a stream, with the parts that keep the order of its publishers.
    fn in_order(&self, row: &Value) -> Option<Value> {
        let Change::PutStream(mut stream) = Changing::decode(row.clone()).ok()?.change? else {
            return None;
        };
        stream.keep_order(&self.manifest.map(), self.target.as_ref()?);
        Some(Changing::from(Change::PutStream(stream)).encode_to_vec().into())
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
