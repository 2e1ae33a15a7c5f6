//! The certificate that a client shows.

use rustls::{
    Error, InconsistentKeys,
    crypto::ring,
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::version1::key_of;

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
