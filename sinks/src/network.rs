//! Network access of targets: addresses in URLs, connections with or without TLS, and failures as sentences.

use std::{error::Error, sync::Arc};

use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use url::Url;

use crate::{Context, Problem};

/// Characters of a target's own words that a sentence quotes.
const QUOTED_MAX: usize = 240;

/// A connection, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// A URL with a host. The error does not quote it, since it may have a password.
pub(crate) fn parse(url: &str) -> Result<Url, String> {
    let url = Url::parse(url).map_err(|error| format!("the URL cannot be read: {error}"))?;
    match host(&url) {
        "" => Err("the URL names no host".to_owned()),
        _ => Ok(url),
    }
}

/// The host of a URL; an IPv6 address has brackets.
pub(crate) fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default()
}

/// The user that a URL names, and the sink's `password` or else that of the URL.
pub(crate) fn login(url: &Url, context: &Context) -> Result<(Option<String>, Option<String>), Problem> {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let user = Some(url.username()).filter(|user| !user.is_empty());
    let password = match &context.settings.password {
        Some(secret) => Some(context.access.secret(secret)?),
        None => url.password().map(decoded),
    };
    Ok((user.map(decoded), password))
}

/// Connects to a permitted address of a host, within the sink's time.
pub(crate) async fn connect(context: &Context, host: &str, port: u16, tls: bool) -> Result<Box<dyn Socket>, Problem> {
    let socket = context.within(context.access.dial(host, port)).await??;
    if !tls {
        return Ok(Box::new(socket));
    }
    let failed = |error: &dyn Error| Problem(format!("TLS with {host}:{port} has failed: {error}"));
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|error| failed(&error))?;
    let connector = TlsConnector::from(Arc::new(context.access.tls(&context.settings)?));
    let secured = context.within(connector.connect(name, socket)).await?;
    Ok(Box::new(secured.map_err(|error| failed(&error))?))
}

/// An HTTP client that follows no redirect, uses no proxy, and dials only permitted addresses for a name. An IP address
/// in a URL needs [`Access::addresses`](crate::Access::addresses).
#[cfg(any(feature = "http", feature = "s3"))]
pub(crate) fn http_client(context: &Context) -> Result<reqwest::Client, Problem> {
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(context.access.tls(&context.settings)?)
        .dns_resolver(Arc::new(context.access.clone()))
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("heronry/", env!("CARGO_PKG_VERSION")));
    builder.build().map_err(|error| Problem(cause(&error)))
}

/// The innermost cause of an error. The outer ones of libraries have URLs and details of retries.
pub(crate) fn cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

/// The beginning of what a target has said, on one line.
pub(crate) fn quoted(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words = words.filter(|word| !word.is_empty());
    let line = words.flat_map(|word| std::iter::once(' ').chain(word.chars()));
    line.skip(1).take(QUOTED_MAX).collect()
}
