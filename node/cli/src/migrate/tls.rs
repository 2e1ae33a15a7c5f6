//! TLS towards mosquitto. Its manual makes certificates of X.509 version 1 without host names, which rustls neither
//! verifies nor shows by itself.

use std::{fmt::Display, path::Path, sync::Arc};

use heronry_node_tls::{crypto_provider, roots};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key},
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use crate::{Failure, failure};

/// The file by which mosquitto is recognized.
pub(super) enum Trust<'a> {
    /// Authorities that vouch for its host name.
    Authorities(&'a Path),
    /// Its own certificate.
    Exactly(&'a Path),
}

/// Accepts only the server that has the key of this certificate.
#[derive(Debug)]
struct Pinned(CertificateDer<'static>, WebPkiSupportedAlgorithms);

/// The configuration of a client that may show a certificate with its key.
pub(super) fn client(trust: &Trust<'_>, shown: Option<(&Path, &Path)>) -> Result<ClientConfig, Failure> {
    let provider = crypto_provider();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| Failure::new(1, error.to_string()))?;
    let builder = match *trust {
        Trust::Authorities(file) => builder.with_root_certificates(roots(file, "mosquitto")?),
        Trust::Exactly(file) => {
            let certificate = CertificateDer::from_pem_file(file).map_err(|error| unusable(file, error))?;
            let pinned = Pinned(certificate, provider.signature_verification_algorithms);
            builder.dangerous().with_custom_certificate_verifier(Arc::new(pinned))
        }
    };
    let Some((certificate, key_file)) = shown else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = CertificateDer::pem_file_iter(certificate).and_then(|chain| chain.collect::<Result<Vec<_>, _>>());
    let chain = chain.map_err(|error| unusable(certificate, error))?;
    let key = PrivateKeyDer::from_pem_file(key_file).map_err(|error| unusable(key_file, error))?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| unusable(key_file, error))?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)))))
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

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match shown.as_ref() == self.0.as_ref() {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(Error::General(
                "its certificate is not that of `certfile`: use --ca".to_owned(),
            )),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.1)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &parsed.public_key().raw.into(), signature, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}
