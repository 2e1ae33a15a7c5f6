//! The state of one member: the records that it holds, and how it stands with each part.
//!
//! A member spreads its room over the parts that may have records. A part without any keeps the credit and offers
//! records when they come, so several parts together may offer more than there is room for. The rest is declined.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::Owner;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{ConsumerName, Credit, Handed, Offer, Outcome, Pull, RecordId, Settlement};

/// Bytes of the records that a member holds, one record more or less. Full: it gets no more.
const HELD_BYTES_MAX: u32 = 8 << 20;

/// The credit of one part at most.
const CREDIT_MAX: Credit = Credit {
    records: 256,
    bytes: 128 << 10,
};

/// Bytes of the credits that parts have not answered. This paces a backlog.
const ASKED_BYTES_MAX: u32 = 512 << 10;

/// Room is not spread more thinly than this, because each read has its cost.
const SHARE_MIN: u32 = 32;

/// How long a member waits for a part before it gives the room to others, or asks again.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);

/// Acknowledgements that are remembered for a part's next leader. Full: the oldest is forgotten.
const UNSAVED_MAX: usize = 16_384;

/// A member in its own shard.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) owner: Owner,
    /// The bare JID.
    pub(super) account: String,
    /// Its [rights](super::rights::reader) when it joined, or when it was last refused a record.
    pub(super) reader: String,
    pub(super) name: ConsumerName,
    /// The consumer's id; 0 while the first shard makes it.
    pub(super) consumer: u64,
    pub(super) ack_timeout: Duration,
    /// Since when its owner waits to hear that it has joined.
    pub(super) joining: Option<Duration>,
    /// How many more records its owner takes, and their bytes.
    pub(super) room: Credit,
    pub(super) fetch: Option<Fetch>,
    /// Whether a task will [tell the parts](Self::pulls).
    pub(super) is_touched: bool,
    parts: Vec<Source>,
    /// The part that is asked first.
    next: usize,
    held: BTreeMap<RecordId, Held>,
    held_bytes: u32,
    /// How many records it has taken.
    taken: u64,
    /// When it last asked for more time.
    extended: Duration,
}

/// A request for one batch.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) records: Vec<Handed>,
    pub(super) deadline: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    /// Its place in the order in which the member has taken records.
    serial: u64,
    bytes: u32,
    /// Its failed tries; `None` if a former leader has taken it.
    tries: Option<u32>,
}

/// A part, as a member sees it.
#[derive(Debug)]
struct Source {
    shard: ShardId,
    stage: Stage,
    untold: Vec<Settlement>,
    /// Acknowledged records that the part may not have written yet.
    unsaved: VecDeque<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// It may have records, and has no credit.
    #[default]
    Ready,
    /// It was sent this credit at that time, and the room is set aside until it answers.
    Asked(Credit, Duration),
    /// It has credit and no records.
    Waiting,
    /// A record was declined, and whether the part has been told to give up its credit. All that it offers until then
    /// is declined too, so no record overtakes another.
    Stopping(bool),
    /// It did not know the consumer at that time.
    Unknown(Duration),
}

impl Member {
    pub(super) fn new(owner: Owner, account: &str, reader: String, name: ConsumerName, now: Duration) -> Self {
        Self {
            owner,
            account: account.to_owned(),
            reader,
            name,
            consumer: 0,
            ack_timeout: Duration::ZERO,
            joining: Some(now),
            room: Credit::default(),
            fetch: None,
            is_touched: false,
            parts: Vec::new(),
            next: 0,
            held: BTreeMap::new(),
            held_bytes: 0,
            taken: 0,
            extended: now,
        }
    }

    pub(super) fn domain(&self) -> &str {
        self.account.split_once('@').map_or("", |(_, domain)| domain)
    }

    /// The parts that a shard has.
    pub(super) fn parts_in(&self, shard: ShardId) -> Vec<u32> {
        let parts = (0..).zip(&self.parts).filter(|(_, source)| source.shard == shard);
        parts.map(|(part, _)| part).collect()
    }

    /// Begins with a consumer that is new or has been moved, and the shards of the parts. Returns the records that it held.
    pub(super) fn begin(&mut self, consumer: u64, shards: impl Iterator<Item = ShardId>) -> Vec<RecordId> {
        (self.consumer, self.held_bytes) = (consumer, 0);
        let source = |shard| Source {
            shard,
            stage: Stage::default(),
            untold: Vec::new(),
            unsaved: VecDeque::new(),
        };
        self.parts = shards.map(source).collect();
        if let Some(fetch) = &mut self.fetch {
            self.room.records += std::mem::take(&mut fetch.records).len() as u32;
        }
        std::mem::take(&mut self.held).into_keys().collect()
    }

