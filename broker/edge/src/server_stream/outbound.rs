//! Outbound half of a stream: deliveries of the pair's queue, written once and tracked until the peer has them.

use std::collections::VecDeque;
use std::time::Duration;

use super::Io;
use heronry_broker_engine::engine::session::Repeats;
use heronry_broker_engine::link::Delivery;
use heronry_xmpp::xep::sm::{Counter, HandledCountTooHigh, Nonza};

/// The deliveries of a stream. The queue's window bounds them.
#[derive(Default)]
pub(super) struct Outbound {
    /// Whether the stream offers to carry the queue; `None` until that is decided.
    pub(super) carries: Option<bool>,
    under_way: VecDeque<UnderWay>,
    repeats: Repeats,
    /// Bytes of the stream that the operating system has.
    written: u64,
    /// XEP-0198, once enabled.
    counters: Option<Counters>,
}

struct UnderWay {
    /// The number of the delivery; `None` for one of a former term.
    seq: Option<u64>,
    since: Duration,
    done_when: DoneWhen,
}

enum DoneWhen {
    /// The operating system has so many bytes.
    Written(u64),
    /// The peer has acknowledged so many stanzas.
    Acknowledged(u64),
    /// Everything before it is done: it is a repeat of something there.
    First,
}

#[derive(Default)]
struct Counters {
    sent: u64,
    acknowledged: u64,
    /// `<r/>` is unanswered.
    requested: bool,
}

impl Outbound {
    /// XEP-0198 §4: the next stanza is the first that counts.
    pub(super) fn start_counting(&mut self) {
        self.counters = Some(Counters::default());
    }

    /// Writes a stanza, unless this stream has carried it before a failover.
    pub(super) fn send(&mut self, delivery: &Delivery, io: &mut Io<'_>) {
        let has_long_waits = || crate::has_long_waits(io.any_progressed_at, io.elapsed);
        let done_when = if self.repeats.is_repeat_amid(delivery.origin, io.elapsed, has_long_waits) {
            DoneWhen::First
        } else {
            delivery.stanza.write(io.bytes);
            match &mut self.counters {
                Some(counters) => {
                    counters.sent += 1;
                    DoneWhen::Acknowledged(counters.sent)
                }
                None => DoneWhen::Written(io.taken + io.bytes.len() as u64),
            }
        };
        self.under_way.push_back(UnderWay {
            seq: Some(delivery.seq),
            since: io.elapsed,
            done_when,
        });
    }

    /// Writes `<r/>` if stanzas are unacknowledged and no request is under way.
    pub(super) fn request_acknowledgement(&mut self, io: &mut Io<'_>) {
        if let Some(counters) = &mut self.counters
            && counters.sent > counters.acknowledged
            && !std::mem::replace(&mut counters.requested, true)
        {
            Nonza::Request.write(io.bytes);
        }
    }

    pub(super) fn acknowledged(&mut self, h: Counter) -> Result<(), HandledCountTooHigh> {
        if let Some(counters) = &mut self.counters {
            let handled = Counter(counters.acknowledged as u32).acknowledge(Counter(counters.sent as u32), h)?;
            counters.acknowledged += u64::from(handled);
            counters.requested = false;
        }
        Ok(())
    }

    pub(super) fn written(&mut self, bytes: u64) {
        self.written = bytes;
    }

    /// Forgets what is done, and returns the last of its numbers.
    pub(super) fn release(&mut self) -> Option<u64> {
        let acknowledged = self.counters.as_ref().map_or(0, |counters| counters.acknowledged);
        let is_done = |delivery: &mut UnderWay| match delivery.done_when {
            DoneWhen::Written(bytes) => bytes <= self.written,
            DoneWhen::Acknowledged(stanzas) => stanzas <= acknowledged,
            DoneWhen::First => true,
        };
        std::iter::from_fn(|| self.under_way.pop_front_if(is_done)).last()?.seq
    }

    /// A new leader numbers its deliveries anew.
    pub(super) fn forget_numbers(&mut self) {
        self.under_way.iter_mut().for_each(|delivery| delivery.seq = None);
    }

    /// When the oldest delivery that is under way came.
    pub(super) fn waits_since(&self) -> Option<Duration> {
        self.under_way.front().map(|delivery| delivery.since)
    }
}
