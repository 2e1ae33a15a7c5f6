//! Effect execution: the end of a transaction proposes its writes, and its effects are performed once they are
//! committed.

use super::transaction::{Effect, Entity, Transaction};
use crate::engine::account::presence::unavailable::postpone_departures;
use crate::engine::durable::unconfirmed;
use crate::engine::hooks::Clients;
use crate::engine::session::Receipt;
use crate::engine::{Administered, BatchNo, Engine, Hooks, Io, Output, Router, Service, stanzas::operator};
use crate::link::ToPeer;
use heronry_rows::{Batch, Write};
use heronry_xmpp::stanza::Stanza;

impl Engine {
    /// Ends a transaction: proposes its writes, and queues its effects for when they may leave. The [`Router`] performs
    /// them.
    pub fn finish(&mut self, mut transaction: Transaction, io: &mut Io<'_>) {
        let departed = (!transaction.departures.is_empty()).then(|| postpone_departures(&mut transaction));
        let Transaction {
            entity,
            mut writes,
            effects,
            ..
        } = transaction;
        self.seal_records(&mut writes, io);
        self.index_mqtt_sessions(&mut writes, io);
        let entity = entity.as_ref().map(Entity::name);
        if !writes.is_empty() {
            debug_assert!(!self.split.is_sealed(), "a sealed shard writes");
            let (upcoming, mut copies) = (self.pipeline.upcoming(), Vec::new());
            for write in &writes {
                let rows = self.overlay.over(io.rows);
                self.meter.note(&self.config, write, &rows, io.now);
                if let Some(successors) = &self.split.successors {
                    successors.mirror(&self.config, write, &rows, &mut copies);
                }
                self.overlay.write(upcoming.0, write);
            }
            if copies.is_empty() {
                self.propose(entity, writes, io);
            } else {
                self.propose_mirrored(entity, writes, copies, io);
            }
        }
        let after = self.pipeline.waits_for(entity);
        for effect in effects {
            if self.pipeline.is_committed(after) {
                self.ready.push_back(effect);
            } else {
                self.pipeline.hold(after, effect);
            }
        }
        if let Some(departed) = departed {
            self.ready.push_back(departed);
        }
    }

    /// Queues an effect that waits for no commit.
    pub fn defer(&mut self, effect: impl Into<Effect>) {
        self.ready.push_back(effect.into());
    }

    /// As [`Self::defer`], for any number of effects.
    pub fn defer_all(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.ready.extend(effects);
    }

    /// Answers a request with at most one reply, once everything that the shard has written is committed.
    pub fn reply(&mut self, receipt: Receipt, reply: Option<Stanza>, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.reply(receipt, reply);
        self.finish(transaction, io);
    }

    /// Proposes writes as the next batch of an entity, or of the shard. They are not put into the overlay.
    #[inline]
    pub(crate) fn propose(&mut self, entity: Option<&str>, mut writes: Vec<Write>, io: &mut Io<'_>) -> BatchNo {
        if self.is_dormant() {
            writes.retain(|write| self.standby.lets_write(write.key()));
        }
        self.propose_all(entity, writes, io)
    }

