//! Sessions: the side of MQTT in the shard of a client. A session is named by the client's full JID,
//! `account/client identifier`. It is in the shard of its account, unless that is a `fleet`.
//!
//! `clients` has those that are in memory, `waking` reads the others from their rows, and `unfinished` finds those that a new leader needs.
//! `lifecycle` connects and ends them, `takeover` asks both connections before one replaces the other, `wills`
//! publishes wills, and `closing` sees that their sockets end. The `sequencer` keeps a connection's `requests` in order and publishes its messages, with QoS 2
//! `exactly_once`; `subscribing` is for filters. `delivering` finds a message's subscribers in the `index`,
//! and `queue` has their unacknowledged deliveries: in memory (`rowless`) or as rows, which may share `payloads`.
//! `packet_ids` numbers them.
//! Actors help with a `fanout` to many, for which later work waits in `lines`, and with a long queue, a `backlog`.
//! `sharing` hands deliveries on within a group, and `retained` fetches retained values.
//! `rights` states the facts for every decision. `profiles` is for things that cannot be changed, `commands` for devices
//! that get some; what a client has read about both is `known`.
//! `resources` and `messages` are how XMPP sees clients, `things` how twins do, `inspection` how operators do. `in_turn` queues the
//! ends of many clients, `routine` recognizes steps that read no row, and `hooks` is the interface to the router.
//! `resent` recognizes messages that a stream has from a former connection. `counters` are the values below `$SYS/broker`.
//! `consuming` makes clients members of the consumers of streams, `routing` gives subscriptions their routes, and `split`
//! announces those after a split of shards.
//! `relayed` is for the records that the bridge of another Heronry sends.

mod backlog;
mod clients;
mod closing;
mod commands;
mod consuming;
mod counters;
mod delivering;
mod exactly_once;
mod fanout;
mod fleet;
mod hooks;
mod identities;
mod in_turn;
mod index;
mod inherited;
mod inspection;
mod known;
mod lifecycle;
mod lines;
mod messages;
mod packet_ids;
pub(crate) mod payloads;
mod profiles;
mod queue;
mod record_ids;
mod relayed;
mod requests;
mod resent;
mod resources;
mod retained;
mod rights;
mod routine;
mod routing;
mod rowless;
mod sequencer;
mod shaping;
mod sharing;
mod split;
mod subscribing;
mod takeover;
pub(super) mod things;
mod unfinished;
mod waking;
mod wills;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heronry_broker_engine::engine::{Config, Effect, Transaction};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::mqtt::Notice;
use heronry_broker_engine::link::mqtt::peer::{Publish, account_of};
use heronry_broker_engine::link::{Conn, EdgeId, NodeId, ShardId, ToEdge};
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_broker_engine::topic_index::{is_private, split_at_byte};
use heronry_broker_pubsub::topic::credit::Credit;
use heronry_xmpp::jid::BareJid;

pub(super) use delivering::Whom;
pub(crate) use in_turn::ToEnd;
pub(crate) use messages::Sent;
pub(crate) use queue::Queued;
pub(crate) use retained::Page;
pub use routine::{is_routine_message, is_routine_request};
pub(crate) use sequencer::{Call, Sequencer};
pub(super) use split::note_cut;

/// Deadlines of one kind that are acted on in one tick.
const TICK_MAX: usize = 256;

/// The sessions of a shard.
#[derive(Debug, Default)]
pub struct Sessions {
    clients: clients::Clients,
    /// The identities that accounts have got in this step. Their rows may not be written yet.
    new_identities: Vec<(Box<str>, SessionIdentity)>,
    /// Accounts that were found to have no session, so that a message to them reads no row. Full: it is emptied.
    without_clients: hashbrown::HashSet<Box<str>>,
    /// A stamp before all connections of this term, and after those of former ones.
    first_stamp: Option<u64>,
    unfinished: unfinished::Unfinished,
    /// Where the last page of a list of sessions has ended.
    listed_until: std::cell::RefCell<resources::ListedUntil>,
    /// Subscriptions that are not shared, by qualified filter and client.
    subscriptions: index::Cache,
    upkeep: index::Upkeep,
    routing: routing::Routing,

    /// For QoS 0 to edges.
    credits: BTreeMap<EdgeId, Credit>,
    /// The edges that held the connections of a former leader.
    inherited_edges: BTreeSet<EdgeId>,
    inherited: inherited::Inherited,
    /// Until when connections of a former leader may resume.
    resume_by: Option<Duration>,
    /// When the shard last led without an edge that might still attach, in its microseconds.
    unheard_at: u64,
    /// Connections that are being checked for others that want their session.
    checks: BTreeMap<Box<str>, takeover::Check>,
    closing: closing::Closing,
    wills: wills::Wills,
    resending: resent::Resending,
    fleets: fleet::Fleets,
    /// The shards that may still send messages again which clients have had from a former leader.
    unflushed: BTreeSet<ShardId>,
    /// New subscriptions before their SUBACK, as keys of `subscriptions`, and since when. They get only messages with
    /// RETAIN, so that no other comes before the retained value of its topic.
    opening: BTreeMap<Box<str>, Duration>,
    /// The durable effects that such a subscription has missed, until their notes are committed. Later ones get rows meanwhile.
    pub(crate) omissions: usize,
    /// Deliveries with QoS 0 and pages of retained values that wait for a commit. Later ones wait behind them.
    delayed: usize,
    /// The messages that are being delivered in slices, by qualified topic, and what waits for them.
    fanouts: BTreeMap<String, fanout::Fanout>,
    lines: lines::Lines,
    /// Members of shared subscriptions that have a queue or are busy.
    watched: BTreeMap<Box<str>, sharing::Watch>,
    /// When shared payloads are looked at.
    payload_deadlines: heronry_broker_engine::rows::Deadlines,
    watchers: counters::Watchers,
    consuming: consuming::Consuming,
    splits: split::Splits,
    /// Whether any account of the shard has had an open command in this term.
    has_commands: std::cell::Cell<bool>,
    /// The changes of the figures of domains in this step.
    pub tally: heronry_broker_engine::quotas::Tally,
}

