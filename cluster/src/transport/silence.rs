//! Silence: when a connection over which nothing comes is given up (docs/decisions/0031-cut-links.md).
//!
//! The kernel takes connections for a process that is paused or starved. So a new connection tells such a process from
//! a machine that is gone and from a link that is cut, and only the process gets more time.

use std::{future::pending, sync::Arc, time::Duration};

use tokio::time::{sleep, sleep_until};

use super::{
    connection::{Broken, Connection},
    inner::Inner,
    lane::{Kind, Lane},
    peer::Peer,
};

/// The time-out is counted in so many steps. A pause of this process is one step, however long it lasts.
const STEPS: u32 = 16;

/// Steps after which the peer's port is tried.
const PROBE_AFTER: u32 = 4;

/// Steps that a peer gets in addition if its port takes the connection.
const PAUSE_STEPS: u32 = 12;

/// Has a member's connection closed once it has been silent for too long.
pub(super) fn watch(inner: &Arc<Inner>, peer: &Arc<Peer>, lane: &Lane) {
    let (net, peer, connection) = (Arc::clone(&inner.net), Arc::clone(peer), Arc::clone(&lane.connection));
    let (kind, keep_alive, timeout) = (lane.kind, lane.keep_alive, inner.limits.keep_alive_timeout);
    inner.spawn_for(kind, async move {
        let listens = || {
            let address = peer.address.borrow().clone();
            let dialing = Arc::clone(&net).dial(address);
            async move { dialing.await.is_ok() }
        };
        tokio::select! {
            biased;
            _ = connection.closed() => return,
            () = falls_silent(&connection, keep_alive, timeout, listens) => connection.close(Broken::Silent),
        }
        // An edge seldom asks over the other connections that it has taken.
        if kind == Kind::Pings {
            peer.close_silent(timeout);
        }
    });
}

/// Waits until the connection is to be given up. HTTP/2 asks for an answer after `keep_alive`.
async fn falls_silent<F: Future<Output = bool>>(
    connection: &Connection,
    keep_alive: Duration,
    timeout: Duration,
    listens: impl Fn() -> F,
) {
    let step = timeout / STEPS;
    loop {
        let heard = connection.heard_at();
        let stays_silent = |steps: u32| async move {
            for _ in 0..steps {
                sleep(step).await;
                if connection.heard_at() != heard {
                    return false;
                }
            }
            true
        };
        sleep_until(heard + keep_alive + step * PROBE_AFTER).await;
        if connection.heard_at() != heard {
            continue;
        }
        let probe = async {
            connection.set_paused(listens().await);
            pending::<bool>().await
        };
        // A probe that is dropped has failed.
        let is_silent = tokio::select! {
            biased;
            is_silent = stays_silent(STEPS - PROBE_AFTER) => is_silent,
            never = probe => never,
        };
        if is_silent && (!connection.is_paused() || stays_silent(PAUSE_STEPS).await) {
            return;
        }
        connection.set_paused(false);
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tokio::{
        task::JoinHandle,
        time::{Instant, advance},
    };
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::transport::TransportLimits;

    const SECOND: Duration = Duration::from_secs(1);

    /// A connection with the default limits, and when it is given up.
    fn watched(listens: bool) -> (Arc<Connection>, JoinHandle<Instant>) {
        let connection = Connection::new(String::new(), &CancellationToken::new());
        let (watched, limits) = (Arc::clone(&connection), TransportLimits::default());
        let given_up = tokio::spawn(async move {
            let (keep_alive, timeout) = (limits.keep_alive_interval, limits.keep_alive_timeout);
            falls_silent(&watched, keep_alive, timeout, || ready(listens)).await;
            Instant::now()
        });
        (connection, given_up)
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_cannot_be_reached_is_given_up_after_five_seconds_and_a_hung_one_after_eight() {
        for (listens, seconds) in [(false, 5), (true, 8)] {
            let (begun, (_, given_up)) = (Instant::now(), watched(listens));
            assert_eq!((given_up.await.unwrap() - begun).as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_peer_keeps_its_connection() {
        let (connection, given_up) = watched(true);
        for _ in 0..3 {
            sleep(7 * SECOND).await;
            assert!(connection.is_paused());
            connection.hear();
            sleep(SECOND / 2).await;
            assert!(!connection.is_paused() && !given_up.is_finished());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_does_not_count_against_the_peer() {
        for before in [1, 3] {
            let (connection, given_up) = watched(false);
            sleep(before * SECOND).await;
            advance(60 * SECOND).await;
            sleep(SECOND).await;
            connection.hear();
            sleep(SECOND).await;
            assert!(!given_up.is_finished());
        }
    }
}
