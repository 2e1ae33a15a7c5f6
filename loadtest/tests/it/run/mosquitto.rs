//! Scenarios against mosquitto.

use std::{
    fs,
    io::{BufRead, BufReader, Lines, Write},
    process::{Child, ChildStdout, Command, Stdio},
};

use heronry_loadtest::run::outcome::{Outcome, Phase, Second};
use rustix::process::{Pid, Signal, kill_process};

use super::{Scenario, free_address};

const PHASES: &str = "warmup = 0\nduration = '2s'\ndrain = '60s'\n[servers.broker]\n";

const PAIRS: &str = "groups.sensors = { count = 6, session = 'persistent', publish = { topic = 's/{n}', rate = 60 } }
groups.readers = { count = 6, session = 'persistent', subscribe.topic = 's/{n}' }
warmup = 0
duration = '1s'
drain = '60s'
[servers.broker]
";

/// A process that is killed when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts mosquitto, and waits until it listens.
fn mosquitto(scenario: &Scenario, address: &str) -> Running {
    let (host, port) = address.split_once(':').expect("HOST:PORT");
    let file = scenario.file("mosquitto.conf");
    let settings =
        format!("listener {port} {host}\nallow_anonymous true\nmax_queued_messages 0\nset_tcp_nodelay true\n");
    fs::write(&file, settings).expect("a file");
    let mut command = Command::new("mosquitto");
    let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default());
    command.env("PATH", path).arg("-c").arg(file).stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .expect("mosquitto, which `tools/setup.sh tests` installs");
    let mut log = BufReader::new(child.stderr.take().expect("piped"))
        .lines()
        .map_while(Result::ok);
    let running = Running(child);
    assert!(log.any(|line| line.ends_with("running")), "mosquitto has ended");
    std::thread::spawn(move || log.count());
    running
}

/// A run that tells its progress.
struct Watched(Running, Lines<BufReader<ChildStdout>>);

impl Watched {
    fn start(scenario: &Scenario, address: &str, arguments: &str) -> Self {
        let mut command = scenario.command(address, &format!("{arguments} --progress json"));
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the command runs");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        Self(Running(child), lines)
    }

    fn until(&mut self, holds: impl Fn(&Second) -> bool) -> Second {
        let entry = |line: String| serde_json::from_str(&line).expect("a line of JSON");
        let mut entries = self.1.by_ref().map_while(Result::ok).map(entry);
        entries.find(holds).expect("the run has ended before")
    }

    fn interrupt(&self) {
        kill_process(Pid::from_child(&self.0.0), Signal::INT).expect("our own child");
    }

    fn exit_code(mut self) -> Option<i32> {
        self.until(|entry| entry.phase == Phase::Done);
        self.0.0.wait().expect("our own child").code()
    }
}

fn passed(text: &str, arguments: &str) -> Outcome {
    let (scenario, address) = (Scenario::new(text), free_address());
    let _broker = mosquitto(&scenario, &address);
    let (code, outcome) = scenario.outcome(&address, arguments);
    assert_eq!(code, 0, "{}", outcome.summary());
    outcome
}

#[test]
fn the_scenario_of_the_manual_runs() {
    let page = include_str!("../../../../docs/operate/load-tests.md");
    let text = page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let outcome = passed(
        text,
        "--set warmup=0 --set duration=1s --set thresholds.delivery_p99=any",
    );
    assert_eq!(
        (outcome.totals.counts.sent, outcome.totals.counts.delivered),
        (500, 500)
    );
}

#[test]
fn a_watcher_counts_the_wills_of_devices_that_are_cut() {
    let groups = "[groups]
        cut = { count = 3, will = 'wills/{group}/{n}', storm = 0, offline = '500ms' }
        calm = { count = 2, will = 'wills/{group}/{n}' }
        watcher.subscribe.topic = 'wills/#'";
    let counts = passed(&format!("{PHASES}{groups}"), "").groups["watcher"].counts;
    assert_eq!((counts.wills, counts.delivered), (3, 0));
}

