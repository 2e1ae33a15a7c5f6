//! Writing a backup: all rows of all shards, each shard as of one moment, and a manifest that is written last.
//!
//! What is in the directory is a backup when its manifest is; a command that did not come to its end leaves none.

use std::{
    collections::BTreeSet,
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

use heronry_broker::shard::ShardMap;
use heronry_proto::admin::{
    BackupReply, BackupRequest, BackupSettleRequest, BackupShardRequest, admin_client::AdminClient,
};
use heronry_xmpp::hex;
use indicatif::ProgressBar;
use tonic::{Code, Status};

use super::{
    BackupError, Making, Transport, bans,
    file::{self, ShardFile, Unread},
    manifest::{Bans, MANIFEST, Manifest, Shard, map_of},
    removals::Census,
    unwritable,
};

/// How long a shard may have no leader, or its rows may break off, before the backup fails.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(60);

/// How long it waits before a shard is asked for again.
const TRY_AGAIN: Duration = Duration::from_millis(500);

/// How often the shards are copied while accounts are replaced by others of their names.
const COPIES_MAX: usize = 3;

struct Copied {
    shards: Vec<Shard>,
    census: Census,
    is_unsettled: bool,
}

/// Writes a backup, by default after the messages between shards have come to rest. The flag with the manifest tells
/// that the cluster is too old for that. `bar` counts shards.
pub async fn write(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
    how: &Making,
    bar: &ProgressBar,
) -> Result<(Manifest, bool), BackupError> {
    // Only a broker that answers makes a directory.
    let of = admin.backup(BackupRequest {}).await?.into_inner();
    prepare(directory)?;
    let mut copied = copy(admin, &of, directory, how, bar).await?;
    for _ in 1..COPIES_MAX {
        if copied.census.has_successors() {
            copied = copy(admin, &of, directory, how, bar).await?;
        }
    }
    let Copied {
        shards,
        census,
        is_unsettled,
    } = copied;
    let manifest = manifest(of, shards, bans::back_up(admin, directory).await?, census.removed())?;
    let written = manifest.write(directory);
    written.map_err(|error| unwritable(&directory.join(MANIFEST), &error))?;
    Ok((manifest, is_unsettled))
}

/// Writes the files of all shards.
async fn copy(
    admin: &mut AdminClient<impl Transport>,
    of: &BackupReply,
    directory: &Path,
    how: &Making,
    bar: &ProgressBar,
) -> Result<Copied, BackupError> {
    // Before the wait, in which earlier removals reach all shards.
    let mut census = retrying(async || Census::take(admin).await).await?;
    let is_unsettled = !how.no_wait && !settle(admin).await?;
    bar.set_length(of.shards.into());
    bar.set_position(0);
    let map = map_of(founded(of), of.shards as usize);
    let mut shards: Vec<Shard> = Vec::new();
    for shard in 0..of.shards {
        let before: u64 = shards.iter().map(|shard| shard.bytes).sum();
        let progress = |bytes: u64| bar.set_message(format!("{} KiB", (before + bytes) >> 10));
        shards.push(retrying(async || write_shard(admin, directory, shard, &map, &progress).await).await?);
        let path = directory.join(file::name(shard));
        file::look(&path, &map, |_, (key, row)| census.note(&key, &row)).map_err(|problem| unread(shard, problem))?;
        bar.inc(1);
    }
    Ok(Copied {
        shards,
        census,
        is_unsettled,
    })
}

/// Waits for the messages between shards; false if the cluster is too old for that.
async fn settle(admin: &mut AdminClient<impl Transport>) -> Result<bool, Status> {
    match admin.backup_settle(BackupSettleRequest {}).await {
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::FailedPrecondition) => Ok(false),
        settled => settled.map(|_| true),
    }
}

