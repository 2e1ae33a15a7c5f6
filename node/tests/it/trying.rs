//! The first five minutes: what `heronry run --try` prints works when it is pasted, and the demo fills that broker.

use std::{net::TcpListener, process::Command};

use heronry_loadtest::demo::{Demo, DemoOptions};

use crate::{
    fleet::until,
    process::{Broker, PATIENCE, Place, ended},
};

/// A broker with `--try`, and the lines that it prints after the first.
fn start(place: &Place) -> (Broker, Vec<String>) {
    let mut broker = place.start_with(&["--try"]);
    let lines = broker.lines_until("XMPP clients log in");
    (broker, lines)
}

/// The thing to paste that begins so.
fn offered<'l>(lines: &'l [String], start: &str) -> Option<&'l str> {
    let mut indented = lines.iter().filter_map(|line| line.strip_prefix("  "));
    indented.find(|line| line.starts_with(start))
}

/// What a shell prints for a line that succeeds.
fn paste(line: &str) -> String {
    let mut shell = Command::new("bash");
    shell.args(["-c", line]).env("no_proxy", "*");
    ended(shell.output().unwrap()).ok().stdout
}

fn paste_all(lines: &[String]) {
    paste(offered(lines, "mosquitto_pub ").unwrap());
    assert_eq!(paste(offered(lines, "curl ").unwrap()), "21.5\n");
    let (origin, link) = offered(lines, "http://").unwrap().split_once("/#/login?link=").unwrap();
    let body = format!(r#"-H 'Content-Type: application/json' -d '{{"link": "{link}"}}'"#);
    let session = paste(&format!("curl --fail-with-body {body} {origin}/api/v1/session"));
    assert!(session.contains("administrator"), "{session}");
}

#[test]
fn the_load_tool_is_offered_only_where_it_is_installed() {
    let place = Place::new();
    let directory = tempfile::Builder::new()
        .prefix("a b")
        .tempdir_in(env!("CARGO_TARGET_TMPDIR"))
        .unwrap();
    let [program, tool] = ["heronry", "heronry-loadtest"].map(|name| directory.path().join(name));
    let usual = place.command(&["run", "--try"]);
    std::fs::hard_link(usual.get_program(), &program).unwrap();
    let offer = || {
        let mut broker = Broker::start(Command::new(&program).args(usual.get_args()).env_clear());
        let lines = broker.lines_until("XMPP clients log in");
        lines.into_iter().find(|line| line.contains("heronry-loadtest"))
    };
    assert_eq!(offer(), None);
    std::os::unix::fs::symlink("/bin/echo", tool).unwrap();
    assert!(paste(&offer().unwrap()).starts_with("demo --data "));
}

#[test]
fn what_is_printed_works_at_every_start() {
    let place = Place::new();
    let (broker, first) = start(&place);
    let (ip, ready) = (place.ip, &broker.ready);
    let listeners = format!("heronry: ready, c2s {ip}:5222, c2s_tls {ip}:5223, mqtt {ip}:1883, ");
    assert!(
        ready.starts_with(&listeners) && ready.ends_with(&format!(", admin {ip}:5280\n")),
        "{ready}"
    );
    assert_eq!(first[0].contains("not for measuring"), cfg!(debug_assertions));
    paste_all(&first);
    let password = std::fs::read_to_string(place.data().join("demo.password")).unwrap();
    assert!(!broker.end_with("KILL", PATIENCE).stderr.contains(password.trim()));

    let (broker, second) = start(&place);
    assert_eq!(offered(&second, "curl "), offered(&first, "curl "));
    paste_all(&second);
    place.run(&["user", "passwd", "demo", "--password", "my own"]).ok();
    broker.end_with("TERM", PATIENCE);

    let (_broker, third) = start(&place);
    paste_all(&third);
    paste(&format!("mosquitto_pub -h {ip} -u demo -P 'my own' -t a -m b"));
}

#[test]
fn a_port_in_use_is_skipped_and_a_plain_start_opens_neither() {
    let place = Place::new();
    let (ip, taken) = (place.ip, TcpListener::bind((place.ip, 1883)).unwrap());
    let (broker, lines) = start(&place);
    let note = format!("Note: MQTT is not opened, because {ip}:1883 is in use");
    assert!(lines.iter().any(|line| line.starts_with(&note)), "{lines:#?}");
    assert_eq!(offered(&lines, "mosquitto_pub "), None);
    paste(offered(&lines, "curl ").unwrap());
    let value = place.run(&["pubsub", "items", "demo/temperature", "--raw"]);
    assert_eq!(value.ok().stdout.trim(), "21.5");
    broker.end_with("TERM", PATIENCE);

    drop(taken);
    let ready = format!("heronry: ready, c2s {ip}:5222, c2s_tls {ip}:5223, admin {ip}:5280\n");
    assert_eq!(place.start().ready, ready);
    assert!(!place.data().join("try.json").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_fills_the_broker_and_can_be_started_again() {
    let place = Place::new().with(&["--set=auth.mechanisms=SCRAM-SHA-256"]);
    let options = DemoOptions {
        data: place.data(),
        time: None,
    };
    let missing = Demo::start(&options).await.unwrap_err().to_string();
    assert!(missing.contains("heronry run --try"), "{missing}");
    let (_broker, lines) = start(&place);
    let demo = Demo::start(&options).await.unwrap();
    for (command, shown) in [
        ("session show pump-1@localhost", "plant/north/pump-1/status"),
        ("session list", "bilge-pump-3@harbour.example/"),
        ("session list", "gauge-6@localhost/thing"),
        ("pubsub items plant/north/pump-1/state --retained --raw", "\"rpm\""),
        ("pubsub items plant/south/meter-2/flow --raw", "."),
        ("pubsub items river/gauge-1", "Level"),
        (
            "stream series plant --publisher pump-1@localhost --field rpm",
            "plant/north/pump-1/state",
        ),
        ("stream series reports --publisher gauge-1@localhost", "Level"),
        (
            "stream read plant --publisher pump-2/pump-2 --last 1",
            "plant/south/pump-2/",
        ),
        ("command list pump-1@localhost --json", "no faults"),
        ("command list meter-12@localhost", "waiting"),
        ("device list --where reported.version>=v2.1", "pump-"),
        ("rollout list", "pumps-south"),
        ("schema list", "pump-state"),
        ("trust contract list", "proposed"),
        ("trust identity list", "yuki@localhost"),
        ("trust template list", "river-levels"),
        ("policy explain meter-11 publish plant/east/meter-11/flow", "denied"),
    ] {
        let words = Vec::from_iter(command.split(' '));
        until(command, || place.run(&words).stdout.contains(shown));
    }
    paste_all(&lines);
    drop(demo);

    std::fs::write(
        place.directory.path().join("own.toml"),
        "[[topics]]\nfilter = '#'\nkeep = 1\n",
    )
    .unwrap();
    place.run(&["policy", "apply", "own.toml"]).ok();
    Demo::start(&options).await.unwrap();
    assert!(place.run(&["policy", "show"]).ok().stdout.ends_with("keep = 1\n"));
}
