//! The Kafka target against librdkafka's mock cluster.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    Batch, Context, Settings, check, open, probe,
    servers::{self, Server},
    testing::{access, batch, context, record, settings},
    verdict::suite::{self, BAD, Mode, Stand},
};

/// Partition, key, value and headers.
type Message = (usize, String, String, BTreeMap<String, String>);

struct Mock {
    server: Server,
    brokers: String,
    certificate: NamedTempFile,
}

impl Mock {
    fn start() -> Self {
        let (address, certificate) = (servers::address(), NamedTempFile::new().unwrap());
        servers::certify(address, certificate.path());
        let arguments = [&*address.ip().to_string(), certificate.path().to_str().unwrap()];
        let (requirements, script) = ("sinks/src/kafka/requirements.txt", "sinks/src/kafka/mock_cluster.py");
        let mut server = Server::python(requirements, script, &arguments);
        Self {
            brokers: server.line(),
            server,
            certificate,
        }
    }

    fn sink(&self, topic: &str) -> Context {
        sink(json!({"to": format!("kafka://{}/{topic}", self.brokers), "key": "topic"}))
    }

    fn read(&mut self) -> Vec<Message> {
        serde_json::from_str(&self.server.ask("read")).unwrap()
    }
}

fn sink(json: Value) -> Context {
    context(settings(json), &Arc::default())
}

/// A record with this time, as its payload too, for each topic.
fn round(at: u64, topics: &[&str]) -> Batch {
    batch(topics.iter().map(|topic| record(at, topic, at.to_string())))
}

#[tokio::test]
async fn real_mock_has_each_key_in_its_partition_and_in_order_while_leaders_move() {
    let (mut mock, keys) = (
        Mock::start(),
        ["a", "bc", "def", "ghij", "klmno", "pqrstuvw", "éléphant"],
    );
    let mut target = open(mock.sink("readings")).await.unwrap();
    for (at, broker) in [(1, 1), (2, 2), (3, 1)] {
        for partition in 0..4 {
            mock.server.ask(&format!("leader {partition} {broker}"));
        }
        assert_eq!(target.write(&round(at, &keys)).await.unwrap().through[&0], at);
    }
    let partitions = mock.server.ask(&format!("partition {}", keys.join(" ")));
    let (partitions, messages) = (serde_json::from_str::<Vec<usize>>(&partitions).unwrap(), mock.read());
    for (key, partition) in keys.into_iter().zip(partitions) {
        let own: Vec<_> = messages.iter().filter(|message| message.1 == key).collect();
        let found: Vec<_> = own.iter().map(|message| (message.0, &*message.2)).collect();
        assert_eq!(found, ["1", "2", "3"].map(|value| (partition, value)));
        assert_eq!([&own[0].3["id"], &own[0].3["topic"]], ["0000000000000001-0000", key]);
    }
}

#[tokio::test]
async fn real_mock_refuses_one_record_that_is_too_large_and_all_without_a_right() {
    let mut mock = Mock::start();
    let mut target = open(mock.sink("readings")).await.unwrap();
    // MESSAGE_TOO_LARGE, for both records and then for the first.
    mock.server.ask("fail 10 10");
    let written = target
        .write(&batch([record(1, "t", "large"), record(2, "t", "s")]))
        .await;
    let rejected = written.unwrap().rejected;
    assert!(rejected.len() == 1 && rejected[0].id.at == 1 && rejected[0].reason.contains("max.message.bytes"));
    assert_eq!(mock.read().iter().map(|message| &*message.2).collect::<Vec<_>>(), ["s"]);

    mock.server.ask("fail 29");
    let problem = target.write(&round(3, &["t"])).await.unwrap_err();
    assert_eq!(problem.0, "Kafka answers TopicAuthorizationFailed");
    let problem = probe(mock.sink("other")).await.unwrap_err();
    assert!(problem.0.starts_with("Kafka has no topic other"), "{problem}");
}

#[tokio::test]
async fn real_mock_behind_tls_wants_the_password_and_its_end_is_noticed() {
    let mut mock = Mock::start();
    let address: String = serde_json::from_str(&mock.server.ask("secure")).unwrap();
    let with = |password| {
        let (to, ca) = (format!("kafkas://iot@{address}/readings"), mock.certificate.path());
        sink(json!({"to": to, "password": {"value": password}, "ca": {"file": ca}}))
    };
    let (right, wrong) = (with("wherefore"), with("wrong"));
    let mut target = open(right).await.unwrap();
    // Each answer asks for a pause, so a sink that repeated throttled requests would never be done.
    target.write(&round(1, &["t"])).await.unwrap();
    let problem = open(wrong).await.err().unwrap();
    assert!(problem.0.contains("SaslAuthenticationFailed"), "{problem}");

    drop(mock);
    let problem = target.write(&round(2, &["t"])).await.unwrap_err();
    assert!(problem.0.starts_with("Kafka cannot be used: IO Error"), "{problem}");
}

