//! The deliveries of one session at its edge: written, counted, acknowledged, released.

use std::collections::VecDeque;
use std::time::Duration;

use super::inactive::Held;
use heronry_broker_engine::lazy_box::{Idle, LazyBox};
use heronry_broker_engine::link::Delivery;
use heronry_xmpp::xep::sm::{Counter, HandledCountTooHigh};

/// What came from the shard and is not released yet.
#[derive(Debug)]
pub(super) struct Outgoing {
    /// The last delivery that came.
    received: u64,
    /// The last delivery the shard may forget.
    released: u64,
    in_flight: LazyBox<InFlight>,
    /// What came after that and waits.
    held: Option<Box<Held>>,
    /// Bytes of the stream that are in the hands of the operating system.
    written: u64,
    /// XEP-0198, once enabled.
    counters: Option<Counters>,
    /// What the shard has been told.
    reported_received: u64,
    reported_released: u64,
}

/// What there is only until the shard has been told that everything is released.
#[derive(Debug, Default)]
struct InFlight {
    queue: VecDeque<Item>,
    /// Bytes released since the shard was told last.
    untold_bytes: usize,
    voided: Vec<u64>,
    /// The shard waits to hear what has come, also if it is on this node.
    is_awaited: bool,
    /// Until then `<enable/>` may be on its way, so being written releases nothing.
    enable_expected_until: Option<Duration>,
}

impl Idle for InFlight {
    const IDLE: &'static Self = &Self {
        queue: VecDeque::new(),
        untold_bytes: 0,
        voided: Vec::new(),
        is_awaited: false,
        enable_expected_until: None,
    };

    fn is_idle(&self) -> bool {
        let is_told = self.untold_bytes == 0 && self.voided.is_empty() && !self.is_awaited;
        self.queue.is_empty() && is_told && self.enable_expected_until.is_none()
    }
}

#[derive(Debug)]
struct Item {
    delivery: Delivery,
    /// Where it ends in the stream's bytes.
    end: u64,
    /// Released by an acknowledgement, not by having been written.
    counted: bool,
    /// It precedes `<enabled/>`, and is released by the first acknowledgement.
    is_early: bool,
}

/// How many stanzas the device was sent, and how many it says it has handled.
#[derive(Debug, Clone, Copy)]
struct Counters {
    sent: Counter,
    acknowledged: Counter,
    /// `<r/>` has been sent and not been answered.
    asked: bool,
}

/// What the shard is to be told.
pub(super) struct Progress {
    pub(super) received: u64,
    pub(super) released: u64,
    pub(super) voided: Vec<u64>,
}

impl Outgoing {
    pub(super) fn after(released: u64, acknowledged: Option<u32>) -> Self {
        let counters = acknowledged.map(|h| Counters {
            sent: Counter(h),
            acknowledged: Counter(h),
            asked: false,
        });
        Self {
            received: released,
            released,
            in_flight: LazyBox::default(),
            held: None,
            written: 0,
            counters,
            reported_received: released,
            reported_released: released,
        }
    }

    pub(super) fn prefetch(&self) {
        std::hint::black_box((self.written, self.in_flight.queue.len(), self.in_flight.untold_bytes));
    }

    /// Takes note of a delivery; says whether it is new.
    pub(super) fn receive(&mut self, seq: u64) -> bool {
        let new = seq > self.received;
        self.received = self.received.max(seq);
        new
    }

    /// What has come may be in no row of the shard.
    pub(super) fn note_awaited(&mut self) {
        self.in_flight.make_mut().is_awaited = true;
    }

    /// Whether the shard waits to hear what has come, wherever it is.
    pub(super) fn is_awaited(&self) -> bool {
        self.in_flight.is_awaited
    }

    /// The delivery is not for the device: it has had the stanza.
    pub(super) fn void(&mut self, seq: u64) {
        self.in_flight.make_mut().voided.push(seq);
        self.catch_up();
    }

    /// The delivery is in the stream, up to this byte.
    pub(super) fn sent(&mut self, delivery: Delivery, end: u64) {
        let counted = self.counters.is_some();
        if let Some(counters) = &mut self.counters {
            counters.sent = counters.sent.plus(1);
        }
        self.in_flight.make_mut().queue.push_back(Item {
            delivery,
            end,
            counted,
            is_early: false,
        });
    }

    /// The delivery is not released by being written: its stream has ended.
    pub(super) fn keep(&mut self, delivery: Delivery) {
        self.sent(delivery, u64::MAX);
    }

