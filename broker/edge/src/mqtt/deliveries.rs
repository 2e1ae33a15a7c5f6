//! Deliveries with QoS 1 and 2 that the client has not completed (§4.3). The shard bounds their number.
//!
//! A new leader delivers again what it has not heard to be complete. That is answered from here, so the client sees no
//! packet twice. A delivery with a row is recognized by its sequence number, one without by its [`Origin`].

use std::collections::VecDeque;

use super::records::Records;
use heronry_broker_engine::link::mqtt::{Delivery, Origin, queue};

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
    Write(Delivery),
    /// The shard has missed the client's PUBREC.
    RepeatReceived,
    Nothing,
}

/// The deliveries of one connection. While there are none it holds only the last origins.
#[derive(Default)]
pub(super) struct Deliveries {
    /// The highest sequence number of a row that has come.
    pub(super) last_seq: u64,
    open: Option<Box<Open>>,
    origins: Option<Box<Origins>>,
}

/// The last origin from each shard: of deliveries with QoS 0, and of the others, which they may overtake.
#[derive(Default)]
struct Origins([Vec<Origin>; 2]);

#[derive(Default)]
struct Open {
    in_flight: VecDeque<InFlight>,
    /// Sequence numbers that the shard is still to be told of.
    completed: Vec<u64>,
    /// New deliveries that wait until no orphan is in flight. Their leader does not know the packet identifiers of
    /// those, nor that they take room in the client's window.
    held: VecDeque<Delivery>,
    /// Set once the client has been sent a record of a consumer.
    records: Option<Box<Records>>,
}

struct InFlight {
    seq: u64,
    origin: Option<Origin>,
    id: u16,
    awaits: Awaits,
    keeper: Keeper,
}

/// Where the shard has a delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keeper {
    Row,
    /// In a row that a new leader has yet to deliver again.
    FormerRow,
    Memory,
    /// It was in the memory of a former leader.
    Orphan,
}

impl Awaits {
    /// What follows the packet of a delivery; `None` with QoS 0.
    pub(super) fn after(delivery: &Delivery) -> Option<Self> {
        match delivery.message.as_ref().map(|message| message.qos) {
            Some(0) => None,
            Some(1) => Some(Self::PubAck),
            Some(_) => Some(Self::PubRec),
            None => Some(Self::PubComp),
        }
    }
}

impl Open {
    fn has_orphans(&self) -> bool {
        self.in_flight.iter().any(|known| known.keeper == Keeper::Orphan)
    }

    /// Whether a new delivery has to wait: for orphans, or for a record that has its packet identifier.
    fn holds_back(&self, delivery: &Delivery) -> bool {
        self.has_orphans() || self.records.as_ref().is_some_and(|it| it.has(delivery.id as u16))
    }
}

impl Deliveries {
    /// Takes a delivery of the shard.
    pub(super) fn offer(&mut self, delivery: Delivery) -> Verdict {
        let Some(awaits) = Awaits::after(&delivery) else {
            return match self.is_new(delivery.origin, false) {
                true => Verdict::Write(delivery),
                false => Verdict::Nothing,
            };
        };
        let (open, seq) = (self.open.get_or_insert_default(), delivery.seq);
        if !delivery.has_no_row {
            let is_same = |known: &&mut InFlight| {
                (known.seq, u32::from(known.id)) == (seq, delivery.id)
                    && (matches!(known.keeper, Keeper::Row | Keeper::FormerRow) || known.origin == delivery.origin)
            };
            if let Some(known) = open.in_flight.iter_mut().find(is_same) {
                known.keeper = Keeper::Row;
                return match (known.awaits, awaits) {
                    (Awaits::Release, Awaits::PubComp) => {
                        known.awaits = awaits;
                        Verdict::Write(delivery)
                    }
                    (Awaits::Release, _) => Verdict::RepeatReceived,
                    _ => Verdict::Nothing,
                };
            }
            if seq <= self.last_seq {
                open.completed.push(seq);
                return Verdict::Nothing;
            }
        }
        if !open.held.is_empty() || open.holds_back(&delivery) {
            open.held.push_back(delivery);
            return Verdict::Nothing;
        }
        self.begin(delivery, awaits)
    }

    fn begin(&mut self, delivery: Delivery, awaits: Awaits) -> Verdict {
        let Delivery {
            seq,
            origin,
            has_no_row,
            ..
        } = delivery;
        let is_new = self.is_new(origin, true);
        if !has_no_row {
            self.last_seq = seq;
        }
        let open = self.open.get_or_insert_default();
        if !is_new {
            open.completed.push(seq);
            return Verdict::Nothing;
        }
        let (id, keeper) = (
            delivery.id as u16,
            if has_no_row { Keeper::Memory } else { Keeper::Row },
        );
        open.in_flight.push_back(InFlight {
            seq,
            origin,
            id,
            awaits,
            keeper,
        });
        Verdict::Write(delivery)
    }

