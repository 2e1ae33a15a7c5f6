//! The certificate that we sign for ourselves, and keep in the data directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use heronry_node_config::{StartError, data};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::certificate::{ascii, covers};

/// Its files and those of its key, made when absent or when the domains are others now.
pub(super) fn self_signed(
    domains: &[String],
    data: &Path,
    warnings: &mut Vec<String>,
) -> Result<(PathBuf, PathBuf), StartError> {
    let directory = data.join("tls");
    let (certificate, key) = (certificate_file(data), directory.join("self-signed.key"));
    let current = key.exists()
        && fs::read(&certificate).is_ok_and(|pem| {
            CertificateDer::from_pem_slice(&pem)
                .is_ok_and(|der| X509Certificate::from_der(&der).is_ok_and(|(_, leaf)| covers_all(&leaf, domains)))
        });
    if !current {
        make_self_signed(domains, &directory, &certificate, &key)?;
    }
    warnings.push(format!(
        "no tls.certificate is set: clients are shown {}, which nobody vouches for",
        certificate.display()
    ));
    Ok((certificate, key))
}

pub(super) fn certificate_file(data: &Path) -> PathBuf {
    data.join("tls/self-signed.pem")
}

fn make_self_signed(domains: &[String], directory: &Path, certificate: &Path, key: &Path) -> Result<(), StartError> {
    let failed =
        |error: rcgen::Error| StartError::Tls(format!("a certificate cannot be made for {domains:?}: {error}"));
    let names: Vec<_> = domains.iter().map(|domain| ascii(domain)).collect();
    let mut params = rcgen::CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    let name = domains.first().cloned().unwrap_or_default();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, format!("{name} (made by heronry)"));
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    // Not the default, which is P-384 in rcgen 0.14.12: signing with that triples the cost of a handshake.
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let signed = params.self_signed(&pair).map_err(failed)?;
    let write = || -> io::Result<()> {
        fs::create_dir_all(directory)?;
        data::write_secret(key, pair.serialize_pem().as_bytes())?;
        data::write_secret(certificate, signed.pem().as_bytes())
    };
    write().map_err(|error| StartError::data(directory, error))
}

fn covers_all(leaf: &X509Certificate<'_>, domains: &[String]) -> bool {
    domains.iter().all(|domain| covers(leaf, domain))
}

#[cfg(test)]
mod tests {
    use x509_parser::oid_registry::OID_EC_P256;

    use super::*;

    #[test]
    fn the_key_is_on_the_curve_that_is_cheap_to_sign_with() {
        let data = tempfile::tempdir().unwrap();
        let (certificate, _) = self_signed(&["example.org".to_owned()], data.path(), &mut Vec::new()).unwrap();
        let der = CertificateDer::from_pem_file(certificate).unwrap();
        let (_, leaf) = X509Certificate::from_der(&der).unwrap();
        let curve = leaf.public_key().algorithm.parameters.as_ref().unwrap().as_oid();
        assert_eq!(curve.unwrap(), OID_EC_P256);
    }
}
