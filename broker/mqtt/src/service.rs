//! MQTT sessions as a [`Service`] of the shard.

use std::sync::Arc;

use super::recovery::is_session_row;
use super::session::{Call, Sent, Whom};
use super::{Mqtt, Task};
use heronry_broker_engine::actors::{Answer, Entity};
use heronry_broker_engine::browse::Browse;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::{Departure, Effect, Engine, Io, Next, NotRestored, Service, Transaction};
use heronry_broker_engine::link::mqtt::peer::EffectBody;
use heronry_broker_engine::link::{Durable, ShardId};
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::tables::Table;
use heronry_broker_pubsub::{Pubsub, PubsubService};
use heronry_broker_streams::{Streams, StreamsService};
use heronry_rows::RowsError;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// The MQTT sessions of a shard, during one of its steps. Their topics are pubsub nodes.
pub struct MqttService<'a> {
    pub(super) engine: &'a mut Engine,
    pub(super) mqtt: &'a mut Mqtt,
    pub(super) pubsub: &'a mut Pubsub,
    pub(super) streams: &'a mut Streams,
}

impl<'a> MqttService<'a> {
    /// The service for one step.
    #[inline]
    pub fn new(engine: &'a mut Engine, mqtt: &'a mut Mqtt, pubsub: &'a mut Pubsub, streams: &'a mut Streams) -> Self {
        Self {
            engine,
            mqtt,
            pubsub,
            streams,
        }
    }

    /// The streams, whose consumers are the queues.
    pub(super) fn queues(&mut self) -> StreamsService<'_> {
        StreamsService::new(self.engine, self.streams)
    }

    /// The pubsub nodes, which are the topics.
    pub(super) fn topics(&mut self) -> PubsubService<'_> {
        PubsubService::new(self.engine, self.pubsub)
    }
}

