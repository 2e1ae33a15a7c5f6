//! Load shedding. A shard whose commits stay late admits only as many writing stanzas as it can commit in time, and answers the others
//! with `resource-constraint` of type `wait` (RFC 6120 §8.3.3.18).
//!
//! One batch at a time is timed. As in CoDel (RFC 8289), only a queue that stands counts: bursts, stalls and the backlog of a failover
//! wait as ever. The limit follows from Little's law.

use std::sync::Arc;
use std::time::Duration;

use super::{BatchNo, Event, Io, Output, Shard, Transaction};
use crate::link::Forward;
use crate::session::Receipt;
use heronry_xmpp::stanza::{IqType, Kind, MessageType, StanzaError};
use heronry_xmpp::xep::pubsub;

/// Uncommitted batches that are a queue: four times what one stream can have under way. With fewer, late commits are a slow disk.
const QUEUE_MIN: u64 = 128;

/// Uncommitted batches that are always admitted.
const LIMIT_MIN: u64 = 32;

/// How long a queue stands before anything is refused, and how long nothing is refused before the limit is lifted.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long nothing is refused after any shard has got a new leader.
const FAILOVER_GRACE: Duration = Duration::from_secs(10);

/// How a shard's commits keep up.
#[derive(Debug, Default)]
pub(super) struct Overload {
    /// The batch that is timed, and when it was evaluated.
    probe: Option<(BatchNo, Duration)>,
    /// The most uncommitted batches since then.
    depth: u64,
    /// When the last probe was committed.
    probed_at: Duration,
    grace_until: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Normal,
    /// Every probe since then has been late.
    Late { since: Duration },
    /// No more batches than `limit` are admitted.
    Shedding { limit: u64, refused_at: Duration },
}

impl Overload {
    /// This shard or another has a new leader.
    pub(super) fn after_failover(now: Duration) -> Self {
        Self {
            grace_until: now + FAILOVER_GRACE,
            ..Self::default()
        }
    }

    /// A batch has been evaluated; with it, `depth` are uncommitted.
    pub(super) fn evaluated(&mut self, batch: BatchNo, depth: u64, now: Duration) {
        self.probe.get_or_insert((batch, now));
        self.depth = self.depth.max(depth);
    }

    /// Batches up to this one are committed. Each should take no longer than `target`; zero: as long as it likes.
    pub(super) fn committed(&mut self, batch: BatchNo, target: Duration, now: Duration) {
        let Some((_, began)) = self.probe.take_if(|(probe, _)| *probe <= batch) else {
            return;
        };
        let (took, depth) = (now.saturating_sub(began), std::mem::take(&mut self.depth));
        let is_late = !target.is_zero() && took > target && now >= self.grace_until;
        let is_continuous = began < self.probed_at + INTERVAL;
        let in_time = || ((depth as f64 * target.div_duration_f64(took)) as u64).max(LIMIT_MIN);
        self.state = match self.state {
            State::Shedding { limit, refused_at } if now < refused_at + INTERVAL => State::Shedding {
                limit: if is_late {
                    in_time().min(limit)
                } else {
                    limit.max(depth + depth / 8)
                },
                refused_at,
            },
            _ if !is_late => State::Normal,
            State::Late { since } if now >= since + INTERVAL && depth >= QUEUE_MIN && is_continuous => {
                State::Shedding {
                    limit: in_time(),
                    refused_at: now,
                }
            }
            State::Late { since } if is_continuous => State::Late { since },
            _ if depth >= QUEUE_MIN => State::Late { since: now },
            _ => State::Normal,
        };
        self.probed_at = now;
    }

    /// Whether no batch is to be added to `depth` uncommitted ones.
    fn is_full(&mut self, depth: u64, now: Duration) -> bool {
        match &mut self.state {
            State::Shedding { limit, refused_at } if depth >= *limit && now < *refused_at + INTERVAL => {
                *refused_at = now;
                true
            }
            _ => false,
        }
    }
}

impl Shard {
    /// Refuses a stanza for an entity of this shard if there is no room for it. Says whether it did.
    pub(super) fn shed(&mut self, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) -> bool {
        if !self.overload.is_full(self.pipeline.uncommitted(), io.elapsed) || !self.may_shed(forward) {
            return false;
        }
        let Some(to) = &forward.stanza.to else { return false };
        io.out.push(Output::Count(Event::Refused("overload")));
        let error = forward.stanza.error(&StanzaError::resource_constraint());
        let mut transaction = Transaction::of(&to.to_bare());
        transaction.answer(receipt, error.map(Arc::new).into_iter().collect());
        self.finish(transaction, io);
        true
    }

    /// Messages and publishers' requests may be refused. A repeat may not, for it may have been carried out; nor a routine message, which
    /// costs no more than its refusal; nor an owner's request, which may be what ends the overload.
    fn may_shed(&self, forward: &Forward) -> bool {
        let stanza = &forward.stanza;
        !forward.repeat
            && match stanza.kind {
                Kind::Message(kind) => kind != MessageType::Error && !self.is_routine_to_receive(stanza),
                Kind::Iq(IqType::Set) => stanza.payload().is_some_and(|payload| payload.ns == pubsub::NS),
                Kind::Iq(_) | Kind::Presence(_) => false,
            }
    }
}
