//! Tests against a real PostgreSQL. A server takes a second to start, so each test has several cases.

mod rows;

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::Arc,
};

use serde_json::json;
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::{
    Column, Context, Problem, Record, Secret, Settings, Target, Trial, Value, check, open, probe,
    testing::{Memory, access, batch, context, record, settings, settle},
    try_record,
    verdict::suite::{self, BAD, Mode, Stand},
};

struct Server {
    process: Child,
    port: u16,
    client: Client,
    directory: TempDir,
}

/// A sink as its cluster keeps it.
struct Sink {
    context: Context,
    cluster: Arc<Memory>,
}

impl Server {
    /// A server with a certificate for `localhost`, at which every user but `postgres` needs a password.
    async fn start() -> Self {
        let found = Command::new("../tools/postgres.sh")
            .stderr(Stdio::inherit())
            .output()
            .unwrap();
        let programs = PathBuf::from(String::from_utf8(found.stdout).unwrap().trim());
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let is_root = directory.path().metadata().unwrap().uid() == 0;
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
        let script = |script: &str| {
            let user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"];
            let mut command = Command::new("env");
            command
                .args(&user[..if is_root { user.len() } else { 0 }])
                .args(["sh", "-ec", script]);
            command.env("BIN", &programs).current_dir(&directory);
            command.stdout(Stdio::null()).stderr(Stdio::null());
            command
        };
        let mut prepare = script(
            "$BIN/initdb --no-sync --username=postgres --encoding=UTF8 --locale=C data; cd data
             printf 'host all postgres all trust\\nhost all all all scram-sha-256\\n' >pg_hba.conf
             openssl req -new -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
                 -keyout server.key -out server.crt
             chmod 600 server.key",
        );
        assert!(prepare.status().unwrap().success(), "initdb or openssl has failed");
        for _ in 0..5 {
            let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            let serve = format!("exec $BIN/postgres -D data -h 127.0.0.1 -p {port} -k '' -F -l -c shared_buffers=16MB");
            let mut process = script(&serve).spawn().unwrap();
            let ready = directory.path().join("data/postmaster.pid");
            // It ends if another test has taken the port meanwhile.
            while process.try_wait().unwrap().is_none() {
                if fs::read_to_string(&ready).is_ok_and(|state| state.contains("ready")) {
                    let url = format!("postgres://postgres@127.0.0.1:{port}");
                    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
                    tokio::spawn(connection);
                    return Self {
                        process,
                        port,
                        client,
                        directory,
                    };
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        }
        panic!("PostgreSQL does not start");
    }

    /// The rows of statements, as `a|b c|d`.
    async fn sql(&self, statements: &str) -> String {
        let messages = self.client.simple_query(statements).await.unwrap();
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                let values: Vec<_> = (0..row.len()).map(|index| row.get(index).unwrap_or("null")).collect();
                Some(values.join("|"))
            }
            _ => None,
        });
        rows.collect::<Vec<_>>().join(" ")
    }

    fn sink(&self, table: &str, columns: &str) -> Sink {
        let settings = Settings {
            to: format!("postgres://postgres@127.0.0.1:{}/postgres", self.port),
            table: Some(table.to_owned()).filter(|table| !table.is_empty()),
            columns: columns.split_whitespace().map(|it| it.parse().unwrap()).collect(),
            ..Settings::default()
        };
        let cluster = Arc::default();
        let context = context(settings, &cluster);
        Sink { context, cluster }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let quit = format!("kill -QUIT {}", self.process.id());
        Command::new("sh").args(["-c", &quit]).status().unwrap();
        self.process.wait().unwrap();
    }
}

impl Sink {
    async fn open(&self) -> Result<Box<dyn Target>, Problem> {
        let note = self.cluster.note.lock().unwrap().clone();
        open(Context {
            note,
            ..self.context.clone()
        })
        .await
    }

