//! Push notifications (XEP-0357): an app server is notified when a stanza waits for a sleeping client
//! (`docs/decisions/0020-archives-and-push.md`).
//!
//! - this file: settings, and the requests that enable and disable; `rows`: registrations and pending notifications;
//! - `reason`: which stanzas are worth a notification; `waking`: which registrations get one;
//! - `publishing`: notifications, their answers, and retries.

mod publishing;
mod reason;
mod rows;
mod waking;

use std::time::Duration;

use heronry_units as units;
use prost::Message;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::rows::account_of_pending;
use self::rows::{RegistrationRow, RegistrationsRow, registrations_key};
use crate::engine::{Config, Engine};
use crate::feature::{Consequence, Context, Feature, Payload, Target};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::push::{Detail, NS, NS_DETAIL, Registration};
use heronry_xmpp::xml::Element;

/// The operator's settings for push notifications.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether push notifications are enabled.
    pub enabled: bool,
    /// The domains of the push services that may be used; empty: all.
    pub services: Vec<String>,
    /// The summary for clients that choose none.
    pub summary: Detail,
    /// The most detail that a summary may have, regardless of the client's choice.
    pub summary_max: Detail,
    /// The text that replaces the body in summaries that have none.
    pub placeholder: Option<String>,
}

/// `[limits.push]`: registrations for push notifications, and retries.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Push")]
pub struct Limits {
    /// Registrations of one account; beyond it the one that was enabled longest ago is removed.
    #[serde(with = "units::U32")]
    pub registrations_max: usize,
    /// Size of one registration with its publish options; beyond it the request gets `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub registration_bytes_max: usize,
    /// Size of a message's body in a summary; the rest is left out.
    #[serde(with = "units::Bytes")]
    pub body_bytes_max: usize,
    /// How long a notification waits for the app server's result before it is repeated. Each repeat waits twice as long.
    #[serde(with = "units::Time")]
    pub retry_after: Duration,
    /// How often one notification is sent at most; then it has failed.
    pub attempts_max: u32,
    /// Failed notifications in a row with which a registration is removed.
    pub failures_max: u32,
}

/// Answers the requests that enable and disable notifications.
#[derive(Debug)]
pub struct Push;

impl Feature for Push {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0357",
            title: "Push Notifications",
            version: "0.4.1",
            host_features: &[],
            account_features: &[NS, NS_DETAIL],
        }
    }

    fn is_on(&self, config: &Config) -> bool {
        config.push.enabled
    }

    fn is_offered(&self, context: &Context<'_>) -> bool {
        context.feature_level >= crate::levels::PUSH && !is_anonymous(context.account)
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("enable", NS), Payload::new("disable", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        target.own_only()?;
        if !self.is_offered(context) {
            return Err(StanzaError::service_unavailable());
        }
        let payload = request
            .payload_element()
            .ok()
            .filter(|_| request.kind == Kind::Iq(IqType::Set));
        let requested = Registration::parse(&payload.ok_or_else(StanzaError::bad_request)?)?;
        let key = registrations_key(context.account);
        let mut row = RegistrationsRow::decode(context.row(&key)?.unwrap_or_default()).unwrap_or_default();
        let enables = request.is_payload("enable", NS);
        // §5: the last request for a node counts. §6: without a node, all of the service are disabled.
        let is_for_all = !enables && requested.node.is_none();
        row.all.retain(|known| {
            known.service != requested.service.as_str() || !(is_for_all || known.node == requested.node)
        });
        if enables {
            row.all.push(registration(context, requested)?);
            let max = context.config.limits.push.registrations_max.max(1);
            let surplus = row.all.len().saturating_sub(max);
            row.all.drain(..surplus);
        }
        context.consequences.push(Consequence::UsesPush(!row.all.is_empty()));
        context.rows.write(row.write(key));
        Ok(None)
    }
}

/// The row for a registration that the requesting resource enables.
fn registration(context: &Context<'_>, requested: Registration) -> Result<RegistrationRow, StanzaError> {
    if !context.config.push.allows(requested.service.domain()) {
        return Err(StanzaError::not_allowed().with_text("this server does not publish to that push service"));
    }
    let (config, service) = (context.config, &requested.service);
    let is_client = config.is_account(service) && !service.is_bare();
    if !is_client && !config.is_foreign(service) && config.own_node(service, requested.node.as_deref()).is_none() {
        let text = "a push service is a component, another domain, a pubsub node, or the full address of a client";
        return Err(StanzaError::not_acceptable().with_text(text));
    }
    let row = RegistrationRow {
        service: requested.service.as_str().to_owned(),
        node: requested.node,
        options: requested.options,
        detail: requested.detail.map(|detail| detail as u32),
        resource: context.origin.resource().unwrap_or_default().to_owned(),
        notified_at: context.now.0,
        ..RegistrationRow::default()
    };
    let max = context.config.limits.push.registration_bytes_max;
    if row.encoded_len() > max {
        return Err(StanzaError::not_acceptable().with_text(format!("a registration may have {max} bytes")));
    }
    Ok(row)
}

impl Settings {
    /// Whether notifications may go to a push service of this domain.
    fn allows(&self, domain: &str) -> bool {
        self.enabled && (self.services.is_empty() || self.services.iter().any(|allowed| allowed == domain))
    }

    /// Whether the summaries of a registration have this detail.
    fn includes(&self, registration: &RegistrationRow, detail: Detail) -> bool {
        detail <= self.summary_max && detail as u32 <= registration.detail.unwrap_or(self.summary as u32)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            enabled: true,
            services: Vec::new(),
            summary: Detail::Count,
            summary_max: Detail::Body,
            placeholder: None,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            registrations_max: 16,
            registration_bytes_max: 4 << 10,
            body_bytes_max: 512,
            retry_after: Duration::from_secs(20),
            attempts_max: 4,
            failures_max: 16,
        }
    }
}

/// Sends push notifications, during one step of a shard.
pub struct Pushes<'a> {
    engine: &'a mut Engine,
}

impl Engine {
    /// The handler of push notifications.
    pub fn pushes(&mut self) -> Pushes<'_> {
        Pushes { engine: self }
    }
}
