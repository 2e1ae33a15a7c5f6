//! Routine steps: a message between two online devices, and its acknowledgements. They read no row and take about a
//! microsecond, so any thread may evaluate them, also one that must never wait for a disk
//! (docs/decisions/0030-stanza-path.md).
//!
//! A feature that reads rows for such a message must make it fail a check here. A wrong "no" only costs a change of
//! threads.

use crate::engine::account::amp;
use crate::engine::hooks::{Archives, ClientIndex};
use crate::engine::session::Session;
use crate::engine::{Address, Awake, Engine, Hooks};
use crate::link::{SessionId, ToPeer, ToShard};
use heronry_xmpp::stanza::{Kind, MessageType, Stanza};

impl ToShard {
    /// Whether the message is of a kind that can be routine.
    /// `Shard::is_routine_from_edge` decides.
    pub fn may_be_routine(&self) -> bool {
        match self {
            Self::Submit {
                stanza,
                repeat: false,
                finding: None,
                ..
            } => is_one_to_one(stanza),
            Self::Progress { .. } => true,
            Self::Mqtt { request, .. } => request.volatile_message().is_some(),
            _ => false,
        }
    }
}

impl Engine {
    /// See `Shard::is_routine_from_edge`.
    pub fn is_routine_from_edge<H: Hooks>(&self, hooks: &H, message: &ToShard) -> bool {
        match message {
            ToShard::Submit {
                session, frame, stanza, ..
            } if message.may_be_routine() => self.session_by_id(*session).is_some_and(|sender| {
                !sender.inbound.is_repeat(*frame) && self.is_routine_to_send(hooks, sender, stanza)
            }),

            ToShard::Progress { session, .. } => self
                .session_by_id(*session)
                .is_some_and(|session| session.drain.is_none() && !session.uses.push && !session.outbound.has_rows()),
            _ => false,
        }
    }

    /// See `Shard::is_routine_from_peer`.
    pub fn is_routine_from_peer<H: Hooks>(&self, hooks: &H, message: &ToPeer) -> bool {
        match message {
            ToPeer::Forward(forward) => !forward.repeat && self.is_routine_to_receive(hooks, &forward.stanza),

            ToPeer::Answer { session, replies, .. } => replies.is_empty() && self.sessions.find(*session).is_some(),
            _ => false,
        }
    }

    /// See `Shard::flush_may_read`.
    #[inline]
    pub fn flush_may_read(&self) -> bool {
        self.peers.unreported.contains_key(&self.id) || self.split.is_draining() || self.takeover.is_some()
    }

    fn is_routine_to_send<H: Hooks>(&self, hooks: &H, sender: &Session, stanza: &Stanza) -> bool {
        let Some(to) = &stanza.to else { return false };
        self.config.serves(to.domain())
            && self
                .sessions_of_account(&sender.awake())
                .all(|session| self.is_plain::<H::Archives>(session, stanza))
            && (self.config.shard_of(to.bare_str()) != self.id || self.is_routine_to_receive(hooks, stanza))
    }

    /// Whether a stanza goes straight to an online device of this shard, and is accepted without a commit
    /// (docs/reference/design.md §4.2).
    pub(crate) fn is_routine_to_receive<H: Hooks>(&self, hooks: &H, stanza: &Stanza) -> bool {
        let Some(to) = stanza.to.as_ref().filter(|_| is_one_to_one(stanza)) else {
            return false;
        };
        let mut is_taken = false;
        // Nothing for an account that sleeps is routine.
        let indexes = self.sessions.of_account_if_awake(to.bare_str()).iter();
        for session in indexes.filter_map(|index| self.sessions.get(*index)) {
            let needs_commit = !self.alone && self.fails_with(session.edge.node) && !self.copies.protects(session);
            if needs_commit || session.has_inbox() || !self.is_plain::<H::Archives>(session, stanza) {
                return false;
            }
            is_taken |= match to.resource() {
                Some(resource) => session.full.resource() == resource,
                None => session.takes_bare() && !self.is_for_nodes::<H>(stanza),
            };
        }
        is_taken && !amp::may_have_rules(stanza) && !hooks.client_index().may_take_messages(self, to.bare_str())
    }

    /// Whether a session's device keeps up, and its account has no block list, push registration or archive.
    fn is_plain<A: Archives>(&self, session: &Session, stanza: &Stanza) -> bool {
        session.drain.is_none()
            && session.has_credit(&self.config.limits)
            && !session.is_domain()
            && !session.blocks
            && !session.uses.push
            && !A::archives(self, session.full.domain(), session.uses, stanza)
    }

    /// The sessions of an account, each of which may get a carbon copy.
    #[inline]
    pub(crate) fn sessions_of_account<A: Address>(
        &self,
        account: &Awake<A>,
    ) -> impl Iterator<Item = &Session> + use<'_, A> {
        self.sessions
            .of_account(account)
            .iter()
            .filter_map(|index| self.sessions.get(*index))
    }

    fn session_by_id(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(self.sessions.find(id)?)
    }
}

fn is_one_to_one(stanza: &Stanza) -> bool {
    use MessageType::{Chat, Headline, Normal};
    matches!(stanza.kind, Kind::Message(Chat | Normal | Headline))
}
