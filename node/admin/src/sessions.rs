//! Sessions as operators list and end them, and the form of a message to one.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_node_control::SessionCursor;
use heronry_proto::admin as wire;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::{
    api::{NodeName, Page, Paging, Problem, Time, page_of},
    service::AdminService,
};

/// Sessions that are ended at the same time, and so share commits.
pub(crate) const ENDED_AT_ONCE: usize = 64;

/// Which sessions are listed.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Listing {
    /// Only the sessions of this account, or this one session, such as `meter-7@example.org/client-id`.
    pub jid: Option<String>,
    /// Whether each session has its `details`, which are asked of its shard and its edge.
    #[serde(default)]
    pub details: bool,
}

/// Which sessions are ended.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Ending {
    /// An account, or one of its sessions, such as `meter-7@example.org/client-id`.
    pub jid: String,
}

/// A session, with a connection or waiting for one.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Session {
    /// Its account, and behind a slash its resource or client identifier.
    pub jid: String,
    /// `xmpp`, `mqtt`, `gateway`, or `domain` for another server or a component, which details tell apart.
    pub protocol: String,
    /// The cluster node that has its connection, or had it last.
    pub node: NodeName,
    /// When it began, if that is known.
    pub since: Option<Time>,
    /// When it lost its connection; null while it has one.
    pub detached_since: Option<Time>,
    /// Whether its device can go on with it after a break.
    pub resumable: bool,
    /// The priority of its presence; null when it is not available.
    pub priority: Option<i32>,
    /// Stanzas that its device has not confirmed.
    pub unconfirmed: u32,
    /// What waits for it on disk.
    pub queued_bytes: u64,
    /// Null unless they were asked for.
    pub details: Option<SessionDetails>,
}

/// What the shard and the edge of a session know of it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SessionDetails {
    /// The client's IP address; null without a connection.
    pub address: Option<String>,
    /// `tcp`, `tls`, `websocket` or `bosh`.
    pub transport: Option<String>,
    /// Messages in the queue of an MQTT session, with those in flight.
    pub queued_messages: Option<u64>,
    /// How long an MQTT session outlives its connection.
    pub expiry_seconds: Option<u32>,
    /// The subscriptions of an MQTT session.
    pub filters: Vec<SessionFilter>,
    /// Null unless an MQTT session has one.
    pub will: Option<SessionWill>,
    /// Acknowledged messages that the session has lost, by cause.
    pub lost: BTreeMap<String, u64>,
    /// Those of its account: stored messages, and those of sessions that are over.
    pub lost_by_account: BTreeMap<String, u64>,
}

/// A subscription of an MQTT session.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SessionFilter {
    filter: String,
    qos: u32,
}

/// The message that is published when an MQTT client is lost.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SessionWill {
    /// Where it is published.
    pub topic: String,
    /// 0, 1 or 2.
    pub qos: u32,
    /// Whether it becomes the topic's retained value.
    pub retain: bool,
    /// The size of its payload.
    pub bytes: u64,
    /// How long the client may be lost before it is published.
    pub delay_seconds: u32,
}

/// Sessions that have been ended.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EndedSessions {
    /// Their number.
    pub ended: u32,
}

/// A message to an account.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMessage {
    /// An account, or one of its sessions.
    #[schemars(example = &"meter-7")]
    pub to: String,
    /// Its body.
    pub text: String,
}

/// A message that is delivered or stored.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SentMessage {
    /// The id of its stanza.
    pub id: String,
}

impl AdminService {
    /// A page of the sessions at an address, or of all.
    pub(super) async fn list_sessions(&self, listing: Listing, paging: Paging) -> Result<Page<Session>, Problem> {
        let at = match &listing.jid {
            Some(jid) => Some(self.address(jid).await?),
            None => None,
        };
        let at = at.as_ref();
        let fetch = |position: Option<(Option<(u16, u32)>, String)>, count: usize| async move {
            let (from, after) = position.unwrap_or_default();
            let cursor = from.map(|(shard, from)| SessionCursor { shard, from });
            let (sessions, next) = self.session_page(at, cursor).await?;
            let next = next.map(|next| Some((next.shard, next.from)));
            if sessions.is_empty() && next == Some(from) {
                // A new leader is on its way to this page.
                return Ok((Vec::new(), Some((from, after))));
            }
            Ok(page_of(
                sessions,
                |session| session.full.to_string(),
                (from, after),
                next,
                count,
            ))
        };
        let Page { items, next } = paging.gather(fetch).await?;
        let items = self.described(items, listing.details).await?;
        Ok(Page { items, next }.map(Session::from))
    }

    /// Ends a session, or all of an account.
    pub(super) async fn end_sessions(&self, request: Ending) -> Result<EndedSessions, Status> {
        let jid = self.address(&request.jid).await?;
        self.audit("end-sessions", jid.as_str());
        let sessions: Vec<_> = self.session_pages(Some(jid.clone())).try_concat().await?;
        let ends = stream::iter(sessions).map(|session| {
            let admin = self.clone();
            async move { admin.broker().session_end(session.full).await }
        });
        let ends: Vec<bool> = ends.buffer_unordered(ENDED_AT_ONCE).try_collect().await?;
        let ended: u32 = ends.into_iter().map(u32::from).sum();
        match ended {
            0 => Err(Status::not_found(format!("there is no session {jid}"))),
            ended => Ok(EndedSessions { ended }),
        }
    }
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
