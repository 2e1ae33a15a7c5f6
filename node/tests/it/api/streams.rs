//! Streams, consumers and sinks of a running broker: their commands, routes, file and metrics.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    path::Path,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use super::Api;
use crate::{
    fleet::until,
    process::{Ended, Place, ended},
};

fn run(place: &Place, line: &str) -> Ended {
    place.run(&line.split(' ').collect::<Vec<_>>())
}

fn object(place: &Place, line: &str) -> Value {
    serde_json::from_str(&run(place, &format!("{line} --json")).ok().stdout).unwrap()
}

/// The first entry of a list, once all shards have given their figures in time.
fn first_of(place: &Place, list: &str) -> Value {
    let mut first = Value::Null;
    until("all shards answer", || {
        first = object(place, list)[0].take();
        first["complete"] == true
    });
    first
}

fn publish(api: &Api<'_>, topic: &str, payload: &str) {
    let message = json!({"topic": topic, "payload": payload, "qos": 1});
    api.send("POST /topics/messages", message).json(204);
}

fn payload(line: &str) -> String {
    let record: Value = serde_json::from_str(line).unwrap();
    record["payload"].as_str().unwrap().to_owned()
}

/// The payloads that a reading prints, and the position that it names.
fn read(place: &Place, flags: &str) -> (String, String) {
    let said = run(place, format!("stream read air --json {flags}").trim_end()).ok();
    let position = said.stderr.split_whitespace().last().unwrap().to_owned();
    (said.stdout.lines().map(payload).collect(), position)
}

#[test]
fn records_are_read_in_the_order_of_time_from_any_place() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    for _ in 0..2 {
        assert_eq!(
            object(&place, "stream add air --topics air/# --max-age 7d")["max_age"],
            "7d"
        );
    }
    assert_eq!(run(&place, "stream add air --topics other").code, Some(12));
    for number in 0..8 {
        publish(&api, &format!("air/{number}"), &number.to_string());
    }

    let (first, position) = read(&place, "-n 3");
    assert_eq!(first, "012");
    for (flags, payloads) in [
        (&*format!("--from {position}"), "34567"),
        ("--from 1h --topics air/6 air/1", "16"),
        ("--last 3", "567"),
        ("--last 2 --topics air/0", "0"),
        ("--from end", ""),
        ("--dead-letters", ""),
    ] {
        assert_eq!(read(&place, flags).0, payloads, "{flags}");
    }
    let page = api.get(&format!("/streams/air/records?from={position}&limit=4"));
    assert!(
        page["records"][3]["payload"] == "6" && page["has_more"] == true,
        "{page}"
    );
    api.ask("GET /streams/air/records?from=soon").problem(422, "no place");
    api.ask("GET /streams/water/records").problem(404, "no stream");
    let unknown = run(&place, "stream read air --dead-letters --consumer bills");
    assert!(
        unknown.code != Some(0) && unknown.stderr.contains("no consumer"),
        "{unknown:?}"
    );
    assert_eq!(object(&place, "consumer add air bills")["skipped"], 0);
    assert_eq!(read(&place, "--dead-letters --consumer bills").0, "");

    publish(&api, "air/8", "\u{1b}[2J\n");
    let line = run(&place, "stream read air --last 1").ok().stdout;
    assert!(line.ends_with("  air/8  \\u{1b}[2J\\n\n"), "{line}");
    until("the records are counted", || {
        run(&place, "stream remove air").stderr.contains("with 9 records")
    });
    run(&place, "stream remove air --yes").ok();
    assert_eq!(object(&place, "stream list"), json!([]));
}

