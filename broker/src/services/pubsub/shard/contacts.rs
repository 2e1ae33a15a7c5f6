//! Contacts are notified of an account's nodes without having subscribed (XEP-0163 §4.3): the account's shard knows who may be, the
//! contact's shard which of its resources want to be.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::fanout::Page;
use crate::account::disco;
use crate::engine::foreign::Outgoing;
use crate::engine::session::Receipt;
use crate::engine::{Effect, Io, SessionIndex, Shard, Transaction};
use crate::levels;
use crate::link::{Durable, Forward, LastItemsRequest, Origin, ShardId, ToPeer};
use crate::pubsub::effect::{Notify, PubsubEffect};
use crate::pubsub::pep;
use crate::pubsub::{Evaluation, NodeAddress, NodeEffect, NodeId, node_count_key, subscriber_key};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Shard {
    /// Whether a stanza to an account is for its nodes.
    pub(crate) fn is_for_nodes(&self, stanza: &Stanza) -> bool {
        let account = stanza.to.as_ref().or(stanza.from.as_ref());
        // XEP-0175 §3: who is nobody in particular leaves nothing behind.
        let has_any = account.is_some_and(|account| !is_anonymous(&account.to_bare()));
        self.feature_level >= levels::PEP && has_any && pep::is_for_nodes(stanza)
    }

    /// What is said when a request is refused. RFC 6121 §8.5.1: to who does not see an account's presence, its nodes answer as if there were
    /// no such account.
    pub(crate) fn refused(&self, request: &Stanza, error: &StanzaError, io: &Io<'_>) -> Option<Stanza> {
        if self.is_stranger(request, io) {
            disco::answer_of_nobody(request)
        } else {
            request.error(error)
        }
    }

    /// Whether who asks something of an account's nodes does not see its presence.
    pub(super) fn is_stranger(&self, request: &Stanza, io: &Io<'_>) -> bool {
        let (Some(from), Some(to)) = (&request.from, &request.to) else {
            return false;
        };
        let sees = || {
            let state = self.state_between(&to.to_bare(), from, io);
            state.is_ok_and(|state| state.discloses())
        };
        self.config.is_account(to) && from.bare_str() != to.bare_str() && !sees()
    }

    /// A stanza for the nodes of an account of this shard.
    pub(crate) fn account_forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let account = forward.stanza.to.as_ref().map(Jid::to_bare);
        if account.is_some_and(|account| self.account_exists(&account, io)) {
            return self.service_forwarded(receipt, forward, io);
        }
        let mut transaction = Transaction::of_shard();
        let answer = disco::answer_of_nobody(&forward.stanza);
        transaction.answer(receipt, answer.map(Arc::new).into_iter().collect());
        self.finish(transaction, io);
    }

    /// Has the shards of an account's contacts notify them, as far as the account does not block them (§4.3.3).
    pub(super) fn tell_contacts(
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
            .partition(|contact| self.config.is_foreign(contact));
        for contact in &foreign {
            contacts.extend(self.interested_foreign(&notify.address, contact, io));
        }
        for contact in contacts {
            if !self.blocks(account, &contact, io) {
                by_shard
                    .entry(self.config.shard_of_jid(&contact))
                    .or_default()
                    .push(contact);
            }
        }
        let event = (by_shard.len() > 1).then(|| self.keep_event(transaction, notify, io));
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
            self.enqueue_durable(
                transaction,
                shard,
                Durable::Pubsub(Arc::new(effect)),
                Durable::pubsub_bytes(&row),
                io,
            );
        }
    }

    /// Gives a notification to the resources that want it; each gets its own, to its full JID (§4.3.2).
    pub(super) fn notify_contacts(
        &mut self,
        notify: &Notify,
        contacts: &[Jid],
        has_followers: bool,
        stamp: u64,
        io: &mut Io<'_>,
    ) {
        let mut page = Page::new(notify, stamp, self.perhaps_delivered_after(notify, stamp));
        let service = Jid::from(&notify.address.service);
        for contact in contacts {
            if self.config.is_foreign(contact) {
                if !(has_followers && self.is_follower(notify, contact, io)) {
                    let stanza = Stanza::clone(&notify.stanza).with_to(contact.clone());
                    self.send_foreign_now(Outgoing::replayed(stanza, stamp), io);
                }
                continue;
            }
            let account = contact.to_bare();
            let mut transaction = Transaction::of(&account);
            if contact
                .resource()
                .is_some_and(|name| self.sessions.of_resource(account.as_str(), name).is_none())
            {
                self.directed_presence_is_gone(&mut transaction, &notify.address, contact, io);
                self.finish_within(&mut page, transaction, io);
                continue;
            }
            let mut interested = self.interested(account.as_str(), notify.address.node.as_str(), stamp);
            interested.retain(|(_, full)| contact.is_bare() || full == contact);
            if interested.is_empty() || self.blocks(&account, &service, io) {
                continue;
            }
            for (place, full) in interested {
                if !(has_followers && self.is_follower(notify, &full, io)) {
                    self.give_notification(&mut transaction, &mut page, place, &full, None, io);
                }
            }
            self.finish_within(&mut page, transaction, io);
        }
        self.send_page(&mut page, io);
    }

    /// Whether a resource or its account is subscribed to a node, and notified as such.
    fn is_follower(&self, notify: &Notify, full: &Jid, io: &Io<'_>) -> bool {
        let rows = self.overlay.over(io.rows);
        [full.clone(), Jid::from(full.to_bare())].iter().any(|jid| {
            let prefix = subscriber_key(self.id, &notify.address, notify.incarnation, jid, "");
            rows.scan(&prefix, &prefix, 1).is_ok_and(|found| !found.is_empty())
        })
    }

    /// A resource has become available, or its interests are known: it gets the last items of those nodes of its account and of
    /// everybody whose presence it sees (§4.3.4).
    pub(crate) fn want_last_items(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        nodes: &Arc<[Box<str>]>,
        io: &mut Io<'_>,
    ) {
        let session = self.sessions.get(place).filter(|_| !nodes.is_empty());
        let Some(account) = session.map(|session| session.full.bare()) else {
            return;
        };
        let contacts = self.contacts_of(&account, io).into_iter();
        let seen = contacts.filter(|(_, row)| row.state().receives());
        let mut accounts: BTreeSet<BareJid> = seen.map(|(contact, _)| contact.to_bare()).collect();
        accounts.insert(account);
        // XEP-0060 §9.1.3.
        let flags = self.sessions.get(place).and_then(|session| session.flags.as_ref());
        accounts.extend(flags.iter().flat_map(|flags| flags.directed.iter().map(Jid::to_bare)));
        let accounts = accounts.into_iter().collect();
        self.want_last_items_of(transaction, place, accounts, nodes, io);
    }

    /// Likewise, of these accounts.
    pub(crate) fn want_last_items_of(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        accounts: Vec<BareJid>,
        nodes: &Arc<[Box<str>]>,
        io: &mut Io<'_>,
    ) {
        let Some(full) = self.sessions.get(place).map(|session| session.full.clone()) else {
            return;
        };
        if nodes.is_empty() || self.feature_level < levels::PEP {
            return;
        }
        let mut by_shard: BTreeMap<ShardId, Vec<BareJid>> = BTreeMap::new();
        for account in accounts {
            if self.config.is_account(&Jid::from(&account)) {
                by_shard
                    .entry(self.config.shard_of(account.as_str()))
                    .or_default()
                    .push(account);
            }
        }
        for (shard, accounts) in by_shard {
            let want = LastItemsRequest {
                number: self.stamp(io).0,
                resource: full.clone(),
                accounts,
                nodes: Arc::clone(nodes),
            };
            transaction.effects.push(Effect::LastItemsRequest(shard, want));
        }
    }

    /// A resource wants last items of accounts of this shard. They leave no rows: when they may have got lost, they are wanted again.
    pub(crate) fn want_arrives(&mut self, from: ShardId, want: LastItemsRequest, io: &mut Io<'_>) {
        let resource = Jid::from(&want.resource);
        // What is read may be in a batch of any of them.
        let mut transaction = Transaction::of_shard();
        for account in &want.accounts {
            let nodes = self.overlay.over(io.rows).row(&node_count_key(self.id, account));
            // Most accounts have published nothing.
            if !matches!(nodes, Ok(Some(_))) || self.blocks(account, &resource, io) {
                continue;
            }
            for node in want.nodes.iter().filter_map(|node| NodeId::new(node)) {
                let address = NodeAddress::new(account.clone(), node);
                let item = self.last_item(&address, &resource, io);
                transaction
                    .effects
                    .extend(item.map(|item| Effect::LastItem(from, Arc::new(item))));
            }
        }
        if from != self.id {
            let message = ToPeer::Acknowledged { number: want.number };
            transaction.effects.push(Effect::Peer(from, message));
        }
        self.finish(transaction, io);
    }

    /// A last item that a resource of this shard wanted.
    pub(crate) fn last_item_arrives(&mut self, item: Arc<Stanza>, io: &mut Io<'_>) {
        let (Some(from), Some(to)) = (&item.from, &item.to) else {
            return;
        };
        let account = to.to_bare();
        let place = to
            .resource()
            .and_then(|resource| self.sessions.of_resource(account.as_str(), resource));
        if let Some(place) = place.filter(|_| !self.blocks(&account, from, io)) {
            let mut transaction = Transaction::of(&account);
            self.enqueue(&mut transaction, place, Origin::None, item, None, io);
            self.finish(transaction, io);
        }
    }

    /// The message with the last item of a node, if this resource gets one.
    pub(crate) fn last_item(&mut self, address: &NodeAddress, resource: &Jid, io: &mut Io<'_>) -> Option<Stanza> {
        let (now, config, relations) = (self.stamp(io), Arc::clone(&self.config), HashMap::new());
        let rows = self.overlay.over(io.rows);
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
