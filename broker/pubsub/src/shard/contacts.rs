//! Notification of contacts, which need no subscription to an account's nodes (XEP-0163 §4.3). The account's shard
//! knows the admitted contacts, and a contact's shard knows its interested resources.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::directed_presence::DIRECTED_PRESENCE;
use crate::{Evaluation, NodeEffect, PubsubService, subscriber_key};
use heronry_broker_engine::actors::rendering::Rendering;
use heronry_broker_engine::engine::foreign::Outgoing;
use heronry_broker_engine::engine::{Awake, Effect, Io, Transaction};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::pubsub::{Finding, Notify, PubsubEffect};
use heronry_broker_engine::link::{Durable, LastItemsRequest, ShardId, ToPeer};
use heronry_broker_engine::tables::pubsub::node_count_key;
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;

impl PubsubService<'_> {
    /// Sends a notification to the shards of an account's contacts, except for blocked contacts (§4.3.3).
    pub(super) fn send_to_contacts(
        &mut self,
        transaction: &mut Transaction,
        notify: &Notify,
        contacts: Vec<Jid>,
        has_followers: bool,
        io: &mut Io<'_>,
    ) {
        let account = &notify.address.service;
        let mut by_shard: BTreeMap<ShardId, Vec<Jid>> = BTreeMap::new();
        let (foreign, mut contacts): (Vec<Jid>, Vec<Jid>) = contacts
            .into_iter()
            .partition(|contact| self.engine.config().is_foreign(contact));
        for contact in &foreign {
            contacts.extend(self.engine.interested_foreign(&notify.address, contact, io));
        }
        for contact in contacts {
            if !self.engine.blocks(account, &contact, io) {
                let shard = self.engine.config().shard_of_jid(&contact);
                by_shard.entry(shard).or_default().push(contact);
            }
        }
        let event = (by_shard.len() > 1).then(|| self.put_event(transaction, notify, io));
        for (shard, contacts) in by_shard {
            let effect = PubsubEffect::NotifyContacts {
                notify: notify.clone(),
                contacts,
                has_followers,
            };
            let row = match event {
                Some(stamp) => effect.encode_with_event(stamp),
                None => effect.encode(),
            };
            let (effect, row) = (Durable::Pubsub(Arc::new(effect)), Durable::pubsub_bytes(&row));
            self.engine.enqueue_durable(transaction, shard, effect, row, io);
        }
    }

    /// Delivers a notification to the interested resources; each gets its own copy, to its full JID (§4.3.2).
    pub(super) fn notify_contacts<'c>(
        &mut self,
        notify: &Notify,
        contacts: impl Iterator<Item = Awake<&'c Jid>>,
        has_followers: bool,
        stamp: u64,
        io: &mut Io<'_>,
    ) {
        let rendering = Rendering::new(Arc::clone(&notify.stanza));
        let mut page = self.begin_page(notify, &rendering, stamp);
        let service = Jid::from(&notify.address.service);
        for awake in contacts {
            let contact = *awake;
            // A notification from before a split names the contacts of all successors.
            if self.is_replaying() && self.engine.config().shard_of_jid(contact) != self.engine.id() {
                continue;
            }
            if self.engine.config().is_foreign(contact) {
                if !(has_followers && self.has_subscription(notify, contact, io)) {
                    let stanza = Stanza::clone(&notify.stanza).with_to(contact.clone());
                    self.engine.send_foreign_now(Outgoing::replayed(stanza, stamp), io);
                }
                continue;
            }
            let account = contact.to_bare();
            let mut transaction = Transaction::of(&account);
            if !contact.is_bare() && self.engine.sessions().addressed(awake).is_none() {
                // The node's shard learns that a device with directed presence no longer exists.
                let (address, device, gone) = (notify.address.clone(), contact.clone(), Finding::Unavailable);
                self.report(&mut transaction, address, 0, device, DIRECTED_PRESENCE, gone, io);
                self.finish_within(&mut page, transaction, io);
                continue;
            }
            let node = notify.address.node.as_str();
            let mut interested = self.engine.interested(&awake, node, stamp);
            interested.retain(|(_, full)| contact.is_bare() || full == contact);
            if interested.is_empty() || self.engine.blocks(&account, &service, io) {
                continue;
            }
            for (index, full) in interested {
                if !(has_followers && self.has_subscription(notify, &full, io)) {
                    self.notify_session(&mut transaction, &mut page, index, &full, None, io);
                }
            }
            self.finish_within(&mut page, transaction, io);
        }
        self.send_page(&mut page);
    }

    /// Whether a resource or its account is subscribed to a node, and notified as such.
    fn has_subscription(&self, notify: &Notify, full: &Jid, io: &Io<'_>) -> bool {
        let rows = self.engine.rows(io);
        [full.clone(), Jid::from(full.to_bare())].iter().any(|jid| {
            let prefix = subscriber_key(self.engine.own_slot(), &notify.address, notify.incarnation, jid, "");
            rows.scan(&prefix, &prefix, 1).is_ok_and(|found| !found.is_empty())
        })
    }

    /// Answers a resource's request for the last items of accounts in this shard. No rows are written: the request is
    /// repeated when the items may have been lost.
    pub(crate) fn answer_last_items_request(&mut self, from: ShardId, request: LastItemsRequest, io: &mut Io<'_>) {
        let resource = Jid::from(&request.resource);
        // The rows that are read may be in an uncommitted batch of any of the accounts.
        let mut transaction = Transaction::of_shard();
        for account in &request.accounts {
            if !self.has_published(account, io) || self.engine.blocks(account, &resource, io) {
                continue;
            }
            for node in request.nodes.iter().filter_map(|node| NodeId::new(node)) {
                let address = NodeAddress::new(account.clone(), node);
                if let Some(item) = self.last_item(&address, &resource, io) {
                    transaction.cause(Effect::Peer(from, ToPeer::LastItem(Arc::new(item))));
                }
            }
        }
        if from != self.engine.id() {
            let message = ToPeer::Acknowledged { number: request.number };
            transaction.cause(Effect::Peer(from, message));
        }
        self.engine.finish(transaction, io);
    }

    /// Whether an account has nodes. Most accounts have published nothing.
    pub(super) fn has_published(&self, account: &BareJid, io: &Io<'_>) -> bool {
        let nodes = self
            .engine
            .rows(io)
            .row(&node_count_key(self.engine.own_slot(), account));
        matches!(nodes, Ok(Some(_)))
    }

    /// The message with the last item of a node, if this resource gets one.
    pub(crate) fn last_item(&mut self, address: &NodeAddress, resource: &Jid, io: &mut Io<'_>) -> Option<Stanza> {
        let (now, config, relations) = (self.engine.stamp(io), Arc::clone(self.engine.config()), HashMap::new());
        let rows = self.engine.rows(io);
        let mut evaluation = Evaluation::new(resource, address, now, &config, &relations, &rows);
        evaluation.directed_presence = self.pubsub.directed_presence.get(&address.service);
        if let Err(refusal) = evaluation.last_item_for_contact() {
            tracing::error!(?refusal, "a last item cannot be read");
            return None;
        }
        evaluation.effects.into_iter().find_map(|effect| match effect {
            NodeEffect::Send(message) => Some(message),
            _ => None,
        })
    }
}
