//! Limits as a client is told them: which one a refusal is due to, with its configuration key.

use std::sync::atomic::Ordering;

use super::Config;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::mqtt::{Action, LABEL_DENIED, LABEL_DENIED_TEXT, Message, RETAINED_PAGES};
use heronry_broker_engine::quotas::Quota;
use heronry_broker_engine::sizes::{Bound, FORMER_ITEM_BYTES};
use heronry_mqtt::Reason;

const TOO_MANY_SESSIONS: &str = "the account has too many sessions (limits.mqtt.sessions_per_account_max)";
const TOO_MANY_SUBSCRIPTIONS: &str = "the session has too many subscriptions (limits.mqtt.subscriptions_max)";
const TOPIC_IS_FULL: &str = "there are too many topics (limits.pubsub.nodes_per_shard_max, \
    limits.pubsub.topics_per_account_max), or this one is configured to refuse the message (pubsub#max_payload_size, \
    pubsub#publish_node_full)";
const MESSAGE_IS_REFUSED: &str = "the message is too large for a stanza (limits.pubsub.payload_bytes_max), too many \
    messages are in flight (limits.shard.forwards_max), or its recipient has no room for it";
const REQUEST_IS_REFUSED: &str = "the things service is busy, or the request exceeds one of its limits (limits.things)";

impl Config {
    fn level(&self) -> u32 {
        self.edge.responder.feature_level.load(Ordering::Relaxed)
    }

    /// The bound on a client's packet.
    pub(super) fn packet_bound(&self) -> Bound {
        let former = self.edge.limits.former_stanza_bytes_max;
        Bound::stanza(self.limits.packet_bytes_max, former, self.level())
    }

    fn item_bound(&self) -> Bound {
        let limits = &self.limits;
        Bound::item(limits.item_bytes_max, limits.former_item_bytes_max, self.level())
    }

    /// Bytes above the backlog limit for retained messages: a shard sends a round of pages, each perhaps with one of
    /// the largest payloads, before it waits for the socket.
    pub(super) fn retained_bytes(&self) -> usize {
        let largest = self.limits.payload_bytes_max.min(self.limits.item_bytes_max);
        (8 << 20) + RETAINED_PAGES * largest.saturating_sub(FORMER_ITEM_BYTES)
    }

    /// The bound that a message is beyond in whatever form it is stored.
    pub(super) fn bound_exceeded_by(&self, message: &Message) -> Option<Bound> {
        message.exceeds(self.limits.payload_bytes_max, self.item_bound())
    }

    /// The limit behind the shard's answer to a request, if there is one.
    pub(super) fn limit_behind(&self, request: &Action, reasons: &[u8]) -> Option<String> {
        let has = |reason: Reason| reasons.contains(&reason.0);
        let too_long = || format!("a topic or filter has at most {ID_BYTES_MAX} bytes");
        if let Some(quota) = reasons.first().and_then(|code| Quota::of_reason(Reason(*code))) {
            return Some(quota.text().to_owned());
        }
        match request {
            Action::Publish(_) if has(LABEL_DENIED) => Some(LABEL_DENIED_TEXT.to_owned()),
            Action::Publish(publish) if has(Reason::QUOTA_EXCEEDED) => {
                let (message, item) = (&publish.message, self.item_bound());
                let bound = self.bound_exceeded_by(message);
                let bound = bound.or_else(|| (message.to_xml().len() > item.bytes).then_some(item));
                let otherwise = match message.topic.split('/').next() {
                    Some("$xmpp") => MESSAGE_IS_REFUSED,
                    Some("$things") => REQUEST_IS_REFUSED,
                    _ => TOPIC_IS_FULL,
                };
                Some(bound.map_or_else(|| otherwise.to_owned(), |bound| bound.to_string()))
            }
            Action::Publish(publish) if has(Reason::TOPIC_NAME_INVALID) => {
                (publish.message.topic.len() > ID_BYTES_MAX).then(too_long)
            }
            Action::Subscribe(_) if has(Reason::QUOTA_EXCEEDED) => Some(TOO_MANY_SUBSCRIPTIONS.to_owned()),
            Action::Subscribe(request) if has(Reason::TOPIC_FILTER_INVALID) => {
                let mut filters = request.filters.iter();
                filters.any(|one| one.filter.len() > ID_BYTES_MAX).then(too_long)
            }
            _ => None,
        }
    }
}

/// The limit behind a shard's refusal of a session, if there is one.
pub(super) fn behind_refused_connect(reason: Reason) -> Option<&'static str> {
    let of_account = (reason == Reason::QUOTA_EXCEEDED).then_some(TOO_MANY_SESSIONS);
    Quota::of_reason(reason).map(Quota::text).or(of_account)
}
