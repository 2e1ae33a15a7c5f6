//! Requests (`<iq/>`) to a device: the senders from which a session takes them (RFC 6121 §8.5.3.1).

use crate::devices::Cause;
use crate::engine::account::last_activity;
use crate::engine::{Engine, Io, IqFromStrangers, SessionIndex};
use crate::link::Forward;

const NOT_CONNECTED: (Cause, &str) = (Cause::NoRecipient, "the resource is not connected");
const REFUSED: (Cause, &str) = (
    Cause::DeniedRequest,
    "no rule allows `request`, and the sender is no approved contact",
);

impl Engine {
    /// Asks whether the addressed session, if there is one, takes a request.
    ///
    /// # Errors
    /// The cause and the detail of the refusal, for operators only.
    #[inline]
    pub(in crate::engine) fn may_request(
        &self,
        addressed: Option<SessionIndex>,
        forward: &Forward,
        io: &Io<'_>,
    ) -> Result<(), (Cause, &'static str)> {
        let index = addressed.ok_or(NOT_CONNECTED)?;
        let from = forward.stanza.from.as_ref();
        if from.is_some_and(|from| self.shares_presence(index, from, io)) {
            return Ok(());
        }
        let session = self.sessions.get(index).ok_or(NOT_CONNECTED)?;
        // XEP-0012 §4: the idle time is only for those who may see the presence.
        if last_activity::is_asked(&forward.stanza) {
            return Err(REFUSED);
        }
        if self.config.iq_from_strangers == IqFromStrangers::Deliver && session.presence.is_some() {
            return Ok(());
        }
        Err(REFUSED)
    }
}
