//! The question "why not?" and its answer as JSON.

use heronry_proto::admin::{self as proto, incident::Kind, why_not_reply::Outcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    all,
    details::{Device, DeviceSubscription},
    verdict::sentence,
};
use crate::api::{NodeName, Time, non_empty};

/// What "why not?" is asked about.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WhyNotQuestion {
    /// An account such as `fleet@example.org`, one of its clients such as `fleet@example.org/pump-7`, or a client
    /// identifier alone, which is slower.
    pub device: String,
    /// A topic of the device's domain, without wildcards.
    pub topic: Option<String>,
    /// An IP address whose refused connections are added. It needs rights for the whole cluster.
    pub remote_address: Option<String>,
}

/// All that can keep a message from a device.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WhyNot {
    outcome: WhyNotOutcome,
    /// The first thing to mend, in one sentence.
    pub verdict: String,
    /// The device that was asked about.
    pub device: Device,
    /// The newest first. Each node keeps a few of each device in its memory.
    pub incidents: Vec<Incident>,
    /// Nodes that have not answered, whose incidents are missing.
    pub silent_nodes: Vec<NodeName>,
    /// Null when none was asked about.
    pub topic: Option<WhyNotTopic>,
}

/// The verdict, for programs.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum WhyNotOutcome {
    /// Nothing is in the way.
    Fine,
    /// The account does not exist.
    NoAccount,
    /// The account is disabled.
    Disabled,
    /// The device has no connection.
    Offline,
    /// Access rules keep it from the topic.
    Denied,
    /// None of its subscriptions matches the topic.
    NotSubscribed,
    /// It is connected, and has had incidents in the last 15 minutes.
    Troubled,
    /// Other members of a shared subscription may get the message.
    Shared,
}

/// The device's rights to a topic, and who is subscribed to it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WhyNotTopic {
    /// The topic that was asked about.
    pub topic: String,
    /// Whether the device may read it.
    pub subscribe: WhyNotRule,
    /// Whether the device may write it; null for a topic of the broker's own.
    pub publish: Option<WhyNotRule>,
    /// Fifty at most, those of the device first.
    pub subscribers: Vec<DeviceSubscription>,
    /// Whether it has more subscribers than are listed.
    pub has_more_subscribers: bool,
}

/// What the access rules in force say.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WhyNotRule {
    /// Whether the rules allow it.
    pub allowed: bool,
    /// The line of the deciding rule in the domain's policy; null when there are no rules, or none allows it.
    pub line: Option<u32>,
    /// The first lines of that rule.
    pub rule: Option<String>,
    /// What the owner of a thing has to do with it, as a clause; null when no rule with `thing:` was tried.
    pub owner_rule: Option<String>,
    /// What else than rules denies it, as a clause: a security label, isolation, a block, or the topic's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<String>,
}

/// Something that has gone wrong for a device, once or several times.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Incident {
    /// The device or its account; the IP address of a connection that was refused before it named one.
    pub device: String,
    kind: IncidentKind,
    /// The cause for programs, such as `wrong-password`, `denied-publish`, `queue-full`, `taken-over` or `keep-alive`.
    cause: String,
    /// What has happened and why, in one sentence that includes the topic, the detail and the count.
    pub text: String,
    /// The topic or filter.
    topic: Option<String>,
    /// The limit, rule or error behind the cause.
    detail: Option<String>,
    /// The client's IP address of the last time, where an edge has seen it.
    pub remote_address: Option<String>,
    /// `mqtt`, `xmpp` or `gateway`, where an edge has seen it.
    protocol: Option<String>,
    /// How often it has happened; of a loss, the number of messages.
    count: u64,
    first: Time,
    /// When it last happened.
    pub last: Time,
    /// The cluster node that has recorded it.
    node: NodeName,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum IncidentKind {
    /// A connection has got no session.
    Login,
    /// A request has been refused.
    Refusal,
    /// A message has not reached the device.
    Loss,
    /// The device has been slowed down.
    Delay,
    /// A connection or a session has ended.
    Disconnect,
    /// A message has been taken, although something is wrong with it.
    Warning,
}

impl From<proto::WhyNotReply> for WhyNot {
    fn from(reply: proto::WhyNotReply) -> Self {
        Self {
            outcome: match reply.outcome() {
                Outcome::Fine => WhyNotOutcome::Fine,
                Outcome::NoAccount => WhyNotOutcome::NoAccount,
                Outcome::Disabled => WhyNotOutcome::Disabled,
                Outcome::Offline => WhyNotOutcome::Offline,
                Outcome::Denied => WhyNotOutcome::Denied,
                Outcome::NotSubscribed => WhyNotOutcome::NotSubscribed,
                Outcome::Troubled => WhyNotOutcome::Troubled,
                Outcome::Shared => WhyNotOutcome::Shared,
            },
            verdict: reply.verdict,
            device: reply.device.unwrap_or_default().into(),
            incidents: all(reply.incidents),
            silent_nodes: all(reply.silent_nodes),
            topic: reply.subscribe.map(|subscribe| WhyNotTopic {
                topic: reply.topic,
                subscribe: subscribe.into(),
                publish: reply.publish.map(WhyNotRule::from),
                subscribers: all(reply.subscribers),
                has_more_subscribers: reply.has_more_subscribers,
            }),
        }
    }
}

impl From<proto::PolicyExplainReply> for WhyNotRule {
    fn from(reply: proto::PolicyExplainReply) -> Self {
        Self {
            allowed: reply.allowed,
            line: (reply.line > 0).then_some(reply.line),
            rule: non_empty(reply.rule),
            owner_rule: non_empty(reply.owner_rule),
            denial: non_empty(reply.denial).or_else(|| non_empty(reply.label_denial)),
        }
    }
}

impl From<proto::Incident> for Incident {
    fn from(incident: proto::Incident) -> Self {
        let mut text = sentence(&incident) + ".";
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self {
            kind: match incident.kind() {
                Kind::Login => IncidentKind::Login,
                Kind::Refusal => IncidentKind::Refusal,
                Kind::Loss => IncidentKind::Loss,
                Kind::Warning => IncidentKind::Warning,
                Kind::Delay => IncidentKind::Delay,
                Kind::Disconnect => IncidentKind::Disconnect,
            },
            device: incident.device,
            cause: incident.cause,
            text,
            topic: non_empty(incident.topic),
            detail: non_empty(incident.detail),
            remote_address: non_empty(incident.remote_address),
            protocol: non_empty(incident.protocol),
            count: incident.count,
            first: Time(incident.first),
            last: Time(incident.last),
            node: incident.node_id.into(),
        }
    }
}
