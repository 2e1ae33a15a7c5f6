//! A room (XEP-0045) in the place of a node: its occupants get the same payloads as subscribers do.

use std::{future::poll_fn, time::Duration};

use anyhow::Context;
use heronry_xmpp::{
    jid::BareJid,
    xep::{
        data_forms::{Field, Form, Kind},
        muc::{FORM_CONFIG, NS, NS_OWNER},
    },
    xml::Element,
};
use memchr::memmem;
use tokio::time::timeout;

use super::{
    Numbered, Service, Session,
    service::{Publication, answered},
};

/// How long entering may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// A temporary room: it ends with its occupants' sessions.
#[derive(Clone, Debug)]
pub struct Room(BareJid);

impl Room {
    /// Creates a room that shows the presence of moderators only, with `owner` in it.
    ///
    /// # Errors
    /// When the service refuses, in its words.
    pub async fn create(service: &str, owner: &mut Session) -> anyhow::Result<Self> {
        let room = Self(BareJid::new(Some(&Service::new_node()), service)?);
        room.enter(owner, 0).await?;
        let form =
            Form::new(Kind::Submit, FORM_CONFIG).with(Field::new("muc#roomconfig_presencebroadcast", "moderator"));
        let query = Element::new("query", NS_OWNER).with_child(form.to_element());
        Service {
            address: room.0.to_string(),
        }
        .ask(owner, &query)
        .await
        .context("configuring the room")?;
        Ok(room)
    }

    /// Enters under the nickname `number`, and reads up to the subject, which comes last.
    ///
    /// # Errors
    /// When the room refuses, in its words.
    pub async fn enter(&self, session: &mut Session, number: usize) -> anyhow::Result<()> {
        let presence = format!("<presence to='{}/{number}'><x xmlns='{NS}'/></presence>", self.0);
        session.end.write(presence.as_bytes()).await?;
        let mut is_inside = false;
        while !is_inside {
            let read = poll_fn(|cx| {
                session.end.poll_elements(cx, |element| {
                    is_inside |= memmem::find(element, b"<subject").is_some();
                    answered(element).map(drop)
                })
            });
            timeout(PATIENCE, read)
                .await
                .context("no answer from the room")?
                .context("entering the room")?;
        }
        Ok(())
    }

    /// What sends a payload to all occupants. With `archived` it asks to be stored (XEP-0334).
    pub fn publication(&self, payload: Numbered, archived: bool) -> Publication {
        Publication {
            start: "<message type='groupchat' id='p",
            between_ids: format!("' to='{}'><item xmlns='urn:heronry:loadtest' id='i", self.0),
            end: if archived {
                "</item><store xmlns='urn:xmpp:hints'/></message>"
            } else {
                "</item></message>"
            },
            payload,
        }
    }
}