    /// Written deliveries are kept until then, because the device may yet ask for acknowledgements.
    pub(super) fn expect_enable(&mut self, until: Duration) {
        self.in_flight.make_mut().enable_expected_until = Some(until);
    }

    /// Until when that is so.
    pub(super) fn enable_expected_until(&self) -> Option<Duration> {
        self.in_flight.enable_expected_until
    }

    /// The device does without acknowledgements, so what was written is released.
    #[inline]
    pub(super) fn expect_no_enable(&mut self) {
        if self.in_flight.enable_expected_until.is_some() {
            self.in_flight.make_mut().enable_expected_until = None;
            self.release_written();
        }
    }

    /// The device has asked for acknowledgements. Only its first one releases what was written so far.
    pub(super) fn keep_written(&mut self) {
        if let Some(in_flight) = self.in_flight.get_mut() {
            in_flight.enable_expected_until = None;
            let latest = in_flight.queue.iter_mut().rev().take_while(|item| !item.is_early);
            latest.for_each(|item| item.is_early = true);
        }
    }

    /// The device has closed its stream, so it will not acknowledge what was written before counting began.
    pub(super) fn closed_by_device(&mut self) {
        if let Some(in_flight) = self.in_flight.get_mut() {
            in_flight.enable_expected_until = None;
            in_flight.queue.iter_mut().for_each(|item| item.is_early = false);
        }
        self.release_written();
    }

    /// XEP-0198: the device counts from here.
    pub(super) fn count_from_here(&mut self) {
        self.counters = Some(Counters {
            sent: Counter::ZERO,
            acknowledged: Counter::ZERO,
            asked: false,
        });
    }

    /// The operating system has the stream's bytes up to here. Says whether that is more than before.
    pub(super) fn written(&mut self, bytes: u64) -> bool {
        let more = bytes > self.written;
        self.written = self.written.max(bytes);
        self.release_written();
        more
    }

    fn release_written(&mut self) {
        let written = self.written;
        while let Some(in_flight) = self.in_flight.get_mut()
            && in_flight.enable_expected_until.is_none()
            && let Some(item) = in_flight
                .queue
                .pop_front_if(|item| !item.counted && !item.is_early && item.end <= written)
        {
            self.forget(&item);
        }
        self.catch_up();
    }

    /// The device has handled `h` stanzas.
    pub(super) fn acknowledge(&mut self, h: Counter) -> Result<(), HandledCountTooHigh> {
        let Some(counters) = &mut self.counters else {
            return Ok(());
        };
        let mut handled = counters.acknowledged.acknowledge(counters.sent, h)?;
        counters.acknowledged = h;
        counters.asked = false;
        // A device that acknowledges has read `<enabled/>`, and all that came before it.
        while let Some(in_flight) = self.in_flight.get_mut()
            && let Some(item) = in_flight.queue.pop_front_if(|item| handled > 0 || !item.counted)
        {
            handled -= u32::from(item.counted);
            self.forget(&item);
        }
        self.release_written();
        Ok(())
    }

    fn forget(&mut self, item: &Item) {
        self.released = item.delivery.seq;
        self.in_flight.make_mut().untold_bytes += item.delivery.stanza.size();
    }

    /// With nothing under way, everything that came is released, up to what waits.
    fn catch_up(&mut self) {
        if self.in_flight.queue.is_empty() {
            let waits = self.held().first();
            self.released = waits.map_or(self.received, |delivery| delivery.seq - 1);
        }
    }

    /// XEP-0352: whether deliveries may wait from now on.
    pub(super) fn set_inactive(&mut self, is_inactive: bool) {
        self.held.get_or_insert_default().is_inactive = is_inactive;
    }

