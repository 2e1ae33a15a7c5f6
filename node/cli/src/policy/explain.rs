//! `heronry policy explain`.

use std::process::ExitCode;

use clap::Args;
use heronry_broker::policy::Action;
use heronry_node_admin::account_file::attribute;
use heronry_node_config::Config;
use heronry_proto::admin::{PolicyExplainReply, PolicyExplainRequest};
use tonic::Code;

use super::Domain;
use crate::{
    Failure,
    client::{self, Interruption},
    note, printable, say,
};

#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    /// A user name, an address, or `anonymous`; the account need not exist
    account: String,
    /// What it tries
    #[arg(value_parser = Action::ALL.map(Action::name))]
    action: String,
    /// A topic; for `subscribe` also a filter, and for `message` and `request` the recipient
    topic: String,
    /// Its MQTT client identifier or XMPP resource
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// A role that its login gives, besides those of the account; may be repeated
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// An attribute that its login gives; may be repeated
    #[arg(long = "attribute", value_name = "K=V", value_parser = attribute)]
    attributes: Vec<(String, String)>,
    /// A claim of its token; may be repeated
    #[arg(long = "claim", value_name = "K=V", value_parser = attribute)]
    claims: Vec<(String, String)>,
    /// The security label of the message, in place of the topic's default
    #[arg(long, value_name = "NAME")]
    label: Option<String>,
    #[command(flatten)]
    domain: Domain,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: ExplainArgs, config: &Config) -> Result<ExitCode, Failure> {
    let request = PolicyExplainRequest {
        domain: args.domain.domain.unwrap_or_default(),
        account: args.account,
        action: args.action,
        target: args.topic,
        client: args.client,
        roles: args.roles,
        attributes: args.attributes.into_iter().collect(),
        claims: args.claims.into_iter().collect(),
        label: args.label.unwrap_or_default(),
    };
    let reply = client::ask_within(config, None, async |admin| {
        let reply = admin.policy_explain(request.clone()).await;
        reply.map_err(|status| match status.code() {
            Code::InvalidArgument => Interruption::Local(Failure::usage(status.message())),
            _ => Interruption::Broker(status),
        })
    })?;
    let reply = reply.into_inner();
    if args.json {
        say(serde_json::json!({
            "allowed": reply.allowed,
            "reason": reason(&reply),
            "line": (reply.line > 0).then_some(reply.line),
            "rule": (reply.line > 0).then_some(&reply.rule),
            "owner_rule": (!reply.owner_rule.is_empty()).then_some(&reply.owner_rule),
            "domain": reply.domain,
            "account": reply.account,
            "roles": reply.roles,
            "attributes": reply.attributes,
            "hints": hints(&request, &reply),
        }));
    } else {
        say(text(&request, &reply));
    }
    if reply.is_missing {
        note(format_args!("there is no account {} yet", reply.account));
    }
    Ok(ExitCode::from(u8::from(!reply.allowed)))
}

fn reason(reply: &PolicyExplainReply) -> String {
    match (reply.allowed, reply.line) {
        (true, 0) if !reply.exemption.is_empty() => format!("it needs no rule, because {}", reply.exemption),
        (true, 0) if reply.action == Action::Request.name() => "it needs no rule".to_owned(),
        (true, 0) => "no rule governs it".to_owned(),
        (true, line) => format!("the rule in line {line} allows it"),
        (false, 0) if !reply.denial.is_empty() => reply.denial.clone(),
        (false, 0) if !reply.label_denial.is_empty() => reply.label_denial.clone(),
        (false, 0) => format!("no rule allows `{}`", reply.action),
        (false, line) => format!("the rule in line {line} denies it"),
    }
}

/// What may make the verdict another than the operator expects.
fn hints(request: &PolicyExplainRequest, reply: &PolicyExplainReply) -> Vec<String> {
    let mut hints = Vec::new();
    if let Some((_, of)) = reply.account.rsplit_once('@')
        && of != reply.domain
        && request.account.contains('@')
    {
        let (name, domain) = (&request.account, &reply.domain);
        hints.push(format!(
            "this is an account of {of}, not of {domain}; the local name is written {name}@{domain}"
        ));
    }
    // An address has its slashes escaped (XEP-0106).
    let mut values = vec![("account".to_owned(), reply.account.replace("\\2f", "/"))];
    values.extend(request.client.clone().map(|client| ("client".to_owned(), client)));
    for (name, value) in &reply.attributes {
        values.push((format!("attribute.{name}"), value.clone()));
    }
    for (name, value) in &request.claims {
        values.push((format!("claim.{name}"), value.clone()));
    }
    for (placeholder, value) in values {
        if !reply.allowed && value.contains(['/', '+', '#']) {
            hints.push(format!(
                "`${{{placeholder}}}` has `/`, `+` or `#`, so it counts as missing: it fails an allow and triggers a deny"
            ));
        }
    }
    hints
}

fn text(request: &PolicyExplainRequest, reply: &PolicyExplainReply) -> String {
    let (verdict, may) = if reply.allowed {
        ("allowed", "may")
    } else {
        ("denied", "may not")
    };
    let attempt = match request.action.as_str() {
        "retain" => "retain a value of".to_owned(),
        "message" => "send a message to".to_owned(),
        "request" => "send a request to".to_owned(),
        action => format!("{action} to"),
    };
    let (account, target) = (&reply.account, &request.target);
    let mut lines = vec![format!(
        "{verdict}: {account} {may} {attempt} {target}: {}",
        reason(reply)
    )];
    lines.extend(reply.rule.lines().map(|line| format!("  {}", line.replace('\t', " "))));
    if !reply.owner_rule.is_empty() {
        lines.push(format!("thing: {}", reply.owner_rule));
    }
    if !reply.roles.is_empty() {
        lines.push(format!("roles: {}", reply.roles.join(", ")));
    }
    if !reply.attributes.is_empty() {
        let attributes = reply.attributes.iter().map(|(name, value)| format!("{name}={value}"));
        lines.push(format!("attributes: {}", Vec::from_iter(attributes).join(", ")));
    }
    lines.extend(hints(request, reply).iter().map(|hint| format!("hint: {hint}")));
    Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n")
}
