//! HTTP requests to an identity provider or the hook: bounded in time and size, without redirects or proxies.

use std::{error::Error, path::Path, sync::Arc, time::Duration};

use heronry_node_config::StartError;
use heronry_node_tls as tls;
use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::{ClientConfig, RootCertStore};

/// A client that trusts the authorities in `ca`, or else the public ones. `key` names that file in errors.
pub(super) fn client(ca: Option<&Path>, key: &str, timeout: Duration) -> Result<Client, StartError> {
    let roots = match ca {
        Some(file) => tls::roots(file, key)?,
        None => RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
    };
    let failed = |error: &dyn Error| StartError::Failed(format!("no HTTP client can be made for {key}: {error}"));
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| failed(&error))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(timeout)
        .user_agent(concat!("heronry/", env!("CARGO_PKG_VERSION")))
        .build()
        .map_err(|error| failed(&error))
}

/// The status and the body of the answer.
///
/// # Errors
/// A sentence without the URL, which may hold a secret.
pub(super) async fn send(request: RequestBuilder, bytes_max: usize) -> Result<(StatusCode, Vec<u8>), String> {
    // Kubernetes has its keys only as the second (RFC 7517 §8.5).
    let request = request.header("accept", "application/json, application/jwk-set+json");
    let (mut response, mut body) = (request.send().await.map_err(cause)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        if body.len() + chunk.len() > bytes_max {
            return Err(format!("the answer has more than {bytes_max} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok((response.status(), body))
}

fn cause(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return "there is no answer in time".to_owned();
    }
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
