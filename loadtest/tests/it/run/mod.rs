//! `run`: against a broker that makes mistakes on purpose, and against mosquitto.

mod faulty;
mod mosquitto;

use std::{
    fs,
    net::TcpListener,
    path::PathBuf,
    process::{Command, Output},
};

use heronry_loadtest::run::outcome::{Counts, Outcome};
use heronry_mqtt::Reason;
use tempfile::TempDir;

use self::faulty::{Broker, Fault};

/// Exactly ten messages from one device to another.
const TEN: &str = "warmup = 0
duration = '500ms'
drain = '60s'
servers.broker.protocol = 'mqtt5'
groups.sensor.publish = { topic = 't', interval = '50ms' }
groups.reader.subscribe.topic = 't'
";

/// A scenario in a directory of its own.
struct Scenario(TempDir);

impl Scenario {
    fn new(text: &str) -> Self {
        let scenario = Self(tempfile::tempdir().expect("a directory"));
        fs::write(scenario.file("test.toml"), text).expect("a file");
        scenario
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// `arguments` are separated by blanks.
    fn command(&self, server: &str, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_heronry-loadtest"));
        command.args(["run", "test.toml", "--server", server]);
        command.args(arguments.split_whitespace()).current_dir(self.0.path());
        command
    }

    fn run(&self, server: &str, arguments: &str) -> Output {
        self.command(server, arguments).output().expect("the command runs")
    }

    /// The exit code and the outcome of a run that has one.
    fn outcome(&self, server: &str, arguments: &str) -> (i32, Outcome) {
        let output = self.run(server, &format!("{arguments} --json -"));
        let outcome = serde_json::from_slice(&output.stdout);
        let outcome = outcome.unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
        (output.status.code().expect("an exit code"), outcome)
    }

    /// The exit code and the only line of a run that fails.
    fn sentence(&self, server: &str, arguments: &str) -> (i32, String) {
        let output = self.run(server, &format!("{arguments} --progress none"));
        let said = String::from_utf8_lossy(&output.stderr).replace(server, "SERVER");
        assert_eq!(said.lines().count(), 1, "{said}");
        let sentence = said.trim().trim_start_matches("heronry-loadtest: ");
        (output.status.code().expect("an exit code"), sentence.to_owned())
    }
}

fn ten(fault: Fault, arguments: &str) -> (i32, Counts) {
    let (code, outcome) = Scenario::new(TEN).outcome(&Broker::start(fault).address, arguments);
    (code, outcome.totals.counts)
}

fn free_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    listener.local_addr().expect("bound").to_string()
}

#[test]
fn a_sound_broker_passes_and_all_results_are_written() {
    let (scenario, broker) = (Scenario::new(TEN), Broker::start(Fault::None));
    let pid = std::process::id();
    let arguments = format!("--json a.json --out a.html --acknowledged a.csv --pid mock={pid} --label <b>");
    let output = scenario.run(&broker.address, &arguments);
    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(
        summary.starts_with("test at <b>: ")
            && summary.contains("met     lost = 0")
            && summary.contains("\nreader, 1 device\n"),
        "{summary}"
    );
    let read = |name| fs::read_to_string(scenario.file(name)).unwrap();
    assert_eq!(
        read("a.csv"),
        "group,device,thing,sent,acknowledged\nsensor,0,0,10,10\n"
    );
    assert!(read("a.html").contains("&lt;b&gt;"));
    let outcome: Outcome = serde_json::from_str(&read("a.json")).unwrap();
    let expected = Counts {
        connects: 2,
        sent: 10,
        sent_bytes: 1000,
        acknowledged: 10,
        delivered: 10,
        ..Counts::default()
    };
    assert_eq!(outcome.totals.counts, expected);
    let add = |sum: Counts, counts| sum.zip(counts, u64::saturating_add);
    assert_eq!(
        outcome.series.iter().map(|it| it.counts).fold(Counts::default(), add),
        expected
    );
    assert_eq!(outcome.groups["reader"].delivery.count, 10);
    assert_eq!(outcome.groups["sensor"].acknowledgement.count, 10);
    assert!(outcome.processes["mock"].rss_bytes_max > 0);
}

#[test]
fn a_loss_fails_the_run_only_where_the_qos_forbids_it() {
    let (code, counts) = ten(Fault::Lose, "--set drain=3s");
    assert_eq!((code, counts.lost, counts.dropped, counts.delivered), (1, 1, 0, 9));
    let (code, counts) = ten(Fault::Lose, "--set drain=3s --set groups.sensor.publish.qos=0");
    assert_eq!((code, counts.lost, counts.dropped), (0, 0, 1));
}

#[test]
fn a_repeat_fails_the_run_only_where_the_qos_forbids_it() {
    let (code, counts) = ten(Fault::Repeat, "");
    assert_eq!(
        (code, counts.repeated, counts.redelivered, counts.delivered),
        (0, 0, 1, 10)
    );
    let (code, counts) = ten(Fault::Repeat, "--set groups.sensor.publish.qos=0");
    assert_eq!((code, counts.repeated, counts.redelivered), (1, 1, 0));
}

#[test]
fn a_message_out_of_order_fails_the_run_unless_that_is_allowed() {
    let (code, counts) = ten(Fault::Reorder, "--set groups.sensor.publish.size=16");
    assert_eq!(
        (code, counts.out_of_order, counts.lost, counts.delivered),
        (1, 1, 0, 10)
    );
    assert_eq!(ten(Fault::Reorder, "--set thresholds.out_of_order=any").0, 0);
}

