//! MQTT connections of gateways, which give their clients wildcards ([`heronry_mqtt::gateway`]). The login is that of
//! XMPP, so both sides prove themselves with channel binding, and relayed logins work.

use std::sync::Arc;

use heronry_mqtt::gateway::{DELIVERY, RESOURCE, WINDOW};
use heronry_mqtt::{Error, Property, Publish, Version};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stream::BindRequest;

use super::renewal::Tenure;
use super::session::Session;
use super::translate::{self, Terms};
use super::{Config, Context, Phase};
use crate::negotiating::Negotiating;
use crate::outside::{Expiry, Outside};
use crate::{Connection, Io, State};
use heronry_broker_engine::identity::LoginGrant;
use heronry_broker_engine::link::mqtt::{Connected, Delivery};

/// A login that was verified before CONNECT.
pub(super) struct Proven {
    pub(super) account: BareJid,
    /// That of the account's credentials.
    version: u64,
    grant: Option<Box<LoginGrant>>,
    expiry: Expiry,
}

impl Proven {
    /// Asks for the session. It has no keep-alive, because a gateway does not read while its client is slow.
    pub(super) fn open(self, mut terms: Terms, cx: &mut Context<'_, '_>) -> Result<Session, Error> {
        (terms.request.version, terms.request.grant) = (self.version, self.grant);
        (terms.tenure, terms.keep_alive, terms.is_gateway) = (Tenure::of(self.expiry, None), 0, true);
        Session::open(&self.account, terms, cx)
    }
}

impl Negotiating {
    /// Whether the peer is a gateway that asks for MQTT with this request.
    pub(crate) fn asks_for_mqtt(&self, request: &BindRequest) -> bool {
        self.mqtt.is_some() && request.jid.resource() == RESOURCE
    }
}

impl Connection {
    /// The peer is a gateway, which may go on with MQTT after its login. To be called before the first frame.
    pub fn offer_mqtt(&mut self, config: Arc<Config>) {
        if let State::Negotiating(negotiating) = &mut self.state {
            negotiating.mqtt = Some(config);
        }
    }

    /// Answers a request that [asks for MQTT](Negotiating::asks_for_mqtt). No XMPP session begins.
    pub(crate) fn switch_to_mqtt(&mut self, request: &BindRequest, io: &mut Io<'_>) {
        let State::Negotiating(mut negotiating) = std::mem::replace(&mut self.state, State::Over) else {
            return;
        };
        let Some(config) = negotiating.mqtt.take() else { return };
        let outside = negotiating.outside.as_deref();
        let proven = Proven {
            account: request.jid.bare(),
            version: request.version,
            grant: outside.and_then(Outside::grant),
            expiry: outside.map_or(Expiry::NEVER, |outside| outside.expiry),
        };
        io.bytes
            .extend_from_slice(&negotiating.responder.bound(&request.jid, None).send);
        *self = Self::mqtt(self.conn, config, None, io.elapsed);
        if let State::Mqtt(client) = &mut self.state
            && let Phase::Login(login) = &mut client.phase
        {
            login.proven = Some(Box::new(proven));
        }
    }
}

/// What a gateway's CONNACK has in addition.
pub(super) fn window(granted: Connected) -> Property {
    Property::User(WINDOW.into(), granted.window.to_string().into())
}

/// A gateway's PUBLISH for a delivery. One without an origin has a row, and so keeps its `seq`.
#[cold]
pub(super) fn outgoing(delivery: Delivery) -> Option<Publish> {
    let text = match delivery.origin {
        Some(origin) => format!("{} {}-{}", delivery.seq, origin.shard, origin.number),
        None => format!("{0} {0}", delivery.seq),
    };
    let mut publish = translate::outgoing(delivery, Version::V5)?;
    let mark = Property::User(DELIVERY.into(), text.into());
    publish.properties.extend([mark]);
    Some(publish)
}
