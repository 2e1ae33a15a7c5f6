//! Usage and quotas of a domain, and `$SYS`: the commands, and the edge's pace.

use std::time::{Duration, Instant};

use heronry_mqtt::{Publish, QoS};
use serde_json::{Value, json};

use super::*;
use crate::process::Ended;

pub(super) fn run(place: &Place, line: &str) -> Ended {
    place.run(&line.split(' ').collect::<Vec<_>>())
}

fn shown(place: &Place) -> Value {
    serde_json::from_str(&run(place, "domain show localhost --json").ok().stdout).unwrap()
}

pub(super) fn mosquitto(place: &Place, program: &str, user: &str, line: &str) -> Ended {
    let mut command = Command::new(program);
    command.args(["-h", &place.ip.to_string(), "-u", user, "-P", "wherefore"]);
    ended(command.args(line.split(' ')).output().unwrap())
}

/// So many messages with QoS 0, and then one with QoS 1.
fn flood(count: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (qos, id) in std::iter::repeat_n((QoS::AtMostOnce, 0), count).chain([(QoS::AtLeastOnce, 1)]) {
        let publish = Publish {
            topic: "t".into(),
            qos,
            id,
            ..Publish::default()
        };
        Packet::Publish(publish).encode(Version::V5, &mut bytes);
    }
    bytes
}

#[test]
fn quotas_refuse_in_every_protocol_and_a_rule_opens_the_counters() {
    let place = place();
    let http = format!("--set=gateway.http.listen={}:8080", place.ip);
    let (place, _broker) = start(place.with(&[&http]));
    let post = |topic: &str| {
        let mut curl = Command::new("curl");
        curl.args("-s --noproxy * -w %{http_code} -u romeo:wherefore -d 1".split(' '));
        let url = format!("http://{}:8080/v1/topics/{topic}", place.ip);
        ended(curl.arg(url).output().unwrap()).ok().stdout
    };
    let assert_refused = |answer: String, quota: &str| {
        assert!(answer.ends_with("429") && answer.contains(quota), "{answer}");
    };
    assert_eq!(run(&place, "domain set localhost --max-message-rate 0").code, Some(2));
    run(
        &place,
        "domain set localhost --max-connections 1 --max-topics 1 --max-stored-bytes 1MiB",
    )
    .ok();
    let mut only = Raw::log_in(&place, Version::V5, "juliet", 0);
    assert_eq!(
        mosquitto(&place, "mosquitto_pub", "romeo", "-V 5 -t t -m x").code,
        Some(0x97)
    );
    assert_refused(post("t"), "quota of connections");
    only.send(&flood(0)).packet();

    run(&place, "domain set localhost --max-connections unlimited").ok();
    assert_refused(post("another"), "quota of topics");
    run(&place, "domain set localhost --max-stored-bytes 1").ok();
    assert_refused(post("t"), "quota of stored bytes");
    let domain = shown(&place);
    let quotas = json!({ "connections": null, "messages_per_second": null, "topics": 1, "stored_bytes": 1 });
    assert_eq!(domain["quotas"], quotas);
    assert_eq!([&domain["usage"]["connections"], &domain["usage"]["topics"]], [2, 1]);
    assert!(run(&place, "domain list").ok().stdout.contains("1 of 1 topics"));
    until_metric(&place, "heronry_domain_topics{domain=\"localhost\"} 1");

    let policy = "[[rule]]\nwho = [\"romeo\"]\nallow = [\"subscribe\"]\ntopics = [\"$SYS/#\"]\n";
    fs::write(place.directory.path().join("policy.toml"), policy).unwrap();
    run(&place, "policy apply policy.toml").ok();
    let counters = mosquitto(&place, "mosquitto_sub", "romeo", "-v -t $SYS/# -C 41 -W 60")
        .ok()
        .stdout;
    for line in [
        "version heronry version ",
        "clients/connected 3\n",
        "load/bytes/sent/15min ",
    ] {
        assert!(counters.contains(&format!("$SYS/broker/{line}")), "{counters}");
    }
    assert_eq!(
        mosquitto(&place, "mosquitto_sub", "juliet", "-t $SYS/# -W 60").stdout,
        ""
    );
}

#[test]
fn a_client_above_the_message_rate_waits_and_stays_connected() {
    let (place, _broker) = start(place());
    run(&place, "domain set localhost --max-message-rate 100").ok();
    let (mut busy, began) = (Raw::log_in(&place, Version::V5, "juliet", 1), Instant::now());
    assert_eq!(busy.send(&flood(350)).packet(), Some(Packet::PingResp));
    while busy.packet().expect("a packet") == Packet::PingResp {}
    assert!(began.elapsed() >= Duration::from_millis(2400));

    // Its turn would come in half an hour.
    let mut busy = Raw::log_in(&place, Version::V5, "juliet", 0);
    run(&place, "domain set localhost --max-message-rate 1").ok();
    busy.send(&flood(2000));
    run(&place, "domain set localhost --max-message-rate unlimited").ok();
    assert!(matches!(busy.packet(), Some(Packet::PubAck(_))));
}
