use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use heronry_node_config::data;
use rustls::HandshakeKind;
use rustls_pki_types::pem::PemObject as _;
use sha2::Digest as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

struct Files {
    directory: tempfile::TempDir,
    config: Config,
}

impl Files {
    fn with_names(names: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let pair = rcgen::KeyPair::generate().unwrap();
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let signed = rcgen::CertificateParams::new(names)
            .unwrap()
            .self_signed(&pair)
            .unwrap();
        let (certificate, key) = (directory.path().join("c.pem"), directory.path().join("k.pem"));
        fs::write(&certificate, signed.pem()).unwrap();
        data::write_secret(&key, pair.serialize_pem().as_bytes()).unwrap();
        let mut config = Config::default();
        config.tls.certificate = Some(certificate);
        config.tls.key = Some(key);
        Self { directory, config }
    }

    fn load(&self) -> Result<TlsMaterial, StartError> {
        TlsMaterial::load(&self.config, self.directory.path())
    }

    fn warnings(&self) -> Vec<String> {
        let place = format!("{}/", self.directory.path().display());
        self.load()
            .unwrap()
            .warnings
            .iter()
            .map(|warning| warning.replace(&place, ""))
            .collect()
    }

    fn refusal(&self) -> String {
        let place = format!("{}/", self.directory.path().display());
        self.load().unwrap_err().to_string().replace(&place, "")
    }
}

/// Of the certificate that is shown to whoever says no domain.
fn end_point(material: &TlsMaterial) -> Vec<u8> {
    material.shown(None).server_end_point().to_vec()
}

