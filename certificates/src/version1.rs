//! Certificates of X.509 version 1, which webpki does not read.
//!
//! They have no extensions, so nothing says what they are for. They count only as leaves that a configured authority
//! has signed itself; what is left of RFC 5280 §6 then is a signature, two dates and a list.

use std::collections::BTreeSet;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, client::danger::HandshakeSignatureValid,
    crypto::WebPkiSupportedAlgorithms,
};
use rustls_pki_types::{
    CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use webpki::RawPublicKeyEntity;
use x509_parser::{
    asn1_rs::Any, certificate::X509Certificate, num_bigint::BigUint, prelude::FromDer as _,
    revocation_list::CertificateRevocationList,
};

/// The tag of `version` in a `TBSCertificate`. DER leaves the field out for version 1 (RFC 5280 §4.1).
const VERSION_TAG: u8 = 0xa0;

/// Verifies certificates of version 1.
#[derive(Debug)]
pub struct Version1 {
    authorities: Vec<Authority>,
    /// There is a file of revocation lists, so each authority needs one.
    needs_lists: bool,
    refuses_expired_lists: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Authority {
    subject: Vec<u8>,
    key: SubjectPublicKeyInfoDer<'static>,
    /// The revocation lists that it has signed.
    lists: Vec<List>,
}

#[derive(Debug)]
struct List {
    revoked: BTreeSet<BigUint>,
    /// In seconds since the Unix epoch.
    next_update: Option<i64>,
}

/// Whether a certificate has version 1.
pub fn is_version1(certificate: &[u8]) -> bool {
    let content = |der| Any::from_der(der).ok().map(|(_, any)| any.data);
    let fields = content(certificate).and_then(content);
    fields.is_some_and(|fields| fields.first() != Some(&VERSION_TAG))
}

impl Version1 {
    /// An authority with name constraints is left out: they would not be checked.
    pub fn new(
        authorities: &[CertificateDer<'_>],
        lists: &[CertificateRevocationListDer<'_>],
        refuses_expired_lists: bool,
    ) -> Self {
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        let authority = |der: &CertificateDer<'_>| {
            let (_, certificate) = X509Certificate::from_der(der).ok()?;
            let subject = certificate.subject().as_raw().to_vec();
            let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw.to_vec());
            let own = lists.iter().filter(|list| is_signed(list, &key, algorithms));
            let lists = own.filter_map(|list| List::read(list, &subject)).collect();
            matches!(certificate.name_constraints(), Ok(None)).then_some(Authority { subject, key, lists })
        };
        Self {
            authorities: authorities.iter().filter_map(authority).collect(),
            needs_lists: !lists.is_empty(),
            refuses_expired_lists,
            algorithms,
        }
    }

    /// Checks that an authority has signed the certificate, and that it is valid and not revoked.
    pub fn verify(&self, der: &[u8], now: UnixTime) -> Result<(), CertificateError> {
        let certificate = match X509Certificate::from_der(der) {
            Ok(([], certificate)) if certificate.extensions().is_empty() => certificate,
            _ => return Err(CertificateError::BadEncoding),
        };
        let is_issuer = |authority: &&Authority| authority.subject == certificate.issuer().as_raw();
        let mut issuers = self.authorities.iter().filter(is_issuer).peekable();
        issuers.peek().ok_or(CertificateError::UnknownIssuer)?;
        let issuer = issuers.find(|issuer| is_signed(der, &issuer.key, self.algorithms));
        let lists = &issuer.ok_or(CertificateError::BadSignature)?.lists;
        let (now, validity) = (i64::try_from(now.as_secs()).unwrap_or(i64::MAX), certificate.validity());
        let is_current = |list: &List| list.next_update.is_none_or(|next| now < next);
        if now < validity.not_before.timestamp() {
            Err(CertificateError::NotValidYet)
        } else if now > validity.not_after.timestamp() {
            Err(CertificateError::Expired)
        } else if lists.iter().any(|list| list.revoked.contains(&certificate.serial)) {
            Err(CertificateError::Revoked)
        } else if self.needs_lists && lists.is_empty() {
            Err(CertificateError::UnknownRevocationStatus)
        } else if self.refuses_expired_lists && !lists.iter().all(is_current) {
            Err(CertificateError::ExpiredRevocationList)
        } else {
            Ok(())
        }
    }

    /// Checks the peer's `CertificateVerify` of TLS 1.2, whose schemes name no curve.
    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mut schemes = self.algorithms.mapping.iter();
        let scheme = schemes.find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithms) = scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        match verifies(&key_of(certificate)?, algorithms.iter(), message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    /// Checks the peer's `CertificateVerify` of TLS 1.3.
    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key_of(certificate)?, signed, &self.algorithms)
    }
}

