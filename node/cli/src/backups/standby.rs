//! `heronry restore URL --follow`, `heronry cluster promote`, `heronry backup status`, and the line of `heronry status` about backups.

use std::time::{Duration, Instant};

use clap::Args;
use heronry_node_admin::{
    backup::{
        continuous::{BackupRole, ContinuousBackup, NewStandby, Promoted, Promoting},
        setup::lost_as_standby,
    },
    calls,
};
use heronry_node_backup::written;
use heronry_node_config::Config;
use heronry_proto::admin::ApiKeyListRequest;
use serde_json::json;

use super::url_of;
use crate::{
    Failure,
    client::{self, Client},
    failure, note,
    output::Form,
    printable, progress, say,
};

/// How often the cluster is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long it may have a problem that could pass, or not answer.
const PROBLEM_MAX: Duration = Duration::from_secs(20);

/// How long it may take to notice that it is restored.
const NOTICE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    #[command(flatten)]
    how: Promoting,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Makes the cluster a standby, and waits until it has its first mark. It lists what the cluster loses by that.
pub(super) fn follow(url: String, is_json: bool, config: &Config) -> Result<(), Failure> {
    let keys = || client::call(config, Client::api_key_list, ApiKeyListRequest::default()).map(|it| it.keys);
    let (mut conflicts, mut own_keys) = (Vec::new(), Vec::new());
    if status(config).is_none_or(|it| !matches!(it.role, BackupRole::Standby | BackupRole::Promoting)) {
        conflicts = client::ask(config, async |admin| Ok(lost_as_standby(admin).await))?;
        own_keys = keys()?;
    }
    let status = client::operate_for_long(config, calls::follow_backup(&NewStandby { url }))?;
    // The wait may be long, or fail.
    let tell = |lines: &[String]| lines.iter().filter(|_| !is_json).for_each(|it| say(printable(it)));
    tell(&conflicts);
    let status = wait(status, config, |it| it.reaches.is_some(), "the cluster goes on trying")?;
    let present = keys();
    own_keys.retain(|key| present.as_ref().is_ok_and(|present| !present.contains(key)));
    let replaced = Vec::from_iter(
        own_keys
            .iter()
            .map(|key| format!("replaced by the original's: the API key {}", key.name)),
    );
    tell(&replaced);
    status.warnings.iter().for_each(note);
    say(if is_json {
        let mut all = json!(status);
        all["conflicts"] = json!([conflicts, replaced].concat());
        all.to_string()
    } else {
        described(&status)
    });
    note("the cluster follows by itself, until `heronry cluster promote`");
    Ok(())
}

pub(crate) fn promote(args: &PromoteArgs, config: &Config) -> Result<(), Failure> {
    let status = client::operate_for_long(config, calls::promote_cluster(&args.how))?;
    if status.role != BackupRole::Promoting && status.promoted.is_none() {
        say(if args.json {
            "null"
        } else {
            "this cluster serves, and has taken over its `backup.to`"
        });
        return Ok(());
    }
    let advice = "the cluster goes on trying; with --force it serves what it has";
    let has_ended = |it: &ContinuousBackup| it.promoted.is_some() || it.role == BackupRole::Standby;
    let ContinuousBackup {
        promoted, mut warnings, ..
    } = wait(status, config, has_ended, advice)?;
    let why = printable(&warnings.pop().unwrap_or_default());
    let promoted = promoted.ok_or_else(|| {
        Failure::refused(format!(
            "{why}; with --force the standby serves the last whole state that it has"
        ))
    })?;
    say(if args.json {
        json!(promoted).to_string()
    } else {
        outcome(&promoted)
    });
    Ok(())
}

/// Waits until the cluster's own backup has all up to now, if it is at this URL.
pub(super) fn until_shipped(url: &str, config: &Config) -> Result<(), Failure> {
    let is_there = |own: &String| url_of(own.as_ref()).as_deref() == Some(url.trim_end_matches('/'));
    let is_own =
        |it: &ContinuousBackup| it.role == BackupRole::Shipping && it.reaches.is_some() && it.url.iter().any(is_there);
    let Some(mut status) = status(config).filter(is_own) else {
        return Ok(());
    };
    // The next mark may have been taken already.
    for _ in 0..2 {
        let reach = |it: &ContinuousBackup| it.reaches.map(|time| time.0);
        let (known, advice) = (
            reach(&status),
            "the latest revocations are unknown, and --without-later does without all",
        );
        status = wait(status, config, |it| reach(it) > known, advice)?;
    }
    Ok(())
}

