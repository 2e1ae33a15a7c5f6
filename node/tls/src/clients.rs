//! Certificates that clients show: who vouches for them, and which are revoked (RFC 6120 §13.7).

use std::{path::Path, sync::Arc};

use heronry_node_config::{self as config, ExpiredList, StartError};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _, revocation_list::CertificateRevocationList};

use super::{
    certificate::read_file,
    crypto_provider,
    version1::{Version1, is_version1},
};

/// How certificates of clients are verified.
#[derive(Clone, Debug)]
pub(super) struct Clients {
    pub(super) verifier: Verifier,
    /// Until when all revocation lists are good, in seconds since the Unix epoch.
    pub(super) lists_good_until: Option<i64>,
}

/// Verifies certificates by webpki, and those of version 1 itself.
#[derive(Clone, Debug)]
pub(super) struct Verifier {
    webpki: Arc<dyn ClientCertVerifier>,
    /// With `tls.client_v1`.
    version1: Option<Arc<Version1>>,
    /// Whether a handshake fails without a certificate.
    pub(super) is_mandatory: bool,
}

/// The refusal of a certificate without `tls.client_v1`. rustls prints it by `Debug`.
#[derive(thiserror::Error)]
#[error("X.509 version 1 needs tls.client_v1 = true")]
struct Version1Refused;

/// Verifies what clients show, if clients are asked for a certificate at all. Who shows none may log in in another way.
pub(super) fn clients(config: &config::Tls) -> Result<Clients, StartError> {
    let Some(authorities) = &config.client_ca else {
        return Ok(Clients {
            verifier: Verifier {
                webpki: WebPkiClientVerifier::no_client_auth(),
                version1: None,
                is_mandatory: false,
            },
            lists_good_until: None,
        });
    };
    let mut verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots(authorities, "clients")?), crypto_provider())
            .allow_unauthenticated()
            // Authorities that were revoked are not in the file any more.
            .only_check_end_entity_revocation();
    let (mut lists_good_until, mut all_lists) = (None, Vec::new());
    let refuses_expired_lists = config.client_crl_expired == ExpiredList::Refuse;
    if let Some(file) = &config.client_crl {
        let lists = read_file(file, "list of revoked certificates")?;
        let lists = lists.revocation_lists().map_err(StartError::Tls)?;
        let next_update = |list: &CertificateRevocationListDer<'_>| {
            let (_, list) = CertificateRevocationList::from_der(list).ok()?;
            list.next_update().map(|time| time.timestamp())
        };
        lists_good_until = lists.iter().filter_map(next_update).min();
        let lacks_version = |list: &CertificateRevocationListDer<'_>| {
            CertificateRevocationList::from_der(list).is_ok_and(|(_, list)| list.version().is_none())
        };
        if lists.iter().any(lacks_version) {
            return Err(StartError::Tls(format!(
                "{} has a list of version 1: make it again with `crlnumber` in OpenSSL's configuration",
                file.display()
            )));
        }
        all_lists = lists.to_vec();
        verifier = verifier.with_crls(lists.to_vec());
        if refuses_expired_lists {
            verifier = verifier.enforce_revocation_expiration();
        }
    }
    let webpki = verifier
        .build()
        .map_err(|error| StartError::Tls(format!("{} cannot vouch for clients: {error}", authorities.display())))?;
    let mut version1 = None;
    if config.client_v1 {
        let file = read_file(authorities, "certificate")?;
        let authorities = file.certificates().map_err(StartError::Tls)?;
        version1 = Some(Arc::new(Version1::new(authorities, &all_lists, refuses_expired_lists)));
    }
    Ok(Clients {
        verifier: Verifier {
            webpki,
            version1,
            is_mandatory: false,
        },
        lists_good_until,
    })
}

impl Verifier {
    /// The verifier of this certificate, unless that is webpki.
    fn special(&self, certificate: &[u8]) -> Result<Option<&Version1>, Error> {
        if !is_version1(certificate) {
            return Ok(None);
        }
        let refused = || CertificateError::Other(OtherError(Arc::new(Version1Refused))).into();
        self.version1.as_deref().map(Some).ok_or_else(refused)
    }
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.webpki.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some(version1) = self.special(certificate)? else {
            return self.webpki.verify_client_cert(certificate, intermediates, now);
        };
        version1.verify(certificate, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.special(certificate)? {
            Some(version1) => version1.verify_tls12_signature(message, certificate, signed),
            None => self.webpki.verify_tls12_signature(message, certificate, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.special(certificate)? {
            Some(version1) => version1.verify_tls13_signature(message, certificate, signed),
            None => self.webpki.verify_tls13_signature(message, certificate, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

impl std::fmt::Debug for Version1Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Whether the time of a certificate is over.
pub(super) fn has_expired(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, certificate)| !certificate.validity().is_valid())
}

/// The authorities in a file, which vouch for `whom`.
pub fn roots(file: &Path, whom: &str) -> Result<RootCertStore, StartError> {
    let mut roots = RootCertStore::empty();
    for authority in read_file(file, "certificate")?
        .certificates()
        .map_err(StartError::Tls)?
    {
        roots
            .add(authority.clone())
            .map_err(|error| StartError::Tls(format!("{} cannot vouch for {whom}: {error}", file.display())))?;
    }
    Ok(roots)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    fn certificate_until(year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(year, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn a_certificate_expires() {
        assert!(has_expired(&certificate_until(2020)));
        assert!(!has_expired(&certificate_until(4096)));
    }
}
