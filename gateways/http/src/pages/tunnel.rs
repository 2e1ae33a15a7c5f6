//! XEP-0332: HTTP over XMPP, as its client. Bodies are `text`, `xml`, `base64` or `chunkedBase64` (§4.2); the other
//! encodings are declined.

use std::{collections::BTreeMap, time::Duration};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderName, HeaderValue, StatusCode, header, request::Parts},
    response::Response,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use heronry_client::{
    jid::Jid,
    stanza::{Kind, MessageType, PresenceType, Stanza},
    xml::Element,
};
use heronry_gateway::{Error, ErrorKind, Limits, Session, Tap, random_id};
use heronry_xmpp::xml::are_chars;
use tokio::time::timeout;

const NS: &str = "urn:xmpp:http";
const NS_HEADERS: &str = "http://jabber.org/protocol/shim";

/// A larger request body is sent in chunks of this size.
const CHUNK_BYTES: usize = 8 << 10;

/// Chunks that may overtake a missing one (§4.2.4). More: the response is cut off.
const EARLY_MAX: usize = 16;

/// How long a device may take to show its presence.
const LOCATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The headers that pass, in either direction. Others could act on the gateway's origin or connection (§6.1).
const HEADERS: &str = "accept accept-encoding accept-language accept-ranges allow cache-control content-disposition \
    content-encoding content-language content-range content-type etag expires if-match if-modified-since if-none-match \
    if-range last-event-id last-modified location range retry-after user-agent vary x-csrf-token x-requested-with";

pub(super) struct Tunnel<'a> {
    pub(super) session: Session,
    pub(super) device: Jid,
    pub(super) limits: &'a Limits,
    pub(super) more_headers: &'a [&'a str],
}

/// The chunks of one response. Dropped early, it tells the device to stop.
struct Chunks {
    session: Session,
    device: Jid,
    tap: Tap,
    stream_id: String,
    timeout: Duration,
    /// `None` after the last.
    next: Option<u64>,
    early: BTreeMap<u64, Element>,
}

/// The full JID of a device. For a bare one its presence is subscribed, which the device may deny (§4.3.1.2).
pub(super) async fn locate(session: &Session, device: Jid) -> Result<Jid, Error> {
    if !device.is_bare() {
        return Ok(device);
    }
    session.client().roster().await?;
    let located = timeout(LOCATE_TIMEOUT, session.things().locate(&device.to_bare())).await;
    Ok(located.map_err(|_| failure("is offline, or does not share its presence"))??)
}

impl Tunnel<'_> {
    pub(super) async fn exchange(self, request: Request, resource: &str) -> Result<Response, Error> {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, self.limits.body_bytes_max)
            .await
            .ok()
            .filter(|_| are_chars(resource));
        let body = body.ok_or_else(|| Error::new(ErrorKind::BadRequest, "the request cannot be forwarded"))?;
        let device = self.device.clone();
        let tap = self.session.tap(move |stanza| stanza.from.as_ref() == Some(&device));
        let resp = match self.ask(self.req("req", &head, resource, body.len()), &body).await {
            // slixmpp knows the element only by another name.
            Err(error) if error.kind == ErrorKind::Unsupported => {
                self.ask(self.req("request", &head, resource, body.len()), &body).await
            }
            resp => resp,
        };
        resp?
            .and_then(|resp| self.response(&resp, tap))
            .ok_or_else(|| failure("has sent a malformed response"))
    }

    async fn ask(&self, req: Element, body: &[u8]) -> Result<Option<Element>, Error> {
        let (data, chunks) = encode(body);
        let request = heronry_client::Request::set(req.with_children(data)).to(self.device.clone());
        let client = self.session.client();
        let asking = async { client.request(request).await.map_err(Error::from) };
        let sending = async {
            for chunk in &chunks {
                client.send(message(&self.device, chunk)).await?;
            }
            Ok(())
        };
        futures::try_join!(asking, sending).map(|(resp, ())| resp)
    }

    fn req(&self, name: &'static str, head: &Parts, resource: &str, body_bytes: usize) -> Element {
        let length = body_bytes.to_string();
        let passed = head
            .headers
            .iter()
            .filter(|(name, _)| self.passes(name) || *name == header::HOST);
        let headers = passed
            .filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)))
            .chain((body_bytes > 0).then_some(("content-length", &*length)))
            .map(|(name, value)| {
                Element::new("header", NS_HEADERS)
                    .with_attr("name", name)
                    .with_text(value)
            });
        Element::new(name, NS)
            .with_attr("method", head.method.as_str())
            .with_attr("resource", resource)
            .with_attr("version", "1.1")
            .with_attr("sipub", "false")
            .with_attr("ibb", "false")
            .with_attr("jingle", "false")
            .with_child(Element::new("headers", NS_HEADERS).with_children(headers))
    }

    fn response(&self, resp: &Element, tap: Tap) -> Option<Response> {
        let status = resp
            .attr("statusCode")?
            .parse::<StatusCode>()
            .ok()
            .filter(|status| !status.is_informational())?;
        let mut response = Response::new(match resp.child("data", NS).and_then(|data| data.children().next()) {
            Some(data) => self.body(data, tap)?,
            None => Body::empty(),
        });
        *response.status_mut() = status;
        for header in resp
            .child("headers", NS_HEADERS)
            .into_iter()
            .flat_map(Element::children)
        {
            if let Some(name) = header.attr("name")?.parse().ok().filter(|name| self.passes(name)) {
                response
                    .headers_mut()
                    .append(name, HeaderValue::from_str(header.text().trim()).ok()?);
            }
        }
        // Whatever the device says, its page is not for a shared cache.
        response
            .headers_mut()
            .append(header::CACHE_CONTROL, HeaderValue::from_static("private"));
        Some(response)
    }

    fn body(&self, data: &Element, tap: Tap) -> Option<Body> {
        match data.name() {
            "text" => Some(data.text().into()),
            "xml" => Some(data.children().next()?.to_bytes().into()),
            "base64" => decode(data).map(Body::from),
            "chunkedBase64" => {
                let chunks = Chunks {
                    session: self.session.clone(),
                    device: self.device.clone(),
                    tap,
                    stream_id: data.attr("streamId")?.to_owned(),
                    timeout: self.limits.idle_timeout,
                    next: Some(0),
                    early: BTreeMap::new(),
                };
                Some(Body::from_stream(futures::stream::try_unfold(chunks, Chunks::advance)))
            }
            _ => None,
        }
    }

    fn passes(&self, name: &HeaderName) -> bool {
        HEADERS.split(' ').any(|known| name == known) || self.more_headers.contains(&name.as_str())
    }
}

