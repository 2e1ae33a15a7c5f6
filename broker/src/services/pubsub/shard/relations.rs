//! Relation queries. What a pubsub node must hear from elsewhere before it can answer: what an account's roster says
//! about somebody (XEP-0060 §4.5), and whether another node wants to be its child or its collection (XEP-0248).

use std::collections::HashMap;
use std::sync::Arc;

use prost::Message;

use crate::engine::account::roster::relation::RosterRelation;
use crate::engine::account::roster::row::{ContactRow, contact_key};
use crate::engine::session::Receipt;
use crate::engine::{Effect, Io, RefusalReason, Transaction};
use crate::link::{Forward, RelationQuery, ShardId, ToPeer};
use crate::pubsub::collection_nodes::relation::{Question, Relative, Relatives, Role};
use crate::pubsub::order_by::InOrder;
use crate::pubsub::{NodeAddress, NodeId, PubsubService};
use heronry_rows::{Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// A request that waits until an account has said what it thinks of who asks.
#[derive(Debug)]
pub(super) struct Parked {
    receipt: Receipt,
    forward: Forward,
    address: NodeAddress,
    known: Known,
    asked: Whom,
}

/// What is known of a request to a node: what has been answered already.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    pub(super) relations: HashMap<BareJid, RosterRelation>,
    pub(super) relatives: Relatives,
    /// The order of the node's items, where the request asks for one.
    pub(super) order: Option<Arc<[InOrder]>>,
}

/// Who is asked.
#[derive(Clone, Debug)]
pub(super) enum Whom {
    /// An account, about who asks the node.
    Account(BareJid),
    /// A node of the same service, and as what.
    Node(NodeId, Role),
}

impl PubsubService<'_> {
    /// Asks somebody, and has the request evaluated again when it has answered.
    pub(super) fn query_relation(
        &mut self,
        receipt: Receipt,
        forward: Forward,
        address: NodeAddress,
        known: Known,
        asked: Whom,
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of_node(&address);
        let about = forward.stanza.from.as_ref().map(Jid::to_bare);
        let full = self.pubsub.parked.len() >= self.engine.config().limits.forwards_max;
        let Some(about) = about.filter(|_| !full) else {
            io.count_refusal(RefusalReason::ForwardsFull);
            let error = forward.stanza.error(&StanzaError::resource_constraint());
            transaction.answer(receipt, error.map(Arc::new).into_iter().collect());
            return self.engine.finish(transaction, io);
        };
        let number = self.engine.stamp(io).0;
        let (shard, account, relation) = match &asked {
            Whom::Account(account) => (
                self.engine.config().shard_of(account.as_str()),
                account.clone(),
                Value::new(),
            ),
            Whom::Node(node, role) => {
                let node = NodeAddress::new(address.service.clone(), node.clone());
                let question = Question::new(&node, *role).encode_to_vec();
                (
                    self.engine.config().map.shard_of(node.slot()),
                    node.service,
                    question.into(),
                )
            }
        };
        let ask = RelationQuery {
            number,
            account,
            about,
            relation,
        };
        transaction.effects.push(Effect::RelationQuery(shard, ask));
        let parked = Parked {
            receipt,
            forward,
            address,
            known,
            asked,
        };
        self.pubsub.parked.insert(number, parked);
        self.engine.finish(transaction, io);
    }

    /// An account or a node of this shard is asked.
    pub(crate) fn answer_relation_query(&mut self, from: ShardId, ask: &RelationQuery, io: &mut Io<'_>) {
        let reply = |roster_relation, relative: Vec<u8>| {
            Effect::Peer(
                from,
                ToPeer::RelationReply {
                    number: ask.number,
                    roster_relation,
                    relative: relative.into(),
                },
            )
        };
        if let Some((address, role)) = Question::read(ask.relation.clone()).filter(|_| !ask.relation.is_empty()) {
            let mut transaction = Transaction::of_node(&address);
            let origin = Jid::from(&ask.about);
            let mut relative = Relative::default();
            let answered = self.at_node(&mut transaction, &address, &origin, &HashMap::new(), io, |evaluation| {
                relative = evaluation.answer_relative(role)?;
                Ok(None)
            });
            if let Err(refusal) = answered {
                return tracing::error!(?refusal, "a pubsub node cannot answer a relative");
            }
            let effect = reply(RosterRelation::default(), relative.encode_to_vec());
            transaction.effects.push(effect);
            return self.engine.finish(transaction, io);
        }
        let row = self.engine.rows(io).row(&contact_key(&ask.account, ask.about.as_str()));
        let row = row.unwrap_or_else(|error| {
            tracing::error!(%error, "a roster cannot be read");
            None
        });
        let contact = row.and_then(|row| ContactRow::decode(row).ok());
        let roster_relation = contact.map_or_else(RosterRelation::default, RosterRelation::of);
        if roster_relation.subscribed {
            self.engine.note_query(&ask.account, &ask.about, from, io);
        }
        let mut transaction = Transaction::of(&ask.account);
        transaction.effects.push(reply(roster_relation, Vec::new()));
        self.engine.finish(transaction, io);
    }

    /// Somebody has answered.
    pub(crate) fn relation_answered(
        &mut self,
        number: u64,
        roster_relation: RosterRelation,
        relative: Value,
        io: &mut Io<'_>,
    ) {
        self.engine.query_answered(number);
        let Some(parked) = self.pubsub.parked.remove(&number) else {
            return;
        };
        let Parked {
            receipt,
            forward,
            address,
            mut known,
            asked,
        } = parked;
        match asked {
            Whom::Account(account) => {
                known.relations.insert(account, roster_relation);
            }
            Whom::Node(node, role) => known.relatives.add(node, role, Relative::read(relative)),
        }
        self.node_asked(receipt, forward, address, known, io);
    }
}
