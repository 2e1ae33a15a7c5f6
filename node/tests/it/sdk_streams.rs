//! The SDK's queues and reads with a real broker.

use std::time::Duration;

use heronry_broker::{
    link::{
        ShardId,
        streams::{Change, Request, Stream, What},
    },
    shard::Administer,
};
use heronry_client::{
    Client, Reconnect, Server,
    jid::BareJid,
    pubsub::{Item, NodeConfig},
    stanza::Condition,
    streams::{Consuming, Outcome, Payload, Read, Record, Start},
};
use heronry_node::admin::Broker as _;
use heronry_xmpp::xep::payload::TOPIC_FIELD;
use tokio::time::timeout;

use crate::{
    broker::{Broker, PATIENCE},
    proxy::Proxy,
};

/// Less than the time after which a record comes again by itself.
const AT_ONCE: Duration = Duration::from_secs(20);

async fn change(broker: &Broker, change: Change) {
    let request = Request {
        domain: "localhost".to_owned(),
        what: Some(What::Change(Box::new(change.into()))),
    };
    let request = Administer::Streams(Box::new(request));
    broker.node.broker().ask_shard(ShardId(0), request).await.unwrap();
}

async fn next(work: &mut Consuming) -> Record {
    timeout(AT_ONCE, work.next()).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_is_consumed_over_new_sessions_and_its_stream_is_read() {
    let broker = Broker::start().await;
    let stream = Stream {
        name: "readings".to_owned(),
        topics: vec!["plant/#".to_owned()],
        ..Stream::default()
    };
    change(&broker, Change::PutStream(stream)).await;
    let meter = broker.device("meter").await;
    let topic = meter
        .client
        .pubsub(BareJid::parse("pubsub.localhost").unwrap())
        .node("plant/7");
    topic
        .create(&NodeConfig::new().field(TOPIC_FIELD, ["1"]))
        .await
        .unwrap();
    let payloads = [vec![b'1'], vec![0xFE; 1 << 20], vec![b'3']].map(|bytes| Payload::new(bytes, None));
    let publish = async |payload: &Payload| topic.publish(&Item::new(payload.to_element())).await.unwrap();

    broker.user("billing").await;
    let proxy = Proxy::start(broker.c2s()).await;
    let (first, max) = (Duration::from_millis(1), Duration::from_millis(5));
    let options = broker.options("billing").server(Server::Address(proxy.address()));
    let options = options
        .stream_management(false)
        .reconnect(Reconnect::Automatic { first, max });
    let (client, _events) = Client::connect(options).await.unwrap();
    let queue = client.queue("readings", "billing");
    let mut work = queue.consume(1);

    publish(&payloads[0]).await;
    let unsettled = next(&mut work).await;
    proxy.cut();
    let again = next(&mut work).await;
    assert_eq!(
        (&again.id, &again.payload, &*again.topic),
        (&unsettled.id, &payloads[0], "plant/7")
    );
    work.acknowledge(&again).await.unwrap();
    publish(&payloads[1]).await;
    let large = next(&mut work).await;
    assert!(large.payload == payloads[1]);
    work.reject(&large, "too large").await.unwrap();
    publish(&payloads[2]).await;
    let last = next(&mut work).await;
    drop(work);
    let batch = queue.fetch(10, AT_ONCE).await.unwrap();
    assert_eq!(Vec::from_iter(batch.iter().map(|record| &record.id)), [&last.id]);
    queue.settle(&[&last.id], &Outcome::Acknowledge).await.unwrap();
    assert_eq!(queue.fetch(10, Duration::ZERO).await.unwrap(), []);

    let mut read = Read {
        stream: "readings".to_owned(),
        from: Start::Beginning,
        filters: Vec::new(),
        max: 1,
        wait: Duration::ZERO,
        has_positions: false,
    };
    for id in [&again.id, &large.id, &last.id] {
        let page = client.read_stream(read.clone()).await.unwrap();
        assert_eq!(page.records[0].id, *id);
        read.from = Start::Position(page.position);
    }

    change(&broker, Change::RemoveStream("readings".to_owned())).await;
    let ended = timeout(PATIENCE, queue.consume(1).next()).await.unwrap();
    assert_eq!(ended.unwrap_err().condition(), Some(Condition::ItemNotFound));
}
