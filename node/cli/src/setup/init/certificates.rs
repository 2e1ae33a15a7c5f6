//! Certificates of a new cluster: private authorities for its nodes, and the check of an operator's certificate.

use std::{path::Path, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use heronry_cluster::certificate_file::{CertificateFile, identity};
use heronry_node_clock::unix_time;
use heronry_node_config::Config;
use heronry_node_tls::TlsMaterial;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use rustls_pki_types::PrivateKeyDer;

use crate::{Failure, failure};

const DAY: Duration = Duration::from_hours(24);

/// An authority has to outlast the devices that trust it.
const AUTHORITY_DAYS: u32 = 30 * 365;

/// Apple's clients refuse a server's certificate of more than 825 days.
pub(super) const SERVER_DAYS: u32 = 2 * 365;

/// The lifetime of the certificates that nodes show each other.
pub(super) const PEER_DAYS: u32 = 10 * 365;

/// A private certificate authority.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate, in PEM.
    pub(super) certificate: String,
    /// Its private key, in PEM.
    pub(super) key: String,
}

impl Authority {
    /// Makes an authority with this common name.
    pub(super) fn new(name: &str) -> Result<Self, Failure> {
        let (mut params, key) = subject(name, Vec::new(), AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Self {
            certificate: params.self_signed(&key).map_err(failed)?.pem(),
            key: key.serialize_pem(),
            issuer: Issuer::new(params, key),
        })
    }

    /// A new private key and its certificate for both ends of TLS, in PEM. `names` are ASCII DNS names or IP addresses, at
    /// least one.
    pub(super) fn issue(&self, names: &[String], days: u32) -> Result<String, Failure> {
        let (mut params, key) = subject(&names[0], names.to_vec(), days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        Ok(key.serialize_pem() + &params.signed_by(&key, &self.issuer).map_err(failed)?.pem())
    }
}

/// Reads an operator's certificate as a node does, and gives the warnings. Fails if the domain's clients would refuse it.
pub(super) fn check(chain: &Path, key: &Path, domain: &str) -> Result<Vec<String>, Failure> {
    let mut config = Config {
        domains: vec![domain.to_owned()],
        ..Config::default()
    };
    (config.tls.certificate, config.tls.key) = (Some(chain.to_owned()), Some(key.to_owned()));
    let material = TlsMaterial::load(&config, config.data())?;
    let refused = |why: &str| {
        Failure::new(
            failure::CERTIFICATE,
            format!("the certificate {} {why}", chain.display()),
        )
    };
    if !material.uncovered.is_empty() {
        return Err(refused(&format!(
            "is not for {domain}: choose one of its names as the domain"
        )));
    }
    if material.not_after < unix_time().as_secs().cast_signed() {
        return Err(refused("has expired"));
    }
    Ok(material.warnings)
}

/// An operator's private key and chain as one text in PEM, whatever form their files have.
pub(super) fn combined(chain: &str, key: &str) -> Result<String, Failure> {
    let unusable = |problem| Failure::new(failure::CERTIFICATE, format!("{chain} cannot be copied: {problem}"));
    let read = |path: &str| CertificateFile::read(path.as_ref()).map_err(unusable);
    let found = identity(&read(chain)?, &read(key)?).map_err(unusable)?;
    let label = match found.key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let mut text = pem(label, found.key.secret_der());
    text.extend(found.chain.iter().map(|der| pem("CERTIFICATE", der)));
    Ok(text)
}

/// RFC 7468 §2: lines of 64 characters.
fn pem(label: &str, der: &[u8]) -> String {
    let lines = String::from_iter(der.chunks(48).map(|bytes| BASE64_STANDARD.encode(bytes) + "\n"));
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

fn subject(common_name: &str, names: Vec<String>, days: u32) -> Result<(CertificateParams, KeyPair), Failure> {
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + unix_time();
    // The clock of another machine may be behind.
    (params.not_before, params.not_after) = (now - DAY, now + DAY * days);
    Ok((params, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?))
}

fn failed(error: rcgen::Error) -> Failure {
    Failure::new(failure::CERTIFICATE, format!("a certificate cannot be made: {error}"))
}