#[test]
fn every_behaviour_delivers_all_that_it_sends() {
    let groups = "[groups]
        meters = { behaviour = 'meter', count = 10, publish.interval = '500ms' }
        gateways = { behaviour = 'gateway', publish.interval = '2s' }
        storm = { behaviour = 'storm', count = 20 }
        bikes = { behaviour = 'bike', count = 10, churn = '300ms', offline = '100ms', publish = { interval = '50ms', active = '300ms', idle = '300ms' } }
        all.subscribe.topic = '#'";
    for protocol in ["mqtt", "mqtt5"] {
        let outcome = passed(&format!("{PHASES}protocol = '{protocol}'\n{groups}"), "");
        let (summary, counts) = (outcome.summary(), outcome.totals.counts);
        let sent = |group: &str| outcome.groups[group].counts.sent;
        assert_eq!((sent("meters"), sent("gateways")), (40, 1000), "{summary}");
        assert_eq!(
            (counts.acknowledged, counts.delivered),
            (counts.sent, counts.sent),
            "{summary}"
        );
        assert_eq!(
            (counts.disconnects, counts.sessions_lost, counts.unchecked),
            (0, 0, 0),
            "{summary}"
        );
        assert_eq!(outcome.groups["storm"].reconnect.count, 20, "{summary}");
        assert!(
            sent("bikes") > 0 && outcome.groups["bikes"].reconnect.count > 0,
            "{summary}"
        );
    }
}

#[test]
fn qos_2_arrives_once_at_sessions_that_come_and_go_and_at_a_shared_subscription() {
    let groups = "protocol = 'mqtt5'
        [groups]
        sensors = { count = 4, publish = { topic = 's/{n}', rate = 100, qos = 2, size = [16, 200] } }
        kept = { session = 'persistent', storm = '500ms', offline = '500ms', subscribe = { topic = 's/+', qos = 2 } }
        clean = { storm = '500ms', offline = '500ms', subscribe = { topic = 's/+', qos = 2 } }
        shared = { count = 3, subscribe = { topic = '$share/g/s/#', qos = 2 } }";
    let outcome = passed(&format!("{PHASES}{groups}"), "");
    let counts = |group: &str| outcome.groups[group].counts;
    let clean = counts("clean").delivered + counts("clean").dropped;
    let found = [counts("kept").delivered, counts("shared").delivered, clean];
    assert_eq!(found, [200; 3], "{}", outcome.summary());
}

#[test]
fn parts_hold_until_they_are_told_and_add_up_to_the_whole() {
    let (scenario, address) = (Scenario::new(PAIRS), free_address());
    let _broker = mosquitto(&scenario, &address);
    let start = |part| {
        Watched::start(
            &scenario,
            &address,
            &format!("--part {part}/2 --hold --acknowledged {part}.csv"),
        )
    };
    let mut parts = [0, 1].map(start);
    for part in &mut parts {
        let held = part.until(|entry| entry.phase == Phase::Hold);
        assert_eq!((held.connected, held.counts.sent), (6, 0));
    }
    for part in &mut parts {
        writeln!(part.0.0.stdin.as_mut().unwrap()).unwrap();
    }
    assert_eq!(parts.map(Watched::exit_code), [Some(0); 2]);
    let files = ["0.csv", "1.csv"].map(|name| fs::read_to_string(scenario.file(name)).unwrap());
    let lines: Vec<_> = files.iter().flat_map(|file| file.lines().skip(1)).collect();
    assert_eq!(
        lines,
        (0..6).map(|n| format!("sensors,{n},0,10,10")).collect::<Vec<_>>()
    );
}

#[test]
fn a_run_survives_a_killed_server_and_counts_the_sessions_that_it_lost() {
    let (scenario, address) = (Scenario::new(PAIRS), free_address());
    let broker = mosquitto(&scenario, &address);
    let arguments = "--set duration=5m --set drain=1s --set thresholds.lost=any --json a.json";
    let mut run = Watched::start(&scenario, &address, arguments);
    run.until(|entry| entry.counts.delivered > 0);
    drop(broker);
    run.until(|entry| entry.connected == 0 && entry.counts.connect_failures > 0);
    let _broker = mosquitto(&scenario, &address);
    run.until(|entry| entry.connected == 12 && entry.counts.delivered > 0);
    run.interrupt();
    assert_eq!(run.exit_code(), Some(0));
    let outcome: Outcome = serde_json::from_slice(&fs::read(scenario.file("a.json")).unwrap()).unwrap();
    let counts = outcome.totals.counts;
    assert_eq!(
        (counts.disconnects, counts.sessions_lost),
        (12, 12),
        "{}",
        outcome.summary()
    );
}

#[test]
fn a_server_that_does_not_come_back_fails_the_run() {
    let (scenario, address) = (Scenario::new(PAIRS), free_address());
    let broker = mosquitto(&scenario, &address);
    let mut run = Watched::start(&scenario, &address, "--set duration=5m --set drain=0");
    run.until(|entry| entry.counts.delivered > 0);
    drop(broker);
    run.until(|entry| entry.connected == 0 && entry.counts.connect_failures > 0);
    run.interrupt();
    assert_eq!(run.exit_code(), Some(3));
}
