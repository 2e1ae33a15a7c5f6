//! Deliveries of one session: numbered here and kept until the edge releases them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::row::is_waiting;
use crate::engine::rights::SessionPermit;
use crate::lazy_box::{Idle, LazyBox};
use crate::link::{Addressee, Delivery, FrameId, Origin, Serial, SessionId, ShardId, shared};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::stanza::Stanza;

/// The deliveries that were given to the edge and are not yet released.
#[derive(Debug, Default)]
pub struct Outbound {
    last: u64,
    /// The last delivery that the edge has confirmed.
    received: u64,
    released: u64,
    /// The delivery after which XEP-0198 counts.
    base: u64,
    /// XEP-0198: how many counted deliveries lie at or below `released`, modulo 2^32.
    acknowledged: u32,
    unreleased: LazyBox<Unreleased>,
}

/// The deliveries in flight. An idle session does not allocate this.
#[derive(Debug, Default)]
struct Unreleased {
    queue: VecDeque<Queued>,
    /// The size of the stanzas in the queue.
    bytes: usize,
}

impl Unreleased {
    fn push(&mut self, queued: Queued) {
        self.bytes += queued.delivery.stanza.size();
        self.queue.push_back(queued);
    }

    /// Takes the oldest, if its number is at most `seq`.
    fn pop_through(&mut self, seq: u64) -> Option<Queued> {
        let queued = self.queue.pop_front_if(|queued| queued.delivery.seq <= seq)?;
        self.bytes -= queued.delivery.stanza.size();
        Some(queued)
    }
}

impl Idle for Unreleased {
    const IDLE: &'static Self = &Self {
        queue: VecDeque::new(),
        bytes: 0,
    };

    fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }
}

/// A stanza for a session.
#[derive(Clone, Debug)]
pub struct Item {
    /// Where it has come from, by which a repeat is recognized.
    pub origin: Origin,
    /// When it was accepted: no two stanzas of a shard share one.
    pub at: Timestamp,
    /// What the device gets.
    pub stanza: Arc<Stanza>,
}

impl Item {
    /// The item of a delivery, addressed to that device.
    pub(crate) fn of(delivery: &Delivery, device: &FullJid) -> Self {
        Self {
            origin: delivery.origin,
            at: delivery.at,
            stanza: delivery.addressed(device),
        }
    }
}

/// A delivery under way.
#[derive(Clone, Debug)]
pub struct Queued {
    pub(crate) delivery: Delivery,
    /// The row it was read from or is kept in, to be removed once released.
    pub(crate) row: Option<Key>,
    /// The receipt to answer when the edge has the delivery.
    pub(crate) receipt: Option<Receipt>,
    /// The edge dropped it as a repeat: the device never saw it.
    pub(crate) voided: bool,
}

impl Queued {
    /// Whether a device sent the stanza and no row holds it. Once it is acknowledged to its sender, its only copies are
    /// here and at the edge.
    pub(crate) fn is_safe_without_row(&self) -> bool {
        self.row.is_none() && !self.voided && matches!(self.delivery.origin, Origin::Frame { .. })
    }
}

/// The frame of a sender that waits until a delivery is safe.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    /// The shard of the sender.
    pub shard: ShardId,
    /// The sender's session.
    pub session: SessionId,
    /// Its frame.
    pub frame: u64,
}

impl Receipt {
    /// The frame that it acknowledges, of a sender whose frames are settled up to `settled`.
    pub(crate) fn frame_id(self, settled: u64) -> FrameId {
        let Self { session, frame, .. } = self;
        FrameId {
            session,
            frame,
            settled,
        }
    }
}

impl Outbound {
    /// A session whose deliveries up to `released` are done, of which the device counts `acknowledged`.
    pub(crate) fn after(released: u64, base: u64, acknowledged: u32) -> Self {
        Self {
            last: released,
            received: released,
            released,
            base,
            acknowledged,
            unreleased: LazyBox::default(),
        }
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    pub(crate) fn released(&self) -> u64 {
        self.released
    }

    pub(crate) fn acknowledged(&self) -> u32 {
        self.acknowledged
    }

    /// When the oldest stanza under way was accepted.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.unreleased.queue.front().map(|queued| queued.delivery.at)
    }

