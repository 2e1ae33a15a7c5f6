//! Runners of sinks, on a core and in processes of their own. The targets are tested in their crate.

use std::{
    collections::BTreeSet,
    process::Command,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use axum::{Router, http::StatusCode, routing::post};
use serde_json::Value;

use crate::{
    fleet::{Fleet, until},
    process::{Broker, PATIENCE, Place, heronry},
};

/// An HTTP target, which keeps the column `n` of its rows. It is down while that is `None`.
struct Receiver {
    url: String,
    numbers: Arc<Mutex<Option<Vec<u64>>>>,
    _threads: tokio::runtime::Runtime,
}

impl Receiver {
    fn start() -> Self {
        let (threads, numbers) = (
            tokio::runtime::Runtime::new().unwrap(),
            Arc::<Mutex<Option<Vec<u64>>>>::default(),
        );
        let listener = threads.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let (url, kept) = (
            format!("http://{}/", listener.local_addr().unwrap()),
            Arc::clone(&numbers),
        );
        let take = move |body: String| {
            let rows = body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            let numbers = rows.map(|row| row["n"].as_u64().unwrap());
            let taken = kept.lock().unwrap().as_mut().map(|kept| kept.extend(numbers));
            std::future::ready(taken.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::OK))
        };
        threads.spawn(axum::serve(listener, Router::new().route("/", post(take))).into_future());
        Self {
            url,
            numbers,
            _threads: threads,
        }
    }

    fn open(&self) {
        *self.numbers.lock().unwrap() = Some(Vec::new());
    }

    fn numbers(&self) -> Vec<u64> {
        self.numbers.lock().unwrap().clone().unwrap()
    }
}

fn run(place: &Place, line: &str) -> String {
    place.run(&line.split(' ').collect::<Vec<_>>()).ok().stdout
}

fn add_sink(place: &Place, receiver: &Receiver) {
    run(place, "stream add all --topics air/#");
    run(
        place,
        &format!(
            "sink add out --stream all --to {} --column n:integer=/n --where /n!=0",
            receiver.url
        ),
    );
}

