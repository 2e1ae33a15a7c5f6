//! The end of a connection, which the edge keeps until the shard has confirmed it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Session;
use crate::mqtt::{Config, Context, translate};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::{Action, Disconnect};
use heronry_mqtt::{Error, Outcome, Reason};

/// A client that closes its socket after it has waited so long for an answer may have given up on the broker.
const LONG_WAIT: Duration = Duration::from_secs(1);

impl Session {
    pub(super) fn disconnect(&mut self, packet: &Outcome, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        let disconnect = translate::disconnect(packet);
        if !self.is_persistent && disconnect.session_expiry.is_some_and(|seconds| seconds > 0) {
            // §3.14.2.2.2
            return Err(Error::protocol("CONNECT has set no session expiry"));
        }
        cx.io.report(Incident::new(IncidentKind::Disconnect, Cause::Closed));
        cx.writer.close(Some(Reason::SUCCESS), cx.io);
        self.end(disconnect, cx);
        Ok(())
    }

    /// The connection ends without the client's DISCONNECT. One that never got its CONNACK has no will.
    pub(in crate::mqtt) fn lost(&mut self, cause: Cause, is_outage: bool, cx: &mut Context<'_, '_>) {
        let waiting_since = self.requests.waiting_since();
        let has_waited = waiting_since.is_some_and(|since| since + LONG_WAIT <= cx.io.elapsed);
        let disconnect = Disconnect {
            discard_will: self.unconfirmed_terms().is_some(),
            session_expiry: None,
            is_outage: is_outage || (has_waited && cause == Cause::SocketClosed),
            cause: cause.number(),
        };
        self.end(disconnect, cx);
    }

    /// The shard has ended the connection for a cause of its own, and may need this side's end all the same: for a will
    /// that is to be discarded, or for a repeated CONNECT that has crossed the notice and opens a session. Sends that end, and
    /// says whether the shard's answer is to be awaited.
    pub(in crate::mqtt) fn insist_on_end(&mut self, cx: &mut Context<'_, '_>) -> bool {
        let level = cx.config.edge.responder.feature_level.load(Ordering::Relaxed);
        let Some(transition) = self.transition.as_ref().filter(|_| level >= levels::LATE_DISCONNECTS) else {
            return false;
        };
        let has_crossed = transition.is_repeated && transition.connect.is_some();
        match self.pending_disconnect() {
            Some(end) if has_crossed || (end.discard_will && self.has_will) => self.tell(Action::Disconnect(end), cx),
            None if has_crossed => self.lost(Cause::Unavailable, true, cx),
            _ => return false,
        }
        true
    }

    /// Whether it has a will that a shard discards even after the end of the connection.
    pub(in crate::mqtt) fn may_discard_will_late(&self, config: &Config) -> bool {
        self.has_will && config.edge.responder.feature_level.load(Ordering::Relaxed) >= levels::LATE_DISCONNECTS
    }

    /// DISCONNECT has come after the end. Returns whether the shard has yet to confirm an earlier end of this side.
    pub(in crate::mqtt) fn discard_will(&mut self, cx: &mut Context<'_, '_>) -> bool {
        let earlier = self.transition.as_mut().and_then(|it| it.disconnect.as_mut());
        let is_unconfirmed = earlier.map(|end| end.discard_will = true).is_some();
        self.end(translate::disconnect(&Outcome::default()), cx);
        is_unconfirmed
    }

    /// The shard has committed the end, so a next leader needs nothing of this connection.
    pub(in crate::mqtt) fn end_is_confirmed(&mut self) {
        self.transition = None;
        self.requests.give_up();
    }

    fn end(&mut self, disconnect: Disconnect, cx: &mut Context<'_, '_>) {
        let transition = self.transition.get_or_insert_default();
        if transition.disconnect.is_none() {
            (transition.disconnect, transition.since) = (Some(disconnect), cx.io.elapsed);
            self.tell_completed(cx);
            self.tell(Action::Disconnect(disconnect), cx);
        }
    }
}
