//! Which decisions of the service a thing uses again.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering::Relaxed},
    },
    time::Duration,
};

use heronry_client::{
    stanza::Condition,
    things::{Owner, Thing, Trigger},
};

use crate::{broker::Broker, eventually};

#[tokio::test]
async fn a_counted_decision_serves_one_request_or_one_event() {
    let broker = Broker::start([127, 0, 0, 1]).await;
    let (level, samples) = (Arc::new(AtomicI32::new(0)), Arc::new(AtomicI32::new(0)));
    let (read, sampled) = (level.clone(), samples.clone());
    let thing = Thing::new(broker.options("meter"))
        .tag("KEY", "k")
        .sensor("Level", "", move || {
            sampled.fetch_add(1, Relaxed);
            read.load(Relaxed)
        })
        .sample_every(Duration::from_millis(5));
    let thing = thing.start().await.unwrap();
    let (meter, office) = (
        thing.client().jid(),
        Owner::connect(broker.options("office")).await.unwrap(),
    );
    let queries = || std::mem::take(&mut broker.state().queries).len();

    for (attributes, expected) in [("", 1), ("contract='c'", 1), ("contract='c' once='true'", 3)] {
        broker.decide("canRead", "office", &format!("result='true' {attributes}"), "");
        broker.clear_cache("meter").await;
        for _ in 0..3 {
            office.read(&meter, &[]).await.unwrap();
        }
        assert_eq!(queries(), expected, "{attributes}");
    }

    let mut events = office
        .watch(&meter, Trigger::default().change("Level", 1.0))
        .await
        .unwrap();
    for value in 0..2 {
        level.store(value, Relaxed);
        assert_eq!(events.next().await.unwrap().fields[0].value.text, value.to_string());
        samples.store(0, Relaxed);
        eventually(async || samples.load(Relaxed) > 5).await;
        assert_eq!(queries(), 1);
    }

    // The uses are spent, and the thing is not told.
    broker.decide("canRead", "office", "result='false'", "");
    level.store(2, Relaxed);
    eventually(async || queries() == 1).await;
    let refused = office.read(&meter, &[]).await.unwrap_err();
    assert_eq!(refused.condition(), Some(Condition::Forbidden));
    // An event would have come before that answer.
    assert!(tokio::time::timeout(Duration::ZERO, events.next()).await.is_err());
}
