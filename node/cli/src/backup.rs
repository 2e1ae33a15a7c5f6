//! `heronry backup DIR`.

use std::{
    io,
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use heronry_node_admin::backup::{self, BackupError, Making, left_out, manifest::Manifest};
use heronry_node_config::Config;

use super::{
    Failure,
    client::{self, Interruption},
    failure, note, progress, say,
};

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// The directory to write, for its owner alone (mode 0700): a new one, or an empty one
    directory: PathBuf,
    #[command(flatten)]
    how: Making,
    /// Say what was written as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &BackupArgs, config: &Config) -> Result<(), Failure> {
    let began = Instant::now();
    let bar = progress::bar(Some(0));
    let made = client::ask_within(config, None, async |admin| {
        backup::write(admin, &args.directory, &args.how, &bar).await
    });
    bar.finish_and_clear();
    let (manifest, is_unsettled) = made?;
    if is_unsettled {
        note(
            "messages that are on their way between shards may be missing until `heronry cluster upgrade` has been run",
        );
    }
    report(args, &manifest, began.elapsed());
    Ok(())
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

fn report(args: &BackupArgs, manifest: &Manifest, took: Duration) {
    let (bytes, rows, accounts) = manifest.sums();
    if args.json {
        return say(serde_json::json!({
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
        }));
    }
    say(format_args!(
        "{accounts} accounts ({rows} rows of {} shards, {} KiB) in {}",
        manifest.shards.len(),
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
