//! Session: one bound resource of an account, with its frames, its deliveries and its row.
//!
//! The existence of a session is replicated as its row. Its latest state is not: its edge keeps a copy and attaches it
//! again (docs/reference/design.md §4.4). This module is the record; the logic that changes it is in [`crate::engine`].

mod inbound;
mod outbound;
mod repeats;
mod row;
pub(crate) mod table;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::Limits;
use crate::engine::account::presence;
use crate::engine::account::uses::Uses;
use crate::feature::Audience;
use crate::identity::SessionIdentity;
use crate::link::address::NodeAddress;
use crate::link::{Addressee, Attachment, Conn, Delivery, EdgeId, FrameId, Origin, SessionFlags, SessionId};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::stanza::Stanza;

pub(crate) use inbound::{FRAMES_MAX, Inbound, Numbered};
pub use outbound::{Item, Receipt};
pub(crate) use outbound::{Outbound, Queued};
pub use repeats::{REMEMBER, Repeats};
pub(crate) use row::{DeliveryRow, ManagedRow, OriginRow, SessionFlagsRow, queue_prefix};
pub use row::{QueueRow, SessionRow, WAITING, queue_key, session_key};

/// The most origins of recent deliveries that go into a session's row, and with it from one edge to the next.
pub const GIVEN_MAX: usize = 2048;

/// The rows of a queue among which [`Session::would_resend`] looks.
const LOOKED_AT_MAX: usize = 256;

/// One bound resource.
#[derive(Debug)]
pub struct Session {
    /// Unique in the cluster.
    pub id: SessionId,
    /// Its address.
    pub full: FullJid,
    /// The edge that holds or last held its connection.
    pub edge: EdgeId,
    /// That connection.
    pub conn: Conn,
    /// The frames that its device has sent.
    pub inbound: Inbound,
    /// The stanzas for its device.
    pub outbound: Outbound,
    /// XEP-0198, once enabled.
    pub(crate) managed: Option<Box<ManagedRow>>,
    /// RFC 6121 §4.7.2.3: the priority, while the resource is available.
    pub priority: Option<i8>,
    /// The last presence without a `to`, while available.
    pub presence: Option<Arc<Stanza>>,
    /// Further settings of the device; most devices have none.
    pub(crate) flags: Option<Arc<SessionFlags>>,
    /// Whether the account blocks any address (XEP-0191). If not, no row has to be looked up.
    pub blocks: bool,
    /// When the session was bound, in seconds since the Unix epoch; 0: below feature level 8.
    pub(crate) bound_at: u32,
    /// Which other features the account uses.
    pub uses: Uses,
    /// The identity of its account, with the grant of its last login.
    pub identity: SessionIdentity,
    /// The time up to which this session's unconfirmed messages have been given to another session of the account, in
    /// the shard's microseconds; 0: none.
    pub(crate) handed_over: u64,
    /// Recent deliveries that the device has confirmed, for the edge at which the session is resumed.
    pub given: Option<Box<Repeats>>,
    /// Set while stanzas for this session are rows first: it is detached, or its queue is being drained.
    pub drain: Option<Box<Drain>>,
}

/// A session whose stanzas go through rows: it is detached, or rows wait for its device.
#[derive(Debug, Default)]
pub struct Drain {
    /// Without a socket until then, in the shard's microseconds; `None` while attached.
    pub(crate) detached_until: Option<u64>,
    /// The stage that is being read.
    pub(crate) stage: Stage,
    /// The last row read of that stage.
    pub(crate) read: Option<Key>,
    /// Whether the session's actor has been asked for a page.
    pub(crate) reading: bool,
    /// Whether rows were committed after that read was requested.
    pub(crate) written: bool,
    /// Rows of the queue that are evaluated and not committed.
    pub(crate) uncommitted: usize,
    /// Whether the account's stored messages are to be read.
    pub(crate) stored: bool,
    /// The number of pending commits after which the stored messages are to be read.
    pub(crate) stored_soon: usize,
    /// When the last row of the queue was accepted, in the shard's microseconds; the greatest number when a former
    /// leader wrote it.
    pub(crate) last_row_at: u64,
    /// Bytes of the rows written to the queue.
    pub queued_bytes: usize,
    /// Those of them that are of large stanzas.
    pub(crate) large_bytes: usize,
    /// The row and size of the waiting notification of each pubsub node that queues only its newest. Bounded by the
    /// number of rows.
    pub(crate) newest: HashMap<NodeAddress, (Key, usize)>,
}

impl Drain {
    /// The amount that a stanza of `bytes` adds to [`Self::large_bytes`].
    pub(crate) fn if_large(bytes: usize) -> usize {
        if bytes > crate::sizes::FORMER_ITEM_BYTES {
            bytes
        } else {
            0
        }
    }

    /// The drain of a session whose rows a former leader may have written.
    pub(crate) fn inherited() -> Self {
        Self {
            last_row_at: u64::MAX,
            ..Self::default()
        }
    }

    /// Whether a waiting row is on its way to the device, or may be in the page that is being read.
    pub(crate) fn may_have_read(&self, row: &Key) -> bool {
        let passed = self.stage == Stage::Waiting && self.read.as_ref().is_some_and(|read| read >= row);
        passed || self.reading
    }
}

