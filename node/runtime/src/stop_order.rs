//! Stop order: an administrator's restart or shutdown (XEP-0133 §4.30, §4.31). Like a signal, it is for the whole
//! process.

use std::{sync::LazyLock, time::Duration};

use heronry_broker::shard::Stop;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

static ORDER: LazyLock<watch::Sender<Option<(Stop, Instant)>>> = LazyLock::new(watch::Sender::default);

/// Replaces an earlier order.
pub(crate) fn schedule(stop: Stop, delay: Duration) {
    ORDER.send_replace(Some((stop, Instant::now() + delay)));
}

/// Waits until an order is due. Cancel safe.
pub async fn due() -> Stop {
    let mut orders = ORDER.subscribe();
    loop {
        let order = *orders.borrow_and_update();
        match order {
            Some((stop, at)) if timeout_at(at, orders.changed()).await.is_err() => return stop,
            Some(_) => {}
            None => orders.changed().await.expect("the sender is static"),
        }
    }
}
