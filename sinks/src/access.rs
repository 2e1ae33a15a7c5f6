//! Access of a sink to the network and to secrets. A tenant's sink reaches only what `gateway.callbacks` permits.

use std::{io, net::SocketAddr, path::Path, sync::Arc};

use heronry_certificates::{Check, ServerVerifier, own_certificate};
use heronry_gateway::Callbacks;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::net::{TcpStream, lookup_host};

use crate::{Problem, Secret, Settings};

/// The bytes of a file with a secret, which may be a bundle of authorities.
const SECRET_BYTES_MAX: u64 = 1 << 20;

/// What one sink may reach and read.
#[derive(Clone, Debug)]
pub struct Access {
    /// An administrator of the cluster has written the settings. No other sink may use a file, a variable, a Unix socket
    /// or credentials that the process has by itself.
    pub is_trusted: bool,
    /// The rule for the addresses of sinks that are not trusted, and further authorities for all.
    pub callbacks: Arc<Callbacks>,
    /// Reads a text file of at most so many bytes.
    pub read_file: fn(&Path, u64) -> io::Result<String>,
}

impl Access {
    /// The addresses that may be dialed for a name or an IP address, with or without brackets. There is at least one.
    ///
    /// # Errors
    /// The name cannot be resolved, or none of its addresses is permitted.
    pub async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Problem> {
        let found = lookup_host((host.trim_matches(['[', ']']), port)).await;
        let found = found.map_err(|_| Problem(format!("{host} cannot be resolved")))?;
        let permitted: Vec<_> = found
            .filter(|address| self.is_trusted || self.callbacks.permits(address.ip()))
            .collect();
        if permitted.is_empty() {
            return Err(Problem(format!(
                "a tenant's sink may not reach {host}: the operator can add it to gateway.callbacks.allow"
            )));
        }
        Ok(permitted)
    }

    /// A connection to the first permitted address that takes one.
    ///
    /// # Errors
    /// As [`addresses`](Self::addresses), or none takes a connection.
    pub async fn dial(&self, host: &str, port: u16) -> Result<TcpStream, Problem> {
        let addresses = self.addresses(host, port).await?;
        let dialed = TcpStream::connect(&addresses[..]).await;
        let dialed = dialed.and_then(|socket| socket.set_nodelay(true).map(|()| socket));
        dialed.map_err(|error| Problem(format!("{host}:{port} cannot be reached: {error}")))
    }

    /// The present text of a secret, without the line end of a file or variable.
    ///
    /// # Errors
    /// It cannot be read or is empty, or the sink may not read it.
    pub fn secret(&self, secret: &Secret) -> Result<String, Problem> {
        self.permit(secret).map_err(Problem)?;
        let text = match secret {
            Secret::Value(text) => return Ok(text.clone()),
            Secret::File(path) => (self.read_file)(path, SECRET_BYTES_MAX).map_err(|error| error.to_string()),
            Secret::Env(name) => std::env::var(name).map_err(|_| "it is not set, or is no text".to_owned()),
        };
        let text = text.map_err(|why| Problem(format!("{secret:?} cannot be read where the sink runs: {why}")))?;
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(Problem(format!("{secret:?} is empty"))),
            text => Ok(text.to_owned()),
        }
    }

    /// TLS that checks the target's certificate and name, and shows the sink's own certificate if it has one.
    ///
    /// # Errors
    /// `ca`, `certificate` or `certificate_key` cannot be used.
    pub fn tls(&self, settings: &Settings) -> Result<ClientConfig, Problem> {
        self.tls_with(settings, settings.ca.as_ref().map(|_| Check::Name))
    }

    /// As [`Self::tls`], with a check as OpenSSL makes it; without one, the stricter rules of the web hold.
    pub(crate) fn tls_with(&self, settings: &Settings, check: Option<Check>) -> Result<ClientConfig, Problem> {
        let unusable = |error: &dyn std::error::Error| Problem(format!("the certificate cannot be used: {error}"));
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| unusable(&error))?;
        let (named, mut roots) = self.authorities(settings)?;
        let builder = if let Some(check) = check {
            let verifier = ServerVerifier::new(check, &named, roots);
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        } else {
            roots.add_parsable_certificates(named);
            builder.with_root_certificates(roots)
        };
        let (Some(chain), Some(key)) = (&settings.certificate, &settings.certificate_key) else {
            return Ok(builder.with_no_client_auth());
        };
        let key = PrivateKeyDer::from_pem_slice(self.secret(key)?.as_bytes());
        let key = key.map_err(|_| Problem("`certificate_key` has no private key in PEM".to_owned()))?;
        let chain = certificates(&self.secret(chain)?, "certificate")?;
        let own = own_certificate(chain, &key).map_err(|error| unusable(&error))?;
        Ok(builder.with_client_cert_resolver(Arc::new(own)))
    }

    /// The sink's `ca` alone, or else the authorities of `gateway.callbacks.ca` and the public ones.
    fn authorities(&self, settings: &Settings) -> Result<(Vec<CertificateDer<'static>>, RootCertStore), Problem> {
        if let Some(ca) = &settings.ca {
            return Ok((certificates(&self.secret(ca)?, "ca")?, RootCertStore::empty()));
        }
        let named = self.callbacks.ca.as_ref().map(|path| {
            let text = (self.read_file)(path, SECRET_BYTES_MAX).unwrap_or_default();
            certificates(&text, "gateway.callbacks.ca")
        });
        let public = webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect();
        Ok((named.transpose()?.unwrap_or_default(), public))
    }

    /// Refuses a file or a variable unless the sink is trusted.
    pub(crate) fn permit(&self, secret: &Secret) -> Result<(), String> {
        if self.is_trusted || matches!(secret, Secret::Value(_)) {
            return Ok(());
        }
        Err(format!(
            "only an administrator of the cluster may name {secret:?}: give the secret as a value"
        ))
    }
}

/// The check of names for an HTTP client, which does not ask about IP addresses: those need [`Access::addresses`].
#[cfg(any(feature = "http", feature = "s3"))]
impl reqwest::dns::Resolve for Access {
    fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
        let access = self.clone();
        Box::pin(async move {
            let addresses = access.addresses(name.as_str(), 0).await?;
            Ok(Box::new(addresses.into_iter()) as reqwest::dns::Addrs)
        })
    }
}

fn certificates(pem: &str, setting: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| Problem(format!("`{setting}` has no certificate in PEM")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::access;

    #[test]
    fn a_file_is_read_anew_and_only_for_a_trusted_sink() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let secret = Secret::File(file.path().to_owned());
        for (saved, read) in [("one\n", "one"), (" two \r\n", " two ")] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(access(true).secret(&secret).unwrap(), read);
        }
        let refusal = access(false).secret(&secret).unwrap_err();
        assert!(refusal.0.starts_with("only an administrator"), "{refusal}");
    }

    #[tokio::test]
    async fn a_tenant_reaches_only_what_callbacks_may() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut tenant = access(false);
        for host in ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"] {
            let refusal = tenant.dial(host, port).await.unwrap_err();
            assert!(refusal.0.contains("gateway.callbacks.allow"), "{refusal}");
        }
        Arc::make_mut(&mut tenant.callbacks).allow = vec!["127.0.0.1".parse().unwrap()];
        tenant.dial("127.0.0.1", port).await.unwrap();
    }
}
