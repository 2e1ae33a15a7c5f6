//! Components (XEP-0114) at real processes: strangers' programs, a killed core, and configurations that are refused.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
};

use heronry_broker::shard::ShardMap;
use heronry_xmpp::{jid, xep::component, xml::STREAM};
use serde_json::Value;

use crate::{
    fleet::{CORES, EDGES, Fleet, SHARDS},
    interop::python,
    process::{PATIENCE, Place, ended},
};

/// The broker is configured with the TOML of `docs/connect/components.md`.
#[test]
fn biboumi_and_slixmpp_components_serve_accounts() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(root.join("docs/connect/components.md")).unwrap();
    let toml: String = page
        .split("```toml")
        .skip(1)
        .filter_map(|block| block.split("```").next())
        .collect();
    let place = Place::new();
    let (ip, file) = (place.ip.to_string(), place.directory.path().join("heronry.toml"));
    fs::write(&file, toml.replace("127.0.0.1", &ip)).unwrap();
    let place = place.with(&[
        &format!("--config={}", file.display()),
        &format!("--set=component.listen_tls={ip}:5348"),
        "--set=contact.abuse=mailto:abuse@localhost",
    ]);
    assert!(!place.run(&["config", "show"]).ok().stdout.contains("change-me"));
    let _broker = place.start();
    place
        .run(&["user", "add", "juliet@localhost", "--password", "wherefore"])
        .ok();
    let outcome = Command::new(python())
        .arg("-B")
        .arg(root.join("node/tests/interop/components.py"))
        .args(["--host", &ip, "--c2s", "5222", "--c2s-tls", "5223", "--ca"])
        .arg(place.data().join("tls/self-signed.pem"))
        .output();
    let stdout = ended(outcome.unwrap()).ok().stdout;
    assert_eq!(
        stdout.lines().filter(|line| line.starts_with("ok ")).count(),
        5,
        "{stdout}"
    );
}

#[test]
fn a_wrong_component_setting_is_named_without_its_secret() {
    for (setting, expected) in [
        ("component.secrets=hunter2", "write `DOMAIN=VALUE`"),
        ("component.secrets=a.localhost=", "write `DOMAIN=VALUE`"),
        ("component.secrets=a.localhost=hunter2,A.localhost=x", "twice"),
        ("component.secrets=pubsub.localhost=hunter2", "serves itself"),
        ("component.balance=b.localhost=sender", "not in `component.secrets`"),
        ("component.balance=a.localhost=random", "`round-robin`"),
        ("component.hosts=a.localhost=example.org", "one of `domains`"),
        ("component.privileges=a.localhost=presence:roster", "needs `roster:get`"),
        (
            "component.delegations=a.localhost=urn:xmpp:delegation:2",
            "cannot be delegated",
        ),
        ("limits.component.credit_bytes=64 MiB", "`limits.frame_bytes_max`"),
    ] {
        let place = Place::new().with(&[
            "--set=component.secrets=a.localhost=hunter2",
            &format!("--set={setting}"),
        ]);
        let stderr = place.run(&["config", "show"]).stderr;
        assert!(
            stderr.contains(expected) && !stderr.contains("hunter2"),
            "{setting}: {stderr}"
        );
    }
}

/// A component that reads tag by tag.
struct Component(BufReader<TcpStream>);

impl Component {
    fn connect(edge: &Place, name: &str) -> Self {
        let socket = TcpStream::connect((edge.ip, 5347)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut this = Self(BufReader::new(socket));
        this.send(&format!(
            "<stream:stream xmlns='{}' xmlns:stream='{STREAM}' to='{name}'>",
            component::NS
        ));
        assert!(this.tag().starts_with("<?xml"));
        let proof = component::handshake(&this.id(), "secret");
        this.send(&format!("<handshake>{proof}</handshake>"));
        assert_eq!(this.tag(), "<handshake/>");
        this
    }

    fn send(&mut self, xml: &str) {
        self.0.get_mut().write_all(xml.as_bytes()).unwrap();
    }

    fn tag(&mut self) -> String {
        let mut tag = Vec::new();
        self.0.read_until(b'>', &mut tag).unwrap();
        String::from_utf8(tag).unwrap()
    }

    /// The id of the next tag, which is no error.
    fn id(&mut self) -> String {
        let tag = self.tag();
        let id = tag.split(" id='").nth(1).filter(|_| !tag.contains("error"));
        id.and_then(|rest| rest.split('\'').next()).expect(&tag).to_owned()
    }
}

#[test]
fn components_do_not_notice_a_killed_core() {
    const UNDER_WAY: usize = 100;
    let place = |_| {
        let place = Place::new();
        let listen = format!("--set=component.listen={}:5347", place.ip);
        place.with(&[
            &listen,
            "--set=component.secrets=meters.localhost=secret,billing.localhost=secret",
        ])
    };
    let mut fleet = Fleet::start_at((0..CORES + EDGES).map(place).collect());
    let mut meters = Component::connect(&fleet.nodes[CORES].place, "meters.localhost");
    let mut billing = Component::connect(&fleet.nodes[CORES + 1].place, "billing.localhost");
    let shard = ShardMap::even(SHARDS as u16).shard_of(jid::slot("meters.localhost")).0;
    let leads = |core: &usize| {
        let status: Value = serde_json::from_str(&fleet.nodes[*core].place.run(&["status", "--json"]).stdout).unwrap();
        status["shards"]
            .as_array()
            .unwrap()
            .iter()
            .any(|found| found["shard"] == shard && found["role"] == "leader")
    };
    let leader = (0..CORES).find(leads).unwrap();

    for id in 0..1000 + UNDER_WAY {
        meters.send(&format!(
            "<message from='{id}@meters.localhost' to='billing.localhost' id='{id}'/>"
        ));
        billing.send(&format!("<message to='{id}@meters.localhost' id='{id}'/>"));
        if id == 500 {
            fleet.end(leader, "KILL");
        }
        if let Some(due) = id.checked_sub(UNDER_WAY) {
            assert_eq!([meters.id(), billing.id()], [due.to_string(), due.to_string()]);
        }
    }
}
