//! `heronry policy apply|show|explain`.

mod dry_run;
mod explain;

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, UNIX_EPOCH},
};

use clap::{Args, Subcommand};
use heronry_node_admin::policy_file::{self, FILE_BYTES_MAX};
use heronry_node_config::{Config, text_file};

use heronry_broker::policy::PolicyRow;
use heronry_proto::admin::{PolicyApplyRequest, PolicyShowReply, PolicyShowRequest};
use heronry_xmpp::jid::BareJid;
use serde_json::json;
use tonic::{Code, Status};

use super::{
    Failure,
    client::{self, Client, Interruption},
    domain::announce_losses,
    note,
    output::{Form, counted},
    printable, say,
};

/// The most warnings that are printed about a file.
const WARNINGS_SHOWN: usize = 20;

#[derive(Debug, Subcommand)]
pub(super) enum PolicyCommand {
    /// Replace a domain's policy with that of a file, in the whole cluster
    Apply {
        /// A TOML file; - is standard input
        file: PathBuf,
        /// Only check the file, which needs no running broker
        #[arg(long)]
        check: bool,
        /// Change nothing, but count for a while what the file's rules and formats would refuse
        #[arg(long, conflicts_with = "check")]
        dry_run: bool,
        /// How long a dry run counts; Ctrl-C ends it sooner
        #[arg(long = "for", value_name = "TIME", default_value = "10s", requires = "dry_run")]
        #[arg(value_parser = humantime::parse_duration)]
        time: Duration,
        /// Do not ask on a terminal before stored values are deleted or a protection is removed
        #[arg(long, short = 'y')]
        yes: bool,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        domain: Domain,
    },
    /// Print a domain's policy as it was applied
    Show {
        #[command(flatten)]
        domain: Domain,
        /// Print a JSON object, which also says when it was applied
        #[arg(long)]
        json: bool,
    },
    /// Say whether the rules let an account do something, and which rule decides: exit code 0 allowed, 1 denied
    Explain(explain::ExplainArgs),
}

#[derive(Debug, Args)]
pub(super) struct Domain {
    /// Which domain [default: the broker's first]
    #[arg(long)]
    domain: Option<String>,
}

pub(super) fn run(command: PolicyCommand, config: &Config) -> Result<ExitCode, Failure> {
    match command {
        PolicyCommand::Apply {
            file,
            check: true,
            json,
            domain,
            ..
        } => check(&file, domain.domain, Form { json }, config)?,
        PolicyCommand::Apply {
            file,
            dry_run: true,
            time,
            json,
            domain,
            ..
        } => {
            dry_run::run(&file, domain.domain.unwrap_or_default(), time, json, config)?;
        }
        PolicyCommand::Apply {
            file,
            domain,
            yes,
            json,
            ..
        } => {
            apply(&file, domain.domain.unwrap_or_default(), yes, Form { json }, config)?;
        }
        PolicyCommand::Show { domain, json } => show(domain.domain.unwrap_or_default(), json, config)?,
        PolicyCommand::Explain(args) => return explain::run(args, config),
    }
    Ok(ExitCode::SUCCESS)
}

fn check(file: &Path, domain: Option<String>, form: Form, config: &Config) -> Result<(), Failure> {
    let policy = policy_file::parse(&read(file)?, config.limits.pubsub.items_per_node_max);
    let policy = policy.map_err(|error| invalid(file, error))?;
    let domain = domain.or_else(|| config.domains.first().cloned()).unwrap_or_default();
    let domain = BareJid::new(None, &domain).map_err(|_| Failure::usage(format!("{domain:?} is no domain")))?;
    policy_file::check_domain(&policy, domain.domain()).map_err(|error| invalid(file, error))?;
    warn(file, &policy, domain.domain(), config);
    let entries = entries(policy.rule_count() as u64, policy.topics.len() as u64);
    form.print(
        json!({ "valid": true, "rules": policy.rule_count(), "topics": policy.topics.len() }),
        format_args!("{} is a valid policy: {entries}", name(file)),
    );
    Ok(())
}

