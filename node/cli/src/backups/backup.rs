//! `heronry backup DIR`: of a running cluster, or of the disks of a stopped one. Also the verbs of `heronry backup`.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::{Args, Subcommand};
use futures::{StreamExt as _, stream};
use heronry_node_admin::backup::{self, BackupError, Making, left_out, manifest::Manifest};
use heronry_node_backup::{Disks, written};
use heronry_node_config::Config;

use super::{converting::through_scratch, list, standby, url_of, with_store, work::Work};
use crate::{
    Failure,
    client::{self, Interruption},
    failure, note,
    output::{Form, counted},
    progress, say,
};

/// Words that are more likely a guess at a verb than the name of a new directory.
const VERB_LIKE: &str = "add cancel check create delete describe download get help info inspect list ls make prune remove \
    restore rm run show start state status stop validate verify";

#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// The directory to write, for its owner alone (mode 0700): a new one, or an empty one. Or s3://BUCKET/PATH
    #[arg(required = true)]
    directory: Option<PathBuf>,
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
    #[command(flatten)]
    form: Form,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the backups at a place, with the times that they cover
    List {
        /// A backup, or a folder of backups: a directory, or s3://BUCKET/PATH [default: `backup.to`]
        place: Option<PathBuf>,
    },
    /// Print how far the continuous backup reaches: exit code 0 if it is current, 1 if it is behind or off
    #[command(alias = "show")]
    Status,
}

/// The shards of which a rescue may lack something.
#[derive(Default, serde::Serialize)]
struct Lacking {
    missing: Vec<usize>,
    may_be_behind: Vec<usize>,
}

pub(crate) fn run(args: &BackupArgs, config: &Config) -> Result<(), Failure> {
    match (&args.verb, &args.directory) {
        (Some(Verb::List { place }), None) => list::run(place.as_deref(), args.form, config),
        (Some(Verb::Status), None) => standby::show(args.form, config),
        (None, Some(word)) if is_verb_like(word) && !word.is_dir() => Err(Failure::usage(format!(
            "`{0}` is not a backup command: see `heronry backup --help`, or write ./{0} for a directory of that name",
            word.display()
        ))),
        (None, Some(target)) => write(args, target, config),
        _ => Err(Failure::usage("give either a directory, or `list` or `status`")),
    }
}

/// Whether it is a common verb, or a misspelling of `list` or `status`.
fn is_verb_like(word: &Path) -> bool {
    let word = word.to_string_lossy().to_lowercase();
    let is_misspelt = ["list", "status"]
        .iter()
        .any(|verb| strsim::osa_distance(verb, &word) == 1);
    VERB_LIKE.split(' ').any(|verb| verb == word) || (is_misspelt && word != "last" && !word.contains('/'))
}

fn write(args: &BackupArgs, target: &Path, config: &Config) -> Result<(), Failure> {
    let (began, url) = (Instant::now(), url_of(target));
    if let Some(url) = &url {
        with_store(url, config, async |store| Ok(store.require_empty().await?))?;
    }
    let take = || Work::take(args.work.as_deref(), config, ("backup", target));
    let work = (url.is_some() || !args.from_data.is_empty()).then(take).transpose()?;
    let directory = match work.as_ref().filter(|_| url.is_some()) {
        Some(work) => work.empty("backup")?,
        None => target.to_owned(),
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
    report(args.form, target, &manifest, lacking, began.elapsed());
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

fn report(form: Form, target: &Path, manifest: &Manifest, lacking: Option<Lacking>, took: Duration) {
    let (bytes, rows, accounts) = manifest.sums();
    if form.json {
        let mut all = serde_json::json!({
            "backup": manifest.backup,
            "directory": target,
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
        target.display()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guessed_verb_is_not_taken_for_a_directory() {
        for word in ["help", "ls", "restore", "verify", "LIST", "lsit", "stats", "stauts"] {
            assert!(is_verb_like(Path::new(word)), "{word}");
        }
        for word in [
            "monday",
            "backup",
            "last",
            "latest",
            "./list",
            "list/",
            "/list",
            "s3://list",
        ] {
            assert!(!is_verb_like(Path::new(word)), "{word}");
        }
    }
}
