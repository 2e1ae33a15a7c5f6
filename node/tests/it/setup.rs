//! `heronry init` and `heronry doctor`: the written files and the printed commands, with real processes.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use heronry_client::{Options, Password, Server, Tls, Trust, jid::BareJid, pubsub::Item, xml::Element};
use heronry_node::config::{Config, Loaded, Sources};
use rcgen::{CertificateParams, KeyPair};
use serde_json::Value;

use crate::{
    broker::Device,
    certified::authority,
    fleet::until,
    process::{Broker, Ended, Place, ended, heronry, own_address},
};

const DOMAIN: &str = "iot.example.org";
const INIT: &str = "heronry init --yes --domain iot.example.org";

/// An operator's working directory, with a shell that finds the program.
struct Shell(tempfile::TempDir);

impl Shell {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let programs = Path::new(heronry(&[]).get_program()).with_file_name("");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("bash");
        command
            .args(["-ec", line])
            .current_dir(&self.0)
            .env_clear()
            .env("PATH", path);
        command
    }

    fn run(&self, line: &str) -> Ended {
        ended(self.command(line).output().unwrap())
    }

    fn start(&self, line: &str) -> Broker {
        Broker::start(&mut self.command(&format!("exec {line}")))
    }

    /// A configuration file that a node would start with.
    fn config(&self, name: &str) -> Config {
        let loaded = Loaded::load(&Sources {
            file: Some(self.path(name)),
            ..Sources::default()
        })
        .unwrap();
        loaded.check_runnable().unwrap();
        loaded.config
    }

    /// All files with their contents.
    fn files(&self) -> BTreeMap<String, String> {
        let read = |name: &str| (name.to_owned(), fs::read_to_string(self.path(name)).unwrap());
        self.run("find . -type f").ok().stdout.lines().map(read).collect()
    }

    /// Writes `fullchain.pem` and `privkey.pem` for the domain, valid until this year.
    fn certify(&self, year: i32) {
        let (mut params, key) = (
            CertificateParams::new([DOMAIN.to_owned()]).unwrap(),
            KeyPair::generate().unwrap(),
        );
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.signed_by(&key, &authority("public").0).unwrap();
        fs::write(self.path("fullchain.pem"), certificate.pem()).unwrap();
        fs::write(self.path("privkey.pem"), key.serialize_pem()).unwrap();
        self.run("chmod 600 privkey.pem").ok();
    }

    fn assert_secrets_are_private(&self) {
        let is_secret = |name: &str, text: &str| {
            name.contains("/backup.") || text.contains("PRIVATE KEY") || text.contains("secret =")
        };
        let secrets = Vec::from_iter(self.files().into_iter().filter(|(name, text)| is_secret(name, text)));
        assert!(secrets.len() >= 3);
        for (name, _) in secrets {
            assert_eq!(
                self.path(&name).metadata().unwrap().permissions().mode() & 0o777,
                0o600,
                "{name}"
            );
        }
    }
}

/// A block of commands in the manual's page, counted from 1.
fn block(number: usize) -> &'static str {
    let rest = include_str!("../../../docs/operate/production.md")
        .split("```sh\n")
        .nth(number);
    rest.unwrap().split_once("```").unwrap().0
}

fn printed_commands(init: &Ended) -> Vec<&str> {
    init.stdout.lines().filter_map(|line| line.strip_prefix("  ")).collect()
}

/// The points of `doctor --json` with this result, but for the one that depends on the machine.
fn points(doctor: &Ended, result: &str) -> String {
    let report: Value = serde_json::from_str(&doctor.stdout).unwrap();
    let found = report["points"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|point| point["result"] == result);
    let names = found.map(|point| point["name"].as_str().unwrap());
    Vec::from_iter(names.filter(|name| *name != "open-files")).join(" ")
}

/// `pump-1` verifies the certificate in both protocols, and has its own topics and no others.
fn assert_serves_under_the_rules(ca: &Path, mqtt: Ipv4Addr, xmpp: Ipv4Addr) {
    let mosquitto = |program: &str, flags: &str| {
        let flags = format!("-h {mqtt} -p 8883 -V 5 -q 1 -u pump-1 -P wherefore {flags} --cafile");
        ended(Command::new(program).args(flags.split(' ')).arg(ca).output().unwrap())
    };
    mosquitto("mosquitto_pub", "-t devices/pump-1/state -r -m on").ok();
    assert_eq!(
        mosquitto("mosquitto_sub", "-t devices/pump-1/# -C 1 -W 60").stdout,
        "on\n"
    );
    let refused = mosquitto("mosquitto_pub", "-t devices/pump-2/state -m on");
    assert!(refused.stderr.contains("Not authorized"), "{refused:?}");

    let options = Options::new(
        BareJid::new(Some("pump-1"), DOMAIN).unwrap(),
        Password::new("wherefore").unwrap(),
    )
    .server(Server::Address((xmpp, 5222).into()))
    .tls(Tls::StartTls(Trust::certificates(&fs::read(ca).unwrap()).unwrap()));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let device = Device::connect(options).await;
        let service = device
            .client
            .pubsub(BareJid::parse(&format!("pubsub.{DOMAIN}")).unwrap());
        let item = Item::new(Element::new("reading", "urn:example:1"));
        service.node("devices/pump-1/telemetry").publish(&item).await.unwrap();
        let refused = service
            .node("devices/pump-2/telemetry")
            .publish(&item)
            .await
            .unwrap_err();
        assert!(refused.to_string().contains("forbidden"), "{refused}");
    });
}