    /// Forgets the records that an offer withdraws. Returns those that it had.
    pub(super) fn withdraw(&mut self, part: u32, offer: &Offer) -> Vec<RecordId> {
        let mut withdrawn = Vec::from_iter(offer.withdrawn.iter().map(|&at| RecordId { at, part }));
        withdrawn.retain(|id| self.forget(*id).is_some());
        if let Some(fetch) = self.fetch.as_mut().filter(|_| !withdrawn.is_empty()) {
            fetch
                .records
                .retain(|handed| self.held.contains_key(&handed.record.id()));
        }
        withdrawn
    }

    /// Gives a record back that it has taken and that its owner does not get, and frees its room.
    pub(super) fn withhold(&mut self, handed: &Handed, outcome: Outcome) {
        self.room.records = self.room.records.saturating_add(1);
        self.room.bytes = self.room.bytes.saturating_add(handed.bytes());
        self.forget(handed.record.id());
        self.tell(handed.record.id(), outcome, "");
    }

    /// Takes a part's offer. Returns the records that there is room for.
    pub(super) fn take(&mut self, part: u32, offer: Offer, now: Duration) -> Vec<Handed> {
        let Some(source) = self.parts.get_mut(part as usize) else {
            return Vec::new();
        };
        while source.unsaved.pop_front_if(|at| *at <= offer.saved).is_some() {}
        let is_stopping = matches!(source.stage, Stage::Stopping(_));
        let (mut records, mut taken) = (offer.records, 0);
        let mut is_first = self.fetch.as_ref().is_none_or(|fetch| fetch.records.is_empty());
        while !is_stopping && records.get(taken).is_some_and(|next| self.make_room(next, is_first)) {
            (taken, is_first) = (taken + 1, false);
        }
        let declined = records.split_off(taken);
        for handed in &declined {
            self.tell(handed.record.id(), Outcome::Decline, "");
        }
        let stage = &mut self.parts[part as usize].stage;
        *stage = match *stage {
            _ if offer.is_unknown => Stage::Unknown(now),
            _ if offer.is_last => Stage::Ready,
            Stage::Asked(..) | Stage::Waiting if declined.is_empty() => Stage::Waiting,
            Stage::Asked(..) | Stage::Waiting => Stage::Stopping(false),
            other => other,
        };
        records
    }

    /// Holds a record if there is room. Only the first one of a fetch may be larger than what is left.
    fn make_room(&mut self, handed: &Handed, is_first: bool) -> bool {
        if handed.bytes() > self.room.bytes && !is_first {
            self.room.bytes = 0;
        }
        if self.free().is_used_up() {
            return false;
        }
        self.room.take(handed.bytes());
        self.hold(handed.record.id(), handed.bytes(), Some(handed.tries));
        true
    }

    fn free(&self) -> Credit {
        let bytes = self.room.bytes.min(HELD_BYTES_MAX.saturating_sub(self.held_bytes));
        Credit { bytes, ..self.room }
    }

    /// Notes that it has a record, later than all others.
    pub(super) fn hold(&mut self, id: RecordId, bytes: u32, tries: Option<u32>) {
        self.forget(id);
        self.taken += 1;
        let serial = self.taken;
        self.held.insert(id, Held { serial, bytes, tries });
        self.held_bytes = self.held_bytes.saturating_add(bytes);
    }

    /// How many tries of a record had failed when it took that.
    pub(super) fn tries_of(&self, id: RecordId) -> Option<u32> {
        self.held.get(&id)?.tries
    }

    /// Notes that it has a record no more. Returns when it was taken, if it was held.
    fn forget(&mut self, id: RecordId) -> Option<u64> {
        let held = self.held.remove(&id)?;
        self.held_bytes = self.held_bytes.saturating_sub(held.bytes);
        Some(held.serial)
    }

    /// Notes the outcome of a record for its part.
    pub(super) fn settle(&mut self, id: RecordId, outcome: Outcome, reason: &str, now: Duration) {
        self.tell(id, outcome, reason);
        if outcome != Outcome::Progress {
            self.finish(id, now);
        }
        if let (Outcome::Acknowledge, Some(source)) = (outcome, self.parts.get_mut(id.part as usize)) {
            if source.unsaved.len() >= UNSAVED_MAX {
                source.unsaved.pop_front();
            }
            source.unsaved.push_back(id.at);
        }
    }

    /// Its owner is through with a record. Those that came later may have waited for that at the owner, so their
    /// time-out begins again.
    pub(super) fn finish(&mut self, id: RecordId, now: Duration) {
        if let Some(serial) = self.forget(id)
            && now.saturating_sub(self.extended) >= self.ack_timeout / 8
        {
            self.extended = now;
            self.tell_held(Outcome::Progress, |_, held| held.serial > serial);
        }
    }

