//! Errors, in kinds that every protocol has a code for.

use std::{io, net::SocketAddr};

use axum::http::StatusCode;
use heronry_client::{
    RequestError, SendError,
    stanza::{Condition, StanzaError},
};

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    /// What a gateway maps to its protocol's code.
    pub kind: ErrorKind,
    /// A sentence for the client. It may quote the request, so it must be escaped.
    pub text: String,
}

/// The class of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is malformed.
    BadRequest,
    /// Credentials are missing or wrong.
    Unauthorized,
    /// The account lacks the right.
    Forbidden,
    /// There is no such topic, item or record.
    NotFound,
    /// It exists already, or has changed meanwhile.
    Conflict,
    /// The payload exceeds a limit.
    TooLarge,
    /// The broker or the device does not implement it.
    Unsupported,
    /// A limit is reached; a later attempt may succeed.
    Busy,
    /// The broker or the device cannot be reached.
    Unavailable,
    /// No answer came in time; the request may have been carried out.
    Timeout,
}

/// Why a gateway cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address cannot be bound.
    #[error("{key}: cannot listen at {address}: {error}")]
    Listen {
        /// The configuration key that names it.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// The operating system's reason.
        error: io::Error,
    },
    /// The configuration cannot be used; one sentence for the operator.
    #[error("{0}")]
    Config(String),
}

impl Error {
    /// The refusal of a payload above [`Limits::payload_bytes_max`](crate::Limits::payload_bytes_max).
    pub fn payload_too_large(bytes_max: usize) -> Self {
        let keys = "limits.payload_bytes_max, limits.gateway.payload_bytes_max";
        Self::new(
            ErrorKind::TooLarge,
            format!("a payload has at most {bytes_max} bytes ({keys})"),
        )
    }

    /// An error with a sentence for the client.
    pub fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: text.into(),
        }
    }

    /// The HTTP status of its kind.
    pub const fn status(&self) -> StatusCode {
        self.kind.status()
    }

    /// The same for every wrong credential, so that it does not reveal which accounts exist.
    pub(crate) fn unauthorized() -> Self {
        Self::new(ErrorKind::Unauthorized, "the credentials are not valid")
    }

    pub(crate) fn disconnected() -> Self {
        Self::new(ErrorKind::Unavailable, "there is no connection to the broker")
    }
}

impl ErrorKind {
    /// The HTTP status (RFC 9110 §15).
    pub const fn status(self) -> StatusCode {
        match self {
            Self::BadRequest => StatusCode::BAD_REQUEST,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Conflict => StatusCode::CONFLICT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Unsupported => StatusCode::NOT_IMPLEMENTED,
            Self::Busy => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

impl From<&StanzaError> for Error {
    fn from(error: &StanzaError) -> Self {
        use Condition as C;
        let kind = match error.condition {
            _ if error
                .application
                .iter()
                .any(|detail| detail.name() == "payload-too-big") =>
            {
                ErrorKind::TooLarge
            }
            C::PolicyViolation
                if error
                    .text
                    .as_deref()
                    .is_some_and(|text| text.contains("stanza_bytes_max")) =>
            {
                ErrorKind::TooLarge
            }
            C::BadRequest | C::JidMalformed | C::NotAcceptable | C::UnexpectedRequest => ErrorKind::BadRequest,
            C::Forbidden | C::NotAllowed | C::NotAuthorized | C::PolicyViolation => ErrorKind::Forbidden,
            C::RegistrationRequired | C::SubscriptionRequired => ErrorKind::Forbidden,
            C::ItemNotFound | C::Gone | C::RemoteServerNotFound => ErrorKind::NotFound,
            C::Conflict => ErrorKind::Conflict,
            C::FeatureNotImplemented => ErrorKind::Unsupported,
            C::ResourceConstraint => ErrorKind::Busy,
            C::RemoteServerTimeout => ErrorKind::Timeout,
            _ => ErrorKind::Unavailable,
        };
        match &error.text {
            Some(text) => Self::new(kind, format!("{error}: {text}")),
            None => Self::new(kind, error.to_string()),
        }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        let kind = match &error {
            RequestError::Refused(refusal) => return Self::from(&**refusal),
            RequestError::Disconnected => return Self::disconnected(),
            RequestError::Timeout => ErrorKind::Timeout,
            RequestError::TooLong => {
                return Self::new(ErrorKind::TooLarge, "the request is too long (limits.stanza_bytes_max)");
            }
            RequestError::Malformed => ErrorKind::Unavailable,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<SendError> for Error {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Disconnected => Self::disconnected(),
            SendError::TooLong => Self::new(ErrorKind::TooLarge, "the message is too long (limits.stanza_bytes_max)"),
        }
    }
}

impl From<tokio::time::error::Elapsed> for Error {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        RequestError::Timeout.into()
    }
}
