//! Causes of incidents: their names and words, and the codes of each protocol that stand for them.

use heronry_mqtt::Reason;
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::stream::{StreamCondition, StreamError};

use crate::engine::Loss;
use crate::link::mqtt::LABEL_DENIED;
use crate::policy::LabelDenial;
use crate::quotas::Quota;

/// Declares each cause with its name and its words, which are also its documentation. A new one goes to the end:
/// its position is its number.
macro_rules! causes {
    ($($variant:ident = $name:literal, $words:literal;)*) => {
        /// Why an incident has happened, in any protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $(#[doc = $words] $variant,)*
        }

        impl Cause {
            /// Its name for programs.
            pub const fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }

            /// Its number between cluster nodes, which is never 0.
            pub const fn number(self) -> u32 {
                self as u32 + 1
            }

            /// The cause with this number, unless that is 0 or of a newer version.
            pub fn of_number(number: u32) -> Option<Self> {
                [$(Self::$variant),*].get(number.checked_sub(1)? as usize).copied()
            }

            /// A clause for people, in which "it" is the device.
            pub const fn words(self) -> &'static str {
                [$($words),*][self as usize]
            }
        }
    };
}

causes! {
    WrongPassword = "wrong-password", "the password was wrong";
    NoPassword = "no-password", "the account was missing, disabled or without such a password";
    UnknownAccount = "unknown-account", "there was no such account";
    NotVerified = "not-verified", "its token, its certificate or the login hook did not let it in";
    Disabled = "disabled", "the account was disabled";
    Banned = "banned", "it was banned";
    TlsFailed = "tls-failed", "the TLS handshake failed";
    NotAuthorized = "not-authorized", "it did not have the right";
    DeniedPublish = "denied-publish", "access rules did not let it publish";
    DeniedRetain = "denied-retain", "access rules did not let it set a retained value";
    DeniedSubscribe = "denied-subscribe", "access rules did not let it subscribe";
    DeniedDelivery = "denied-delivery", "access rules did not let it read the topic";
    DeniedMessage = "denied-message", "access rules did not allow the message";
    RateLimit = "rate-limit", "it was above a rate limit";
    Quota = "quota", "a quota or a limit was reached";
    TooLarge = "too-large", "a message was too large";
    InvalidTopic = "invalid-topic", "the topic or filter was not valid";
    Error = "error", "the answer was an error";
    QueueFull = "queue-full", "its queue was full";
    TooSlow = "too-slow", "it did not read fast enough";
    Expired = "expired", "the message expired in its queue";
    SessionExpired = "session-expired", "it did not come back before its session expired";
    SessionEnded = "session-ended", "its session ended before it had the message";
    Undeliverable = "undeliverable", "the other side did not take the message";
    Closed = "closed", "it said goodbye";
    SocketClosed = "socket-closed", "its socket was closed without a goodbye";
    KeepAlive = "keep-alive", "it was silent for too long";
    TakenOver = "taken-over", "another connection took its client identifier or resource";
    ProtocolError = "protocol-error", "it broke the protocol";
    PasswordChanged = "password-changed", "the password was changed";
    LoginExpired = "login-expired", "its token or certificate expired or was revoked";
    Operator = "operator", "an operator asked for that";
    EdgeLost = "edge-lost", "the cluster node with its connection was lost";
    Shutdown = "shutdown", "its cluster node stopped or was drained";
    Unavailable = "unavailable", "the cluster was busy or did not answer in time";
    AccountRemoved = "account-removed", "the account was removed";
    Restored = "restored", "the cluster was restored from a backup";
    DeniedLabel = "denied-label", "a security label did not allow it";
    DeniedCommand = "denied-command", "the sender did not have the right to command it";
    InvalidPayload = "invalid-payload", "a payload was not valid";
    NoRecipient = "no-recipient", "the recipient was not there";
    DeniedRequest = "denied-request", "the recipient refuses requests from the sender";
    Blocked = "blocked", "a block, an access list or isolation separates the two addresses";
    DeniedByOwner = "denied-by-owner", "the thing's owner did not allow it";
    Unreadable = "unreadable", "its profile could not read the message";
}