    /// Bytes under way, which the credit bounds.
    pub fn bytes(&self) -> usize {
        self.unreleased.bytes
    }

    /// XEP-0198: deliveries from the next one on count.
    pub(crate) fn count_from_here(&mut self) {
        self.base = self.last;
        self.acknowledged = 0;
    }

    /// Numbers a stanza and keeps it until it is released.
    pub(crate) fn push(
        &mut self,
        _: &SessionPermit<'_>,
        item: Item,
        row: Option<Key>,
        receipt: Option<Receipt>,
    ) -> Delivery {
        let Item { origin, at, stanza } = item;
        let delivery = Delivery {
            seq: self.last + 1,
            origin,
            at,
            stanza,
            to: Addressee::Named,
        };
        self.keep(delivery.clone(), row, receipt);
        delivery
    }

    /// Numbers a stanza that many sessions share, and keeps it until it is released. Returns its number.
    pub fn push_shared(
        &mut self,
        _: &SessionPermit<'_>,
        stanza: &Arc<Stanza>,
        stamp: u64,
        serial: Option<Serial>,
        to: Addressee,
    ) -> u64 {
        let seq = self.last + 1;
        self.keep(shared(stanza, stamp, serial, seq, to), None, None);
        seq
    }

    /// Attaches a receipt to the last delivery, if that was accepted at `since` or later and has none. Returns whether
    /// it was attached.
    pub(crate) fn add_receipt_to_last(&mut self, since: Timestamp, receipt: Receipt) -> bool {
        let last = self.queued_mut().next_back();
        let last = last.filter(|last| last.delivery.at >= since && last.receipt.is_none());
        last.map(|last| last.receipt = Some(receipt)).is_some()
    }

    fn keep(&mut self, delivery: Delivery, row: Option<Key>, receipt: Option<Receipt>) {
        self.last = delivery.seq;
        self.unreleased.make_mut().push(Queued {
            delivery,
            row,
            receipt,
            voided: false,
        });
    }

    /// Restores a delivery that its edge still holds. Gaps in the numbers are deliveries that were dropped as repeats.
    pub(crate) fn restore(&mut self, delivery: Delivery) {
        self.last = self.last.max(delivery.seq);
        self.unreleased.make_mut().push(Queued {
            delivery,
            row: None,
            receipt: None,
            voided: false,
        });
    }

    /// Notes that the edge has received the deliveries up to `received`.
    pub(crate) fn resume_after(&mut self, received: u64) {
        self.last = self.last.max(received);
        self.received = self.received.max(received);
    }

    /// A delivery under way of that origin, and whether its edge has it.
    pub fn find(&mut self, origin: Origin) -> Option<(&mut Queued, bool)> {
        let received = self.received;
        let queued = self.queued_mut().find(|queued| queued.delivery.origin == origin)?;
        let there = queued.delivery.seq <= received;
        Some((queued, there))
    }

    /// Whether a stanza repeats a delivery in flight that the edge or a row holds too.
    pub(super) fn is_repeat(&self, origin: Origin) -> bool {
        let is_safe = |queued: &Queued| queued.delivery.seq <= self.received || queued.row.is_some();
        let mut queue = self.unreleased.queue.iter();
        queue.any(|queued| origin.repeats(queued.delivery.origin) && is_safe(queued))
    }

