//! The revocation lists of `tls.client_crl`: which of them count, and what they revoke (RFC 5280 §5, §6.1.3).
//!
//! webpki takes the first list of an issuer, and would check an intermediate authority only by demanding a list of each
//! root. The file is the operator's, so an entry revokes whether or not its list's signature can be checked.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use heronry_node_config::StartError;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::{
    certificate::X509Certificate,
    extensions::ParsedExtension,
    num_bigint::BigUint,
    oid_registry::{OID_X509_EXT_DELTA_CRL_INDICATOR, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT},
    prelude::FromDer as _,
    revocation_list::CertificateRevocationList,
};

use super::certificate::read_file;

/// The lists of a file that no newer one supersedes.
#[derive(Debug, Default)]
pub(super) struct Lists {
    /// The newest first.
    pub(super) current: Vec<CertificateRevocationListDer<'static>>,
    /// With the superseded ones, for a verifier that tells the lists of one name apart by their signatures.
    pub(super) all: Vec<CertificateRevocationListDer<'static>>,
    /// Until when the current ones are good, in seconds since the Unix epoch.
    pub(super) good_until: Option<i64>,
    pub(super) revoked: Revoked,
}

/// The serial numbers of revoked certificates, by the name of their issuer.
#[derive(Debug, Default)]
pub(super) struct Revoked(BTreeMap<Vec<u8>, BTreeSet<BigUint>>);

impl Lists {
    /// # Errors
    /// The file cannot be read, or has a list that is damaged, of version 1, or a delta.
    pub(super) fn read(path: &Path) -> Result<Self, StartError> {
        let file = read_file(path, "list of revoked certificates")?;
        let has = |problem| StartError::Tls(format!("{} has {problem}", path.display()));
        let mut all = Vec::new();
        for der in file.revocation_lists().map_err(StartError::Tls)? {
            let (_, list) = CertificateRevocationList::from_der(der).map_err(|_| has("a damaged list"))?;
            if list.version().is_none() {
                return Err(has(
                    "a list of version 1: make it again with `crlnumber` in OpenSSL's configuration",
                ));
            }
            if list
                .extensions()
                .iter()
                .any(|it| it.oid == OID_X509_EXT_DELTA_CRL_INDICATOR)
            {
                return Err(has("a delta list: use the complete one"));
            }
            all.push((der, list));
        }
        all.sort_by_cached_key(|(_, list)| Reverse(edition(list)));
        let (mut lists, mut newest) = (Self::default(), BTreeMap::new());
        for (der, list) in &all {
            lists.all.push((*der).clone());
            if *newest.entry(scope(list)).or_insert_with(|| edition(list)) != edition(list) {
                continue;
            }
            lists.current.push((*der).clone());
            let next_update = list.next_update().map(|time| time.timestamp());
            lists.good_until = lists.good_until.into_iter().chain(next_update).min();
            let serials = lists.revoked.0.entry(list.issuer().as_raw().to_vec()).or_default();
            serials.extend(list.iter_revoked_certificates().map(|entry| entry.serial().clone()));
        }
        Ok(lists)
    }
}

impl Revoked {
    /// Whether a certificate is revoked. Beside lists, one that cannot be read counts as such. A root never does: by
    /// hand it often gets the number that its first leaf gets too.
    pub(super) fn contains(&self, der: &[u8]) -> bool {
        let is_listed = |(_, it): (_, X509Certificate<'_>)| {
            let serials = self.0.get(it.issuer().as_raw());
            it.issuer() != it.subject() && serials.is_some_and(|serials| serials.contains(&it.serial))
        };
        !self.0.is_empty() && X509Certificate::from_der(der).ok().is_none_or(is_listed)
    }