    /// Notes the origin of a delivery, and returns whether none has come from it before.
    fn is_new(&mut self, origin: Option<Origin>, is_acknowledged: bool) -> bool {
        let Some(origin) = origin else { return true };
        let lasts = &mut self.origins.get_or_insert_default().0[usize::from(is_acknowledged)];
        match lasts.binary_search_by_key(&origin.shard, |last| last.shard) {
            Ok(at) if origin.number <= lasts[at].number => return false,
            Ok(at) => lasts[at] = origin,
            Err(at) => {
                lasts.reserve_exact(1);
                lasts.insert(at, origin);
            }
        }
        true
    }

    /// Whether none is open, and the client has been sent no record.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_none()
    }

    /// The records of consumers, if the client has been sent any.
    pub(super) fn records(&mut self) -> Option<&mut Records> {
        self.open.as_mut()?.records.as_deref_mut()
    }

    /// As [`Self::records`], for a client that is about to be sent some.
    pub(super) fn begin_records(&mut self) -> &mut Records {
        self.open.get_or_insert_default().records.get_or_insert_default()
    }

    /// Whether records have to wait: for orphans, or for a delivery of an older version with one of their identifiers.
    pub(super) fn holds_back_records(&self, batch: &queue::Records) -> bool {
        let is_in_way = |known: &InFlight| batch.packet_ids.contains(&known.id.into());
        let open = self.open.as_deref();
        open.is_some_and(|open| open.has_orphans() || open.in_flight.iter().any(is_in_way))
    }

    /// The first packet identifier after this one that is not in flight.
    pub(super) fn free_id_after(&self, last: u16) -> u16 {
        let is_used = |open: &Open, id| {
            open.in_flight.iter().any(|known| known.id == id) || open.records.as_ref().is_some_and(|it| it.has(id))
        };
        let mut ids = (last..u16::MAX).chain(0..last).map(|before| before + 1);
        // The shard keeps within the client's Receive Maximum, so there is one.
        ids.find(|id| !self.open.as_deref().is_some_and(|open| is_used(open, *id)))
            .unwrap_or(1)
    }

    /// The shard has a new leader.
    pub(super) fn leader_changed(&mut self) {
        let Some(open) = &mut self.open else { return };
        // That leader delivers them again, and may have given the sequence numbers to others.
        (open.held, open.completed) = Default::default();
        for known in &mut open.in_flight {
            known.keeper = match known.keeper {
                Keeper::Row | Keeper::FormerRow => Keeper::FormerRow,
                Keeper::Memory | Keeper::Orphan => Keeper::Orphan,
            };
        }
    }

    /// The deliveries that were held back, once they may be offered again.
    pub(super) fn take_held(&mut self) -> VecDeque<Delivery> {
        let open = self
            .open
            .as_mut()
            .filter(|open| open.held.front().is_some_and(|first| !open.holds_back(first)));
        open.map(|open| std::mem::take(&mut open.held)).unwrap_or_default()
    }

    /// PUBREC has come. Returns the sequence number of its delivery, if the shard is to hear that now.
    ///
    /// A new leader hears it when it has delivered the row again, and so after the earlier ones that it has missed. PUBRELs
    /// must keep their order (§4.6), because some clients hand a message to their application only then.
    ///
    /// One for an unknown identifier is ignored: it may be of the former connection, and a PUBREL ahead of the repeated
    /// PUBLISH would make the client take the message twice.
    pub(super) fn received(&mut self, id: u16) -> Option<u64> {
        let mut in_flight = self.open.as_mut()?.in_flight.iter_mut();
        let known = in_flight.find(|known| (known.id, known.awaits) == (id, Awaits::PubRec))?;
        known.awaits = Awaits::Release;
        (known.keeper != Keeper::FormerRow).then_some(known.seq)
    }

    /// Ends the delivery with this identifier, if it waits for `awaited`.
    pub(super) fn complete(&mut self, id: u16, awaited: Awaits) {
        if let Some(open) = &mut self.open
            && let Some(at) = open
                .in_flight
                .iter()
                .position(|known| (known.id, known.awaits) == (id, awaited))
        {
            let known = open.in_flight.remove(at).filter(|known| known.keeper != Keeper::Orphan);
            open.completed.extend(known.map(|known| known.seq));
        }
    }

    /// The deliveries that were completed since the last call, if any.
    pub(super) fn take_completed(&mut self) -> Option<Vec<u64>> {
        let completed = std::mem::take(&mut self.open.as_mut()?.completed);
        self.open
            .take_if(|open| open.in_flight.is_empty() && open.held.is_empty() && open.records.is_none());
        (!completed.is_empty()).then_some(completed)
    }
}
