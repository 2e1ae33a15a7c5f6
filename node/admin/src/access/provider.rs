//! Logins to the console at an identity provider: the way there and back, and the rights that a user's claims give.
//!
//! No node keeps anything in between. The browser has a secret in a cookie, from which `state`, `nonce` and the verifier
//! of PKCE follow, so it may come back to any node.

use std::time::Duration;

use axum::http::{HeaderMap, request::Parts};
use heronry_broker::admin_access::owner_id;
use heronry_node_login::{OidcLogin, OidcProvider};
use tonic::Status;

use super::{
    cookies, refused, rights,
    secret::{derived, random_text},
};
use crate::{api::PREFIX, service::AdminService};

/// The path below [`PREFIX`] to which the provider sends the browser back.
const CALLBACK: &str = "/session/oidc/callback";

/// How long a user may take at the provider.
const LOGIN_LIFETIME: Duration = Duration::from_secs(10 * 60);

impl AdminService {
    /// The URL at the provider to which a browser goes, and the cookie with which it comes back.
    pub(crate) async fn begin_oidc_login(&self, head: &Parts) -> Result<(HeaderMap, String), Status> {
        let secret = random_text()?;
        let login = self.oidc_login(&secret, head);
        let url = self.provider()?.authorization_url(&login).await.map_err(failed)?;
        let cookie = cookies::set(cookies::LOGIN, &secret, LOGIN_LIFETIME, head, &self.config().admin);
        Ok((cookie, url))
    }

    /// Begins the session of a browser that is back with a code. The headers set its cookie.
    pub(crate) async fn end_oidc_login(&self, code: &str, state: &str, head: &Parts) -> Result<HeaderMap, Status> {
        let (provider, port, guesses) = (self.provider()?, &self.config().admin, &self.access().guesses);
        let login = cookies::read(head, cookies::LOGIN).map(|secret| self.oidc_login(secret, head));
        let login = login.filter(|login| login.state == state);
        let login = login.ok_or_else(|| refused("this login has not begun in this browser, or too long ago"))?;
        guesses.admit(head, None)?;
        let user = provider.user(code, &login).await;
        let user = user.inspect_err(|_| guesses.charge(head)).map_err(failed)?;
        let name = format!("oidc:{}", user.name);
        let Some((role, domain)) = port
            .oidc
            .rights_of(&user.groups, |domain| self.serves(domain).unwrap_or(false))
        else {
            tracing::warn!(name, groups = ?user.groups, "admin.oidc.roles gives a user no role");
            return Err(Status::permission_denied(format!("{} has no role here", user.name)));
        };
        let holder = rights(owner_id(&domain, &name), &name, role, &domain);
        let (mut headers, _) = self.begin_session(holder, None, head).await?;
        for (name, value) in &cookies::set(cookies::LOGIN, "", Duration::ZERO, head, port) {
            headers.append(name, value.clone());
        }
        Ok(headers)
    }

    fn provider(&self) -> Result<&OidcProvider, Status> {
        let provider = self.access().provider.as_ref();
        provider.ok_or_else(|| Status::not_found("there is no identity provider: set admin.oidc.issuer"))
    }

    fn oidc_login(&self, secret: &str, head: &Parts) -> OidcLogin {
        let port = &self.config().admin;
        let addressed = || format!("{}://{}", port.scheme(), cookies::authority(head));
        OidcLogin {
            redirect_uri: format!("{}{PREFIX}{CALLBACK}", port.origin().unwrap_or_else(addressed)),
            state: derived("state", secret),
            nonce: derived("nonce", secret),
            verifier: derived("verifier", secret),
        }
    }
}

fn failed(why: String) -> Status {
    tracing::warn!(why, "a login by [admin.oidc] has failed");
    Status::unavailable(format!("the login at the identity provider has failed: {why}"))
}