fn apply(file: &Path, domain: String, is_confirmed: bool, form: Form, config: &Config) -> Result<(), Failure> {
    let text = read(file)?;
    let policy = policy_file::parse(&text, u32::MAX);
    let announced = match &policy {
        Ok(policy) => announce_effects(policy, domain.clone(), is_confirmed, config)?,
        Err(_) => Vec::new(),
    };
    let reply = client::ask_within(config, None, async |admin| {
        let reply = admin.policy_apply(PolicyApplyRequest { domain, text }).await;
        reply.map_err(|status| refusal_of(file, status))
    })?;
    let mut reply = reply.into_inner();
    reply.warnings.retain(|warning| !announced.contains(warning));
    if let Ok(policy) = &policy {
        warn(file, policy, &reply.domain, config);
    }
    super::identity::warn(&reply.warnings);
    let entries = entries(reply.rules, reply.topics);
    form.print(
        json!({ "domain": reply.domain, "rules": reply.rules, "topics": reply.topics }),
        format_args!("policy of {} applied: {entries}", reply.domain),
    );
    Ok(())
}

/// Prints what is lost with the policy in force, asks on a terminal, and returns those warnings.
fn announce_effects(
    new: &PolicyRow,
    domain: String,
    is_confirmed: bool,
    config: &Config,
) -> Result<Vec<String>, Failure> {
    let held = client::ask_for_long(config, async |admin| {
        admin.policy_show(PolicyShowRequest { domain }).await
    })?;
    let PolicyShowReply { domain, text, .. } = held.into_inner();
    let former = policy_file::parse(&text, u32::MAX).unwrap_or_default();
    let effects = policy_file::effects(&former, new, &domain, config.limits.pubsub.default_items);
    announce_losses(
        &domain,
        &format!("this replaces the policy of {domain}"),
        &effects,
        is_confirmed,
    )?;
    Ok(effects)
}

/// Prints the warnings about a valid policy of this domain.
fn warn(file: &Path, policy: &PolicyRow, domain: &str, config: &Config) {
    let all = policy_file::warnings(policy, |of| of != domain && config.may_be_local_name(of));
    for warning in all.iter().take(WARNINGS_SHOWN) {
        note(format_args!("warning: {}, {}", name(file), printable(warning)));
    }
    if all.len() > WARNINGS_SHOWN {
        note(format_args!("and {} more", all.len() - WARNINGS_SHOWN));
    }
}

/// A mistake that the broker finds in a file is one of usage.
pub(super) fn refusal_of(file: &Path, status: Status) -> Interruption {
    match status.code() {
        Code::InvalidArgument => Interruption::Local(invalid(file, status.message())),
        _ => Interruption::Broker(status),
    }
}

fn show(domain: String, json: bool, config: &Config) -> Result<(), Failure> {
    let reply = client::call(config, Client::policy_show, PolicyShowRequest { domain })?;
    let applied = (reply.applied_micros > 0).then(|| UNIX_EPOCH + Duration::from_micros(reply.applied_micros));
    if json {
        say(json!({
            "domain": reply.domain,
            "text": reply.text,
            "applied": applied.map(|at| humantime::format_rfc3339_seconds(at).to_string()),
            "shards_behind": reply.shards_behind,
        }));
    } else if applied.is_some() {
        // No line end is added, so that the output is the file.
        let mut out = io::stdout().lock();
        let _ = out.write_all(reply.text.as_bytes()).and_then(|()| out.flush());
    } else {
        say(format_args!("# {} has no policy", reply.domain));
    }
    if reply.shards_behind > 0 {
        let behind = reply.shards_behind;
        note(format_args!(
            "this policy has not reached {behind} of the shards: apply it again"
        ));
    }
    Ok(())
}

pub(super) fn read(file: &Path) -> Result<String, Failure> {
    let text = match file == Path::new("-") {
        true => text_file::decode(io::stdin().lock(), FILE_BYTES_MAX as u64),
        false => text_file::read(file, FILE_BYTES_MAX as u64),
    };
    text.map_err(|error| Failure::usage(format!("{} cannot be read: {error}", name(file))))
}

pub(super) fn invalid(file: &Path, problem: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("{}, {problem}", name(file)))
}

pub(super) fn name(file: &Path) -> String {
    match file == Path::new("-") {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    }
}

fn entries(rules: u64, topics: u64) -> String {
    match (rules, topics) {
        (0, 0) => "no rules and no topic filters".to_owned(),
        (0, _) => counted(topics, "topic filter"),
        (_, 0) => counted(rules, "rule"),
        _ => format!("{}, {}", counted(rules, "rule"), counted(topics, "topic filter")),
    }
}
