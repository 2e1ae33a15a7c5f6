//! Effect execution. How a turn ends: what it wrote is proposed, and what it caused is done when that may be.

use super::durable::unconfirmed;
use super::transaction::{Effect, Entity, Transaction};
use super::{Administered, Io, Output, Shard, operator};
use crate::link::{ToPeer, ToReplica};
use heronry_rows::Batch;

impl Shard {
    /// Ends a turn: proposes what it wrote, and lets its effects leave when they may.
    pub(crate) fn finish(&mut self, transaction: Transaction, io: &mut Io<'_>) {
        let Transaction {
            entity,
            writes,
            effects,
            ..
        } = transaction;
        let wrote = !writes.is_empty();
        if wrote {
            let at = self.stamp(io);
            let upcoming = self.pipeline.upcoming();
            for write in &writes {
                self.overlay.write(upcoming.0, write);
            }
            let no = self.pipeline.evaluated(entity.as_ref().map(Entity::name));
            self.overload.evaluated(no, self.pipeline.uncommitted(), io.elapsed);
            io.out.push(Output::Propose {
                no,
                batch: Batch { at, writes },
            });
        }
        let after = self.pipeline.waits_for(entity.as_ref().map(Entity::name));
        for effect in effects {
            if self.pipeline.is_committed(after) {
                self.ready.push_back(effect);
            } else {
                self.pipeline.hold(after, effect);
            }
        }
        self.perform_ready(io);
    }

    /// Performs what may leave, in the order in which it was caused: what an effect causes in turn comes last.
    pub(crate) fn perform_ready(&mut self, io: &mut Io<'_>) {
        if std::mem::replace(&mut self.performing, true) {
            return;
        }
        while let Some(effect) = self.ready.pop_front() {
            self.perform(effect, io);
        }
        self.performing = false;
    }

    fn perform(&mut self, effect: Effect, io: &mut Io<'_>) {
        let term = self.term;
        match effect {
            Effect::Edge(to, message) => io.out.push(Output::Edge { to, term, message }),
            Effect::InRows(..) => {}
            Effect::Safe(replica) => io.out.push(Output::Replica {
                to: Some(replica),
                term,
                message: ToReplica::Safe,
            }),
            Effect::Peer(to, message) => self.to_peer(to, message, io),
            Effect::Forward(to, forward) if to == self.id => self.forwarded(to, forward, io),
            Effect::Forward(to, forward) => self.forward(to, forward, io),
            Effect::Foreign(outgoing) => self.send_foreign_now(*outgoing, io),
            Effect::WelcomeForeign(account, contact) => self.welcome_foreign(&account, &contact.into(), io),
            Effect::PresenceBroadcast(to, tell, broadcast) if to == self.id => {
                self.tell_arrives(to, tell, io);
                if let Some(broadcast) = broadcast {
                    self.broadcast_done(broadcast, io);
                }
            }
            Effect::PresenceBroadcast(to, tell, broadcast) => self.tell_peer(to, tell, broadcast, io),
            Effect::LastItemsRequest(to, want) if to == self.id => self.want_arrives(to, want, io),
            Effect::LastItemsRequest(to, want) => self.want_of_peer(to, want, io),
            Effect::LastItem(to, item) if to == self.id => self.last_item_arrives(item, io),
            Effect::LastItem(to, item) => self.to_peer(to, ToPeer::LastItem(item), io),
            Effect::Answer(receipt, mut replies) if receipt.session == operator::SESSION => {
                let (ticket, result) = (
                    receipt.frame,
                    replies.pop().map_or(Administered::Done, Administered::Reply),
                );
                io.out.push(Output::Administered { ticket, result });
            }
            Effect::Answer(receipt, _) if receipt.session == unconfirmed::SESSION => {
                self.confirmed(receipt.shard, receipt.frame, io);
            }
            Effect::Answer(receipt, replies) if receipt.shard == self.id => {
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
            Effect::Done(session, frame) => self.frame_done(session, frame),
            Effect::Durable { to, number, effect } => self.send_durable(to, number, effect, io),
            Effect::SayDone(to, number) => self.say_done(to, number),
            Effect::Evict(evicting) => self.evict_slice(evicting, io),
            Effect::Scan(asked) => self.scan_begins(*asked, io),
            Effect::Notify(stamp, notification) => self.begin_notifying(stamp, notification, io),
            Effect::Mqtt(task) => self.perform_mqtt(task, io),
            Effect::Room(task) => self.perform_room_task(task, io),
            Effect::GoOnClosing(address) => self.go_on_closing(&address, io),
            Effect::ResumeQueues => self.resume_queues(),
            Effect::Forget => self.forget_departed(io),
            Effect::RelationQuery(to, ask) if to == self.id => self.ask_arrives(to, &ask, io),
            Effect::RelationQuery(to, ask) => self.ask(to, ask, io),
            Effect::RelationReply(to, number, roster_relation, relative) if to == self.id => {
                self.relation_answered(number, roster_relation, relative, io);
            }
            Effect::RelationReply(to, number, roster_relation, relative) => {
                let message = ToPeer::RelationReply {
                    number,
                    roster_relation,
                    relative: relative.to_vec().into(),
                };
                self.to_peer(to, message, io);
            }
            Effect::WhenHeard(after, answers) => self.wait_until_heard(after, *answers, io),
            Effect::BringStored(session) => self.bring_stored(session, io),
            Effect::RemoteReady(pair, at) => self.remote_ready(&pair, at, io),
            Effect::RowWaits(session) => self.row_waits(session, io),
            Effect::Read(session) => self.read(session, io),
            Effect::Administered(ticket, result) => io.out.push(Output::Administered { ticket, result }),
        }
    }
}
