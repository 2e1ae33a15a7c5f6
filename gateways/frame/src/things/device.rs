//! Devices that are things: what they say to the things service, and the events that they fetch from it.
//!
//! An event waits in the broker, not here. The service sends each session of the thing an empty headline when there
//! is a new one.

use std::time::Duration;

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use heronry_client::{
    Request,
    stanza::{Kind, MessageType},
    xml::Element,
};
use heronry_xmpp::xep::iot::{NS_HERONRY, twin::service_of};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, timeout_at};

use super::{ask, with_document};
use crate::{Error, Session, Tap};

/// What a thing says. The documents are those of MQTT's topics `$things/…`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Registers with tags; the answer says whether it is claimed.
    Register,
    /// The same, but a registration that somebody can claim stays as it is.
    Adopt,
    /// Changes its tags.
    Update,
    /// Gives values to its twin.
    Report,
    /// Answers a control request.
    Answer,
    /// Leaves the registry.
    Unregister,
}

/// The events of a thing, each once.
pub struct Events(BoxStream<'static, Json>);

impl Verb {
    /// The verb of a path such as `things/report`.
    pub fn of_path(name: &str) -> Option<Self> {
        let verbs = [
            Self::Register,
            Self::Update,
            Self::Report,
            Self::Answer,
            Self::Unregister,
        ];
        verbs.into_iter().find(|verb| verb.name() == name)
    }

    const fn name(self) -> &'static str {
        ["register", "adopt", "update", "report", "answer", "unregister"][self as usize]
    }
}

/// Says something as the thing of this session's account, and returns the answer if there is one.
///
/// # Errors
/// `BadRequest` or `TooLarge` for the body, and `Forbidden` when the account has not registered.
pub async fn say(session: &Session, verb: Verb, body: &[u8]) -> Result<Option<Json>, Error> {
    request(session, with_document(element(verb.name()), body)?).await
}

/// The `events` that wait for the thing; when none is new, those after `wait` or after the next change. A control
/// request is among them until it is answered.
pub async fn poll(session: &Session, wait: Duration) -> Result<Json, Error> {
    let (mut changes, deadline) = (changes(session), Instant::now() + wait);
    loop {
        let (events, is_urgent) = fetch(session).await?;
        if is_urgent || !matches!(timeout_at(deadline, changes.next()).await, Ok(Some(_))) {
            return Ok(json!({"events": events}));
        }
    }
}

impl Events {
    /// Begins with the events that wait.
    pub async fn open(session: &Session) -> Result<Self, Error> {
        let changes = changes(session);
        let (first, _) = fetch(session).await?;
        let later = stream::unfold((changes, first.clone()), |(mut changes, given)| async move {
            changes.next().await?;
            let (waiting, _) = fetch(&changes.session).await.ok()?;
            let new: Vec<_> = waiting.iter().filter(|event| !given.contains(event)).cloned().collect();
            Some((stream::iter(new), (changes, waiting)))
        });
        Ok(Self(stream::iter(first).chain(later.flatten()).fuse().boxed()))
    }

    /// The next event; `None` when the session is closed or the broker does not answer. Cancel safe.
    pub async fn next(&mut self) -> Option<Json> {
        self.0.next().await
    }
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Events")
    }
}

fn changes(session: &Session) -> Tap {
    let service = service_of(session.account().domain());
    session.tap(move |stanza| {
        stanza.kind == Kind::Message(MessageType::Headline)
            && (stanza.from.as_ref().zip(service.as_ref())).is_some_and(|(from, of)| from.as_str() == of.as_str())
    })
}

/// The events, and whether one is new or wants an answer.
async fn fetch(session: &Session) -> Result<(Vec<Json>, bool), Error> {
    let answer = request(session, element("events")).await?.unwrap_or_default();
    let events = answer["events"].as_array().cloned().unwrap_or_default();
    Ok((events, answer["urgent"] == true))
}

async fn request(session: &Session, payload: Element) -> Result<Option<Json>, Error> {
    ask(session, service_of(session.account().domain()), Request::set(payload)).await
}

fn element(request: &str) -> Element {
    Element::new("json", NS_HERONRY).with_attr("request", request)
}