    /// The authorities that are neither revoked nor below a revoked one.
    pub(super) fn remaining(&self, authorities: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
        let names = |der: &[u8]| {
            let (_, it) = X509Certificate::from_der(der).ok()?;
            Some((it.subject().as_raw().to_vec(), it.issuer().as_raw().to_vec()))
        };
        let subjects = |all: &[CertificateDer<'_>]| BTreeSet::from_iter(all.iter().filter_map(|it| Some(names(it)?.0)));
        let mut left = Vec::from_iter(authorities.iter().filter(|it| !self.contains(it)).cloned());
        loop {
            let (gone, count) = (&subjects(authorities) - &subjects(&left), left.len());
            left.retain(|it| names(it).is_none_or(|(_, issuer)| !gone.contains(&issuer)));
            if left.len() == count {
                return left;
            }
        }
    }
}

/// What makes a list newer than another of its scope. The time comes first, for a restored authority counts from anew.
fn edition(list: &CertificateRevocationList<'_>) -> (i64, Option<BigUint>) {
    (list.last_update().timestamp(), list.crl_number().cloned())
}

/// The issuer's name and key, and the part of its certificates that the list is about (RFC 5280 §5.2.1, §5.2.5).
fn scope(list: &CertificateRevocationList<'_>) -> Vec<Vec<u8>> {
    let narrowing = list.extensions().iter().filter_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(_) => Some(it.value),
        _ => (it.oid == OID_X509_EXT_ISSUER_DISTRIBUTION_POINT).then_some(it.value),
    });
    narrowing.chain([list.issuer().as_raw()]).map(Vec::from).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use heronry_node_config::{Config, ExpiredList, Tls};
    use rcgen::{
        BasicConstraints, Certificate, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
        KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
    };
    use rustls::{ClientConfig, HandshakeKind, server::danger::ClientCertVerifier as _};
    use rustls_pki_types::{PrivatePkcs8KeyDer, UnixTime};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::TlsConnector;

    use crate::{Accept, TlsMaterial};

    struct Party(u64, Certificate, Issuer<'static, KeyPair>);

    /// Numbers below 10 are authorities.
    fn party(number: u64, by: Option<&Party>) -> Party {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, number.to_string());
        params.serial_number = Some(number.into());
        if number < 10 {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let signed = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.2));
        Party(number, signed.unwrap(), Issuer::new(params, key))
    }

    /// The list with the number 0 has run out.
    fn list(by: &Party, number: u64, revoked: &[&Party]) -> String {
        let entry = |party: &&Party| RevokedCertParams {
            serial_number: party.0.into(),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(if number == 0 { 2025 } else { 4000 }, 1, 1),
            crl_number: (number + 1).into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&by.2).unwrap().pem().unwrap()
    }

    fn gets_in(authorities: &[&Party], lists: &[&str], chain: &[&Party]) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let file = |name, text: String| {
            std::fs::write(directory.path().join(name), text).unwrap();
            Some(directory.path().join(name))
        };
        let config = Tls {
            client_ca: file("ca.pem", authorities.iter().map(|it| it.1.pem()).collect()),
            client_crl: file("crl.pem", lists.concat()),
            client_crl_expired: ExpiredList::Refuse,
            ..Tls::default()
        };
        let chain = Vec::from_iter(chain.iter().map(|it| it.1.der().clone()));
        let verifier = crate::clients::clients(&config).unwrap().verifier;
        verifier
            .verify_client_cert(&chain[0], &chain[1..], UnixTime::now())
            .is_ok()
    }

    #[test]
    fn the_newest_list_counts_wherever_it_is_in_the_file() {
        let root = party(1, None);
        let [stolen, found] = [10, 11].map(|number| party(number, Some(&root)));
        let (older, newer) = (list(&root, 0, &[&found]), list(&root, 1, &[&stolen, &root]));
        for lists in [[&*older, &*newer], [&*newer, &*older]] {
            assert!(!gets_in(&[&root], &lists, &[&stolen]));
            assert!(gets_in(&[&root], &lists, &[&found]));
        }
    }

    #[tokio::test]
    async fn a_session_is_not_resumed_with_a_chain_that_no_longer_counts() {
        let (root, directory) = (party(1, None), tempfile::tempdir().unwrap());
        let pump = party(10, Some(&root));
        let file = |name, text: String| {
            std::fs::write(directory.path().join(name), text).unwrap();
            Some(directory.path().join(name))
        };
        let mut config = Config::default();
        config.tls.client_ca = file("ca.pem", root.1.pem());
        config.tls.client_crl = file("crl.pem", list(&root, 0, &[]));
        config.tls.client_listeners = vec!["127.0.0.1:8443=identity".to_owned()];
        let before = TlsMaterial::load(&config, directory.path()).unwrap();
        config.tls.client_crl_expired = ExpiredList::Refuse;
        let run_out = TlsMaterial::load(&config, directory.path()).unwrap();
        let own = crate::self_signed::certificate_file(directory.path());
        let key = PrivatePkcs8KeyDer::from(pump.2.key().serialize_der());
        let client = ClientConfig::builder_with_provider(crate::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(crate::roots(&own, "the server").unwrap())
            .with_client_auth_cert(vec![pump.1.der().clone()], key.into());
        let connector = TlsConnector::from(Arc::new(client.unwrap()));
        let handshake = async |now: &TlsMaterial| {
            let (near, far) = tokio::io::duplex(1 << 14);
            let accept = Accept::new(Arc::clone(&before.mqtt), far).resuming_by(now);
            let (client, server) = tokio::join!(connector.connect("localhost".try_into().unwrap(), near), accept);
            let (mut client, mut server) = (client.ok()?, server.ok()?.stream);
            // The ticket comes with whatever is read.
            server.write_all(b"x").await.unwrap();
            server.flush().await.unwrap();
            client.read_exact(&mut [0]).await.unwrap();
            client.get_ref().1.handshake_kind()
        };
        assert_eq!(handshake(&before).await, Some(HandshakeKind::Full));
        assert_eq!(handshake(&before).await, Some(HandshakeKind::Resumed));
        assert_eq!(handshake(&run_out).await, None);
        let gateway = before.of_gateway("127.0.0.1:8443".parse().ok());
        assert!(!gateway.config.session_storage.can_cache());
    }

    #[test]
    fn a_revoked_authority_vouches_for_nobody_wherever_its_certificate_is() {
        let root = party(1, None);
        let factory = party(2, Some(&root));
        let line = party(3, Some(&factory));
        let pump = party(10, Some(&line));
        let (own, revoking) = (list(&line, 1, &[]), list(&root, 1, &[&factory]));
        for (authorities, chain) in [
            (vec![&root], vec![&pump, &line, &factory]),
            (vec![&root, &factory], vec![&pump, &line]),
            (vec![&line, &root, &factory], vec![&pump]),
            (vec![&factory], vec![&pump, &line]),
        ] {
            assert!(gets_in(&authorities, &[&own], &chain), "a root needs no list");
            assert!(!gets_in(&authorities, &[&own, &revoking], &chain));
        }
    }
}