    /// The origins of the deliveries in flight.
    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.unreleased.queue.iter().map(|queued| queued.delivery.origin)
    }

    /// Messages under way, as the device gets them, and when each was accepted.
    pub(crate) fn unconfirmed<'s>(&'s self, device: &'s FullJid) -> impl Iterator<Item = (Timestamp, Arc<Stanza>)> {
        let messages = self.unreleased.queue.iter().filter(|queued| !queued.voided);
        let messages = messages.filter(|queued| queued.delivery.stanza.kind.is_message());
        messages.map(|queued| (queued.delivery.at, queued.delivery.addressed(device)))
    }

    /// Whether a delivery in flight had waited in a row that still has its original key.
    pub(crate) fn has_waited(&self) -> bool {
        let waited = |queued: &Queued| queued.row.as_ref().is_some_and(is_waiting);
        self.unreleased.queue.iter().any(waited)
    }

    /// Whether any delivery in flight also has a row.
    pub(crate) fn has_rows(&self) -> bool {
        self.unreleased.queue.iter().any(|queued| queued.row.is_some())
    }

    /// Whether a sender waits for a delivery that has no row.
    pub(crate) fn has_waiting_sender(&self) -> bool {
        let mut queue = self.unreleased.queue.iter();
        queue.any(|queued| queued.receipt.is_some() && queued.is_safe_without_row())
    }

    /// The deliveries that the device has not confirmed, except voided ones.
    pub(crate) fn unreleased(&self) -> impl Iterator<Item = &Queued> {
        self.unreleased.queue.iter().filter(|queued| !queued.voided)
    }

    /// The deliveries that the edge has not confirmed.
    pub(crate) fn unreceived(&self) -> impl Iterator<Item = &Queued> {
        let queue = &self.unreleased.queue;
        queue.range(queue.partition_point(|queued| queued.delivery.seq <= self.received)..)
    }

    /// The deliveries in flight that have no row.
    pub(crate) fn without_rows(&mut self) -> impl Iterator<Item = &mut Queued> {
        self.queued_mut()
            .filter(|queued| !queued.voided && queued.row.is_none())
    }

    /// Sets the row of each delivery in flight, if it has one.
    pub(crate) fn find_rows(&mut self, mut row_of: impl FnMut(&Delivery) -> Option<Key>) {
        for queued in self.queued_mut() {
            queued.row = row_of(&queued.delivery);
        }
    }

    /// The edge dropped this delivery as a repeat: it will not count.
    pub(crate) fn void(&mut self, seq: u64) {
        if let Some(queued) = self.numbered(seq) {
            queued.voided = true;
        }
    }

    /// The delivery in flight with that number.
    pub(crate) fn numbered(&mut self, seq: u64) -> Option<&mut Queued> {
        let queue = &mut self.unreleased.get_mut()?.queue;
        let position = queue.binary_search_by_key(&seq, |queued| queued.delivery.seq).ok()?;
        queue.get_mut(position)
    }

    /// Whether a row is under way already: it is then removed when that delivery is released.
    pub(crate) fn is_under_way(&mut self, row: &Key, origin: Origin) -> bool {
        let same = |queued: &&mut Queued| match &queued.row {
            Some(existing) => existing == row,
            None => queued.delivery.origin == origin,
        };
        self.queued_mut()
            .find(same)
            .map(|queued| queued.row = Some(row.clone()))
            .is_some()
    }

    /// Takes the receipts of the deliveries up to `received`.
    pub(crate) fn received(&mut self, received: u64) -> Vec<Receipt> {
        self.received = self.received.max(received.min(self.last));
        let count = self
            .unreleased
            .queue
            .partition_point(|queued| queued.delivery.seq <= received);
        self.queued_mut()
            .take(count)
            .filter_map(|queued| queued.receipt.take())
            .collect()
    }

    /// Forgets deliveries up to `released` and returns them.
    pub(crate) fn release(&mut self, released: u64) -> Vec<Queued> {
        let mut done = Vec::new();
        while let Some(unreleased) = self.unreleased.get_mut()
            && let Some(queued) = unreleased.pop_through(released)
        {
            self.forget(&queued);
            done.push(queued);
        }
        self.released = self.released.max(released.min(self.last));
        self.unreleased.shrink();
        done
    }

    /// Takes everything that is not released, oldest first.
    pub(crate) fn take(&mut self) -> Vec<Queued> {
        let unreleased = self.unreleased.get_mut().map(std::mem::take);
        self.unreleased.shrink();
        unreleased.unwrap_or_default().queue.into()
    }

    fn queued_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Queued> {
        self.unreleased
            .get_mut()
            .into_iter()
            .flat_map(|unreleased| &mut unreleased.queue)
    }

    fn counts(&self, queued: &Queued) -> bool {
        queued.delivery.seq > self.base && !queued.voided
    }

    fn forget(&mut self, queued: &Queued) {
        self.released = queued.delivery.seq;
        if self.counts(queued) {
            self.acknowledged = self.acknowledged.wrapping_add(1);
        }
    }
}
