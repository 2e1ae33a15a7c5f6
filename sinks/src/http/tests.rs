//! The HTTP target against a receiver in the test, and against InfluxDB.

use std::{
    process::{Command, Stdio},
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse as _, Response},
};
use serde_json::{Value, json};

use crate::{
    Batch, Position, Record, RecordId, Settings, Target, check, open,
    servers::{self, Server},
    testing::{Memory, access, batch, context, record, settings, settle},
    verdict::suite::{self, BAD, Mode, Stand},
};

type Answer = Box<dyn FnMut(&str) -> Response + Send>;

/// A web server that keeps the requests that it takes.
struct Receiver {
    url: String,
    answer: Arc<Mutex<Answer>>,
    taken: Arc<Mutex<Vec<(HeaderMap, String)>>>,
    cluster: Arc<Memory>,
}

impl Receiver {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let receiver = Self {
            url: format!("http://{}/in", listener.local_addr().unwrap()),
            answer: Arc::new(Mutex::new(Box::new(|_| status(200)))),
            taken: Arc::default(),
            cluster: Arc::default(),
        };
        let (answer, taken) = (Arc::clone(&receiver.answer), Arc::clone(&receiver.taken));
        let router = Router::new().fallback(move |headers: HeaderMap, body: String| {
            let response = (answer.lock().unwrap())(&body);
            if response.status().is_success() {
                taken.lock().unwrap().push((headers, body));
            }
            std::future::ready(response)
        });
        tokio::spawn(axum::serve(listener, router).into_future());
        receiver
    }

    fn answers(&self, answer: impl FnMut(&str) -> Response + Send + 'static) {
        *self.answer.lock().unwrap() = Box::new(answer);
    }

    async fn open(&self, mut more: Value) -> Box<dyn Target> {
        more["to"] = self.url.as_str().into();
        let mut context = context(settings(more), &self.cluster);
        let last = self.cluster.passed.lock().unwrap().last().map(|record| record.id);
        context.position.extend(last.map(|id| (id.part, id.at)));
        open(context).await.unwrap()
    }

    /// A sink that sends bare payloads.
    async fn open_bare(&self) -> Box<dyn Target> {
        let bare = json!({"template": "{{payload}}", "content_type": "text/plain"});
        self.open(bare).await
    }

    fn lines(&self) -> String {
        let taken = self.taken.lock().unwrap();
        let lines: Vec<_> = taken.iter().flat_map(|(_, body)| body.lines()).collect();
        lines.join(" ")
    }
}

fn status(code: u16) -> Response {
    (StatusCode::from_u16(code).unwrap(), "as\nsaid").into_response()
}

/// A record for each word, from the time 1 on.
fn words(text: &str) -> Batch {
    batch((1..).zip(text.split(' ')).map(|(at, word)| record(at, "t", word)))
}

#[tokio::test]
async fn a_batch_is_one_request_with_ids_and_secrets() {
    let receiver = Receiver::start().await;
    let secrets = json!({"password": {"value": "token"}, "headers": {"X-Key": {"value": "key"}}});
    let written = receiver.open(secrets).await.write(&words("1 on")).await.unwrap();
    assert_eq!(written.through, Position::from([(0, 2)]));

    let (headers, body) = receiver.taken.lock().unwrap().remove(0);
    let sent = ["content-type", "authorization", "x-key"].map(|name| headers[name].to_str().unwrap());
    assert_eq!(sent, ["application/x-ndjson", "Bearer token", "key"]);
    let lines: Vec<Value> = body.lines().map(|line| line.parse().unwrap()).collect();
    let second = json!({"id": "0000000000000002-0000", "time": "1970-01-01T00:00:00.000002Z", "topic": "t",
        "publisher": "fleet@localhost/c1", "payload": "on"});
    assert_eq!((lines.len(), &lines[1]), (2, &second));
}

#[tokio::test]
async fn the_content_type_decides_how_records_are_joined() {
    for (content_type, records, bodies) in [
        ("application/json", 2, "[1,2] [3]"),
        ("application/json", 1, "1 2 3"),
        ("application/x-www-form-urlencoded", 1, "1 2 3"),
    ] {
        let receiver = Receiver::start().await;
        let more = json!({"template": "{{payload}}", "content_type": content_type, "batch_records": records});
        receiver.open(more).await.write(&words("1 2 3")).await.unwrap();
        assert_eq!(receiver.lines(), bodies);
    }
}

