//! Displacement of sessions: at an account's session limit, the sessions of absent devices make room for a new one.
//!
//! A device that restarts without closing its stream leaves a session behind each time. Most of these have lost their
//! socket and wait for resumption. Some still have a socket whose failure has not been detected; their unconfirmed
//! deliveries reveal them.

use std::time::Duration;

use crate::engine::session::Session;
use crate::engine::{Awake, Hooks, Io, Router, SessionIndex, Transaction};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stream::StreamError;

/// How long a connected device may leave a delivery unconfirmed before its session can be displaced.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(30);

impl<H: Hooks> Router<'_, H> {
    /// Makes room for another session of the account, and returns whether there is room. Unconfirmed messages of
    /// displaced sessions are kept.
    pub(crate) fn make_room_for_session(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        io: &mut Io<'_>,
    ) -> bool {
        let max = self.engine.config.limits.sessions_per_account_max;
        while self.engine.sessions.of_account(account).len() >= max {
            let Some(index) = self.session_to_displace(account, io) else {
                return false;
            };
            self.engine
                .expel(transaction, index, StreamError::connection_timeout(), "displaced", io);
        }
        true
    }

    /// The session that lost its socket first, or else the connected one with the oldest unconfirmed delivery, if that
    /// is older than [`UNCONFIRMED_MAX`].
    fn session_to_displace(&self, account: &Awake<BareJid>, io: &Io<'_>) -> Option<SessionIndex> {
        let indexes = self.engine.sessions.of_account(account).iter().copied();
        let earliest = |since: &dyn Fn(&Session) -> Option<u64>| {
            let dated = indexes
                .clone()
                .filter_map(|index| Some((since(self.engine.sessions.get(index)?)?, index)));
            dated.min_by_key(|(since, _)| *since)
        };
        if let Some((_, index)) = earliest(&Session::detached_since) {
            return Some(index);
        }
        let (since, index) = earliest(&|session| session.outbound.oldest().map(|at| at.0))?;
        let waits = Duration::from_micros(io.now.0.saturating_sub(since));
        (waits > UNCONFIRMED_MAX).then_some(index)
    }
}
