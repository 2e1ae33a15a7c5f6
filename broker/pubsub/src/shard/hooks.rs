//! Hooks through which accounts and their sessions call pubsub nodes.

use crate::PubsubService;
use crate::topic::screening::{Publishing, Things};
use heronry_broker_engine::engine::account::avatar::Image;
use heronry_broker_engine::engine::hooks::{Nodes, Notified};
use heronry_broker_engine::engine::{Awake, Io, SessionIndex, Subscription, Transaction};
use heronry_broker_engine::feature::Consequence;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::ImportedValue;
use heronry_broker_engine::link::streams::RetainedPage;
use heronry_broker_engine::link::{Durable, ShardId, ToPeer};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza, StanzaError};

impl Nodes for PubsubService<'_> {
    fn policy_changes(&mut self, io: &mut Io<'_>) {
        self.recall_leases(io);
    }

    fn access_changed(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        change: &Consequence,
        io: &mut Io<'_>,
    ) {
        match change {
            Consequence::RelationChanged(contact, relation) => {
                self.send_relation(transaction, account, contact, relation, io);
            }
            Consequence::Blocked(address, blocked) => self.apply_block(transaction, account, address, *blocked, io),
            _ => {}
        }
    }

    fn subscriptions(&self, account: &BareJid, io: &Io<'_>) -> Vec<Subscription> {
        self.subscriptions_of_account(account, io)
    }

    fn lose_access(&self, account: &BareJid, consequences: &[Consequence], io: &Io<'_>) -> bool {
        self.takes_from_nodes(account, consequences, io)
    }

    fn session_available(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        self.subscriber_available(transaction, index, io);
    }

    fn presence_arrives(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        device: &Jid,
        kind: PresenceType,
        io: &Io<'_>,
    ) {
        self.shares_presence_with(transaction, account, device, kind, io);
    }

    fn knows_device(&self, account: &BareJid, device: &Jid) -> bool {
        self.pubsub
            .directed_presence
            .get(account)
            .is_some_and(|known| known.contains(device))
    }

    fn last_item_for(&mut self, node: &NodeAddress, resource: &Jid, io: &mut Io<'_>) -> Option<Stanza> {
        self.last_item(node, resource, io)
    }

    fn publish_photo(&mut self, account: &BareJid, image: Option<&Image>, io: &mut Io<'_>) -> Result<(), StanzaError> {
        self.publish_avatar(account, image, io)
    }

    fn publish_push(&mut self, transaction: &mut Transaction, publish: &Stanza, io: &mut Io<'_>) -> Option<Stanza> {
        self.pushed_to_node(transaction, publish, io)
    }

    fn import_retained(&mut self, ticket: u64, value: &ImportedValue, io: &mut Io<'_>) {
        self.publish_screened(ticket, Publishing::Import(value.clone()), Things::new(), io);
    }

    fn list_retained(&mut self, ticket: u64, domain: &str, page: RetainedPage, io: &mut Io<'_>) {
        self.answer_sink(ticket, domain, page, io);
    }

    fn not_delivered(&mut self, transaction: &mut Transaction, to: &Awake<Jid>, stanza: &Stanza, io: &mut Io<'_>) {
        let at = self.engine.stamp(io);
        self.undeliverable(transaction, to, stanza, at, io);
    }

    fn peer_message(&mut self, from: ShardId, message: ToPeer, io: &mut Io<'_>) {
        match message {
            ToPeer::LastItemsRequest(request) => self.answer_last_items_request(from, *request, io),
            ToPeer::RelationQuery(query) => self.answer_relation_query(from, &query, io),
            ToPeer::RelationReply {
                number,
                roster_relation,
                relative,
            } => self.relation_answered(number, roster_relation, relative.into(), io),
            _ => {}
        }
    }

    fn query_expired(&mut self, number: u64, io: &mut Io<'_>) {
        self.pubsub.parked.remove(&number);
        self.screening_expired(number, io);
    }

    fn edge_keeps_up(&mut self) {
        self.pubsub.notifying.burst = 0;
    }

    fn deliver_at_once(&mut self, effect: &Durable, io: &mut Io<'_>) -> Option<Notified> {
        let Durable::Pubsub(effect) = effect else { return None };
        self.notify_at_once(effect, io)
    }

    fn confirmed(&mut self, effect: &Durable, io: &mut Io<'_>) {
        if let Durable::Pubsub(effect) = effect {
            self.forget_earlier(effect, io);
        }
    }

    fn keep_unconfirmed(&mut self, transaction: &mut Transaction, stamp: u64, effect: &Durable, io: &Io<'_>) {
        if let Durable::Pubsub(effect) = effect {
            self.log_delivered(transaction, stamp, effect, io);
        }
    }
}
