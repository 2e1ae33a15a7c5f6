//! The trust of commands in an admin port with TLS.

use std::{path::Path, sync::Arc};

use heronry_node_config::{Config, StartError};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::{ascii, certificate::read_file, crypto_provider, roots, self_signed::certificate_file};

/// Accepts a certificate that is in a file here, or that an authority has issued for a name of the port. Commands
/// connect to an IP address, which few certificates name.
#[derive(Debug)]
pub struct AdminPortTrust {
    known: Vec<CertificateDer<'static>>,
    names: Vec<ServerName<'static>>,
    authorities: Arc<WebPkiServerVerifier>,
}

impl AdminPortTrust {
    /// Reads `admin.ca`, or else those of the node's own certificates that are on this machine.
    ///
    /// # Errors
    /// When `admin.ca` cannot be used.
    pub fn new(config: &Config) -> Result<Self, StartError> {
        let (roots, files) = match &config.admin.ca {
            Some(file) => (roots(file, "the admin port")?, vec![file.clone()]),
            None => (
                RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
                [&[first_certificate(config)][..], &config.tls.further_certificates[..]].concat(),
            ),
        };
        let authorities = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crypto_provider()).build();
        let mut names = config.admin.names();
        names.push(config.admin_address().ip().to_string());
        names.extend(config.domains.first().map(|domain| ascii(domain)));
        Ok(Self {
            known: files.iter().filter_map(|file| certificates(file)).flatten().collect(),
            names: names.into_iter().filter_map(|name| name.try_into().ok()).collect(),
            authorities: authorities.map_err(|error| StartError::Tls(format!("admin.ca cannot be used: {error}")))?,
        })
    }

    /// The name that a command asks for.
    pub fn server_name(&self) -> String {
        self.names
            .first()
            .map(|name| name.to_str().into_owned())
            .unwrap_or_default()
    }
}

/// The file of the certificate that a node shows unless another is asked for.
pub fn first_certificate(config: &Config) -> std::path::PathBuf {
    let named = config.tls.certificate.clone();
    named.unwrap_or_else(|| certificate_file(config.data()))
}

fn certificates(file: &Path) -> Option<Vec<CertificateDer<'static>>> {
    Some(read_file(file, "certificate").ok()?.certificates().ok()?.to_vec())
}

impl ServerCertVerifier for AdminPortTrust {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.known.iter().any(|known| known.as_ref() == shown.as_ref()) {
            return Ok(ServerCertVerified::assertion());
        }
        let verify = |name: &ServerName<'_>| self.authorities.verify_server_cert(shown, others, name, ocsp, now);
        let verdict = self.names.iter().map(verify).min_by_key(Result::is_err);
        verdict.unwrap_or_else(|| Err(CertificateError::NotValidForName.into()))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
