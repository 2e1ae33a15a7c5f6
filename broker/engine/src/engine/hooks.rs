//! The interface through which the engine calls services.
//!
//! [`Service`] has the calls that concern all services. Three services are also a part of every account: it has an
//! archive ([`Archives`]), pubsub nodes ([`Nodes`]) and MQTT clients ([`Clients`]).

use std::sync::Arc;

use super::account::avatar::Image;
use super::account::uses::Uses;
use super::lifecycle::endings::Ending;
use super::session::Receipt;
use super::{Config, ShardMap};
use super::{Engine, Findings, Inspect, Io, Log, Loss, Service, SessionIndex, SessionInfo, Subscription, Transaction};
use crate::engine::{Awake, ServiceCollector, ServiceTask};
use crate::feature::Consequence;
use crate::feature::Context;
use crate::identity::{Identity, SessionIdentity};
use crate::link::address::NodeAddress;
use crate::link::mqtt::{ImportedValue, Request};
use crate::link::{Conn, Durable, EdgeId, Forward, ShardId, ToPeer, streams};
use crate::split::Heirs;
use crate::tables::{RestorePlace, Table, UnknownRow};
use heronry_rows::{Key, RowsError, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// What the engine needs of services where it has no router. None of these functions sees the state of a service.
#[derive(Debug)]
#[expect(clippy::type_complexity, reason = "each is the signature of one function")]
pub struct ServiceFunctions {
    /// See [`Service::route_durable`].
    pub route_durable: fn(&Config, u32, &Arc<Stanza>) -> Option<(ShardId, Durable)>,
    /// The successors that get a row of a shard's own slot in a split, by its table, the rest of its key and its value.
    pub heirs: fn(&Config, Table, &[u8], Option<&Value>) -> Heirs,
    /// Where the row of a backup with this key and value is restored; `None` if it is left out.
    pub place_of: fn(&[u8], &Value, &ShardMap) -> Result<Option<RestorePlace>, UnknownRow>,
    /// The disco features of an account's nodes (XEP-0163 §6.1).
    pub node_features: &'static [&'static [&'static str]],
    /// Whether the account has the node with this id.
    pub has_node: fn(&Context<'_>, &'static str) -> Result<bool, StanzaError>,
    /// The payload of an item of the account's node, or of its newest one, if the requester may retrieve it.
    pub node_payload: fn(&Context<'_>, &'static str, Option<&str>) -> Option<Element>,
    /// Answers the request of a client to the archive of its own account (XEP-0313).
    pub ask_archive: fn(&mut Context<'_>, &Stanza) -> Result<Option<Element>, StanzaError>,
    /// Reads one slice of a search for devices from committed rows, beside the shard's thread.
    pub search_devices: crate::devices::Searcher,
    /// See [`Engine::refuses_command`]: the denial for a thing, a publisher and a topic as clients write it.
    pub command_denial: fn(&Engine, BareJid, &BareJid, &str, &Io<'_>) -> Option<super::rights::Denial>,
    /// Whether a stanza that has waited for a session is a command that must no longer be sent.
    pub is_withdrawn: fn(&Engine, &Stanza, &Io<'_>) -> bool,
    /// What a node relies on, by its key in [`Table::PubsubNodeOfShard`] after the table; `None` if it is gone.
    pub node_reliance: fn(&dyn heronry_rows::Rows, &[u8]) -> Result<Option<crate::policy::NodeReliance>, StanzaError>,
    /// The things of a shard whose rows name an account, from a place in the index on, and at most so many.
    pub things_naming: fn(&dyn heronry_rows::Rows, crate::tables::OwnSlot, &str, &[u8], usize) -> IndexedThings,
}

/// Things, each after its place in the index of things.
pub type IndexedThings = Result<Vec<(heronry_rows::Key, BareJid)>, StanzaError>;

/// The state of all services.
pub trait Hooks: Default + Send + 'static {
    /// The archives of accounts.
    type Archives: Archives;

    /// Whether a stanza for an account's bare address is meant for its nodes (XEP-0163).
    fn is_for_nodes(stanza: &Stanza) -> bool;

    /// All services as one.
    fn all<'a>(&'a mut self, engine: &'a mut Engine) -> impl Service<Task = ServiceTask, Collector = ServiceCollector>;

    /// The [logs](Service::log) of the services that keep one, always in the same order.
    fn logs(&mut self, engine: &mut Engine) -> impl Iterator<Item = Log> + use<Self>;

    /// The pubsub nodes.
    fn nodes<'a>(&'a mut self, engine: &'a mut Engine) -> impl Nodes;

    /// The MQTT clients.
    fn clients<'a>(&'a mut self, engine: &'a mut Engine) -> impl Clients;

    /// The streams.
    fn recorded<'a>(&'a mut self, engine: &'a mut Engine) -> impl Streams;

    /// A read-only view of the MQTT clients.
    fn client_index(&self) -> &impl ClientIndex;

    /// The changes that MQTT clients have made to the figures of their domains in this step.
    fn tally(&mut self) -> &mut crate::quotas::Tally;
}

/// The service of streams.
pub trait Streams {
    /// Answers [`Administer::Streams`](super::Administer::Streams) under this ticket.
    fn administer(&mut self, ticket: u64, request: streams::Request, io: &mut Io<'_>);

    /// Takes a [`ToPeer::Streams`] from a shard, which may be this one.
    fn peer_message(&mut self, peer: ShardId, message: streams::PeerMessage, io: &mut Io<'_>);

    /// Another shard has a new leader, which knows nothing of the messages to the former one.
    fn peer_leads(&mut self, peer: ShardId, io: &mut Io<'_>);

    /// These parts have committed the records that were [awaited](super::streams::Parts::await_records).
    fn parts_have_grown(&mut self, parts: &[super::streams::PartId], io: &mut Io<'_>);
}

/// The archives of accounts (XEP-0313). They have rows and no state.
pub trait Archives {
    /// Whether an account of this domain archives the stanza.
    fn archives(engine: &Engine, domain: &str, uses: Uses, stanza: &Stanza) -> bool;

    /// Archives a message that a session sends in a frame, which may be a repeat. Returns it with its stanza id.
    fn sent(
        engine: &mut Engine,
        transaction: &mut Transaction,
        sender: SessionIndex,
        frame: (u64, bool),
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> Option<Arc<Stanza>>;

    /// Archives a message for an account. Returns it with its stanza id.
    fn received(
        engine: &mut Engine,
        transaction: &mut Transaction,
        account: &BareJid,
        uses: Uses,
        stanza: &Stanza,
        frame: Option<&Forward>,
        io: &mut Io<'_>,
    ) -> Option<Arc<Stanza>>;
}

/// Pubsub nodes, as far as accounts and their sessions concern them.
pub trait Nodes: Service {
    /// A roster or a blocklist changes: [`Consequence::RelationChanged`] or [`Consequence::Blocked`].
    fn access_changed(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        change: &Consequence,
        io: &mut Io<'_>,
    );

    /// A domain's policy changes with the next batch.
    fn policy_changes(&mut self, io: &mut Io<'_>);

    /// Whether these consequences take a right away at some node, so that the answer has to wait for it.
    fn lose_access(&self, account: &BareJid, consequences: &[Consequence], io: &Io<'_>) -> bool;

    /// Answers [`Inspect::Subscriptions`].
    fn subscriptions(&self, account: &BareJid, io: &Io<'_>) -> Vec<Subscription>;

    /// A session has sent initial presence.
    fn session_available(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>);

    /// A device has sent presence to an account (XEP-0060 §9.1.3).
    fn presence_arrives(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        device: &Jid,
        kind: PresenceType,
        io: &Io<'_>,
    );

    /// Whether the account's nodes know the device by its directed presence.
    fn knows_device(&self, account: &BareJid, device: &Jid) -> bool;

    /// The notification with a node's last item, if the resource may have it.
    fn last_item_for(&mut self, node: &NodeAddress, resource: &Jid, io: &mut Io<'_>) -> Option<Stanza>;

    /// Publishes the photo of a vCard, or that there is none (XEP-0398 §3.2).
    ///
    /// # Errors
    /// The refusal of a node.
    fn publish_photo(&mut self, account: &BareJid, image: Option<&Image>, io: &mut Io<'_>) -> Result<(), StanzaError>;

    /// Publishes a push notification if it is for a node of this cluster, and returns the node's answer.
    fn publish_push(&mut self, transaction: &mut Transaction, publish: &Stanza, io: &mut Io<'_>) -> Option<Stanza>;

    /// An operator imports a retained value, and gets the answer under this ticket.
    fn import_retained(&mut self, ticket: u64, value: &ImportedValue, io: &mut Io<'_>);

    /// Answers a sink's question for the retained values of its domain.
    fn list_retained(&mut self, ticket: u64, domain: &str, page: streams::RetainedPage, io: &mut Io<'_>);

    /// A message of a service could not be delivered to this address.
    fn not_delivered(&mut self, transaction: &mut Transaction, to: &Awake<Jid>, stanza: &Stanza, io: &mut Io<'_>);

    /// Takes a request for last items, a relation query or its reply from a shard, which may be this one.
    fn peer_message(&mut self, from: ShardId, message: ToPeer, io: &mut Io<'_>);

    /// The relation query with this number has had no reply in time.
    fn query_expired(&mut self, number: u64, io: &mut Io<'_>);

    /// An edge has reported progress, so it can take another burst of notifications.
    fn edge_keeps_up(&mut self);

    /// Delivers a notification without a commit, if no subscriber has to wait for one.
    fn deliver_at_once(&mut self, effect: &Durable, io: &mut Io<'_>) -> Option<Notified>;

    /// All edges have a notification that was delivered at once.
    fn confirmed(&mut self, effect: &Durable, io: &mut Io<'_>);

    /// Logs a notification that was delivered at once under this stamp, and that some edge has not confirmed.
    fn keep_unconfirmed(&mut self, transaction: &mut Transaction, stamp: u64, effect: &Durable, io: &Io<'_>);
}

/// A notification that was delivered without a commit.
pub struct Notified {
    /// Its stamp.
    pub stamp: u64,
    /// The sessions that were given it.
    pub sessions: Vec<SessionIndex>,
}

/// MQTT clients, which are resources of accounts without being sessions of the engine.
pub trait Clients {
    /// Reads what belongs to the shard as a whole, at the start of a term.
    ///
    /// # Errors
    /// When the rows cannot be read.
    fn load(&mut self, io: &Io<'_>) -> Result<(), RowsError>;

    /// The tables that have to be read before the shard leads. To be called after [`Self::load`].
    fn tables_ahead(&self) -> TablesAhead;

    /// Takes a row of one of those tables. For the first row of a queue it returns a key beyond the last one.
    ///
    /// # Errors
    /// When the row is damaged, or another cannot be read.
    fn load_row(&mut self, table: Table, row: (&Key, &Value), io: &Io<'_>) -> Result<Option<Key>, RowsError>;

    /// Takes a request of a client's connection.
    fn request(&mut self, edge: EdgeId, conn: Conn, request: Request, io: &mut Io<'_>);

    /// Takes a [`ToPeer::Mqtt`] from a shard, which may be this one.
    fn peer_message(&mut self, from: ShardId, message: ToPeer, io: &mut Io<'_>);

    /// Another shard leads a new term, and has forgotten this shard's requests.
    fn peer_leads(&mut self, peer: ShardId);

    /// Sends the next slice of those requests again.
    fn repeat_slice(&mut self, io: &mut Io<'_>);

    /// Takes an [`Effect::Member`](super::Effect::Member).
    fn member_is_told(&mut self, client: &str, message: streams::MemberMessage, io: &mut Io<'_>);

    /// A shard has carried out durable effects of this one.
    fn effects_done(&mut self);

    /// Queues the delivery of a durable effect without a row, if all its clients are connected and have no backlog.
    /// An effect of any service may have to wait instead, unless it `has_waited`.
    fn deliver_at_once(
        &mut self,
        source: (ShardId, u64),
        effect: &Durable,
        has_waited: bool,
        io: &mut Io<'_>,
    ) -> AtOnce;

    /// Writes the rows of all deliveries that these clients have without one.
    fn keep_unconfirmed(&mut self, clients: &[Box<str>], io: &mut Io<'_>);

    /// An edge is gone with its sockets. A sweep ends its clients.
    fn edge_died(&mut self, edge: EdgeId);

    /// The busy connections of an edge have resumed and repeated their requests; its others are idle. May queue endings.
    fn edge_answered(&mut self, edge: EdgeId, io: &mut Io<'_>);

    /// An edge does not have these connections. Queues the ends of those that are of clients.
    fn gone(&mut self, edge: EdgeId, conns: &[Conn]);

    /// Queues the ends of those among `limit` connected clients, beginning at the name `from`, that the sweep ends. Returns the name of the
    /// next client.
    fn sweep(
        &mut self,
        sweep: &super::lifecycle::sweeps::Sweep,
        from: &str,
        limit: usize,
        io: &Io<'_>,
    ) -> Option<String>;

    /// Gives a message to the clients of its recipient that have subscribed to messages. Returns whether one took it.
    fn take_message(&mut self, transaction: &mut Transaction, stanza: &Stanza, io: &mut Io<'_>) -> bool;

    /// Passes on a message that a client in another shard sends in the name of an account of this one.
    fn relay(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>);

    /// Takes counts of lost messages whose addresses belong to other shards.
    fn lost_elsewhere(&mut self, losses: Vec<(Box<str>, Loss, u64)>, io: &mut Io<'_>);

    /// Closes the connections of an account's clients, after the transaction has written its new credentials; `reason`
    /// is for metrics.
    fn expel(&mut self, transaction: &mut Transaction, account: &BareJid, reason: &'static str, io: &mut Io<'_>);

    /// Gives an account's clients in all shards the identity that the transaction writes.
    fn set_identity(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        identity: Option<&Identity>,
        io: &mut Io<'_>,
    );

    /// Ends the sessions of the clients at a bare or full address. Returns whether one was connected.
    fn end(&mut self, jid: &Jid, reason: &'static str, io: &mut Io<'_>) -> bool;

    /// Closes this shard's connections of the clients at an address. Their sessions stay.
    fn disconnect(&mut self, jid: &Jid, reason: &'static str, io: &mut Io<'_>);

    /// Removes the clients of an account, without their wills.
    fn remove(&mut self, account: &Jid, io: &mut Io<'_>);

    /// Whether an account has too many clients to end them in one step.
    fn are_many(&self, account: &str, cause: Cause, io: &Io<'_>) -> bool;

    /// Queues the ends of these accounts' clients, and the request after them.
    fn end_before(&mut self, request: Ending, accounts: &[&str], cause: Cause);

    /// Settles the session or will whose deadline is first, if it is due. Returns whether it was.
    fn expire_one(&mut self, io: &mut Io<'_>) -> bool;

    /// Answers [`Inspect::Client`] and [`Inspect::Subscribers`].
    fn inspect(&self, question: &Inspect, io: &Io<'_>) -> Findings;
}

/// The tables that [`Clients::load_row`] wants, in this order.
#[derive(Debug, Default)]
pub struct TablesAhead {
    /// Those in the shard's own slot.
    pub own: Vec<Table>,
    /// Those that are then read in each slot of accounts.
    pub of_slots: Vec<Table>,
}

/// What [`Clients::deliver_at_once`] has done with an effect.
#[derive(Debug)]
pub enum AtOnce {
    /// It is delivered to these clients, which have yet to [confirm](super::Effect::Confirmed) it.
    Delivered(Vec<Box<str>>),
    /// It takes several steps, or waits for a delivery that does: it is [postponed](super::durable::postponed).
    Later,
    /// It is no delivery, or needs rows.
    No,
}

/// A view of the MQTT clients. Only the methods that take an [`Io`] read rows.
pub trait ClientIndex {
    /// The edges that held connections when the term began.
    fn edges(&self) -> impl Iterator<Item = EdgeId>;

    /// Whether a client of the account may have subscribed to messages.
    fn may_take_messages(&self, engine: &Engine, account: &str) -> bool;

    /// Whether the account may have clients in other shards. Durable effects end those.
    fn is_fleet(&self, account: &str) -> bool;

    /// Whether clients are being ended on a durable effect of that shard, which is not acknowledged until then.
    fn is_revoking_for(&self, shard: ShardId) -> bool;

    /// A presence from each connected client at a bare or full address.
    fn presences(&self, engine: &Engine, address: &str, type_: PresenceType, io: &Io<'_>) -> Vec<Arc<Stanza>>;

    /// The identity of a client, with the grant of its last login.
    fn identity_of(&self, engine: &Engine, client: &str, io: &Io<'_>) -> Option<SessionIdentity>;

    /// Up to `max` clients at a bare or full address, without the first `skipped`. The empty address stands for all.
    /// `None`: these are too many for one step; the same question gets further.
    fn listed(
        &self,
        engine: &Engine,
        address: &str,
        skipped_and_max: (usize, usize),
        io: &Io<'_>,
    ) -> Option<Vec<SessionInfo>>;
}

/// Why a client is ended.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    /// The connection with this number is gone with its edge.
    Lost(u64),
    /// Its account may not log in as it did; the text is for metrics.
    Expelled(&'static str),
    /// An administrator ends its session, too.
    Ended(&'static str),
    /// Its account is removed.
    Removed,
}
