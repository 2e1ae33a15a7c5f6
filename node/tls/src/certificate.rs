//! A certificate and its key, as files have them.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use heronry_cluster::certificate_file::{CertificateFile, identity};
use heronry_node_config::StartError;
use rustls::sign::CertifiedKey;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use x509_parser::{
    certificate::X509Certificate,
    extensions::GeneralName,
    oid_registry::{
        OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512, OID_PKCS1_SHA384WITHRSA, OID_PKCS1_SHA512WITHRSA,
        OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512, Oid,
    },
    prelude::FromDer as _,
    signature_algorithm::SignatureAlgorithm,
};

use super::crypto_provider;

/// A certificate that is good for less time than that is worth a warning.
const EXPIRES_SOON: Duration = Duration::from_secs(14 * 24 * 3600);

/// A certificate and its key.
#[derive(Clone, Debug)]
pub(super) struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    /// Its hash for the channel binding `tls-server-end-point` (RFC 5929 §4.1).
    pub(super) server_end_point: Vec<u8>,
    /// Until when it is valid, in seconds since the Unix epoch.
    pub(super) not_after: i64,
    /// Those of our domains that it is for, as TLS has them.
    pub(super) domains: Vec<String>,
    /// All its DNS names, by which it is found for an added domain.
    names: Vec<String>,
}

impl Certificate {
    /// Reads a chain and a key, which may be in the same file.
    ///
    /// # Errors
    /// When one of them is not there, is not what it should be, or they do not belong together.
    pub(super) fn read(
        file: &Path,
        key: &Path,
        domains: &[String],
        warnings: &mut Vec<String>,
    ) -> Result<Self, StartError> {
        let certificate_file = read_file(file, "certificate")?;
        let found = if key == file {
            warnings.extend(readable_by_others(&certificate_file, file));
            identity(&certificate_file, &certificate_file)
        } else {
            let key_file = read_file(key, "private key")?;
            warnings.extend(readable_by_others(&certificate_file, file));
            warnings.extend(readable_by_others(&key_file, key));
            identity(&certificate_file, &key_file)
        };
        let found = found.map_err(StartError::Tls)?;
        warnings.extend(found.warnings);
        let leaf = leaf(&found.chain, file)?;
        warnings.extend(date_warning(&leaf, file));
        let server_end_point = end_point_hash(&leaf, &found.chain);
        let not_after = leaf.validity().not_after.timestamp();
        let domains = domains.iter().filter(|domain| covers(&leaf, domain));
        let domains = domains.map(|domain| ascii(domain)).collect();
        let names = dns_names(&leaf);
        // `identity` has matched key and certificate. rustls would do so again, and refuse X.509 version 1 for that.
        let private = crypto_provider().key_provider.load_private_key(found.key);
        let private = private.map_err(|error| {
            StartError::Tls(format!(
                "{} and {} cannot be used together: {error}",
                file.display(),
                key.display()
            ))
        })?;
        Ok(Self {
            key: Arc::new(CertifiedKey::new(found.chain, private)),
            server_end_point,
            not_after,
            domains,
            names,
        })
    }

    /// Whether a client that wants this domain is to see it.
    pub(super) fn is_for(&self, domain: &str) -> bool {
        let domain = ascii(domain);
        self.domains.iter().any(|own| own.eq_ignore_ascii_case(&domain))
            || self.names.iter().any(|name| matches_name(name, &domain))
    }
}

/// Reads what a file holds that should have `wanted`.
pub(super) fn read_file(file: &Path, wanted: &str) -> Result<CertificateFile, StartError> {
    CertificateFile::read(file)
        .map_err(|problem| StartError::Tls(format!("{} has no usable {wanted}: {problem}", file.display())))
}

fn leaf<'c>(chain: &'c [CertificateDer<'static>], file: &Path) -> Result<X509Certificate<'c>, StartError> {
    let failed = |error| StartError::Tls(format!("{} has no usable certificate: {error}", file.display()));
    let first = chain.first().ok_or_else(|| failed("it is empty".to_owned()))?;
    X509Certificate::from_der(first)
        .map(|(_, leaf)| leaf)
        .map_err(|error| failed(error.to_string()))
}

/// RFC 5929 §4.1: the hash function of the signature, but SHA-256 instead of MD5, SHA-1 or one we cannot name.
pub(super) fn end_point_hash(leaf: &X509Certificate<'_>, chain: &[CertificateDer<'static>]) -> Vec<u8> {
    let der = chain.first().map_or(&[][..], |der| der.as_ref());
    let algorithm = &leaf.signature_algorithm;
    // RSASSA-PSS names the hash function among its parameters (RFC 4055 §3.1).
    let function = match SignatureAlgorithm::try_from(algorithm) {
        Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) => parameters.hash_algorithm_oid().to_id_string(),
        _ => algorithm.algorithm.to_id_string(),
    };
    let is_one_of = |functions: [Oid<'_>; 3]| functions.iter().any(|known| known.to_id_string() == function);
    if is_one_of([OID_PKCS1_SHA384WITHRSA, OID_SIG_ECDSA_WITH_SHA384, OID_NIST_HASH_SHA384]) {
        Sha384::digest(der).to_vec()
    } else if is_one_of([OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA512, OID_NIST_HASH_SHA512]) {
        Sha512::digest(der).to_vec()
    } else {
        Sha256::digest(der).to_vec()
    }
}

fn readable_by_others(file: &CertificateFile, key: &Path) -> Option<String> {
    let mode = fs::metadata(key).ok()?.permissions().mode();
    (file.has_key() && mode & 0o007 != 0).then(|| {
        format!(
            "the key {} can be read by everybody on this machine (mode {:04o}): chmod 600 it",
            key.display(),
            mode & 0o777
        )
    })
}

fn date_warning(leaf: &X509Certificate<'_>, file: &Path) -> Option<String> {
    let validity = leaf.validity();
    if let Some(left) = validity.time_to_expiration()
        && left < EXPIRES_SOON
    {
        let days = left.whole_days();
        return Some(format!("the certificate {} expires in {days} days", file.display()));
    }
    (!validity.is_valid()).then(|| {
        format!(
            "the certificate {} is valid from {} to {} only",
            file.display(),
            validity.not_before,
            validity.not_after
        )
    })
}

/// Whether a client that connects for `domain` accepts the certificate's names (RFC 6120 §13.7.1.2, RFC 9525 §6.3).
pub fn covers(leaf: &X509Certificate<'_>, domain: &str) -> bool {
    let domain = ascii(domain);
    let Ok(Some(names)) = leaf.subject_alternative_name() else {
        return false;
    };
    names.value.general_names.iter().any(|name| match name {
        GeneralName::DNSName(name) => matches_name(name, &domain),
        GeneralName::IPAddress(bytes) => domain.parse::<IpAddr>().is_ok_and(|ip| match ip {
            IpAddr::V4(ip) => ip.octets() == *bytes,
            IpAddr::V6(ip) => ip.octets() == *bytes,
        }),
        _ => false,
    })
}

fn dns_names(leaf: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = leaf.subject_alternative_name() else {
        return Vec::new();
    };
    let names = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    names.collect()
}

fn matches_name(pattern: &str, domain: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(parent) => domain
            .split_once('.')
            .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent)),
        None => pattern.eq_ignore_ascii_case(domain),
    }
}

/// The domain as certificates have it: A-labels, no brackets around IPv6 addresses.
pub fn ascii(domain: &str) -> String {
    let bare = domain
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(domain);
    idna::domain_to_ascii(bare).unwrap_or_else(|_| bare.to_owned())
}