#[test]
fn a_repeat_is_counted_and_not_recorded_also_after_a_restart() {
    let place = Place::new();
    let broker = place.start();
    let api = Api::of(&place);
    for (flags, advice) in [
        ("--unique-by seq", "`/seq`"),
        ("--unique-within 1h", "needs `unique_by`"),
    ] {
        let refused = run(&place, &format!("stream add air --topics air/# {flags}"));
        assert!(refused.stderr.contains(advice), "{refused:?}");
    }
    assert_eq!(
        object(&place, "stream add air --topics air/# --unique-by /seq")["unique_within"],
        "10m"
    );
    assert_eq!(
        object(&place, "stream change air --unique-within 1h")["unique_by"],
        "/seq"
    );
    let publish_both = || [r#"{"seq":1}"#, "on"].map(|payload| publish(&api, "air/1", payload));
    publish_both();
    drop(broker);
    let _broker = place.start();
    publish_both();
    assert_eq!(read(&place, "").0, r#"{"seq":1}onon"#);
    let listed = first_of(&place, "stream list");
    assert!(listed["repeats"] == 1 && listed["keyless_repeats"] == 1, "{listed}");
    assert_eq!(
        object(&place, "stream change air --unique-by none")["unique_by"],
        Value::Null
    );
}

#[test]
fn the_status_names_a_stream_that_refuses_and_stays_healthy() {
    let place = Place::new();
    let _broker = place.start();
    run(
        &place,
        "stream add air --topics air/# --max-bytes 1KiB --when-full refuse",
    )
    .ok();
    let status = || run(&place, "status").ok().stdout;
    assert!(!status().contains("stream air"));
    publish(&Api::of(&place), "air/1", &"x".repeat(2000));
    crate::fleet::until("a line about the stream", || {
        status().contains("stream air of localhost: it is full and refuses")
    });
}

#[test]
fn a_tail_skips_nothing_when_its_broker_is_restarted() {
    let place = Place::new();
    let broker = place.start();
    let api = Api::of(&place);
    run(&place, "stream add air --topics air/#").ok();
    publish(&api, "air/0", "earlier");
    let mut tail = place.command(&["stream", "tail", "air", "--json", "-n", "2"]);
    let mut tail = tail.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(tail.stderr.take().unwrap()).lines();
    let mut lines = BufReader::new(tail.stdout.take().unwrap()).lines();
    assert!(notes.next().unwrap().unwrap().contains("following"));
    publish(&api, "air/1", "before");
    assert_eq!(payload(&lines.next().unwrap().unwrap()), "before");
    drop(broker);
    let _broker = place.start();
    publish(&api, "air/2", "after");
    assert_eq!(payload(&lines.next().unwrap().unwrap()), "after");
    assert!(tail.wait().unwrap().success());
}

#[test]
fn the_lag_of_a_consumer_is_listed_and_measured_until_it_is_removed() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let lags = || {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", &format!("http://{}:5280/metrics", place.ip)]);
        let page = ended(curl.output().unwrap()).ok().stdout;
        let lines = page
            .lines()
            .filter(|line| line.starts_with("heronry_consumer_lag_records"));
        lines.map(str::to_owned).collect::<String>()
    };
    run(&place, "stream add air --topics air/#").ok();
    run(&place, "consumer add air bills --ordered --tries-max 3 --account ann").ok();
    (0..3).for_each(|number| publish(&api, &format!("air/{number}"), "1"));

    run(&place, "consumer change air bills --ack-timeout 90s").ok();
    let changed = first_of(&place, "consumer list");
    let seen = ["ordered", "tries_max", "account", "ack_timeout", "lag"].map(|key| &changed[key]);
    assert_eq!(json!(seen), json!([true, 3, "ann@localhost", "90s", 3]));
    until("the lag is shown", || {
        let shown = run(&place, "stream show air").ok().stdout;
        shown.contains("air     bills     0        0               3")
    });
    let labels = r#"domain="localhost",stream="air",consumer="bills",kind="queue""#;
    let line = format!("heronry_consumer_lag_records{{{labels}}} 3");
    until(&line, || lags() == line);

    let second = &api.get("/streams/air/records")["records"][1];
    for (to, lag) in [("end", 0), (second["id"].as_str().unwrap(), 2), ("1h", 3)] {
        run(&place, &format!("consumer seek air bills {to}")).ok();
        assert_eq!(first_of(&place, "consumer list")["lag"], lag, "{to}");
    }
    run(&place, "consumer remove air bills").ok();
    assert_eq!(lags(), "");
    let audit = run(&place, "audit --domain localhost").ok().stdout;
    assert_eq!(audit.matches("-consumer  localhost air/bills").count(), 6, "{audit}");
}

#[test]
fn a_tenant_gets_neither_the_trust_nor_the_secrets_of_a_sink_nor_another_domain() {
    // The streams stay empty, so no sink sends anything.
    let place = Place::new();
    let target = TcpListener::bind((place.ip, 0)).unwrap();
    let url = format!("http://{}/in", target.local_addr().unwrap());
    let _broker = place.start();
    let api = Api::of(&place);
    api.send("PUT /domains/acme.example", json!({})).json(200);
    let key = |role| api.with_key(json!({"name": role, "role": role, "domain": "acme.example"}));
    let (tenant, operator) = (key("administrator"), key("operator"));
    let air = json!({"name": "air", "topics": ["air/#"]});
    operator
        .send("POST /streams", air.clone())
        .problem(403, "administrator");
    assert_eq!(tenant.send("POST /streams", air).json(201)["domain"], "acme.example");
    operator
        .send("POST /streams/air/consumers", json!({"name": "bills"}))
        .json(201);
    run(&place, "stream add own --topics #").ok();
    assert_eq!(tenant.all("/streams", "name"), ["air"]);
    for path in ["streams", "streams/own/records", "consumers", "sinks"] {
        tenant
            .ask(&format!("GET /{path}?domain=localhost"))
            .problem(403, "acme.example only");
    }
    let with_key = |line: &str| {
        let mut command = place.command(&line.split(' ').collect::<Vec<_>>());
        ended(command.env("HERONRY_ADMIN_TOKEN", &operator.key).output().unwrap()).code
    };
    let lines = [
        "stream show air",
        "stream remove air",
        "stream read own --domain localhost",
    ];
    assert_eq!(lines.map(with_key), [Some(0), Some(11), Some(11)]);

    let add =
        format!("sink add hook --domain acme.example --stream air --to {url} --password hunter2 --column t:float=/t");
    assert_eq!(object(&place, &add)["trusted"], true);
    let test = "sink test hook --domain acme.example --topic air/1 --payload";
    assert!(
        run(&place, &format!("{test} {{\"t\":21.5}}"))
            .stdout
            .contains("t       21.5")
    );
    assert!(
        run(&place, &format!("{test} warm"))
            .stderr
            .contains("would be a dead letter")
    );
    for (password, words) in [
        (json!({"value": "***"}), "give that again"),
        (json!({"env": "HOME"}), "only an administrator of the cluster"),
        (json!({"value": "mine"}), "gateway.callbacks.allow"),
    ] {
        let settings = json!({"password": password});
        tenant.send("PATCH /sinks/hook", settings.clone()).problem(422, words);
        tenant
            .send("POST /sinks/hook/test", json!({"settings": settings}))
            .problem(422, words);
    }
    for text in [tenant.ask("GET /sinks").text, api.ask("GET /audit").text] {
        assert!(text.contains(&url) && !text.contains("hunter2"), "{text}");
    }
    tenant.ask("DELETE /streams/air").problem(409, "has the sink");
    tenant.ask("DELETE /sinks/hook").json(204);
}

#[test]
fn the_file_of_the_manual_is_applied_once_and_records_are_pruned_only_by_name() {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operate/apply.md")).unwrap();
    let file = page.split("```toml\n").nth(2).unwrap().split_once("```").unwrap().0;
    let place = Place::new();
    let database = TcpListener::bind((place.ip, 0)).unwrap();
    let file = file.replace("db.example.org", &database.local_addr().unwrap().to_string());
    let file = file.replace("/run/secrets", &place.directory.path().to_string_lossy());
    let apply = |text: &str, flags: &str| {
        fs::write(place.directory.path().join("file"), text).unwrap();
        run(&place, format!("apply file {flags}").trim_end())
    };
    apply(&file, "--check").ok();
    let _broker = place.start();

    let diff = apply(&file, "--diff").stdout;
    assert!(
        diff.contains("add consumer readings/billing of localhost\n  + stream = \"readings\"\n"),
        "{diff}"
    );
    assert_eq!(apply(&file, "").ok().stdout, diff.replace("would be made", "made"));
    assert_eq!(apply(&file, "--prune").ok().stdout, "nothing to change\n");

    publish(&Api::of(&place), "devices/1", "{}");
    let bare = "[[domain]]\nname = 'localhost'";
    assert!(
        apply(bare, "--prune")
            .stderr
            .contains("--allow-removal localhost/readings")
    );
    assert_eq!(first_of(&place, "sink list")["lag"], 1);
    let pruned = apply(bare, "--prune --allow-removal localhost/readings").ok().stdout;
    assert!(pruned.ends_with("2 changes made\n"), "{pruned}");
}

#[test]
fn below_their_feature_level_streams_are_refused_and_other_files_are_applied() {
    let mut place = Place::new();
    place.through = ["env", "NEXT_HERONRY_FEATURE_LEVEL=13"].map(str::to_owned).into();
    let _broker = place.start();
    let refused = run(&place, "stream add air --topics air/#");
    assert!(refused.stderr.contains("needs feature level 14"), "{refused:?}");
    let file = "[[domain]]\nname = 'localhost'";
    Api::of(&place)
        .upload("POST /apply?prune=true", "application/toml", file)
        .json(200);
}
