//! XEP-0280: copies of messages for the account's other resources.

use std::sync::Arc;

use crate::engine::account::delivery::Disposition;
use crate::engine::{Awake, Engine, Io, SessionIndex, Transaction};
use crate::feature::Audience;
use crate::link::{Forward, Origin};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Kind, Stanza};
use heronry_xmpp::xep::carbons::{self, Direction};

impl Engine {
    /// §6: copies a message that a resource sends to the account's other resources.
    pub(crate) fn carbons_of_sent(
        &mut self,
        transaction: &mut Transaction,
        sender: SessionIndex,
        frame: u64,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let (Some(session), Kind::Message(kind)) = (self.sessions.get(sender), stanza.kind) else {
            return;
        };
        if !self.sessions.has_several(session.full.bare_str()) {
            return;
        }
        let (account, session) = (session.account(), session.id);
        let mut excluded = vec![sender];
        // If the message is for the account itself, some resources get the original.
        let own = stanza.to.as_ref().and_then(|to| account.own(to));
        if let Some(Disposition::Deliver(indexes)) = own.map(|to| self.dispose(kind, to, io)) {
            excluded.extend(indexes);
        }
        let origin = Origin::Frame { session, frame };
        self.copy(transaction, &account, &excluded, Direction::Sent, origin, stanza, io);
    }

    /// §7: copies a message that the resources at `indexes` receive to the account's other resources.
    pub(crate) fn carbons_of_received(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        indexes: &[SessionIndex],
        forward: &Forward,
        io: &mut Io<'_>,
    ) {
        if !indexes.is_empty() && !self.sessions.has_several(account.as_str()) {
            return;
        }
        let (session, frame, stanza) = (forward.session, forward.frame, &forward.stanza);
        // A message from one of the account's own resources was copied when it was sent.
        let from = stanza.from.as_ref();
        let own = from.is_some_and(|from| from.bare_str() == account.as_str());
        if !own && self.sessions.of_account(account).len() > indexes.len() {
            let origin = Origin::Frame { session, frame };
            self.copy(transaction, account, indexes, Direction::Received, origin, stanza, io);
        }
    }

    #[expect(clippy::too_many_arguments, reason = "of what, for whom, and as what it is known")]
    fn copy(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        excluded: &[SessionIndex],
        direction: Direction,
        origin: Origin,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        let indexes = self.audience(account, Audience::Carbons);
        let others: Vec<SessionIndex> = indexes.into_iter().filter(|index| !excluded.contains(index)).collect();
        if others.is_empty() || !carbons::is_eligible(stanza, direction) {
            return;
        }
        for index in others {
            let Some(full) = self.sessions.get(index).map(|session| session.full.clone()) else {
                continue;
            };
            let copy = carbons::wrap(stanza, direction, account, &full);
            self.enqueue(transaction, index, origin, Arc::new(copy), None, io);
        }
    }
}
