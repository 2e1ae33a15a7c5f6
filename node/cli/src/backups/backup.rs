//! `heronry backup DIR`: of a running cluster, or of the disks of a stopped one.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use futures::{StreamExt as _, stream};
use heronry_node_admin::backup::{self, BackupError, Making, left_out, manifest::Manifest};
use heronry_node_backup::{Disks, written};
use heronry_node_config::Config;

use super::{converting::through_scratch, url_of, with_store, work::Work};
use crate::{
    Failure,
    client::{self, Interruption},
    failure, note,
    output::counted,
    progress, say,
};

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The directory to write, for its owner alone (mode 0700): a new one, or an empty one. Or s3://BUCKET/PATH
    directory: PathBuf,
    #[command(flatten)]
    how: Making,
    /// Read the data directories of stopped cores, when the cluster has lost its majority
    #[arg(long, value_name = "DATA", num_args = 1.., conflicts_with = "no_wait")]
    from_data: Vec<PathBuf>,
    /// Make a backup even if some shards are on none of those
    #[arg(long, requires = "from_data")]
    allow_missing: bool,
    /// Where copies are kept meanwhile, for S3 and --from-data [default: the data directory, or the present one]
    #[arg(long, value_name = "DIR")]
    work: Option<PathBuf>,
    /// Say what was written as JSON
    #[arg(long)]
    json: bool,
}

/// The shards of which a rescue may lack something.
#[derive(Default, serde::Serialize)]
struct Lacking {
    missing: Vec<usize>,
    may_be_behind: Vec<usize>,
}

pub(crate) fn run(args: &BackupArgs, config: &Config) -> Result<(), Failure> {
    let (began, url) = (Instant::now(), url_of(&args.directory));
    if let Some(url) = &url {
        with_store(url, config, async |store| Ok(store.require_empty().await?))?;
    }
    let take = || Work::take(args.work.as_deref(), config, ("backup", &args.directory));
    let work = (url.is_some() || !args.from_data.is_empty()).then(take).transpose()?;
    let directory = match work.as_ref().filter(|_| url.is_some()) {
        Some(work) => work.empty("backup")?,
        None => args.directory.clone(),
    };
    let (manifest, lacking) = match work.as_ref().filter(|_| !args.from_data.is_empty()) {
        Some(work) => rescue(args, config, work, &directory).map(|(manifest, lacking)| (manifest, Some(lacking)))?,
        None => (of_cluster(&args.how, config, &directory)?, None),
    };
    if let Some(url) = &url {
        with_store(url, config, async |store| Ok(store.upload(&directory).await?))?;
    } else if config.backup.key_file.is_some() {
        note("a single backup in a directory is not encrypted");
    }
    report(args, &manifest, lacking, began.elapsed());
    Ok(())
}

fn of_cluster(how: &Making, config: &Config, directory: &Path) -> Result<Manifest, Failure> {
    let bar = progress::bar(Some(0));
    let made = client::ask_within(config, None, async |admin| {
        backup::write(admin, directory, how, &bar).await
    });
    bar.finish_and_clear();
    let (manifest, is_unsettled) = made?;
    if is_unsettled {
        note(
            "messages that are on their way between shards may be missing until `heronry cluster upgrade` has been run",
        );
    }
    Ok(manifest)
}

fn rescue(args: &BackupArgs, config: &Config, work: &Work, directory: &Path) -> Result<(Manifest, Lacking), Failure> {
    let (disks, mut lacking) = (Disks::open(&args.from_data, config)?, Lacking::default());
    for (shard, replica) in disks.replicas.iter().enumerate() {
        lacking.missing.extend(replica.is_none().then_some(shard));
        lacking
            .may_be_behind
            .extend(replica.as_ref().filter(|it| it.may_be_behind).map(|_| shard));
    }
    let named = |shards: &[usize]| Vec::from_iter(shards.iter().map(usize::to_string)).join(", ");
    if !lacking.missing.is_empty() {
        let also = if lacking.missing[0] == 0 {
            ", and all streams, added domains and keys"
        } else {
            ""
        };
        let missing = format!(
            "missing are the shards {} of {}, with their accounts and topics{also}",
            named(&lacking.missing),
            disks.head.shards
        );
        if !args.allow_missing {
            return Err(Failure::refused(format!(
                "{missing}: name the data of more cores, or add --allow-missing"
            )));
        }
        note(missing);
    }
    if !lacking.may_be_behind.is_empty() {
        note(format_args!(
            "the shards {} may be behind: the nodes that are not named were a majority. The last write here is of {}",
            named(&lacking.may_be_behind),
            written(disks.head.time)
        ));
    }
    note("this command's configuration decides what has expired: it should be that of the nodes");
    backup::prepare(directory)?;
    let source = (&disks.head, stream::iter(disks.writes()).boxed_local());
    Ok((
        super::run(through_scratch(source, async |_| Ok(()), config, work, directory))?,
        lacking,
    ))
}

impl From<BackupError> for Interruption {
    fn from(error: BackupError) -> Self {
        let (code, sentence) = match error {
            BackupError::Broker(status) => return Self::Broker(status),
            BackupError::Unusable(sentence) => (failure::USAGE, sentence),
            BackupError::Full(sentence) => (failure::FULL, sentence),
            BackupError::Damaged(sentence) => (failure::DAMAGED, sentence),
            BackupError::Newer(sentence) => (failure::NEWER, sentence),
        };
        Self::Local(Failure::new(code, sentence))
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        match Interruption::from(error) {
            Interruption::Local(failure) => failure,
            Interruption::Broker(status) => Self::new(1, status.message()),
        }
    }
}

fn report(args: &BackupArgs, manifest: &Manifest, lacking: Option<Lacking>, took: Duration) {
    let (bytes, rows, accounts) = manifest.sums();
    if args.json {
        let mut all = serde_json::json!({
            "backup": manifest.backup,
            "directory": args.directory,
            "cluster": manifest.cluster,
            "shards": manifest.shards.len(),
            "accounts": accounts,
            "rows": rows,
            "bytes": bytes,
            "bans": manifest.bans.as_ref().map_or(0, |bans| bans.networks),
            "seconds": took.as_secs_f64(),
            "left_out": left_out(),
        });
        lacking
            .iter()
            .for_each(|lacking| all["rescue"] = serde_json::json!(lacking));
        return say(all);
    }
    say(format_args!(
        "{} ({} of {}, {} KiB) in {}",
        counted(accounts, "account"),
        counted(rows, "row"),
        counted(manifest.shards.len(), "shard"),
        bytes >> 10,
        args.directory.display()
    ));
    note_left_out();
}

/// Says so, beside what was asked for.
pub(super) fn note_left_out() {
    use std::io::Write as _;
    // A reader that has gone away is not our failure.
    let _ = writeln!(io::stderr(), "left out on purpose: {}", left_out().join(", "));
    let _ = writeln!(
        io::stderr(),
        "persistent MQTT sessions are kept, with their subscriptions and queues"
    );
}