/// The order in which rows reach a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Deliveries that were in flight when the session lost its socket, or were written to a row before they were sent.
    #[default]
    UnderWay,
    /// Messages that the account stored while no resource could take them.
    Stored,
    /// Stanzas that arrived while the session could not take them.
    Waiting,
}

impl Session {
    /// One of its frames.
    pub fn frame_id(&self, frame: u64) -> FrameId {
        FrameId {
            session: self.id,
            frame,
            settled: self.inbound.settled,
        }
    }

    /// A session as its edge holds it, or as a former leader knew it.
    pub(crate) fn attached(
        edge: EdgeId,
        attachment: Attachment,
        managed: Option<Box<ManagedRow>>,
        elapsed: Duration,
    ) -> Self {
        let base = managed.as_ref().map_or(0, |managed| managed.delivery_base);
        let mut outbound = Outbound::after(attachment.released, base, attachment.acknowledged);
        let mut given = Repeats::of(attachment.seen, elapsed);
        for delivery in attachment.unreleased {
            if let Some(given) = &mut given {
                given.retract(delivery.origin);
            }
            outbound.restore(delivery);
        }
        outbound.resume_after(attachment.received);
        Self {
            id: attachment.session,
            full: attachment.full,
            edge,
            conn: attachment.conn,
            inbound: Inbound::inherited(attachment.accepted),
            outbound,
            managed,
            priority: attachment.presence.as_deref().map(presence::priority),
            presence: attachment.presence,
            flags: attachment.flags,
            blocks: false,
            bound_at: 0,
            uses: Uses::default(),
            identity: SessionIdentity::default(),
            handed_over: 0,
            given,
            drain: None,
        }
    }

