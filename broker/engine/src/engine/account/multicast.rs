//! XEP-0033: multicast. The sender's account makes a copy for each recipient, and accepts the frame when all copies are
//! answered.
//!
//! Shards and edges recognize a repeated stanza by (session, frame). So copy number *n* travels under an alias of the
//! sender's session, and is delivered once and in order like any other stanza, without a write.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::account::blocking;
use crate::engine::hooks::Archives;
use crate::engine::session::Receipt;
use crate::engine::{
    Collector, Effect, Event, Gathering, Hooks, Io, Next, Output, RefusalReason, Router, SessionIndex, Transaction,
};
use crate::link::{FrameId, SessionId};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::addressing::{Addresses, NS};

/// XEP-0033.
pub static SPEC: Spec = Spec {
    document: "XEP-0033",
    title: "Extended Stanza Addressing",
    version: "1.2.1",
    host_features: &[NS],
    account_features: &[],
};

/// An alias has the number of its copy in the highest byte of the session's term, which no real term reaches.
const ALIAS_SHIFT: u32 = 56;

/// The answers to the copies of one frame. The frames that a stream may have under way bound them.
#[derive(Debug)]
pub struct Answers {
    copies: usize,
    by_alias: BTreeMap<SessionId, Vec<Arc<Stanza>>>,
}

impl Answers {
    /// Takes the answer to a copy.
    pub(crate) fn collect(mut self, alias: SessionId, replies: Vec<Arc<Stanza>>) -> Next {
        self.by_alias.insert(alias, replies);
        if self.by_alias.len() < self.copies {
            return Next::Wait(Collector::Multicast(self));
        }
        Next::Reply(self.by_alias.into_values().flatten().collect())
    }
}

/// The session that an alias stands for. A session stands for itself.
pub(crate) fn session_of(alias: SessionId) -> SessionId {
    let term = alias.term & ((1 << ALIAS_SHIFT) - 1);
    SessionId { term, ..alias }
}

/// Whether a stanza to the domain is to be multicast (§3).
pub(crate) fn is_request(stanza: &Stanza) -> bool {
    let fits = match stanza.kind {
        Kind::Message(_) => !stanza.kind.is_error(),
        Kind::Presence(type_) => matches!(type_, PresenceType::Available | PresenceType::Unavailable),
        Kind::Iq(_) => false,
    };
    fits && stanza
        .root_element()
        .is_ok_and(|root| root.child("addresses", NS).is_some())
}

impl<H: Hooks> Router<'_, H> {
    /// Sends a copy of a stanza to each of its addresses (§6).
    pub(crate) fn multicast(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(sender) else {
            return;
        };
        let (id, sent, account) = (session.id, session.frame_id(frame), session.full.bare());
        let (is_account, identity) = (!session.is_domain(), session.identity.clone());
        let copies = match self.multicast_copies(&account, stanza) {
            Ok(copies) if copies.is_empty() => return self.engine.settle(sender, frame, None, io),
            Ok(copies) => copies,
            Err(error) => {
                io.count_refusal(RefusalReason::Multicast);
                return self.engine.bounce(sender, frame, stanza, error, io);
            }
        };
        let answers = Answers {
            copies: copies.len(),
            by_alias: BTreeMap::new(),
        };
        let gathering = Gathering {
            kind: "multicast",
            account: account.clone(),
            collector: Collector::Multicast(answers),
        };
        self.engine.await_answers((id, frame), gathering, copies.len());
        let mut transaction = Transaction::of(&account);
        if is_account {
            let archived = H::Archives::sent(self.engine, &mut transaction, sender, (frame, repeat), stanza, io);
            self.engine
                .carbons_of_sent(&mut transaction, sender, frame, archived.as_ref().unwrap_or(stanza), io);
        }
        for (number, (to, copy)) in (1_u64..).zip(copies) {
            let session = SessionId {
                term: id.term | number << ALIAS_SHIFT,
                ..id
            };
            // §5.1: presence is directed presence, so its recipients see the sender leave.
            let admitted = match self.engine.blocks(&account, &to, io) {
                true => Err(blocking::blocked()),
                false => self.engine.directed(&mut transaction, sender, &copy, io),
            };
            transaction.cause(match admitted {
                Ok(_) => {
                    let forward = FrameId { session, ..sent }.forward(repeat, Arc::new(copy));
                    Effect::Forward(self.engine.config.shard_of_jid(&to), forward.by(identity.clone()))
                }
                Err(error) => {
                    let receipt = Receipt {
                        shard: self.engine.id,
                        session,
                        frame,
                    };
                    Effect::Answer(receipt, copy.error(&error).map(Arc::new).into_iter().collect())
                }
            });
        }
        io.out.push(Output::Count(Event::Service("multicast")));
        self.finish(transaction, io);
    }

    /// All copies with their recipients, or the error that refuses them all (§6 step 5, §9).
    fn multicast_copies(&self, sender: &BareJid, stanza: &Stanza) -> Result<Vec<(Jid, Stanza)>, StanzaError> {
        if is_anonymous(sender) {
            return Err(StanzaError::forbidden());
        }
        let limits = &self.engine.config.limits;
        let root = stanza.root_element().map_err(|_| StanzaError::bad_request())?;
        let addresses = Addresses::parse(&root, limits.multicast_addresses_max.min(u8::MAX.into()))?;
        let recipients = addresses.recipients();
        // §2.2: nothing is relayed for another server.
        let relays = !self.engine.config.is_remote(&sender.into());
        let is_reachable = |to: &Jid| self.engine.config.is_account(to) || (relays && self.engine.reaches(to));
        if let Some(other) = recipients.iter().find(|to| !is_reachable(to)) {
            return Err(StanzaError::forbidden().with_text(format!("{other} cannot be reached by multicast")));
        }
        let max = limits.multicast_bytes_max;
        if stanza.size() * recipients.len() > max {
            let text = format!("all copies together have at most {max} bytes");
            return Err(StanzaError::not_acceptable().with_text(text));
        }
        if self.engine.peers.forwards() + recipients.len() > limits.forwards_max {
            return Err(StanzaError::resource_constraint());
        }
        let content = stanza.without(|child| child.is("addresses", NS));
        let copy = |to: &Jid| content.with_appended(&addresses.header_for(to)).with_to(to.clone());
        Ok(recipients.into_iter().map(|to| (to.clone(), copy(to))).collect())
    }
}
