//! Staggered connection attempts to a name with several addresses (RFC 8305 §5): one that is silent holds up none of
//! the others.

use std::{future::Future, io, net::SocketAddr, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::timeout;

/// From one attempt to the next, while none has been answered: what RFC 8305 §5 recommends.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Addresses of one name that are tried, so that all of them have begun within a handshake's time.
const ADDRESSES_MAX: usize = 16;

/// The first connection that comes about; the other attempts end. Each time another address goes first, for who accepts
/// a connection may still be the wrong one, or say nothing.
pub(super) async fn connect<S, F: Future<Output = io::Result<S>>>(
    mut addresses: Vec<SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<S> {
    let first = getrandom::u32().unwrap_or_default() as usize;
    let count = addresses.len().max(1);
    addresses.rotate_left(first % count);
    let mut left = addresses.into_iter().take(ADDRESSES_MAX);
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        attempts.extend(left.next().map(&attempt));
        let ended = match left.len() {
            0 => attempts.next().await,
            _ => match timeout(ATTEMPT_DELAY, attempts.next()).await {
                Ok(ended) => ended,
                Err(_) => continue,
            },
        };
        match ended {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => failure = error,
            None => return Err(failure),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    fn addresses(count: u16) -> Vec<SocketAddr> {
        (1..=count).map(|port| ([127, 0, 0, 1], port).into()).collect()
    }

    /// Port 1 answers, port 2 refuses, the others are silent.
    async fn attempt(address: SocketAddr) -> io::Result<u16> {
        match address.port() {
            1 => Ok(1),
            2 => Err(io::ErrorKind::ConnectionRefused.into()),
            _ => pending().await,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_answers_is_found_among_those_that_do_not() {
        for _ in 0..50 {
            let begun = Instant::now();
            assert_eq!(connect(addresses(8), attempt).await.unwrap(), 1);
            assert!(begun.elapsed() <= 7 * ATTEMPT_DELAY, "{:?}", begun.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn when_none_answers_the_last_failure_is_told() {
        let refused = connect(addresses(2).split_off(1), attempt).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let nameless = connect(Vec::new(), attempt).await.unwrap_err();
        assert_eq!(nameless.kind(), io::ErrorKind::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn every_address_goes_first_at_times() {
        let answers = |address: SocketAddr| async move { Ok(address.port()) };
        let mut first = Vec::new();
        while first.len() < 3 {
            let port = connect(addresses(3), answers).await.unwrap();
            if !first.contains(&port) {
                first.push(port);
            }
        }
    }
}
