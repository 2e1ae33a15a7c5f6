//! Requests with checked options (RFC 7252 §5.4).

use std::time::Duration;

use coap_lite::{CoapOption, MessageClass, Packet, RequestType, ResponseType};
use heronry_gateway::{Credentials, ErrorKind};

use crate::{
    blocks::Block,
    message::{Failure, PacketExt},
};

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) method: RequestType,
    /// Segments joined by `/`, without a leading one.
    pub(crate) path: String,
    pub(crate) query: Vec<String>,
    pub(crate) block1: Option<Block>,
    pub(crate) block2: Option<Block>,
    pub(crate) packet: Packet,
}

impl Request {
    pub(crate) fn parse(packet: Packet) -> Result<Self, Failure> {
        let MessageClass::Request(method) = packet.header.code else {
            return Err(Failure::method("GET, PUT, POST or DELETE"));
        };
        check_critical_options(&packet)?;
        let texts = |option| {
            let texts = packet.values(option).map(|value| String::from_utf8(value.to_vec()));
            texts
                .collect::<Result<Vec<_>, _>>()
                .map_err(|_| Failure::of(ErrorKind::BadRequest, "the URI is not UTF-8"))
        };
        Ok(Self {
            method,
            path: texts(CoapOption::UriPath)?.join("/"),
            query: texts(CoapOption::UriQuery)?,
            block1: Block::read(&packet, CoapOption::Block1)?,
            block2: Block::read(&packet, CoapOption::Block2)?,
            packet,
        })
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find_map(|pair| value_of(pair, name))
    }

    /// The values of a parameter that may be repeated.
    pub(crate) fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter_map(move |pair| value_of(pair, name))
    }

    /// The credentials in the query.
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        match self.parameter("token") {
            Some(token) => Some(Credentials::token(token)),
            None => Some(Credentials::password(
                self.parameter("user")?,
                self.parameter("password")?,
            )),
        }
    }

    /// The parameter `expires_in`, in seconds.
    pub(crate) fn expiry(&self) -> Result<Option<Duration>, Failure> {
        let seconds = self.parameter("expires_in").map(str::parse).transpose();
        let seconds = seconds.map_err(|_| Failure::of(ErrorKind::BadRequest, "expires_in is a number of seconds"))?;
        Ok(seconds.map(Duration::from_secs))
    }

    /// Whether the client asks for notifications (RFC 7641 §2, RFC 7959 §2.6).
    pub(crate) fn observes(&self) -> bool {
        self.packet.uint(CoapOption::Observe) == Some(0) && self.block2.is_none_or(|block| block.number == 0)
    }

    /// Fails if the response has another format than the Accept option names. Payloads are never converted.
    pub(crate) fn accept(&self, response: Packet) -> Result<Packet, Failure> {
        match (
            self.packet.uint(CoapOption::Accept),
            response.uint(CoapOption::ContentFormat),
        ) {
            (Some(wanted), Some(format)) if wanted != format => Err(Failure::new(
                ResponseType::NotAcceptable,
                format!("the value has content format {format}"),
            )),
            _ => Ok(response),
        }
    }
}

fn value_of<'a>(pair: &'a str, name: &str) -> Option<&'a str> {
    pair.strip_prefix(name)?.strip_prefix('=')
}

/// Critical options have odd numbers. One that is too long or repeated counts as unknown (§5.4.3, §5.4.5).
fn check_critical_options(packet: &Packet) -> Result<(), Failure> {
    for (&number, values) in packet.options().filter(|(number, _)| *number % 2 == 1) {
        let (bytes_max, count_max) = match CoapOption::from(number) {
            CoapOption::UriPath | CoapOption::UriQuery => (255, 64),
            CoapOption::UriHost => (255, 1),
            CoapOption::UriPort | CoapOption::Accept => (2, 1),
            CoapOption::Block1 | CoapOption::Block2 => (3, 1),
            CoapOption::ProxyUri | CoapOption::ProxyScheme => {
                return Err(Failure::new(ResponseType::ProxyingNotSupported, "this is not a proxy"));
            }
            _ => (0, 0),
        };
        if values.len() > count_max || values.iter().any(|value| value.len() > bytes_max) {
            let text = format!("option {number} is unsupported, too long or repeated");
            return Err(Failure::new(ResponseType::BadOption, text));
        }
    }
    Ok(())
}