/// A directory that can become a backup. What a backup that did not come to its end has left there is removed.
pub fn prepare(directory: &Path) -> Result<(), BackupError> {
    let failed = |error: io::Error| unwritable(directory, &error);
    if !directory.exists() {
        use std::os::unix::fs::DirBuilderExt as _;
        let mut builder = fs::DirBuilder::new();
        return builder.recursive(true).mode(0o700).create(directory).map_err(failed);
    }
    let mut left = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        if file::is_ours(&name.to_string_lossy()) {
            left.push(entry.path());
            continue;
        }
        let what = match name.to_str() {
            Some(MANIFEST) => "has a backup already",
            _ => "is not empty",
        };
        return Err(BackupError::Unusable(format!(
            "{} {what}: name another directory",
            directory.display()
        )));
    }
    left.into_iter().try_for_each(fs::remove_file).map_err(failed)
}

/// Repeats a step from its beginning while a shard is unavailable, or its rows break off.
async fn retrying<T>(mut step: impl AsyncFnMut() -> Result<T, BackupError>) -> Result<T, BackupError> {
    let until = Instant::now() + UNAVAILABLE_MAX;
    loop {
        match step().await {
            Err(BackupError::Broker(status)) if status.code() == Code::Unavailable && Instant::now() < until => {
                tokio::time::sleep(TRY_AGAIN).await;
            }
            done => return done,
        }
    }
}

/// One attempt to write a shard's file, which is then read again.
async fn write_shard(
    admin: &mut AdminClient<impl Transport>,
    directory: &Path,
    shard: u32,
    map: &ShardMap,
    progress: &impl Fn(u64),
) -> Result<Shard, BackupError> {
    let path = directory.join(file::name(shard));
    let failed = |error: io::Error| unwritable(&path, &error);
    let shards = map.shards().into();
    let mut chunks = admin
        .backup_shard(BackupShardRequest { shard, shards })
        .await?
        .into_inner();
    let mut file = ShardFile::create(&path).map_err(failed)?;
    while let Some(reply) = chunks.message().await? {
        for chunk in &reply.chunks {
            file.add(chunk).map_err(failed)?;
        }
        progress(file.bytes());
    }
    let sum = file.finish().map_err(failed)?;
    let looked = file::look(&path, map, |_, _| Ok(())).map_err(|problem| unread(shard, problem))?;
    Ok(Shard {
        shard,
        file: file::name(shard),
        bytes: sum.bytes,
        sha256: sum.sha256,
        rows: looked.rows,
        accounts: looked.accounts,
        term: looked.position.term,
        index: looked.position.index,
        at: looked.position.at.0,
    })
}

/// The meaning of a shard's file that has just been written and cannot be read.
fn unread(shard: u32, problem: Unread) -> BackupError {
    match problem {
        // The stream has ended before the shard's rows have: its leader may have died.
        Unread::Early => Status::unavailable(format!("the rows of shard {shard} came in part only")).into(),
        Unread::Newer(problem) => {
            let sentence = format!(
                "shard {shard} cannot be backed up by this program, which is older than the broker's: {problem}; use the `heronry` that the broker runs"
            );
            BackupError::Newer(sentence)
        }
        Unread::Damaged(problem) | Unread::Unwanted(problem) => {
            let sentence = format!("the rows of shard {shard} are damaged, and there is no backup: {problem}");
            BackupError::Damaged(sentence)
        }
    }
}

/// The number of shards at the founding, if they have been split since. Older nodes say 0.
fn founded(of: &BackupReply) -> Option<u32> {
    Some(of.shards_founded).filter(|founded| (1..of.shards).contains(founded))
}

fn manifest(
    of: BackupReply,
    shards: Vec<Shard>,
    bans: Option<Bans>,
    removed: BTreeSet<String>,
) -> Result<Manifest, BackupError> {
    let mut name = [0; 16];
    getrandom::fill(&mut name)
        .map_err(|error| Status::internal(format!("the system gives no random bytes: {error}")))?;
    let now = heronry_node_clock::unix_time();
    Ok(Manifest {
        shards_founded: founded(&of),
        form: Manifest::form_with(bans.as_ref()),
        backup: hex::encode(&name),
        made: now.as_secs(),
        version: of.version,
        cluster: of.cluster,
        name: of.name,
        map_version: of.map_version,
        feature_level: of.feature_level,
        domains: of.domains,
        added_domains: of.added_domains,
        shards,
        bans,
        sha256: String::new(),
        removed,
        removed_sha256: None,
    })
}
