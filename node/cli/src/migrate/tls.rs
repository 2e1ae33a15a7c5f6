//! Certificates in a migration: TLS towards mosquitto, and what its files have.

use std::{fmt::Display, path::Path, sync::Arc};

use heronry_certificates::{Check, ServerVerifier, completed, own_certificate};
use heronry_node_tls::{crypto_provider, read_certificates};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use crate::{Failure, failure};

/// The file by which mosquitto is recognized.
pub(super) enum Trust<'a> {
    /// Authorities that vouch for its host name.
    Authorities(&'a Path),
    /// Its own certificate.
    Exactly(&'a Path),
}

/// The configuration of a client that may show a certificate with its key.
pub(super) fn client(trust: &Trust<'_>, shown: Option<(&Path, &Path)>) -> Result<ClientConfig, Failure> {
    let builder = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| Failure::new(1, error.to_string()))?;
    let (check, trusted) = match *trust {
        Trust::Authorities(file) => (Check::Name, read_certificates(file)?),
        Trust::Exactly(file) => (Check::Key, read_certificates(file)?.into_iter().take(1).collect()),
    };
    let verifier = ServerVerifier::new(check, &trusted, RootCertStore::empty());
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key_file)) = shown else {
        return Ok(builder.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_file(key_file).map_err(|error| unusable(key_file, error))?;
    let own = own_certificate(read_certificates(certificate)?, &key).map_err(|error| unusable(key_file, error))?;
    Ok(builder.with_client_cert_resolver(Arc::new(own)))
}

/// Whether a file of authorities has a part of a certificate's chain, which OpenSSL then shows with it.
pub(super) fn completes(authorities: &str, certificate: &str) -> bool {
    let [authorities, chain] =
        [authorities, certificate].map(|file| read_certificates(file.as_ref()).unwrap_or_default());
    chain.len() < completed(chain, &authorities).len()
}

/// The common name of the certificate in a file.
pub(super) fn common_name(file: &Path) -> Option<String> {
    let der = CertificateDer::from_pem_file(file).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    let name = certificate
        .subject()
        .iter_common_name()
        .next()?
        .as_str()
        .ok()?
        .to_owned();
    Some(name)
}

fn unusable(file: &Path, error: impl Display) -> Failure {
    Failure::new(
        failure::CERTIFICATE,
        format!("{} cannot be used: {error}", file.display()),
    )
}
