//! Rooms (XEP-0045): entering one, staying in it across sessions, and delivering messages to it reliably.
//!
//! A room's messages come as [`Event::Message`](crate::Event::Message), and changes of its occupants as
//! [`Event::Presence`](crate::Event::Presence), which [`Occupant::read`] reads.

mod catching_up;
mod occupant;
mod options;
mod visits;

use std::{sync::Arc, time::Duration};

pub use heronry_xmpp::xep::muc::{Affiliation, Role};
use heronry_xmpp::{
    jid::BareJid,
    stanza::{Kind, MessageType, PresenceType, Stanza, StanzaError},
    xep::muc::{NS_ADMIN, NS_OWNER, NS_USER},
    xml::{CLIENT, Element},
};
use tokio::time::timeout;

pub(crate) use self::visits::{Heard, Seen, Visits};
pub use self::{
    occupant::Occupant,
    options::{JoinOptions, RoomConfig},
};
use crate::{Client, Delivery, DeliveryError, Request, RequestError, SendError};

/// A room, by its address. Dropping it does not leave the room.
#[derive(Clone, Debug)]
pub struct Room {
    client: Client,
    address: BareJid,
}

impl Client {
    /// The room at an address such as `hall@conference.example.org`. Nothing is sent.
    pub fn room(&self, address: BareJid) -> Room {
        Room {
            client: self.clone(),
            address,
        }
    }
}

impl Room {
    /// Its address.
    pub fn address(&self) -> &BareJid {
        &self.address
    }

    /// Enters the room, creating it if it does not exist, and returns our own occupant.
    ///
    /// Every new session enters again and fetches from the room's archive what was said meanwhile. Those messages have
    /// a [`Delay`](crate::Delay), and may come after newer ones. That ends with [`leave`](Self::leave), or when the
    /// room removes or refuses us, which an [`Event::Presence`](crate::Event::Presence) says.
    ///
    /// # Errors
    /// [`RequestError::Refused`] with the condition of XEP-0045 §7.2.17, or with that for the configuration of a new
    /// room.
    pub async fn join(&self, options: &JoinOptions) -> Result<Occupant, RequestError> {
        let malformed = |_| RequestError::Refused(Box::new(StanzaError::jid_malformed()));
        let own = self.address.with_resource(&options.nick).map_err(malformed)?;
        let entered = self.visits().begin(own.clone(), options, self.client.options());
        let entering = async {
            self.client
                .send(options.presence(&own, options.history))
                .await
                .map_err(|error| match error {
                    SendError::Disconnected => RequestError::Disconnected,
                    SendError::TooLong => RequestError::TooLong,
                })?;
            let occupant = entered.await.map_err(|_| RequestError::Disconnected)??;
            if occupant.has_created_room {
                self.configure(&options.config).await?;
            }
            Ok(occupant)
        };
        let patience = self.client.options().request_timeout;
        let result = timeout(patience, entering).await.unwrap_or(Err(RequestError::Timeout));
        if result.is_err() {
            // The room may have admitted us all the same. Without a connection the session's end does this.
            let _ = timeout(patience, self.leave()).await;
        }
        result
    }

    /// Exits the room, if we are in it.
    ///
    /// # Errors
    /// See [`SendError`].
    pub async fn leave(&self) -> Result<(), SendError> {
        match self.visits().end(&self.address) {
            Some(own) => {
                self.client
                    .send(Stanza::presence(PresenceType::Unavailable, []).with_to(own))
                    .await
            }
            None => Ok(()),
        }
    }

    /// The occupants that the room shows us, by nickname: at most [`contacts_max`](crate::Limits::contacts_max).
    pub fn occupants(&self) -> Vec<Occupant> {
        self.visits().occupants(&self.address)
    }

    /// A message with a text for all occupants, for [`deliver`](Self::deliver) or [`Client::send`].
    pub fn message(&self, body: &str) -> Stanza {
        Stanza::message(MessageType::Groupchat, [&Element::new("body", CLIENT).with_text(body)]).with_to(&self.address)
    }

    /// Sends a message to all occupants, as [`Client::deliver`] does to one recipient. It is
    /// [`Delivered`](crate::Outcome::Delivered) when the room has reflected it. A message that is sent again in a new
    /// session may be in the room twice; occupants that use this SDK get it once.
    ///
    /// # Errors
    /// See [`DeliveryError`].
    pub async fn deliver(&self, mut message: Stanza, within: Duration) -> Result<Delivery, DeliveryError> {
        if !message.kind.is_message() {
            return Err(DeliveryError::Unsuitable("it is no message"));
        }
        message.kind = Kind::Message(MessageType::Groupchat);
        self.client
            .deliver_to_room(message.with_to(&self.address), within)
            .await
    }

    /// Has the room invite a user (XEP-0045 §7.8.2). In a members-only room that makes a member.
    ///
    /// # Errors
    /// See [`SendError`]. A refusal comes as a message of type error.
    pub async fn invite(&self, user: &BareJid) -> Result<(), SendError> {
        let x = Element::new("x", NS_USER).with_child(Element::new("invite", NS_USER).with_attr("to", user.as_str()));
        self.client
            .send(Stanza::message(MessageType::Normal, [&x]).with_to(&self.address))
            .await
    }

    /// Changes the options that `config` sets. For owners.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn configure(&self, config: &RoomConfig) -> Result<(), RequestError> {
        self.set(config.to_query()).await
    }

    /// Makes a user a member, admin or owner, bans it, or ends that. For admins and owners.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn set_affiliation(&self, user: &BareJid, affiliation: Affiliation) -> Result<(), RequestError> {
        let item = Element::new("item", NS_ADMIN)
            .with_attr("jid", user.as_str())
            .with_attr("affiliation", affiliation.as_str());
        self.set(Element::new("query", NS_ADMIN).with_child(item)).await
    }

    /// Changes an occupant's role; [`Role::None`] kicks it. For moderators.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn set_role(&self, nick: &str, role: Role) -> Result<(), RequestError> {
        let item = Element::new("item", NS_ADMIN)
            .with_attr("nick", nick)
            .with_attr("role", role.as_str());
        self.set(Element::new("query", NS_ADMIN).with_child(item)).await
    }

    /// Destroys the room with its archive. For owners.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn destroy(&self) -> Result<(), RequestError> {
        self.set(Element::new("query", NS_OWNER).with_child(Element::new("destroy", NS_OWNER)))
            .await
    }

    async fn set(&self, query: Element) -> Result<(), RequestError> {
        self.client
            .request(Request::set(query).to(&self.address))
            .await
            .map(drop)
    }

    fn visits(&self) -> &Arc<Visits> {
        self.client.shared().visits.get_or_init(Arc::default)
    }
}
