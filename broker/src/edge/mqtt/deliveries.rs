//! Deliveries with QoS 1 and 2 that the client has not completed (§4.3). The shard bounds their number.
//!
//! A new leader delivers again what it has not heard to be complete. That is answered from here, so the client sees no
//! packet twice.

use std::collections::VecDeque;

/// What a delivery waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaits {
    PubAck,
    PubRec,
    /// The shard commits the PUBREC; only then may PUBREL be written.
    Release,
    PubComp,
}

/// What is to be done with a delivery.
pub(super) enum Verdict {
    Write,
    /// The shard has missed the client's PUBREC.
    RepeatReceived,
    Nothing,
}

/// The deliveries of one connection. It holds no memory while there are none.
#[derive(Default)]
pub(super) struct Deliveries {
    /// The highest sequence number that has come.
    pub(super) last_seq: u64,
    open: Option<Box<Open>>,
}

#[derive(Default)]
struct Open {
    in_flight: VecDeque<InFlight>,
    /// Sequence numbers that the shard is still to be told of.
    completed: Vec<u64>,
}

struct InFlight {
    seq: u64,
    id: u16,
    awaits: Awaits,
}

impl Deliveries {
    /// Notes a packet of the shard, after which the delivery waits for `awaits`.
    pub(super) fn offer(&mut self, seq: u64, id: u16, awaits: Awaits) -> Verdict {
        let open = self.open.get_or_insert_default();
        if seq > self.last_seq {
            self.last_seq = seq;
            open.in_flight.push_back(InFlight { seq, id, awaits });
            return Verdict::Write;
        }
        let Some(known) = open.in_flight.iter_mut().find(|known| known.seq == seq) else {
            open.completed.push(seq);
            return Verdict::Nothing;
        };
        match (known.awaits, awaits) {
            (Awaits::Release, Awaits::PubComp) => {
                known.awaits = awaits;
                Verdict::Write
            }
            (Awaits::Release, _) => Verdict::RepeatReceived,
            _ => Verdict::Nothing,
        }
    }

    /// PUBREC has come. Returns the sequence number of its delivery.
    ///
    /// One for an unknown identifier is ignored: it may be of the former connection, and a PUBREL ahead of the repeated
    /// PUBLISH would make the client take the message twice.
    pub(super) fn received(&mut self, id: u16) -> Option<u64> {
        let mut in_flight = self.open.as_mut()?.in_flight.iter_mut();
        let known = in_flight.find(|known| (known.id, known.awaits) == (id, Awaits::PubRec))?;
        known.awaits = Awaits::Release;
        Some(known.seq)
    }

    /// Ends the delivery with this identifier, if it waits for `awaited`.
    pub(super) fn complete(&mut self, id: u16, awaited: Awaits) {
        if let Some(open) = &mut self.open
            && let Some(at) = open
                .in_flight
                .iter()
                .position(|known| (known.id, known.awaits) == (id, awaited))
        {
            open.completed.extend(open.in_flight.remove(at).map(|known| known.seq));
        }
    }

    /// The deliveries that were completed since the last call, if any.
    pub(super) fn take_completed(&mut self) -> Option<Vec<u64>> {
        let completed = std::mem::take(&mut self.open.as_mut()?.completed);
        self.open.take_if(|open| open.in_flight.is_empty());
        (!completed.is_empty()).then_some(completed)
    }
}
