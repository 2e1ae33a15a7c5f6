//! Asking: an admitted publish gets its routing from a lease, or from the shard of its topic. If the topic matches a shape, the
//! keeper of the filter may have to be asked afterwards.

use super::calls::Calls;
use super::turns::Turn;
use super::{births, shadows};
use crate::session::FrameRef;
use crate::session::rights::{IGNORED, ignores_denied};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::{Engine, Event, Io, Output, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::LABEL_DENIED;
use heronry_broker_engine::link::mqtt::lease::FilterRoutes;
use heronry_broker_engine::link::mqtt::peer::Reply;
use heronry_broker_pubsub::{Pubsub, PubsubService};

impl MqttService<'_> {
    /// Gets the routing of an admitted message: from a lease, or by a question to its topic or to a twin.
    pub(super) fn route(&mut self, mut turn: Turn, home: ShardId, io: &mut Io<'_>) {
        let publish = &mut turn.publish;
        let for_twin = shadows::question(self.engine, publish, io);
        let is_birth = births::is_birth(self.engine.config(), &publish.message.topic);
        let frames = self.mqtt.sequencer.frames.get(&*publish.publisher);
        // A lease has an earlier stamp than a retained value that is under way.
        let follows_value = frames.is_some_and(|it| it.turns.retained > 0);
        let mut topics = PubsubService::new(self.engine, self.pubsub);
        if for_twin.is_none()
            && !(is_birth || follows_value)
            && let Some(routing) = topics.route_by_lease(home, publish, io)
        {
            let is_complete = routing.lacking.is_none();
            if publish.frame == 0 && frames.is_none() && is_complete && !(turn.is_recorded || turn.is_for_twin) {
                let mut transaction = Transaction::of_shard();
                topics.send_routed(&mut transaction, turn.publish, routing, io);
                return self.engine.defer_all(transaction.effects);
            }
            if publish.frame == 0 {
                self.engine.defer(Task::Sent(publish.publisher.clone()));
            }
            turn.answer = Some(Ok(Some(routing)));
            turn.find_routes(self.engine, self.pubsub, &mut self.mqtt.sequencer.calls, io);
            return self.mqtt.sequencer.add_turn(turn);
        }
        let (calls, frame_ref) = (&mut self.mqtt.sequencer.calls, FrameRef::of(publish));
        let for_twin = match for_twin {
            Some(question) => {
                turn.call = calls.next_number(io);
                Some((question, (frame_ref, publish.repeat), turn.call))
            }
            None => {
                turn.call = calls.ask_topic(self.engine, home, publish, frame_ref, io);
                None
            }
        };
        if is_birth {
            calls.reserve();
        }
        turn.is_dispensable = publish.message.is_volatile() && calls.is_silent(home);
        self.mqtt.sequencer.add_turn(turn);
        if let Some((question, frame, call)) = for_twin {
            self.ask_twin(question, frame, call);
        }
    }

    /// Takes the answer of a topic.
    pub(super) fn topic_answered(&mut self, frame_ref: &FrameRef, call: u64, mut reply: Reply, io: &mut Io<'_>) {
        let Some((turns, calls)) = self.mqtt.sequencer.turns_of(frame_ref) else {
            return;
        };
        if let Some(turn) = turns.of_call(call) {
            if let Some((lease, routing)) = reply.lease.take().zip(reply.routing.as_ref()) {
                PubsubService::new(self.engine, self.pubsub).take_lease(&turn.publish, turn.since, routing, *lease);
            }
            let reason = reply.reason();
            let default = reply
                .routing
                .as_ref()
                .and_then(|routing| routing.default_label.as_deref());
            turn.publish.message.label_by_default(default);
            let is_ignored = || {
                turn.is_strict && ignores_denied(self.engine.config(), &turn.publish.publisher, &turn.publish.message)
            };
            turn.answer = Some(match reason {
                LABEL_DENIED if is_ignored() => Err(IGNORED),
                _ if reason.is_error() => Err(reason),
                _ => Ok(reply.routing),
            });
            turn.find_routes(self.engine, self.pubsub, calls, io);
        }
        let is_due = turns.is_due();
        if self.engine.config().retains_births {
            self.copy_birth(frame_ref, call, io);
        }
        if is_due {
            self.advance_frames(&frame_ref.client, io);
        }
    }

    /// Takes the answer of a filter's keeper.
    pub(in crate::session) fn routes_arrive(
        &mut self,
        keeper: ShardId,
        call: u64,
        routes: &FilterRoutes,
        io: &mut Io<'_>,
    ) {
        self.topics().take_routes(keeper, routes, io);
        if let Some(frame_ref) = self.mqtt.sequencer.calls.keeper_answered(keeper, call) {
            self.routes_found(&frame_ref, call, Some(routes), io);
        }
    }

    /// Gives the turn that has made a call its routes; `None` after a time-out.
    pub(super) fn routes_found(
        &mut self,
        frame_ref: &FrameRef,
        call: u64,
        routes: Option<&FilterRoutes>,
        io: &mut Io<'_>,
    ) {
        let Some((turns, calls)) = self.mqtt.sequencer.turns_of(frame_ref) else {
            return;
        };
        if let Some(turn) = turns.open.iter_mut().find(|turn| turn.routes_call == Some(call)) {
            turn.routes_call = None;
            if let Some((routing, routes)) = turn.routing_mut().zip(routes) {
                routing.add_lacking(routes.shards());
            }
            turn.find_routes(self.engine, self.pubsub, calls, io);
        }
        if turns.is_due() {
            self.advance_frames(&frame_ref.client, io);
        }
    }
}

impl Turn {
    /// Completes its routing, or asks for the next routes that are lacking. In place of a silent keeper's routes it takes all shards.
    #[inline]
    fn find_routes(&mut self, engine: &mut Engine, pubsub: &mut Pubsub, calls: &mut Calls, io: &mut Io<'_>) {
        while let Some(routing) = self.routing_mut().filter(|routing| routing.lacking.is_some())
            && let Some((keeper, question)) = PubsubService::new(engine, pubsub).complete_routing(routing, io)
        {
            if engine.peers().is_led(keeper) && !calls.is_silent(keeper) {
                let call = calls.ask_keeper(engine, (keeper, question), FrameRef::of(&self.publish), io);
                (self.routes_call, self.is_dispensable) = (Some(call), false);
                return;
            }
            PubsubService::new(engine, pubsub).ask_for_routes(routing.lacking().unwrap_or_default(), io);
            routing.add_lacking((0..engine.config().map.shards()).map(ShardId));
            io.out.push(Output::Count(Event::Lease("missed-for-filter")));
        }
    }
}