/// Waits a moment until the cluster's status has noticed a restore, which takes it a second.
pub(super) fn until_not_awaiting(config: &Config) {
    let began = Instant::now();
    while began.elapsed() < NOTICE_MAX && status(config).is_some_and(|it| it.role == BackupRole::Awaiting) {
        std::thread::sleep(LOOK_EVERY);
    }
}

/// `heronry backup status`.
pub(super) fn show(form: Form, config: &Config) -> Result<(), Failure> {
    let status = client::operate(config, calls::show_continuous_backup())?;
    let text = match status.role {
        BackupRole::Off => "there is no continuous backup".to_owned(),
        BackupRole::Unknown => "the state of the backup is not known yet".to_owned(),
        _ => described(&status),
    };
    form.print(json!(status), text);
    status.warnings.iter().for_each(|warning| note(printable(warning)));
    let sentence = match &status.problem {
        _ if is_current(&status) => return Ok(()),
        Some(problem) => printable(problem),
        None if status.role == BackupRole::Off => "set `backup.to` at all nodes".to_owned(),
        None => "the backup is not current".to_owned(),
    };
    Err(Failure::new(failure::DEGRADED, sentence))
}

/// Whether the backup, or the standby, keeps up with the cluster.
pub(crate) fn is_current(status: &ContinuousBackup) -> bool {
    matches!(status.role, BackupRole::Shipping | BackupRole::Standby)
        && status.problem.is_none()
        && status.reaches.is_some()
        && status.gap.as_ref().is_none_or(|gap| gap.until.is_some())
}

/// The status, unless the broker has none to give.
pub(crate) fn status(config: &Config) -> Option<ContinuousBackup> {
    let status = client::operate(config, calls::show_continuous_backup()).ok();
    status.filter(|status| !matches!(status.role, BackupRole::Off | BackupRole::Unknown))
}

/// The status in one line.
pub(crate) fn described(status: &ContinuousBackup) -> String {
    let url = status.url.as_deref().unwrap_or_default();
    let reaches = status.reaches.map(|time| written(time.0));
    let mut clauses = vec![match (status.role, reaches) {
        (BackupRole::Standby, Some(time)) => format!("standby of {url}, up to {time}"),
        (BackupRole::Standby, None) => format!("standby of {url}, which reads a base"),
        (BackupRole::Promoting, _) => format!("standby of {url}, which is being promoted"),
        (BackupRole::Fenced, _) => return "fenced: a standby has taken over".to_owned(),
        (BackupRole::Awaiting, _) => return "awaits a restore".to_owned(),
        (_, Some(time)) => format!("a restore from {url} reaches {time}"),
        (_, None) => format!("{url} has nothing of this cluster yet"),
    }];
    clauses.extend(status.gap.as_ref().map(|gap| match gap.until {
        Some(until) => format!("it had a gap from {} to {}", written(gap.from.0), written(until.0)),
        None => "it has a gap since".to_owned(),
    }));
    clauses.extend(status.problem.clone().filter(|_| !status.stuck));
    printable(&clauses.join("; "))
}

fn outcome(promoted: &Promoted) -> String {
    let time = written(promoted.reaches.0);
    let former = match promoted {
        Promoted { rehearsal: true, .. } => "this is a rehearsal: the original goes on, and sinks are paused here",
        Promoted { handed_over: true, .. } => "the former cluster had stopped by then, and is fenced",
        Promoted { fenced: true, .. } => {
            "the former cluster has not answered; it is fenced, and stops when it reaches the store"
        }
        _ => "the former cluster is NOT fenced: stop it yourself",
    };
    format!("promoted: nothing is lost up to {time}\n{former}")
}

/// Asks until the status is as wanted, or has had a problem for too long.
fn wait(
    mut status: ContinuousBackup,
    config: &Config,
    is_done: impl Fn(&ContinuousBackup) -> bool,
    advice: &str,
) -> Result<ContinuousBackup, Failure> {
    let bar = progress::bar(None).with_finish(indicatif::ProgressFinish::AndClear);
    let mut was_well = Instant::now();
    while !is_done(&status) {
        bar.tick();
        std::thread::sleep(LOOK_EVERY);
        let problem = match client::operate(config, calls::show_continuous_backup()) {
            Ok(next) => {
                status = next;
                status.problem.clone()
            }
            Err(failure) => Some(failure.sentence),
        };
        match problem {
            Some(problem) if !is_done(&status) && (status.stuck || was_well.elapsed() >= PROBLEM_MAX) => {
                return Err(Failure::new(
                    failure::DEGRADED,
                    printable(&format!("{problem}; {advice}")),
                ));
            }
            Some(_) => {}
            None => was_well = Instant::now(),
        }
    }
    Ok(status)
}
