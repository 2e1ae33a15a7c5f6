//! The bound on guessing: an address may show only so many wrong secrets.
//!
//! Only a secret that this node has not judged before is a guess. So a script that repeats a removed key blocks nobody,
//! and those who work go on while a guesser shares their address, as all do behind a proxy.

use std::{
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};

use axum::http::request::Parts;
use quick_cache::sync::Cache;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tonic::Status;

use crate::{metrics, transport::Peer};

/// An address has one wrong guess in this time, after a burst of [`BURST`].
const INTERVAL: Duration = Duration::from_secs(3);
const BURST: u32 = 20;

/// Addresses, and secrets, that are remembered. Full: those used least are forgotten.
const REMEMBERED_MAX: usize = 4096;

/// The guesses at one node.
pub(super) struct Guesses {
    /// When each address has its whole burst again.
    rested_at: Cache<Option<IpAddr>, Instant>,
    judged: Cache<Vec<u8>, ()>,
}

impl Default for Guesses {
    fn default() -> Self {
        Self {
            rested_at: Cache::new(REMEMBERED_MAX),
            judged: Cache::new(REMEMBERED_MAX),
        }
    }
}

impl Guesses {
    /// Refuses a request whose address has no guess left, unless its secret has been judged before.
    pub(super) fn admit(&self, head: &Parts, secret: Option<&str>) -> Result<(), Status> {
        let rested_at = self.rested_at.get(&source(head));
        let has_guess = rested_at.is_none_or(|at| at <= Instant::now() + INTERVAL * (BURST - 1));
        if has_guess || secret.is_some_and(|secret| self.judged.get(&digest(secret)).is_some()) {
            return Ok(());
        }
        metrics::refused("guesses");
        Err(Status::resource_exhausted(
            "too many wrong keys have come from this address: try again in a few seconds",
        ))
    }

    /// Notes that a secret has been judged.
    pub(super) fn note(&self, head: &Parts, secret: &str, is_right: bool) {
        let digest = digest(secret);
        if self.judged.get(&digest).is_some() {
            return;
        }
        self.judged.insert(digest, ());
        if !is_right {
            self.charge(head);
        }
    }

    /// Takes a guess from the address of a request.
    pub(super) fn charge(&self, head: &Parts) {
        let (source, now) = (source(head), Instant::now());
        let rested_at = self.rested_at.get(&source).map_or(now, |at| at.max(now));
        self.rested_at.insert(source, rested_at + INTERVAL);
    }
}

fn digest(secret: &str) -> Vec<u8> {
    Sha256::digest(secret).to_vec()
}

/// A host of IPv6 has a whole network of 64 bits.
fn source(head: &Parts) -> Option<IpAddr> {
    Some(match head.extensions.get::<Peer>()?.address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address @ IpAddr::V4(_) => address,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(address: &str) -> Parts {
        let (mut head, ()) = axum::http::Request::new(()).into_parts();
        head.extensions.insert(Peer {
            address: address.parse().unwrap(),
            has_tls: false,
        });
        head
    }

    #[tokio::test(start_paused = true)]
    async fn a_guesser_has_a_burst_and_then_waits_while_known_secrets_go_on() {
        let (guesses, head) = (Guesses::default(), from("2001:db8::1"));
        let guess = |secret: &str| {
            let is_admitted = guesses.admit(&head, Some(secret)).is_ok();
            if is_admitted {
                guesses.note(&head, secret, secret == "right");
            }
            is_admitted
        };
        assert!(guess("right"));
        assert!((0..100).all(|_| guess("removed")));
        assert_eq!((0..100).filter(|number| guess(&number.to_string())).count(), 19);
        assert!(guess("right"));
        assert!(guesses.admit(&from("2001:db8::2"), None).is_err());
        assert!(guesses.admit(&from("2001:db8:1::1"), None).is_ok());
        tokio::time::advance(INTERVAL).await;
        assert_eq!((guess("one"), guess("two")), (true, false));
    }
}
