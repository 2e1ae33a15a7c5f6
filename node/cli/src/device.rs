//! `heronry device list|show` and `heronry why-not`: finding a device, and what keeps messages from it.

use clap::{Args, Subcommand};
use heronry_node_admin::{AsJson as _, incident_sentence};
use heronry_node_config::Config;
use heronry_proto::admin::{
    DeviceSearchRequest, DeviceShowRequest, FoundDevice, PolicyExplainReply, WhyNotReply, WhyNotRequest,
};
use serde_json::Value;

use super::{
    Failure,
    client::{self, Client},
    note,
    operate::{in_lines, utc},
    printable, say, write_line,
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
pub(super) struct ListArgs {
    /// Only those with this text in the account's name, the client identifier or the resource, in any letter case
    text: Option<String>,
    /// Only those of this domain
    #[arg(long)]
    domain: Option<String>,
    /// Only those with a connection
    #[arg(long, conflicts_with = "offline")]
    online: bool,
    /// Only those without a connection
    #[arg(long)]
    offline: bool,
    /// Print a JSON object a line: device, account, client, protocol, online, since (UTC), disabled
    #[arg(long)]
    json: bool,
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
            let device = client::call(config, Client::device_show, DeviceShowRequest { device })?.into_json();
            match json {
                true => say(device),
                false => show(&device),
            }
            Ok(())
        }
    }
}

pub(super) fn why_not(args: WhyNotArgs, config: &Config) -> Result<(), Failure> {
    let request = WhyNotRequest {
        device: args.device,
        topic: args.topic.unwrap_or_default(),
        remote_address: args.from.unwrap_or_default(),
    };
    let found = client::call(config, Client::why_not, request)?;
    for node in &found.silent_nodes {
        note(format_args!(
            "node {node:016x} does not answer: its incidents are missing"
        ));
    }
    match args.json {
        true => say(found.into_json()),
        false => report(&found).iter().for_each(|line| say(printable(line))),
    }
    Ok(())
}

fn list(args: ListArgs, config: &Config) -> Result<(), Failure> {
    let mut request = DeviceSearchRequest {
        text: args.text.unwrap_or_default(),
        domain: args.domain.unwrap_or_default(),
        online: (args.online || args.offline).then_some(args.online),
        cursor: String::new(),
        limit: 1000,
    };
    let line = |device: FoundDevice| match args.json {
        true => device.into_json().to_string(),
        false => printable(&line(&device)),
    };
    client::ask(config, async |admin| {
        loop {
            let page = admin.device_search(request.clone()).await?.into_inner();
            let written = page.devices.into_iter().try_for_each(|device| write_line(line(device)));
            if written.is_err() || page.next.is_empty() {
                return Ok(());
            }
            request.cursor = page.next;
        }
    })
}

fn line(device: &FoundDevice) -> String {
    let state = match (device.online, device.disabled) {
        (true, _) => "online",
        (false, true) => "disabled",
        (false, false) => "offline",
    };
    let since = if device.since > 0 {
        utc(device.since)
    } else {
        "never".to_owned()
    };
    let protocol = if device.protocol.is_empty() {
        "-"
    } else {
        &device.protocol
    };
    format!("{}  {state}  {protocol}  {since}", device.address)
}

/// Prints a block of fields for the account, and one for each session.
fn show(device: &Value) {
    let row = |(name, value): (&String, &Value)| format!("{name:<17}{}", in_lines(value).join(&format!("\n{:17}", "")));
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
fn report(found: &WhyNotReply) -> Vec<String> {
    let mut lines = vec![found.verdict.clone()];
    let mut section = |title: String, entries: Vec<String>| {
        lines.extend([String::new(), title]);
        lines.extend(entries.is_empty().then(|| "  none".to_owned()));
        lines.extend(entries.iter().map(|entry| format!("  {entry}")));
    };
    let asked = found.device.as_ref().map_or("", |device| &device.address);
    let incidents = found.incidents.iter().map(|incident| {
        let mut line = format!("{}  {}", utc(incident.last), incident_sentence(incident));
        if incident.device.contains('@') {
            line.extend((incident.device != asked).then(|| format!(", as {}", incident.device)));
            line.extend((!incident.remote_address.is_empty()).then(|| format!(", from {}", incident.remote_address)));
        }
        line
    });
    section("Incidents, the newest first:".to_owned(), incidents.collect());
    if !found.topic.is_empty() {
        let rules = [("read", &found.subscribe), ("publish", &found.publish)];
        let rules = rules
            .iter()
            .filter_map(|(action, rule)| Some(decision(action, rule.as_ref()?)));
        section(format!("Access to {}:", found.topic), rules.flatten().collect());
        let subscribers = found.subscribers.iter().map(|it| {
            let qos = it.qos.map_or_else(|| "XMPP".to_owned(), |qos| format!("QoS {qos}"));
            let state = if it.online == Some(false) { "  offline" } else { "" };
            format!("{}  {}  {qos}{state}", it.address, it.filter)
        });
        let more = found.has_more_subscribers.then(|| "and more".to_owned());
        section("Subscribers:".to_owned(), subscribers.chain(more).collect());
    }
    lines
}

/// What rules say of an action, and the lines of the rule.
fn decision(action: &str, rule: &PolicyExplainReply) -> Vec<String> {
    let said = match (rule.allowed, rule.line) {
        (true, 0) => "allowed, there are no rules".to_owned(),
        (false, 0) => "denied, no rule allows it".to_owned(),
        (true, line) => format!("allowed by the rule in line {line}"),
        (false, line) => format!("denied by the rule in line {line}"),
    };
    let text = rule.rule.lines().map(|line| format!("  {line}"));
    let of_owner = (!rule.owner_rule.is_empty()).then(|| format!("  thing: {}", rule.owner_rule));
    std::iter::once(format!("{action}: {said}"))
        .chain(text)
        .chain(of_owner)
        .collect()
}