impl List {
    /// `None` for the list of another issuer.
    fn read(der: &[u8], issuer: &[u8]) -> Option<Self> {
        let (_, list) = CertificateRevocationList::from_der(der).ok()?;
        let revoked = list.iter_revoked_certificates();
        (list.issuer().as_raw() == issuer).then(|| Self {
            revoked: revoked.map(|entry| entry.serial().clone()).collect(),
            next_update: list.next_update().map(|time| time.timestamp()),
        })
    }
}

pub(crate) fn key_of(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate.public_key().raw.to_vec().into())
}

/// Whether a certificate or a revocation list has this key's signature (RFC 5280 §4.1.1, §5.1.1).
pub(crate) fn is_signed(der: &[u8], key: &SubjectPublicKeyInfoDer<'_>, algorithms: WebPkiSupportedAlgorithms) -> bool {
    let parts = || {
        let (_, whole) = Any::from_der(der).ok()?;
        let (rest, _) = Any::from_der(whole.data).ok()?;
        let message = &whole.data[..whole.data.len() - rest.len()];
        let (rest, algorithm) = Any::from_der(rest).ok()?;
        let (_, bits) = Any::from_der(rest).ok()?;
        Some((message, algorithm.data, bits.data.strip_prefix(&[0])?))
    };
    parts().is_some_and(|(message, id, signature)| {
        let named = algorithms.all.iter().filter(|it| it.signature_alg_id().as_ref() == id);
        verifies(key, named, message, signature)
    })
}

/// Whether the signature is right by one of these algorithms. Each fits one kind of key.
fn verifies<'a>(
    key: &SubjectPublicKeyInfoDer<'_>,
    mut algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(key)
        .is_ok_and(|key| algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls_pki_types::pem::PemObject as _;

    use super::*;

    /// All of version 1: an authority, a leaf, a revoked leaf, and one that the first leaf has signed. The leaves are
    /// valid for 30 days, and the revocation list at the end for 10.
    const FILE: &[u8] = include_bytes!("testdata/version1.pem");

    /// Hours after they were made, in seconds since the Unix epoch.
    const FIRST_DAY: i64 = 1_798_329_600;

    #[test]
    fn only_a_valid_leaf_of_the_authority_that_is_not_revoked_is_accepted() {
        use CertificateError::*;
        let all: Vec<_> = CertificateDer::pem_slice_iter(FILE).map(Result::unwrap).collect();
        let [authority, leaf, revoked, of_leaf] = &all[..] else {
            panic!()
        };
        let list = CertificateRevocationListDer::from_pem_slice(FILE).unwrap();
        let altered = |der: &[u8]| {
            let (mut der, at) = (der.to_vec(), der.len() - 1);
            der[at] ^= 1;
            der
        };
        let verifier = |list: &[u8], is_strict| Version1::new(&all[..1], &[list.to_vec().into()], is_strict);
        let (lenient, strict) = (verifier(&list, false), verifier(&list, true));
        let with_forged_list = verifier(&altered(&list), false);
        let (forged, longer) = (altered(leaf), [&leaf[..], &[0]].concat());
        for (verifier, certificate, day, expected) in [
            (&strict, &leaf[..], 0, Ok(())),
            (&lenient, &leaf[..], 20, Ok(())),
            (&strict, &leaf[..], 20, Err(ExpiredRevocationList)),
            (&lenient, &leaf[..], -1, Err(NotValidYet)),
            (&lenient, &leaf[..], 30, Err(Expired)),
            (&lenient, &revoked[..], 0, Err(Revoked)),
            (&lenient, &of_leaf[..], 0, Err(UnknownIssuer)),
            (&lenient, &forged[..], 0, Err(BadSignature)),
            (&lenient, &longer[..], 0, Err(BadEncoding)),
            (&with_forged_list, &leaf[..], 0, Err(UnknownRevocationStatus)),
        ] {
            let now = Duration::from_secs((FIRST_DAY + day * 86_400).unsigned_abs());
            let verdict = verifier.verify(certificate, UnixTime::since_unix_epoch(now));
            assert_eq!(verdict, expected);
        }
        assert!(is_version1(authority) && is_version1(leaf));
    }
}