#[test]
fn one_node_of_the_manual_passes_and_serves_with_a_renewed_certificate() {
    let (shell, ip) = (Shell::new(), own_address());
    let lines = Vec::from_iter(block(1).lines());
    shell.run(&format!("{} --hosts {ip}", lines[0])).ok();
    shell.run(block(3)).ok();
    shell.assert_secrets_are_private();
    let _broker = shell.start(lines[1].trim_end_matches('&'));
    let doctor = || shell.run("heronry doctor --json --config prod/heronry.toml");
    assert!(points(&doctor(), "fail").contains("rules"));

    shell.run(&lines[2..].join("\n")).ok();
    assert_eq!(points(&doctor().ok(), "warn"), "cores api-keys backup");
    shell
        .run("heronry user add pump-1 --password wherefore --config prod/heronry.toml")
        .ok();
    assert_serves_under_the_rules(&shell.path("prod/ca/server-ca.pem"), ip, ip);
    shell.run("rm prod/backup.key").ok();
    assert_eq!(points(&doctor(), "fail"), "restart");
}

#[test]
fn three_nodes_pass_after_the_printed_commands_and_fail_when_one_dies() {
    let (shell, [a, b, c]) = (Shell::new(), [(); 3].map(|()| own_address()));
    let init = shell
        .run(&format!(r#"{INIT} "it's \"\$ö\"" --nodes 3 --hosts {a},{b},{c}"#))
        .ok();
    shell.assert_secrets_are_private();
    let commands = printed_commands(&init);
    let mut brokers = std::thread::scope(|scope| {
        let starting = Vec::from_iter(commands[..3].iter().map(|line| scope.spawn(|| shell.start(line))));
        for line in &commands[3..] {
            shell.run(&format!("{line} <<< wherefore")).ok();
        }
        Vec::from_iter(starting.into_iter().map(|thread| thread.join().unwrap()))
    });
    assert_serves_under_the_rules(&shell.path("it's \"$ö\"/ca/server-ca.pem"), b, c);

    let doctor = |flags: &str| shell.run(&format!("heronry doctor --json {flags} --config */node2/heronry.toml"));
    let passed = doctor("--wait 1m").ok();
    assert_eq!(points(&passed, "warn"), "cores backup");
    assert_eq!(
        [a, b, c].map(|ip| passed.stdout.contains(&format!("\"{ip}:5269\""))),
        [true, false, true]
    );
    brokers.pop();
    until("doctor misses a node", || {
        points(&doctor(""), "fail").contains("health")
    });
}

#[test]
fn doctor_judges_the_running_broker_and_not_its_own_flags() {
    let place = Place::new();
    let absent = place.run(&["doctor", "--json"]);
    assert!(
        absent.code == Some(2) && absent.stdout.contains("unreachable"),
        "{absent:?}"
    );

    let _broker = place.start_with(&["--set=auth.registration=true"]);
    place.run(&["domain", "add", "b.example"]).ok();
    place
        .run(&["stream", "add", "all", "--topics", "#", "--domain", "b.example"])
        .ok();
    let doctor = place.run(&["doctor", "--json"]);
    assert_eq!(doctor.code, Some(1));
    assert_eq!(points(&doctor, "fail"), "certificate rules streams backup");
    assert_eq!(points(&doctor, "warn"), "cores api-keys history accounts");

    let with = |key: &str| {
        ended(
            place
                .command(&["doctor", "--json"])
                .env("HERONRY_ADMIN_TOKEN", key)
                .output()
                .unwrap(),
        )
    };
    let reader = with(
        place
            .run(&["api-key", "add", "ci", "--role", "reader"])
            .ok()
            .stdout
            .trim(),
    );
    assert_eq!(points(&reader, "fail"), points(&doctor, "fail"));
    assert!(points(&reader, "unchecked").contains("api-keys") && !reader.stdout.contains("no answer"));
    assert_eq!(with("a wrong token of sufficient length").code, Some(2));
}

#[test]
fn the_commands_for_the_package_install_each_file_that_its_service_reads() {
    let shell = Shell::new();
    shell.certify(2999);
    let init = shell.run(block(2)).ok();
    shell.assert_secrets_are_private();
    let installing = printed_commands(&init)
        .into_iter()
        .filter(|line| line.contains("/node2/"));
    for line in installing {
        let line = line
            .replace("sudo ", "")
            .replace("-o heronry -g heronry", "")
            .replace(" /etc", " etc");
        shell.run(&format!("mkdir -p etc/heronry; {line}")).ok();
    }
    let unit = include_str!("../../../packaging/debian/heronry.service");
    assert!(unit.contains("--config /etc/heronry/heronry.toml") && unit.contains("StateDirectory=heronry"));
    let Config {
        tls,
        peer,
        backup,
        storage,
        gateway,
        ..
    } = shell.config("etc/heronry/heronry.toml");
    let files = shell.files();
    for file in [
        tls.certificate,
        tls.key,
        peer.ca,
        peer.certificate,
        peer.key,
        backup.key_file,
    ] {
        assert!(files.contains_key(&format!(".{}", file.unwrap().display())));
    }
    assert_eq!(
        files["./etc/heronry/server.pem"],
        shell.run("cat privkey.pem fullchain.pem").stdout
    );
    assert!(files["./etc/systemd/system/heronry.service.d/init.conf"].contains("=/etc/heronry/backup.env"));
    assert!(files.contains_key("./etc/heronry/backup.env"));
    assert_eq!(storage.data, Path::new("/var/lib/heronry/node2"));
    assert_eq!(gateway, shell.config("three/node1/heronry.toml").gateway);
}

#[test]
fn the_commented_examples_are_valid() {
    let shell = Shell::new();
    shell.run(&format!("{INIT} . --nodes 3 --backup none")).ok();
    shell.run(r"sed -i -E 's/^# (\[|[a-z_]+ = )/\1/' node1/*.toml").ok();
    assert!(shell.config("node1/heronry.toml").admin.tls);
    let checked = shell.run("heronry apply node1/cluster.toml --check --config node1/heronry.toml");
    assert_eq!(checked.ok().stderr, "");
}

#[test]
fn a_terminal_is_asked_again_after_a_wrong_answer() {
    let shell = Shell::new();
    shell.certify(2999);
    let answer = |answers: &str| {
        fs::write(shell.path("answers"), answers.replace('|', "\n")).unwrap();
        shell.run("script -qec 'heronry init prod' /dev/null < answers")
    };
    assert_eq!(answer("iot.example.org|\x04").code, Some(2));
    assert!(!shell.path("prod").exists());
    answer(
        "|mqtt://x| IoT.example.org |2|3|a,b|A.example, 2001:db8::2 10.0.0.3|maybe|no|absent.pem|fullchain.pem||\
         fullchain.pem|privkey.pem|bucket|s3://bucket|https://s3.example.org|",
    )
    .ok();
    let config = shell.config("prod/node1/heronry.toml");
    assert_eq!(config.domains, [DOMAIN]);
    assert_eq!(
        config.peer.seeds,
        ["a.example:5269", "[2001:db8::2]:5269", "10.0.0.3:5269"]
    );
    assert_eq!(config.backup.s3_endpoint.unwrap(), "https://s3.example.org");
    assert!(shell.config("prod/node2/heronry.toml").edge.c2s[0].is_ipv6());
}

#[test]
fn bad_input_is_refused_and_changes_no_file() {
    let shell = Shell::new();
    shell.certify(2020);
    shell
        .run(&format!(
            "{INIT} done; mkdir other; echo mine | tee other/backup.key > other/node3"
        ))
        .ok();
    let before = shell.files();
    #[rustfmt::skip]
    let cases = [
        ("heronry init new --domain a.example", 2, "need a terminal"),
        ("heronry init new --yes", 2, "the domain has no default"),
        ("heronry init new --yes --domain a.example:8883", 2, "a domain is a DNS name"),
        ("heronry init new --yes --domain a.example --certificate fullchain.pem --key privkey.pem", 8, "is not for a.example"),
        ("INIT new --certificate fullchain.pem --key privkey.pem", 8, "has expired"),
        ("INIT new --certificate fullchain.pem --key done/server.pem", 8, "server.pem"),
        ("INIT new --certificate absent.pem", 8, "absent.pem"),
        ("INIT new --nodes 2", 2, "1 node or 3"),
        ("INIT new --hosts a,b", 2, "name 3, not 2"),
        ("INIT new --hosts a,b,A", 2, "named twice"),
        ("INIT new --hosts a,b,localhost", 2, "loopback"),
        ("INIT new --hosts 'a,b,c\"'", 2, "a host is"),
        ("INIT new --hosts 0.0.0.0", 2, "a host is"),
        ("INIT new --nodes 3 --package", 2, "three machines"),
        ("INIT new --backup backups", 2, "absolute path"),
        ("INIT new --backup s3://b --s3-endpoint s3.example.org", 2, "is a URL"),
        ("INIT new --s3-endpoint https://s3.example.org", 2, "needs --backup"),
        ("INIT new --set tls.required=false", 2, "no --set"),
        ("INIT $'new\\nline'", 2, "printable"),
        ("INIT $'new\\xff'", 2, "printable"),
        ("INIT done --nodes 3", 2, "heronry.toml exists"),
        ("INIT other", 2, "backup.key exists"),
        ("INIT other --nodes 3", 1, "node3/heronry.toml cannot be written"),
    ];
    for (line, code, words) in cases {
        let refused = shell.run(&line.replace("INIT", INIT));
        assert!(
            refused.code == Some(code) && refused.stderr.contains(words),
            "{line}: {refused:?}"
        );
        assert_eq!(shell.files(), before, "{line}");
    }
}