    /// Its client has crashed, so its oldest record, which may be the cause, has failed a try.
    pub(super) fn blame_oldest(&mut self) {
        let oldest = self.held.iter().min_by_key(|(_, held)| held.serial);
        if let Some(id) = oldest.map(|(id, _)| *id) {
            self.tell(id, Outcome::Release, "its member lost the connection");
        }
    }

    /// A part has a new leader, which is told what the member has and has acknowledged.
    pub(super) fn repeat(&mut self, part: u32) {
        let source = &mut self.parts[part as usize];
        source.stage = Stage::Ready;
        source.untold.push(Settlement {
            outcome: Outcome::Acknowledge.into(),
            records: source.unsaved.iter().copied().collect(),
            ..Settlement::default()
        });
        self.tell_held(Outcome::Progress, |id, _| id.part == part);
    }

    fn tell_held(&mut self, outcome: Outcome, is_meant: impl Fn(RecordId, Held) -> bool) {
        let meant = self.held.iter().filter(|(id, held)| is_meant(**id, **held));
        for id in Vec::from_iter(meant.map(|(id, _)| *id)) {
            self.tell(id, outcome, "");
        }
    }

    fn tell(&mut self, id: RecordId, outcome: Outcome, reason: &str) {
        let Some(source) = self.parts.get_mut(id.part as usize) else {
            return;
        };
        match source.untold.last_mut() {
            Some(last) if last.outcome() == outcome && last.reason == reason => last.records.push(id.at),
            _ => source.untold.push(Settlement {
                outcome: outcome.into(),
                records: vec![id.at],
                reason: reason.to_owned(),
                tries: Vec::new(),
            }),
        }
    }

    /// What the parts are to be told now. Those that are not led get no credit.
    pub(super) fn pulls(&mut self, is_led: impl Fn(ShardId) -> bool, now: Duration) -> Vec<((u32, ShardId), Pull)> {
        let (mut free, mut ready, mut pulls) = (self.free(), 0, Vec::new());
        free.bytes = free.bytes.min(ASKED_BYTES_MAX);
        for source in &mut self.parts {
            match source.stage {
                Stage::Asked(_, since) if now >= since + PATIENCE => source.stage = Stage::Waiting,
                Stage::Asked(credit, _) => free = without(free, credit),
                Stage::Unknown(since) if now >= since + PATIENCE => source.stage = Stage::Ready,
                _ => {}
            }
            ready += u32::from(source.stage == Stage::Ready);
        }
        let share = free.records.div_ceil(ready.max(1)).clamp(SHARE_MIN, CREDIT_MAX.records);
        for index in (self.next..self.parts.len()).chain(0..self.next.min(self.parts.len())) {
            let (source, mut pull) = (&mut self.parts[index], Pull::default());
            match source.stage {
                Stage::Ready if !free.is_used_up() && is_led(source.shard) => {
                    let credit = Credit {
                        records: share.min(free.records),
                        bytes: CREDIT_MAX.bytes.min(free.bytes),
                    };
                    (source.stage, pull.credit) = (Stage::Asked(credit, now), Some(credit));
                    (free, self.next) = (without(free, credit), index + 1);
                }
                Stage::Stopping(false) => {
                    (source.stage, pull.credit) = (Stage::Stopping(true), Some(Credit::default()));
                }
                _ if source.untold.is_empty() || !is_led(source.shard) => continue,
                _ => {}
            }
            // A shard that is not known to lead would drop the outcomes. It gets them with the repeat.
            if is_led(source.shard) {
                pull.settled = std::mem::take(&mut source.untold);
            }
            pulls.push(((index as u32, source.shard), pull));
        }
        pulls
    }

    /// What each part is told when it leaves.
    pub(super) fn farewells(self) -> impl Iterator<Item = ((u32, ShardId), Pull)> {
        (0..).zip(self.parts).map(|(part, source)| {
            let pull = Pull {
                settled: source.untold,
                leaves: true,
                ..Pull::default()
            };
            ((part, source.shard), pull)
        })
    }

    /// Whether a part is about to answer.
    pub(super) fn awaits_answer(&self) -> bool {
        let is_awaited = |source: &Source| matches!(source.stage, Stage::Asked(..) | Stage::Stopping(_));
        self.parts.iter().any(is_awaited)
    }

    /// Whether time alone can change what it does.
    pub(super) fn needs_ticks(&self) -> bool {
        let is_timed = |source: &Source| matches!(source.stage, Stage::Asked(..) | Stage::Unknown(_));
        self.joining.is_some() || self.fetch.is_some() || self.parts.iter().any(is_timed)
    }
}

fn without(free: Credit, used: Credit) -> Credit {
    Credit {
        records: free.records.saturating_sub(used.records),
        bytes: free.bytes.saturating_sub(used.bytes),
    }
}
