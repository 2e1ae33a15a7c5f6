//! `heronry restore DIR`.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use heronry_node_admin::backup::{
    RestoreOutcome, Restoring, left_out,
    manifest::Manifest,
    restore::{check, read_manifest, restore},
};
use heronry_node_config::Config;

use super::{Failure, backup::note_left_out, client, printable, progress, say};

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// What `heronry backup` has written
    directory: PathBuf,
    #[command(flatten)]
    how: Restoring,
    /// Say what was restored as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &RestoreArgs, config: &Config) -> Result<(), Failure> {
    let began = Instant::now();
    let manifest = read_manifest(&args.directory)?;
    let (bytes, ..) = manifest.sums();
    let bar = progress::bar(Some(bytes));
    let checked = check(&args.directory, &manifest, &bar);
    bar.finish_and_clear();
    let outward = Vec::from_iter(checked?);
    if !outward.is_empty() {
        let (all, what) = (
            printable(&outward.join(", ")),
            match args.how.rehearsal {
                true => "at rest in this rehearsal",
                false => "acts on other systems once it is restored, unless with --rehearsal",
            },
        );
        let _ = writeln!(io::stderr(), "{what}: {all}");
    }
    let configured = outward_keys(config);
    if !configured.is_empty() {
        let all = configured.join(", ");
        let _ = writeln!(
            io::stderr(),
            "acts on other systems also in a rehearsal, unless it is unset: {all}"
        );
    }
    if args.how.check {
        report(args, &manifest, &outward, RestoreOutcome::Checked, began.elapsed());
        return Ok(());
    }
    let bar = progress::bar(Some(0));
    let restored = client::ask_within(config, None, async |admin| {
        restore(admin, &args.directory, &manifest, args.how.rehearsal, &bar).await
    });
    bar.finish_and_clear();
    report(args, &manifest, &outward, restored?, began.elapsed());
    Ok(())
}

/// The keys by which a cluster reaches other systems, whatever its backup has.
fn outward_keys(config: &Config) -> Vec<&'static str> {
    let keys = [
        ("federation.enabled", config.federation.enabled),
        ("gateway.omi.partners", !config.gateway.omi.partners.0.is_empty()),
        ("gateway.onem2m.remote", !config.gateway.onem2m.remote.url.is_empty()),
    ];
    keys.into_iter()
        .filter_map(|(key, is_set)| is_set.then_some(key))
        .collect()
}

fn report(args: &RestoreArgs, manifest: &Manifest, outward: &[String], outcome: RestoreOutcome, took: Duration) {
    let what = match outcome {
        RestoreOutcome::Checked => "checked",
        RestoreOutcome::Restored => "restored",
        RestoreOutcome::RestoredAlready => "restored already",
    };
    let (bytes, rows, accounts) = manifest.sums();
    if args.json {
        return say(serde_json::json!({
            "backup": manifest.backup,
            "what": what,
            "shards": manifest.shards.len(),
            "accounts": accounts,
            "rows": rows,
            "bytes": bytes,
            "bans": manifest.bans.as_ref().map_or(0, |bans| bans.networks),
            "seconds": took.as_secs_f64(),
            "left_out": left_out(),
            "outward": outward,
        }));
    }
    say(format_args!(
        "{accounts} accounts of cluster {} ({}) {what}",
        manifest.name, manifest.cluster
    ));
    note_left_out();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_that_reach_other_systems_are_named() {
        let mut config = Config::default();
        assert!(outward_keys(&config).is_empty());
        config.federation.enabled = true;
        config.gateway.onem2m.remote.url = "https://cse.example.net".to_owned();
        assert_eq!(outward_keys(&config), ["federation.enabled", "gateway.onem2m.remote"]);
    }
}
