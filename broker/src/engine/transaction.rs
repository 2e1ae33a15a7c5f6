//! Transaction. One evaluation by one entity: what it writes, and what it causes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::Departure;
use crate::engine::foreign::Outgoing;
use crate::engine::session::{Queued, Receipt};
use crate::extensions::ServiceTask;
use crate::federation::Pair;
use crate::link::address::NodeAddress;
use crate::link::{
    Durable, EdgeId, Forward, LastItemsRequest, PresenceBroadcast, RelationQuery, SessionId, ShardId, ToEdge, ToPeer,
};
use heronry_rows::{Key, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// Who evaluates.
#[derive(Clone, Debug)]
pub(super) enum Entity {
    Account(BareJid),
    Node(NodeAddress),
}

impl Entity {
    /// Its name: no two entities have one. A node of an account is none of its own.
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Account(account) => account.as_str(),
            Self::Node(address) => address.evaluator(),
        }
    }
}

/// So many writes are looked through faster than looked up.
const FEW_WRITES: usize = 32;

/// The writes and effects of one evaluation. Writes become one batch; effects wait for it, or for the entity's last one.
#[derive(Debug)]
pub(crate) struct Transaction {
    /// Who evaluates; `None` for the shard itself.
    pub(super) entity: Option<Entity>,
    /// `index` knows places in it: it grows, or [`Transaction::take_back`] takes from it.
    pub(crate) writes: Vec<Write>,
    pub(crate) effects: Vec<Effect>,
    /// The sessions that it ends, of which services have not been told.
    pub(super) departures: Vec<Departure>,
    /// Where the last write of each key is, of the first `indexed` ones.
    index: HashMap<Key, usize>,
    indexed: usize,
}

/// What waits until a presence has been told to everybody: whoever leads next says it again otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum PendingBroadcast {
    /// The frame that said it: it is accepted then.
    Frame(SessionId, u64),
    /// The farewell of a session that has ended: its row is removed then.
    Unavailable(BareJid, SessionId),
}

/// What an evaluation causes.
#[derive(Debug)]
pub(crate) enum Effect {
    /// To an edge.
    Edge(EdgeId, ToEdge),
    /// To a shard, which may be this one.
    Peer(ShardId, ToPeer),
    /// To an account: of this shard or another.
    Forward(ShardId, Forward),
    /// To a foreign address whose domain is in this shard.
    Foreign(Box<Outgoing>),
    /// The account is seen by this foreign contact from now on.
    WelcomeForeign(BareJid, BareJid),
    /// Presence for accounts: of this shard or another; and what waits for it to be told.
    PresenceBroadcast(ShardId, PresenceBroadcast, Option<PendingBroadcast>),
    /// Last items for a resource: of accounts of this shard or another.
    LastItemsRequest(ShardId, LastItemsRequest),
    /// A stanza has been taken responsibility for; `replies` are for its sender.
    Answer(Receipt, Vec<Arc<Stanza>>),
    /// A frame of a session of this shard is done.
    Done(SessionId, u64),
    /// A durable effect for another shard, or this one.
    Durable { to: ShardId, number: u64, effect: Durable },
    /// What another shard, or this one, has had done up to this number is committed.
    SayDone(ShardId, u64),
    /// A request looks at many rows.
    Scan(Box<super::scans::Asked>),
    /// A service continues.
    Service(ServiceTask),
    /// Services forget removed accounts: the note of the removal is committed.
    Forget,
    /// Sessions were ended in a transaction of a service: all services are told.
    Departed(Vec<Departure>),
    /// Replayed notifications are committed.
    ResumeQueues,
    /// An account is asked what it thinks of who asks a pubsub node.
    RelationQuery(ShardId, RelationQuery),
    /// The first of these, once each shard has done what it is owed up to that number; the other when that takes too long.
    WhenHeard(BTreeMap<ShardId, u64>, Box<(Self, Self)>),
    /// What the account had stored is committed, and shall be brought to this session.
    BringStored(SessionId),
    /// The stanza with this stamp in the queue of a pair may leave for the other server.
    RemoteReady(Pair, Timestamp),
    /// A row of a session's queue is committed.
    RowWaits(SessionId),
    /// Rows of a session shall be read.
    Read(SessionId),
    /// What was under way to a session that has lost its socket is in committed rows. Before that nobody but this effect has it for certain.
    InRows(SessionId, Vec<Queued>),
    /// What that replica had under way when it led is safe.
    Safe(EdgeId),
    /// The operator's request has been carried out.
    Administered(u64, super::Administered),
}

impl Transaction {
    pub(crate) fn of(entity: &BareJid) -> Self {
        Self {
            entity: Some(Entity::Account(entity.clone())),
            ..Self::of_shard()
        }
    }

    pub(crate) fn of_node(address: &NodeAddress) -> Self {
        Self {
            entity: Some(Entity::Node(address.clone())),
            ..Self::of_shard()
        }
    }

    pub(crate) fn of_shard() -> Self {
        Self {
            entity: None,
            writes: Vec::new(),
            effects: Vec::new(),
            departures: Vec::new(),
            index: HashMap::new(),
            indexed: 0,
        }
    }

    /// Whether the entity of that name evaluates.
    pub(crate) fn is_of(&self, name: &str) -> bool {
        self.entity.as_ref().is_some_and(|entity| entity.name() == name)
    }

    pub(crate) fn put(&mut self, key: Key, row: &impl prost::Message) {
        self.writes.push(Write::Put(key, Value::from(row.encode_to_vec())));
    }

    pub(crate) fn delete(&mut self, key: Key) {
        self.writes.push(Write::Delete(key));
    }

    /// As [`Self::put`], for a row that a turn may write again and again: only the last value is kept.
    pub(crate) fn replace(&mut self, key: Key, row: &impl prost::Message) {
        match self.latest(&key) {
            Some(place) => self.writes[place] = Write::Put(key, Value::from(row.encode_to_vec())),
            None => self.put(key, row),
        }
    }

    /// What it put into rows whose keys begin so was not to be.
    pub(crate) fn take_back(&mut self, prefix: &[u8]) {
        self.writes
            .retain(|write| !matches!(write, Write::Put(key, _) if key.starts_with(prefix)));
        self.index.clear();
        self.indexed = 0;
    }

    /// Only its first writes, so many, were to be.
    pub(super) fn take_back_from(&mut self, kept: usize) {
        self.writes.truncate(kept);
        self.index.clear();
        self.indexed = 0;
    }

    /// What the turn makes of a row, if it writes it.
    pub(super) fn written(&mut self, key: &Key) -> Option<&Write> {
        self.latest(key).map(|place| &self.writes[place])
    }

    fn latest(&mut self, key: &Key) -> Option<usize> {
        if self.writes.len() <= FEW_WRITES {
            return self.writes.iter().rposition(|write| write.key() == key);
        }
        for (place, write) in self.writes.iter().enumerate().skip(self.indexed) {
            self.index.insert(write.key().clone(), place);
        }
        self.indexed = self.writes.len();
        self.index.get(key).copied()
    }

    pub(crate) fn to_edge(&mut self, edge: EdgeId, message: ToEdge) {
        self.effects.push(Effect::Edge(edge, message));
    }

    pub(crate) fn answer(&mut self, receipt: Receipt, replies: Vec<Arc<Stanza>>) {
        self.effects.push(Effect::Answer(receipt, replies));
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::engine::account::stored::StoredCountRow;

    /// However many writes there are.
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
