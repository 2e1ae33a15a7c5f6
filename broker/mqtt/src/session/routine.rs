//! Routine steps of MQTT (see `engine::routine`): a message with QoS 0 to a topic whose rights are cached.

use super::Client;
use super::sequencer::{Target, asks_twin, is_birth, target_of};
use crate::Mqtt;
use heronry_broker_engine::engine::Engine;
use heronry_broker_engine::link::mqtt::Request;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, PeerMessage};
use heronry_broker_engine::topic_index::split_at_byte;
use heronry_broker_pubsub::Pubsub;
use heronry_broker_pubsub::topic::recording;

/// Whether a request reads no row: a QoS 0 publish of a client that waits for nothing else, to a topic whose rights
/// are known and that no stream records.
pub fn is_routine_request(engine: &Engine, mqtt: &Mqtt, pubsub: &Pubsub, request: &Request) -> bool {
    let Some(message) = request.volatile_message() else {
        return false;
    };
    let Ok(Target::Topic(topic)) = target_of(engine, &request.client, message) else {
        return false;
    };
    let needs_rows = || {
        is_birth(engine.config(), &message.topic)
            || asks_twin(engine, &request.client, &message.topic)
            || recording::matches(engine, &topic)
            || mqtt.sessions.clients.if_awake(&request.client).is_none()
            || mqtt.sessions.may_answer(&request.client)
            || (lacks_subscribers(engine, mqtt, &topic) && pubsub.topics.may_reach_here(engine, &topic))
            || (mqtt.sequencer.knows_silent_shard() && pubsub.topics.routes.is_shaped(&topic))
            || (engine.may_have_profiles() && request_meets_profile(mqtt, &request.client, &topic))
    };
    mqtt.sequencer.needs_no_row(&request.client)
        && !needs_rows()
        && match engine.config().shard_of(&topic) == engine.id() {
            true => pubsub
                .topics
                .cached_access(engine, &topic, &request.client, message)
                .is_some(),
            false => pubsub.topics.routes.are_cached(&topic, false, engine),
        }
}

/// Whether a message of another shard reads no row.
pub fn is_routine_message(engine: &Engine, mqtt: &Mqtt, pubsub: &Pubsub, message: &PeerMessage) -> bool {
    match &message.body {
        _ if message_lacks_subscribers(engine, mqtt, pubsub, message) => false,
        _ if engine.may_have_profiles() && message_meets_profile(engine, mqtt, message) => false,
        Some(PeerBody::Publish(publish)) => pubsub
            .topics
            .cached_access(engine, &publish.topic, &publish.publisher, &publish.message)
            .is_some(),
        Some(PeerBody::Reply(reply)) if reply.routing.as_ref().is_some_and(|it| it.lacking.is_some()) => false,
        Some(PeerBody::Reply(_)) => mqtt.sequencer.publisher(message.call).is_some_and(|client| {
            mqtt.sequencer.needs_no_row(client) && !mqtt.sequencer.asks_birth(engine.config(), client, message.call)
        }),
        Some(PeerBody::Deliver(_) | PeerBody::Probe(_) | PeerBody::Echo(_)) => true,
        Some(PeerBody::Renew(renewal)) => renewal.vacant_filter.is_none(),
        Some(PeerBody::Renewed(_) | PeerBody::Recall(_)) => true,
        _ => false,
    }
}

/// Whether a delivery for a qualified topic may have to read rows: those of the index, or those of a subscriber that sleeps.
fn lacks_subscribers(engine: &Engine, mqtt: &Mqtt, topic: &str) -> bool {
    let (sessions, (connected, absent)) = (&mqtt.sessions, engine.mqtt_sessions());
    let Some(index) = sessions.subscriptions.cached(topic) else {
        return true;
    };
    let sleeps =
        |(key, _): &(&str, _)| split_at_byte(key, 0).is_none_or(|(_, name)| sessions.clients.if_awake(name).is_none());
    // More subscribers than a slice get the message in later steps.
    let few = || index.matching_at_most(topic, engine.config().limits.pubsub.follower_rows.max(1));
    sessions.count_awake() < connected + absent && few().is_some_and(|all| all.iter().any(sleeps))
}

/// The same for the topics that this step could deliver for.
fn message_lacks_subscribers(engine: &Engine, mqtt: &Mqtt, pubsub: &Pubsub, message: &PeerMessage) -> bool {
    let lacks = |topic: &str| lacks_subscribers(engine, mqtt, topic);
    match &message.body {
        Some(PeerBody::Publish(publish)) => {
            !publish.is_sequenced && lacks(&publish.topic) && pubsub.topics.may_reach_here(engine, &publish.topic)
        }
        Some(PeerBody::Deliver(deliver)) => {
            let mut members = deliver.members.iter();
            lacks(&deliver.publication.topic) || members.any(|it| mqtt.sessions.clients.if_awake(&it.client).is_none())
        }
        Some(PeerBody::Reply(reply)) => mqtt.sequencer.delivered_in(engine.id(), message.call, reply).any(lacks),
        _ => false,
    }
}

/// Whether the publisher may have a profile, or a subscriber that this step could deliver to.
fn request_meets_profile(mqtt: &Mqtt, client: &str, topic: &str) -> bool {
    !mqtt.sessions.clients.is_awake_and(client, Client::has_no_profile) || !mqtt.sessions.all_hear(topic)
}

/// Whether a subscriber that this step could deliver to may have a profile, or a publisher whose twin waits for it.
fn message_meets_profile(engine: &Engine, mqtt: &Mqtt, message: &PeerMessage) -> bool {
    let meets = |topic: &str| !mqtt.sessions.all_hear(topic);
    match &message.body {
        Some(PeerBody::Publish(publish)) => !publish.is_sequenced && meets(&publish.topic),
        Some(PeerBody::Deliver(deliver)) => meets(&deliver.publication.topic),
        Some(PeerBody::Reply(reply)) => {
            let client = mqtt
                .sequencer
                .publisher(message.call)
                .and_then(|name| mqtt.sessions.clients.if_awake(name));
            let may_report = engine.config().policies.have_labels() && client.is_some_and(|it| !it.has_no_profile());
            may_report || mqtt.sequencer.delivered_in(engine.id(), message.call, reply).any(meets)
        }
        _ => false,
    }
}
