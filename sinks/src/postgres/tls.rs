//! TLS to PostgreSQL, with the checks that libpq makes for each `sslmode`.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, parse_x509_certificate};

use crate::{Access, Problem, Settings};

/// What is checked of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// Only that the server has its key.
    Nothing,
    /// Also its authority.
    Authority,
    /// Also its name.
    Name,
}

#[derive(Debug)]
struct Verifier {
    check: Check,
    authorities: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

pub(super) fn config(check: Check, settings: &Settings, access: &Access) -> Result<ClientConfig, Problem> {
    let mut config = access.tls(settings)?;
    let verifier = Verifier {
        check,
        authorities: access.authorities(settings)?,
        algorithms: config.crypto_provider().signature_verification_algorithms,
    };
    config.dangerous().set_certificate_verifier(Arc::new(verifier));
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

/// The manual of PostgreSQL makes certificates that rustls does not take: of version 1, their own authority, or named
/// only by a common name.
impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check == Check::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let (certificate, parsed) = (parse(shown)?, ParsedCertificate::try_from(shown)?);
        // An anchor has the key without the header of its sequence.
        let mut keys = self.authorities.roots.iter().map(|root| &root.subject_public_key_info);
        let is_authority = keys.any(|key| certificate.public_key().raw.ends_with(key));
        if !(is_authority && certificate.validity().is_valid()) {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.authorities, others, now, self.algorithms.all)?;
        }
        let mut common_names = certificate
            .subject()
            .iter_common_name()
            .filter_map(|it| it.as_str().ok());
        let is_named = matches!(certificate.subject_alternative_name(), Ok(None))
            && common_names.any(|common| common.eq_ignore_ascii_case(&name.to_str()));
        if self.check == Check::Name && !is_named {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, shown, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(shown)?.public_key().raw.to_vec();
        verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed)
}
