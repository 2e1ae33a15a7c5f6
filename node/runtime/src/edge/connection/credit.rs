//! A login that waits for [credit](crate::edge::credit). Its request is not sent, and none of its time-outs runs.

use std::time::Duration;

use heronry_broker::{
    edge::Connection,
    link::{ShardId, ToShard},
};

use super::{Scratch, Task};
use crate::edge::{
    credit::{Login, Ticket},
    passwords::WAIT_FOR_GONE_MAX,
    tick::Tick,
};

/// How far a login is with its credit.
#[derive(Default)]
pub(super) enum LoginCredit {
    #[default]
    Lacking,
    /// Since that time.
    Awaited(Ticket, Duration),
    Given,
}

impl Task {
    /// Whether a request of the negotiation may be sent. One that may not is asked anew when there is credit.
    pub(super) fn may_ask(&mut self, shard: ShardId, request: &ToShard, now: Duration) -> bool {
        let begins_login = matches!(
            request,
            ToShard::Credentials { .. } | ToShard::Token { .. } | ToShard::Admit { .. }
        );
        let Some(negotiation) = self.negotiation.as_mut().filter(|_| begins_login) else {
            return true;
        };
        if let LoginCredit::Lacking = negotiation.credit {
            negotiation.credit = match self.edge.begin_login(shard, self.mailbox.conn()) {
                Login::Passes => LoginCredit::Given,
                Login::Unbounded => LoginCredit::Lacking,
                Login::Waits(ticket) => LoginCredit::Awaited(ticket, now),
            };
        }
        !matches!(negotiation.credit, LoginCredit::Awaited(..))
    }

    /// Since when its login waits for credit, unless the stream is over.
    pub(super) fn awaits_credit_since(&self) -> Option<Duration> {
        match self.negotiation.as_ref()?.credit {
            LoginCredit::Awaited(_, since) if self.closing.is_none() => Some(since),
            _ => None,
        }
    }

    /// When a login that has waited `since` then is dropped: only if its client has left.
    pub(super) fn dropped_at(&self, since: Duration) -> Tick {
        match self.mailbox.has_left() {
            true => Tick::not_before(since + WAIT_FOR_GONE_MAX),
            false => Tick::NEVER,
        }
    }

    /// The turn of its login has come, or that of its session.
    pub(super) fn has_credit(&mut self, scratch: &mut Scratch) {
        if let Some(negotiation) = &mut self.negotiation
            && let LoginCredit::Awaited(ticket, since) = &negotiation.credit
        {
            negotiation.since += scratch.elapsed.saturating_sub(*since);
            negotiation.credit = match ticket.is_valid() {
                true => LoginCredit::Given,
                false => LoginCredit::Lacking,
            };
            self.step(scratch, Connection::ask_anew);
        } else if self.share.waits() {
            self.share.begin_turn();
        }
    }
}