impl Cause {
    /// The cause behind a reason code of MQTT and its reason string.
    pub fn of_reason(reason: Reason, text: &str) -> Self {
        match Quota::for_client(reason) {
            Reason::BAD_USER_NAME_OR_PASSWORD => Self::WrongPassword,
            Reason::NOT_AUTHORIZED | Reason::BAD_AUTHENTICATION_METHOD => Self::NotAuthorized,
            LABEL_DENIED => Self::DeniedLabel,
            Reason::BANNED => Self::Banned,
            Reason::ADMINISTRATIVE_ACTION => Self::of_violation(text),
            Reason::KEEP_ALIVE_TIMEOUT => Self::KeepAlive,
            Reason::SESSION_TAKEN_OVER => Self::TakenOver,
            Reason::PAYLOAD_FORMAT_INVALID => Self::InvalidPayload,
            Reason::PACKET_TOO_LARGE => Self::TooLarge,
            Reason::MESSAGE_RATE_TOO_HIGH => Self::RateLimit,
            Reason::QUOTA_EXCEEDED => Self::Quota,
            Reason::MAXIMUM_CONNECT_TIME => Self::LoginExpired,
            Reason::TOPIC_NAME_INVALID | Reason::TOPIC_FILTER_INVALID => Self::InvalidTopic,
            Reason::SERVER_SHUTTING_DOWN => Self::Shutdown,
            Reason::SERVER_UNAVAILABLE
            | Reason::SERVER_BUSY
            | Reason::UNSPECIFIED_ERROR
            | Reason::IMPLEMENTATION_SPECIFIC_ERROR => Self::Unavailable,
            _ => Self::ProtocolError,
        }
    }

    /// The cause behind a stream error that an edge has decided on.
    pub fn of_stream_error(error: &StreamError) -> Self {
        let text = error.text.as_deref().unwrap_or_default();
        match &error.condition {
            StreamCondition::PolicyViolation if error.application.is_some() => Self::TooLarge,
            StreamCondition::PolicyViolation => Self::of_violation(text),
            StreamCondition::ResourceConstraint => Self::Quota,
            StreamCondition::ConnectionTimeout => Self::KeepAlive,
            StreamCondition::SystemShutdown | StreamCondition::SeeOtherHost(_) => Self::Shutdown,
            StreamCondition::Reset if text.contains("expired") => Self::LoginExpired,
            StreamCondition::Reset if text.contains("given up") => Self::EdgeLost,
            // Shards give no text when an operator or a new password ends a session.
            StreamCondition::Reset if text.is_empty() => Self::Operator,
            StreamCondition::Conflict => Self::TakenOver,
            StreamCondition::NotAuthorized => Self::NotAuthorized,
            StreamCondition::Reset | StreamCondition::InternalServerError => Self::Unavailable,
            _ => Self::ProtocolError,
        }
    }

    /// The cause behind a stanza error.
    pub fn of_stanza_error(error: &StanzaError) -> Self {
        match error.condition {
            _ if error.application.iter().any(|it| it.name() == "payload-too-big") => Self::TooLarge,
            _ if LabelDenial::has_caused(error) => Self::DeniedLabel,
            _ if Quota::of_error(error).is_some() => Self::Quota,
            Condition::ResourceConstraint | Condition::PolicyViolation => Self::Quota,
            Condition::Forbidden | Condition::NotAllowed | Condition::NotAuthorized => Self::NotAuthorized,
            _ => Self::Error,
        }
    }

    /// The cause for which a shard ends a session, by its name in metrics. `None` where the edge knows more, and for an
    /// account that is removed.
    pub(crate) fn of_session_end(name: &str) -> Option<Self> {
        Some(match name {
            "replaced" => Self::TakenOver,
            "displaced" => Self::Quota,
            "password-changed" => Self::PasswordChanged,
            "account-disabled" => Self::Disabled,
            "ended-by-operator" | "ended-by-admin" => Self::Operator,
            "edge-lost" => Self::EdgeLost,
            "not-resumed" => Self::SessionExpired,
            "too-slow" => Self::QueueFull,
            "frames-out-of-order" => Self::ProtocolError,
            _ => return None,
        })
    }

    /// As [`Self::of_session_end`], with the likeliest cause where the edge has named none.
    pub fn of_any_session_end(name: &str) -> Self {
        match name {
            "closed" => Self::Closed,
            "account-removed" => Self::AccountRemoved,
            _ => Self::of_session_end(name).unwrap_or(Self::SocketClosed),
        }
    }

    /// Both protocols have one code for all that an edge forbids. Only the text tells them apart.
    fn of_violation(text: &str) -> Self {
        match text {
            _ if text.contains("banned") => Self::Banned,
            _ if text.contains("limits.rate.") => Self::RateLimit,
            _ => Self::Quota,
        }
    }
}

impl From<Loss> for Cause {
    fn from(loss: Loss) -> Self {
        match loss {
            Loss::MqttQueueFull | Loss::StoreFull => Self::QueueFull,
            Loss::MqttMessageExpired => Self::Expired,
            Loss::MqttTooLarge => Self::TooLarge,
            Loss::MqttSessionExpired => Self::SessionExpired,
            Loss::MqttSessionEnded | Loss::MqttSharedMember | Loss::SessionEnded => Self::SessionEnded,
            Loss::Superseded | Loss::ItemsEvicted => Self::TooSlow,
            Loss::Dropped => Self::Operator,
            Loss::MqttSharedGroups | Loss::TopicEvicted => Self::Quota,
            Loss::MqttTopicReplaced | Loss::Federation | Loss::Component | Loss::Callback => Self::Undeliverable,
        }
    }
}
