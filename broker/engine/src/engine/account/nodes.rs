//! An account's side of its pubsub nodes (XEP-0163): which stanzas are for them, and the last items that its resources
//! request from other accounts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::disco;
use crate::engine::session::Receipt;
use crate::engine::{Awake, Effect, Engine, Hooks, Io, Router, Service, SessionIndex, Transaction};
use crate::levels;
use crate::link::{Forward, LastItemsRequest, Origin, ShardId, ToPeer};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Engine {
    /// Whether a stanza to an account is for its nodes.
    pub(crate) fn is_for_nodes<H: Hooks>(&self, stanza: &Stanza) -> bool {
        let account = stanza.to.as_ref().or(stanza.from.as_ref());
        // XEP-0175 §3: an anonymous account stores nothing.
        let has_any = account.is_some_and(|account| !is_anonymous(&account.to_bare()));
        self.feature_level >= levels::PEP && has_any && H::is_for_nodes(stanza)
    }

    /// The reply to a refused request. RFC 6121 §8.5.1: a sender that may not see an account's presence is answered as
    /// if the account did not exist.
    pub fn refused(&self, request: &Stanza, error: &StanzaError, io: &Io<'_>) -> Option<Stanza> {
        if self.is_stranger(request, io) {
            disco::answer_for_unknown_account(request)
        } else {
            request.error(error)
        }
    }

    /// Whether the sender of a request to an account's nodes may not see that account's presence.
    pub fn is_stranger(&self, request: &Stanza, io: &Io<'_>) -> bool {
        let (Some(from), Some(to)) = (&request.from, &request.to) else {
            return false;
        };
        let sees = || {
            let state = self.state_between(&to.to_bare(), from, io);
            state.is_ok_and(|state| state.discloses())
        };
        self.config.is_account(to) && from.bare_str() != to.bare_str() && !sees()
    }

    /// A resource has become available, or its interests are known: requests the last items of these nodes from its own
    /// account and from all accounts whose presence it receives (§4.3.4).
    pub(crate) fn request_last_items(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        nodes: &Arc<[Box<str>]>,
        io: &mut Io<'_>,
    ) {
        let session = self.sessions.get(index).filter(|_| !nodes.is_empty());
        let Some(account) = session.map(|session| session.full.bare()) else {
            return;
        };
        let contacts = self.contacts_of(&account, io).into_iter();
        let seen = contacts.filter(|(_, row)| row.state().receives());
        let mut accounts: BTreeSet<BareJid> = seen.map(|(contact, _)| contact.to_bare()).collect();
        accounts.insert(account);
        // XEP-0060 §9.1.3.
        let flags = self.sessions.get(index).and_then(|session| session.flags.as_ref());
        accounts.extend(flags.iter().flat_map(|flags| flags.directed.iter().map(Jid::to_bare)));
        let accounts = accounts.into_iter().collect();
        self.request_last_items_from(transaction, index, accounts, nodes, io);
    }

    /// A device has sent its first directed presence to an account: requests the last items that it is interested in.
    pub(crate) fn request_last_items_of_recipient(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        account: BareJid,
        io: &mut Io<'_>,
    ) {
        let flags = self.sessions.get(index).and_then(|session| session.flags.as_ref());
        if let Some(interests) = flags.and_then(|flags| flags.interests.clone()) {
            self.request_last_items_from(transaction, index, vec![account], &interests.nodes, io);
        }
    }

    /// An account now receives a contact's presence: requests the last items that its resources are interested in
    /// (XEP-0060 §12.2).
    pub(crate) fn request_last_items_of_contact(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        contact: &BareJid,
        io: &mut Io<'_>,
    ) {
        for (index, _) in self.shown_by(account) {
            self.request_last_items_of_recipient(transaction, index, contact.clone(), io);
        }
    }

    /// Requests the last items of these accounts' nodes for a session, with one request to each shard.
    pub(crate) fn request_last_items_from(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        accounts: Vec<BareJid>,
        nodes: &Arc<[Box<str>]>,
        io: &mut Io<'_>,
    ) {
        let Some(full) = self.sessions.get(index).map(|session| session.full.clone()) else {
            return;
        };
        if nodes.is_empty() || self.feature_level < levels::PEP {
            return;
        }
        let mut by_shard: BTreeMap<ShardId, Vec<BareJid>> = BTreeMap::new();
        for account in accounts {
            if self.config.is_account(&Jid::from(&account)) {
                let shard = self.config.shard_of(account.as_str());
                by_shard.entry(shard).or_default().push(account);
            }
        }
        for (shard, accounts) in by_shard {
            let request = LastItemsRequest {
                number: self.stamp(io).0,
                resource: full.clone(),
                accounts,
                nodes: Arc::clone(nodes),
            };
            transaction.cause(Effect::LastItemsRequest(shard, request));
        }
    }

    /// Delivers a last item that a resource of this shard has requested.
    pub(crate) fn last_item_arrives(&mut self, item: Arc<Stanza>, io: &mut Io<'_>) {
        let (Some(from), Some(to)) = (&item.from, &item.to) else {
            return;
        };
        let account = to.to_bare();
        let Some(to) = self.woken(to, io) else {
            return self.when_awake(account.as_str(), Effect::Peer(self.id, ToPeer::LastItem(item)));
        };
        if let Some(index) = self.sessions.addressed(to).filter(|_| !self.blocks(&account, from, io)) {
            let mut transaction = Transaction::of(&account);
            self.enqueue(&mut transaction, index, Origin::None, item, None, io);
            self.finish(transaction, io);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A stanza for the nodes of an account of this shard.
    pub(crate) fn account_forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let account = forward.stanza.to.as_ref().map(Jid::to_bare);
        if account.is_some_and(|account| self.engine.account_exists(&account, io)) {
            return self.nodes().forwarded(receipt, forward, io);
        }
        let mut transaction = Transaction::of_shard();
        let answer = disco::answer_for_unknown_account(&forward.stanza);
        transaction.reply(receipt, answer);
        self.finish(transaction, io);
    }
}
