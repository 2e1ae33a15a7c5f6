//! Turns of publishes to shadows, and to the command topics of profiles. Such a turn asks the twin first, and its topic only
//! if the name is no thing's, or the thing would get the command. Its call has a number from the beginning, which keeps
//! turns sorted.

use std::sync::Arc;

use crate::MqttService;
use crate::session::messages::{Sent, await_answer};
use crate::session::rights::{IGNORED, ignores_denied};
use crate::session::{FrameRef, things};
use heronry_broker_engine::engine::rights::{Asking, Denial, Party, ReadCheck};
use heronry_broker_engine::engine::{Engine, Io};
use heronry_broker_engine::link::mqtt::peer::{Publish, Reply, Routing, account_of};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_broker_pubsub::topic::things::ShadowTopic;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Condition, Stanza};

/// Whether a client's publish to this topic may have a [`question`].
#[inline]
pub(in crate::session) fn asks_twin(engine: &Engine, client: &str, topic: &str) -> bool {
    ShadowTopic::of(engine, topic).is_some() || things::commanded_account(engine, client, topic).is_some()
}

/// The question to a twin, if the message is for a shadow or may be a command.
#[inline]
pub(super) fn question(engine: &mut Engine, publish: &Publish, io: &Io<'_>) -> Option<(ShardId, Forward)> {
    let topic = &publish.message.topic;
    let Some(shadow) = ShadowTopic::of(engine, topic) else {
        let thing = things::commanded_account(engine, &publish.publisher, topic)?;
        let (client, twin) = (Jid::parse(&publish.publisher).ok()?, things::twin_of(engine, &thing)?);
        return Some(things::about_command(engine, (client, thing.as_str()), twin, topic, io));
    };
    let client = Jid::parse(&publish.publisher).ok()?;
    let thing = shadow.account(client.domain())?;
    let twin = things::twin_of(engine, &thing)?;
    Some(things::for_twin(
        engine,
        (client, thing.as_str()),
        twin,
        &publish.message,
        io,
    ))
}

impl MqttService<'_> {
    /// Sends the question of the turn that has this call.
    pub(super) fn ask_twin(
        &mut self,
        (home, mut question): (ShardId, Forward),
        (frame_ref, repeat): (FrameRef, bool),
        call: u64,
    ) {
        self.number_message(&mut question, &frame_ref, repeat);
        if let Some(client) = self
            .mqtt
            .sessions
            .clients
            .if_awake(&frame_ref.client)
            .filter(|it| it.identity.grant().is_some())
        {
            question.identity = client.identity.clone();
        }
        await_answer(self.engine, (home, question), Sent::Shadow(frame_ref, call));
    }

    /// Takes the answer of a twin.
    pub(in crate::session) fn twin_answered(
        &mut self,
        (frame_ref, call): (FrameRef, u64),
        replies: &[Arc<Stanza>],
        io: &mut Io<'_>,
    ) {
        let Some((turns, calls)) = self.mqtt.sequencer.turns_of(&frame_ref) else {
            return;
        };
        let Some(turn) = turns.of_call(call) else { return };
        let error = replies.iter().find_map(|reply| reply.stanza_error());
        let condition = error.as_ref().map(|error| error.condition);
        let written = &turn.publish.message.topic;
        let commanded = things::commanded_account(self.engine, &frame_ref.client, written)
            .filter(|_| ShadowTopic::of(self.engine, written).is_none());
        // Without an answer about a command, the thing's shard still withholds what the thing may not get.
        if condition == Some(Condition::Redirect) || (commanded.is_some() && condition != Some(Condition::Forbidden)) {
            return calls.ask_reserved(self.engine, (call, turn.since), &turn.publish, frame_ref);
        }
        // No stream records it, and its routing leads nowhere.
        let (topic, message, is_strict) = (turn.publish.topic.clone(), turn.publish.message.clone(), turn.is_strict);
        let was_kept = std::mem::take(&mut turn.is_recorded) && message.is_volatile();
        turns.kept -= usize::from(was_kept);
        let reason = match (condition, commanded) {
            (_, Some(thing)) => {
                record_command(self.engine, (&frame_ref.client, thing.as_str()), &topic, io);
                // A client of MQTT 3.1.1 would only lose its connection, and send the same again.
                if is_strict { IGNORED } else { Reason::NOT_AUTHORIZED }
            }
            (None, _) => Reason::SUCCESS,
            (Some(Condition::Forbidden), _) => {
                let denial = Denial::Reserved("only the broker publishes to this topic of a thing's shadow");
                self.engine
                    .record_refused(&Party::named(&frame_ref.client, None), &topic, &denial, io);
                match is_strict && ignores_denied(self.engine.config(), &frame_ref.client, &message) {
                    true => IGNORED,
                    false => Reason::NOT_AUTHORIZED,
                }
            }
            (Some(_), _) => Reason::UNSPECIFIED_ERROR,
        };
        let mut reply = Reply::of(reason);
        reply.routing = Some(Routing::default());
        self.topic_answered(&frame_ref, call, reply, io);
    }
}

/// Records for both a publisher and a thing that a command to a qualified topic is refused.
fn record_command(engine: &Engine, (client, thing): (&str, &str), topic: &str, io: &mut Io<'_>) {
    let check = ReadCheck::UnwantedCommandOf(Some(account_of(client)));
    if let Err(denial) = engine.check_read(&Party::named(thing, None), (topic, check), Asking::Again, io) {
        engine.record_refused(&Party::named(client, None), topic, &denial, io);
    }
}
