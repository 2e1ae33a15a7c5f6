//! The client: requests to other O-MI nodes over HTTP.

mod config;
mod mirror;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use heronry_gateway::{
    Error, ErrorKind, Gateway, HttpClient, Outgoing,
    registration::{Login, Registrations},
};
use heronry_xmpp::jid::BareJid;

pub use self::config::Partners;
pub(crate) use self::{config::Partner, mirror::start_mirrors};
use crate::{
    callback::post,
    envelope::{Envelope, Outcome, Request, Ttl, Verb},
    node::Node,
};

/// The logins that users have registered for a partner, or for this node.
pub(crate) fn registrations(gateway: &Gateway, partner: Option<&Partner>) -> Registrations {
    match partner {
        // By URL, so that a password never goes to another node than the one it was given for.
        Some(partner) => gateway.registrations(&format!("omi/{}", partner.url), "Enter your login at this O-MI node."),
        None => gateway.registrations("omi", "Enter the account to act as, and a token or its password."),
    }
}

/// Passes a request on to a node of its `nodeList`. A partner gets the login that the requester has registered;
/// otherwise the URL is subject to the rules for callbacks.
pub(crate) async fn forward(
    node: &Node,
    requester: &BareJid,
    url: &str,
    envelope: Envelope,
) -> Result<Vec<Outcome>, Error> {
    if let Some(partner) = node.partners.iter().find(|partner| partner.url == url)
        && let Some(login) = registrations(&node.gateway, Some(partner)).login(requester).await?
    {
        return partner.exchange(&node.gateway, Some(&login), envelope).await;
    }
    exchange(node.gateway.http(), post(url, &envelope)).await
}

impl Partner {
    /// Sends an envelope in the partner's dialect.
    pub(crate) async fn exchange(
        &self,
        gateway: &Gateway,
        login: Option<&Login>,
        envelope: Envelope,
    ) -> Result<Vec<Outcome>, Error> {
        let mut request = post(
            &self.url,
            &Envelope {
                dialect: self.dialect,
                ..envelope
            },
        );
        if let Some(Login { user, password }) = login {
            let authorization = match user.as_str() {
                "" => format!("Bearer {password}"),
                _ => format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))),
            };
            request = request.header("authorization", authorization);
        }
        exchange(gateway.http().configured(), request).await
    }

    /// Tries a login with a request that is cheap in every version: a poll of an id that does not exist.
    pub(crate) async fn verify(&self, gateway: &Gateway, login: &Login) -> Result<(), Error> {
        let poll = Envelope::request(
            self.dialect,
            Ttl::Connection,
            Request::about(Verb::Read, &i32::MAX.to_string()),
        );
        let outcomes = self.exchange(gateway, Some(login), poll).await?;
        outcomes
            .iter()
            .filter(|outcome| outcome.code != 404)
            .try_for_each(Outcome::check)
    }
}

async fn exchange(client: HttpClient, request: Outgoing) -> Result<Vec<Outcome>, Error> {
    let reply = client.send(&request).await?;
    match (
        Envelope::parse_document(&reply.body).map(Envelope::into_outcomes),
        reply.status.as_u16(),
    ) {
        (Ok(outcomes), _) if !outcomes.is_empty() => Ok(outcomes),
        (_, code @ (401 | 403)) => Ok(vec![Outcome::new(code, "the node refuses the login")]),
        (_, status) => {
            let text = format!("the node has answered with HTTP status {status} and no valid O-MI response");
            Err(Error::new(ErrorKind::Unavailable, text))
        }
    }
}
