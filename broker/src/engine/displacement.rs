//! Displacement of sessions: when an account has as many as it may have, those whose devices are not there give way to one that is.
//!
//! A device that restarts without a goodbye leaves a session behind each time. Most have lost their socket and wait to be resumed. Some still have one, because
//! nobody has noticed yet that there is no device at its other end: that shows in what is not confirmed.

use std::time::Duration;

use super::{Hooks, Io, Router, SessionIndex, Transaction};
use crate::engine::session::Session;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stream::StreamError;

/// How long a connected device may leave unconfirmed what it was sent and keep its session when there is no room for another.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(30);

impl<H: Hooks> Router<'_, H> {
    /// Makes room for another session of the account; says whether there is any. What devices have not confirmed is kept.
    pub(super) fn make_room_for_session(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        io: &mut Io<'_>,
    ) -> bool {
        while self.engine.sessions.of_account(account.as_str()).len()
            >= self.engine.config.limits.sessions_per_account_max
        {
            let Some(place) = self.first_to_go(account, io) else {
                return false;
            };
            self.engine
                .expel(transaction, place, StreamError::connection_timeout(), "displaced", io);
        }
        true
    }

    /// The session that lost its socket first; without any, the connected one that has left something unconfirmed for longest, if that is
    /// too long.
    fn first_to_go(&self, account: &BareJid, io: &Io<'_>) -> Option<SessionIndex> {
        let places = self.engine.sessions.of_account(account.as_str()).iter().copied();
        let earliest = |since: &dyn Fn(&Session) -> Option<u64>| {
            let dated = places
                .clone()
                .filter_map(|place| Some((since(self.engine.sessions.get(place)?)?, place)));
            dated.min_by_key(|(since, _)| *since)
        };
        if let Some((_, place)) = earliest(&Session::detached_since) {
            return Some(place);
        }
        let (since, place) = earliest(&|session| session.outbound.oldest().map(|at| at.0))?;
        let waits = Duration::from_micros(io.now.0.saturating_sub(since));
        (waits > UNCONFIRMED_MAX).then_some(place)
    }
}
