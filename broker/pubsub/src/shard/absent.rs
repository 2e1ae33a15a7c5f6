//! Notifications that find no session: they wait for a subscriber that may return, or end its subscription
//! (XEP-0060 §12.4).
//!
//! A device is not told that the subscription of its full JID has ended, so a lost connection must not end it.

use std::time::Duration;

use crate::PubsubService;
use heronry_broker_engine::engine::account::stored::is_storable;
use heronry_broker_engine::engine::rights::Revealed;
use heronry_broker_engine::engine::{Awake, Io, Transaction};
use heronry_broker_engine::link::address::{NodeAddress, node_of_notification};
use heronry_broker_engine::link::pubsub::Finding;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

impl PubsubService<'_> {
    /// Gives resources the time of a resumption to bind again: their sessions may have ended with the former leader.
    pub(super) fn await_resources(&mut self, io: &Io<'_>) {
        if self.engine.term().term > 1 {
            let seconds = self.engine.config().limits.resume_timeout_max;
            self.pubsub.awaits_resources_until = io.elapsed + Duration::from_secs(seconds.into());
        }
    }

    /// Handles a notification that the rules of RFC 6121 §8.5 would return to its node. `at` orders it in the store.
    pub(super) fn undeliverable(
        &mut self,
        transaction: &mut Transaction,
        jid: &Awake<Jid>,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) {
        let node = stanza.id.as_deref().and_then(node_of_notification);
        let Some((service, node)) = stanza.from.as_ref().zip(node) else {
            return;
        };
        if !self.may_return(jid, io) || self.engine.blocks(&jid.to_bare(), service, io) {
            let address = NodeAddress::new(service.to_bare(), node);
            self.report(transaction, address, 0, Jid::clone(jid), "", Finding::Undeliverable, io);
        } else if is_storable(stanza) {
            let revealed = Revealed::by(stanza, self.engine.config());
            if self.engine.may_deliver_to(jid, &revealed, io).is_ok() {
                self.store_notification(transaction, jid, stanza, at, io);
            }
        }
    }

    /// Keeps a notification that the subscriber may read until its account has an available resource.
    pub(super) fn store_notification(
        &mut self,
        transaction: &mut Transaction,
        jid: &Awake<Jid>,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) {
        let (account, stanza) = (jid.to_bare(), stanza.clone().with_to(Jid::clone(jid)));
        if !self.engine.store(transaction, &account, &stanza, at, io) {
            self.engine.count_lost_stanza(&account, &stanza, io);
        }
        self.engine.pushes().wake_for_stored(transaction, &account, &stanza, io);
    }

    /// Whether an absent resource is expected back. Another session of its account is taken for its successor.
    fn may_return(&self, jid: &Awake<Jid>, io: &Io<'_>) -> bool {
        let account = jid.to_bare();
        let is_offline = self.engine.sessions().of_account(jid).is_empty();
        (is_offline || io.elapsed < self.pubsub.awaits_resources_until) && self.engine.account_exists(&account, io)
    }
}
