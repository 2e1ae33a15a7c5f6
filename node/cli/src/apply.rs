//! `heronry apply`: domains, policies and streams from one file.

use std::{
    path::PathBuf,
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};

use clap::Args;
use heronry_node_admin::apply;
use heronry_node_config::Config;
use heronry_proto::admin::{ApplyChange, ApplyReply, ApplyRequest};
use serde_json::{Value, json};

use super::{
    Failure, client,
    domain::announce_losses,
    failure, note,
    output::{Form, counted},
    policy::{invalid, name, read, refusal_of},
    printable, say,
    schema::with_schemas,
};

/// The exit code of `--dry-run` when the cluster differs from the file. No failure has it then.
const DIFFERS: u8 = 1;

/// The pause before a broker that cannot answer is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct ApplyArgs {
    /// A TOML file that declares domains; - is standard input
    file: PathBuf,
    /// Only print what would change: exit code 0 nothing, 1 something, more for a failure
    #[arg(long, alias = "diff")]
    dry_run: bool,
    /// Only check the file, which needs no running broker
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    /// Remove the added domains that the file does not name, and the settings and policies that it leaves out of the others,
    /// with their schemas, streams, consumers and sinks
    #[arg(long)]
    prune: bool,
    /// Let --prune delete this domain although it has accounts, connections or data, or the stream DOMAIN/NAME although it
    /// has records; may be repeated
    #[arg(long, value_name = "DOMAIN", requires = "prune")]
    allow_removal: Vec<String>,
    /// Do not ask on a terminal before stored values are deleted or a protection is removed
    #[arg(long, short = 'y')]
    yes: bool,
    /// Try for so long while the broker is starting or cannot answer
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = humantime::parse_duration)]
    wait: Duration,
    /// Print the changes as a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &ApplyArgs, config: &Config) -> Result<ExitCode, Failure> {
    let text = with_schemas(&args.file, &read(&args.file)?)?;
    if args.check {
        let outcome = apply::check(&text, config).map_err(|problem| invalid(&args.file, problem))?;
        warn(&outcome.into(), &[]);
        Form { json: args.json }.print(json!({ "valid": true }), format_args!("{} is valid", name(&args.file)));
        return Ok(ExitCode::SUCCESS);
    }
    let began = Instant::now();
    let mut reply = ask_patiently(args, &text, true, began, config).map_err(|failure| match failure.code {
        DIFFERS if args.dry_run => Failure::usage(failure.sentence),
        _ => failure,
    })?;
    let mut announced = Vec::new();
    if !args.dry_run {
        let file = name(&args.file);
        announced = apply::losses(&reply);
        announce_losses(&file, &format!("this applies {file}"), &announced, args.yes)?;
        reply = ask_patiently(args, &text, false, began, config)?;
    }
    warn(&reply, &announced);
    match args.json {
        true => say(to_json(&reply)),
        false => print(&reply.changes, args.dry_run),
    }
    Ok(match args.dry_run && !reply.changes.is_empty() {
        true => ExitCode::from(DIFFERS),
        false => ExitCode::SUCCESS,
    })
}

fn ask_patiently(
    args: &ApplyArgs,
    text: &str,
    is_dry_run: bool,
    began: Instant,
    config: &Config,
) -> Result<ApplyReply, Failure> {
    loop {
        match ask(args, text, is_dry_run, config) {
            // During an upgrade, a node of the former version may not know the request.
            Err(Failure {
                code: failure::UNREACHABLE | 1,
                ..
            }) if began.elapsed() < args.wait => sleep(AGAIN_AFTER),
            answer => return answer,
        }
    }
}

fn ask(args: &ApplyArgs, text: &str, is_dry_run: bool, config: &Config) -> Result<ApplyReply, Failure> {
    let request = ApplyRequest {
        text: text.to_owned(),
        prune: args.prune,
        allow_removal: args.allow_removal.clone(),
    };
    let reply = client::ask_within(config, None, async |admin| {
        let reply = match is_dry_run {
            true => admin.apply_diff(request).await,
            false => admin.apply(request).await,
        };
        reply.map_err(|status| refusal_of(&args.file, status))
    })?;
    Ok(reply.into_inner())
}

fn warn(reply: &ApplyReply, announced: &[String]) {
    for warning in reply.warnings.iter().filter(|it| !announced.contains(it)) {
        note(format_args!("warning: {}", printable(warning)));
    }
}

fn print(changes: &[ApplyChange], is_dry_run: bool) {
    for change in changes {
        let name = if change.name.is_empty() {
            String::new()
        } else {
            format!("{} of ", change.name)
        };
        say(format_args!(
            "{} {} {name}{}",
            change.action, change.kind, change.domain
        ));
        for line in &change.diff {
            say(format_args!("  {}", printable(&line.replace('\t', "    ")).trim_end()));
        }
    }
    let count = counted(changes.len(), "change");
    match (changes, is_dry_run) {
        ([], _) => say("nothing to change"),
        (_, true) => say(format_args!("{count} would be made")),
        (_, false) => say(format_args!("{count} made")),
    }
}

fn to_json(reply: &ApplyReply) -> Value {
    let change = |it: &ApplyChange| {
        let mut change = json!({ "action": it.action, "kind": it.kind, "domain": it.domain, "diff": it.diff });
        if !it.name.is_empty() {
            change["name"] = json!(it.name);
        }
        change
    };
    json!({ "changes": Value::from_iter(reply.changes.iter().map(change)), "warnings": reply.warnings })
}
