//! `heronry device list|show` and `heronry why-not`: finding a device, and what keeps messages from it.

use clap::{Args, Subcommand};
use heronry_node_admin::{
    NodeName, calls,
    devices::{DeviceName, WhyNot, WhyNotQuestion, WhyNotRule},
};
use heronry_node_config::Config;
use serde_json::{Value, json};

use super::{
    Failure, client,
    device_list::{ListArgs, list},
    note,
    operate::{in_lines, utc},
    printable, say,
};

#[derive(Debug, Subcommand)]
pub(super) enum DeviceCommand {
    /// Print devices, one a line: sessions, accounts that have none, and clients whose logins fail
    List(ListArgs),
    /// Print a device's account, connections, subscriptions, will, queue and roles
    Show {
        /// An account, account/client identifier, or a client identifier alone
        device: String,
        /// Print JSON, as the admin API does
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct WhyNotArgs {
    /// An account, account/client identifier, or a client identifier alone
    device: String,
    /// Also say what access rules decide about this topic, and who is subscribed to it
    topic: Option<String>,
    /// Also show the connections from this IP address that were refused before they named a device
    #[arg(long, value_name = "IP")]
    from: Option<String>,
    /// Print JSON, as the admin API does
    #[arg(long)]
    json: bool,
}

pub(super) fn run(command: DeviceCommand, config: &Config) -> Result<(), Failure> {
    match command {
        DeviceCommand::List(args) => list(args, config),
        DeviceCommand::Show { device, json } => {
            let device = json!(client::operate(config, calls::show_device(&DeviceName { device }))?);
            match json {
                true => say(device),
                false => show(&device),
            }
            Ok(())
        }
    }
}

pub(super) fn why_not(args: WhyNotArgs, config: &Config) -> Result<(), Failure> {
    let request = WhyNotQuestion {
        device: args.device,
        topic: args.topic,
        remote_address: args.from,
    };
    let found = client::operate(config, calls::why_not(&request))?;
    for NodeName(node) in &found.silent_nodes {
        note(format_args!("node {node} does not answer: its incidents are missing"));
    }
    match args.json {
        true => say(json!(found)),
        false => report(&found).iter().for_each(|line| say(printable(line))),
    }
    Ok(())
}

/// Prints a block of fields for the account, and one for each session.
fn show(device: &Value) {
    let row = |(name, value): (&String, &Value)| format!("{name:<20}{}", in_lines(value).join(&format!("\n{:20}", "")));
    let mut account = device["account"].as_object().cloned().unwrap_or_default();
    account.insert("subscriptions".to_owned(), device["subscriptions"].clone());
    let sessions = device["sessions"].as_array().into_iter().flatten();
    let blocks = std::iter::once(&account).chain(sessions.filter_map(Value::as_object));
    let blocks = blocks.map(|fields| Vec::from_iter(fields.iter().map(row)).join("\n"));
    say(Vec::from_iter(blocks).join("\n\n"));
    if device["has_more_sessions"] == true {
        note("the account has more sessions: see `heronry device list`");
    }
}

/// The verdict, and below it what has led to it.
fn report(found: &WhyNot) -> Vec<String> {
    let mut lines = vec![found.verdict.clone()];
    let mut section = |title: String, entries: Vec<String>| {
        lines.extend([String::new(), title]);
        lines.extend(entries.is_empty().then(|| "  none".to_owned()));
        lines.extend(entries.iter().map(|entry| format!("  {entry}")));
    };
    let incidents = found.incidents.iter().map(|incident| {
        let mut clause = incident.text.strip_suffix('.').unwrap_or(&incident.text).to_owned();
        if let Some(first) = clause.get_mut(..1) {
            first.make_ascii_lowercase();
        }
        let mut line = format!("{}  {clause}", utc(incident.last.0));
        if incident.device.contains('@') {
            line.extend((incident.device != found.device.device).then(|| format!(", as {}", incident.device)));
            line.extend(incident.remote_address.as_ref().map(|ip| format!(", from {ip}")));
        }
        line
    });
    section("Incidents, the newest first:".to_owned(), incidents.collect());
    if let Some(about) = &found.topic {
        let mut rules = decision("read", &about.subscribe);
        rules.extend(about.publish.iter().flat_map(|rule| decision("publish", rule)));
        section(format!("Access to {}:", about.topic), rules);
        let subscribers = about.subscribers.iter().map(|it| {
            let qos = it.qos.map_or_else(|| "XMPP".to_owned(), |qos| format!("QoS {qos}"));
            let state = if it.online == Some(false) { "  offline" } else { "" };
            format!("{}  {}  {qos}{state}", it.device, it.filter)
        });
        let more = about.has_more_subscribers.then(|| "and more".to_owned());
        section("Subscribers:".to_owned(), subscribers.chain(more).collect());
    }
    lines
}

/// What rules say of an action, and the lines of the rule.
fn decision(action: &str, rule: &WhyNotRule) -> Vec<String> {
    let said = match (rule.allowed, rule.line) {
        (true, None) => "allowed, there are no rules".to_owned(),
        (false, None) => format!("denied, {}", rule.denial.as_deref().unwrap_or("no rule allows it")),
        (true, Some(line)) => format!("allowed by the rule in line {line}"),
        (false, Some(line)) => format!("denied by the rule in line {line}"),
    };
    let text = rule.rule.as_deref().unwrap_or_default().lines();
    let of_owner = rule.owner_rule.as_ref().map(|clause| format!("  thing: {clause}"));
    std::iter::once(format!("{action}: {said}"))
        .chain(text.map(|line| format!("  {line}")))
        .chain(of_owner)
        .collect()
}
