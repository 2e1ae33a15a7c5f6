//! Messages between online devices are evaluated on the edge's threads, in one order with what the shards' actors
//! evaluate.

use heronry_client::{
    jid::Jid,
    message,
    stanza::{PresenceType, Stanza},
};

use crate::{
    admission::metrics,
    broker::Broker,
    load::{self, Load},
    process::Place,
};

#[tokio::test(flavor = "multi_thread")]
async fn messages_between_online_devices_skip_the_actors() {
    let place = Place::new();
    let _broker = place.start();
    load::accounts(&place);
    let mut load = Load::begin(&place).await;
    for _ in 0..3 {
        load.some().await;
    }
    let metrics = metrics(&place);
    let count = |name: &str| -> i64 {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap().parse().unwrap()
    };
    // Only runs of actors are timed. Each of the 60 messages has up to three runs; a tick during the scrape has 16.
    let inline = count("heronry_shard_runs_total ") - count("heronry_shard_run_seconds_count ");
    assert!(inline > 16, "{inline}");
}

/// RFC 6120 §10.1.
#[tokio::test(flavor = "multi_thread")]
async fn routine_messages_do_not_overtake_others() {
    let broker = Broker::start().await;
    let (juliet, mut romeo) = (broker.device("juliet").await, broker.device("romeo").await);
    romeo
        .client
        .send(Stanza::presence(PresenceType::Available, []))
        .await
        .unwrap();
    // Its own presence: from now on it gets the chat messages for a resource that is gone, which are not routine.
    romeo.event().await;
    let addresses = [
        Jid::from(romeo.client.jid()),
        Jid::parse("romeo@localhost/gone").unwrap(),
    ];
    for burst in 0..50 {
        let numbers = burst * 10..(burst + 1) * 10;
        for number in numbers.clone() {
            let to = addresses[usize::from(number % 7 == 0)].clone();
            juliet.client.send(message(to, &number.to_string())).await.unwrap();
        }
        for number in numbers {
            assert_eq!(romeo.text().await, number.to_string());
        }
    }
}
