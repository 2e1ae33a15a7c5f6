//! XEP-0077: In-Band Registration, when the configuration has it.
//!
//! The work has three parts. Before authentication the stream offers registration, and the edge asks the account's
//! shard ([`ToShard::Register`](crate::link::ToShard::Register)). After authentication the edge replaces the new
//! password in a request with keys ([`Finding::NewPassword`](crate::link::Finding::NewPassword)), so that a shard
//! neither sees nor hashes a password. The shard handles removal alone. The feature itself only reports the registered
//! data.
//!
//! Errors have conditions only: the numbers that §9 wants beside them (XEP-0086, deprecated) are not in RFC 6120's
//! schema any more.

pub(crate) mod by_owner;
pub(crate) mod invitations;
pub mod keys;

use crate::engine::{Config, Engine, Hooks, Router};
use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

pub(crate) use heronry_xmpp::xep::registration::NS;

/// Reports the registered data of an account.
#[derive(Debug)]
pub struct Registration;

impl Feature for Registration {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0077",
            title: "In-Band Registration",
            version: "2.4",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn is_on(&self, config: &Config) -> bool {
        config.registration
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("query", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target == Target::Other || !is_for_server_of(context.account, request) {
            return Err(StanzaError::service_unavailable());
        }
        match request.kind {
            Kind::Iq(IqType::Get) => Ok(Some(heronry_xmpp::xep::registration::registered(context.account))),
            // Valid sets are handled before they reach the feature.
            _ => Err(StanzaError::bad_request()),
        }
    }
}

/// Whether a request is one of XEP-0077.
pub fn is_request(request: &Stanza) -> bool {
    request.is_payload("query", NS)
}

/// Whether a request of an account is for its own server: without `to`, to the account itself, or to its domain.
pub fn is_for_server_of(account: &BareJid, request: &Stanza) -> bool {
    let to = request.to.as_ref().map(|to| to.as_str());
    to.is_none_or(|to| to == account.domain() || to == account.as_str())
}

/// Whether it asks for the account to be removed.
pub fn asks_for_removal(request: &Stanza) -> bool {
    request
        .payload_element()
        .is_ok_and(|query| heronry_xmpp::xep::registration::is_removal(&query))
}

/// Whether a request to remove an account is that and nothing else (§3.2).
pub(crate) fn asks_for_nothing_else(request: &Stanza) -> bool {
    request
        .payload_element()
        .is_ok_and(|query| query.children().count() == 1)
}

/// Registers accounts and redeems keys, during one step of a shard.
pub(crate) struct Registrar<'a, H> {
    pub(in crate::engine) engine: &'a mut Engine,
    pub(in crate::engine) hooks: &'a mut H,
}

impl<H: Hooks> Router<'_, H> {
    pub(crate) fn registrar(&mut self) -> Registrar<'_, H> {
        let (engine, hooks) = (&mut *self.engine, &mut *self.hooks);
        Registrar { engine, hooks }
    }
}

impl<H: Hooks> Registrar<'_, H> {
    pub(in crate::engine) fn router(&mut self) -> Router<'_, H> {
        Router::new(self.engine, self.hooks)
    }
}