    /// Whether deliveries may wait.
    pub(super) fn is_inactive(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_inactive)
    }

    /// The delivery waits. Says how many bytes there are now, and whether an older one is dropped.
    pub(super) fn hold(&mut self, delivery: Delivery) -> (usize, bool) {
        let held = self.held.get_or_insert_default();
        let dropped = held.hold(delivery);
        let bytes = held.bytes();
        if let Some(seq) = dropped {
            self.void(seq);
        }
        (bytes, dropped.is_some())
    }

    /// Nothing is written until the shard has confirmed what was dropped so far.
    pub(super) fn await_confirmation(&mut self) {
        self.held.get_or_insert_default().unconfirmed = Some(self.received);
    }

    /// Whether that is so.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.unconfirmed.is_some())
    }

    /// Whether deliveries wait for nothing but that confirmation.
    pub(super) fn is_due(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_due)
    }

    /// The delivery waits for that confirmation.
    pub(super) fn postpone(&mut self, delivery: Delivery) {
        let held = self.held.get_or_insert_default();
        held.push(delivery);
        held.is_due = true;
    }

    /// The shard knows what was dropped until this delivery came.
    pub(super) fn confirmed(&mut self, received: u64) {
        if let Some(held) = &mut self.held {
            held.unconfirmed.take_if(|last| *last <= received);
        }
        self.held
            .take_if(|held| !held.is_inactive && !held.is_due && held.unconfirmed.is_none());
    }

    /// Returns what has waited, to be written at once. While a drop is unconfirmed, that becomes due instead.
    pub(super) fn take_held(&mut self) -> Vec<Delivery> {
        let Some(held) = &mut self.held else { return Vec::new() };
        if held.unconfirmed.is_some() {
            held.is_due = true;
            return Vec::new();
        }
        let deliveries = held.take();
        self.held.take_if(|held| !held.is_inactive);
        deliveries
    }

    fn held(&self) -> &[Delivery] {
        self.held.as_ref().map_or(&[], |held| held.deliveries())
    }

    /// Whether the device is to be asked how far it is; it counts as asked from now on.
    pub(super) fn asks(&mut self) -> bool {
        let is_kept = || self.in_flight.queue.back().is_some_and(|item| item.is_early);
        match &mut self.counters {
            Some(counters) if !counters.asked && (counters.sent != counters.acknowledged || is_kept()) => {
                counters.asked = true;
                true
            }
            _ => false,
        }
    }

    /// What the device had acknowledged at `released`.
    pub(super) fn acknowledged(&self) -> u32 {
        self.counters.map_or(0, |counters| counters.acknowledged.0)
    }

    pub(super) fn received(&self) -> u64 {
        self.received
    }

    pub(super) fn released(&self) -> u64 {
        self.released
    }

    /// What is not released, oldest first.
    pub(super) fn unreleased(&self) -> Vec<Delivery> {
        let sent = self.in_flight.queue.iter().map(|item| &item.delivery);
        sent.chain(self.held()).cloned().collect()
    }

    /// Bytes released that the shard has not been told of.
    pub(super) fn untold_bytes(&self) -> usize {
        self.in_flight.untold_bytes
    }

    /// Whether the shard does not know how far deliveries have come.
    pub(super) fn has_news(&self) -> bool {
        self.reported_released != self.released
            || self.reported_received != self.received
            || !self.in_flight.voided.is_empty()
    }

    /// Whether all that was written is released, and the shard has been told.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.queue.is_empty() && !self.has_news() && !self.is_unconfirmed()
    }

    /// Whether a sender may be waiting to hear that its stanza has come here.
    pub(super) fn has_received_news(&self) -> bool {
        self.reported_received != self.received || !self.in_flight.voided.is_empty()
    }

    /// Whether [`Self::shrink`] would free anything.
    pub(super) fn can_shrink(&self) -> bool {
        self.in_flight.can_shrink()
    }

    /// Frees the buffers if nothing is in flight.
    pub(super) fn shrink(&mut self) {
        self.in_flight.shrink();
    }

    /// What the shard is told now.
    pub(super) fn tell(&mut self) -> Progress {
        (self.reported_received, self.reported_released) = (self.received, self.released);
        let voided = self.in_flight.get_mut().map(|in_flight| {
            (in_flight.untold_bytes, in_flight.is_awaited) = (0, false);
            std::mem::take(&mut in_flight.voided)
        });
        Progress {
            received: self.received,
            released: self.released,
            voided: voided.unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use heronry_broker_engine::link::{Addressee, Origin};
    use heronry_rows::Timestamp;
    use heronry_xmpp::stanza::{PresenceType, Stanza};
    use heronry_xmpp::xml::Element;

    fn presence(seq: u64, from: &str) -> Delivery {
        let stanza = Stanza::presence(PresenceType::Available, [])
            .with_from(from.parse::<heronry_xmpp::jid::Jid>().expect("an address"));
        Delivery {
            seq,
            origin: Origin::None,
            at: Timestamp(seq),
            stanza: Arc::new(stanza),
            to: Addressee::Named,
        }
    }

    fn iq(seq: u64) -> Delivery {
        let ping = Element::new("ping", "urn:xmpp:ping");
        Delivery {
            stanza: Arc::new(Stanza::iq(heronry_xmpp::stanza::IqType::Get, "1", Some(&ping))),
            ..presence(seq, "a@b")
        }
    }

    fn comes(outgoing: &mut Outgoing, delivery: Delivery, waits: bool) {
        assert!(outgoing.receive(delivery.seq));
        if waits {
            outgoing.hold(delivery);
        } else {
            for held in outgoing.take_held() {
                let end = held.seq;
                outgoing.sent(held, end);
            }
            let end = delivery.seq;
            outgoing.sent(delivery, end);
        }
    }

    fn order(deliveries: &[Delivery]) -> Vec<u64> {
        deliveries.iter().map(|delivery| delivery.seq).collect()
    }

    #[test]
    fn what_waits_is_not_released_and_what_was_dropped_is_voided() {
        let mut outgoing = Outgoing::after(0, None);
        comes(&mut outgoing, iq(1), false);
        outgoing.set_inactive(true);
        comes(&mut outgoing, presence(2, "a@b/c"), true);
        comes(&mut outgoing, presence(3, "a@b/d"), true);
        comes(&mut outgoing, presence(4, "a@b/c"), true);
        // Everything that was written is released; 2 was dropped for 4, and 3 waits.
        outgoing.written(1);
        assert_eq!((outgoing.received(), outgoing.released()), (4, 2));
        assert_eq!(order(&outgoing.unreleased()), [3, 4]);
        assert_eq!(outgoing.tell().voided, [2]);
        // What cannot wait comes after what did.
        comes(&mut outgoing, iq(5), false);
        assert_eq!(order(&outgoing.unreleased()), [3, 4, 5]);
        outgoing.written(5);
        assert_eq!(outgoing.released(), 5);
        assert!(outgoing.unreleased().is_empty());
        assert!(outgoing.is_inactive());
    }

    #[test]
    fn what_precedes_enabled_is_asked_for_and_released_by_the_first_acknowledgement() {
        let mut outgoing = Outgoing::after(0, None);
        comes(&mut outgoing, iq(1), false);
        outgoing.keep_written();
        outgoing.count_from_here();
        outgoing.written(100);
        assert_eq!((outgoing.released(), outgoing.asks()), (0, true));
        outgoing.acknowledge(Counter::ZERO).unwrap();
        assert_eq!((outgoing.released(), outgoing.asks()), (1, false));
    }

    #[test]
    fn what_is_written_before_an_expected_enable_is_released_only_if_none_comes() {
        for enables in [false, true] {
            let mut outgoing = Outgoing::after(0, None);
            outgoing.expect_enable(Duration::from_secs(1));
            comes(&mut outgoing, iq(1), false);
            outgoing.written(100);
            assert_eq!(outgoing.released(), 0);
            if enables {
                outgoing.keep_written();
            }
            outgoing.expect_no_enable();
            outgoing.written(101);
            assert_eq!(outgoing.released(), u64::from(!enables));
            outgoing.closed_by_device();
            assert_eq!(outgoing.released(), 1);
        }
    }

    #[test]
    fn nothing_sent_what_waits_first_is_where_release_ends() {
        let mut outgoing = Outgoing::after(7, None);
        outgoing.set_inactive(true);
        comes(&mut outgoing, presence(8, "a@b/c"), true);
        outgoing.written(100);
        assert_eq!(outgoing.released(), 7);
        comes(&mut outgoing, presence(9, "a@b/c"), true);
        assert_eq!(outgoing.released(), 8, "8 was dropped");
        outgoing.set_inactive(false);
        assert_eq!(order(&outgoing.take_held()), [9]);
        assert!(!outgoing.is_inactive());
    }

    #[test]
    fn a_device_acknowledges_what_it_was_sent_and_not_what_waits() {
        let mut outgoing = Outgoing::after(0, None);
        outgoing.count_from_here();
        comes(&mut outgoing, iq(1), false);
        outgoing.set_inactive(true);
        comes(&mut outgoing, presence(2, "a@b/c"), true);
        comes(&mut outgoing, presence(3, "a@b/c"), true);
        assert!(outgoing.acknowledge(Counter(2)).is_err(), "only one was sent");
        assert!(outgoing.acknowledge(Counter(1)).is_ok());
        assert_eq!((outgoing.released(), outgoing.acknowledged()), (2, 1));
        outgoing.set_inactive(false);
        for held in outgoing.take_held() {
            outgoing.sent(held, 3);
        }
        assert!(outgoing.acknowledge(Counter(2)).is_ok());
        assert_eq!((outgoing.released(), outgoing.acknowledged()), (3, 2));
    }
}
