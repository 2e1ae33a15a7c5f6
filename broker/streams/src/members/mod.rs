//! Members of consumers, in the shards of their sessions. All protocols use this interface.
//!
//! A protocol [joins](StreamsService::join), says how many records an MQTT client [wants](StreamsService::want) or
//! [fetches](StreamsService::fetch) a batch for a session, [settles](StreamsService::settle) them, and
//! [leaves](StreamsService::leave), at the latest when its session ends. None of these calls back: what follows comes
//! later as [`News`]. A member lives in memory, so in a new term the protocol joins again, and says what its client
//! [still has](StreamsService::adopt).
//!
//! `member` is the state of one, `traffic` exchanges its messages with the parts, `rights` decides what it may have,
//! and `settling` has the settlements that are answered.

mod member;
pub(super) mod rights;
mod settling;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::StreamsService;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::SessionId;
use heronry_broker_engine::link::streams::{ConsumerName, Credit, MemberBody, Outcome, RecordId, Refusal};
use heronry_broker_engine::policy::Subject;
use member::{Fetch, Member};

pub(crate) use settling::Settle;

/// The members of a shard.
#[derive(Debug, Default)]
pub struct Members {
    all: BTreeMap<MemberId, Member>,
    /// Those that ticks look at.
    timed: BTreeSet<MemberId>,
    settling: BTreeMap<u64, settling::Settling>,
    /// How often a catalog has changed in this term.
    pub changes: u64,
}

/// A member, by a stamp of its shard.
pub type MemberId = u64;

/// What a member belongs to, and where its news go.
#[derive(Clone, Debug)]
pub enum Owner {
    /// A session of the engine.
    Session(SessionId),
    /// The MQTT client with this full JID, which gets [`Effect::Member`](heronry_broker_engine::engine::Effect::Member).
    Client(std::sync::Arc<str>),
}

/// What a session hears about one of its members, or about a settlement, by [`StreamsService::session_hears`].
pub(crate) enum News<'a> {
    /// The member is no more: its consumer or its right is gone, or the consumer could not be made.
    Ended(Refusal),
    /// The answer to a [fetch](StreamsService::fetch): records that the session may read.
    Fetched(Vec<rights::Screened<'a>>),
    /// These records are the member's no more: they have timed out, the consumer was moved, or another has settled them.
    Withdrawn(Vec<RecordId>),
    /// A [settlement](StreamsService::settle_durably) is committed; `false` if a part has not answered in time.
    Settled(bool),
}

/// What becomes of the records of a member that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parting {
    /// Other members get them at once.
    Returns,
    /// Likewise, but its client has vanished without a goodbye, so the oldest of them has failed a try.
    Crashed,
}

impl StreamsService<'_> {
    /// Adds a member to a consumer of the subject's domain. A consumer that does not exist is made, and belongs to the
    /// subject's account. The member has no room yet.
    ///
    /// # Errors
    /// There is no such stream, the name is not valid, or the subject may not use the consumer.
    pub fn join(
        &mut self,
        owner: Owner,
        subject: &Subject<'_>,
        name: ConsumerName,
        io: &mut Io<'_>,
    ) -> Result<MemberId, Refusal> {
        rights::admit(self.engine, subject, &name, io)?;
        let id = self.engine.stamp(io).0;
        let reader = rights::reader(self.engine, subject);
        let member = Member::new(owner, subject.account, reader, name, io.elapsed);
        self.streams.members.all.insert(id, member);
        self.follow_catalog(id)?;
        self.have_made(id);
        self.touch(id);
        Ok(id)
    }

    /// Sets how many more records the member of an MQTT client takes. Each record that it is given counts this down.
    pub fn want(&mut self, id: MemberId, records: u32) {
        let bytes = u32::MAX;
        if let Some(member) = self.streams.members.all.get_mut(&id) {
            member.room = Credit { records, bytes };
            self.touch(id);
        }
    }

    /// Asks for one batch within `room`, which only a first record may exceed. [`News::Fetched`] has what the parts have
    /// now, or else what comes first within `wait`, or nothing. It replaces a fetch that is not answered, and keeps what
    /// that one has found.
    pub(crate) fn fetch(&mut self, id: MemberId, mut room: Credit, wait: Duration, io: &Io<'_>) {
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return;
        };
        let records = member.fetch.take().map(|fetch| fetch.records).unwrap_or_default();
        for handed in &records {
            room.take(handed.bytes());
        }
        let deadline = io.elapsed + wait;
        (member.room, member.fetch) = (room, Some(Fetch { records, deadline }));
        self.touch(id);
    }

    /// Says what has become of a member's records. The parts write that later, so after a crash some may come again.
    /// `reason` is a sentence for their dead letters.
    pub fn settle(&mut self, id: MemberId, records: &[RecordId], outcome: Outcome, reason: &str, io: &Io<'_>) {
        if let Some(member) = self.streams.members.all.get_mut(&id) {
            for record in records {
                member.settle(*record, outcome, reason, io.elapsed);
            }
            self.touch(id);
        }
    }

    /// Gives a member that has just joined the records that its client got from a former leader of this shard, in that
    /// order. Records that are not claimed within a second of the term's beginning go to other members.
    pub fn adopt(&mut self, id: MemberId, records: &[RecordId], io: &Io<'_>) {
        if let Some(member) = self.streams.members.all.get_mut(&id) {
            for record in records {
                member.hold(*record, 0, None);
            }
            self.settle(id, records, Outcome::Progress, "", io);
        }
    }

    /// Ends a member, which has no more news.
    pub fn leave(&mut self, id: MemberId, parting: Parting) {
        let Some(mut member) = self.streams.members.all.remove(&id) else {
            return;
        };
        for handed in member.fetch.take().into_iter().flat_map(|fetch| fetch.records) {
            member.withhold(&handed, Outcome::Decline);
        }
        if parting == Parting::Crashed {
            member.blame_oldest();
        }
        let consumer = member.consumer;
        for (part, pull) in member.farewells() {
            self.tell_part(id, consumer, part, MemberBody::Pull(pull));
        }
    }
}

impl Members {
    /// The [id](heronry_broker_engine::link::streams::Consumer::id) of a member's consumer, once that exists.
    pub fn consumer_of(&self, id: MemberId) -> Option<u64> {
        let member = self.all.get(&id)?;
        (member.consumer != 0).then_some(member.consumer)
    }
}
