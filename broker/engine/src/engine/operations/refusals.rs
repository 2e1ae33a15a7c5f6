//! Reasons of refusals: the values of the label `reason` of `heronry_shard_stanzas_refused_total`.

use crate::engine::{Event, Io, Output};
use heronry_xmpp::stanza::Condition;

/// Declares the enum and the list of its names together, so that the list cannot lack a reason.
macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// Why a stanza or a request is refused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RefusalReason {
            $($(#[$doc])* $variant,)*
        }

        impl RefusalReason {
            /// Every text that [`Event::Refused`] carries: the names of all reasons, and the conditions of the errors
            /// that refuse a registration (XEP-0077 §3.1).
            pub const NAMES: &[&str] = &[
                $($name,)*
                Condition::Conflict.name(),
                Condition::NotAcceptable.name(),
                Condition::ServiceUnavailable.name(),
                Condition::RecipientUnavailable.name(),
                Condition::InternalServerError.name(),
            ];

            /// The reason's name in metrics and traces.
            pub const fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }
    };
}

reasons! {
    /// The queue of a session is full.
    SessionQueueFull = "session-queue-full",
    /// An account has as many sessions as it may.
    SessionsPerAccount = "sessions-per-account",
    /// A component or another server has as many streams as it may.
    SessionsPerDomain = "sessions-per-domain",
    /// A component or another server names a sender that is not its own.
    InvalidFrom = "invalid-from",
    /// A component has no connection.
    ComponentUnavailable = "component-unavailable",
    /// The queue of a component is full.
    ComponentQueueFull = "component-queue-full",
    /// A component's privileged stanza is not permitted.
    ComponentForbidden = "component-forbidden",
    /// An account stores no more messages.
    StoreFull = "store-full",
    /// A session has no room for the results of its request.
    ResultsFull = "results-full",
    /// Too many stanzas wait for other shards.
    ForwardsFull = "forwards-full",
    /// Another shard has not taken a stanza in time.
    ForwardTimeout = "forward-timeout",
    /// The shard sheds load.
    Overload = "overload",
    /// Too many notifications wait to be delivered.
    OutboxFull = "outbox-full",
    /// Subscribers cannot be notified within their node's deadline.
    DeliveryDeadline = "delivery-deadline",
    /// Too many pubsub requests wait for the answers of all shards.
    GatheringsFull = "gatherings-full",
    /// Too many scans of rows wait.
    ScansFull = "scans-full",
    /// An account's pubsub nodes have not confirmed a change of its contacts in time.
    NodesNotTold = "nodes-not-told",
    /// Too many commands wait for other shards.
    CommandsFull = "commands-full",
    /// A request with a registration key or an invitation has failed.
    RegistrationKey = "registration-key",
    /// The multicast service does not take a stanza (XEP-0033).
    Multicast = "multicast",
    /// An access list forbids a stanza.
    AccessList = "access-list",
    /// A stanza would enter or leave an isolated domain.
    Isolation = "isolation",
    /// A session has sent directed presence to as many addresses as it may.
    DirectedPresence = "directed-presence",
    /// A change of a presence subscription has failed.
    Subscription = "subscription",
    /// An account cannot take a request for its presence.
    SubscriptionRequests = "subscription-requests",
    /// The queue of an MQTT session is full.
    MqttQueueFull = "mqtt-queue-full",
    /// A topic does not take an MQTT message or will.
    MqttPublish = "mqtt-publish",
    /// An MQTT subscription is not granted.
    MqttSubscribe = "mqtt-subscribe",
    /// An MQTT message matches more shared subscriptions than one effect can name.
    MqttGroups = "mqtt-groups",
    /// A shard or an edge is too far behind for an MQTT message with QoS 0.
    MqttBehind = "mqtt-behind",
    /// Access rules do not allow writing to a topic.
    RulePublish = "rule-publish",
    /// Access rules do not allow setting or deleting a retained value.
    RuleRetain = "rule-retain",
    /// Access rules do not allow a subscription or a read, or keep a message from a subscriber.
    RuleSubscribe = "rule-subscribe",
    /// Access rules do not allow a 1:1 message.
    RuleMessage = "rule-message",
    /// A security label is not in the domain's catalogue.
    LabelUnknown = "label-unknown",
    /// A security label is above its sender's clearance.
    LabelSender = "label-sender",
    /// A security label is above the clearance of the address that it is sent to.
    LabelRecipient = "label-recipient",
    /// A security label is above the clearance of its pubsub node or topic.
    LabelTopic = "label-topic",
    /// A message is kept from one of its readers for its security label.
    LabelWithheld = "label-withheld",
    /// A message is taken out of a queue because its node, or a rule about messages, has stopped allowing it.
    RightWithdrawn = "right-withdrawn",
    /// Too many dispatches of rooms wait for another shard.
    RoomBacklog = "room-backlog",
    /// A session is in as many rooms as it may.
    RoomsPerSession = "rooms-per-session",
    /// Too many searches for rooms wait for other shards.
    RoomSearchesFull = "room-searches-full",
    /// A domain has as many connections as its quota allows.
    QuotaConnections = "quota-connections",
    /// A domain has as many topics as its quota allows.
    QuotaTopics = "quota-topics",
    /// A domain stores as many bytes as its quota allows.
    QuotaStoredBytes = "quota-stored-bytes",
    /// A stream that records a publish is full, and refuses.
    StreamFull = "stream-full",
    /// A publish is too large for as many streams as record it.
    StreamCopies = "stream-copies",
}

impl Io<'_> {
    /// Counts one refusal.
    pub fn count_refusal(&mut self, reason: RefusalReason) {
        self.out.push(Output::Count(Event::Refused(reason.name())));
    }
}
