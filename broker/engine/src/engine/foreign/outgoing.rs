//! Outgoing stanzas: every way to a foreign address ends in [`Engine::send_foreign`].

use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::domain_of;
use crate::engine::account::subscription::states::Verb;
use crate::engine::session::Receipt;
use crate::engine::{Effect, Engine, Hooks, Io, Router, Transaction};
use crate::link::{Forward, Origin, SessionId};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// A stanza for a foreign address.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The stanza, with `from` and `to`.
    pub(crate) stanza: Arc<Stanza>,
    /// Its identity: the same when a failover sends it again, and that of no other stanza for its domain.
    pub(crate) origin: Origin,
    /// The sender that waits until the stanza is safe, and the frame up to which that sender's frames are settled.
    pub(crate) owed: Option<(Receipt, u64)>,
    /// Its sender has marked it as a possible repeat.
    pub(crate) repeat: bool,
    /// It is never sent again, so it is committed with the transaction.
    pub(crate) durable: bool,
}

impl Outgoing {
    /// A stanza that a failover may lose or double, such as presence.
    pub(crate) fn ephemeral(stanza: impl Into<Arc<Stanza>>) -> Self {
        Self {
            stanza: stanza.into(),
            origin: Origin::None,
            owed: None,
            repeat: false,
            durable: false,
        }
    }

    /// A stanza that is committed with the transaction.
    pub fn durable(stanza: impl Into<Arc<Stanza>>) -> Self {
        Self {
            durable: true,
            ..Self::ephemeral(stanza)
        }
    }

    /// One recipient's copy of a fan-out that the next leader replays under the same stamp.
    pub fn replayed(stanza: impl Into<Arc<Stanza>>, stamp: u64) -> Self {
        let stanza = stanza.into();
        Self {
            origin: derived(stanza.to.as_ref().map_or("", Jid::as_str).as_bytes(), stamp),
            ..Self::ephemeral(stanza)
        }
    }

    /// An answer to a frame of a remote server's stream, which carries nothing back itself.
    pub(crate) fn answer(stanza: Arc<Stanza>, session: SessionId, frame: u64) -> Self {
        Self {
            origin: derived(&session.to_bytes(), frame),
            ..Self::ephemeral(stanza)
        }
    }
}

/// An origin made of a name and a number. Its highest bit is set, which that of no time stamp is.
fn derived(name: &[u8], number: u64) -> Origin {
    Origin::Stored {
        stamp: hash(name, &number.to_be_bytes()) | 1 << 63,
    }
}

/// A hash that is the same on every cluster node.
pub fn hash(first: &[u8], second: &[u8]) -> u64 {
    let hash = Sha256::new().chain_update(first).chain_update(second).finalize();
    hash.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl Engine {
    /// Sends a stanza to a foreign address when the transaction is committed. Outside of the shard of that address this
    /// costs a durable effect.
    pub fn send_foreign(&mut self, transaction: &mut Transaction, outgoing: Outgoing, io: &mut Io<'_>) {
        let Some(to) = &outgoing.stanza.to else { return };
        if let Err(denial) = self.may_export(to, &outgoing.stanza, io) {
            if let Some((receipt, _)) = outgoing.owed {
                transaction.reply(receipt, outgoing.stanza.error(&denial.error()));
            }
            return;
        }
        let domain = to.domain();
        let is_of_domain = transaction.is_of(domain);
        if self.config.shard_of(domain) != self.id || (outgoing.durable && !is_of_domain) {
            self.durably(transaction, outgoing.stanza, io);
        } else if !is_of_domain {
            // Deliveries leave in the order of their numbers only if one entity numbers them all.
            transaction.cause(Effect::Foreign(Box::new(outgoing)));
        } else if self.config.component(domain).is_some() {
            self.send_to_component(transaction, outgoing, io);
        } else {
            self.send_remote(transaction, outgoing, io);
        }
    }

    /// As [`Self::send_foreign`], in a transaction of its own.
    pub fn send_foreign_now(&mut self, outgoing: Outgoing, io: &mut Io<'_>) {
        let Some(to) = &outgoing.stanza.to else { return };
        let mut transaction = Transaction::of(&domain_of(to));
        self.send_foreign(&mut transaction, outgoing, io);
        self.finish(transaction, io);
    }

    /// Returns an error to the sender of a stanza that goes no further. Errors, results and presence that no frame
    /// waits for are dropped silently.
    pub(crate) fn return_to_sender(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Stanza,
        owed: Option<(Receipt, u64)>,
        error: &StanzaError,
        io: &mut Io<'_>,
    ) {
        let error = stanza.error(error).map(Arc::new);
        if let Some((receipt, _)) = owed {
            return transaction.answer(receipt, error.into_iter().collect());
        }
        let is_broadcast = stanza.kind.is_presence() && Verb::of(stanza.kind).is_none();
        if let Some(error) = error.filter(|_| !is_broadcast) {
            self.durably(transaction, error, io);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A session has sent a stanza to `to`, whose domain is in this shard.
    pub(crate) fn foreign_forwarded(&mut self, receipt: Receipt, to: &Jid, forward: Forward, io: &mut Io<'_>) {
        let (domain, session, frame) = (domain_of(to), forward.session, forward.frame);
        let mut transaction = Transaction::of(&domain);
        if forward.repeat
            && let Some(replies) = self.engine.executed(&domain, session, frame, io)
        {
            transaction.answer(receipt, replies);
        } else {
            let outgoing = Outgoing {
                stanza: forward.stanza,
                origin: Origin::Frame { session, frame },
                owed: Some((receipt, forward.settled)),
                repeat: forward.repeat,
                durable: false,
            };
            self.engine.send_foreign(&mut transaction, outgoing, io);
        }
        self.finish(transaction, io);
    }
}
