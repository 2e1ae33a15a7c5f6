//! The certificate that one shows oneself.

use rustls::{
    Error, InconsistentKeys,
    crypto::ring,
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::parse_x509_certificate;

use crate::version1::{is_signed, key_of};

/// A chain of any version with its key, for `with_client_cert_resolver`.
///
/// # Errors
/// The chain is empty or damaged, or the key is unusable or another certificate's.
pub fn own_certificate(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
) -> Result<SingleCertAndKey, Error> {
    let own = CertifiedKey::new(chain, ring::sign::any_supported_type(key)?);
    let certified = key_of(own.end_entity_cert()?)?;
    if own.key.public_key().is_some_and(|public| public != certified) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(own.into())
}

/// A chain with those of `authorities` that lead from its end towards a root. The root itself is left out.
pub fn completed(
    mut chain: Vec<CertificateDer<'static>>,
    authorities: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let algorithms = ring::default_provider().signature_verification_algorithms;
    let is_intermediate = |der: &[u8]| {
        parse_x509_certificate(der).is_ok_and(|(_, it)| it.issuer() != it.subject() && it.validity().is_valid())
    };
    while let Some(last) = chain.last() {
        let mut unused = authorities
            .iter()
            .filter(|it| !chain.contains(it) && is_intermediate(it));
        match unused.find(|it| key_of(it).is_ok_and(|key| is_signed(last, &key, algorithms))) {
            Some(issuer) => chain.push(issuer.clone()),
            None => break,
        }
    }
    chain
}
