//! `heronry-loadtest run` against a node, in both protocols.

use std::{cell::Cell, fmt::Write as _, fs};

use clap::Parser as _;
use heronry_loadtest::{
    options::{Options, Scenario},
    run::{Failure, outcome::Outcome, perform},
};

use crate::{
    gateways::mqtt,
    process::{Broker, Place},
};

/// A node with the accounts `u0` to `u29`.
fn start() -> (Place, Broker) {
    start_at(mqtt::place())
}

fn start_at(place: Place) -> (Place, Broker) {
    let place = place.with(&["--set=tls.required=false", "--set=limits.rate.enabled=false"]);
    let broker = place.start();
    let mut accounts = "jid,password\n".to_owned();
    for n in 0..30 {
        let _ = writeln!(accounts, "u{n}@localhost,wherefore");
    }
    fs::write(place.directory.path().join("accounts.csv"), accounts).unwrap();
    place.run(&["user", "import", "accounts.csv"]).ok();
    (place, broker)
}

async fn play(place: &Place, groups: &str) -> Result<Outcome, Failure> {
    let (ip, ca) = (place.ip, place.data().join("tls/self-signed.pem"));
    let login = "user = 'u{n}', password = 'wherefore', domain = 'localhost'";
    let text = format!(
        "warmup = 0
        duration = '2s'
        drain = '60s'
        logins_at_once = 8
        [servers]
        mqtt = {{ addresses = ['{ip}:1883'], sources = ['127.0.0.2', '127.0.0.3'], {login} }}
        mqtts = {{ protocol = 'mqtt5', addresses = ['{ip}:8883'], tls = 'direct', ca = {ca:?}, {login} }}
        xmpp = {{ protocol = 'xmpp', addresses = ['{ip}:5222'], {login} }}
        xmpps = {{ protocol = 'xmpp', addresses = ['{ip}:5223'], tls = 'direct', verify = false, {login} }}
        starttls = {{ protocol = 'xmpp', addresses = ['{ip}:5222'], tls = 'starttls', ca = {ca:?}, {login} }}
        foreign = {{ protocol = 'xmpp', addresses = ['{ip}:5222'], pubsub = 'u29@localhost', {login} }}
        untrusted = {{ addresses = ['{ip}:8883'], tls = 'direct', {login} }}
        [groups]
        {groups}"
    );
    let file = place.directory.path().join("scenario.toml");
    fs::write(&file, text).unwrap();
    let Scenario::Run(options) = Options::parse_from(["x", "run", file.to_str().unwrap(), "--progress=none"]).scenario
    else {
        unreachable!("that is what it says");
    };
    perform(&options, &Cell::new(false)).await
}

#[tokio::test]
async fn every_behaviour_keeps_the_books_in_both_protocols() {
    let (place, _broker) = start();
    for server in ["mqtts", "xmpps"] {
        let groups = format!(
            "meters = {{ server = '{server}', behaviour = 'meter', count = 4, publish.interval = '500ms' }}
            gateways = {{ server = '{server}', behaviour = 'gateway', first = 4, publish = {{ things = 20, interval = '1s' }} }}
            storm = {{ server = '{server}', behaviour = 'storm', first = 5, count = 5 }}
            bikes = {{ server = '{server}', behaviour = 'bike', first = 10, count = 4, churn = '400ms', offline = '100ms', publish = {{ interval = '100ms', idle = 0 }} }}
            all = {{ server = 'mqtt', first = 20, subscribe.topic = '#' }}
            readers = {{ server = 'starttls', count = 4, session = 'persistent', storm = '1s', subscribe.topic = 'meters/{{n}}/reading' }}"
        );
        let outcome = play(&place, &groups).await.unwrap();
        let (summary, counts) = (outcome.summary(), outcome.totals.counts);
        let delivered = |group: &str| outcome.groups[group].counts.delivered;
        assert!(outcome.passed, "{server}: {summary}");
        assert_eq!(
            [counts.sent, counts.acknowledged, delivered("all")],
            [136; 3],
            "{server}: {summary}"
        );
        assert_eq!(
            (delivered("readers"), counts.sessions_lost),
            (16, 0),
            "{server}: {summary}"
        );
        assert_eq!(outcome.groups["storm"].reconnect.count, 5, "{server}: {summary}");
    }
}

#[tokio::test]
async fn chat_messages_arrive_once_while_both_ends_come_and_go() {
    let (place, _broker) = start();
    let groups =
        "a = { server = 'xmpp', count = 3, session = 'persistent', churn = '400ms', publish = { to = 'b', rate = 30 } }
        b = { server = 'xmpp', first = 3, count = 3, session = 'persistent', churn = '400ms' }";
    let outcome = play(&place, groups).await.unwrap();
    let counts = outcome.totals.counts;
    let found = (
        counts.acknowledged,
        counts.delivered,
        counts.redelivered,
        outcome.passed,
    );
    assert_eq!(found, (60, 60, 0, true), "{}", outcome.summary());
}

/// No shard meets this target, so logins and publishers wait for credit from the first probe on.
#[tokio::test]
async fn logins_and_busy_publishers_that_wait_for_credit_are_all_served() {
    for server in ["mqtt", "xmpp"] {
        let (place, _broker) = start_at(mqtt::place().with(&["--set=limits.edge.shard_delay_target=1ns"]));
        let groups = format!(
            "busy = {{ server = '{server}', count = 24, publish = {{ topic = 'busy/{{n}}', qos = 1, rate = 240 }} }}
            all = {{ server = 'mqtt', first = 24, subscribe.topic = '#' }}"
        );
        let outcome = play(&place, &groups).await.unwrap();
        let counts = outcome.totals.counts;
        let found = (counts.acknowledged, counts.delivered, outcome.passed);
        assert_eq!(found, (480, 480, true), "{server}: {}", outcome.summary());
        let metrics = crate::admission::metrics(&place);
        for work in ["turn", "login"] {
            let name = format!("heronry_edge_credit_waits_total{{work=\"{work}\"}} ");
            let waits = metrics.lines().find_map(|line| line.strip_prefix(&name));
            assert_ne!(waits.unwrap(), "0", "{server}: {work}");
        }
    }
}

#[tokio::test]
async fn a_refusal_is_one_sentence() {
    let (place, _broker) = start();
    for (group, words) in [
        (
            "server = 'mqtt', password = 'no'",
            "refuses the login: bad user name or password",
        ),
        ("server = 'xmpp', password = 'no'", "not authenticated"),
        ("server = 'untrusted'", "or `verify = false`"),
        (
            "server = 'mqtts', publish.topic = '$SYS/a'",
            "refuses a publish to $SYS/a",
        ),
        ("server = 'foreign', publish.topic = 'a'", "refuses a message to a"),
        (
            "server = 'foreign', subscribe.topic = 'a'",
            "refuses the subscription to a",
        ),
    ] {
        let played = play(&place, &format!("g = {{ {group} }}")).await;
        let played = played.map(|outcome| outcome.summary());
        assert!(
            matches!(&played, Err(Failure::Server(text)) if text.contains(words)),
            "{group}: {played:?}"
        );
    }
}
