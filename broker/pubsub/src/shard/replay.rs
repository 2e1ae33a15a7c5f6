//! Replay of notifications that a former leader may have delivered.
//!
//! That leader may have sent one to an edge that never got it, and then, when the session's credit was used up,
//! committed later ones to the session's queue. So queues are not read until the replay is committed, and the lost
//! notifications go before them.

use crate::PubsubService;
use crate::config::SlowSubscribers;
use heronry_broker_engine::engine::session::{WAITING, queue_key};
use heronry_broker_engine::engine::{Io, SessionIndex, Transaction};
use heronry_broker_engine::link::Origin;
use heronry_broker_engine::link::pubsub::Notify;

/// The treatment of a notification for one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replay {
    /// It comes after all that the session has. A repeat is dropped on the way.
    Append,
    /// Later ones of its node wait in the queue. Its own stamp gives it its position there.
    BeforeQueue,
    /// The session has it, or is past it.
    Skip,
}

impl PubsubService<'_> {
    /// Where the notification of that origin goes. `later` are the stamps of its node's next inherited ones.
    pub(super) fn replay_to(
        &self,
        transaction: &Transaction,
        index: SessionIndex,
        notify: &Notify,
        origin: Origin,
        later: &[u64],
        io: &Io<'_>,
    ) -> Replay {
        let Some(session) = self.engine.session(index).filter(|_| !later.is_empty()) else {
            return Replay::Append;
        };
        let by_stamp = || {
            later
                .iter()
                .flat_map(|stamp| [false, true].map(|to_resource| Origin::of_shared(*stamp, None, to_resource)))
        };
        if session.has_had(origin) || by_stamp().any(|later| session.has_had(later)) {
            return Replay::Skip;
        }
        if session.drain.is_none() {
            return Replay::Append;
        }
        let is_later = |other| match (origin, other) {
            (Origin::Notification(this), Origin::Notification(other)) => {
                other.series == this.series && other.stamp > this.stamp
            }
            _ => by_stamp().any(|later| later == other),
        };
        let queue = self.engine.queue_of(transaction, session, io);
        let Some((key, first)) = queue
            .iter()
            .find(|(_, row)| row.origin() == origin || is_later(row.origin()))
        else {
            return Replay::Append;
        };
        let is_unread =
            self.engine.is_queue_paused(session.id) && *key >= queue_key(&session.full, session.id, WAITING);
        if is_unread && first.origin() != origin && notify.terms.slow != SlowSubscribers::Newest as i32 {
            Replay::BeforeQueue
        } else {
            Replay::Skip
        }
    }
}
