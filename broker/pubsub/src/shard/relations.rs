//! Relation queries: facts that a pubsub node needs from another entity before it can answer. These are the requester's
//! relation in an account's roster (XEP-0060 §4.5), and another node's consent to be its child or its collection
//! (XEP-0248), and whether a topic is that of a thing's shadow or commands.

use std::collections::HashMap;
use std::sync::Arc;

use prost::Message;

use crate::PubsubService;
use crate::collection_nodes::relation::{Question, Relative, Relatives, Role};
use crate::order_by::InOrder;
use crate::topic::screening::Things;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::account::roster::row::{ContactRow, contact_key};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Effect, Io, RefusalReason, Transaction};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::{Forward, RelationQuery, ShardId, ToPeer};
use heronry_rows::{Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// A request that waits for the reply to a relation query.
#[derive(Debug)]
pub(super) struct Parked {
    receipt: Receipt,
    forward: Forward,
    address: NodeAddress,
    known: Known,
    target: Whom,
}

/// The replies that a request to a node has collected so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    pub(super) relations: HashMap<BareJid, RosterRelation>,
    pub(super) relatives: Relatives,
    pub(super) things: Things,
    /// The order of the node's items, where the request asks for one.
    pub(super) order: Option<Arc<[InOrder]>>,
    /// It has waited for the lease of a filter.
    pub(super) has_awaited_lease: bool,
}

/// The target of a query.
#[derive(Clone, Debug)]
pub(super) enum Whom {
    /// An account, which is queried about the requester.
    Account(BareJid),
    /// A node of the same service, and the role in which it is queried.
    Node(NodeId, Role),
    /// An account that may be a thing, and what the node would be to it.
    Thing(BareJid, Role),
}

impl PubsubService<'_> {
    /// Sends a relation query, and parks the request to be evaluated again with the reply.
    pub(super) fn query_relation(
        &mut self,
        receipt: Receipt,
        forward: Forward,
        address: NodeAddress,
        known: Known,
        target: Whom,
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of_node(&address);
        let about = forward.stanza.from.as_ref().map(Jid::to_bare);
        let full = self.pubsub.parked.len() >= self.engine.config().limits.forwards_max;
        let Some(about) = about.filter(|_| !full) else {
            io.count_refusal(RefusalReason::ForwardsFull);
            let error = forward.stanza.error(&StanzaError::resource_constraint());
            transaction.reply(receipt, error);
            return self.engine.finish(transaction, io);
        };
        let number = self.engine.stamp(io).0;
        let config = self.engine.config();
        let (shard, account, relation) = match &target {
            Whom::Account(account) => (config.shard_of(account.as_str()), account.clone(), Value::new()),
            Whom::Thing(thing, role) => {
                let question = Question::new(&address, *role).encode_to_vec();
                (config.shard_of(thing.as_str()), thing.clone(), question.into())
            }
            Whom::Node(node, role) => {
                let node = NodeAddress::new(address.service.clone(), node.clone());
                let question = Question::new(&node, *role).encode_to_vec();
                (config.map.shard_of(node.slot()), node.service, question.into())
            }
        };
        let query = RelationQuery {
            number,
            account,
            about,
            relation,
        };
        transaction.cause(Effect::RelationQuery(shard, query));
        let parked = Parked {
            receipt,
            forward,
            address,
            known,
            target,
        };
        self.pubsub.parked.insert(number, parked);
        self.engine.finish(transaction, io);
    }

    /// Answers a relation query to an account or a node of this shard.
    pub(crate) fn answer_relation_query(&mut self, from: ShardId, query: &RelationQuery, io: &mut Io<'_>) {
        let reply = |roster_relation, relative: Vec<u8>| ToPeer::RelationReply {
            number: query.number,
            roster_relation,
            relative: relative.into(),
        };
        if let Some((address, role)) = Question::read(query.relation.clone()).filter(|_| !query.relation.is_empty()) {
            let refuses = match role {
                Role::Shadow => Some(self.is_thing(query.account.as_str(), io)),
                Role::Command => Some(
                    self.engine
                        .refuses_command(&query.account, &query.about, address.entity(), io),
                ),
                _ => None,
            };
            if let Some(relative) = refuses.map(Relative::of_thing) {
                let mut transaction = Transaction::of(&query.account);
                transaction.cause(Effect::Peer(
                    from,
                    reply(RosterRelation::default(), relative.encode_to_vec()),
                ));
                return self.engine.finish(transaction, io);
            }
            let mut transaction = Transaction::of_node(&address);
            let origin = Jid::from(&query.about);
            let failure = "a pubsub node cannot answer a relative";
            let relative = self.change_node(&mut transaction, &address, &origin, failure, io, |node| {
                node.answer_relative(role)
            });
            let Some(relative) = relative else { return };
            let reply = reply(RosterRelation::default(), relative.encode_to_vec());
            transaction.cause(Effect::Peer(from, reply));
            return self.engine.finish(transaction, io);
        }
        let key = contact_key(&query.account, query.about.as_str());
        let row = self.engine.rows(io).row(&key).unwrap_or_else(|error| {
            tracing::error!(%error, "a roster cannot be read");
            None
        });
        let contact = row.and_then(|row| ContactRow::decode(row).ok());
        let roster_relation = contact.map_or_else(RosterRelation::default, RosterRelation::of);
        if roster_relation.subscribed {
            self.engine.note_query(&query.account, &query.about, from, io);
        }
        let mut transaction = Transaction::of(&query.account);
        transaction.cause(Effect::Peer(from, reply(roster_relation, Vec::new())));
        self.engine.finish(transaction, io);
    }

    /// Evaluates a parked request again with the reply to its query.
    pub(crate) fn relation_answered(
        &mut self,
        number: u64,
        roster_relation: RosterRelation,
        relative: Value,
        io: &mut Io<'_>,
    ) {
        self.engine.query_answered(number);
        if let Some(screening) = self.pubsub.topics.screenings.remove(&number) {
            return self.screening_answered(screening, Relative::read(relative).objects(), io);
        }
        let Some(parked) = self.pubsub.parked.remove(&number) else {
            return;
        };
        let mut known = parked.known;
        match parked.target {
            Whom::Account(account) => {
                known.relations.insert(account, roster_relation);
            }
            Whom::Thing(thing, _) => {
                known.things.insert(thing, Relative::read(relative).objects());
            }
            Whom::Node(node, role) => known.relatives.add(node, role, Relative::read(relative)),
        }
        self.node_asked(parked.receipt, parked.forward, parked.address, known, io);
    }
}