#[test]
fn without_files_a_certificate_is_signed_and_kept() {
    let data = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    let first = TlsMaterial::load(&config, data.path()).unwrap();
    assert_eq!(first.warnings.len(), 1, "{:?}", first.warnings);
    assert!(first.warnings[0].contains("nobody vouches for"));
    let again = TlsMaterial::load(&config, data.path()).unwrap();
    assert_eq!(end_point(&first), end_point(&again));
    config.domains = vec!["bücher.example".to_owned(), "[::1]".to_owned()];
    let other = TlsMaterial::load(&config, data.path()).unwrap();
    assert_ne!(end_point(&first), end_point(&other));
    assert_eq!(other.warnings.len(), 1, "{:?}", other.warnings);
    let mode = fs::metadata(data.path().join("tls/self-signed.key"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn a_certificate_for_the_domains_and_a_private_key_give_no_warning() {
    let mut files = Files::with_names(&["*.example.org", "example.org", "xn--bcher-kva.example"]);
    files.config.domains = ["im.example.org", "EXAMPLE.org", "bücher.example"]
        .map(str::to_owned)
        .to_vec();
    assert_eq!(files.warnings(), Vec::<String>::new());
}

#[test]
fn names_that_do_not_match_and_keys_that_others_read_are_warnings() {
    let mut files = Files::with_names(&["*.example.org"]);
    files.config.domains = ["example.org", "a.b.example.org"].map(str::to_owned).to_vec();
    let key = files.config.tls.key.clone().unwrap();
    fs::set_permissions(key, fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(
        files.warnings(),
        [
            "the key k.pem can be read by everybody on this machine (mode 0644): chmod 600 it",
            "the certificate c.pem is not for the domain example.org: clients that check it will not connect",
            "the certificate c.pem is not for the domain a.b.example.org: clients that check it will not connect",
        ]
    );
}

#[test]
fn a_certificate_that_expires_soon_is_a_warning() {
    let files = Files::with_names(&["localhost"]);
    let tls = &files.config.tls;
    let pair = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    // Ten days and an hour.
    let seconds = 10 * 24 * 3600 + 3600;
    params.not_after = (std::time::SystemTime::now() + Duration::from_secs(seconds)).into();
    fs::write(
        tls.certificate.as_ref().unwrap(),
        params.self_signed(&pair).unwrap().pem(),
    )
    .unwrap();
    fs::write(tls.key.as_ref().unwrap(), pair.serialize_pem()).unwrap();
    assert_eq!(files.warnings(), ["the certificate c.pem expires in 10 days"]);
}

#[test]
fn only_versions_from_the_lowest_on_are_spoken() {
    let spoken = |min| {
        versions(min)
            .into_iter()
            .map(|version| version.version)
            .collect::<Vec<_>>()
    };
    let (tls12, tls13) = (rustls::ProtocolVersion::TLSv1_2, rustls::ProtocolVersion::TLSv1_3);
    assert_eq!(spoken(TlsVersion::Tls12), [tls13, tls12]);
    assert_eq!(spoken(TlsVersion::Tls13), [tls13]);
}

/// RFC 9325 §4.2: forward secrecy and authenticated encryption, nothing else; §3.5: extended master secret.
/// Lesson 15: what is old and weak is not there.
#[test]
fn suites_and_settings_are_those_that_rfc_9325_recommends() {
    use rustls::CipherSuite as Suite;
    let material = Files::with_names(&["localhost"]).load().unwrap();
    let known = [
        Suite::TLS13_AES_256_GCM_SHA384,
        Suite::TLS13_AES_128_GCM_SHA256,
        Suite::TLS13_CHACHA20_POLY1305_SHA256,
        Suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        Suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        Suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        Suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        Suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        Suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ];
    for config in [&material.shown(None).starttls, &material.direct] {
        for suite in &config.crypto_provider().cipher_suites {
            assert!(known.contains(&suite.suite()), "{suite:?}");
        }
        assert!(config.require_ems);
        assert!(!config.ticketer.enabled(), "a ticket that can be used twice");
        assert_eq!(config.max_early_data_size, 0);
        assert!(config.cert_compressors.is_empty());
    }
}

/// RFC 9325 §3.5. Two channels could have the same `tls-unique` without it (RFC 7627 §1).
#[test]
fn a_client_without_extended_master_secret_is_refused() {
    use rustls::{ClientConnection, Error, PeerIncompatible, ServerConnection};
    let material = Files::with_names(&["localhost"]).load().unwrap();
    let (_, connector) = both_sides::both_sides_over(&[&version::TLS12]);
    let name = "localhost".try_into().unwrap();
    let mut client = ClientConnection::new(Arc::clone(connector.config()), name).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    let answer = |hello: &[u8]| {
        let mut server = ServerConnection::new(Arc::clone(&material.shown(None).starttls)).unwrap();
        server.read_tls(&mut &*hello).unwrap();
        server.process_new_packets().map(|_| ())
    };
    assert_eq!(answer(&hello), Ok(()));
    // The extension (RFC 7627 §5.1), and one that nobody knows in its place.
    let at = hello.windows(4).position(|bytes| bytes == [0, 23, 0, 0]).unwrap();
    hello[at..at + 2].copy_from_slice(&[0xff, 0x17]);
    let refused = Error::PeerIncompatible(PeerIncompatible::ExtendedMasterSecretExtensionRequired);
    assert_eq!(answer(&hello), Err(refused));
}

#[test]
fn changed_files_are_used_and_broken_ones_are_not() {
    let (mut files, other) = (Files::with_names(&["localhost"]), Files::with_names(&["localhost"]));
    files.config.storage.data = files.directory.path().to_owned();
    let path = |files: &Files| {
        let tls = &files.config.tls;
        (tls.certificate.clone().unwrap(), tls.key.clone().unwrap())
    };
    let ((certificate, key), (new_certificate, new_key)) = (path(&files), path(&other));
    let tls = Tls::load(&files.config).unwrap();
    let first = tls.current();
    assert_eq!(tls.look(), Looked::Unchanged);
    // The certificate comes first, and for a moment the key is another's.
    fs::copy(&new_certificate, &certificate).unwrap();
    assert_eq!(tls.look(), Looked::Broken);
    assert_eq!(tls.look(), Looked::Unchanged, "it is said once");
    assert_eq!(end_point(&tls.current()), end_point(&first));
    fs::copy(&new_key, &key).unwrap();
    assert_eq!(tls.look(), Looked::Renewed);
    let second = tls.current();
    assert_eq!(end_point(&second), end_point(&other.load().unwrap()));
    assert_ne!(end_point(&second), end_point(&first));
    fs::write(&certificate, "no certificate").unwrap();
    assert_eq!(tls.look(), Looked::Broken);
    fs::remove_file(&key).unwrap();
    assert_eq!(tls.look(), Looked::Broken);
    assert!(Arc::ptr_eq(&tls.current(), &second));
    fs::copy(&new_certificate, &certificate).unwrap();
    fs::copy(&new_key, &key).unwrap();
    assert_eq!(tls.look(), Looked::Renewed);
}

/// RFC 5929 §4.1: the hash function is that of the signature, wherever its algorithm says so.
#[test]
fn a_certificate_is_hashed_as_it_is_signed() {
    use sha2::{Sha256, Sha384, Sha512};
    let hash = |pem: &[u8]| {
        let der = CertificateDer::from_pem_slice(pem).unwrap();
        let (_, leaf) = x509_parser::parse_x509_certificate(&der).unwrap();
        (
            certificate::end_point_hash(&leaf, std::slice::from_ref(&der)),
            der.to_vec(),
        )
    };
    let (sha256, der) = hash(include_bytes!("testdata/rsa-pss-sha256.pem"));
    assert_eq!(sha256, Sha256::digest(der).to_vec());
    let (sha384, der) = hash(include_bytes!("testdata/rsa-pss-sha384.pem"));
    assert_eq!(sha384, Sha384::digest(der).to_vec());
    let (sha512, der) = hash(include_bytes!("testdata/rsa-pss-sha512.pem"));
    assert_eq!(sha512, Sha512::digest(der).to_vec());
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let ecdsa = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
    let (sha384, der) = hash(ecdsa.pem().as_bytes());
    assert_eq!(sha384, Sha384::digest(der).to_vec());
}

/// The list of an authority is good for a while, and nobody may notice that the job that fetches it has failed.
#[test]
fn a_list_of_revoked_certificates_that_has_run_out_is_a_warning() {
    use rcgen::{
        CertificateParams, CertificateRevocationListParams, IsCa, Issuer, KeyIdMethod, KeyPair, date_time_ymd,
    };
    let mut files = Files::with_names(&["localhost"]);
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.key_usages = vec![rcgen::KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate().unwrap();
    let (ca, crl) = (
        files.directory.path().join("ca.pem"),
        files.directory.path().join("crl.pem"),
    );
    fs::write(&ca, params.self_signed(&key).unwrap().pem()).unwrap();
    let authority = Issuer::new(params, key);
    let list = |year| {
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(year, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: Vec::new(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&authority).unwrap().pem().unwrap()
    };
    files.config.tls.client_ca = Some(ca);
    files.config.tls.client_crl = Some(crl.clone());
    let warnings = |files: &Files| {
        let warnings = check(&files.config).unwrap();
        let place = format!("{}/", files.directory.path().display());
        warnings
            .iter()
            .map(|warning| warning.replace(&place, ""))
            .collect::<Vec<_>>()
    };
    // Both in one file, as `cat` puts them together.
    fs::write(&crl, list(4000).trim_end().to_owned() + &list(2025)).unwrap();
    let said = "a list of revoked certificates in crl.pem was good until 2025-01-01T00:00:00Z: ";
    assert_eq!(
        warnings(&files),
        [format!(
            "{said}clients whose certificates were revoked since can log in; fetch a new one"
        )]
    );
    files.config.tls.client_crl_expired = ExpiredList::Refuse;
    assert_eq!(
        warnings(&files),
        [format!(
            "{said}clients with certificates of that authority cannot connect; fetch a new one"
        )]
    );
    fs::write(&crl, list(4000)).unwrap();
    assert_eq!(warnings(&files), Vec::<String>::new());
    let until = files.load().unwrap().revocation_lists_good_until.unwrap();
    assert!(seconds_until(until) > 1e9, "{until}");
}

#[test]
fn what_cannot_be_used_is_refused_in_a_sentence() {
    let mut files = Files::with_names(&["localhost"]);
    let other = Files::with_names(&["localhost"]);
    files.config.tls.key = other.config.tls.key.clone();
    assert!(
        files.refusal().contains("cannot be used together"),
        "{}",
        files.refusal()
    );
    files.config.tls.key = files.config.tls.certificate.clone();
    assert_eq!(
        files.refusal(),
        "c.pem has no usable private key: it has a certificate only"
    );
    files.config.tls.certificate = Some(files.directory.path().join("gone.pem"));
    assert_eq!(
        files.refusal(),
        "gone.pem has no usable certificate: No such file or directory (os error 2)"
    );
}

/// RFC 6120 §13.7.2: of several domains each has its own, by whatever way its clients come.
#[tokio::test]
async fn each_domain_has_its_certificate() {
    let mut files = Files::with_names(&["example.org"]);
    let mut further = |name: &str| {
        let pair = rcgen::KeyPair::generate().unwrap();
        let signed = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
        let signed = signed.self_signed(&pair).unwrap();
        let file = files.directory.path().join(name);
        data::write_secret(&file, (signed.pem() + &pair.serialize_pem()).as_bytes()).unwrap();
        files.config.tls.further_certificates.push(file);
        signed.der().clone()
    };
    let ours = [further("xn--bcher-kva.example"), further("unknown.example")];
    files.config.domains = ["example.org", "bücher.example", "example.net"]
        .map(str::to_owned)
        .to_vec();
    assert_eq!(
        files.warnings(),
        [
            "no certificate is for the domain example.net: clients that check it will not connect",
            "the certificate unknown.example is for none of `domains`: only clients that ask for its name will see it",
        ]
    );

    let material = files.load().unwrap();
    let hash = |certificate: &CertificateDer<'_>| sha2::Sha256::digest(certificate).to_vec();
    for domain in [
        None,
        Some("example.org"),
        Some("example.net"),
        Some("other.example"),
        Some(""),
    ] {
        assert_eq!(
            material.shown(domain).server_end_point(),
            end_point(&material),
            "{domain:?}"
        );
    }
    // It may be a domain that is added later.
    assert_eq!(
        material.shown(Some("unknown.example")).server_end_point(),
        hash(&ours[1])
    );
    for domain in ["bücher.example", "xn--bcher-kva.example", "XN--BCHER-KVA.example"] {
        assert_eq!(
            material.shown(Some(domain)).server_end_point(),
            hash(&ours[0]),
            "{domain}"
        );
    }

    // The stream header decides with STARTTLS, the server's name where TLS comes first; and so it is when a session is
    // gone on with.
    let first = CertificateDer::from_pem_file(files.config.tls.certificate.as_ref().unwrap()).unwrap();
    let mut trusted = rustls::RootCertStore::empty();
    for certificate in [&first, &ours[0]] {
        trusted.add(certificate.clone()).unwrap();
    }
    let client = rustls::ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(trusted)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(client));
    let seen = async |server: &Arc<ServerConfig>, name: &'static str| {
        let (near, far) = tokio::io::duplex(1 << 14);
        let acceptor = TlsAcceptor::from(Arc::clone(server));
        let both = tokio::join!(connector.connect(name.try_into().unwrap(), near), acceptor.accept(far));
        let (mut client, mut server) = (both.0.unwrap(), both.1.unwrap());
        // The ticket comes with whatever is read.
        server.write_all(b"x").await.unwrap();
        server.flush().await.unwrap();
        client.read_exact(&mut [0]).await.unwrap();
        let wanted = server.get_ref().1.server_name().map(str::to_owned);
        let certificate = hash(&client.get_ref().1.peer_certificates().unwrap()[0]);
        assert_eq!(material.shown(wanted.as_deref()).server_end_point(), certificate);
        (certificate, client.get_ref().1.handshake_kind().unwrap())
    };
    for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
        assert_eq!(
            seen(&material.direct, "xn--bcher-kva.example").await,
            (hash(&ours[0]), kind)
        );
        assert_eq!(seen(&material.direct, "example.org").await, (hash(&first), kind));
    }
    let by_header = material.shown(Some("bücher.example"));
    let (certificate, _) = seen(&by_header.starttls, "xn--bcher-kva.example").await;
    assert_eq!(certificate, hash(&ours[0]));
}

#[test]
fn a_chain_is_completed_with_its_own_intermediates_only() {
    let made = |name: &str, by: Option<&rcgen::Issuer<'_, rcgen::KeyPair>>| {
        let (mut params, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let signed = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, by));
        (signed.unwrap(), rcgen::Issuer::new(params, key))
    };
    let root = made("root", None);
    let [other, between] = [(); 2].map(|()| made("between", Some(&root.1)));
    let leaf = made("localhost", Some(&between.1));
    let mut files = Files::with_names(&[]);
    let path = |name| files.directory.path().join(name);
    fs::write(path("c.pem"), leaf.0.pem()).unwrap();
    fs::write(path("k.pem"), leaf.1.key().serialize_pem()).unwrap();
    fs::write(path("ca.pem"), [root.0.pem(), other.0.pem(), between.0.pem()].concat()).unwrap();
    files.config.tls.intermediates = Some(path("ca.pem"));
    let shown = files.load().unwrap().keys().next().unwrap().cert.clone();
    assert_eq!(shown, [leaf.0.der().clone(), between.0.der().clone()]);
}

#[test]
fn only_xmpp_needs_a_certificate_for_the_domain() {
    let mut files = Files::with_names(&["mqtt.example.org"]);
    assert_eq!(files.load().unwrap().uncovered.len(), 1);
    (files.config.edge.c2s, files.config.edge.c2s_tls) = Default::default();
    assert_eq!(files.warnings(), [""; 0]);
}