#[tokio::test]
async fn a_refused_record_is_found_and_the_others_keep_their_order() {
    for code in [400, 413, 422] {
        let receiver = Receiver::start().await;
        receiver.answers(move |body| status(if body.contains("bad") { code } else { 204 }));
        let written = receiver.open_bare().await.write(&words("bad a b bad c d bad")).await;
        let written = written.unwrap();
        assert_eq!(receiver.lines(), "a b c d");
        let times: Vec<_> = written.rejected.iter().map(|rejected| rejected.id.at).collect();
        assert_eq!((times, written.through[&0]), (vec![1, 4, 7], 7));
        assert!(written.rejected[0].reason.ends_with(": as said"));
    }
}

#[tokio::test]
async fn a_lone_record_is_rejected_only_while_the_target_takes_another() {
    let receiver = Receiver::start().await;
    receiver.answers(|body| status(if body.contains("bad") { 400 } else { 204 }));
    let mut target = receiver.open_bare().await;
    target.write(&words("a")).await.unwrap();
    assert_eq!(target.write(&words("bad")).await.unwrap().rejected.len(), 1);
    let mut target = receiver.open_bare().await;
    assert_eq!(target.write(&words("bad bad")).await.unwrap().rejected.len(), 2);

    receiver.answers(|_| status(400));
    let problem = settle(&mut *target, &words("b")).await.unwrap_err();
    assert_eq!(
        problem.0,
        "the target takes no record from 0000000000000001-0000 on: the target answers 400 Bad Request: as said"
    );
}

#[tokio::test]
async fn a_target_that_refuses_everything_gets_few_requests_and_makes_no_dead_letters() {
    let (receiver, mut requests) = (Receiver::start().await, 0);
    receiver.answers(move |_| {
        requests += 1;
        status(if requests < 64 { 400 } else { 500 })
    });
    let problem = receiver.open_bare().await.write(&words(&"a ".repeat(999))).await;
    assert!(problem.unwrap_err().0.starts_with("the target takes no record"));
}

#[tokio::test]
async fn many_bad_records_do_not_block_a_good_one() {
    let receiver = Receiver::start().await;
    receiver.answers(|body| status(if body.contains("bad") { 400 } else { 204 }));
    let written = receiver
        .open_bare()
        .await
        .write(&words(&("bad ".repeat(40) + "a")))
        .await;
    assert_eq!(written.unwrap().rejected.len(), 40);
}

#[tokio::test]
async fn a_backlog_of_more_than_a_batch_of_bad_records_is_passed() {
    let receiver = Receiver::start().await;
    receiver.answers(|body| status(if body.contains("bad") { 400 } else { 204 }));
    *receiver.cluster.newest.lock().unwrap() = vec![record(900, "t", "bad"), record(899, "t", "a")];
    let written = receiver.open_bare().await.write(&words(&["bad"; 40].join(" "))).await;
    assert_eq!(written.unwrap().rejected.len(), 40);
}

#[tokio::test]
async fn a_backlog_that_is_too_much_for_one_request_goes_in_pieces() {
    let (receiver, records) = (Receiver::start().await, words(&["a"; 500].join(" ")).records);
    receiver.answers(|body| status(if body.lines().count() > 50 { 504 } else { 204 }));
    let mut position = 0;
    // The whole fails, then a doubled request, and then they stay below that.
    for _ in 0..3 {
        let written = receiver
            .open_bare()
            .await
            .write(&batch(records[position..].to_vec()))
            .await;
        position = written.map_or(position, |it| it.through[&0] as usize);
        *receiver.cluster.has_failed.lock().unwrap() = true;
    }
    assert_eq!((position, receiver.lines().split(' ').count()), (500, 500));
}

#[tokio::test]
async fn other_answers_are_the_sinks_problem() {
    let receiver = Receiver::start().await;
    for (code, end) in [
        (307, "give the final URL"),
        (401, "check the user, the password and the headers"),
        (404, "404 Not Found: as said"),
        (503, "503 Service Unavailable: as said"),
    ] {
        let location = [("location", receiver.url.clone())];
        receiver.answers(move |_| (location.clone(), status(code)).into_response());
        let problem = receiver.open_bare().await.write(&words("a b")).await.unwrap_err();
        assert!(problem.0.ends_with(end), "{problem}");
    }
}

#[tokio::test]
async fn a_rate_limit_keeps_what_has_arrived_and_is_obeyed_by_the_next_runner() {
    let receiver = Receiver::start().await;
    receiver.answers(|body| match body.contains("late") {
        true => ([("retry-after", "900")], status(429)).into_response(),
        false => status(200),
    });
    let mut target = receiver.open(json!({"batch_records": 1})).await;
    assert_eq!(target.write(&words("a b late c")).await.unwrap().through[&0], 2);
    let problem = target.broken().await;
    assert!(problem.0.ends_with("asks for a pause of 900s"), "{problem}");
    assert_eq!(target.write(&words("d")).await, Err(problem.clone()));

    let mut next = context(settings(json!({"to": receiver.url})), &receiver.cluster);
    assert_eq!(open(next.clone()).await.err(), Some(problem));
    next.version += 1;
    assert!(open(next).await.is_ok());
}

