//! `heronry federation status|test`.

use clap::Subcommand;
use heronry_broker::link::NodeId;
use heronry_node_config::Config;
use heronry_proto::federation::{self as proto, Pair, PairStatus, StatusRequest, Stream};
use heronry_xmpp::jid::{BareJid, JidError};
use serde_json::{Value, json};

use super::{
    Failure,
    client::{self, Client},
    failure, say,
};

#[derive(Debug, Subcommand)]
pub(super) enum FederationCommand {
    /// Print the cluster's streams to other servers, what is queued for them, and why attempts fail
    Status {
        /// Print one JSON object a line for each pair of domains
        #[arg(long)]
        json: bool,
    },
    /// Connect and authenticate to a domain without sending a stanza, and print each step: exit code 0 when it works, else 1
    Test {
        /// The remote domain
        #[arg(value_parser = domain)]
        domain: String,
        /// The local domain to authenticate as [default: the first that the broker serves]
        #[arg(long, value_name = "DOMAIN", value_parser = domain)]
        from: Option<String>,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

pub(super) fn run(command: FederationCommand, config: &Config) -> Result<(), Failure> {
    match command {
        FederationCommand::Status { json } => status(json, config),
        FederationCommand::Test { domain, from, json } => test(
            Pair {
                remote: domain,
                local: from.unwrap_or_default(),
            },
            json,
            config,
        ),
    }
}

fn domain(text: &str) -> Result<String, JidError> {
    BareJid::new(None, text).map(|domain| domain.to_string())
}

fn status(json: bool, config: &Config) -> Result<(), Failure> {
    let pairs = client::call(config, Client::federation_status, StatusRequest {})?.pairs;
    if pairs.is_empty() && !json {
        say("no streams to other servers, and nothing is queued");
    }
    for PairStatus {
        pair,
        queued,
        streams,
        failure,
    } in pairs
    {
        let Pair { remote, local } = pair.unwrap_or_default();
        if json {
            let streams: Vec<_> = streams.iter().map(stream_json).collect();
            let failure = failure.as_ref().map(failure_json);
            say(json!({ "remote": remote, "local": local, "queued": queued, "streams": streams, "failure": failure }));
            continue;
        }
        say(format_args!("{remote} with {local}: {queued} queued"));
        streams.iter().map(stream_line).for_each(say);
        if let Some(proto::Failure { step, reason, .. }) = failure {
            say(format_args!("  failed at {step}: {reason}"));
        }
    }
    Ok(())
}

fn test(pair: Pair, json: bool, config: &Config) -> Result<(), Failure> {
    let remote = pair.remote.clone();
    let reply = client::ask_for_long(config, async |admin| admin.federation_test(pair).await)?.into_inner();
    if json {
        let steps: Vec<_> = reply
            .transcript
            .iter()
            .map(|line| json!({ "step": line.step, "text": line.text }))
            .collect();
        say(json!({ "steps": steps, "failure": reply.failure.as_ref().map(failure_json) }));
    } else {
        for line in &reply.transcript {
            say(format_args!("{:<12} {}", line.step, line.text));
        }
    }
    match reply.failure {
        Some(proto::Failure { step, reason, .. }) => Err(Failure::new(
            failure::DEGRADED,
            format!("federation with {remote} fails at {step}: {reason}"),
        )),
        None => Ok(()),
    }
}

fn stream_line(stream: &Stream) -> String {
    let direction = match (stream.sends, stream.receives) {
        (true, true) => "both",
        (true, false) => "out",
        (false, _) => "in",
    };
    let tls = if stream.tls { "TLS" } else { "no TLS" };
    let managed = if stream.managed {
        "acknowledged"
    } else {
        "unacknowledged"
    };
    let Stream {
        address, proof, node, ..
    } = stream;
    format!(
        "  {direction:<4} {address}, {proof}, {tls}, {managed}, at node {}",
        NodeId(*node)
    )
}

fn stream_json(stream: &Stream) -> Value {
    json!({
        "address": stream.address,
        "proof": stream.proof,
        "sends": stream.sends,
        "receives": stream.receives,
        "tls": stream.tls,
        "acknowledged": stream.managed,
        "node": NodeId(stream.node).to_string(),
    })
}

fn failure_json(failure: &proto::Failure) -> Value {
    json!({ "step": failure.step, "reason": failure.reason, "permanent": failure.permanent })
}