impl Chunks {
    async fn advance(mut self) -> Result<Option<(Bytes, Self)>, Error> {
        let Some(number) = self.next else { return Ok(None) };
        let broken = || failure("has not completed its response");
        let chunk = timeout(self.timeout, self.receive(number)).await?.ok_or_else(broken)?;
        self.next = (!matches!(chunk.attr("last"), Some("true" | "1"))).then_some(number + 1);
        Ok(Some((decode(&chunk).ok_or_else(broken)?, self)))
    }

    async fn receive(&mut self, number: u64) -> Option<Element> {
        while !self.early.contains_key(&number) && self.early.len() <= EARLY_MAX {
            let stanza = self
                .tap
                .next()
                .await
                .filter(|stanza| stanza.kind != Kind::Presence(PresenceType::Unavailable))?;
            let is_ours = |child: &Element| child.is("chunk", NS) && child.attr("streamId") == Some(&self.stream_id);
            if let Some(chunk) = stanza.root_element().ok()?.into_children().find(is_ours) {
                self.early.insert(chunk.attr("nr")?.parse().ok()?, chunk);
            }
        }
        self.early.remove(&number)
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        if self.next.is_some() {
            let close = message(
                &self.device,
                &Element::new("close", NS).with_attr("streamId", &*self.stream_id),
            );
            let client = self.session.client().clone();
            tokio::spawn(async move { client.send(close).await });
        }
    }
}

/// The `<data/>` of a request, and the chunks that follow it.
fn encode(body: &[u8]) -> (Option<Element>, Vec<Element>) {
    let data = |encoded| Some(Element::new("data", NS).with_child(encoded));
    if body.len() > CHUNK_BYTES {
        let (id, count) = (random_id(), body.len().div_ceil(CHUNK_BYTES));
        let chunks = body.chunks(CHUNK_BYTES).enumerate().map(|(number, bytes)| {
            Element::new("chunk", NS)
                .with_attr("streamId", &*id)
                .with_attr("nr", number.to_string())
                .with_attr("last", (number + 1 == count).to_string())
                .with_text(STANDARD.encode(bytes))
        });
        return (
            data(Element::new("chunkedBase64", NS).with_attr("streamId", &*id)),
            chunks.collect(),
        );
    }
    let whole = match std::str::from_utf8(body) {
        Ok("") => None,
        Ok(text) if are_chars(text) => data(Element::new("text", NS).with_text(text)),
        _ => data(Element::new("base64", NS).with_text(STANDARD.encode(body))),
    };
    (whole, Vec::new())
}

fn decode(element: &Element) -> Option<Bytes> {
    let compact: String = element.text().split_ascii_whitespace().collect();
    STANDARD.decode(compact).ok().map(Bytes::from)
}

fn message(to: &Jid, content: &Element) -> Stanza {
    Stanza::message(MessageType::Normal, [content]).with_to(to.clone())
}

fn failure(what: &str) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the device {what}"))
}
