//! Feature trait: how an extension describes itself to the broker, and all it may see and cause.
//!
//! A feature is a plain function: a request, rows and the time in; writes, a reply and consequences out. It never waits
//! and never sends. disco#info, the table in docs/reference/extensions.md and the DOAP file are computed from [`Spec`]s.

mod consequence;
mod context;
mod list;

pub use consequence::{Audience, Consequence, Said};
pub use context::Context;
pub use list::FEATURES;
pub use list::MESSAGES;
pub(crate) use list::PUBLIC_REQUESTS;

use crate::engine::Config;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The addressee of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The broker itself: the request went to its domain. Answered in the sender's account, so no shard is hot.
    Host,
    /// The sender's own account: no `to`, or its bare JID (RFC 6120 §10.3.3).
    Own,
    /// Another account's bare JID (RFC 6121 §8.5.2.1.3): its server answers on its behalf.
    Other,
}

impl Target {
    /// Checks that the request is for the sender's own account.
    ///
    /// # Errors
    /// `forbidden` to another account (RFC 6121 §2.3.3), `service-unavailable` when the broker is asked.
    pub fn own_only(self) -> Result<(), StanzaError> {
        match self {
            Self::Own => Ok(()),
            Self::Other => Err(StanzaError::forbidden()),
            Self::Host => Err(StanzaError::service_unavailable()),
        }
    }
}

/// A child of an iq that a feature answers, by expanded name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Payload {
    /// The element's local name.
    pub name: &'static str,
    /// Its namespace.
    pub namespace: &'static str,
}

impl Payload {
    /// The payload with this name in this namespace.
    pub(crate) const fn new(name: &'static str, namespace: &'static str) -> Self {
        Self { name, namespace }
    }
}

/// One extension, serving accounts and the broker's domain.
pub trait Feature: Sync + std::fmt::Debug {
    /// The document that the feature implements.
    fn spec(&self) -> &'static Spec;

    /// Whether the broker's settings enable the feature. Otherwise it answers nothing and is not advertised.
    fn is_on(&self, _config: &Config) -> bool {
        true
    }

    /// Whether this account has it, if it is on. Otherwise the account does not advertise it.
    fn is_offered(&self, _context: &Context<'_>) -> bool {
        true
    }

    /// The requests that come to [`Self::iq`].
    fn payloads(&self) -> &'static [Payload];

    /// Answers an iq of type get or set with the content of its result.
    ///
    /// # Errors
    /// The error for the requester. The writes made so far are dropped.
    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError>;
}

/// The feature that answers `request`: the first one wins.
pub(crate) fn answering(config: &Config, request: &Stanza) -> Option<&'static dyn Feature> {
    let is_asked = |payload: &Payload| request.is_payload(payload.name, payload.namespace);
    let mut features = config.features.iter().copied();
    features.find(|feature| feature.payloads().iter().any(is_asked) && feature.is_on(config))
}