    /// Writes the records of a stream that are behind the target's position, and returns the rejections.
    async fn run(&self, stream: &[Record]) -> Result<Vec<String>, Problem> {
        let mut target = self.open().await?;
        let position = target.resumed().unwrap().through;
        let records = stream.iter().filter(|record| !record.id.is_behind(&position));
        let written = settle(&mut *target, &batch(records.cloned())).await?;
        Ok(written
            .rejected
            .iter()
            .map(|it| format!("{}: {}", it.id.at, it.reason))
            .collect())
    }

    async fn problem(&self, stream: &[Record]) -> String {
        self.run(stream).await.unwrap_err().0
    }
}

/// Records from the time 1 on.
fn stream<P: AsRef<[u8]>>(payloads: impl IntoIterator<Item = P>) -> Vec<Record> {
    let records = (1..).zip(payloads);
    records
        .map(|(at, payload)| record(at, "devices/d1/air", payload))
        .collect()
}

fn numbers(last: u32) -> Vec<Record> {
    stream((1..=last).map(|number| number.to_string()))
}

#[track_caller]
fn assert_has(text: &str, piece: &str) {
    assert!(text.contains(piece), "{text}");
}

#[tokio::test]
async fn each_record_is_one_row_whatever_happens_to_runners_and_backups() {
    let server = Server::start().await;
    let mut sink = server.sink("", "");
    let rows = "select payload from heronry_records order by id";

    // The cluster never learns of these commits, and a former runner is still connected.
    let mut former = sink.open().await.unwrap();
    sink.run(&numbers(2)).await.unwrap();
    assert_has(&former.write(&batch(numbers(3))).await.unwrap_err().0, "another runner");
    drop(former);
    sink.run(&numbers(3)).await.unwrap();
    assert_eq!(server.sql(rows).await, "1 2 3");

    // The database is restored under a runner, to a time at which that runner was connected.
    let mut runner = sink.open().await.unwrap();
    server.sql("create table backup as table heronry_positions").await;
    runner.write(&batch(numbers(4).split_off(3))).await.unwrap();
    let restore = "delete from heronry_records where payload = '4'; delete from heronry_positions; \
        insert into heronry_positions table backup";
    server.sql(restore).await;
    assert_has(
        &runner.write(&batch(numbers(5).split_off(4))).await.unwrap_err().0,
        "a restore",
    );
    drop(runner);
    sink.context.position.insert(0, 4);
    sink.run(&numbers(5)).await.unwrap();
    assert_eq!(server.sql(rows).await, "1 2 3 4 5");

    // It is restored to a time before the sink.
    server.sql("drop table heronry_records, heronry_positions").await;
    sink.run(&numbers(5)).await.unwrap();
    assert_eq!(server.sql(rows).await, "1 2 3 4 5");

    // A seek fills a gap and repeats nothing, and neither does a restore of the cluster to a time before the seek.
    server.sql("delete from heronry_records where payload = '2'").await;
    sink.context.position.insert(0, 0);
    for generation in [2, 1] {
        sink.context.generation = generation;
        sink.run(&numbers(6)).await.unwrap();
        assert_eq!(server.sql(rows).await, "1 2 3 4 5 6");
    }

    // A sink is removed and added again, with a table that has no ids, one that the sink has made, and its default.
    server.sql("create table plain (n integer)").await;
    for (table, columns) in [
        ("plain", "n=payload"),
        ("made", "n:integer=payload"),
        ("public.again", ""),
    ] {
        for generation in [3, 4] {
            let mut sink = server.sink(table, columns);
            sink.context.generation = generation;
            sink.run(&numbers(generation as u32)).await.unwrap();
        }
        assert_eq!(
            server.sql(&format!("select count(*) from {table}")).await,
            "4",
            "{table}"
        );
    }
}

