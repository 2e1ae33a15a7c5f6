//! POSH (RFC 7711): a domain's web site lists the fingerprints of its XMPP server's certificates.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use heronry_node_tls::{ascii, crypto_provider};
use reqwest::{Client, Response, Url, header::LOCATION, redirect};
use rustls::ClientConfig;
use serde::Deserialize;
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use super::Federation;

/// Requests for one check, redirects and the reference included.
const REQUESTS_MAX: usize = 4;

const DOCUMENT_BYTES_MAX: usize = 16 << 10;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// A fingerprints document (§3.1) or a reference document (§3.2).
#[derive(Deserialize)]
struct Document {
    /// For each certificate, its hashes by the name of the function.
    #[serde(default)]
    fingerprints: Vec<BTreeMap<String, String>>,
    url: Option<String>,
    /// Seconds; 0 withdraws the document.
    expires: u64,
}

impl Federation {
    /// Checks that the web site of a domain, given in A-labels, lists a certificate.
    pub(super) async fn check_posh(&self, certificate: &[u8], domain: &str) -> Result<(), Error> {
        let mut url = Url::parse(&format!("https://{domain}/.well-known/posh/xmpp-server.json"))?;
        let mut may_refer = true;
        for _ in 0..REQUESTS_MAX {
            let response = self.fetch(&url).await?;
            if response.status().is_redirection()
                && let Some(location) = response.headers().get(LOCATION)
            {
                url = url.join(location.to_str()?)?;
                continue;
            }
            let document = Document::read(response).await?;
            match &document.url {
                _ if document.expires == 0 => return Err("the document has expired".into()),
                Some(reference) if std::mem::take(&mut may_refer) => url = Url::parse(reference)?,
                None if document.lists(certificate) => return Ok(()),
                _ => return Err("no fingerprint matches".into()),
            }
        }
        Err("too many redirects".into())
    }

    /// One request, to an address that `federation.blocked_networks` permits.
    async fn fetch(&self, url: &Url) -> Result<Response, Error> {
        let host = url.host_str().ok_or("a URL has no host")?;
        let (addresses, _) = self
            .resolver
            .addresses(&ascii(host))
            .await
            .map_err(|failure| failure.reason)?;
        let addresses: Vec<_> = addresses.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
        let tls = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(Arc::clone(&self.roots))
            .with_no_client_auth();
        let client = Client::builder()
            .tls_backend_preconfigured(tls)
            .https_only(true)
            .no_proxy()
            .redirect(redirect::Policy::none())
            .resolve_to_addrs(host, &addresses)
            .build()?;
        Ok(client.get(url.clone()).send().await?.error_for_status()?)
    }
}

impl Document {
    async fn read(mut response: Response) -> Result<Self, Error> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > DOCUMENT_BYTES_MAX {
                return Err("the document is too large".into());
            }
            body.extend_from_slice(&chunk);
        }
        Ok(serde_json::from_slice(&body)?)
    }

    fn lists(&self, certificate: &[u8]) -> bool {
        let hashes = [
            ("sha-256", BASE64.encode(Sha256::digest(certificate))),
            ("sha-384", BASE64.encode(Sha384::digest(certificate))),
            ("sha-512", BASE64.encode(Sha512::digest(certificate))),
        ];
        let mut listed = self.fingerprints.iter();
        listed.any(|listed| {
            hashes
                .iter()
                .any(|(function, hash)| listed.get(*function) == Some(hash))
        })
    }
}
