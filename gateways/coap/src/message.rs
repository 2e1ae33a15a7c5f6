//! Messages: builders and accessors for the packets of coap-lite, and error responses.

use coap_lite::{CoapOption, MessageClass, Packet, ResponseType, option_value::OptionValueU32};
use heronry_gateway::{Error, ErrorKind, Payload};

use crate::formats;

/// Keeps an error response below the 136 bytes that may go to an unverified address (RFC 9175 §2.4).
const DIAGNOSTIC_BYTES_MAX: usize = 112;
const RETRY_AFTER_SECONDS: u32 = 5;

pub(crate) fn packet(code: MessageClass) -> Packet {
    let mut packet = Packet::new();
    packet.header.code = code;
    packet
}

pub(crate) fn response(code: ResponseType) -> Packet {
    packet(MessageClass::Response(code))
}

pub(crate) trait PacketExt {
    /// The digit before the dot of the code: 0 for requests, 2 for success, 7 for signals.
    fn class(&self) -> u8;
    fn values(&self, option: CoapOption) -> impl Iterator<Item = &[u8]>;
    fn uint(&self, option: CoapOption) -> Option<u32>;
    fn to_payload(&self) -> Payload;
    /// The bytes of the message in a datagram.
    fn encode(&self) -> Vec<u8>;
    fn with_uint(self, option: CoapOption, value: u32) -> Self;
    fn with_option(self, option: CoapOption, value: impl Into<Vec<u8>>) -> Self;
    fn with_path(self, option: CoapOption, path: &str) -> Self;
    fn with_token(self, token: &[u8]) -> Self;
    fn with_body(self, body: impl Into<Vec<u8>>) -> Self;
    fn with_payload(self, payload: &Payload) -> Self;
}

impl PacketExt for Packet {
    fn class(&self) -> u8 {
        u8::from(self.header.code) >> 5
    }

    fn values(&self, option: CoapOption) -> impl Iterator<Item = &[u8]> {
        self.get_option(option).into_iter().flatten().map(Vec::as_slice)
    }

    fn uint(&self, option: CoapOption) -> Option<u32> {
        Some(self.get_first_option_as::<OptionValueU32>(option)?.ok()?.0)
    }

    fn to_payload(&self) -> Payload {
        let media_type = self.uint(CoapOption::ContentFormat).map(formats::media_type);
        Payload::new(self.payload.clone(), media_type.as_deref())
    }

    fn encode(&self) -> Vec<u8> {
        self.to_bytes_unlimited()
            .expect("only a size limit makes encoding fail")
    }

    fn with_uint(mut self, option: CoapOption, value: u32) -> Self {
        self.clear_option(option);
        self.add_option_as(option, OptionValueU32(value));
        self
    }

    fn with_option(mut self, option: CoapOption, value: impl Into<Vec<u8>>) -> Self {
        self.add_option(option, value.into());
        self
    }

    fn with_path(self, option: CoapOption, path: &str) -> Self {
        path.split_terminator('/')
            .fold(self, |packet, segment| packet.with_option(option, segment))
    }

    fn with_token(mut self, token: &[u8]) -> Self {
        self.set_token(token.to_vec());
        self
    }

    fn with_body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.payload = body.into();
        self
    }

    fn with_payload(self, payload: &Payload) -> Self {
        let packet = self.with_body(&*payload.bytes);
        match &payload.content_type {
            Some(media_type) => packet.with_uint(CoapOption::ContentFormat, formats::number(media_type)),
            None => packet,
        }
    }
}

/// An error response with its diagnostic payload (RFC 7252 §5.5.2).
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: ResponseType,
    pub(crate) error: Error,
    /// The largest body that would be accepted, in bytes (RFC 7959 §2.9.3).
    size_max: Option<u32>,
}

impl Failure {
    /// A mistake of the client.
    pub(crate) fn new(code: ResponseType, text: impl Into<String>) -> Self {
        Self {
            code,
            ..Self::of(ErrorKind::BadRequest, text)
        }
    }

    pub(crate) fn of(kind: ErrorKind, text: impl Into<String>) -> Self {
        Error::new(kind, text.into()).into()
    }

    pub(crate) fn too_large(bytes_max: usize) -> Self {
        Self {
            size_max: bytes_max.try_into().ok(),
            ..Self::of(
                ErrorKind::TooLarge,
                heronry_gateway::Error::payload_too_large(bytes_max).to_string(),
            )
        }
    }

    pub(crate) fn method(allowed: &str) -> Self {
        Self::new(ResponseType::MethodNotAllowed, format!("use {allowed}"))
    }

    pub(crate) fn into_response(self) -> Packet {
        let text = &self.error.text;
        let packet = response(self.code).with_body(&text[..text.floor_char_boundary(DIAGNOSTIC_BYTES_MAX)]);
        match (self.size_max, self.error.kind) {
            (Some(size), _) => packet.with_uint(CoapOption::Size1, size),
            (_, ErrorKind::Busy | ErrorKind::Unavailable) => packet.with_uint(CoapOption::MaxAge, RETRY_AFTER_SECONDS),
            _ => packet,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match error.kind {
            ErrorKind::BadRequest => ResponseType::BadRequest,
            ErrorKind::Unauthorized => ResponseType::Unauthorized,
            ErrorKind::Forbidden => ResponseType::Forbidden,
            ErrorKind::NotFound => ResponseType::NotFound,
            ErrorKind::Conflict => ResponseType::Conflict,
            ErrorKind::TooLarge => ResponseType::RequestEntityTooLarge,
            ErrorKind::Unsupported => ResponseType::NotImplemented,
            ErrorKind::Busy => ResponseType::TooManyRequests,
            ErrorKind::Unavailable => ResponseType::ServiceUnavailable,
            ErrorKind::Timeout => ResponseType::GatewayTimeout,
        };
        Self {
            code,
            error,
            size_max: None,
        }
    }
}