#[tokio::test]
async fn wrong_settings_are_refused_in_a_sentence() {
    for (to, is_trusted, words) in [
        ("kafka://k1,k2:9093/t", false, "only an administrator"),
        ("kafka://k1:9092", true, "write kafka://HOST:PORT/TOPIC"),
        ("kafka://k1/a/b", true, "write kafka://HOST:PORT/TOPIC"),
        ("kafka://k1,/t", true, "names no host"),
        ("kafka://iot@k1/t", true, "and a password"),
    ] {
        let sentence = check(&settings(json!({"to": to})), &access(is_trusted)).await;
        assert!(sentence.as_ref().unwrap_err().contains(words), "{sentence:?}");
    }
}

#[tokio::test]
async fn real_mock_gets_no_record_twice_while_one_partition_fails() {
    let (mut mock, cluster) = (Mock::start(), Arc::default());
    let records = batch((1..=20).map(|at| record(at, &at.to_string(), "x")));
    let settings = mock.sink("readings").settings;
    // NOT_ENOUGH_REPLICAS
    mock.server.ask("fail 19");
    for works in [false, true] {
        let mut target = open(context(settings.clone(), &cluster)).await.unwrap();
        assert_eq!(target.write(&records).await.is_ok(), works);
    }
    assert_eq!(mock.read().len(), 20);
}

#[tokio::test]
async fn real_mock_gets_no_record_twice_from_a_partition_that_has_refused_one_and_then_failed() {
    let (mut mock, cluster) = (Mock::start(), Arc::default());
    // Each is a request.
    let records = batch((1..=3).map(|at| record(at, "t", at.to_string().repeat(300_000))));
    let settings = mock.sink("readings").settings;
    // MESSAGE_TOO_LARGE, none, and NOT_ENOUGH_REPLICAS
    mock.server.ask("fail 10 0 19");
    let mut target = open(context(settings.clone(), &cluster)).await.unwrap();
    target.write(&records).await.unwrap_err();
    mock.server.ask("fail 10");
    let mut target = open(context(settings, &cluster)).await.unwrap();
    let rejected = target.write(&records).await.unwrap().rejected;
    assert_eq!(Vec::from_iter(rejected.iter().map(|it| it.id.at)), [1]);
    assert_eq!(String::from_iter(mock.read().iter().map(|it| &it.2[..1])), "23");
}

impl Stand for Mock {
    async fn behave(&mut self, mode: Mode) -> Settings {
        // INVALID_RECORD, and NOT_ENOUGH_REPLICAS
        let (code, word) = match mode {
            Mode::RefusesBad => (87, BAD),
            Mode::RefusesAll => (87, "readings"),
            Mode::Unavailable => (19, "readings"),
        };
        self.server.ask(&format!("refuse {code} {word}"));
        let address: String = serde_json::from_str(&self.server.ask("secure")).unwrap();
        let (to, ca) = (format!("kafkas://iot@{address}/readings"), self.certificate.path());
        settings(json!({"to": to, "password": {"value": "wherefore"}, "ca": {"file": ca}}))
    }

    async fn taken(&mut self) -> Vec<u64> {
        self.read().iter().map(|message| message.2.parse().unwrap()).collect()
    }
}

#[tokio::test]
async fn real_mock_passes_the_suite() {
    suite::run(Mock::start()).await;
}

#[tokio::test]
async fn real_mock_shows_two_writers_to_both() {
    let mock = Mock::start();
    crate::testing::two_writers_are_reported(|cluster| context(mock.sink("readings").settings, cluster)).await;
}

#[tokio::test]
async fn real_mock_gets_all_rows_of_a_record_in_which_it_has_failed() {
    let (mut mock, cluster) = (Mock::start(), Arc::default());
    // Each element is a request.
    let records = batch([record(1, "t", json!(vec!["x".repeat(300_000); 2]).to_string())]);
    let mut settings = mock.sink("readings").settings;
    settings.each = Some(crate::Source::Payload);
    // None, and NOT_ENOUGH_REPLICAS
    mock.server.ask("fail 0 19");
    for works in [false, true] {
        let mut target = open(context(settings.clone(), &cluster)).await.unwrap();
        assert_eq!(target.write(&records).await.is_ok(), works);
    }
    let ids = Vec::from_iter(mock.read().iter().map(|it| it.3["id"].clone()));
    assert_eq!(ids, [0, 0, 1].map(|row| format!("0000000000000001-0000-0000{row}")));
}
