//! Clients that show a certificate instead of saying a password (XEP-0178).

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use heronry_node::config::ExpiredList;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, OtherNameValue, RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use rustls::{ClientConfig, version::TLS13};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::{
    admission::{Anybody, FEATURES, OPEN, Stranger, direct},
    broker::Broker,
    fleet::{CORES, EDGES, Fleet, until},
    process::{Place, own_address},
};

const EXTERNAL: &str = "<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='EXTERNAL'>=</auth>";
const BIND: &str = "<iq id='bind' type='set'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>";

/// One that vouches for clients, and its certificate.
pub(crate) fn authority(name: &str) -> (Issuer<'static, KeyPair>, String) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    let pem = params.self_signed(&key).unwrap().pem();
    (Issuer::new(params, key), pem)
}

/// A client with a certificate of this authority.
fn client(authority: &Issuer<'_, KeyPair>, serial: u64, names: Vec<SanType>) -> Arc<ClientConfig> {
    certified(authority, serial, names, CertificateParams::default())
}

fn certified(
    authority: &Issuer<'_, KeyPair>,
    serial: u64,
    names: Vec<SanType>,
    mut params: CertificateParams,
) -> Arc<ClientConfig> {
    params.serial_number = Some(SerialNumber::from(serial));
    params.subject_alt_names = names;
    // Nobody believes that.
    params.distinguished_name.push(DnType::CommonName, "juliet@localhost");
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anybody(provider)))
        .with_client_auth_cert(
            vec![CertificateDer::from(certificate.der().to_vec())],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        );
    Arc::new(config.unwrap())
}

fn address(jid: &str) -> SanType {
    let id = vec![1, 3, 6, 1, 5, 5, 7, 8, 5];
    SanType::OtherName((id, OtherNameValue::Utf8String(jid.to_owned())))
}

/// What a client hears that wants to be let in by its certificate; nothing when TLS has ended.
async fn outcome(broker: &Broker, config: &Arc<ClientConfig>) -> String {
    let Ok(stream) = direct(broker.c2s_tls(), config).await else {
        return String::new();
    };
    let mut stranger = Stranger::new(stream);
    // Of TLS 1.3 the client has done its part before the server has seen the certificate.
    if stranger.try_say(OPEN).await.is_err() {
        return String::new();
    }
    let Some(features) = stranger.try_until(FEATURES).await else {
        return String::new();
    };
    if !features.contains("<mechanism>EXTERNAL</mechanism>") {
        return "not offered".to_owned();
    }
    stranger.say(EXTERNAL).await;
    stranger.until("/>").await
}

/// A device with a session that its certificate has got it; nothing when that was not good any more.
async fn session(broker: &Broker, config: &Arc<ClientConfig>) -> Option<Stranger<TlsStream<TcpStream>>> {
    session_at(broker.c2s_tls(), config).await
}

async fn session_at(at: SocketAddr, config: &Arc<ClientConfig>) -> Option<Stranger<TlsStream<TcpStream>>> {
    let mut device = authenticated_at(at, config).await?;
    device.try_say(BIND).await.ok()?;
    device.try_until("</iq>").await?;
    Some(device)
}

async fn authenticated_at(at: SocketAddr, config: &Arc<ClientConfig>) -> Option<Stranger<TlsStream<TcpStream>>> {
    let mut device = Stranger::new(direct(at, config).await.ok()?);
    for (said, heard) in [(OPEN, FEATURES), (EXTERNAL, "<success "), (OPEN, FEATURES)] {
        device.try_say(said).await.ok()?;
        device.try_until(heard).await?;
    }
    Some(device)
}

/// The list of an authority that has revoked the certificates with these numbers.
fn list(authority: &Issuer<'_, KeyPair>, revoked: &[u64]) -> String {
    list_until(authority, revoked, 2100)
}

