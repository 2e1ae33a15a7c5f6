//! Requests of a BOSH client. The start tag of `<body/>` is parsed; payloads stay bytes.

use std::str::FromStr;
use std::time::Duration;

use super::{Condition, NS, NS_XMPP};
use crate::stream::framed;
use crate::xml::{self, Element, Frame, Framer, Limits, XmlError};

/// The greatest request ID (XEP-0124 §14.1).
const RID_MAX: u64 = (1 << 53) - 1;

/// Bounds on the start tag, which is read before its sender is known.
const TAG_LIMITS: Limits = Limits {
    attributes_max: 32,
    ..Limits::before_auth()
};

/// One request.
#[derive(Debug)]
pub struct Request {
    /// Its number (§14).
    pub rid: u64,
    /// Its session; `None` asks for a new one (§7.1).
    pub sid: Option<Box<str>>,
    /// How long a request of the new session may be held.
    pub wait: Option<Duration>,
    /// How many requests of the new session may be held.
    pub hold: Option<usize>,
    /// The client's highest version of BOSH.
    pub version: Option<(u32, u32)>,
    /// The `Content-Type` that the new session's responses are to have.
    pub content_type: Option<Box<str>>,
    /// The client will send nothing for this long (§10).
    pub pause: Option<Duration>,
    /// It ends the session (§13).
    pub terminates: bool,
    /// It restarts the stream (XEP-0206 §5).
    pub restarts: bool,
    /// The domain.
    pub to: Option<Box<str>>,
    /// Complete elements, one after the other.
    pub payloads: Vec<u8>,
    from: Option<Box<str>>,
    lang: Option<Box<str>>,
}

impl Request {
    /// Reads the body of an HTTP request.
    ///
    /// # Errors
    /// `bad-request` for anything but one `<body/>` with a `rid` and complete elements (§6). `policy-violation` when
    /// the payloads, with the namespace declarations that they inherit, are longer than `bytes_max`.
    pub fn parse(document: &[u8], bytes_max: usize) -> Result<Self, Condition> {
        let (tag, body, rest) = start_tag(document)?;
        let text = |name| body.attr(name).map(Box::from);
        let seconds = |name| Ok::<_, Condition>(number(body.attr(name))?.map(Duration::from_secs));
        let rid = number(body.attr("rid"))?.filter(|rid| *rid <= RID_MAX);
        let version = body.attr("ver").and_then(|version| version.split_once('.'));
        Ok(Self {
            rid: rid.ok_or(Condition::BadRequest)?,
            sid: text("sid"),
            wait: seconds("wait")?,
            hold: number(body.attr("hold"))?,
            version: version.and_then(|(major, minor)| major.parse().ok().zip(minor.parse().ok())),
            content_type: text("content"),
            pause: seconds("pause")?,
            terminates: body.attr("type") == Some("terminate"),
            restarts: matches!(body.attr_ns("restart", NS_XMPP), Some("true" | "1")),
            to: text("to"),
            payloads: payloads(tag, content(tag, rest).ok_or(Condition::BadRequest)?, bytes_max)?,
            from: text("from"),
            lang: text("xml:lang"),
        })
    }

    /// Whether it only asks for what the server has to send.
    pub fn is_poll(&self) -> bool {
        self.payloads.is_empty() && self.pause.is_none() && !self.terminates && !self.restarts
    }

    /// The stream header that it stands for; `domain` is used when it has no `to`.
    pub fn stream_header(&self, domain: &str) -> String {
        framed::client_header(|name| match name {
            "to" => self.to.as_deref().or(Some(domain)),
            "from" => self.from.as_deref(),
            "xml:lang" => self.lang.as_deref(),
            "version" => Some("1.0"),
            _ => None,
        })
    }
}

/// The session of a request of which only the beginning has arrived.
pub fn session_id(beginning: &[u8]) -> Option<Box<str>> {
    start_tag(beginning).ok()?.1.attr("sid").map(Box::from)
}

impl From<XmlError> for Condition {
    fn from(_: XmlError) -> Self {
        Self::BadRequest
    }
}

/// The start tag of `<body/>`, the same as an element without content, and what follows it.
fn start_tag(document: &[u8]) -> Result<(&[u8], Element, &[u8]), Condition> {
    let root = framed::root(document);
    let mut rest = root;
    let Some(Frame::Open(_)) = Framer::new().next(&mut rest, &TAG_LIMITS)? else {
        return Err(Condition::BadRequest);
    };
    let tag = &root[..root.len() - rest.len()];
    let unclosed = tag.strip_suffix(b"/>").or_else(|| tag.strip_suffix(b">"));
    let body = Element::parse([unclosed.unwrap_or_default(), b"/>"].concat(), &TAG_LIMITS)?;
    match body.is("body", NS) {
        true => Ok((tag, body, rest)),
        false => Err(Condition::BadRequest),
    }
}

/// `rest` without the end tag for `tag`; `None` when it does not end with that.
fn content<'a>(tag: &[u8], rest: &'a [u8]) -> Option<&'a [u8]> {
    if tag.ends_with(b"/>") {
        return rest.is_empty().then_some(rest);
    }
    let rest = rest.strip_suffix(b">")?.trim_ascii_end();
    Some(rest.strip_suffix(framed::name(tag))?.strip_suffix(b"</")?.trim_ascii())
}

/// The elements of `content`, each with the prefixes of `tag` that it may use.
fn payloads(tag: &[u8], mut content: &[u8], bytes_max: usize) -> Result<Vec<u8>, Condition> {
    let mut payloads = Vec::with_capacity(content.len());
    if content.is_empty() {
        return Ok(payloads);
    }
    let tag = xml::open::read(tag, &TAG_LIMITS)?;
    let prefixes = tag.prefixes().iter();
    let declarations: Vec<_> = prefixes
        .filter(|(_, ns)| &**ns != NS_XMPP)
        .map(|(prefix, ns)| (format!("{prefix}:"), format!("xmlns:{prefix}"), &**ns))
        .collect();
    while !content.is_empty() {
        // The stream applies its own limits.
        let element = xml::take_element(&mut content, &Limits::trusted())?;
        let used = declarations
            .iter()
            .filter(|(prefix, ..)| memchr::memmem::find(element, prefix.as_bytes()).is_some());
        framed::write_with_defaults(element, used.map(|(_, name, ns)| (name.as_str(), *ns)), &mut payloads);
        if payloads.len() > bytes_max {
            return Err(Condition::PolicyViolation);
        }
        content = content.trim_ascii_start();
    }
    Ok(payloads)
}

fn number<N: FromStr>(value: Option<&str>) -> Result<Option<N>, Condition> {
    value.map(str::parse).transpose().map_err(|_| Condition::BadRequest)
}
