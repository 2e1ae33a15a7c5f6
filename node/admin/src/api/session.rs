//! Routes for the console's logins and sessions.

use axum::http::{HeaderMap, header};
use heronry_node_clock::unix_micros;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{Created, Head, Json, OpenQuery, Operation, Problem, Redirect, Time, WithHeaders};
use crate::{
    LINK_LIFETIME,
    Role::{self, Reader},
    access,
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /session", "show_session", Reader, show, "Tell who the caller is, and how to log in")
            .public(),
        Operation::new("POST /session", "log_in", Reader, log_in, "Log in to the console")
            .details("The answer sets a cookie, which stands for `Authorization` at every node. With the cookie, each \
                request but GET needs the session's `csrf_token` in the header `X-CSRF-Token`.")
            .public(),
        Operation::new("DELETE /session", "log_out", Reader, log_out, "End the session at all nodes")
            .checks_domain(),
        Operation::new("POST /session/links", "add_console_link", Reader, add_link, "Make a link that logs in once")
            .grpc(&["ConsoleLink"])
            .details("Its session has the rights of the token or key that asks for it.")
            .checks_domain(),
        Operation::new("GET /session/oidc", "begin_oidc_login", Reader, begin_oidc, "Go to the identity provider")
            .details("It is for browsers. They come back to `/`, or to `/#/login?error=SENTENCE`.")
            .public(),
        Operation::new("GET /session/oidc/callback", "end_oidc_login", Reader, end_oidc, "Come back from the provider")
            .details("It is the redirect URI that the provider has to know.")
            .public(),
    ]
}

/// The caller of a request, and the ways to log in.
#[derive(Serialize, JsonSchema)]
struct ConsoleSession {
    /// Null when the request shows no key and has no valid session.
    caller: Option<SessionCaller>,
    /// When the session or the key ends; null when it does not.
    expires: Option<Time>,
    /// The value for the header `X-CSRF-Token`; null without a cookie.
    csrf_token: Option<String>,
    /// The ways to log in at this node.
    logins: Vec<LoginMethod>,
}

/// The holder of a token, a key or a session.
#[derive(Serialize, JsonSchema)]
struct SessionCaller {
    /// Its name in audit entries: `operator`, `key:NAME`, `key:NAME@DOMAIN` or `oidc:NAME`.
    name: String,
    /// What it may do.
    role: Role,
    /// The domain that it is confined to; null for the whole cluster.
    domain: Option<String>,
}

/// A way to log in: `key` and `link` by `POST /session`, and `oidc` by going to `/session/oidc`.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum LoginMethod {
    Key,
    Link,
    Oidc,
}

/// One of the two is needed.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Login {
    /// A key, or the token of this node.
    key: Option<String>,
    /// What follows `/#/login?link=` in a link of `heronry console`.
    link: Option<String>,
}

/// A link with which a browser logs in once.
#[derive(Serialize, JsonSchema)]
struct ConsoleLink {
    /// It begins with `admin.url`; without that it is relative to this port.
    url: String,
    /// Until when it can be opened.
    expires: Time,
}

/// The provider's answer (RFC 6749 §4.1.2).
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Callback {
    /// The authorization code.
    code: String,
    /// What the browser was sent to the provider with.
    state: String,
    /// Why there is no code.
    error: Option<String>,
}

async fn show(admin: AdminService, Head(head): Head) -> Result<Json<ConsoleSession>, Problem> {
    let shown = head.headers.get(header::AUTHORIZATION);
    let shows_key = shown.is_some_and(|shown| !shown.as_bytes().starts_with(b"Basic"));
    let session = match admin.session_of(&head).await {
        Err(refusal) if shows_key => return Err(refusal.into()),
        // While a cookie cannot be checked, its browser needs the form for the token.
        session => session.ok(),
    };
    Ok(Json(described(&admin, session)))
}

async fn log_in(
    admin: AdminService,
    Head(head): Head,
    Json(login): Json<Login>,
) -> Result<WithHeaders<Created<ConsoleSession>>, Problem> {
    let (cookie, session) = match (login.key, login.link) {
        (Some(key), None) => admin.log_in(&key, &head).await?,
        (None, Some(link)) => admin.log_in_once(&link, &head).await?,
        _ => return Err(Problem::invalid("give either `key` or `link`")),
    };
    Ok(WithHeaders(cookie, Created(described(&admin, Some(session)))))
}

async fn log_out(admin: AdminService, Head(head): Head) -> Result<WithHeaders<()>, Problem> {
    Ok(WithHeaders(admin.log_out(&head).await?, ()))
}

async fn add_link(admin: AdminService, Head(head): Head) -> Result<Created<ConsoleLink>, Problem> {
    let (now, link) = (Time(unix_micros()), admin.one_time_link(&head).await?);
    Ok(Created(ConsoleLink {
        url: link.origin + &link.path,
        expires: Time::of_seconds(now.seconds() + LINK_LIFETIME.as_secs()),
    }))
}

async fn begin_oidc(admin: AdminService, Head(head): Head) -> Result<WithHeaders<Redirect>, Problem> {
    Ok(redirected(admin.begin_oidc_login(&head).await))
}

async fn end_oidc(
    admin: AdminService,
    Head(head): Head,
    OpenQuery(back): OpenQuery<Callback>,
) -> Result<WithHeaders<Redirect>, Problem> {
    let cookies = match back.error {
        Some(error) => Err(Status::permission_denied(format!(
            "the identity provider says {error:.64}"
        ))),
        None => admin.end_oidc_login(&back.code, &back.state, &head).await,
    };
    Ok(redirected(cookies.map(|cookies| (cookies, "/".to_owned()))))
}

/// A browser that has failed goes to the console's form, which says why.
fn redirected(next: Result<(HeaderMap, String), Status>) -> WithHeaders<Redirect> {
    let (headers, url) = next.unwrap_or_else(|failure| {
        let sentence = utf8_percent_encode(failure.message(), NON_ALPHANUMERIC);
        (HeaderMap::new(), format!("/#/login?error={sentence}"))
    });
    WithHeaders(headers, Redirect(url))
}

fn described(admin: &AdminService, session: Option<access::Session>) -> ConsoleSession {
    let mut logins = vec![LoginMethod::Key, LoginMethod::Link];
    logins.extend(admin.config().admin.oidc.issuer.is_some().then_some(LoginMethod::Oidc));
    ConsoleSession {
        expires: session.as_ref().and_then(|session| session.expires).map(Time),
        csrf_token: session.as_ref().and_then(|session| session.csrf_token.clone()),
        caller: session.map(|session| SessionCaller {
            name: session.caller.name,
            role: session.caller.role,
            domain: session.caller.domain,
        }),
        logins,
    }
}
