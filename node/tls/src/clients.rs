//! Certificates that clients show: who vouches for them, and which are revoked (RFC 6120 §13.7).

use std::{path::Path, sync::Arc};

use heronry_certificates::{Version1, is_version1};
use heronry_node_config::{self as config, ExpiredList, StartError};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::{
    RevokedIds,
    certificate::read_file,
    crypto_provider,
    revocation::{Lists, Revoked},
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
    revoked: Arc<Revoked>,
    pub(super) revoked_ids: RevokedIds,
    /// The lists revoke each authority of `tls.client_ca`.
    is_all_revoked: bool,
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
                revoked: Arc::default(),
                revoked_ids: RevokedIds::default(),
                is_all_revoked: false,
                is_mandatory: false,
            },
            lists_good_until: None,
        });
    };
    let all = &read_certificates(authorities)?;
    let lists = config
        .client_crl
        .as_deref()
        .map(Lists::read)
        .transpose()?
        .unwrap_or_default();
    let remaining = lists.revoked.remaining(all);
    // webpki needs a root. An error would leave a running node with its former lists.
    let roots = store(
        if remaining.is_empty() { all } else { &remaining },
        authorities,
        "clients",
    )?;
    let mut verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto_provider())
        .allow_unauthenticated()
        .only_check_end_entity_revocation()
        .with_crls(lists.current.clone());
    let refuses_expired_lists = config.client_crl_expired == ExpiredList::Refuse;
    if refuses_expired_lists {
        verifier = verifier.enforce_revocation_expiration();
    }
    let webpki = verifier
        .build()
        .map_err(|error| StartError::Tls(format!("{} cannot vouch for clients: {error}", authorities.display())))?;
    let version1 = || Arc::new(Version1::new(&remaining, &lists.all, refuses_expired_lists));
    Ok(Clients {
        verifier: Verifier {
            webpki,
            version1: config.client_v1.then(version1),
            revoked: Arc::new(lists.revoked),
            revoked_ids: RevokedIds::default(),
            is_all_revoked: remaining.is_empty(),
            is_mandatory: false,
        },
        lists_good_until: lists.good_until,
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
        self.revoked_ids.check(certificate)?;
        if let Some(version1) = self.special(certificate)? {
            version1.verify(certificate, now)?;
            return Ok(ClientCertVerified::assertion());
        }
        if self.is_all_revoked || self.revoked.contains(certificate) {
            return Err(CertificateError::Revoked.into());
        }
        // A chain may have a way around a revoked authority.
        let valid = Vec::from_iter(intermediates.iter().filter(|it| !self.revoked.contains(it)).cloned());
        match self.webpki.verify_client_cert(certificate, &valid, now) {
            Err(_) if valid.len() < intermediates.len() => Err(CertificateError::Revoked.into()),
            verdict => verdict,
        }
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

/// The authorities in a file, which vouch for `whom`.
pub fn roots(file: &Path, whom: &str) -> Result<RootCertStore, StartError> {
    store(&read_certificates(file)?, file, whom)
}

/// The certificates in a file, at least one.
pub fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, StartError> {
    let file = read_file(file, "certificate")?;
    Ok(file.certificates().map_err(StartError::Tls)?.to_vec())
}

fn store(authorities: &[CertificateDer<'_>], file: &Path, whom: &str) -> Result<RootCertStore, StartError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots
            .add(authority.clone())
            .map_err(|error| StartError::Tls(format!("{} cannot vouch for {whom}: {error}", file.display())))?;
    }
    Ok(roots)
}
