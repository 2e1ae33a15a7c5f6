//! Sparkplug births: a copy of each is retained below `$sparkplug/certificates/` (Sparkplug 3.0 §10.1.4).
//!
//! The copy is a further turn of the publisher, right behind the birth. It begins when the birth's topic has accepted
//! that, so a refused birth leaves none. The number of its call is reserved with the birth's, which keeps turns sorted.

use super::turns::{Turn, Turns};
use crate::MqttService;
use crate::session::FrameRef;
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{Config, Event, Io, Output};
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::mqtt::CERTIFICATES;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::Publish;
use heronry_broker_engine::quotas::Quota;
use heronry_broker_engine::topic_index::unqualified;

/// Whether a message to this topic has a copy.
pub(in crate::session) fn is_birth(config: &Config, topic: &str) -> bool {
    let Some(rest) = config.retains_births.then(|| topic.strip_prefix("spBv1.0/")).flatten() else {
        return false;
    };
    // §4.1: the group, the type of the message, the edge node and the device.
    let mut levels = rest.split('/').skip(1);
    matches!(
        (levels.next(), levels.count()),
        (Some("NBIRTH"), 1) | (Some("DBIRTH"), 2)
    ) && CERTIFICATES.len() + topic.len() <= ID_BYTES_MAX
}

impl Turns {
    /// The position of a call's turn, if that is a birth.
    pub(super) fn birth_of(&self, config: &Config, call: u64) -> Option<usize> {
        let at = self.open.partition_point(|turn| turn.call < call);
        let turn = self.open.get(at)?;
        (turn.call == call && is_birth(config, &turn.publish.message.topic)).then_some(at)
    }
}

impl MqttService<'_> {
    /// Adds the turn of the copy, if this call was about a birth and its topic has accepted it.
    pub(super) fn copy_birth(&mut self, frame_ref: &FrameRef, call: u64, io: &mut Io<'_>) {
        let Some((turns, calls)) = self.mqtt.sequencer.turns_of(frame_ref) else {
            return;
        };
        let accepted = turns.birth_of(self.engine.config(), call);
        let Some(at) = accepted.filter(|at| matches!(turns.open[*at].answer, Some(Ok(Some(_))))) else {
            return;
        };
        if self.engine.meter().is_full(self.engine.config(), &frame_ref.client) {
            io.report(Incident::of_mqtt_refusal(
                &frame_ref.client,
                CERTIFICATES,
                Quota::StoredBytes.reason(),
            ));
            return io.count_refusal(Quota::StoredBytes.refusal());
        }
        let (publish, since) = (copy_of(&turns.open[at].publish), turns.open[at].since);
        calls.ask_reserved(self.engine, (call + 1, since), &publish, frame_ref.clone());
        let copy = Turn {
            call: call + 1,
            publish,
            is_recorded: true,
            since,
            ..Turn::default()
        };
        turns.insert(at + 1, copy);
        io.out.push(Output::Count(Event::SparkplugBirth));
    }
}

/// The copy has QoS 0, as births have, and belongs to no frame.
fn copy_of(birth: &Publish) -> Publish {
    let name = unqualified(&birth.topic);
    let scope = &birth.topic[..birth.topic.len() - name.len()];
    Publish {
        topic: [scope, CERTIFICATES, name].concat(),
        message: Message {
            topic: [CERTIFICATES, name].concat(),
            qos: 0,
            retain: true,
            ..birth.message.clone()
        },
        frame: 0,
        repeat: false,
        ..birth.clone()
    }
}
