//! The certificates of servers, with the checks that libpq makes for each `sslmode`.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring},
    pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, parse_x509_certificate};

use crate::{Version1, is_version1, version1::key_of};

/// What is checked of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Only that the server has its key.
    Nothing,
    /// Also its authority.
    Authority,
    /// Also its name.
    Name,
    /// Only that the key is that of a named certificate.
    Key,
}

/// Verifies a server's certificate.
#[derive(Debug)]
pub struct ServerVerifier {
    check: Check,
    authorities: RootCertStore,
    named_keys: Vec<SubjectPublicKeyInfoDer<'static>>,
    has_name_constraints: bool,
    version1: Version1,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    /// It trusts both kinds of authorities, but only the `named` ones for version 1.
    pub fn new(check: Check, named: &[CertificateDer<'static>], mut public: RootCertStore) -> Self {
        public.add_parsable_certificates(named.iter().cloned());
        Self {
            check,
            authorities: public,
            has_name_constraints: named.iter().any(constrains_names),
            named_keys: named.iter().filter_map(|it| key_of(it).ok()).collect(),
            version1: Version1::new(named, &[], false),
            algorithms: ring::default_provider().signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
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
        let (certificate, parsed) = (parse(shown)?, || ParsedCertificate::try_from(shown));
        let is_authority = self.named_keys.contains(&key_of(shown)?);
        if self.check == Check::Key {
            let other = || Error::General("the server has another certificate: name its authority".to_owned());
            return is_authority.then(ServerCertVerified::assertion).ok_or_else(other);
        }
        if !(is_authority && certificate.validity().is_valid()) {
            let (roots, algorithms) = (&self.authorities, self.algorithms.all);
            match is_version1(shown) {
                true => self.version1.verify(shown, now)?,
                false => verify_server_cert_signed_by_trust_anchor(&parsed()?, roots, others, now, algorithms)?,
            }
        }
        let mut common_names = certificate
            .subject()
            .iter_common_name()
            .filter_map(|it| it.as_str().ok());
        // Constraints are checked only against alternative names.
        let is_named = !self.has_name_constraints
            && !others.iter().any(constrains_names)
            && matches!(certificate.subject_alternative_name(), Ok(None))
            && common_names.any(|common| common.eq_ignore_ascii_case(&name.to_str()));
        if self.check == Check::Name && !is_named {
            verify_server_name(&parsed().map_err(|_| CertificateError::NotValidForName)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.version1.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.version1.verify_tls13_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn constrains_names(authority: &CertificateDer<'_>) -> bool {
    !parse(authority).is_ok_and(|it| matches!(it.name_constraints(), Ok(None)))
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls_pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn a_server_of_version_1_needs_its_authority_and_its_common_name() {
        let all = CertificateDer::pem_slice_iter(include_bytes!("testdata/version1.pem"));
        let all = Vec::from_iter(all.map(Result::unwrap));
        let (authority, leaf, sibling) = (&all[..1], &all[1..2], &all[2..3]);
        let parsed = parse(&leaf[0]).unwrap();
        let name = parsed.subject().iter_common_name().next().unwrap().as_str().unwrap();
        let now = Duration::from_secs(parsed.validity().not_before.timestamp().unsigned_abs());
        for (check, named, host, is_taken) in [
            (Check::Name, authority, name, true),
            (Check::Name, authority, "other", false),
            (Check::Name, sibling, name, false),
            (Check::Authority, authority, "other", true),
            (Check::Key, leaf, "other", true),
            (Check::Key, authority, name, false),
        ] {
            let (verifier, server) = (
                ServerVerifier::new(check, named, RootCertStore::empty()),
                host.try_into().unwrap(),
            );
            let verdict = verifier.verify_server_cert(&leaf[0], &[], &server, &[], UnixTime::since_unix_epoch(now));
            assert_eq!(verdict.is_ok(), is_taken, "{check:?} {host}");
        }
    }
}
