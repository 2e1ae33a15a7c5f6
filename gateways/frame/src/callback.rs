//! Outgoing HTTP: bounded in time and size, without redirects or proxies, and only to permitted targets.

use std::{net::IpAddr, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use reqwest::{
    Method, StatusCode, Url,
    header::{HeaderMap, RETRY_AFTER},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use tokio::time::{Instant, timeout};

use crate::{Callbacks, Error, ErrorKind, StartError, metrics, retry::Backoff, targets::Targets};

const URL_BYTES_MAX: usize = 2048;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

type BoxError = Box<dyn std::error::Error>;

/// The HTTP client of all gateways.
#[derive(Clone, Debug)]
pub struct HttpClient {
    client: reqwest::Client,
    unrestricted: reqwest::Client,
    targets: Targets,
    timeout: Duration,
    retry_for: Duration,
    body_bytes_max: usize,
}

/// A request to send.
#[derive(Clone)]
#[must_use]
pub struct Outgoing {
    method: Method,
    url: String,
    headers: Vec<(String, String)>,
    body: Option<Bytes>,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// At most `body_bytes_max`.
    pub body: Bytes,
}

impl Outgoing {
    /// A request without headers and body.
    pub fn new(method: Method, url: impl Into<String>) -> Self {
        Self {
            method,
            url: url.into(),
            headers: Vec::new(),
            body: None,
        }
    }

    /// A POST.
    pub fn post(url: impl Into<String>) -> Self {
        Self::new(Method::POST, url)
    }

    /// With one more header. An invalid one makes sending fail with `BadRequest`.
    pub fn header(mut self, name: impl AsRef<str>, value: impl AsRef<str>) -> Self {
        self.headers.push((name.as_ref().to_owned(), value.as_ref().to_owned()));
        self
    }

    /// With a body.
    pub fn body(mut self, content_type: impl AsRef<str>, bytes: impl Into<Bytes>) -> Self {
        self.body = Some(bytes.into());
        self.header("content-type", content_type)
    }
}

impl HttpClient {
    pub(crate) fn new(config: &Callbacks, body_bytes_max: usize) -> Result<Self, StartError> {
        let build = |targets| {
            client(config, targets)
                .map_err(|error| StartError::Config(format!("gateway.callbacks.ca cannot be used: {error}")))
        };
        Ok(Self {
            client: build(Targets::of(config))?,
            unrestricted: build(Targets::default())?,
            targets: Targets::of(config),
            timeout: config.timeout,
            retry_for: config.retry_for,
            body_bytes_max,
        })
    }

    /// The client for URLs from the operator's configuration, which may be in any network.
    #[must_use]
    pub fn configured(&self) -> Self {
        Self {
            client: self.unrestricted.clone(),
            targets: Targets::default(),
            ..self.clone()
        }
    }

    /// Checks a URL when a user names it, without connecting.
    ///
    /// # Errors
    /// `BadRequest` unless it is an HTTP(S) URL whose host resolves, `Forbidden` if callbacks may not reach it.
    pub async fn check(&self, url: &str) -> Result<(), Error> {
        match timeout(self.timeout, self.targets.addresses(host(&parse(url)?))).await? {
            Err(error) if error.kind == ErrorKind::Unavailable => Err(Error::new(ErrorKind::BadRequest, error.text)),
            found => found.map(drop),
        }
    }

    /// One attempt. Any status is a reply.
    pub async fn send(&self, request: &Outgoing) -> Result<Reply, Error> {
        let url = parse(&request.url)?;
        // The resolver is asked about names only.
        if host(&url).parse::<IpAddr>().is_ok() {
            self.targets.addresses(host(&url)).await?;
        }
        let mut builder = self.client.request(request.method.clone(), url);
        for (name, value) in &request.headers {
            builder = builder.header(name, value);
        }
        if let Some(body) = &request.body {
            builder = builder.body(body.clone());
        }
        let (mut response, mut body) = (builder.send().await.map_err(failure)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(failure)? {
            if body.len() + chunk.len() > self.body_bytes_max {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    "the response is too large (limits.gateway.body_bytes_max)",
                ));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Reply {
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            body: body.into(),
        })
    }

    /// Sends until the status is 2xx. Network errors, 408, 429 and 5xx are retried for `retry_for`.
    ///
    /// # Errors
    /// `BadRequest` for any other status; otherwise the last failure.
    pub async fn deliver(&self, request: &Outgoing) -> Result<Reply, Error> {
        self.deliver_with(|| request.clone()).await
    }

    /// As [`deliver`](Self::deliver), with a request that is built for each attempt.
    pub async fn deliver_with(&self, request: impl Fn() -> Outgoing) -> Result<Reply, Error> {
        let (began, mut backoff) = (Instant::now(), Backoff::up_to(RETRY_DELAY_MAX));
        loop {
            let (error, asked) = match self.send(&request()).await {
                Ok(reply) if reply.status.is_success() => {
                    metrics::callback("delivered");
                    return Ok(reply);
                }
                Ok(reply) => (reply.error(), reply.retry_after()),
                Err(error) => (error, None),
            };
            let left = self.retry_for.saturating_sub(began.elapsed());
            if left.is_zero() || !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Timeout) {
                metrics::callback("dropped");
                return Err(error);
            }
            metrics::callback("retried");
            tokio::time::sleep(backoff.delay().max(asked.unwrap_or_default()).min(left)).await;
        }
    }
}

impl Reply {
    fn error(&self) -> Error {
        let kind = match self.status.as_u16() {
            408 | 429 | 500.. => ErrorKind::Unavailable,
            _ => ErrorKind::BadRequest,
        };
        Error::new(kind, format!("the receiver answered {}", self.status))
    }

    fn retry_after(&self) -> Option<Duration> {
        self.headers
            .get(RETRY_AFTER)?
            .to_str()
            .ok()?
            .parse()
            .ok()
            .map(Duration::from_secs)
    }
}

fn client(config: &Callbacks, targets: Targets) -> Result<reqwest::Client, BoxError> {
    let tls = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(config.ca.as_deref())?)
        .with_no_client_auth();
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .dns_resolver(Arc::new(targets))
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(config.timeout)
        .user_agent(concat!("heronry/", env!("CARGO_PKG_VERSION")));
    Ok(builder.build()?)
}

fn roots(ca: Option<&Path>) -> Result<rustls::RootCertStore, BoxError> {
    let mut roots: rustls::RootCertStore = webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect();
    if let Some(path) = ca {
        for certificate in CertificateDer::pem_file_iter(path)? {
            roots.add(certificate?)?;
        }
        if roots.len() == webpki_roots::TLS_SERVER_ROOTS.len() {
            return Err("the file has no certificate".into());
        }
    }
    Ok(roots)
}

fn parse(url: &str) -> Result<Url, Error> {
    let text = || format!("an http or https URL of at most {URL_BYTES_MAX} bytes is required");
    Url::parse(url)
        .ok()
        .filter(|parsed| url.len() <= URL_BYTES_MAX && matches!(parsed.scheme(), "http" | "https"))
        .ok_or_else(|| Error::new(ErrorKind::BadRequest, text()))
}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// The root cause, without the URL, which may hold a secret.
fn failure(error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut cause: &(dyn std::error::Error + 'static) = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let kind = match cause.downcast_ref::<Error>() {
        Some(own) => own.kind,
        None if error.is_builder() => ErrorKind::BadRequest,
        None if error.is_timeout() => ErrorKind::Timeout,
        None => ErrorKind::Unavailable,
    };
    Error::new(kind, cause.to_string())
}
