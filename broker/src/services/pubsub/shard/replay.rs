//! Replay: where a notification goes that a former leader may have delivered.
//!
//! That leader may have sent it to an edge that never got it, and then, when the session's credit was used up, committed later ones to the
//! session's queue. So queues are not read until the replay is committed, and what was lost goes before them.

use crate::engine::session::{WAITING, queue_key};
use crate::engine::{Effect, Io, SessionIndex, Shard, Transaction};
use crate::link::{Origin, SessionId};
use crate::pubsub::effect::{Notify, SlowSubscribers};

/// What becomes of a notification for one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replay {
    /// It comes after all that the session has. Its edge drops a repeat.
    Append,
    /// Later ones of its node wait in the queue. It gets its place there by its own stamp.
    BeforeQueue,
    /// The session has it, or is past it.
    Skip,
}

impl Shard {
    /// The replay begins.
    pub(super) fn pause_queues(&mut self) {
        let sessions = self.sessions.iter().map(|(_, session)| session);
        let draining = sessions.filter(|session| session.is_attached() && session.drain.is_some());
        self.pubsub.notifying.paused = draining.map(|session| session.id).collect();
    }

    /// Whether a session's queue may still get rows at its front.
    pub(crate) fn is_queue_paused(&self, session: SessionId) -> bool {
        self.pubsub.notifying.paused.contains(&session)
    }

    /// Every inherited notification has had its turns.
    pub(super) fn end_replay(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.effects.push(Effect::ResumeQueues);
        self.finish(transaction, io);
    }

    /// The replay is committed.
    pub(crate) fn resume_queues(&mut self) {
        let paused = std::mem::take(&mut self.pubsub.notifying.paused);
        self.ready.extend(paused.into_iter().map(Effect::Read));
    }

    /// Where the notification of that origin goes. `later` are the stamps of its node's next inherited ones.
    pub(super) fn replay_to(
        &self,
        transaction: &Transaction,
        place: SessionIndex,
        notify: &Notify,
        origin: Origin,
        later: &[u64],
        io: &Io<'_>,
    ) -> Replay {
        let Some(session) = self.sessions.get(place).filter(|_| !later.is_empty()) else {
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
        let queue = self.queue_of(transaction, session, io);
        let Some((key, first)) = queue
            .iter()
            .find(|(_, row)| row.origin() == origin || is_later(row.origin()))
        else {
            return Replay::Append;
        };
        let is_unread = self.is_queue_paused(session.id) && *key >= queue_key(&session.full, session.id, WAITING);
        if is_unread && first.origin() != origin && notify.terms.slow != SlowSubscribers::Newest as i32 {
            Replay::BeforeQueue
        } else {
            Replay::Skip
        }
    }
}