impl Service for MqttService<'_> {
    type Task = Task;
    type Collector = Sent;

    fn begin_term(&mut self, io: &mut Io<'_>) {
        self.begin_term_of_index(io);
        self.attach_mqtt_clients(io);
    }

    fn tick(&mut self, io: &mut Io<'_>) {
        self.expire_calls(io);
        self.expire_clients(io);
        self.tick_sequencer(io);
        self.tick_resending(io);
        self.ask_for_repeats(io);
        self.tick_flushes(io);
        self.tick_retrievals(io);
        self.watch_members(io);
        self.sweep_payloads(io);
        self.tick_counters(io);
        self.tick_queues(io);
        self.tick_index(io);
        self.tick_unfinished(io);
        self.engine.migrate_mqtt_index(io);
        self.mqtt.tick_cache(io);
        self.announce_routes(io);
        self.sweep_routes(io);
    }

    fn drain(&mut self, io: &mut Io<'_>) -> u64 {
        self.tick_flushes(io);
        self.unfinished() as u64
    }

    fn cut(&mut self, transaction: &mut Transaction, map: &ShardMap, io: &mut Io<'_>) -> Result<(), RowsError> {
        super::session::note_cut(self.engine, transaction, map, io);
        self.engine.cut_mqtt_counts(transaction, map, io)
    }

    fn perform(&mut self, task: Task, io: &mut Io<'_>) {
        match task {
            Task::Connected(frame_ref, connected) => self.client_connected(&frame_ref, connected, io),
            Task::Step(frame_ref, reason) => self.frame_step(&frame_ref, 0, reason, io),
            Task::StepAfterRecord(frame_ref, recorder) => {
                self.call_topic_after_routes(Call::new(recorder, None, frame_ref, 0), io);
            }
            Task::Queued(queued) => self.queue_row_committed(*queued, io),
            Task::SendQueue(client) => {
                self.mqtt.sessions.release_queue(&client, self.engine);
                self.send_queue(&client, io);
            }
            Task::DeliverOnce(deliver, slice, origin) => {
                self.deliver_after_waiting(&deliver, slice.as_ref(), origin, io);
            }
            Task::OmissionNoted => self.mqtt.sessions.omissions -= 1,
            Task::NextSlice(topic) => self.ask_for_slice(&topic, io),
            Task::LeaveLines(ticket) => self.leave_lines(ticket, io),
            Task::PauseLines => self.pause_lines(io),
            Task::Sent(client) => self.advance_frames(&client, io),
            Task::CopiedToTwin(client) => self.try_again(&client, io),
            Task::WillReturned(client, will) => self.will_is_published(&client, will, io),
            Task::Page(page) => self.deliver_page(*page, io),
            Task::Expel(account, why) => self.disconnect_clients(&account.into(), why, io),
            Task::Inherit => self.inherit_slice(io),
            Task::End(client, cause) => self.end_client(&client, cause, io),
            Task::EndNext(rest) => self.end_next_clients(rest, io),
            Task::Recall(digest, from) => self.recall_slice(digest, &from, io),
            Task::Report(client) => self.report_again(&client, io),
            Task::Settle(client) => self.settle_again(&client, io),
            Task::Revoked(account, row) => self.end_revocation(&account, row, io),
            Task::RevocationCommitted(home) => self.revocation_committed(home),
            Task::Counters(key) => self.send_retained_counters(&key, io),
            Task::Tail(part, slice) => self.tail_is_read(part, slice, io),
            Task::EffectsDone => {
                self.release_calls();
                self.relieve_strained(io);
            }
        }
    }

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        if let Durable::Retained(effect) = effect {
            self.retained_effect_arrives(transaction, *effect, io);
            return None;
        }
        let Durable::Mqtt(effect) = effect else {
            return Some(effect);
        };
        match effect.body? {
            EffectBody::Fleet(effect) => self.fleet_news_arrives(transaction, effect, io),
            EffectBody::Told(told) => self.tell_clients(transaction, source.0, told, io),
            EffectBody::Screened(screened) => self.topics().screen(transaction, screened, io),
            for_things @ (EffectBody::Subscribed(_) | EffectBody::Receipt(_)) => return Some(for_things.into()),
            EffectBody::State(state) => self.topics().state_arrives(transaction, state, io),
            EffectBody::Route(route) => self.route_arrives(transaction, route, io),
            EffectBody::Announced(()) => self.topics().routes_announced(transaction, source.0),
            EffectBody::Publish(publish) => self.topics().topic_takes_durably(transaction, source.0, publish, io),
            EffectBody::Returned(will) => match will.home {
                Some(home) => self.topics().return_will(transaction, ShardId(home as u16), will, io),
                None => self.will_returns(transaction, will, io),
            },
            EffectBody::HandOn(given) => self.topics().hand_on(transaction, given, io),
            EffectBody::Deliver(deliver) => self.deliver_in_rows(transaction, source, deliver, Whom::All, io),
        }
        None
    }

    fn browse(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        self.browse_with_sessions(ticket, request, io)
    }

    fn actor_answers(&mut self, entity: &Entity, answer: Answer, io: &mut Io<'_>) -> Option<Answer> {
        match (entity, answer) {
            (Entity::Topic(topic), Answer::Slice(answer)) => self.slice_arrives(topic, answer, io),
            (Entity::Deliveries, _) => self.resume_lines(io),
            (Entity::Client(name), Answer::Page(page)) => self.backlog_arrives(name, page, io),
            (_, answer) => return Some(answer),
        }
        None
    }

    fn session_ended(&mut self, _: &mut Transaction, _: &Departure, _: &mut Io<'_>) {}

    fn removing_account(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        self.disband_fleet(transaction, account.as_str(), io);
        Ok(())
    }

    /// The account's shard has [removed](heronry_broker_engine::engine::hooks::Clients::remove) its clients.
    fn account_removed(&mut self, _: &BareJid, _: &mut usize, _: &mut Io<'_>) -> bool {
        true
    }

    fn restore(
        &mut self,
        _: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        for (key, value) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::MqttFleet)) {
            self.restore_fleet(key, value, io).ok_or(NotRestored::Damaged)?;
        }
        for (key, value) in rows
            .iter()
            .filter(|(key, _)| Table::of_key(key) == Some(Table::Account))
        {
            self.restore_identity(key, value);
        }
        for (key, value) in rows.extract_if(.., |(key, _)| is_session_row(key)) {
            self.restore_mqtt_session(key, value, io).ok_or(NotRestored::Damaged)?;
        }
        for (key, value) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::MqttPayload)) {
            self.restore_payload(key, value, io).ok_or(NotRestored::Damaged)?;
        }
        Ok(())
    }

    fn collect(&mut self, sent: Sent, replies: Vec<Arc<Stanza>>, _: bool, io: &mut Io<'_>) -> Next {
        self.mqtt_message_answered(sent, &replies, io);
        Next::Done
    }
}

impl From<Task> for Effect {
    fn from(task: Task) -> Self {
        Self::Service(ServiceTask::of::<MqttService>(task))
    }
}
