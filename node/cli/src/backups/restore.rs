//! `heronry restore BACKUP`.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use heronry_node_admin::backup::{
    RestoreOutcome, Restoring, left_out,
    manifest::Manifest,
    outsiders::Outsiders,
    restore::{Contents, check, prepared, read_manifest},
    setup::conflicts,
};
use heronry_node_backup::{Checked, Store, written};
use heronry_node_config::Config;
use heronry_proto::admin::StatusRequest;
use serde_json::json;

use super::{
    backup::note_left_out,
    converting::{Converted, Wanted},
    outsiders::Cleaned,
    settings,
    source::{self, Source},
    standby, with_store,
    work::Work,
};
use crate::{
    Failure,
    client::{self, Client},
    moment::exact_moment_back,
    output::counted,
    printable, progress, say,
};

/// Later revocations and erasures that are printed. The JSON form has all.
const LISTED_MAX: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// What `heronry backup` has written, or the `backup.to` of a cluster: a directory, a tar or tar.gz archive, or s3://BUCKET/PATH
    #[arg(value_name = "BACKUP")]
    directory: PathBuf,
    #[command(flatten)]
    how: Restoring,
    /// A continuous backup as it was then, such as 2030-01-31T12:00:00Z or 15m (ago). Commands and rollouts return paused
    #[arg(long, value_name = "TIME", value_parser = exact_moment_back)]
    at: Option<u64>,
    /// Do not repeat the revocations and erasures that are later than --at
    #[arg(long, requires = "at")]
    without_later: bool,
    /// Make this new cluster a standby, which follows a continuous backup until `heronry cluster promote`
    #[arg(long, conflicts_with_all = ["at", "check", "rehearsal", "domain", "work"])]
    follow: bool,
    /// Where copies are kept meanwhile, for S3, an archive and a continuous backup [default: the data directory, or the present one]
    #[arg(long, value_name = "DIR")]
    work: Option<PathBuf>,
    /// Say what was restored as JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &RestoreArgs, config: &Config) -> Result<(), Failure> {
    let (began, place) = (Instant::now(), args.directory.display());
    let is_single = || {
        Failure::usage(format!(
            "{place} has no continuous backup, which --at and --follow need"
        ))
    };
    let url = match Source::of(&args.directory) {
        Source::Store(url) => url,
        _ if args.at.is_some() || args.follow => return Err(is_single()),
        Source::Directory(directory) => {
            source::refuse_lookalike(&directory)?;
            return from_directory(args, config, &directory, None, began);
        }
        Source::Archive(archive) => {
            let work = Work::take(args.work.as_deref(), config, ("unpack", &archive))?;
            let directory = work.empty("backup")?;
            source::unpack(&archive, &directory)?;
            return from_directory(args, config, &directory, None, began);
        }
    };
    if args.follow {
        return standby::follow(url, args.json, config);
    }
    let domain = args.how.domain.as_deref().map(prepared);
    let wanted = Wanted {
        at: args.at,
        domain: domain.as_deref(),
        repeats_later: !args.without_later,
    };
    let has_single = with_store(&url, config, async |store| Ok(store.has_single().await?))?;
    if has_single && args.at.is_some() {
        return Err(is_single());
    }
    if !args.how.check {
        // The broker is missed before the long part.
        client::call(config, Client::status, StatusRequest {})?;
        if args.at.is_some() && wanted.repeats_later {
            standby::until_shipped(&url, config)?;
        }
    } else if !has_single && args.at.is_none() && domain.is_none() {
        return with_store(&url, config, async |store| list_times(store, args.json).await);
    }
    let settings = match args.how.check || has_single {
        true => config.clone(),
        false => settings::of_broker(config)?,
    };
    // A time such as `15m` is another one in each attempt, so it is the command's words that name the folder.
    let mut work = Work::take(
        args.work.as_deref(),
        config,
        Vec::from_iter(std::env::args_os().skip(1)),
    )?;
    let converted = with_store(&url, config, async |store| match has_single {
        true => Ok(store.download(&work.empty("backup")?).await.map(|()| None)?),
        false if args.how.check => wanted
            .convert(store, &settings, &work, &work.empty("backup")?)
            .await
            .map(Some),
        false => super::resuming::convert_once(&wanted, store, &settings, &mut work)
            .await
            .map(Some),
    })?;
    let restored = from_directory(args, config, &work.path("backup"), converted.as_ref(), began);
    work.is_kept = !has_single && restored.as_ref().is_err_and(super::resuming::has_broken_off);
    restored
}

async fn list_times(store: &Store, is_json: bool) -> Result<(), Failure> {
    let bar = progress::bar(None).with_message("checking");
    let checked = store.check(|| bar.tick()).await;
    bar.finish_and_clear();
    let Checked {
        last,
        times,
        objects,
        has_replaced_loss,
    } = checked?;
    if has_replaced_loss {
        crate::note(
            "the store has lost objects, and the cluster has written a new base since: their times cannot be restored",
        );
    }
    let times = times
        .iter()
        .map(|times| (written(*times.start()), written(*times.end())));
    if is_json {
        let times = Vec::from_iter(times.map(|(from, until)| json!({"from": from, "until": until})));
        say(json!({"what": "checked", "cluster": last.cluster, "objects": objects, "times": times}));
    } else {
        say(printable(&format!(
            "{} of cluster {} ({}) checked; these times can be restored:",
            counted(objects, "object"),
            last.name,
            last.cluster
        )));
        times.for_each(|(from, until)| say(format_args!("{from} to {until}")));
    }
    Ok(())
}