    /// The shard's state of the session, as a substitute for its edge's attachment.
    pub(crate) fn attachment<'q>(&self, unreleased: impl IntoIterator<Item = &'q Queued>) -> Attachment {
        let addressed = |queued: &Queued| Delivery {
            stanza: queued.delivery.addressed(&self.full),
            to: Addressee::Named,
            ..queued.delivery.clone()
        };
        Attachment {
            session: self.id,
            conn: self.conn,
            full: self.full.clone(),
            accepted: self.inbound.accepted(),
            received: self.outbound.last(),
            released: self.outbound.released(),
            acknowledged: self.outbound.acknowledged(),
            seen: self.given(),
            unreleased: unreleased.into_iter().map(addressed).collect(),
            presence: self.presence.clone(),
            flags: self.flags.clone(),
        }
    }

    /// Whether the session represents a whole domain: it is the stream of a component or of another server.
    pub fn is_domain(&self) -> bool {
        self.full.local().is_none()
    }

    /// Whether less than its credit is under way to it.
    #[inline]
    pub(crate) fn has_credit(&self, limits: &Limits) -> bool {
        self.outbound.bytes() < self.credit(limits)
    }

    /// Bytes that may be under way to it.
    pub(crate) fn credit(&self, limits: &Limits) -> usize {
        match self.is_domain() {
            true => limits.component.credit_bytes,
            false => limits.session_credit_bytes,
        }
    }

    /// Whether a socket holds this session.
    pub fn is_attached(&self) -> bool {
        self.detached_until().is_none()
    }

    /// Whether it can be resumed, and has the row of a stanza with this id that its device has not acknowledged.
    pub fn would_resend(&self, id: &str, rows: &dyn Rows) -> bool {
        let prefix = queue_prefix(&self.full, self.id);
        let has_id = |(_, value): (Key, Value)| {
            let stanza = <QueueRow as prost::Message>::decode(value)
                .ok()
                .and_then(|row| row.stanza());
            stanza.is_some_and(|stanza| stanza.id.as_deref() == Some(id))
        };
        self.managed.as_ref().is_some_and(|managed| managed.resumable)
            && (rows.scan(&prefix, &prefix, LOOKED_AT_MAX)).is_ok_and(|queue| queue.into_iter().any(has_id))
    }

    /// Queues further stanzas in rows if `credit` bytes are in flight: the device reads or acknowledges (XEP-0198) more
    /// slowly than they arrive.
    pub(crate) fn queue_beyond(&mut self, credit: usize) {
        if self.drain.is_none() && self.outbound.bytes() >= credit {
            self.drain = Some(Box::new(Drain {
                stage: Stage::Waiting,
                ..Drain::default()
            }));
        }
    }

    /// When the session ends unless it is resumed, while detached.
    pub(crate) fn detached_until(&self) -> Option<u64> {
        self.drain.as_ref().and_then(|drain| drain.detached_until)
    }

    /// Since when it has had no socket, while detached, in the shard's microseconds.
    pub(crate) fn detached_since(&self) -> Option<u64> {
        let seconds = self.managed.as_ref().map_or(0, |managed| u64::from(managed.max));
        Some(self.detached_until()?.saturating_sub(seconds * 1_000_000))
    }

    /// Whether XEP-0198 resumption was agreed.
    pub(crate) fn is_resumable(&self) -> bool {
        self.managed.as_ref().is_some_and(|managed| managed.resumable)
    }

    /// Whether the session waits for its device but cannot be resumed, because its progress is unknown.
    pub(crate) fn is_lost(&self) -> bool {
        !self.is_attached() && self.managed.as_ref().is_some_and(|managed| managed.lost)
    }

    /// RFC 6121 §8.5: whether messages to the bare JID may go to this resource.
    pub fn takes_bare(&self) -> bool {
        self.priority.is_some_and(|priority| priority >= 0)
    }

    /// Whether its messages are stored until it removes them.
    pub(crate) fn has_inbox(&self) -> bool {
        self.flags.as_ref().is_some_and(|flags| flags.has_inbox)
    }

    /// Whether the session belongs to the audience.
    pub(crate) fn is_in(&self, audience: Audience) -> bool {
        let flags = self.flags.as_deref();
        match audience {
            // Only the caller knows the requesting session.
            Audience::Origin => false,
            Audience::Available => self.priority.is_some(),
            Audience::Interested => flags.is_some_and(|flags| flags.roster),
            Audience::Blocklist => flags.is_some_and(|flags| flags.blocklist),
            Audience::Carbons => flags.is_some_and(|flags| flags.carbons),
        }
    }

    /// Whether the session has sent directed presence to `other`, or to the account of `other` (RFC 6121 §4.6).
    pub(crate) fn shows_itself_to(&self, other: &Jid) -> bool {
        let directed = self.flags.as_ref().map_or(&[][..], |flags| &flags.directed);
        directed.iter().any(|to| to == other || to.as_str() == other.bare_str())
    }

    /// Records the origins of deliveries that the device has confirmed.
    pub(crate) fn note_given(&mut self, origins: impl IntoIterator<Item = Origin>, elapsed: Duration) {
        for origin in origins {
            if origin != Origin::None {
                self.given.get_or_insert_default().note(origin, elapsed);
            }
        }
    }

    /// Whether the device has confirmed a stanza of that origin recently.
    pub(crate) fn was_given(&self, origin: Origin) -> bool {
        self.given.as_ref().is_some_and(|given| given.contains(origin))
    }

    /// Whether a stanza of that origin was delivered recently or is in flight.
    pub fn has_had(&self, origin: Origin) -> bool {
        self.was_given(origin) || self.outbound.origins().any(|under_way| under_way == origin)
    }

    /// Whether the record [proves](Repeats::proves) that of a frame, however old it is.
    pub(crate) fn has_surely_had(&self, sender: SessionId, frame: u64) -> bool {
        let origin = Origin::Frame { session: sender, frame };
        self.given.as_ref().is_some_and(|given| given.proves(sender, frame))
            || self.outbound.origins().any(|under_way| under_way == origin)
    }

    /// Whether a later frame of that sender was delivered recently or is in flight.
    pub(crate) fn has_had_later(&self, sender: SessionId, earlier: u64) -> bool {
        let is_later =
            |origin| matches!(origin, Origin::Frame { session, frame } if session == sender && frame > earlier);
        self.given
            .as_ref()
            .is_some_and(|given| given.has_later(sender, earlier))
            || self.outbound.origins().any(is_later)
    }

    /// Whether the shard drops a stanza as a repeat, and does not leave that to the edge. An edge may die before it has
    /// said what it dropped, and a resumption would then count stanzas that the device never got (XEP-0198 §5).
    #[inline]
    pub fn is_repeat(&self, origin: Origin) -> bool {
        self.is_resumable() && origin != Origin::None && (self.was_given(origin) || self.outbound.is_repeat(origin))
    }

    /// Forgets the recent deliveries once they can no longer be repeated. Returns whether any remain.
    pub(crate) fn forget_given(&mut self, elapsed: Duration) -> bool {
        self.given.take_if(|given| given.is_stale(elapsed));
        self.given.is_some()
    }

    /// The origins of recent deliveries, at most as many as a row or a message holds.
    pub(crate) fn given(&self) -> Vec<Origin> {
        let mut seen = self.given.as_ref().map(|given| given.seen()).unwrap_or_default();
        seen.drain(..seen.len().saturating_sub(GIVEN_MAX));
        seen
    }

    /// The row as it should be now.
    pub(crate) fn row(&self) -> SessionRow {
        SessionRow {
            resource: self.full.resource().to_owned(),
            edge_node: self.edge.node.0,
            edge_start: self.edge.start,
            conn: self.conn.0,
            managed: self.managed.as_deref().cloned(),
            detached_until: self.detached_until().unwrap_or_default(),
            accepted: self.inbound.accepted(),
            last: self.outbound.last(),
            released: self.outbound.released(),
            acknowledged: self.outbound.acknowledged(),
            presence: self.presence.as_ref().map(|presence| presence.encode()),
            flags: self.flags.as_deref().map(SessionFlagsRow::from),
            given: self.given().into_iter().filter_map(OriginRow::new).collect(),
            handed_over: self.handed_over,
            bound_at: self.bound_at,
            tenure: 0,
            split: 0,
            unreleased: Vec::new(),
            grant: self.identity.grant().cloned().map(Box::new),
        }
    }
}
