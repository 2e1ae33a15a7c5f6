//! Routes for sessions, and for a message to one.

use std::collections::BTreeMap;

use heronry_node_control::SessionCursor;
use heronry_proto::admin::{self as wire, SendMessageRequest, SessionEndRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Created, Json, NodeName, Operation, Page, Paging, Problem, Query, Time, page_of};
use crate::{
    Role::{Operator, Reader},
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    [
        Operation::new("GET /sessions", "list_sessions", Reader, list, "List sessions").grpc(&["SessionList"]),
        Operation::new("DELETE /sessions", "end_sessions", Operator, end, "End a session, or all of an account")
            .grpc(&["SessionEnd"])
            .details("An MQTT session ends with its subscriptions and its queue. Its device may log in again."),
        Operation::new("POST /messages", "send_message", Operator, send, "Send a message to an account")
            .grpc(&["SendMessage"])
            .details("It comes from the account's domain, and is stored while the account has no session."),
    ]
    .map(Operation::checks_domain)
    .into()
}

#[derive(Deserialize, JsonSchema)]
struct Listing {
    /// Only the sessions of this account, or this one session, such as `meter-7@example.org/client-id`.
    jid: Option<String>,
    /// Whether each session has its `details`, which are asked of its shard and its edge.
    #[serde(default)]
    details: bool,
}

#[derive(Deserialize, JsonSchema)]
struct Ending {
    /// An account, or one of its sessions, such as `meter-7@example.org/client-id`.
    jid: String,
}

/// A session, with a connection or waiting for one.
#[derive(Serialize, JsonSchema)]
struct Session {
    /// Its account, and behind a slash its resource or client identifier.
    jid: String,
    /// `xmpp`, `mqtt`, `gateway`, or `domain` for another server or a component, which details tell apart.
    protocol: String,
    /// The cluster node that has its connection, or had it last.
    node: NodeName,
    /// When it began, if that is known.
    since: Option<Time>,
    /// When it lost its connection; null while it has one.
    detached_since: Option<Time>,
    /// Whether its device can go on with it after a break.
    resumable: bool,
    /// The priority of its presence; null when it is not available.
    priority: Option<i32>,
    /// Stanzas that its device has not confirmed.
    unconfirmed: u32,
    /// What waits for it on disk.
    queued_bytes: u64,
    /// Null unless they were asked for.
    details: Option<SessionDetails>,
}

#[derive(Serialize, JsonSchema)]
struct SessionDetails {
    /// The client's IP address; null without a connection.
    address: Option<String>,
    /// `tcp`, `tls`, `websocket` or `bosh`.
    transport: Option<String>,
    /// Messages in the queue of an MQTT session, with those in flight.
    queued_messages: Option<u64>,
    /// How long an MQTT session outlives its connection.
    expiry_seconds: Option<u32>,
    /// The subscriptions of an MQTT session.
    filters: Vec<SessionFilter>,
    will: Option<SessionWill>,
    /// Acknowledged messages that the session has lost, by cause.
    lost: BTreeMap<String, u64>,
    /// Those of its account: stored messages, and those of sessions that are over.
    lost_by_account: BTreeMap<String, u64>,
}

#[derive(Serialize, JsonSchema)]
struct SessionFilter {
    filter: String,
    qos: u32,
}

/// The message that is published when an MQTT client is lost.
#[derive(Serialize, JsonSchema)]
struct SessionWill {
    topic: String,
    qos: u32,
    retain: bool,
    /// The size of its payload.
    bytes: u64,
    delay_seconds: u32,
}

/// Sessions that have been ended.
#[derive(Serialize, JsonSchema)]
struct EndedSessions {
    ended: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    /// An account, or one of its sessions.
    #[schemars(example = &"meter-7")]
    to: String,
    text: String,
}

/// A message that is delivered or stored.
#[derive(Serialize, JsonSchema)]
struct SentMessage {
    id: String,
}

impl From<wire::Session> for Session {
    fn from(session: wire::Session) -> Self {
        Self {
            jid: session.jid,
            protocol: session.protocol,
            node: session.node_id.into(),
            since: (session.bound_at > 0).then(|| Time::of_seconds(session.bound_at.into())),
            detached_since: session.detached_since.map(Time),
            resumable: session.resumable,
            priority: session.priority,
            unconfirmed: session.unconfirmed,
            queued_bytes: session.queued_bytes,
            details: session.details.map(SessionDetails::from),
        }
    }
}

impl From<wire::SessionDetails> for SessionDetails {
    fn from(details: wire::SessionDetails) -> Self {
        let filters = details.subscriptions.into_iter().map(|one| SessionFilter {
            filter: one.filter,
            qos: one.qos,
        });
        Self {
            address: details.address,
            transport: details.transport,
            queued_messages: details.queued_messages,
            expiry_seconds: details.expiry,
            filters: filters.collect(),
            will: details.will.map(|will| SessionWill {
                topic: will.topic,
                qos: will.qos,
                retain: will.retain,
                bytes: will.bytes,
                delay_seconds: will.delay,
            }),
            lost: details.lost,
            lost_by_account: details.lost_by_account,
        }
    }
}

async fn list(admin: AdminService, Query(listing): Query<Listing>, paging: Paging) -> Result<Page<Session>, Problem> {
    let at = match &listing.jid {
        Some(jid) => Some(admin.address(jid).await?),
        None => None,
    };
    let (admin, at) = (&admin, at.as_ref());
    let fetch = |position: Option<(Option<(u16, u32)>, String)>, count: usize| async move {
        let (from, after) = position.unwrap_or_default();
        let cursor = from.map(|(shard, from)| SessionCursor { shard, from });
        let (sessions, next) = admin.session_page(at, cursor).await?;
        let next = next.map(|next| Some((next.shard, next.from)));
        Ok(page_of(
            sessions,
            |session| session.full.to_string(),
            (from, after),
            next,
            count,
        ))
    };
    let Page { items, next } = paging.gather(fetch).await?;
    let items = admin.described(items, listing.details).await?;
    Ok(Page { items, next }.map(Session::from))
}

async fn end(admin: AdminService, Query(ending): Query<Ending>) -> Result<Json<EndedSessions>, Problem> {
    let ended = admin
        .end_sessions(SessionEndRequest { jid: ending.jid })
        .await?
        .sessions;
    Ok(Json(EndedSessions { ended }))
}

async fn send(admin: AdminService, Json(new): Json<NewMessage>) -> Result<Created<SentMessage>, Problem> {
    let NewMessage { to, text } = new;
    let id = admin.send(SendMessageRequest { to, text }).await?;
    Ok(Created(SentMessage { id }))
}