/// The same, good until that year.
fn list_until(authority: &Issuer<'_, KeyPair>, revoked: &[u64], year: i32) -> String {
    let revoked = revoked.iter().map(|serial| RevokedCertParams {
        serial_number: SerialNumber::from(*serial),
        revocation_time: date_time_ymd(2024, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2024, 1, 1),
        next_update: date_time_ymd(year, 1, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(authority).unwrap().pem().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_of_the_clock_of_a_lone_node_is_named_and_ends_no_certificate() {
    let (mut place, (ours, pem)) = (Place::new(), authority("ours"));
    let files = tempfile::tempdir().unwrap();
    let [ca, clock, next] = ["ca.pem", "clock", "next"].map(|name| files.path().join(name));
    std::fs::write(&ca, pem).unwrap();
    std::fs::write(&clock, "+0\n").unwrap();
    place.through = vec![
        "env".to_owned(),
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1".to_owned(),
        format!("FAKETIME_TIMESTAMP_FILE={}", clock.display()),
        "FAKETIME_CACHE_DURATION=1".to_owned(),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        "NO_FAKE_STAT=1".to_owned(),
    ];
    let _broker = place.start_with(&[&format!("--set=tls.client_ca={}", ca.display())]);
    place.run(&["user", "add", "juliet@localhost", "--password", "pw"]).ok();
    let mut for_an_hour = CertificateParams::default();
    for_an_hour.not_after = (SystemTime::now() + Duration::from_secs(3600)).into();
    let juliet = certified(&ours, 1, vec![address("juliet@localhost")], for_an_hour);

    std::fs::write(&next, "+7200\n").unwrap();
    std::fs::rename(next, clock).unwrap();
    until("the step is named; tools/setup.sh installs libfaketime", || {
        let said = place.run(&["status"]).stdout;
        said.contains("has stepped, and is 7200 s ahead")
    });
    assert!(session_at((place.ip, 5223).into(), &juliet).await.is_some());
}

/// A core, its edge and a lone node, which trust the authority in this file.
fn trusting(ca: &str) -> [Place; 3] {
    let [core, edge, copy] =
        [(); 3].map(|()| Place::new().with(&[&format!("--set=tls.client_ca={ca}"), "--set=limits.group.shards=2"]));
    let [seed, own] = [&core, &edge].map(|place| format!("{}:5269", place.ip));
    let core = core.with(&[&format!("--set=peer.listen={seed}")]);
    let edge = edge.with(&[
        "--set=roles=edge",
        &format!("--set=peer.listen={own}"),
        &format!("--set=peer.seeds={seed}"),
    ]);
    [core, edge, copy]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_has_no_session_at_an_edge_that_the_command_has_not_waited_for() {
    let (files, (ours, pem)) = (tempfile::tempdir().unwrap(), authority("ours"));
    let ca = files.path().join("ca.pem").display().to_string();
    std::fs::write(&ca, pem).unwrap();
    let [core, edge, _] = trusting(&ca);
    let (_core, paused, at) = (core.start(), edge.start(), (edge.ip, 5223).into());
    core.run(&["user", "add", "juliet", "--password", "pw"]).ok();
    let stolen = client(&ours, 1, vec![address("juliet@localhost")]);
    let mut first = session_at(at, &stolen).await.unwrap();
    let mut thief = authenticated_at(at, &stolen).await.unwrap();

    paused.signal("STOP");
    core.run(&["certificate", "revoke", "juliet"]).ok();
    let sessions = core.run(&["session", "list"]).ok().stdout;
    assert!(!sessions.contains("juliet"), "{sessions}");
    first
        .say("<iq id='late' type='get'><query xmlns='jabber:iq:roster'/></iq>")
        .await;
    thief.say(BIND).await;
    paused.signal("CONT");
    let heard = first.until("</stream:error>").await;
    assert!(!heard.contains("late"), "{heard}");
    let heard = thief.until("is revoked").await;
    assert!(!heard.contains("<jid>"), "{heard}");
}

/// A request for a BOSH session, and one to the HTTP gateway with the password `juliet`.
fn web_requests() -> [String; 2] {
    const BOSH: &str = "<body xmlns='http://jabber.org/protocol/httpbind' rid='1' to='localhost' wait='60' hold='1' \
                        ver='1.11' xmlns:xmpp='urn:xmpp:xbosh' xmpp:version='1.0'/>";
    let length = BOSH.len();
    [
        format!("POST /bosh HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{BOSH}"),
        "GET /v1/tokens HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic anVsaWV0Omp1bGlldA==\r\n\r\n".to_owned(),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn bosh_and_gateways_read_the_revoked_certificates_first_at_an_edge_that_the_command_has_not_waited_for() {
    let (files, (ours, pem)) = (tempfile::tempdir().unwrap(), authority("ours"));
    let ca = files.path().join("ca.pem").display().to_string();
    std::fs::write(&ca, pem).unwrap();
    let [core, edge, _] = trusting(&ca);
    let listeners @ [https, gateway] = [5443, 8443].map(|port| SocketAddr::from((edge.ip, port)));
    let edge = edge.with(&[
        &format!("--set=edge.https={https}"),
        &format!("--set=gateway.http.listen_tls={gateway}"),
        &format!("--set=tls.client_listeners={https}=required,{gateway}=required"),
        "--set=limits.gateway.request_timeout=10m",
        "--set=limits.http.idle_timeout=10m",
    ]);
    let (_core, paused) = (core.start(), edge.start());
    core.run(&["user", "add", "juliet", "--password", "juliet"]).ok();
    let [stolen, other] = [1, 2].map(|serial| client(&ours, serial, Vec::new()));
    let chain = stolen.client_auth_cert_resolver.resolve(&[], &[]).unwrap();
    let id = heronry_xmpp::hex::encode(&heronry_node_tls::certificate_id(&chain.cert[0]).unwrap());
    let mut connections = Vec::new();
    for (at, request) in listeners.into_iter().zip(web_requests()) {
        for (config, is_valid) in [(&stolen, false), (&other, true)] {
            let mut device = Stranger::new(direct(at, config).await.unwrap());
            device.say(&request).await;
            device.until("HTTP/1.1 200").await;
            connections.push((is_valid, request.clone(), device));
        }
    }

    paused.signal("STOP");
    core.run(&["certificate", "revoke", "--id", &id]).ok();
    for (_, request, device) in &mut connections {
        device.say(request).await;
    }
    paused.signal("CONT");
    for (is_valid, request, mut device) in connections {
        // An edge that has just been paused may answer that it is busy.
        assert_eq!(device.try_until("HTTP/1.1 ").await.is_some(), is_valid, "{request}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_by_name_waits_for_the_successor_of_a_leader_that_hangs() {
    let (files, (ours, pem)) = (tempfile::tempdir().unwrap(), authority("ours"));
    let ca = files.path().join("ca.pem");
    std::fs::write(&ca, pem).unwrap();
    let place = |_| Place::new().with(&[&format!("--set=tls.client_ca={}", ca.display())]);
    let fleet = Fleet::start_at((0..CORES + EDGES).map(place).collect());
    let ([edge, _], mut sessions) = (fleet.edges(), Vec::new());
    // So many that each core leads the shard of some.
    let names = Vec::from_iter((0..12).map(|number| format!("pump{number}@localhost")));
    for (serial, name) in (1..).zip(&names) {
        edge.run(&["user", "add", name, "--password", "pw"]).ok();
        let stolen = client(&ours, serial, vec![address(name)]);
        sessions.push(session_at((edge.ip, 5223).into(), &stolen).await.unwrap());
    }

    fleet.signal(0, "STOP");
    std::thread::scope(|scope| {
        for name in &names {
            scope.spawn(|| edge.run(&["certificate", "revoke", name]).ok());
        }
    });
    for mut session in sessions {
        session.until("is revoked").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_reaches_other_nodes_and_outlasts_a_restart_and_a_restore() {
    let (files, (ours, pem)) = (tempfile::tempdir().unwrap(), authority("ours"));
    let [ca, backup] = ["ca.pem", "backup"].map(|name| files.path().join(name).display().to_string());
    std::fs::write(&ca, pem).unwrap();
    let [core, edge, copy] = trusting(&ca);
    let (_core, running, _copy) = (core.start(), edge.start(), copy.start());
    core.run(&["user", "add", "juliet", "--password", "pw"]).ok();
    let [stolen, renewed] = [1, 2].map(|serial| client(&ours, serial, vec![address("juliet@localhost")]));
    let mut thief = session_at((edge.ip, 5223).into(), &stolen).await.unwrap();

    core.run(&["certificate", "revoke", "juliet"]).ok();
    assert!(session_at((edge.ip, 5223).into(), &stolen).await.is_none());
    thief.until("is revoked").await;
    drop((thief, running));
    let _edge = edge.start();
    core.run(&["backup", &backup]).ok();
    copy.run(&["restore", &backup]).ok();
    for (name, place) in [("core", &core), ("edge", &edge), ("copy", &copy)] {
        assert!(session_at((place.ip, 5223).into(), &stolen).await.is_none(), "{name}");
        assert!(session_at((place.ip, 5223).into(), &renewed).await.is_some(), "{name}");
    }
}

/// RFC 6120 §13.7.2.3
#[tokio::test(flavor = "multi_thread")]
async fn a_session_does_not_outlast_the_certificate_that_began_it() {
    let files = tempfile::tempdir().unwrap();
    let (ours, pem) = authority("ours");
    let (ca, crl) = (files.path().join("ca.pem"), files.path().join("crl.pem"));
    std::fs::write(&ca, pem).unwrap();
    std::fs::write(&crl, list(&ours, &[])).unwrap();
    let broker = Broker::with(|config| {
        config.tls.client_ca = Some(ca);
        config.tls.client_crl = Some(crl.clone());
        config.tls.check_interval = Duration::from_millis(100);
    })
    .await;
    broker.user("juliet").await;
    let juliet = || vec![address("juliet@localhost")];
    let mut stays = session(&broker, &client(&ours, 1, juliet())).await.unwrap();
    // A busy machine may need longer to let a device in than the first certificates are good.
    let mut expired = false;
    for seconds in [2, 8, 32] {
        let mut params = CertificateParams::default();
        params.not_after = (SystemTime::now() + Duration::from_secs(seconds)).into();
        let config = certified(&ours, seconds, juliet(), params);
        if let Some(mut device) = session(&broker, &config).await {
            device.until("<reset ").await;
            expired = true;
            break;
        }
    }
    assert!(expired, "no certificate has let the device in");
    let mut revoked = session(&broker, &client(&ours, 666, juliet())).await.unwrap();
    std::fs::write(&crl, list(&ours, &[666])).unwrap();
    revoked.until("<reset ").await;
    stays
        .say("<iq type='get' id='there'><ping xmlns='urn:xmpp:ping'/></iq>")
        .await;
    stays.until("id='there' type='result'").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_of_bosh_or_a_gateway_ends_with_the_certificate_that_its_listener_needs() {
    let files = tempfile::tempdir().unwrap();
    let (ours, pem) = authority("ours");
    let (ca, crl) = (files.path().join("ca.pem"), files.path().join("crl.pem"));
    std::fs::write(&ca, pem).unwrap();
    std::fs::write(&crl, list(&ours, &[])).unwrap();
    let at = SocketAddr::from((own_address(), 0));
    let broker = Broker::with(|config| {
        (config.edge.https, config.gateway.http.listen_tls) = (vec![at], vec![at]);
        (config.tls.client_ca, config.tls.client_crl) = (Some(ca), Some(crl.clone()));
        config.tls.client_listeners = vec![format!("{at}=required")];
        config.tls.check_interval = Duration::from_millis(100);
        // Silence is not to end a connection.
        config.limits.gateway.request_timeout = Duration::from_secs(600);
        config.limits.http.idle_timeout = Duration::from_secs(600);
    })
    .await;
    broker.user("juliet").await;
    let listeners = [broker.node.http(), &broker.node.gateways()].concat();
    let [bosh, by_password] = web_requests();
    let mut connections = Vec::new();
    for (key, request) in [("https", &*bosh), ("listen_tls", &*by_password)] {
        let (_, at) = listeners.iter().find(|(name, _)| name.ends_with(key)).unwrap();
        for serial in [666, 1] {
            let config = client(&ours, serial, Vec::new());
            let mut device = Stranger::new(direct(*at, &config).await.unwrap());
            device.say(request).await;
            device.until("HTTP/1.1 200").await;
            connections.push((serial, request, device));
        }
    }
    std::fs::write(&crl, list(&ours, &[666])).unwrap();
    for (serial, request, mut device) in connections {
        if serial == 1 {
            device.say(request).await;
        }
        let is_answered = device.try_until("HTTP/1.1 200").await.is_some();
        assert_eq!(is_answered, serial == 1, "{request}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_with_a_certificate_needs_no_password() {
    let files = tempfile::tempdir().unwrap();
    let ((ours, ours_pem), (others, _)) = (authority("ours"), authority("others"));
    let (ca, crl) = (files.path().join("ca.pem"), files.path().join("crl.pem"));
    std::fs::write(&ca, ours_pem).unwrap();
    std::fs::write(&crl, list(&ours, &[666])).unwrap();
    let broker = Broker::with(|config| {
        config.tls.client_ca = Some(ca);
        config.tls.client_crl = Some(crl);
    })
    .await;
    broker.user("juliet").await;
    let juliet = || vec![address("juliet@localhost")];
    for (config, expected) in [
        (client(&ours, 1, juliet()), "<success "),
        (
            client(&ours, 2, vec![SanType::DnsName("juliet.localhost".try_into().unwrap())]),
            "<success ",
        ),
        (client(&ours, 3, vec![address("romeo@localhost")]), "<not-authorized"),
        // Its subject says juliet, too.
        (client(&ours, 4, Vec::new()), "not offered"),
        (client(&ours, 666, juliet()), ""),
        (client(&others, 1, juliet()), ""),
    ] {
        let heard = outcome(&broker, &config).await;
        assert!(
            heard.contains(expected) && heard.is_empty() == expected.is_empty(),
            "{expected}: {heard}"
        );
    }
    // Everybody else has a password.
    broker.device("nurse").await;
}

/// RFC 5280 §5.1.2.5
#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_revoked_certificates_that_has_run_out_counts_or_ends_trust() {
    let files = tempfile::tempdir().unwrap();
    let (ours, pem) = authority("ours");
    let (ca, crl) = (files.path().join("ca.pem"), files.path().join("crl.pem"));
    std::fs::write(&ca, pem).unwrap();
    std::fs::write(&crl, list_until(&ours, &[666], 2025)).unwrap();
    for (setting, expected) in [(ExpiredList::Accept, "<success "), (ExpiredList::Refuse, "")] {
        let broker = Broker::with(|config| {
            config.tls.client_ca = Some(ca.clone());
            config.tls.client_crl = Some(crl.clone());
            config.tls.client_crl_expired = setting;
        })
        .await;
        broker.user("juliet").await;
        let juliet = || vec![address("juliet@localhost")];
        let heard = outcome(&broker, &client(&ours, 1, juliet())).await;
        assert!(
            heard.contains(expected) && heard.is_empty() == expected.is_empty(),
            "{setting:?}: {heard}"
        );
        assert_eq!(outcome(&broker, &client(&ours, 666, juliet())).await, "", "{setting:?}");
        // Who has a password does not need the list.
        broker.device("nurse").await;
    }
}
