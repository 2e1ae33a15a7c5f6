//! A member's traffic with the parts and with the first shard, and the news for its owner.

use std::sync::Arc;

use super::member::PATIENCE;
use super::rights::Screened;
use super::rights::{admit, may_read, no_consumer};
use super::{MemberId, News, Owner, Parting};
use crate::checks::no_stream;
use crate::{StreamsService, Task};
use heronry_broker_engine::engine::rights::Party;
use heronry_broker_engine::engine::{Effect, Event, Io, Output};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{
    Consumer, Handed, MemberBody, MemberMessage, Offer, Outcome, RecordId, Refusal, RefusalKind,
};
use heronry_broker_engine::policy::FIRST_SHARD;

impl StreamsService<'_> {
    /// Sends a message to a part, unless its shard has no leader.
    pub(super) fn tell_part(&mut self, member: u64, consumer: u64, (part, to): (u32, ShardId), body: MemberBody) {
        if to == self.engine.id() || self.engine.peers().is_led(to) {
            let message = MemberMessage::new(member, consumer, part, body);
            self.engine.defer(Effect::Peer(to, message.into()));
        }
    }

    /// Has a member [go on](Self::pump) later in this step, once for all that happens to it until then.
    pub(super) fn touch(&mut self, id: MemberId) {
        if let Some(member) = self.streams.members.all.get_mut(&id)
            && !std::mem::replace(&mut member.is_touched, true)
        {
            self.engine.defer(Task::Pump(id));
        }
    }

    /// Asks the first shard for a member's consumer, if that does not exist.
    pub(super) fn have_made(&mut self, id: MemberId) {
        let Some(member) = self.streams.members.all.get(&id).filter(|member| member.consumer == 0) else {
            return;
        };
        let consumer = Consumer {
            stream: member.name.stream.clone(),
            name: member.name.name.clone(),
            account: member.account.clone(),
            ..Consumer::default()
        };
        // The first part is in the first shard.
        self.tell_part(id, 0, (0, FIRST_SHARD), MemberBody::Make(Box::new(consumer)));
    }

    /// Brings a member in line with the catalog. Returns the records that it had of a consumer which was moved.
    ///
    /// # Errors
    /// Its consumer is gone, or is no longer for its account.
    pub(super) fn follow_catalog(&mut self, id: MemberId) -> Result<Vec<RecordId>, Refusal> {
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return Ok(Vec::new());
        };
        let definition = self.engine.catalogs().definition(member.domain(), &member.name.stream);
        let definition = definition.ok_or_else(|| no_stream(&member.name.stream))?;
        let consumer = match definition.consumers.get(&member.name.name) {
            None if member.consumer == 0 => return Ok(Vec::new()),
            None => return Err(no_consumer(&member.name)),
            Some(consumer) => consumer,
        };
        super::rights::is_for(consumer, &member.account)?;
        member.ack_timeout = consumer.time_out();
        let (stream, founded) = (&definition.stream, self.engine.config().map.founded());
        Ok(match consumer.id == member.consumer {
            true => Vec::new(),
            false => member.begin(
                consumer.id,
                (0..stream.parts).map(|part| stream.shard_of(part, founded)),
            ),
        })
    }

    /// A change of the stream with this name in a domain, or of its consumers, is committed.
    pub(crate) fn members_follow(&mut self, domain: &str, stream: &str, io: &mut Io<'_>) {
        self.streams.members.changes += 1;
        let members = self.streams.members.all.iter();
        let concerned = members.filter(|(_, member)| member.name.stream == stream && member.domain() == domain);
        for id in Vec::from_iter(concerned.map(|(id, _)| *id)) {
            match self.follow_catalog(id) {
                Ok(withdrawn) => self.report_withdrawn(id, withdrawn, io),
                Err(refusal) => self.end_member(id, refusal, io),
            }
            self.touch(id);
        }
    }

    /// Tells the parts what a member has settled or claimed, and has room for.
    pub(super) fn pull_parts(&mut self, id: MemberId, io: &Io<'_>) {
        let (here, peers) = (self.engine.id(), self.engine.peers());
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return;
        };
        let is_led = |shard| shard == here || peers.is_led(shard);
        let (consumer, mut pulls) = (member.consumer, member.pulls(is_led, io.elapsed));
        pulls
            .iter_mut()
            .for_each(|(_, pull)| pull.account.clone_from(&member.reader));
        for (part, pull) in pulls {
            self.tell_part(id, consumer, part, MemberBody::Pull(pull));
        }
    }

    /// [Pulls](Self::pull_parts) for a member, and tells its owner what that waits for.
    pub(crate) fn pump(&mut self, id: MemberId, io: &mut Io<'_>) {
        self.pull_parts(id, io);
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return;
        };
        let consumer = member.consumer;
        let joined = member.joining.take_if(|_| consumer != 0).map(|_| member.owner.clone());
        // The edge of an MQTT client has a time-out of its own, and a stored subscription needs none.
        let late_at = member.joining.filter(|_| matches!(member.owner, Owner::Session(_)));
        let is_late = late_at.is_some_and(|since| io.elapsed > since + self.engine.forward_timeout());
        let is_fetched = member.fetch.as_ref().is_some_and(|fetch| {
            let is_enough = !fetch.records.is_empty() || io.elapsed >= fetch.deadline;
            let is_overdue = io.elapsed >= fetch.deadline + 4 * PATIENCE;
            consumer != 0 && (member.room.is_used_up() || (is_enough && !member.awaits_answer()) || is_overdue)
        });
        member.is_touched = false;
        if member.needs_ticks() {
            self.streams.members.timed.insert(id);
        }
        if is_late {
            let sentence = "the consumer cannot be made now: try again";
            self.end_member(id, Refusal::new(RefusalKind::Limit, sentence), io);
        } else if let Some(Owner::Client(name)) = joined {
            self.tell_client(name, MemberMessage::new(id, 0, 0, MemberBody::Joined(())));
        }
        if is_fetched {
            self.answer_fetch(id, io);
        }
    }

    fn answer_fetch(&mut self, id: MemberId, io: &mut Io<'_>) {
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return;
        };
        let (Some(mut fetch), Owner::Session(session)) = (member.fetch.take(), member.owner.clone()) else {
            return;
        };
        let found = std::mem::take(&mut fetch.records);
        let had_any = !found.is_empty();
        let sessions = self.engine.sessions();
        let Some(owner) = sessions.find(session).and_then(|index| sessions.get(index)) else {
            return self.leave(id, Parting::Returns);
        };
        let (full, identity) = (owner.full.clone(), owner.identity.clone());
        let records = self.screen(id, &Party::named(full.as_str(), identity.as_deref()), found, io);
        match self.streams.members.all.get_mut(&id) {
            Some(member) if had_any && records.is_empty() && io.elapsed < fetch.deadline + 4 * PATIENCE => {
                member.fetch = Some(fetch);
            }
            Some(member) => {
                member.room.records = 0;
                self.session_hears(session, id, News::Fetched(records), io);
            }
            None => {}
        }
    }

    /// Takes a part's or the first shard's message for a member.
    pub(crate) fn member_is_told(&mut self, message: MemberMessage, io: &mut Io<'_>) {
        let (id, consumer, part) = (message.member, message.consumer, message.part);
        let member = self.streams.members.all.get(&id).filter(|it| it.consumer == consumer);
        match (message.body, member.map(|member| member.owner.clone())) {
            (Some(MemberBody::Settled(())), _) => self.part_settled(id, part, io),
            (Some(MemberBody::Ended(refusal)), Some(_)) => self.end_member(id, refusal, io),
            (Some(MemberBody::Offer(offer)), Some(Owner::Session(_))) => self.session_is_offered(id, part, offer, io),
            (Some(offer @ MemberBody::Offer(_)), Some(Owner::Client(name))) => {
                self.tell_client(name, MemberMessage::new(id, consumer, part, offer));
            }
            _ => {}
        }
    }

    /// A session's member has room only while it fetches.
    fn session_is_offered(&mut self, id: MemberId, part: u32, offer: Offer, io: &mut Io<'_>) {
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return;
        };
        let withdrawn = member.withdraw(part, &offer);
        let records = member.take(part, offer, io.elapsed);
        if let Some(fetch) = &mut member.fetch {
            fetch.records.extend(records);
        }
        self.touch(id);
        self.report_withdrawn(id, withdrawn, io);
    }

    /// Takes an offer that an MQTT client has got as an [`Effect::Member`]. Returns the records that the member has
    /// room for and that the client may read.
    pub fn accept<'r>(
        &mut self,
        (id, consumer, part): (MemberId, u64, u32),
        offer: Offer,
        reader: &Party<'r, '_>,
        io: &mut Io<'_>,
    ) -> Vec<Screened<'r>> {
        let Some(member) = self
            .streams
            .members
            .all
            .get_mut(&id)
            .filter(|it| it.consumer == consumer)
        else {
            return Vec::new();
        };
        member.withdraw(part, &offer);
        let records = member.take(part, offer, io.elapsed);
        self.touch(id);
        self.screen(id, reader, records, io)
    }

    /// Skips the records that a member may not read. One that has lost the right to its consumer ends.
    fn screen<'r>(
        &mut self,
        id: MemberId,
        reader: &Party<'r, '_>,
        handed: Vec<Handed>,
        io: &mut Io<'_>,
    ) -> Vec<Screened<'r>> {
        let Some(member) = self.streams.members.all.get_mut(&id) else {
            return Vec::new();
        };
        let admitted = reader.as_subject(|subject| admit(self.engine, subject, &member.name, io));
        let is_current = matches!(admitted, Ok(Some((consumer, _))) if consumer == member.consumer);
        if admitted.is_ok() && !is_current {
            // It hears of the catalog's change when that is committed, and begins again then.
            return Vec::new();
        }
        let outcome = if is_current { Outcome::Skip } else { Outcome::Decline };
        let (all, mut records) = (handed.len(), Vec::with_capacity(handed.len()));
        for handed in handed {
            match is_current
                .then(|| may_read(self.engine, reader, &handed.record, io))
                .flatten()
            {
                Some(permit) => records.push((permit, handed)),
                None => member.withhold(&handed, outcome),
            }
        }
        if records.len() < all {
            member.reader = reader.as_subject(|subject| super::rights::reader(self.engine, subject));
            self.touch(id);
        }
        if let Err(refusal) = admitted {
            self.end_member(id, refusal, io);
        }
        if !records.is_empty() {
            io.out
                .push(Output::Count(Event::Consumer("delivered", records.len() as u64)));
        }
        records
    }

    fn report_withdrawn(&mut self, id: MemberId, records: Vec<RecordId>, io: &mut Io<'_>) {
        let owner = self.streams.members.all.get(&id).map(|member| &member.owner);
        if let Some(&Owner::Session(session)) = owner.filter(|_| !records.is_empty()) {
            self.session_hears(session, id, News::Withdrawn(records), io);
        }
    }

    fn end_member(&mut self, id: MemberId, refusal: Refusal, io: &mut Io<'_>) {
        let owner = self.streams.members.all.get(&id).map(|member| member.owner.clone());
        self.leave(id, Parting::Returns);
        match owner {
            Some(Owner::Session(session)) => self.session_hears(session, id, News::Ended(refusal), io),
            Some(Owner::Client(name)) => {
                self.tell_client(name, MemberMessage::new(id, 0, 0, MemberBody::Ended(refusal)));
            }
            None => {}
        }
    }

    fn tell_client(&mut self, name: Arc<str>, message: MemberMessage) {
        self.engine.defer(Effect::Member(name, Box::new(message)));
    }

    /// A shard has a new leader, which knows no member and no request.
    pub(crate) fn members_repeat(&mut self, shard: ShardId) {
        for member in self.streams.members.all.values_mut() {
            for part in member.parts_in(shard) {
                member.repeat(part);
            }
        }
        for id in Vec::from_iter(self.streams.members.all.keys().copied()) {
            if shard == FIRST_SHARD {
                self.have_made(id);
            }
            self.touch(id);
        }
        self.repeat_settlements(shard);
    }

    pub(crate) fn tick_members(&mut self, io: &mut Io<'_>) {
        for id in std::mem::take(&mut self.streams.members.timed) {
            self.touch(id);
        }
        self.expire_settlements(io);
    }
}
