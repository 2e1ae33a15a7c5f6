//! O-MI over XMPP: an envelope in an iq or a message. The component's domain is this node, and `NAME@` before it a
//! partner.

use std::sync::Arc;

use heronry_gateway::{
    Credentials, Error, ErrorKind, Protocol, Session,
    component::{Component, Stanzas},
    registration::{Login, Registrations},
};
use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{Kind, Stanza, StanzaError},
    xep::{
        disco::{NS_INFO, NS_ITEMS},
        registration,
    },
    xml::Element,
};

use super::receive;
use crate::{
    dialect::Dialect,
    envelope::{Envelope, Outcome},
    node::{Node, Via},
    partner::{Partner, registrations},
};

/// One stanza with its addresses.
struct Incoming {
    node: Arc<Node>,
    component: Component,
    stanza: Stanza,
    from: Jid,
    /// `None` for this node.
    partner: Option<Arc<Partner>>,
}

pub(crate) async fn serve(node: Arc<Node>, component: Component, stanzas: Stanzas) {
    stanzas
        .serve(|stanza| on_stanza(node.clone(), component.clone(), stanza))
        .await;
}

async fn on_stanza(node: Arc<Node>, component: Component, stanza: Stanza) -> Result<(), StanzaError> {
    let from = stanza.from.clone().ok_or_else(StanzaError::bad_request)?;
    let find = |name| {
        node.partners
            .iter()
            .find(|partner| partner.name == name)
            .cloned()
            .ok_or_else(StanzaError::item_not_found)
    };
    let partner = stanza.to.as_ref().and_then(Jid::local).map(find).transpose()?;
    Incoming {
        node,
        component,
        stanza,
        from,
        partner,
    }
    .answer()
    .await
}

impl Incoming {
    async fn answer(&self) -> Result<(), StanzaError> {
        let stanza = &self.stanza;
        if Registrations::handles(stanza) {
            return self
                .registrations()
                .answer(&self.component, stanza, |login| self.verify(login))
                .await;
        }
        let root = stanza.root_element().map_err(|_| StanzaError::bad_request())?;
        let sent = match root.into_children().find(|child| Dialect::of(child).is_some()) {
            Some(envelope) => self.on_envelope(envelope).await,
            None if stanza.is_payload("query", NS_INFO) => self.reply(&self.info()).await,
            None if stanza.is_payload("query", NS_ITEMS) => self.reply(&self.items()).await,
            None => return Err(StanzaError::service_unavailable()),
        };
        sent.map_err(StanzaError::from)
    }

    async fn on_envelope(&self, root: Element) -> Result<(), Error> {
        let (dialect, received) = receive(Ok(root));
        let is_response = received
            .as_ref()
            .is_ok_and(|(envelope, _)| envelope.requests().next().is_none());
        let response = async {
            let (envelope, credentials) = received?;
            let Some(partner) = &self.partner else {
                return Ok(self
                    .node
                    .respond(&self.session(credentials).await?, Via::Xmpp(&self.from), envelope)
                    .await);
            };
            let outcomes = partner
                .exchange(&self.node.gateway, Some(&self.login().await?), envelope)
                .await?;
            self.node.gateway.count(Protocol::Omi, Ok(()));
            Ok(Envelope::response(dialect, outcomes))
        };
        let response = response.await.unwrap_or_else(|error| self.node.refuse(dialect, error));
        // Two nodes would acknowledge each other's messages forever.
        let has_news =
            |outcome: &Outcome| outcome.piggyback.is_some() || outcome.is_success() && *outcome != Outcome::ok();
        if self.stanza.kind.is_message() && is_response && !response.clone().into_outcomes().iter().any(has_news) {
            return Ok(());
        }
        match self.reply(&response.to_element()).await {
            Err(error) if error.kind == ErrorKind::TooLarge => {
                self.reply(&Envelope::response(dialect, vec![error.into()]).to_element())
                    .await
            }
            sent => sent,
        }
    }

    /// Gateways never vouch for an account, so the sender's address alone is no login.
    async fn session(&self, credentials: Option<Credentials>) -> Result<Session, Error> {
        let credentials = match credentials {
            Some(credentials) => credentials,
            None => self
                .login()
                .await
                .map(|login| Credentials::password(login.user, login.password))?,
        };
        self.node.gateway.login_for(&credentials, &self.from.to_bare()).await
    }

    async fn login(&self) -> Result<Login, Error> {
        let login = self.registrations().login(&self.from.to_bare()).await?;
        login.ok_or_else(|| Error::new(ErrorKind::Unauthorized, "register with this address first (XEP-0100)"))
    }

    async fn verify(&self, login: Login) -> Result<(), Error> {
        match &self.partner {
            Some(partner) => partner.verify(&self.node.gateway, &login).await,
            None => self
                .session(Some(Credentials::password(login.user, login.password)))
                .await
                .map(drop),
        }
    }

    fn registrations(&self) -> Registrations {
        registrations(&self.node.gateway, self.partner.as_deref())
    }

    fn info(&self) -> Element {
        let name = self.partner.as_ref().map_or("O-MI", |partner| &partner.name);
        let identity = Element::new("identity", NS_INFO)
            .with_attr("category", "gateway")
            .with_attr("type", "o-mi");
        let features = [NS_INFO, NS_ITEMS, registration::NS]
            .into_iter()
            .chain(Dialect::ALL.map(|dialect| dialect.ns));
        Element::new("query", NS_INFO)
            .with_child(identity.with_attr("name", name))
            .with_children(features.map(|feature| Element::new("feature", NS_INFO).with_attr("var", feature)))
    }

    fn items(&self) -> Element {
        let partners = self.node.partners.iter().filter(|_| self.partner.is_none());
        let addresses = partners.filter_map(|partner| BareJid::new(Some(&partner.name), self.component.domain()).ok());
        Element::new("query", NS_ITEMS)
            .with_children(addresses.map(|jid| Element::new("item", NS_ITEMS).with_attr("jid", jid.as_str())))
    }

    async fn reply(&self, payload: &Element) -> Result<(), Error> {
        let mut reply = match self.stanza.kind {
            Kind::Message(type_) => Stanza::message(type_, [payload]).with_to(self.from.clone()),
            _ => self.stanza.result(Some(payload)),
        };
        (reply.from, reply.id) = (self.stanza.to.clone(), self.stanza.id.clone());
        self.component.send(reply).await
    }
}
