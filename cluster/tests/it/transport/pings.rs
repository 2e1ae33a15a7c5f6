//! The lane of pings.

use heronry_cluster::transport::CallError;

use super::{proxy::Proxy, *};

/// The name of the thread that answers a ping.
async fn answerer(from: &Process, to: &Process) -> Result<Bytes, CallError> {
    from.transport.ping(to.id.node, Bytes::from("thread"), SOON).await
}

async fn have_their_lane(one: &Process, two: &Process) {
    for (from, to) in [(one, two), (two, one)] {
        until(async || answerer(from, to).await == Ok(Bytes::from("liveness"))).await;
    }
}

/// Blocks the only worker of the runtime, and pings both ways.
pub(super) async fn pass_while_other_threads_are_blocked(one: &Process, two: &Process) {
    have_their_lane(one, two).await;
    let (release, released) = std::sync::mpsc::channel();
    let (blocks, blocked) = tokio::sync::oneshot::channel();
    let blocker = tokio::spawn(async move {
        blocks.send(()).unwrap();
        released.recv_timeout(SOON)
    });
    blocked.await.unwrap();
    for (from, to) in [(one, two), (two, one)] {
        assert_eq!(answerer(from, to).await, Ok(Bytes::from("liveness")));
    }
    release.send(()).unwrap();
    assert_eq!(blocker.await.unwrap(), Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pings_need_no_other_thread() {
    let (one, two) = pair(Start::of(1), Start::of(2)).await;
    pass_while_other_threads_are_blocked(&one, &two).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_link_that_carries_only_pings_is_down_and_then_carries_none() {
    let quick = |start: &mut Start| {
        start.limits.keep_alive_interval = Duration::from_millis(200);
        start.limits.keep_alive_timeout = Duration::from_secs(2);
    };
    let (one, two) = (Start::of(1).with(quick).go().await, Start::of(2).with(quick).go().await);
    let proxy = Proxy::to(two.address()).await;
    one.transport.wanted(vec![(two.id.node, proxy.address.clone())]);
    two.wants(&[&one]);
    assert_eq!(one.hears().await, Heard::Up(two.id, false));
    assert_eq!(two.hears().await, Heard::Up(one.id, false));
    have_their_lane(&one, &two).await;
    proxy.carry_only_pings();
    have_their_lane(&one, &two).await;
    for (from, to) in [(&one, &two), (&two, &one)] {
        assert_eq!(from.hears().await, Heard::Down(to.id));
        until(async || answerer(from, to).await == Err(CallError::NotConnected)).await;
    }
    proxy.cut();
    have_their_lane(&one, &two).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pings_pass_a_relay_and_get_their_lane_when_the_link_is_direct() {
    let [one, two, relay] = relays::cut([1, 2, 3].map(Start::of)).await;
    for (from, to) in [(&one, &two), (&two, &one)] {
        until(async || answerer(from, to).await.is_ok()).await;
        assert_eq!(from.transport.relay_of(to.id.node), Some(relay.id.node));
    }
    one.wants(&[&two, &relay]);
    have_their_lane(&one, &two).await;
}
