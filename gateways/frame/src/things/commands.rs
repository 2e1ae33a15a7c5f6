//! Commands that an account sends to a device, and their answers (`docs/things/commands.md`).

use std::time::Duration;

use heronry_client::{
    Request,
    jid::BareJid,
    stanza::{Kind, MessageType},
    xml::Element,
};
use heronry_xmpp::xep::iot::{NS_HERONRY, twin::twin_of};
use serde_json::Value as Json;
use tokio::time::{Instant, timeout_at};

use super::{address, ask, check, invalid, object, with_document};
use crate::{Error, Session};

/// Seconds that one request waits for a command to end.
const WAIT_SECONDS_MAX: u64 = 60;

/// Only the session that has sent a command is told of its end. One of another process asks so often.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The commands that a session's account has sent to one device.
#[derive(Debug)]
pub struct Commands<'a> {
    session: &'a Session,
    device: BareJid,
}

/// Sends the command in a body, and returns it when it has ended or its `wait` is over. `key` counts if the body has none.
///
/// # Errors
/// `Forbidden` unless the account may control the device, and `Conflict` if another command has the key.
pub async fn send(session: &Session, body: &[u8], key: Option<&str>) -> Result<Json, Error> {
    let mut new = Json::from(object(body)?);
    let device = new["device"]
        .as_str()
        .ok_or_else(|| invalid("a command needs the name of its `device`"))?;
    let (commands, wait) = (
        Commands::new(session, device)?,
        new["wait"].as_u64().unwrap_or_default(),
    );
    if wait > WAIT_SECONDS_MAX {
        return Err(invalid(format!(
            "`wait` is a number of seconds from 0 to {WAIT_SECONDS_MAX}"
        )));
    }
    if new["key"].is_null() {
        new["key"] = key.into();
    }
    let sent = commands
        .ask(with_document(element("send"), new.to_string().as_bytes())?)
        .await?;
    if wait == 0 {
        return Ok(sent);
    }
    // The command is made, so its sender gets its id whatever happens now.
    let ended = commands
        .show(sent["id"].as_str().unwrap_or_default(), Duration::from_secs(wait))
        .await;
    Ok(ended.unwrap_or(sent))
}

impl<'a> Commands<'a> {
    /// Those for an account, which may be a name in the caller's domain.
    ///
    /// # Errors
    /// `BadRequest` if it is no account.
    pub fn new(session: &'a Session, device: &str) -> Result<Self, Error> {
        let device = address(session, device)?;
        match device.resource() {
            None => Ok(Self {
                session,
                device: device.to_bare(),
            }),
            Some(_) => Err(invalid("a command is for an account, not for one of its clients")),
        }
    }

    /// One command, as soon as it has ended or `wait` is over.
    pub async fn show(&self, id: &str, wait: Duration) -> Result<Json, Error> {
        check(&[id])?;
        let (device, deadline) = (self.device.clone(), Instant::now() + wait);
        let mut ends = self.session.tap(move |stanza| {
            let is_end = |it: Element| it.is("commandEnded", NS_HERONRY) && it.attr("device") == Some(device.as_str());
            stanza.kind == Kind::Message(MessageType::Headline) && stanza.payload_element().is_ok_and(is_end)
        });
        loop {
            let command = self.ask(element("show").with_attr("id", id)).await?;
            let now = Instant::now();
            if !command["ended"].is_null()
                || now >= deadline
                || matches!(timeout_at(deadline.min(now + ASK_AGAIN), ends.next()).await, Ok(None))
            {
                return Ok(command);
            }
        }
    }

    /// Takes a command back, and returns it.
    ///
    /// # Errors
    /// `Conflict` if it has ended in another way.
    pub async fn cancel(&self, id: &str) -> Result<Json, Error> {
        check(&[id])?;
        self.ask(element("cancel").with_attr("id", id)).await
    }

    /// A page of them without payloads and answers, the newest first. An empty `state` is any.
    pub async fn list(&self, state: &str, cursor: &str) -> Result<Json, Error> {
        check(&[state, cursor])?;
        self.ask(element("list").with_attr("state", state).with_attr("cursor", cursor))
            .await
    }

    async fn ask(&self, payload: Element) -> Result<Json, Error> {
        Ok(ask(self.session, twin_of(&self.device), Request::set(payload))
            .await?
            .unwrap_or_default())
    }
}

fn element(request: &str) -> Element {
    Element::new("commands", NS_HERONRY).with_attr("request", request)
}