#[tokio::test]
async fn a_pause_that_was_noted_under_a_wrong_clock_holds_no_sink() {
    let receiver = Receiver::start().await;
    let mut next = context(settings(json!({"to": receiver.url})), &receiver.cluster);
    for (seconds, opens) in [(900, false), (365 * 86_400, true)] {
        let until = std::time::SystemTime::now() + std::time::Duration::from_secs(seconds);
        next.note = json!({"version": next.version, "pause": [until, "a pause"]}).to_string();
        assert_eq!(open(next.clone()).await.is_ok(), opens);
    }
}

#[tokio::test]
async fn a_tenant_does_not_reach_a_closed_address() {
    let receiver = Receiver::start().await;
    let mut tenant = context(settings(json!({"to": receiver.url})), &receiver.cluster);
    tenant.access = access(false);
    assert!(open(tenant).await.err().unwrap().0.contains("gateway.callbacks.allow"));
}

#[tokio::test]
async fn wrong_settings_are_refused_in_a_sentence() {
    for (mut wrong, words) in [
        (json!({"headers": {"X": {"value": "a\r\nb: c"}}}), "has a line end"),
        (json!({"headers": {"Host": {"value": "a"}}}), "cannot be set"),
        (json!({"format": "influx", "tags": ["x"]}), "is no column"),
        (json!({"format": "influx"}), "take `precision` out"),
        (
            json!({"template": "{{id}}", "content_type": "text/html"}),
            "cannot be escaped",
        ),
        (json!({"batch_records": 0}), "at least 1"),
    ] {
        wrong["to"] = "http://127.0.0.1/write?precision=s".into();
        let sentence = check(&settings(wrong), &access(true)).await.unwrap_err();
        assert!(sentence.contains(words), "{sentence}");
    }
}

