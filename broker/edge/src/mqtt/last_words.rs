//! A DISCONNECT that crosses the end of its connection.
//!
//! An outage may end a connection whose DISCONNECT is still in the network, in the socket of a paused edge, or behind
//! packets that are held back. Its will would be false (§3.14.4), so the edge reads on until the socket ends, and heeds
//! nothing but DISCONNECT.

use heronry_mqtt::{Error, Frame, Packet, Reason};

use super::{Client, Phase};
use crate::Io;

/// How far the edge is with reading a connection that has ended.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LastWords {
    /// The connection lasts, or nothing more is read.
    #[default]
    Ignored,
    /// A DISCONNECT would still discard the will.
    Awaited,
    /// DISCONNECT has come while the edge's own end was unconfirmed. The shard's next answer may be to that end.
    Heard,
}

/// Whether a connection that ends for this reason does so by a failure or a stop of the broker.
pub(super) fn is_outage(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::SERVER_SHUTTING_DOWN | Reason::SERVER_UNAVAILABLE | Reason::SERVER_BUSY | Reason::UNSPECIFIED_ERROR
    )
}

impl Client {
    pub(crate) fn awaits_last_words(&self) -> bool {
        self.last_words == LastWords::Awaited
    }

    /// The connection is about to end for this reason.
    pub(super) fn await_last_words(&mut self, reason: Reason) {
        let has_will = self.session().is_some_and(|it| it.may_discard_will_late(&self.config));
        if has_will && self.is_connected() && is_outage(reason) {
            self.last_words = LastWords::Awaited;
        }
    }

    /// Takes a packet that comes after the end.
    #[cold]
    pub(super) fn take_last_word(&mut self, frame: Result<Frame, Error>, io: &mut Io<'_>) {
        let frame = frame.map(|frame| self.writer.dialect.normalize(frame));
        match frame.and_then(|frame| Packet::decode(frame, self.writer.version)) {
            Ok(Packet::Disconnect(outcome)) if outcome.reason == Reason::SUCCESS => {
                let was_unconfirmed = match self.parts(io) {
                    (Phase::Session(session), mut cx) => session.discard_will(&mut cx),
                    _ => false,
                };
                self.last_words = match was_unconfirmed {
                    true => LastWords::Heard,
                    false => LastWords::Ignored,
                };
            }
            Ok(Packet::Disconnect(_)) | Err(_) => self.ignore_last_words(io),
            Ok(_) => {}
        }
    }

    /// No DISCONNECT will discard the will.
    pub(super) fn ignore_last_words(&mut self, io: &mut Io<'_>) {
        if self.awaits_last_words() {
            self.last_words = LastWords::Ignored;
            if self.session().is_some_and(|it| it.pending_disconnect().is_none()) {
                self.forget(io);
            }
        }
    }
}