fn from_directory(
    args: &RestoreArgs,
    config: &Config,
    directory: &Path,
    converted: Option<&Converted>,
    began: Instant,
) -> Result<(), Failure> {
    let manifest = read_manifest(directory)?;
    let bar = progress::bar(Some(manifest.sums().0));
    let checked = check(directory, &manifest, args.how.domain.as_deref(), &bar);
    bar.finish_and_clear();
    let contents = checked?;
    let outward = Vec::from_iter(contents.outward.iter().cloned());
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
        report(
            args,
            (&manifest, &contents),
            converted,
            (RestoreOutcome::Checked, Vec::new()),
            began.elapsed(),
        );
        return Ok(());
    }
    let outsiders = client::ask_within(config, None, async |admin| {
        Outsiders::find(admin, directory, (&manifest, &contents)).await
    })?;
    let (domain, folder) = (args.how.domain.as_deref(), args.work.as_deref());
    let clean = || Cleaned::make((directory, &manifest), &outsiders, domain, folder, config);
    let cleaned = outsiders.has_gone().then(clean).transpose()?;
    let (directory, backup) = match &cleaned {
        Some(it) => (it.directory.as_path(), (&it.manifest, &it.contents)),
        None => (directory, (&manifest, &contents)),
    };
    let bar = progress::bar(Some(0));
    let restored = client::ask_within(config, None, async |admin| {
        let conflicts = [conflicts(admin, &contents).await, outsiders.lines.clone()].concat();
        let outcome = outsiders
            .restore(admin, directory, backup, args.how.rehearsal, &bar)
            .await;
        outcome.map(|outcome| (outcome, conflicts))
    });
    bar.finish_and_clear();
    report(args, (&manifest, &contents), converted, restored?, began.elapsed());
    standby::until_not_awaiting(config);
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

fn report(
    args: &RestoreArgs,
    (manifest, contents): (&Manifest, &Contents),
    converted: Option<&Converted>,
    (outcome, mut conflicts): (RestoreOutcome, Vec<String>),
    took: Duration,
) {
    conflicts.retain(|_| matches!(outcome, RestoreOutcome::Restored));
    let what = match outcome {
        RestoreOutcome::Checked => "checked",
        RestoreOutcome::Restored => "restored",
        RestoreOutcome::RestoredAlready => "restored already",
    };
    let (
        bytes,
        Contents {
            rows,
            accounts,
            outward,
            ..
        },
    ) = (manifest.sums().0, contents);
    // A converted backup has its own time.
    let made = converted
        .is_none()
        .then(|| written(manifest.made.saturating_mul(1_000_000)));
    if args.json {
        let mut all = json!({
            "backup": manifest.backup,
            "made": made,
            "what": what,
            "shards": manifest.shards.len(),
            "accounts": accounts,
            "rows": rows,
            "bytes": bytes,
            "bans": manifest.bans.as_ref().map_or(0, |bans| bans.networks),
            "seconds": took.as_secs_f64(),
            "left_out": left_out(),
            "outward": outward,
            "conflicts": conflicts,
        });
        converted
            .iter()
            .for_each(|converted| all["continuous"] = json!(converted));
        return say(all);
    }
    let of_domain = args
        .how
        .domain
        .as_ref()
        .map(|domain| format!(" of {domain}"))
        .unwrap_or_default();
    let at = converted.map(|it| format!(", as of {}", it.at)).unwrap_or_default();
    say(format_args!(
        "{}{of_domain} of cluster {} ({}) {what}{at}",
        counted(accounts, "account"),
        manifest.name,
        manifest.cluster
    ));
    converted
        .iter()
        .for_each(|converted| report_later(converted, args.without_later));
    conflicts.iter().for_each(|it| say(printable(it)));
    note_left_out();
    if let Some(made) = made.filter(|_| args.how.check) {
        let _ = writeln!(io::stderr(), "the backup was finished at {made}");
    }
}

fn report_later(converted: &Converted, is_left: bool) {
    match converted.later.as_deref() {
        None => say("the later revocations and erasures cannot be read: repeat them yourself"),
        Some([]) => {}
        Some(later) => {
            say(if is_left {
                "later, and NOT repeated:"
            } else {
                "later, and repeated:"
            });
            later
                .iter()
                .take(LISTED_MAX)
                .for_each(|it| say(format_args!("  {}", printable(it))));
            if later.len() > LISTED_MAX {
                say(format_args!(
                    "  and {} more, which --json lists",
                    later.len() - LISTED_MAX
                ));
            }
        }
    }
    converted.disowned.iter().for_each(|it| say(printable(it)));
    if let Some(time) = &converted.later_until {
        say(format_args!(
            "the backup knows of revocations and erasures up to {time}"
        ));
    }
    if !converted.not_repeated.is_empty() {
        say("erasures that are NOT repeated for the restored account:");
        for erasure in &converted.not_repeated {
            say(format_args!("  {}", printable(erasure)));
        }
    }
    if converted.paused_devices > 0 {
        say(format_args!(
            "paused until `heronry command resume`: the commands of {}",
            counted(converted.paused_devices, "device")
        ));
    }
    for rollout in &converted.paused_rollouts {
        say(format_args!(
            "paused until `heronry rollout resume`: {}",
            printable(rollout)
        ));
    }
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
