//! Transactions: the writes and effects of one evaluation by one entity.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::engine::Departure;
use crate::engine::ServiceTask;
use crate::engine::foreign::Outgoing;
use crate::engine::session::{Queued, Receipt};
use crate::federation::Pair;
use crate::link::address::NodeAddress;
use crate::link::{
    Attachment, Durable, EdgeId, Forward, LastItemsRequest, PresenceBroadcast, RelationQuery, SessionId, ShardId,
    ToEdge, ToPeer,
};
use heronry_rows::{Key, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// The entity that evaluates.
#[derive(Clone, Debug)]
pub(crate) enum Entity {
    Account(BareJid),
    Node(NodeAddress),
}

impl Entity {
    /// The entity's unique name. A node of an account has the name of that account.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Account(account) => account.as_str(),
            Self::Node(address) => address.evaluator(),
        }
    }
}

/// Up to this number of writes, a linear search is faster than the index.
const FEW_WRITES: usize = 32;

/// The writes and effects of one evaluation. Writes become one batch; effects wait for it, or for the entity's last
/// one.
#[derive(Debug)]
pub struct Transaction {
    /// The entity that evaluates; `None` for the shard itself.
    pub(crate) entity: Option<Entity>,
    /// `index` holds positions in this list, so only [`Transaction::take_back`] and [`Transaction::take_back_from`] may
    /// remove writes.
    pub writes: Vec<Write>,
    /// Performed in this order once the writes are committed.
    pub effects: Vec<Effect>,
    /// The sessions that it ends and that are not reported to the services yet.
    pub(crate) departures: Vec<Departure>,
    /// The position of each key's last write among the first `indexed` writes.
    index: HashMap<Key, usize>,
    indexed: usize,
}

/// Work that waits until a presence has reached all shards. Until then, a new leader would repeat the broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PendingBroadcast {
    /// The frame with the presence, which is then accepted.
    Frame(SessionId, u64),
    /// The unavailable presence of an ended session, whose row is then removed.
    Unavailable(BareJid, SessionId),
}

/// An action that a transaction causes and the router performs.
#[derive(Debug)]
pub enum Effect {
    /// A message to an edge.
    Edge(EdgeId, ToEdge),
    /// A message to a shard, which may be this one.
    Peer(ShardId, ToPeer),
    /// A stanza for an account of this shard or another.
    Forward(ShardId, Forward),
    /// A stanza for a foreign address whose domain is in this shard.
    Foreign(Box<Outgoing>),
    /// This foreign contact sees the account's presence from now on.
    WelcomeForeign(BareJid, BareJid),
    /// Presence for accounts of this shard or another, and the work that waits for its acknowledgement.
    PresenceBroadcast(ShardId, PresenceBroadcast, Option<PendingBroadcast>),
    /// A resource's request for the last items of accounts of this shard or another.
    LastItemsRequest(ShardId, LastItemsRequest),
    /// The shard has taken responsibility for a stanza; the replies are for its sender.
    Answer(Receipt, Vec<Arc<Stanza>>),
    /// A frame of a session of this shard is done.
    Done(SessionId, u64),
    /// A durable effect for another shard, or this one.
    Durable {
        /// The shard that carries it out.
        to: ShardId,
        /// Its number in the outbox for that shard.
        number: u64,
        /// What is done there.
        effect: Durable,
    },
    /// The durable effects of another shard, or of this one, are committed here up to this number.
    ReportDone(ShardId, u64),
    /// The durable effect of that shard with this number is safe with one more of the clients that have it without a
    /// row.
    Confirmed(ShardId, u64),
    /// The first effect of that shard that a service has postponed goes on.
    Postponed(ShardId, Box<crate::engine::durable::postponed::Progress>),
    /// A scan may begin.
    Scan(Box<crate::engine::operations::scans::Asked>),
    /// A service continues.
    Service(ServiceTask),
    /// What concerns a member of a consumer, for the MQTT client of this shard that it belongs to.
    Member(Arc<str>, Box<crate::link::streams::MemberMessage>),
    /// Services forget removed accounts: the note of the removal is committed.
    Forget,
    /// The transaction that tells the services of sessions which another transaction has ended.
    Departed(Box<Transaction>),
    /// Replayed notifications are committed.
    ResumeQueues,
    /// A pubsub node queries an account's relation to a requester.
    RelationQuery(ShardId, RelationQuery),
    /// Performs the first effect once each shard has done its durable effects up to that number, or the second after a
    /// timeout.
    AfterEffects(BTreeMap<ShardId, u64>, Box<(Self, Self)>),
    /// The iq result in this row is sent. `true`: it has waited too long, and an error takes its place.
    ReleaseResult(Key, bool),
    /// Work on the copies of owners goes on.
    Sharing(Box<crate::engine::owners::SharingTask>),
    /// The account's stored messages are committed, and are to be delivered to this session.
    BringStored(SessionId),
    /// The stanza with this stamp in the queue of a pair may leave for the other server.
    RemoteReady(Pair, Timestamp),
    /// A row of a session's queue is committed.
    RowWaits(SessionId),
    /// Rows of a session shall be read.
    Read(SessionId),
    /// The deliveries in flight to a detached session are in committed rows. Until then this effect holds the only
    /// certain copy.
    InRows(SessionId, Vec<Queued>),
    /// A resumable session has left that edge in this state. Until the commit, its row says that it is still there.
    Left(EdgeId, Box<Attachment>),
    /// The deliveries that this replica had in flight as leader are safe.
    Safe(EdgeId),
    /// The copying of sessions goes on.
    Copies(crate::engine::copies::Task),
    /// The operator's request has been carried out.
    Administered(u64, crate::engine::Administered),
    /// The shard begins another round, and so loads its rows anew.
    StartOver,
}

