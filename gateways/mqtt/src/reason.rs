//! Reason codes (§2.4), and errors that carry one.

/// A reason code of MQTT 5. The return codes of MQTT 3.1.1 are translated when a packet is read or written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reason(pub u8);

impl Reason {
    /// Success, a normal disconnection, or QoS 0 granted.
    pub const SUCCESS: Self = Self(0x00);
    /// Subscribed with QoS 1.
    pub const GRANTED_QOS_1: Self = Self(0x01);
    /// Subscribed with QoS 2.
    pub const GRANTED_QOS_2: Self = Self(0x02);
    /// The client leaves and wants its will published.
    pub const DISCONNECT_WITH_WILL: Self = Self(0x04);
    /// Accepted, but nobody is subscribed.
    pub const NO_MATCHING_SUBSCRIBERS: Self = Self(0x10);
    /// There was nothing to unsubscribe from.
    pub const NO_SUBSCRIPTION_EXISTED: Self = Self(0x11);
    /// The next step of an authentication.
    pub const CONTINUE_AUTHENTICATION: Self = Self(0x18);
    /// The client authenticates again.
    pub const REAUTHENTICATE: Self = Self(0x19);
    /// No other code fits.
    pub const UNSPECIFIED_ERROR: Self = Self(0x80);
    /// The packet cannot be parsed.
    pub const MALFORMED_PACKET: Self = Self(0x81);
    /// The packet can be parsed, but breaks a rule.
    pub const PROTOCOL_ERROR: Self = Self(0x82);
    /// The packet is valid, but this receiver does not take it.
    pub const IMPLEMENTATION_SPECIFIC_ERROR: Self = Self(0x83);
    /// The server does not speak this version.
    pub const UNSUPPORTED_PROTOCOL_VERSION: Self = Self(0x84);
    /// The server does not take this client identifier.
    pub const CLIENT_IDENTIFIER_NOT_VALID: Self = Self(0x85);
    /// The credentials are wrong.
    pub const BAD_USER_NAME_OR_PASSWORD: Self = Self(0x86);
    /// The client lacks the right.
    pub const NOT_AUTHORIZED: Self = Self(0x87);
    /// The server cannot serve now.
    pub const SERVER_UNAVAILABLE: Self = Self(0x88);
    /// The server is overloaded.
    pub const SERVER_BUSY: Self = Self(0x89);
    /// An administrator keeps the client out.
    pub const BANNED: Self = Self(0x8A);
    /// The server stops.
    pub const SERVER_SHUTTING_DOWN: Self = Self(0x8B);
    /// The authentication method is unknown, or has changed.
    pub const BAD_AUTHENTICATION_METHOD: Self = Self(0x8C);
    /// The client was silent for 1.5 keep-alive intervals.
    pub const KEEP_ALIVE_TIMEOUT: Self = Self(0x8D);
    /// Another connection has the same client identifier.
    pub const SESSION_TAKEN_OVER: Self = Self(0x8E);
    /// The topic filter is refused.
    pub const TOPIC_FILTER_INVALID: Self = Self(0x8F);
    /// The topic name is refused.
    pub const TOPIC_NAME_INVALID: Self = Self(0x90);
    /// Another exchange has this packet identifier.
    pub const PACKET_IDENTIFIER_IN_USE: Self = Self(0x91);
    /// No exchange has this packet identifier.
    pub const PACKET_IDENTIFIER_NOT_FOUND: Self = Self(0x92);
    /// Too many publishes are unacknowledged.
    pub const RECEIVE_MAXIMUM_EXCEEDED: Self = Self(0x93);
    /// The topic alias is 0 or above the maximum.
    pub const TOPIC_ALIAS_INVALID: Self = Self(0x94);
    /// The packet is above the size limit.
    pub const PACKET_TOO_LARGE: Self = Self(0x95);
    /// The sender is above its rate limit.
    pub const MESSAGE_RATE_TOO_HIGH: Self = Self(0x96);
    /// Another limit is reached.
    pub const QUOTA_EXCEEDED: Self = Self(0x97);
    /// An administrator has ended the connection.
    pub const ADMINISTRATIVE_ACTION: Self = Self(0x98);
    /// The payload is declared as UTF-8 and is not.
    pub const PAYLOAD_FORMAT_INVALID: Self = Self(0x99);
    /// The server has no retained messages.
    pub const RETAIN_NOT_SUPPORTED: Self = Self(0x9A);
    /// The server lacks this QoS.
    pub const QOS_NOT_SUPPORTED: Self = Self(0x9B);
    /// The client should connect elsewhere for now.
    pub const USE_ANOTHER_SERVER: Self = Self(0x9C);
    /// The client should connect elsewhere from now on.
    pub const SERVER_MOVED: Self = Self(0x9D);
    /// The server has no shared subscriptions.
    pub const SHARED_SUBSCRIPTIONS_NOT_SUPPORTED: Self = Self(0x9E);
    /// The client connects too often.
    pub const CONNECTION_RATE_EXCEEDED: Self = Self(0x9F);
    /// The connection has outlasted its authorization.
    pub const MAXIMUM_CONNECT_TIME: Self = Self(0xA0);
    /// The server has no subscription identifiers.
    pub const SUBSCRIPTION_IDENTIFIERS_NOT_SUPPORTED: Self = Self(0xA1);
    /// The server has no wildcards.
    pub const WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED: Self = Self(0xA2);

    /// Whether it reports a failure.
    pub const fn is_error(self) -> bool {
        self.0 >= Self::UNSPECIFIED_ERROR.0
    }

    /// The nearest CONNACK return code of MQTT 3.1.1 (its §3.2.2.3).
    pub(crate) fn to_return_code(self) -> u8 {
        match self {
            Self::SUCCESS => 0,
            Self::UNSUPPORTED_PROTOCOL_VERSION => 1,
            Self::CLIENT_IDENTIFIER_NOT_VALID => 2,
            Self::BAD_USER_NAME_OR_PASSWORD => 4,
            Self::NOT_AUTHORIZED | Self::BANNED => 5,
            _ => 3,
        }
    }

    pub(crate) fn from_return_code(code: u8) -> Result<Self, Error> {
        Ok(match code {
            0 => Self::SUCCESS,
            1 => Self::UNSUPPORTED_PROTOCOL_VERSION,
            2 => Self::CLIENT_IDENTIFIER_NOT_VALID,
            3 => Self::SERVER_UNAVAILABLE,
            4 => Self::BAD_USER_NAME_OR_PASSWORD,
            5 => Self::NOT_AUTHORIZED,
            _ => return Err(Error::malformed("unknown return code")),
        })
    }
}

/// Why a connection cannot go on (§4.13).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text} (reason code {:#04x})", reason.0)]
pub struct Error {
    /// The code for CONNACK or DISCONNECT.
    pub reason: Reason,
    /// The reason string.
    pub text: &'static str,
}

impl Error {
    /// An error with any code.
    pub const fn new(reason: Reason, text: &'static str) -> Self {
        Self { reason, text }
    }

    /// [`Reason::MALFORMED_PACKET`].
    pub const fn malformed(text: &'static str) -> Self {
        Self::new(Reason::MALFORMED_PACKET, text)
    }

    /// [`Reason::PROTOCOL_ERROR`].
    pub const fn protocol(text: &'static str) -> Self {
        Self::new(Reason::PROTOCOL_ERROR, text)
    }
}