#[tokio::test]
async fn a_reading_does_not_replace_one_that_an_earlier_connection_has_written() {
    let receiver = Receiver::start().await;
    let settings = json!({"format": "influx", "columns": ["site=topic.1", "t=/t", "time=/at"]});
    for (at, topic) in [(1, "site/a"), (2, "site/b")] {
        let reading = record(at, topic, r#"{"t":21,"at":1798372800}"#);
        let mut target = receiver.open(settings.clone()).await;
        target.write(&batch([reading.clone()])).await.unwrap();
        receiver.cluster.passed.lock().unwrap().push(reading);
    }
    let taken = receiver.taken.lock().unwrap();
    assert_eq!(taken[0].1, "heronry_records,site=site t=21 1798372800000000000\n");
    assert!(taken[1].1.starts_with("heronry_records,site=site t=21 1798372800000"));
    assert_ne!(taken[1].1, taken[0].1);
}

#[tokio::test]
async fn a_reading_far_behind_its_twin_keeps_its_point_or_is_warned_of() {
    let receiver = Receiver::start().await;
    let settings = json!({"format": "influx", "columns": ["site=topic.1", "t=/t", "time=/at"]});
    let reading = |n: u64, topic: &str, second: u64| {
        let payload = json!({"t": 21, "at": 1_798_372_800 + second});
        record((1_798_372_800 + n) * 1_000_000, topic, payload.to_string())
    };
    let earlier = Vec::from_iter((0..2500).map(|n| reading(n, "site/a", n)));
    let mut first = receiver.open(settings.clone()).await;
    first.write(&batch(earlier.clone())).await.unwrap();
    *receiver.cluster.passed.lock().unwrap() = earlier;
    let after_restart = async |twin: Record| {
        let mut target = receiver.open(settings.clone()).await;
        target.write(&batch([twin])).await.unwrap();
        (receiver.taken.lock().unwrap().pop().unwrap().1, target.warning())
    };

    let (point, warning) = after_restart(reading(2500, "site/b", 0)).await;
    assert!(point.contains(" 1798372800000") && !point.contains(" 1798372800000000000"));
    assert_eq!(warning, None);
    assert_eq!(after_restart(reading(2500, "site/b", 0)).await, (point, None));

    // The stream deletes the first reading.
    receiver.cluster.passed.lock().unwrap().remove(0);
    let warning = after_restart(reading(2500, "site/b", 0)).await.1.unwrap();
    assert!(warning.contains("record 1798375300000000-0000"), "{warning}");
    assert_eq!(after_restart(reading(2500, "site/b", 2500)).await.1, None);
}

#[tokio::test]
async fn real_influxdb_gets_each_point_once_and_refuses_a_conflicting_one() {
    servers::install("influxdb");
    let (directory, address) = (tempfile::tempdir().unwrap(), servers::address());
    let mut command = Command::new("influxd");
    command.args(["run", "-config", "/dev/null"]).stderr(Stdio::null());
    command.envs(
        ["META_DIR", "DATA_DIR", "DATA_WAL_DIR"].map(|key| (format!("INFLUXDB_{key}"), directory.path().join(key))),
    );
    command.env("INFLUXDB_REPORTING_DISABLED", "true");
    command.env("INFLUXDB_BIND_ADDRESS", servers::address().to_string());
    command.env("INFLUXDB_HTTP_BIND_ADDRESS", address.to_string());
    let _server = Server::start(&mut command).listening(address);
    let query = |text: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "--data-urlencode", &format!("q={text}")]);
        let output = curl.arg(format!("http://{address}/query?db=iot&epoch=ns")).output();
        let answer: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        answer["results"][0]["series"][0]["values"].clone()
    };
    let to = format!("http://{address}/write?db=iot");
    let sink = context(
        settings(json!({"to": to, "format": "influx", "plain_fields": "typed"})),
        &Arc::default(),
    );
    let records = batch([
        record(1, "a b,c=d", r#"{"t":21,"note":"x\"\nC:\\new\ttab"}"#),
        Record {
            id: RecordId { at: 1, part: 3 },
            ..record(1, "a b,c=d", r#"{"t":21.5}"#)
        },
        record(2, "e", r#"{"t":"warm"}"#),
        record(3, "e", r#"{"t":7}"#),
    ]);

    let problem = open(sink.clone()).await.unwrap().write(&records).await.unwrap_err();
    assert!(problem.0.contains("database not found"), "{problem}");
    query("create database iot");
    let mut target = open(sink.clone()).await.unwrap();
    target.write(&batch(records.records[..1].to_vec())).await.unwrap();
    let rejected = target.write(&records).await.unwrap().rejected;
    assert!(
        rejected.len() == 1 && rejected[0].reason.contains("field type conflict"),
        "{rejected:?}"
    );
    let points = json!([
        [1000, "a b,c=d", 21, "x\"\nC:\\new\ttab"],
        [1003, "a b,c=d", 21.5, null],
        [3000, "e", 7, null]
    ]);
    assert_eq!(query("select topic, t, note from heronry_records"), points);
    assert_eq!(query("show measurements"), json!([["heronry_records"]]));

    let states = words(r#"true {"state":"ON","value":"high"} 7"#);
    assert_eq!(target.write(&states).await.unwrap().rejected, []);

    // All are older than the retention, and this connection has no witness.
    query("create retention policy hour on iot duration 1h replication 1 default");
    let written = open(sink).await.unwrap().write(&states).await.unwrap();
    assert_eq!((written.through, written.rejected.len()), (states.through, 3));
}

impl Stand for Receiver {
    async fn behave(&mut self, mode: Mode) -> Settings {
        self.answers(move |body| match mode {
            Mode::RefusesBad if !body.contains(BAD) => status(204),
            Mode::RefusesBad | Mode::RefusesAll => status(400),
            Mode::Unavailable => status(503),
        });
        settings(json!({"to": self.url, "template": "{{payload}}", "content_type": "text/plain"}))
    }

    async fn taken(&mut self) -> Vec<u64> {
        self.lines().split(' ').map(|line| line.parse().unwrap()).collect()
    }
}

#[tokio::test]
async fn it_passes_the_suite() {
    suite::run(Receiver::start().await).await;
}

#[tokio::test]
async fn a_record_is_passed_with_its_last_row_and_is_one_dead_letter() {
    let receiver = Receiver::start().await;
    let sink = json!({"each": "payload", "template": "{{each}}", "batch_records": 3});
    receiver.answers(|body| status(if body.contains('4') { 503 } else { 200 }));
    let written = receiver.open(sink.clone()).await.write(&words("[1,2] [3,4]")).await;
    assert_eq!((written.unwrap().through[&0], &*receiver.lines()), (1, "1 2 3"));

    receiver.answers(|body| status(if body.contains('0') { 400 } else { 200 }));
    let written = receiver.open(sink).await.write(&words("[0,0,5]")).await.unwrap();
    assert_eq!((written.rejected.len(), &*receiver.lines()), (1, "1 2 3 5"));
}
