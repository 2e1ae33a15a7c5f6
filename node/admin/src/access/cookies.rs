//! Cookies of the console, and the checks that keep other sites' pages from using them.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header, request::Parts};
use heronry_node_config as config;
use subtle::ConstantTimeEq as _;
use tonic::Status;

use super::secret::derived;
use crate::metrics;

/// The header in which a page repeats the `csrf_token` of its session.
const CSRF_HEADER: &str = "x-csrf-token";

/// The name of a cookie, and when browsers send it.
#[derive(Clone, Copy)]
pub(super) struct Cookie {
    name: &'static str,
    same_site: &'static str,
}

/// The secret of a session.
pub(super) const SESSION: Cookie = Cookie {
    name: "heronry_session",
    same_site: "Strict",
};

/// The secret of a login at the identity provider. The browser comes back from another site.
pub(super) const LOGIN: Cookie = Cookie {
    name: "heronry_login",
    same_site: "Lax",
};

pub(super) fn read(head: &Parts, cookie: Cookie) -> Option<&str> {
    // Other programs on this host may have set cookies that are not ASCII.
    let lines = head.headers.get_all(header::COOKIE).iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.find_map(|(name, value)| (name == cookie.name && !value.is_empty()).then_some(value))
}

/// The header that sets a cookie to a secret, or deletes it if its lifetime is zero.
pub(super) fn set(cookie: Cookie, secret: &str, lifetime: Duration, head: &Parts, port: &config::Admin) -> HeaderMap {
    let (Cookie { name, same_site }, seconds) = (cookie, lifetime.as_secs());
    let secure = if has_tls(head, port) { "; Secure" } else { "" };
    let line = format!("{name}={secret}; Path=/api/; Max-Age={seconds}; HttpOnly; SameSite={same_site}{secure}");
    let line = HeaderValue::try_from(line).ok();
    line.map(|line| (header::SET_COOKIE, line)).into_iter().collect()
}

/// What a page needs to change anything with this cookie. Only the console's own page can read it.
pub(super) fn csrf_token(session: &str) -> String {
    derived("csrf", session)
}

/// Refuses a request with a session's cookie that the console has not made. `SameSite` does not suffice: other ports of
/// this host, and other hosts of its domain, are the same site.
pub(super) fn refuse_forgery(head: &Parts, session: &str) -> Result<(), Status> {
    let site = head.headers.get("sec-fetch-site");
    let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
    let shown = head.headers.get(CSRF_HEADER).map(HeaderValue::as_bytes);
    let has_token: bool = csrf_token(session).as_bytes().ct_eq(shown.unwrap_or_default()).into();
    if !is_foreign && (has_token || head.method.is_safe()) {
        return Ok(());
    }
    metrics::refused("csrf");
    Err(Status::permission_denied(
        "a session is for the console's own page, and a change needs its `csrf_token` in the header X-CSRF-Token",
    ))
}

/// The host and port that a request is addressed to. The guard has checked it.
pub(super) fn authority(head: &Parts) -> &str {
    let host = || head.headers.get(header::HOST)?.to_str().ok();
    let authority = head.uri.authority().map(axum::http::uri::Authority::as_str);
    authority.or_else(host).unwrap_or_default()
}

/// Whether the browser speaks TLS, with this port or with a proxy in front of it.
fn has_tls(head: &Parts, port: &config::Admin) -> bool {
    let secure = format!("https://{}", authority(head));
    let is_secure = |origin: &[u8]| origin.eq_ignore_ascii_case(secure.as_bytes());
    port.tls
        || port.origin().is_some_and(|origin| is_secure(origin.as_bytes()))
        || head
            .headers
            .get(header::ORIGIN)
            .is_some_and(|origin| is_secure(origin.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(method: &str, headers: &[(&str, &str)]) -> Parts {
        let request = axum::http::Request::builder().method(method);
        let request = headers
            .iter()
            .fold(request, |it, (name, value)| it.header(*name, value.as_bytes()));
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_cookie_is_found_among_others() {
        let lines = [
            ("cookie", "a=b"),
            ("cookie", "name=Zoë; heronry_session=x=; heronry_login="),
        ];
        assert_eq!(read(&head("GET", &lines), SESSION), Some("x="));
        assert_eq!(read(&head("GET", &lines), LOGIN), None);
    }

    #[test]
    fn a_change_needs_the_token_and_another_page_gets_nothing() {
        let (own, other) = (csrf_token("s"), csrf_token("t"));
        let passes = |method, headers: &[(&str, &str)]| refuse_forgery(&head(method, headers), "s").is_ok();
        assert!(passes("GET", &[("sec-fetch-site", "same-origin")]));
        assert!(!passes("GET", &[("sec-fetch-site", "same-site")]));
        assert!(passes("DELETE", &[(CSRF_HEADER, own.as_str())]));
        assert!(!passes("DELETE", &[(CSRF_HEADER, other.as_str())]));
        assert!(!passes("POST", &[]));
    }

    #[test]
    fn a_cookie_is_secure_behind_a_proxy_with_tls() {
        let port = config::Admin {
            url: Some("https://ops.example/".to_owned()),
            ..config::Admin::default()
        };
        let is_secure = |headers: &[(&str, &str)]| has_tls(&head("POST", headers), &port);
        assert!(is_secure(&[("host", "ops.example")]));
        assert!(is_secure(&[("host", "b.example"), ("origin", "https://b.example")]));
        assert!(!is_secure(&[("host", "192.0.2.1:5280")]));
    }
}