    /// The same, also for the rows that a dormant shard does not see.
    #[inline]
    pub(crate) fn propose_all(&mut self, entity: Option<&str>, writes: Vec<Write>, io: &mut Io<'_>) -> BatchNo {
        let (at, no) = (self.stamp(io), self.pipeline.evaluated(entity));
        self.overload.evaluated(no, self.pipeline.uncommitted(), io.elapsed);
        self.holds.propose(no, Batch { at, writes }, io);
        no
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Ends a transaction, and performs the effects that may leave.
    pub(crate) fn finish(&mut self, mut transaction: Transaction, io: &mut Io<'_>) {
        self.report_departures(&mut transaction, io);
        self.engine.finish(transaction, io);
        self.perform_ready(io);
    }

    /// Reports the sessions that a transaction ends to the services, so that their reactions are a part of it.
    pub(crate) fn report_departures(&mut self, transaction: &mut Transaction, io: &mut Io<'_>) {
        while !transaction.departures.is_empty() {
            for departure in std::mem::take(&mut transaction.departures) {
                self.services().session_ended(transaction, &departure, io);
            }
        }
    }

    /// Performs the ready effects in the order of their causes: effects that these cause come last.
    pub fn perform_ready(&mut self, io: &mut Io<'_>) {
        if std::mem::replace(&mut self.engine.performing, true) {
            return;
        }
        while let Some(effect) = self.engine.ready.pop_front() {
            self.perform(effect, io);
        }
        self.engine.performing = false;
    }

    fn perform(&mut self, effect: Effect, io: &mut Io<'_>) {
        match effect {
            Effect::Edge(to, message) => self.engine.send_through_gate(to, message, io),
            Effect::Answer(_, ref replies) if self.engine.answers_wait_for_copy() && replies.is_empty() => {
                self.engine.hold_for_copy(effect, io);
            }
            Effect::Copies(task) => self.engine.perform_for_copies(task, io),
            Effect::InRows(..) | Effect::Left(..) => {}
            Effect::StartOver => io.out.push(Output::StartOver),
            Effect::Safe(replica) => self.engine.tell_safe(replica, io),
            Effect::Peer(to, message) if to == self.engine.id => self.peer_message(to, message, io),
            Effect::Peer(to, message) => self.to_peer(to, message, io),
            Effect::Forward(to, forward) if to == self.engine.id => self.forward_arrives(to, forward, io),
            Effect::Forward(to, forward) => self.forward(to, forward, io),
            Effect::Foreign(outgoing) => self.engine.send_foreign_now(*outgoing, io),
            Effect::WelcomeForeign(account, contact) => self.welcome_foreign(&account, &contact.into(), io),
            Effect::PresenceBroadcast(to, broadcast, pending) if to == self.engine.id => {
                self.broadcast_arrives(to, broadcast, pending, io);
            }
            Effect::PresenceBroadcast(to, broadcast, pending) => self.forward_broadcast(to, broadcast, pending, io),
            Effect::LastItemsRequest(to, request) if to == self.engine.id => {
                self.peer_message(to, ToPeer::LastItemsRequest(Box::new(request)), io);
            }
            Effect::LastItemsRequest(to, request) => self.forward_last_items_request(to, request, io),

            Effect::Answer(receipt, mut replies) if receipt.session == operator::SESSION => {
                let ticket = receipt.frame;
                let result = replies.pop().map_or(Administered::Done, Administered::Reply);
                io.out.push(Output::Administered { ticket, result });
            }
            Effect::Answer(receipt, _) if receipt.session == unconfirmed::SESSION => {
                self.confirmed(receipt.shard, receipt.frame, io);
            }
            Effect::Answer(receipt, replies) if receipt.shard == self.engine.id => {
                self.answered(receipt.session, receipt.frame, replies, io);
            }
            Effect::Answer(receipt, replies) => {
                let message = ToPeer::Answer {
                    session: receipt.session,
                    frame: receipt.frame,
                    replies,
                };
                self.to_peer(receipt.shard, message, io);
            }
            Effect::Done(session, frame) => self.engine.frame_done(session, frame),
            Effect::Durable { to, number, effect } => self.send_durable(to, number, effect, io),
            Effect::ReportDone(to, number) => self.engine.note_done(to, number),
            Effect::Confirmed(from, number) => self.confirmed(from, number, io),
            Effect::Postponed(from, progress) => self.postponed_proceeds(from, *progress, io),
            Effect::Scan(asked) => self.engine.scan_begins(*asked, io),
            Effect::Service(task) => self.services().perform(task, io),
            Effect::Member(client, message) => self.clients().member_is_told(&client, *message, io),
            Effect::Departed(report) => self.finish(*report, io),
            Effect::ResumeQueues => {
                self.engine.resume_queues();
                self.start_backlogs(io);
            }
            Effect::Forget => self.forget_departed(io),
            Effect::RelationQuery(to, query) if to == self.engine.id => {
                self.peer_message(to, ToPeer::RelationQuery(Box::new(query)), io);
            }
            Effect::RelationQuery(to, query) => self.forward_query(to, query, io),

            Effect::AfterEffects(after, answers) => self.hold_answer(after, *answers, io),
            Effect::ReleaseResult(key, is_late) => self.engine.release_result(key, is_late, io),
            Effect::Sharing(task) => self.perform_sharing(*task, io),
            Effect::BringStored(session) => self.engine.bring_stored(session, io),
            Effect::RemoteReady(pair, at) => self.engine.remote_ready(&pair, at, io),
            Effect::RowWaits(session) => self.engine.row_waits(session, io),
            Effect::Read(session) => self.engine.read(session, io),
            Effect::Administered(ticket, result) => io.out.push(Output::Administered { ticket, result }),
        }
    }
}