#[tokio::test]
async fn payloads_stay_values_and_those_that_do_not_fit_are_rejected() {
    let server = Server::start().await;
    let payloads = [
        &br#"{"t": 21.50}"#[..],
        b"'); drop table x; --",
        b"\xff",
        b"a\0",
        br#""\u0000""#,
        br#""\ud800""#,
    ];
    assert_eq!(server.sink("", "").run(&stream(payloads)).await.unwrap(), [""; 0]);
    assert_eq!(
        server.sql("select payload from heronry_records order by id").await,
        r#"{"t": 21.50} "'); drop table x; --" {"$base64": "/w=="} {"$base64": "YQA="} "\"\\u0000\"" "\"\\ud800\"""#
    );
    assert_eq!(
        server
            .sql("select * from heronry_records where payload->>'t' = '21.50'")
            .await
            .split('|')
            .nth(3),
        Some("fleet@localhost/c1")
    );

    let own =
        r#"create table "a""b" (device varchar(2), t numeric check (t < 100), at timestamptz, raw bytea, n serial)"#;
    server.sql(own).await;
    let sink = server.sink("a\"b", "device=/d t=/t at:optional=/at raw=topic.3");
    let records = stream([
        r#"{"d": "d1", "t": 0.10000000000000000001, "at": 86400}"#,
        r#"{"d": "long", "t": 1}"#,
        r#"{"d": "d1", "t": 100}"#,
        r#"{"d": "d2", "t": 2}"#,
        r#"{"d": "\u0000", "t": 2}"#,
        r#"{"d": "d1", "t": "heiß"}"#,
    ]);
    let rejected = [
        "5: column device: PostgreSQL keeps no text with a NUL",
        "2: PostgreSQL says: value too long for type character varying(2)",
        r#"3: PostgreSQL says: new row for relation "a"b" violates check constraint "a"b_t_check""#,
        r#"6: PostgreSQL says: invalid input syntax for type numeric: "heiß""#,
    ];
    assert_eq!(sink.run(&records).await.unwrap(), rejected);
    assert_eq!(
        server
            .sql(r#"select device, t, extract(epoch from at)::int, raw from "a""b" order by n"#)
            .await,
        r"d1|0.10000000000000000001|86400|\x616972 d2|2|null|\x616972"
    );
    // The runner has died before it told the cluster.
    assert_eq!(
        sink.open().await.unwrap().resumed().unwrap().rejected.len(),
        rejected.len()
    );

    let fitted = probe(sink.context.clone()).await.unwrap();
    let Trial::Written { row, .. } = try_record(&fitted, &records[0]) else {
        panic!()
    };
    assert!(matches!(row[2].1, Value::Time(_)), "{row:?}");

    server
        .sql("create domain tenths as numeric(5, 1); create table exact (n tenths, r real, v varchar(2))")
        .await;
    let sink = server.sink("exact", "n:optional=/n r:optional=/r v:optional=/v");
    let fitting = [
        r#"{"n": 21.70, "r": 21.7, "v": "a "}"#,
        r#"{"n": 1.25e1, "r": 21.70000012345678}"#,
    ];
    let others = [r#"{"n": 21.75}"#, r#"{"n": 1e-2}"#, r#"{"r": 1e39}"#, r#"{"v": "ab "}"#];
    let rejected = sink.run(&stream(fitting.into_iter().chain(others))).await.unwrap();
    assert_eq!(rejected[0], "3: column n: numeric(5,1) would round or cut the value");
    assert_eq!(
        server.sql("select * from exact order by n").await,
        "12.5|21.7|null 21.7|21.7|a "
    );

    // What the conditions have rejected outlives the runner too.
    let (mut unfit, reason) = (batch([record(7, "air", "")]), String::new());
    unfit
        .rejected
        .extend(unfit.records.pop().map(|it| crate::Rejected { id: it.id, reason }));
    sink.open().await.unwrap().write(&unfit).await.unwrap();
    assert_eq!(sink.open().await.unwrap().resumed().unwrap().rejected, unfit.rejected);

    // The sequence counts the rows that were tried.
    server
        .sql("create table many (n integer check (n % 10 <> 0), tried serial)")
        .await;
    assert_eq!(
        server.sink("many", "n=payload").run(&numbers(500)).await.unwrap().len(),
        50
    );
    assert_eq!(
        server.sql("select count(*), max(tried) < 2500 from many").await,
        "450|t"
    );
}

#[tokio::test]
async fn a_table_that_is_altered_or_locked_makes_the_sink_wait() {
    let server = Server::start().await;
    server.sql("create table t (n double precision)").await;
    let mut sink = server.sink("t", "n=payload");
    let alterations = [
        (
            "alter table t rename n to m",
            "has no column \"n\"",
            "alter table t rename m to n",
        ),
        (
            "alter table t alter n type integer",
            "the sink writes float",
            "alter table t alter n type float8",
        ),
        (
            "alter table t add m int not null default 0, alter m set default null",
            "\"m\"",
            "alter table t drop m",
        ),
        (
            "alter table t add constraint no check (false) not valid",
            "takes no record",
            "alter table t drop constraint no",
        ),
        ("alter table t rename to u", "is gone", "alter table u rename to t"),
        (
            "alter table t rename to u; create table t (n float8) partition by range (n)",
            "no partition",
            "drop table t; alter table u rename to t",
        ),
    ];
    sink.run(&numbers(1)).await.unwrap();
    for (last, (alter, sentence, undo)) in (2..).zip(alterations) {
        server.sql(alter).await;
        assert_has(&sink.problem(&numbers(last)).await, sentence);
        server.sql(undo).await;
        assert_eq!(sink.run(&numbers(last)).await.unwrap(), [""; 0]);
    }

    for (alter, sentence, undo) in [
        (
            "add constraint no check (false) not valid",
            "has been altered",
            "drop constraint no",
        ),
        ("alter n type integer", "has been altered", "alter n type float8"),
        ("alter n type numeric(5, 0)", "has been altered", "alter n type float8"),
        ("rename n to m", "does not exist", "rename m to n"),
    ] {
        let mut connected = sink.open().await.unwrap();
        server.sql(&format!("alter table t {alter}")).await;
        assert_has(
            &connected.write(&batch([record(8, "air", "21.7")])).await.unwrap_err().0,
            sentence,
        );
        drop(connected);
        server.sql(&format!("alter table t {undo}")).await;
    }

    let full = "create function full_disk() returns trigger language plpgsql as 'begin raise disk_full; end'; \
        create trigger full_disk before insert on t execute function full_disk()";
    server.sql(full).await;
    assert_has(&sink.problem(&numbers(8)).await, "disk_full");
    server.sql("drop trigger full_disk on t").await;

    server.sql("begin; lock table t").await;
    sink.context.settings.timeout = Some(crate::Span(std::time::Duration::from_millis(200)));
    sink.problem(&numbers(8)).await;
    sink.context.settings.timeout = None;
    server.sql("commit").await;
    sink.run(&numbers(8)).await.unwrap();
    assert_eq!(server.sql("select n from t order by n").await, "1 2 3 4 5 6 7 8");

    let mut idle = sink.open().await.unwrap();
    server
        .sql("select pg_terminate_backend(pid) from pg_stat_activity where application_name ~ 'heronry'")
        .await;
    assert_has(&idle.broken().await.0, "PostgreSQL");
}

#[tokio::test]
async fn logins_and_tls_work_as_with_libpq() {
    let server = Server::start().await;
    server.sql("create user iot password 'p@ss'").await;
    let (port, mut context) = (server.port, server.sink("", "").context);
    let (password, ca) = (
        server.directory.path().join("password"),
        server.directory.path().join("data/server.crt"),
    );
    context.settings.to = format!("postgres://iot@127.0.0.1:{port}/postgres");
    context.settings.password = Some(Secret::File(password.clone()));
    fs::write(&password, "wrong\n").unwrap();
    assert_has(
        &probe(context.clone()).await.unwrap_err().0,
        "password authentication failed",
    );
    fs::write(&password, "p@ss\n").unwrap();
    probe(context.clone()).await.unwrap();

    context.settings.password = None;
    for (host, query, is_taken) in [
        ("127.0.0.1", "sslmode=disable", true),
        ("127.0.0.1", "sslmode=require&channel_binding=require", true),
        ("127.0.0.1", "sslmode=verify-ca&sslrootcert=CA", true),
        ("127.0.0.1", "sslmode=verify-full&sslrootcert=CA", false),
        ("localhost", "sslmode=verify-full&sslrootcert=CA", true),
        ("localhost", "sslmode=verify-full", false),
    ] {
        let query = query.replace("CA", ca.to_str().unwrap());
        context.settings.to = format!("postgres://iot:p%40ss@{host}:{port}/postgres?{query}");
        let probed = probe(context.clone()).await;
        assert_eq!(probed.is_ok(), is_taken, "{host} {query}: {probed:?}");
    }

    context.access = access(false);
    assert_has(&probe(context).await.unwrap_err().0, "gateway.callbacks.allow");
}

#[tokio::test]
async fn mistakes_in_settings_are_refused_without_a_connection() {
    for (to, sentence) in [
        ("postgres://127.0.0.1/iot", "names a user"),
        ("postgres://iot:se@cret@127.0.0.1/iot", "%40"),
        ("postgres://iot@127.0.0.1/iot?sslmode=yes", "sslmode is"),
        ("postgres://iot@127.0.0.1/iot?colour=red", "colour"),
        (
            "postgres://iot@127.0.0.1/iot?sslrootcert=ca.pem",
            "only an administrator",
        ),
        ("postgres://iot@%2Fnowhere/iot", "Unix socket"),
        ("postgres://iot@/iot?host=/nowhere", "Unix socket"),
        ("postgres://iot@127.0.0.1/iot?hostaddr=127.0.0.2", "hostaddr"),
        ("postgres://iot@127.0.0.1/iot", "gateway.callbacks.allow"),
    ] {
        assert_has(
            &check(&settings(json!({"to": to})), &access(false)).await.unwrap_err(),
            sentence,
        );
    }
    let mut long = settings(json!({"to": "postgres://iot@127.0.0.1/iot"}));
    long.columns = vec![format!("{}=/t", "t".repeat(64)).parse::<Column>().unwrap()];
    assert_has(&check(&long, &access(true)).await.unwrap_err(), "63 bytes");
}

#[tokio::test]
async fn a_reading_with_the_right_time_waits_for_its_partition() {
    let server = Server::start().await;
    let partition = |name, since, until| {
        format!(
            "create table {name} partition of air for values from (to_timestamp({since})) to (to_timestamp({until}))"
        )
    };
    let now: u64 = 1_798_372_800;
    server
        .sql("create table air (at timestamptz) partition by range (at)")
        .await;
    server.sql(&partition("early", now - 9000, now - 600)).await;
    let sink = server.sink("air", "at=/at");
    let mut readings = stream([now - 900, now + 20_000, now].map(|at| json!({"at": at}).to_string()));
    readings.iter_mut().for_each(|record| record.id.at += now * 1_000_000);
    assert_has(&sink.problem(&readings).await, "no partition");
    server.sql(&partition("late", now - 600, now + 9000)).await;
    assert_eq!(sink.run(&readings).await.unwrap().len(), 1);
    assert_eq!(server.sql("select count(*) from air").await, "2");
}

#[tokio::test]
async fn a_backlog_may_take_longer_than_the_timeout() {
    let server = Server::start().await;
    let slow = "create table t (n float8); \
        create function slow() returns trigger language plpgsql as $$begin perform pg_sleep(0.02); return new; end$$; \
        create trigger slow before insert on t for each row execute function slow()";
    server.sql(slow).await;
    let mut sink = server.sink("t", "n=payload");
    sink.context.settings.timeout = Some(crate::Span(std::time::Duration::from_secs(8)));
    sink.run(&numbers(410)).await.unwrap();
    assert_eq!(server.sql("select count(*) from t").await, "410");
}

#[tokio::test]
async fn the_public_authorities_go_only_with_a_check_of_the_name() {
    for (query, is_taken) in [
        ("sslrootcert=system", true),
        ("sslrootcert=system&sslmode=require", false),
        ("sslmode=prefer&sslrootcert=system", false),
    ] {
        let settings = settings(json!({"to": format!("postgres://iot@db/iot?{query}")}));
        assert_eq!(check(&settings, &access(true)).await.is_ok(), is_taken, "{query}");
    }
}

#[tokio::test]
async fn real_postgres_has_a_position_for_each_restored_cluster() {
    let server = Server::start().await;
    let mut original = server.sink("", "");
    original.context.settings.to +=
        "?target_session_attrs=primary&gssencmode=disable&client_encoding=UTF8&keepalives_count=3&connect_timeout=30";
    let restored = |restores: &[u64]| {
        let cluster = Arc::new(Memory {
            restores: restores.to_vec(),
            ..Memory::default()
        });
        Sink {
            context: context(original.context.settings.clone(), &cluster),
            cluster,
        }
    };
    let stream = |times: &[u64]| Vec::from_iter(times.iter().map(|at| record(*at, "t", at.to_string())));
    let rows = || server.sql("select payload from heronry_records order by id");

    // The backup has the records 1 and 2, and is restored at the time 10.
    original.run(&stream(&[1, 2, 20])).await.unwrap();
    restored(&[10]).run(&stream(&[1, 2, 15, 40])).await.unwrap();
    original.run(&stream(&[1, 2, 20, 30])).await.unwrap();
    restored(&[10, 50]).run(&stream(&[1, 2, 15, 40, 60])).await.unwrap();
    assert_eq!(rows().await, "1 2 15 20 30 40 60");

    // The last has been restored after all others have stopped.
    for (at, restores, is_warned) in [(70, &[][..], true), (71, &[10], true), (72, &[1 << 60], false)] {
        let mut target = restored(restores).open().await.unwrap();
        target.write(&batch(stream(&[at]))).await.unwrap();
        assert_eq!(target.warning().is_some(), is_warned, "{restores:?}");
    }
}

#[tokio::test]
async fn real_postgres_gets_each_record_once_from_a_cluster_and_a_copy_of_its_disk() {
    let server = Server::start().await;
    let stream = |times: &[u64]| Vec::from_iter(times.iter().map(|at| record(*at, "t", at.to_string())));
    let first = server.sink("", "");
    first.run(&stream(&[2])).await.unwrap();
    let copy_with = |foreign: &[u64]| {
        let cluster = Arc::new(Memory {
            note: first.cluster.note.lock().unwrap().clone().into(),
            foreign: foreign.to_vec(),
            ..Memory::default()
        });
        let mut context = context(first.context.settings.clone(), &cluster);
        context.position = [(0, 2)].into();
        Sink { context, cluster }
    };
    // The disk is copied while the record 3 waits.
    let (original, copy) = (copy_with(&[20, 40]), copy_with(&[10, 30]));
    copy.run(&stream(&[2, 3, 20])).await.unwrap();
    assert!(original.problem(&stream(&[2, 3, 10])).await.contains("one of its own"));
    original.run(&stream(&[2, 3, 10])).await.unwrap();
    for (sink, at) in [(&copy, 40), (&original, 30)] {
        let mut target = sink.open().await.unwrap();
        target.write(&batch(stream(&[at]))).await.unwrap();
        assert!(target.warning().is_some(), "{at}");
    }
    let rows = server.sql("select payload from heronry_records order by id").await;
    assert_eq!(rows, "2 3 10 20 30 40");
}

#[tokio::test]
async fn real_postgres_gets_a_backlog_once_that_a_restored_cluster_has_written_first() {
    let server = Server::start().await;
    let original = server.sink("", "");
    original.run(&numbers(1)).await.unwrap();
    let cluster = Arc::new(Memory {
        restores: vec![10],
        ..Memory::default()
    });
    let context = context(original.context.settings.clone(), &cluster);
    Sink { context, cluster }.run(&numbers(3)).await.unwrap();
    original.run(&numbers(4)).await.unwrap();
    let rows = server.sql("select payload from heronry_records order by id").await;
    assert_eq!(rows, "1 2 3 4");
}

#[tokio::test]
async fn real_postgres_that_is_restored_from_before_a_seek_gets_what_it_has_lost() {
    let server = Server::start().await;
    let mut sink = server.sink("", "");
    sink.run(&numbers(2)).await.unwrap();
    server.sql("create table backup as table heronry_positions").await;
    sink.run(&numbers(5)).await.unwrap();
    (sink.context.generation, sink.context.position) = (9, [(0, 4)].into());
    assert_eq!(sink.open().await.unwrap().restored_to(), None);

    let restore = "delete from heronry_records where payload > '2'; delete from heronry_positions; \
        insert into heronry_positions table backup";
    server.sql(restore).await;
    assert_eq!(sink.open().await.unwrap().restored_to(), Some([(0, 2)].into()));
    sink.run(&numbers(6)).await.unwrap();
    assert_eq!(
        server.sql("select payload from heronry_records order by id").await,
        "1 2 3 4 5 6"
    );
}

#[tokio::test]
async fn real_postgres_gets_past_rows_that_a_policy_or_a_lookup_refuses() {
    let server = Server::start().await;
    let tables = "create user iot password 'p'; create table t (n integer); grant all on t to iot; \
        alter table t enable row level security; create policy own on t using (n <> 1); \
        create function known() returns trigger language plpgsql as \
        $$begin select new.n into strict new.n where new.n <> 2; return new; end$$; \
        create trigger known before insert on t for each row execute function known()";
    server.sql(tables).await;
    let mut sink = server.sink("t", "n=payload");
    sink.context.settings.to = sink.context.settings.to.replace("postgres@", "iot:p@");
    server.sql("revoke create on schema public from public").await;
    assert_has(&sink.problem(&numbers(1)).await, "heronry_positions is missing");
    server.sql("grant create on schema public to iot").await;
    assert_has(&sink.problem(&numbers(2)).await, "takes no record");
    assert_eq!(sink.run(&numbers(3)).await.unwrap().len(), 2);
}

impl Stand for Server {
    async fn behave(&mut self, mode: Mode) -> Settings {
        let statement = match mode {
            Mode::RefusesBad => &format!("if new.n = '{BAD}' then raise 'no'; end if"),
            Mode::RefusesAll => "raise 'no'",
            Mode::Unavailable => "raise disk_full",
        };
        let body = format!("$$begin {statement}; return new; end$$");
        self.sql(&format!(
            "create or replace function guard() returns trigger language plpgsql as {body}"
        ))
        .await;
        self.sink("t", "n=payload").context.settings
    }

    async fn taken(&mut self) -> Vec<u64> {
        let rows = self.sql("select n from t order by nth").await;
        rows.split(' ').map(|row| row.parse().unwrap()).collect()
    }
}

#[tokio::test]
async fn real_postgres_passes_the_suite() {
    let mut server = Server::start().await;
    server.behave(Mode::RefusesBad).await;
    let table = "create table t (n text, nth serial); \
        create trigger guard before insert on t for each row execute function guard()";
    server.sql(table).await;
    suite::run(server).await;
}

#[tokio::test]
async fn real_postgres_makes_the_sink_wait_while_a_referenced_table_is_empty() {
    let server = Server::start().await;
    server
        .sql("create table known (n integer primary key); create table t (n integer references known)")
        .await;
    let sink = server.sink("t", "n=payload");
    assert_has(&sink.problem(&numbers(3)).await, "foreign key");
    server.sql("insert into known values (1), (3)").await;
    assert_eq!(sink.run(&numbers(3)).await.unwrap().len(), 1);
}
