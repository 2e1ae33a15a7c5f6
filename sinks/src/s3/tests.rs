//! The S3 target against moto, the server of the uploads' tests.

use std::{
    io::Read as _,
    net::SocketAddr,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use flate2::read::GzDecoder;
use futures::future::BoxFuture;
use heronry_mqtt::Publish;
use serde_json::{Value, json};

use super::HOUR_MICROS;
use crate::{
    Batch, Cluster, Context, Position, Problem, Record, RecordId, Settings, check, open,
    servers::{self, Server},
    testing::{Memory, access, context, record, settings},
    verdict::suite::{self, Mode, Stand},
};

struct Store {
    _server: Server,
    address: SocketAddr,
    key: String,
    secret: String,
}

/// The cluster of a runner that dies at one of its steps: before or after it saves a note.
struct Mortal {
    memory: Arc<Memory>,
    steps_left: AtomicUsize,
}

impl Store {
    fn start() -> Self {
        let (address, folder) = (servers::address(), "node/tests/interop/web");
        let (requirements, script) = (
            format!("{folder}/s3-requirements.txt"),
            format!("{folder}/s3_server.py"),
        );
        let (host, port) = (address.ip().to_string(), address.port().to_string());
        let mut server = Server::python(&requirements, &script, &[&host, &port]);
        let line = server.line();
        let (key, secret) = line.split_once(' ').unwrap();
        Self {
            _server: server,
            address,
            key: key.to_owned(),
            secret: secret.to_owned(),
        }
    }

    fn sink(&self, to: &str, cluster: &Arc<Memory>) -> Context {
        let json = json!({"to": to, "endpoint": format!("http://{}", self.address), "object_size": "70B",
            "access_key": {"value": self.key}, "secret_key": {"value": self.secret},
            "columns": [{"name": "n", "from": "payload", "type": "integer"}]});
        context(settings(json), cluster)
    }

    fn get(&self, path: &str) -> Vec<u8> {
        let mut curl = Command::new("curl");
        curl.args(["-sSf", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--user"]);
        let url = format!("http://{}/bucket{}", self.address, path.replace('=', "%3D"));
        curl.args([format!("{}:{}", self.key, self.secret), url]);
        curl.output().unwrap().stdout
    }

    /// The folder and the number of each line below a prefix, sorted.
    fn lines(&self, prefix: &str) -> Vec<(String, u64)> {
        let (listing, mut lines) = (String::from_utf8(self.get("")).unwrap(), Vec::new());
        for rest in listing.split(&format!("<Key>{prefix}/")).skip(1) {
            let (name, mut text) = (rest.split_once('<').unwrap().0, String::new());
            let object = self.get(&format!("/{prefix}/{name}"));
            GzDecoder::new(&object[..]).read_to_string(&mut text).unwrap();
            let number = |line: &str| line.parse::<Value>().unwrap()["n"].as_u64().unwrap();
            let folder = name.rsplit_once('/').unwrap().0;
            lines.extend(text.lines().map(|line| (folder.to_owned(), number(line))));
        }
        lines.sort();
        lines
    }
}

impl Mortal {
    fn step(&self) -> Result<(), Problem> {
        match self.steps_left.fetch_sub(1, Ordering::Relaxed) {
            0 => Err(Problem("dead".to_owned())),
            _ => Ok(()),
        }
    }
}

impl Cluster for Mortal {
    fn save_note(&self, note: String) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async {
            self.step()?;
            self.memory.save_note(note).await?;
            self.step()
        })
    }

    fn publish(&self, _: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>> {
        unreachable!()
    }
}

/// Six records, half an hour apart, in two parts in turn. The fourth does not fit.
fn stream() -> Vec<Record> {
    let one = |(n, payload): (u64, &str)| Record {
        id: RecordId {
            at: n * HOUR_MICROS / 2 + 1,
            part: (n % 2) as u32,
        },
        ..record(0, "t", payload)
    };
    (0..).zip(["0", "1", "2", "three", "4", "5"]).map(one).collect()
}

/// Writes the records behind a position one by one, and moves it as a runner does. It returns the dead letters.
async fn run(sink: Context, records: &[Record], position: &mut Position) -> Result<Vec<RecordId>, Problem> {
    let (mut target, mut read, mut rejected) = (open(sink).await?, position.clone(), Vec::new());
    let start = position.clone();
    for record in records.iter().filter(|record| !record.id.is_behind(&start)) {
        read.insert(record.id.part, record.id.at);
        let (records, through) = (vec![record.clone()], read.clone());
        let written = target
            .write(&Batch {
                records,
                through,
                ..Batch::default()
            })
            .await?;
        position.extend(written.through);
        rejected.extend(written.rejected.iter().map(|rejected| rejected.id));
    }
    Ok(rejected)
}

async fn each_record_is_in_one_object_whenever_the_runner_dies(store: &Store) {
    let expected = [0, 1, 2, 4, 5].map(|n| (format!("date=1970-01-01/hour={:02}", n / 2), n));
    for steps in 0..8 {
        let (memory, to) = (Arc::<Memory>::default(), format!("s3://bucket/{steps}"));
        let mut position = Position::from([(0, 0), (1, 0)]);
        let mut first = store.sink(&to, &memory);
        first.cluster = Arc::new(Mortal {
            memory: Arc::clone(&memory),
            steps_left: steps.into(),
        });
        assert_eq!(run(first, &stream(), &mut position).await.unwrap_err().0, "dead");

        // The cluster has not heard how far one part was. The next runner reads in another order, and writes at once.
        position.insert(1, 0);
        let mut records = stream();
        records.sort_by_key(|record| record.id.part);
        let rejected = loop {
            let mut next = store.sink(&to, &memory);
            next.settings.object_wait = Some(crate::Span(std::time::Duration::ZERO));
            match run(next, &records, &mut position).await {
                Ok(rejected) if records.iter().all(|record| record.id.is_behind(&position)) => break rejected,
                Ok(_) => {}
                Err(problem) => assert!(problem.0.starts_with("an interrupted upload"), "{problem}"),
            }
        };
        assert!(rejected.iter().all(|id| *id == stream()[3].id));
        assert_eq!(store.lines(&steps.to_string()), expected, "dead after {steps} steps");
    }
}

async fn a_list_has_a_line_for_each_element(store: &Store) {
    let mut sink = store.sink("s3://bucket/list", &Arc::default());
    (sink.settings.each, sink.settings.columns[0].from) = (Some(crate::Source::Payload), "each".parse().unwrap());
    sink.settings.object_wait = Some(crate::Span(std::time::Duration::ZERO));
    let records = [record(1, "t", "[1,2]"), record(2, "t", "[3,true]")];
    assert_eq!(
        run(sink, &records, &mut Position::new()).await.unwrap(),
        [records[1].id]
    );
    assert_eq!(Vec::from_iter(store.lines("list").iter().map(|it| it.1)), [1, 2]);
}

async fn records_wait_for_their_time(store: &Store) {
    let mut target = open(store.sink("s3://bucket/waits", &Arc::default())).await.unwrap();
    assert_eq!(target.due(), None);
    let written = target.write(&crate::testing::batch([record(1, "t", "1")])).await;
    assert!(written.unwrap().through.is_empty() && target.due().is_some());
    assert_eq!(store.lines("waits"), []);
}

async fn a_wrong_bucket_or_key_is_named_at_once(store: &Store) {
    let mut wrong_key = store.sink("s3://bucket", &Arc::default());
    wrong_key.settings.secret_key = Some(crate::Secret::Value("wrong".to_owned()));
    let mut tenant = store.sink("s3://bucket", &Arc::default());
    tenant.access = access(false);
    for (sink, words) in [
        (store.sink("s3://other", &Arc::default()), "S3 answers NoSuchBucket"),
        (wrong_key, "S3 answers SignatureDoesNotMatch"),
        (tenant, "gateway.callbacks.allow"),
    ] {
        let problem = open(sink).await.err().unwrap();
        assert!(problem.0.contains(words), "{problem}");
    }
}

impl Stand for Store {
    async fn behave(&mut self, mode: Mode) -> Settings {
        let mut settings = self.sink("s3://bucket/suite", &Arc::default()).settings;
        settings.object_wait = Some(crate::Span(std::time::Duration::from_millis(10)));
        match mode {
            Mode::RefusesBad => {}
            Mode::RefusesAll => settings.secret_key = Some(crate::Secret::Value("wrong".to_owned())),
            Mode::Unavailable => "s3://gone".clone_into(&mut settings.to),
        }
        settings
    }

    async fn taken(&mut self) -> Vec<u64> {
        self.lines("suite").into_iter().map(|(_, number)| number).collect()
    }
}

/// One server for all, since it takes seconds to start.
#[tokio::test]
async fn real_s3_server_has_each_record_once() {
    let store = Store::start();
    a_wrong_bucket_or_key_is_named_at_once(&store).await;
    records_wait_for_their_time(&store).await;
    a_list_has_a_line_for_each_element(&store).await;
    each_record_is_in_one_object_whenever_the_runner_dies(&store).await;
    suite::run(store).await;
}

/// The store lets the key only put, demands a checksum as with Object Lock, and takes two time-outs for an object.
#[tokio::test]
async fn a_repeated_upload_outlasts_the_timeout_has_a_checksum_and_overwrites_nothing() {
    use axum::http::{HeaderMap, Method, StatusCode};

    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let answer = async |method: Method, headers: HeaderMap, _: bytes::Bytes| match method {
        Method::PUT if !headers.contains_key("x-amz-checksum-sha256") => (StatusCode::BAD_REQUEST, "Content-MD5"),
        Method::PUT if headers.contains_key("if-none-match") => {
            tokio::time::sleep(TIMEOUT * 2).await;
            (StatusCode::PRECONDITION_FAILED, "")
        }
        _ => (StatusCode::FORBIDDEN, "<Code>AccessDenied</Code>"),
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let json = json!({"to": "s3://bucket", "endpoint": format!("http://{}", listener.local_addr().unwrap()),
        "access_key": {"value": "key"}, "secret_key": {"value": "secret"}, "timeout": crate::Span(TIMEOUT)});
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let bucket = super::Bucket::open(context(settings(json), &Arc::default()))
        .await
        .unwrap();
    bucket.put("object", vec![0; 1 << 20], true).await.unwrap();
}

#[tokio::test]
async fn wrong_settings_are_refused_in_a_sentence() {
    for (wrong, is_trusted, words) in [
        (json!({"to": "s3://bucket"}), false, "needs its own `access_key`"),
        (json!({"to": "s3://host:9000/bucket"}), true, "`endpoint` names a store"),
        (json!({"to": "s3://bucket/../other"}), true, "write s3://BUCKET"),
        (
            json!({"to": "s3://bucket", "region": "a.example/"}),
            true,
            "`region` is a name",
        ),
        (
            json!({"to": "s3://bucket", "endpoint": "minio:9000"}),
            true,
            "`endpoint` is a URL",
        ),
    ] {
        let sentence = check(&settings(wrong), &access(is_trusted)).await.unwrap_err();
        assert!(sentence.contains(words), "{sentence}");
    }
}

#[tokio::test]
async fn real_store_shows_two_writers_to_both() {
    let store = Store::start();
    crate::testing::two_writers_are_reported(|cluster| store.sink("s3://bucket/iot", cluster)).await;
}

#[tokio::test]
async fn real_store_has_a_relayed_record_in_the_folder_of_its_time_at_the_site() {
    let store = Store::start();
    let mut sink = store.sink("s3://bucket/late", &Arc::default());
    sink.settings.object_size = serde_json::from_value(json!("1B")).unwrap();
    let late = Record {
        origin_at: Some(HOUR_MICROS),
        ..record(5 * HOUR_MICROS, "t", "1")
    };
    let batch = crate::testing::batch([late]);
    open(sink).await.unwrap().write(&batch).await.unwrap();
    assert_eq!(store.lines("late"), [("date=1970-01-01/hour=01".to_owned(), 1)]);
}