impl Transaction {
    /// An empty transaction of an account, or of another entity with a bare JID.
    pub fn of(entity: &BareJid) -> Self {
        Self {
            entity: Some(Entity::Account(entity.clone())),
            ..Self::of_shard()
        }
    }

    /// An empty transaction of a pubsub node.
    pub fn of_node(address: &NodeAddress) -> Self {
        Self {
            entity: Some(Entity::Node(address.clone())),
            ..Self::of_shard()
        }
    }

    /// An empty transaction of the shard itself.
    pub fn of_shard() -> Self {
        Self {
            entity: None,
            writes: Vec::new(),
            effects: Vec::new(),
            departures: Vec::new(),
            index: HashMap::new(),
            indexed: 0,
        }
    }

    /// Whether this is a transaction of the entity with that name.
    pub(crate) fn is_of(&self, name: &str) -> bool {
        self.entity.as_ref().is_some_and(|entity| entity.name() == name)
    }

    /// Creates or replaces a row.
    pub fn put(&mut self, key: Key, row: &impl prost::Message) {
        self.writes.push(Write::Put(key, Value::from(row.encode_to_vec())));
    }

    /// Removes a row.
    pub fn delete(&mut self, key: Key) {
        self.writes.push(Write::Delete(key));
    }

    /// As [`Self::put`], for a row that a transaction may write repeatedly: only the last value is kept.
    pub fn replace(&mut self, key: Key, row: &impl prost::Message) {
        match self.latest(&key) {
            Some(position) => self.writes[position] = Write::Put(key, Value::from(row.encode_to_vec())),
            None => self.put(key, row),
        }
    }

    /// Undoes the puts of rows with this key prefix.
    pub(crate) fn take_back(&mut self, prefix: &[u8]) {
        self.writes
            .retain(|write| !matches!(write, Write::Put(key, _) if key.starts_with(prefix)));
        self.index.clear();
        self.indexed = 0;
    }

    /// Undoes all but the first `count` writes.
    pub(crate) fn take_back_from(&mut self, count: usize) {
        self.writes.truncate(count);
        self.index.clear();
        self.indexed = 0;
    }

    /// The transaction's last write of a row, if any.
    pub(crate) fn written(&mut self, key: &Key) -> Option<&Write> {
        self.latest(key).map(|position| &self.writes[position])
    }

    fn latest(&mut self, key: &Key) -> Option<usize> {
        if self.writes.len() <= FEW_WRITES {
            return self.writes.iter().rposition(|write| write.key() == key);
        }
        for (position, write) in self.writes.iter().enumerate().skip(self.indexed) {
            self.index.insert(write.key().clone(), position);
        }
        self.indexed = self.writes.len();
        self.index.get(key).copied()
    }

    pub(crate) fn to_edge(&mut self, edge: EdgeId, message: ToEdge) {
        self.effects.push(Effect::Edge(edge, message));
    }

    /// Takes responsibility for a forwarded stanza; the replies are for its sender.
    pub fn answer(&mut self, receipt: Receipt, replies: Vec<Arc<Stanza>>) {
        self.effects.push(Effect::Answer(receipt, replies));
    }

    /// Answers a request with at most one reply.
    pub fn reply(&mut self, receipt: Receipt, reply: Option<Stanza>) {
        self.answer(receipt, reply.map(Arc::new).into_iter().collect());
    }

    /// Adds an effect, or a service's task.
    pub fn cause(&mut self, effect: impl Into<Effect>) {
        self.effects.push(effect.into());
    }

    /// As [`Self::put`], for a row that is encoded already.
    pub fn put_bytes(&mut self, key: Key, row: Value) {
        self.writes.push(Write::Put(key, row));
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::engine::account::stored::StoredCountRow;

    /// With few writes and with many.
    #[test]
    fn the_last_write_of_a_row_counts() {
        let mut transaction = Transaction::of_shard();
        let row = |messages| StoredCountRow { messages, bytes: 0 };
        let key = |number: usize| Key::from(number.to_be_bytes().to_vec());
        for number in 2..FEW_WRITES * 3 {
            assert_eq!(transaction.written(&key(number)), None);
            transaction.put(key(number), &row(1));
            transaction.replace(key(0), &row(2));
            transaction.delete(key(1));
            assert_eq!(
                transaction.written(&key(0)),
                Some(&Write::Put(key(0), row(2).encode_to_vec().into()))
            );
            assert_eq!(transaction.written(&key(1)), Some(&Write::Delete(key(1))));
        }
        let of_first = transaction.writes.iter().filter(|write| *write.key() == key(0));
        assert_eq!(of_first.count(), 1);

        transaction.take_back(&key(2));
        assert_eq!(transaction.written(&key(2)), None);
        assert_eq!(transaction.written(&key(1)), Some(&Write::Delete(key(1))));
    }
}
