//! A host name for each page, so that absolute paths, cookies and storage work. The link moves its ticket into a cookie
//! of that host.

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, header, uri::Authority},
    response::{IntoResponse as _, Redirect, Response},
};
use heronry_gateway::StartError;

use super::{Ticket, invalid_link, resource};
use crate::{Api, problem::Answer};

const ENTRY: &str = "/.heronry/";
const COOKIE: &str = "heronry-page=";
const LABEL_DIGITS: usize = 32;

/// Headers that only a page with its own origin may use.
const HEADERS: [&str; 5] = [
    "authorization",
    "www-authenticate",
    "cookie",
    "set-cookie",
    "content-security-policy",
];

/// `gateway.http.pages_url`.
pub(crate) struct Hosts {
    scheme: String,
    parent: Authority,
}

impl Hosts {
    pub(crate) fn parse(url: &str) -> Result<Self, StartError> {
        url.to_ascii_lowercase()
            .trim_end_matches('/')
            .split_once("://*.")
            .filter(|(scheme, _)| matches!(*scheme, "http" | "https"))
            .and_then(|(scheme, parent)| {
                Some(Self {
                    scheme: scheme.to_owned(),
                    parent: parent.parse().ok()?,
                })
            })
            .ok_or_else(|| {
                StartError::Config("gateway.http.pages_url is not like https://*.devices.example.net".to_owned())
            })
    }

    pub(super) fn url(&self, label: &str, sealed: &str) -> String {
        format!("{}://{label}.{}{ENTRY}{sealed}", self.scheme, self.parent)
    }

    /// The first label of `Host`, if that is a page's.
    pub(super) fn label(&self, headers: &HeaderMap) -> Option<String> {
        let host: Authority = headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
        let (label, parent) = host.host().split_once('.')?;
        (label.len() == LABEL_DIGITS && parent.eq_ignore_ascii_case(self.parent.host()))
            .then(|| label.to_ascii_lowercase())
    }

    pub(super) async fn serve(&self, api: &Api, label: &str, mut request: Request) -> Answer<Response> {
        let open = |sealed: &str| Ticket::open(api, sealed).ok().filter(|ticket| ticket.label == label);
        let resource = resource(&request);
        if let Some(sealed) = resource.strip_prefix(ENTRY) {
            open(sealed).ok_or_else(invalid_link)?;
            let secure = if self.scheme == "https" { "; Secure" } else { "" };
            let cookie = format!("{COOKIE}{sealed}; Path=/; HttpOnly; SameSite=Lax{secure}");
            return Ok(([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response());
        }
        // Pages of other devices are the same site, so the browser sends the cookie for them too.
        let own = format!("{}://{label}.", self.scheme);
        if request
            .headers()
            .get(header::ORIGIN)
            .is_some_and(|origin| !origin.as_bytes().starts_with(own.as_bytes()))
        {
            return Err(invalid_link());
        }
        let ticket = take_tickets(request.headers_mut())
            .iter()
            .find_map(|sealed| open(sealed))
            .ok_or_else(invalid_link)?;
        let mut response = ticket.forward(api, request, &resource, &HEADERS).await?;
        confine(response.headers_mut());
        Ok(response)
    }
}

/// Leaves only the device's own cookies.
fn take_tickets(headers: &mut HeaderMap) -> Vec<String> {
    let Some(cookies) = headers.remove(header::COOKIE) else {
        return Vec::new();
    };
    let cookies = String::from_utf8_lossy(cookies.as_bytes());
    let (tickets, others): (Vec<_>, Vec<_>) = cookies
        .split(';')
        .map(str::trim)
        .partition(|cookie| cookie.starts_with(COOKIE));
    if let (false, Ok(others)) = (others.is_empty(), others.join("; ").parse()) {
        headers.insert(header::COOKIE, others);
    }
    tickets
        .into_iter()
        .map(|cookie| cookie[COOKIE.len()..].to_owned())
        .collect()
}

/// Keeps a response to its own host.
fn confine(headers: &mut HeaderMap) {
    for (_, cookie) in headers.iter_mut().filter(|(name, _)| *name == header::SET_COOKIE) {
        let parts = cookie.to_str().unwrap_or_default().split(';').enumerate();
        let kept = parts.filter(|(index, part)| *index == 0 || !part.trim().to_ascii_lowercase().starts_with("domain"));
        if let Ok(host_only) = kept.map(|(_, part)| part).collect::<Vec<_>>().join(";").parse() {
            *cookie = host_only;
        }
    }
    headers.append(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("frame-ancestors 'self'"),
    );
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
}