/// A session in memory. An idle one has none of the boxes; its will is only in its row.
#[derive(Debug, Default)]
pub(super) struct Client {
    edge: EdgeId,
    conn: Conn,
    /// As in [`SessionRow`].
    connection: u64,
    left_at: u64,
    left_in: u64,
    state: State,
    is_persistent: bool,
    window: u16,
    /// The last counted packet identifier in its queue.
    last_id: u16,
    subscriptions: u32,
    /// Whether it may have shared subscriptions.
    shares: bool,
    /// Whether it may have rows of messages with QoS 2 that it has not released.
    has_received: bool,
    /// Whether it may have a [`SequencedRow`](super::rows::SequencedRow).
    has_sequenced: bool,
    known: known::Known,
    /// Whether it was looked up since the cache last considered it for sleep.
    is_used: std::cell::Cell<bool>,
    /// Whether its edge has not answered a check in time.
    is_silent: bool,
    /// Its restored session was announced as new, and nothing shows yet that the CONNACK has arrived.
    may_miss_restore: bool,
    /// The identity of its account, with the grant of its last login.
    identity: SessionIdentity,
    queue: Option<Box<queue::Queue>>,
    retrieval: Option<Box<retained::Retrieval>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Disconnected,
    /// The row of its connection is being committed.
    Connecting,
    /// Its connection was a former leader's, and is not [known](inherited) to have nothing in flight.
    Inherited,
    Connected,
}

/// Names a frame of a connection. The default names none.
#[derive(Clone, Debug, Default)]
pub struct FrameRef {
    client: String,
    connection: u64,
    frame: u64,
}

impl FrameRef {
    fn of(publish: &Publish) -> Self {
        Self {
            client: publish.publisher.clone(),
            connection: publish.connection,
            frame: publish.frame,
        }
    }

    pub(super) fn client(&self) -> &str {
        &self.client
    }
}

impl Client {
    /// Takes what the row of its session has.
    fn follow(&mut self, row: &SessionRow, state: State) {
        self.edge = EdgeId {
            node: NodeId(row.edge_node),
            start: row.edge_start,
        };
        (self.conn, self.connection, self.left_at) = (Conn(row.conn), row.connection, row.left_at);
        self.window = u16::try_from(row.window).unwrap_or(u16::MAX);
        (self.is_persistent, self.left_in) = (row.expiry > 0, row.left_in);
        (self.state, self.is_silent) = (state, false);
    }

    fn has_connection(&self) -> bool {
        self.state != State::Disconnected
    }

    /// Whether it is sent messages with QoS 0. A connection of a former term need not have resumed for that.
    fn is_reached(&self) -> bool {
        matches!(self.state, State::Connected | State::Inherited)
    }

    /// Whether it has subscriptions, or messages for other members of its groups.
    fn has_remains(&self) -> bool {
        self.subscriptions > 0 || (self.shares && self.queue.is_some())
    }

    fn is_at(&self, edge: EdgeId, conn: Conn) -> bool {
        self.has_connection() && (self.edge, self.conn) == (edge, conn)
    }

    fn notice(&self, notice: Notice) -> Effect {
        notice_to(self.edge, self.conn, notice)
    }

    fn frame_ref(&self, name: impl Into<String>, frame: u64) -> FrameRef {
        FrameRef {
            client: name.into(),
            connection: self.connection,
            frame,
        }
    }
}

impl Sessions {
    /// Brings a session in line with its row; adds it if it is new.
    fn update(&mut self, name: &str, row: &SessionRow, state: State) -> &mut Client {
        self.without_clients.remove(account_of(name));
        if state == State::Disconnected {
            self.clients.note_offline();
        }
        let client = self.clients.add(name);
        client.follow(row, state);
        client
    }
}

fn notice_to(edge: EdgeId, conn: Conn, notice: Notice) -> Effect {
    let notice = Box::new(notice);
    Effect::Edge(edge, ToEdge::Mqtt { conn, notice })
}

/// A transaction of a client's account.
fn transaction_of(client: &str) -> Transaction {
    BareJid::parse(account_of(client)).map_or_else(|_| Transaction::of_shard(), |account| Transaction::of(&account))
}

/// A client's topic or filter with its scope: the pubsub service of its domain, or its account if it is private.
/// `None` if the domain has no service.
fn qualified(config: &Config, client: &str, name: &str) -> Option<String> {
    let account = account_of(client);
    if is_private(name) {
        return Some([account, "/", name].concat());
    }
    let (label, (_, domain)) = (&*config.pubsub_label, split_at_byte(account, b'@')?);
    (!label.is_empty() && config.serves(domain)).then(|| [label, ".", domain, "/", name].concat())
}
