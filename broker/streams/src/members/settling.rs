//! Settlements that are answered once the parts have committed them. They need no member, so any session of an account
//! can settle what another has fetched.

use std::collections::BTreeMap;
use std::time::Duration;

use super::rights::{admit, no_consumer};
use super::{MemberId, News};
use crate::{StreamsService, Task};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::streams::{ConsumerName, MemberBody, Outcome, RecordId, Refusal, Settlement};
use heronry_broker_engine::link::{SessionId, ShardId};
use heronry_broker_engine::policy::Subject;

/// A settlement that some parts have not answered. The frames that sessions may have open bound their number.
#[derive(Debug)]
pub(super) struct Settling {
    session: SessionId,
    consumer: u64,
    open: BTreeMap<u32, (ShardId, Settlement)>,
    since: Duration,
}

/// A session's word about some records of a consumer.
pub(crate) struct Settle<'a> {
    pub(crate) session: SessionId,
    /// The member that holds them, if it is known. It then does not hear that they are withdrawn.
    pub(crate) member: Option<MemberId>,
    pub(crate) consumer: &'a ConsumerName,
    /// Those that are done already, or that the consumer has not given out, are ignored.
    pub(crate) records: &'a [RecordId],
    pub(crate) outcome: Outcome,
    /// A sentence for dead letters.
    pub(crate) reason: &'a str,
}

impl StreamsService<'_> {
    /// Settles records. Returns the number under which [`News::Settled`] comes, in the place of a member.
    ///
    /// # Errors
    /// There is no such consumer, or the subject may not use it.
    pub(crate) fn settle_durably(
        &mut self,
        subject: &Subject<'_>,
        settle: &Settle<'_>,
        io: &mut Io<'_>,
    ) -> Result<u64, Refusal> {
        // After a failover, a part must hear that the member holds a record before it hears that it releases it.
        if let Some(member) = settle.member.filter(|_| settle.outcome == Outcome::Release) {
            self.pull_parts(member, io);
        }
        let known = admit(self.engine, subject, settle.consumer, io)?;
        let stream = self.engine.catalogs().stream(subject.domain(), &settle.consumer.stream);
        let ((consumer, parts), stream) = known.zip(stream).ok_or_else(|| no_consumer(settle.consumer))?;
        let mut member = settle.member.and_then(|id| self.streams.members.all.get_mut(&id));
        let mut open = BTreeMap::new();
        for record in settle.records.iter().filter(|record| record.part < parts) {
            let (_, of_part) = open.entry(record.part).or_insert_with(|| {
                let settlement = Settlement {
                    outcome: settle.outcome.into(),
                    records: Vec::new(),
                    reason: settle.reason.to_owned(),
                    tries: Vec::new(),
                };
                (
                    stream.shard_of(record.part, self.engine.config().map.founded()),
                    settlement,
                )
            });
            of_part.records.push(record.at);
            if let Some(member) = member.as_mut().filter(|_| settle.outcome != Outcome::Progress) {
                of_part.tries.extend(member.tries_of(*record));
                member.finish(*record, io.elapsed);
            }
        }
        if let Some(member) = settle.member {
            self.touch(member);
        }
        let ticket = self.engine.stamp(io).0;
        for (part, (shard, settlement)) in &open {
            self.tell_part(
                ticket,
                consumer,
                (*part, *shard),
                MemberBody::Settle(settlement.clone()),
            );
        }
        if open.is_empty() {
            self.engine.defer(Task::Settled(ticket));
        }
        let settling = Settling {
            session: settle.session,
            consumer,
            open,
            since: io.elapsed,
        };
        self.streams.members.settling.insert(ticket, settling);
        Ok(ticket)
    }

    /// A part has committed its share of a settlement.
    pub(super) fn part_settled(&mut self, ticket: u64, part: u32, io: &mut Io<'_>) {
        if let Some(settling) = self.streams.members.settling.get_mut(&ticket)
            && settling.open.remove(&part).is_some()
            && settling.open.is_empty()
        {
            self.answer_settlement(ticket, io);
        }
    }

    pub(crate) fn answer_settlement(&mut self, ticket: u64, io: &mut Io<'_>) {
        if let Some(Settling { session, open, .. }) = self.streams.members.settling.remove(&ticket) {
            self.session_hears(session, ticket, News::Settled(open.is_empty()), io);
        }
    }

    /// Sends a shard's next leader what its predecessor has not answered.
    pub(super) fn repeat_settlements(&mut self, shard: ShardId) {
        let mut repeated = Vec::new();
        for (ticket, settling) in &self.streams.members.settling {
            let open = settling.open.iter().filter(|(_, (its, _))| *its == shard);
            repeated.extend(open.map(|(part, (_, open))| (*ticket, settling.consumer, *part, open.clone())));
        }
        for (ticket, consumer, part, settlement) in repeated {
            self.tell_part(ticket, consumer, (part, shard), MemberBody::Settle(settlement));
        }
    }

    pub(super) fn expire_settlements(&mut self, io: &mut Io<'_>) {
        let timeout = self.engine.forward_timeout();
        while let Some((&ticket, settling)) = self.streams.members.settling.first_key_value()
            && io.elapsed > settling.since + timeout
        {
            self.answer_settlement(ticket, io);
        }
    }
}
