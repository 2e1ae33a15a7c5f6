//! Requests to a pubsub service from raw sessions (XEP-0060), for everything that is not measured.

use std::{
    fmt::Write as _,
    future::poll_fn,
    time::{Duration, SystemTime},
};

use anyhow::{Context, bail};
use heronry_client::{
    connection::{OpenSession, Transport},
    xml::Element,
};
use heronry_xmpp::xep::data_forms::{Field, Form, Kind};
use memchr::memmem;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};

use super::Numbered;
use crate::{
    options::{PubsubOptions, ServerOptions},
    traffic::{End, Stopped},
};

const NS: &str = "http://jabber.org/protocol/pubsub";
const OWNER: &str = "http://jabber.org/protocol/pubsub#owner";
const CONFIG: &str = "http://jabber.org/protocol/pubsub#node_config";

/// How long a server may take for a request.
const PATIENCE: Duration = Duration::from_secs(60);

/// A session with a name.
#[derive(Debug)]
pub struct Session<S = Transport> {
    /// Its socket.
    pub end: End<S>,
    /// Its address.
    pub jid: String,
}

/// A pubsub service.
#[derive(Clone, Debug)]
pub struct Service {
    /// Its address.
    pub address: String,
}

/// The request that publishes an item, all but its number.
#[derive(Clone, Debug)]
pub struct Publication {
    /// What is before the number in the id of the request, between that and the one in the id of the item, and after
    /// the payload.
    pub(super) start: &'static str,
    pub(super) between_ids: String,
    pub(super) end: &'static str,
    pub(super) payload: Numbered,
}

/// What a node does with items.
#[derive(Clone, Copy, Debug)]
pub struct NodeKind {
    /// How many it keeps; 0: none, they are only passed on.
    pub items: u32,
}

impl From<OpenSession> for Session {
    fn from(session: OpenSession) -> Self {
        Self {
            jid: session.jid.as_str().to_owned(),
            end: session.into(),
        }
    }
}

impl Service {
    /// The service that the options name, or the usual one of the accounts' domain.
    pub fn new(options: &PubsubOptions, server: &ServerOptions) -> Self {
        let named = options.service.clone();
        Self {
            address: named.unwrap_or_else(|| format!("pubsub.{}", server.domain)),
        }
    }

    /// An id that no node has had.
    pub fn new_node() -> String {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        format!("loadtest-{}", now.as_micros())
    }

    /// Makes a node to which everybody may publish and subscribe.
    ///
    /// # Errors
    /// When the service refuses, in its words.
    pub async fn create<S>(&self, owner: &mut Session<S>, node: &str, kind: NodeKind) -> anyhow::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let asked = self.ask(owner, &Self::creation(node, kind)).await;
        asked.with_context(|| format!("creating node {node}"))
    }

    /// The payload of the request of [`create`](Self::create).
    pub(crate) fn creation(node: &str, kind: NodeKind) -> Element {
        let mut fields = vec![Field::new("pubsub#persist_items", u8::from(kind.items > 0).to_string())];
        if kind.items > 0 {
            fields.push(Field::new("pubsub#max_items", kind.items.to_string()));
        }
        Self::creation_with(node, fields)
    }

    /// The same for a node that has the server's defaults but for its openness and these fields.
    pub(crate) fn creation_with(node: &str, fields: Vec<Field>) -> Element {
        let open = [
            ("pubsub#access_model", "open"),
            ("pubsub#publish_model", "open"),
            ("pubsub#send_last_published_item", "never"),
        ];
        let fields = open
            .into_iter()
            .map(|(var, value)| Field::new(var, value.to_owned()))
            .chain(fields);
        let form = fields.fold(Form::new(Kind::Submit, CONFIG), Form::with);
        let create = Element::new("create", NS).with_attr("node", node);
        let configure = Element::new("configure", NS).with_child(form.to_element());
        Element::new("pubsub", NS).with_child(create).with_child(configure)
    }

    /// Deletes a node.
    ///
    /// # Errors
    /// When the service refuses, in its words.
    pub async fn delete<S>(&self, owner: &mut Session<S>, node: &str) -> anyhow::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let delete = Element::new("delete", OWNER).with_attr("node", node);
        let pubsub = Element::new("pubsub", OWNER).with_child(delete);
        self.ask(owner, &pubsub)
            .await
            .with_context(|| format!("deleting node {node}"))
    }

    /// Subscribes a session to a node: this resource, which needs no presence for that.
    ///
    /// # Errors
    /// When the service refuses, in its words.
    pub async fn subscribe<S>(&self, subscriber: &mut Session<S>, node: &str) -> anyhow::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let pubsub = Self::subscription(node, &subscriber.jid);
        let asked = self.ask(subscriber, &pubsub).await;
        asked.with_context(|| format!("{} subscribing to {node}", subscriber.jid))
    }

    /// The payload of the request of [`subscribe`](Self::subscribe).
    pub(crate) fn subscription(node: &str, jid: &str) -> Element {
        let subscribe = Element::new("subscribe", NS).with_attr("node", node);
        Element::new("pubsub", NS).with_child(subscribe.with_attr("jid", jid))
    }

    /// A request to this service with that payload.
    pub(crate) fn request(&self, pubsub: &Element) -> String {
        let mut request = String::from("<iq type='set' id='setup' to='");
        heronry_xmpp::xml::escape_attr(&self.address, &mut request);
        request.push_str("'>");
        pubsub.write_str(&mut request, "jabber:client");
        request + "</iq>"
    }

    /// What publishes to a node.
    pub fn publication(&self, node: &str, payload: Numbered) -> Publication {
        let mut address = String::from("' to='");
        heronry_xmpp::xml::escape_attr(&self.address, &mut address);
        let mut named = format!("'><pubsub xmlns='{NS}'><publish node='");
        heronry_xmpp::xml::escape_attr(node, &mut named);
        named.push_str("'><item id='i");
        Publication {
            start: "<iq type='set' id='p",
            end: "</item></publish></pubsub></iq>",
            between_ids: address + &named,
            payload,
        }
    }

    /// Asks for a change and waits until it is done. What else comes meanwhile is dropped.
    pub(super) async fn ask<S>(&self, session: &mut Session<S>, pubsub: &Element) -> anyhow::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        session.end.write(self.request(pubsub).as_bytes()).await?;
        let answer = async {
            let mut refused = None;
            let mut answered = false;
            while !answered {
                let read = poll_fn(|cx| {
                    session.end.poll_elements(cx, |element| {
                        if answer_to(element, b"setup") {
                            answered = true;
                            refused = is_error(element).then(|| String::from_utf8_lossy(element).into_owned());
                        }
                        Ok(())
                    })
                });
                match read.await {
                    Ok(()) => {}
                    Err(Stopped::Io(error)) => return Err(error.into()),
                    Err(Stopped::Refused(text)) => bail!(text),
                }
            }
            Ok(refused)
        };
        match timeout(PATIENCE, answer).await.context("no answer")?? {
            None => Ok(()),
            Some(error) => bail!("refused: {error}"),
        }
    }
}

