//! Routine steps of MQTT (see `shard::routine`): a message with QoS 0 to a topic whose rights are cached.

use super::publishing::Target;
use crate::engine::Shard;
use crate::mqtt::link::{Action, Message, Request};
use crate::mqtt::peer::{PeerBody, PeerMessage};

impl Request {
    /// The message that it publishes, if that has QoS 0 and is not retained.
    pub(crate) fn volatile_message(&self) -> Option<&Message> {
        match &self.action {
            Some(Action::Publish(publish)) if publish.message.is_volatile() => Some(&publish.message),
            _ => None,
        }
    }
}

impl Shard {
    pub(crate) fn is_routine_mqtt_request(&self, request: &Request) -> bool {
        let Some(message) = request.volatile_message() else {
            return false;
        };
        let Ok(Target::Topic(topic)) = self.target_of(&request.client, message) else {
            return false;
        };
        self.only_publishes(&request.client)
            && (self.config.shard_of(&topic) != self.id
                || self.cached_access(&topic, &request.client, message).is_some())
    }

    pub(crate) fn is_routine_mqtt_message(&self, message: &PeerMessage) -> bool {
        match &message.body {
            Some(PeerBody::Publish(publish)) => self
                .cached_access(&publish.topic, &publish.publisher, &publish.message)
                .is_some(),
            Some(PeerBody::Reply(_)) => self
                .mqtt
                .calls
                .volatile_publisher(message.call)
                .is_some_and(|client| self.only_publishes(client)),
            Some(PeerBody::Deliver(_) | PeerBody::Probe(_) | PeerBody::Echo(_)) => true,
            _ => false,
        }
    }

    /// Whether an account has MQTT sessions, which may get its XMPP messages.
    pub(crate) fn has_mqtt_sessions(&self, account: &str) -> bool {
        !self.mqtt.sessions.subscriptions.is_empty() && self.mqtt.sessions.count_of(account) > 0
    }

    /// Whether no other request of a client goes on when one of its publishes ends.
    fn only_publishes(&self, client: &str) -> bool {
        let client = self.mqtt.sessions.clients.get(client);
        client.is_some_and(|client| client.frames.as_ref().is_none_or(|frames| frames.are_direct()))
    }
}