#[test]
fn a_device_comes_back_and_sends_again_what_was_not_acknowledged() {
    let (code, counts) = ten(Fault::CloseOnce, "");
    assert_eq!(
        (code, counts.disconnects, counts.acknowledged, counts.delivered),
        (0, 1, 10, 10)
    );
    assert!(counts.resent > 0, "{counts:?}");
}

#[test]
fn disconnects_are_reported_by_their_causes() {
    let (_, outcome) = Scenario::new(TEN).outcome(&Broker::start(Fault::CloseOnce).address, "");
    let closes = Vec::from_iter(&outcome.totals.closes);
    let [(cause, 1)] = closes[..] else { panic!("{closes:?}") };
    assert_eq!(outcome.groups["sensor"].closes, outcome.totals.closes);
    assert!(
        outcome.summary().contains(&format!("1  {cause}")),
        "{}",
        outcome.summary()
    );
}

#[test]
fn a_refusal_for_now_is_counted_and_is_no_loss() {
    let (code, counts) = ten(Fault::RefuseThird(Reason::QUOTA_EXCEEDED), "");
    assert_eq!(
        (code, counts.refused, counts.acknowledged, counts.delivered),
        (0, 1, 9, 9)
    );
}

#[test]
fn messages_stay_due_while_the_server_does_not_answer() {
    let (code, counts) = ten(Fault::Ignore, "--set drain=2s --set groups.sensor.publish.in_flight=4");
    assert_eq!(
        (counts.sent, counts.unacknowledged, counts.unsent, counts.lost),
        (4, 4, 6, 0)
    );
    assert_eq!(code, 0);
}

#[test]
fn a_server_that_is_gone_fails_the_report_and_the_sum() {
    let (scenario, broker) = (Scenario::new(TEN), Broker::start(Fault::Die));
    let (code, sentence) = scenario.sentence(&broker.address, "--set drain=3s --json a.json --out a.html");
    assert!(code == 3 && sentence.starts_with("the server went away"), "{sentence}");
    let page = fs::read_to_string(scenario.file("a.html")).unwrap();
    assert!(
        page.contains("The run has failed.") && page.contains(&sentence),
        "{page}"
    );
    let merged = crate::loadtest(&["merge", &scenario.file("a.json").display().to_string()]);
    assert_eq!(merged.status.code(), Some(1), "{merged:?}");
}

#[test]
fn the_cuts_of_a_storm_are_not_late_messages() {
    let storm = "warmup = 0
duration = '500ms'
drain = '60s'
servers.broker.protocol = 'mqtt5'
groups.devices = { count = 5, storm = '100ms' }
";
    let (_, outcome) = Scenario::new(storm).outcome(&Broker::start(Fault::None).address, "");
    assert_eq!(
        (outcome.totals.reconnect.count, outcome.generator.lateness.count),
        (5, 0)
    );
}

#[test]
fn the_seed_decides_the_payloads() {
    let sizes = |seed| {
        let broker = Broker::start(Fault::None);
        let arguments = format!("--set seed={seed} --set groups.sensor.publish.size=[100,900]");
        assert_eq!(Scenario::new(TEN).outcome(&broker.address, &arguments).0, 0);
        broker.sizes()
    };
    let first = sizes(1);
    assert_eq!((first.len(), &first), (10, &sizes(1)));
    assert_ne!(first, sizes(2));
}

#[test]
fn each_way_to_fail_has_its_exit_code_and_one_sentence() {
    let scenario = Scenario::new(TEN);
    let no = Reason::NOT_AUTHORIZED;
    let cases = [
        (
            Fault::None,
            "--set groups.reader.thresholds.delivered=>10",
            1,
            "missed: delivered of reader >10 (10)",
        ),
        (
            Fault::None,
            "--set seeed=2",
            2,
            "--set seeed: `seeed` is unknown; did you mean `seed`?",
        ),
        (
            Fault::None,
            "--server brokr=a:1",
            2,
            "--server: `brokr` is unknown; did you mean `broker`?",
        ),
        (
            Fault::None,
            "--json no/a.json",
            2,
            "no/a.json cannot be written: No such file or directory (os error 2)",
        ),
        (
            Fault::None,
            "--hold",
            4,
            "standard input ended while --hold waited for a line",
        ),
        (
            Fault::RefuseSensor(no),
            "",
            3,
            "sensor-0 at SERVER: the server refuses the login: not authorized",
        ),
        (
            Fault::RefuseSubscription(no),
            "",
            3,
            "reader-0 at SERVER: the server refuses the subscription to t: not authorized",
        ),
        (
            Fault::RefuseAll(no),
            "",
            3,
            "sensor-0 at SERVER: the server refuses a publish to t: not authorized",
        ),
        (
            Fault::CloseAlways,
            "--set servers.broker.protocol=mqtt",
            3,
            "sensor-0 at SERVER: the server closes the connection at every publish; may the device publish to its topic, and so many bytes?",
        ),
        (
            Fault::RefuseSensor(Reason::SERVER_BUSY),
            "--set patience=3s",
            3,
            "only 1 of 2 devices have connected: sensor-0 at SERVER: the server refuses the login: server busy",
        ),
    ];
    let found = cases.map(|(fault, arguments, ..)| scenario.sentence(&Broker::start(fault).address, arguments));
    assert_eq!(found, cases.map(|(.., code, sentence)| (code, sentence.to_owned())));
    let (code, sentence) = scenario.sentence(&free_address(), "");
    assert!(
        code == 3 && sentence.contains("at SERVER: the server cannot be reached"),
        "{sentence}"
    );
}