impl Publication {
    /// What sends chat messages to `to` instead, with the same ids and payloads.
    pub fn chat(to: &str, payload: Numbered) -> Self {
        let mut between_ids = String::from("' to='");
        heronry_xmpp::xml::escape_attr(to, &mut between_ids);
        Self {
            start: "<message type='chat' id='p",
            between_ids: between_ids + "'><body>reading</body><item xmlns='urn:heronry:loadtest:item' id='i",
            end: "</item></message>",
            payload,
        }
    }

    /// Writes the request that publishes item `number`; [`answered`] knows the answer.
    pub fn write(&self, number: u64, out: &mut String) {
        // Writing to a string does not fail.
        let _ = write!(out, "{}{number}{}{number}'>", self.start, self.between_ids);
        self.payload.write(number, out);
        out.push_str(self.end);
    }
}

/// Reads what a publisher is told: `true` for the answer to its request, which it waits for before the next.
///
/// # Errors
/// [`Stopped::Refused`] for an error, or the end of the stream.
pub(super) fn answered(element: &[u8]) -> Result<bool, Stopped> {
    let is_answer = element.starts_with(b"<iq") && memmem::find(element, b"result").is_some();
    if is_error(element) || element.starts_with(b"<stream:error") {
        return Err(Stopped::Refused(String::from_utf8_lossy(element).into_owned()));
    }
    // A room answers by reflecting the message.
    Ok(is_answer || (memmem::find(element, b"groupchat").is_some() && Numbered::read(element).is_some()))
}

/// Whether this is the answer to the request with this id.
pub(super) fn answer_to(element: &[u8], id: &[u8]) -> bool {
    let head = &element[..memchr::memchr(b'>', element).unwrap_or(0)];
    let is = |quote: u8| memmem::find(head, &[b" id=", &[quote][..], id, &[quote]].concat()).is_some();
    element.starts_with(b"<iq") && (is(b'\'') || is(b'"'))
}

/// Whether an iq or a message is one of type error.
pub(crate) fn is_error(element: &[u8]) -> bool {
    let head = &element[..memchr::memchr(b'>', element).unwrap_or(0)];
    memmem::find(head, b" type='error'").is_some() || memmem::find(head, b" type=\"error\"").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_known_however_the_server_quotes() {
        assert!(answer_to(b"<iq type='result' id='setup'/>", b"setup"));
        assert!(answer_to(b"<iq id=\"setup\" type=\"error\"><error/></iq>", b"setup"));
        assert!(!answer_to(b"<iq type='result' id='setup2'/>", b"setup"));
        assert!(!answer_to(b"<message id='setup'/>", b"setup"));
        assert!(is_error(b"<iq id=\"setup\" type=\"error\"><error/></iq>"));
        assert!(!is_error(b"<iq type='result'><a type='error'/></iq>"));
    }
}