/// Waits for a state of the sink.
#[track_caller]
fn state(place: &Place, is_it: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let state: Value = serde_json::from_str(&run(place, "sink show out --json")).unwrap();
        if state["complete"] == true && is_it(&state) {
            return state;
        }
        assert!(began.elapsed() < PATIENCE, "{state}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_core_waits_for_the_target_passes_what_does_not_fit_and_follows_a_seek() {
    let (place, receiver) = (Place::new(), Receiver::start());
    let _broker = place.start();
    add_sink(&place, &receiver);
    for n in ["1", "0", "2.5", "true", "3"] {
        run(&place, &format!(r#"publish air {{"n":{n}}}"#));
    }
    let waiting = state(&place, |state| {
        state["problem"].as_str().is_some_and(|it| it.contains("503"))
    });
    assert_ne!(waiting["lag"], 0);

    receiver.open();
    let done = state(&place, |state| state["lag"] == 0 && state["problem"].is_null());
    assert_eq!(receiver.numbers(), [1, 3]);
    assert_eq!(done["skipped"], 1);
    let listed = place.run(&["sink", "list"]).ok();
    assert!(listed.stderr.contains("has skipped 1 record"), "{}", listed.stderr);
    let header = Vec::from_iter(listed.stdout.split_whitespace().take(8));
    assert_eq!(header.join(" "), "sink stream to lag behind dead missed state");
    let dead = run(&place, "stream read all --dead-letters");
    assert_eq!(dead.matches("which is no integer").count(), 1, "{dead}");
    assert_eq!(dead.matches("condition /n != 0").count(), 1, "{dead}");

    run(&place, "sink seek out --to beginning");
    state(&place, |state| state["lag"] == 0);
    assert_eq!(receiver.numbers(), [1, 3, 1, 3]);
}

#[test]
fn commands_tell_of_filters_that_get_nothing_and_of_lists_that_are_replaced() {
    let (place, receiver) = (Place::new().with(&["--set", "sinks.run=false"]), Receiver::start());
    let _broker = place.start();
    add_sink(&place, &receiver);
    let bridge = format!(
        "sink add b --stream all --to {} --bridge cfg/#",
        receiver.url.replace("http", "mqtt")
    );
    for (line, words) in [
        (
            "sink change out --column p=/p",
            "all `columns` are replaced: they were n:integer=/n, and",
        ),
        ("sink test out --topic cfg/a", "the stream all does not record it"),
        ("consumer add all c --topics + door", "c gets no record for door"),
        (bridge.as_str(), "b gets no record for cfg/#"),
    ] {
        let said = place.run(&line.split(' ').collect::<Vec<_>>()).ok();
        let said = format!("{}{}", said.stdout, said.stderr);
        assert!(said.contains(words) && !said.contains("for +"), "{said}");
    }
}

#[test]
fn a_process_that_stops_hands_its_sink_to_another() {
    let (place, receiver) = (Place::new().with(&["--set", "sinks.run=false"]), Receiver::start());
    let _broker = place.start();
    // Nothing listens at the first port.
    let brokers = format!("sinks.broker={0}:5279,{0}:5280", place.ip);
    let start = || {
        let mut command = heronry(&["sink", "run", "--set", &brokers, "--set", "admin.listen=127.0.0.1:0"]);
        command.current_dir(place.directory.path());
        Broker::start(command.env("HERONRY_ADMIN_TOKEN", place.token()))
    };
    let is_at = |state: &Value, process: &Broker| {
        let name = format!("process {} ", process.pid());
        state["lag"] == 0 && state["runner"].as_str().is_some_and(|it| it.starts_with(&name))
    };
    receiver.open();
    add_sink(&place, &receiver);
    let first = start();
    run(&place, r#"publish air {"n":1}"#);
    state(&place, |state| is_at(state, &first));

    let second = start();
    first.end_with("TERM", PATIENCE).ok();
    run(&place, r#"publish air {"n":2}"#);
    state(&place, |state| is_at(state, &second));
    assert_eq!(receiver.numbers(), [1, 2]);
}

#[test]
fn a_retry_sends_only_the_dead_letters_and_a_rehearsal_sends_nothing() {
    let (place, copy, receiver) = (Place::new(), Place::new(), Receiver::start());
    let _brokers = (place.start(), copy.start());
    receiver.open();
    add_sink(&place, &receiver);
    for payload in [r#"{"n":1,"m":1}"#, r#"{"n":2.5,"m":2}"#, r#"{"n":3,"m":3}"#] {
        run(&place, &format!("publish air {payload}"));
    }
    state(&place, |state| state["lag"] == 0);
    run(&place, "sink change out --column n:integer=/m");
    run(&place, "sink retry out");
    state(&place, |state| state["lag"] == 0);
    assert_eq!(receiver.numbers(), [1, 3, 2]);

    let backup = place.directory.path().join("backup").display().to_string();
    place.run(&["backup", &backup]).ok();
    let said = copy.run(&["restore", &backup, "--rehearsal"]).ok().stderr;
    assert!(
        said.contains("at rest in this rehearsal: the sink out of localhost"),
        "{said}"
    );
    run(&copy, r#"publish air {"n":4,"m":4}"#);
    state(&copy, |state| {
        state["paused"] == true && state["lag"] == 1 && state["runner"].is_null()
    });
    // The shards report the end of the restore with their next figures.
    let began = Instant::now();
    while !copy.run(&["status"]).stdout.contains("paused") {
        assert!(began.elapsed() < PATIENCE, "status names no paused sink");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(receiver.numbers(), [1, 3, 2]);
    run(&copy, "sink resume out");
    state(&copy, |state| state["lag"] == 0);
    assert_eq!(receiver.numbers(), [1, 3, 2, 4]);

    run(&copy, "sink pause out");
    run(&copy, r#"publish air {"n":5,"m":5}"#);
    state(&copy, |state| state["paused"] == true && state["lag"] == 1);
    assert_eq!(receiver.numbers(), [1, 3, 2, 4]);
}

#[test]
fn cores_of_the_first_shard_die_and_the_other_parts_go_on() {
    let (mut fleet, receiver) = (Fleet::start(), Receiver::start());
    let cores = [0, 1, 2, fleet.join(Place::new()), fleet.join(Place::new())];
    fleet.run(&["cluster", "rebalance"]);
    until("the new cores have shards", || {
        cores.iter().all(|core| (9..=10).contains(&fleet.shards(*core).1))
    });
    fleet.are_healthy(&cores);
    let place = &fleet.nodes[0].place;
    add_sink(place, &receiver);
    for n in 1..=48 {
        run(place, &format!(r#"publish air/{n} {{"n":{n}}}"#));
    }
    let runner = state(place, |state| {
        state["problem"].as_str().is_some_and(|it| it.contains("503"))
    })["runner"]
        .to_string();
    let shards: Value = serde_json::from_str(&run(place, "cluster shards --json")).unwrap();
    let votes_in = |shard: usize, id: &str| shards[shard]["voters"].to_string().contains(id);
    let ids = cores.map(|core| (core, fleet.id(core)));
    let doomed = Vec::from_iter(
        ids.iter()
            .filter(|(_, id)| votes_in(0, id) && !runner.contains(id))
            .take(2),
    );
    let records = run(place, "stream read all --json");
    let parts = records.lines().map(|line| {
        let record: Value = serde_json::from_str(line).unwrap();
        record["id"]
            .as_str()
            .unwrap()
            .split_once('-')
            .unwrap()
            .1
            .parse()
            .unwrap()
    });
    let reachable = parts
        .filter(|part| !doomed.iter().all(|(_, id)| votes_in(*part, id)))
        .count();
    assert!(doomed.len() == 2 && (1..48).contains(&reachable), "{shards}");

    for (core, _) in &doomed {
        fleet.end(*core, "KILL");
    }
    std::thread::sleep(heronry_broker::link::streams::LEASE);
    receiver.open();
    let written = || BTreeSet::from_iter(receiver.numbers()).len();
    until("the parts with a majority are written", || written() == reachable);
    fleet.restart(doomed[0].0);
    until("all are written", || written() == 48);
}

#[test]
fn a_process_outside_reads_sparkplug_by_its_births_and_knows_attributes() {
    let (place, receiver) = (Place::new(), Receiver::start());
    let (ip, folder) = (place.ip.to_string(), place.directory.path().to_owned());
    let place = place.with(&["--set=sinks.run=false", &format!("--set=gateway.mqtt.listen={ip}:1883")]);
    let _broker = place.start();
    let script = "$(tools/venv.sh $1/sparkplug-requirements.txt) -B $1/sparkplug_aliases.py \"$2\"";
    let mut python = Command::new("sh");
    python.args(["-c", script, "sh", "node/tests/interop/gateways"]);
    assert!(python.arg(&folder).current_dir("..").status().unwrap().success());
    let policy = folder.join("policy.toml");
    std::fs::write(&policy, "[[topics]]\nfilter = 'spBv1.0/#'\nformat = 'sparkplug'\n").unwrap();
    place.run(&["policy", "apply", policy.to_str().unwrap()]).ok();
    run(
        &place,
        "user add press@localhost --password wherefore --attribute site=kiel",
    );
    run(&place, "stream add all --topics spBv1.0/#");
    for file in ["values", "first", "values", "second", "values"] {
        let kind = if file == "values" { "NDATA" } else { "NBIRTH" };
        let flags = format!("-h {ip} -u press -P wherefore -q 1 -t spBv1.0/plant/{kind}/press -f {file}");
        let mut publish = Command::new("mosquitto_pub");
        assert!(
            publish
                .args(flags.split(' '))
                .current_dir(&folder)
                .status()
                .unwrap()
                .success()
        );
    }
    receiver.open();
    let flags = "--each /metrics --column n=each/value --where each/name=flow --where attribute.site=kiel";
    run(
        &place,
        &format!("sink add out --stream all --to {} {flags}", receiver.url),
    );
    assert!(run(&place, "sink test out").contains("\"n\":202"));

    let brokers = format!("sinks.broker={ip}:5280");
    let mut command = heronry(&["sink", "run", "--set", &brokers, "--set", "admin.listen=127.0.0.1:0"]);
    let _runner = Broker::start(command.current_dir(&folder).env("HERONRY_ADMIN_TOKEN", place.token()));
    state(&place, |state| state["lag"] == 0);
    assert!(run(&place, "stream read all --dead-letters").contains("no birth that names the alias 1"));
    run(&place, "sink seek out --to beginning");
    state(&place, |state| state["lag"] == 0);
    assert_eq!(receiver.numbers(), [0, 201, 0, 202].repeat(2));
}
