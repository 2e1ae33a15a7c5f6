//! Connections through a third node.

use super::*;

/// Three processes. The first has an address for the second at which connections are refused.
pub(super) async fn cut([one, two, relay]: [Start; 3]) -> [Process; 3] {
    let (one, two, relay) = (one.go().await, two.go().await, relay.go().await);
    let nowhere = std::net::TcpListener::bind(address()).unwrap().local_addr().unwrap();
    let peers = vec![(two.id.node, nowhere.to_string()), (relay.id.node, relay.address())];
    one.transport.wanted(peers);
    two.wants(&[&one, &relay]);
    relay.wants(&[&one, &two]);
    assert_eq!(one.hears().await, Heard::Up(relay.id, false));
    assert_eq!(two.hears().await, Heard::Up(relay.id, false));
    one.transport.set_relays(two.id.node, vec![relay.id.node]);
    [one, two, relay]
}

#[tokio::test]
async fn messages_calls_and_transfers_pass_a_relay_until_the_direct_way_works() {
    let [one, two, relay] = cut([1, 2, 3].map(Start::of)).await;
    assert_eq!(one.hears().await, Heard::Up(two.id, false));
    assert_eq!(two.hears().await, Heard::Up(one.id, false));
    one.send(&two, "hello");
    assert_eq!(two.hears().await, Heard::Message(one.id, Bytes::from("hello")));
    for (from, to) in [(&one, &two), (&two, &one)] {
        from.reaches(to).await;
        assert_eq!(from.transport.relay_of(to.id.node), Some(relay.id.node));
        let chunks = futures::stream::repeat(Bytes::from(vec![0; 1 << 20])).take(12);
        let answer = from.transport.transfer(to.id.node, Bytes::from("rows"), chunks.boxed());
        assert_eq!(answer.await.unwrap(), format!("rows {} 0", 12 << 20));
    }
    one.wants(&[&two, &relay]);
    for (from, to) in [(&one, &two), (&two, &one)] {
        until(async || from.transport.relay_of(to.id.node).is_none()).await;
        assert_eq!(from.hears().await, Heard::Down(to.id));
        assert_eq!(from.hears().await, Heard::Up(to.id, true));
    }
}

#[tokio::test]
async fn a_relay_that_is_full_is_passed_over() {
    let full = Start::of(3).with(|start| start.limits.relayed_connections_max = 0);
    let [one, two, full] = cut([Start::of(1), Start::of(2), full]).await;
    let free = Start::of(4).go().await;
    free.wants(&[&one, &two]);
    let nowhere = std::net::TcpListener::bind(address()).unwrap().local_addr().unwrap();
    let mut peers = Vec::from([&full, &free].map(|relay| (relay.id.node, relay.address())));
    peers.push((two.id.node, nowhere.to_string()));
    one.transport.wanted(peers);
    one.transport.set_relays(two.id.node, vec![full.id.node, free.id.node]);
    one.reaches(&two).await;
    assert_eq!(one.transport.relay_of(two.id.node), Some(free.id.node));
}
