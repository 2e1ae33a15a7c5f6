//! Traffic limits. How much those may say who have a session: of a connection, an account, a block of addresses, and
//! all of them.
//!
//! Each has a bucket that fills within a minute. A stanza takes what is more, its part of the stanzas or its part of
//! the bytes, so that one number keeps both rates. Whoever finds a bucket empty is read later; nobody is refused
//! anything. Accounts and blocks are not in a table: each has a place in two rows of buckets, by its hash, and the
//! fuller one counts. So a million of them cost what a few do, and one that is empty stands in the way of somebody
//! else's only when both places are the same.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// In how much time a bucket that is empty is full again.
const PERIOD: Duration = Duration::from_secs(60);

/// Buckets in a row.
const BUCKETS: usize = 1 << 14;

/// How much may be said in a minute, all at once if need be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flow {
    /// Stanzas.
    pub(crate) stanzas: u32,
    /// Their bytes.
    pub(crate) bytes: u64,
}

impl Flow {
    /// The nanoseconds of a bucket that a stanza takes.
    fn cost(self, bytes: usize) -> u64 {
        let period = PERIOD.as_nanos() as u64;
        let of_bytes = u128::from(period) * bytes as u128 / u128::from(self.bytes.max(1));
        (period / u64::from(self.stanzas.max(1))).max(u64::try_from(of_bytes).unwrap_or(u64::MAX).min(period))
    }
}

/// Bounds on what is said; without one as much as anybody likes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TrafficLimits {
    pub(crate) connection: Option<Flow>,
    pub(crate) account: Option<Flow>,
    pub(crate) block: Option<Flow>,
    pub(crate) all: Option<Flow>,
    /// Streams of an account that may end in a minute because of what its devices do; the next ones are not read at
    /// once.
    pub(crate) faults: Option<Flow>,
    /// How long a connection may go on finding its bucket empty. Then: `policy-violation`. Zero: for ever.
    pub(crate) patience: Duration,
}

/// What all connections take from.
pub(super) struct Traffic {
    limits: TrafficLimits,
    accounts: Shared,
    blocks: Shared,
    faults: Shared,
    all: AtomicU64,
    hasher: RandomState,
}

/// What one connection has: few bytes, for there are a million of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowance {
    /// When its own bucket is full again, in nanoseconds since the start.
    full_at: u64,
    /// Where the buckets of its account are, and of its block.
    account: u32,
    block: u32,
    /// Since when it has had to wait again and again, in seconds since the start; 0: it has not.
    pressing_since: u32,
}

/// What became of a stanza's share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// There is more.
    More,
    /// The next stanza has to wait: that bucket is empty.
    Empty(&'static str),
    /// So it has been for too long.
    TooLong,
}

impl Traffic {
    pub(super) fn new(limits: TrafficLimits) -> Self {
        Self {
            accounts: Shared::new(limits.account),
            blocks: Shared::new(limits.block),
            faults: Shared::new(limits.faults),
            all: AtomicU64::new(0),
            hasher: RandomState::new(),
            limits,
        }
    }

    /// Whether anything is bounded.
    pub(super) fn is_bounded(&self) -> bool {
        let limits = &self.limits;
        limits.connection.is_some()
            || limits.account.is_some()
            || limits.block.is_some()
            || limits.all.is_some()
            || limits.faults.is_some()
    }

    /// What a connection of this account, from this block of addresses, has.
    pub(super) fn allowance(&self, account: impl Hash, block: impl Hash) -> Allowance {
        // The two halves of the number are places in the two rows.
        let place = |hash: u64| hash as u32;
        Allowance {
            account: place(self.hasher.hash_one(account)),
            block: place(self.hasher.hash_one(block)),
            ..Allowance::default()
        }
    }

    /// A stream ends because of what its device has done.
    pub(super) fn is_at_fault(&self, allowance: &Allowance, now: Duration) {
        if let Some(flow) = self.limits.faults {
            self.faults.take(allowance.account, flow.cost(0), now.as_nanos() as u64);
        }
    }

    /// Whether streams of this account have ended so often through its own fault that a new one has to wait: who is
    /// thrown out and is back at once would otherwise cost as much as it likes.
    pub(super) fn comes_back_too_soon(&self, allowance: &Allowance, now: Duration) -> bool {
        self.limits.faults.is_some_and(|flow| {
            let empty = self.faults.emptiness(allowance.account, now.as_nanos() as u64);
            empty + flow.cost(0) > PERIOD.as_nanos() as u64
        })
    }

    /// The keys and values that bound the bucket which [`Taken::Empty`] names.
    #[cold]
    pub(super) fn limit_of(&self, whose: &str) -> String {
        let flow = match whose {
            "connection" => self.limits.connection,
            "account" => self.limits.account,
            "address" => self.limits.block,
            _ => {
                let stanzas = self.limits.all.map_or(0, |flow| flow.stanzas);
                return format!("limits.rate.stanzas_per_minute: {stanzas}");
            }
        };
        let (stanzas, bytes) = flow.map_or((0, 0), |flow| (flow.stanzas, flow.bytes));
        format!(
            "limits.rate.stanzas_per_{whose}_per_minute: {stanzas}, limits.rate.bytes_per_{whose}_per_minute: {bytes}"
        )
    }

    /// Takes the share of a stanza of so many bytes.
    pub(super) fn take(&self, allowance: &mut Allowance, bytes: usize, now: Duration) -> Taken {
        let at = now.as_nanos() as u64;
        let period = PERIOD.as_nanos() as u64;
        let mut empty = None;
        let mut note = |left: bool, whose: &'static str| {
            if !left {
                empty.get_or_insert(whose);
            }
        };
        if let Some(flow) = self.limits.connection {
            allowance.full_at = allowance.full_at.max(at) + flow.cost(bytes);
            note(allowance.full_at - at < period, "connection");
        }
        if let Some(flow) = self.limits.account {
            note(
                self.accounts.take(allowance.account, flow.cost(bytes), at) < period,
                "account",
            );
        }
        if let Some(flow) = self.limits.block {
            note(
                self.blocks.take(allowance.block, flow.cost(bytes), at) < period,
                "address",
            );
        }
        if let Some(flow) = self.limits.all {
            note(take(&self.all, flow.cost(bytes), at) < period, "all");
        }
        let Some(whose) = empty else {
            if allowance.full_at.saturating_sub(at) < period / 2 {
                allowance.pressing_since = 0;
            }
            return Taken::More;
        };
        // Whoever has to wait because of others does not press.
        if whose == "connection" {
            let seconds = u32::try_from(now.as_secs()).unwrap_or(u32::MAX).max(1);
            if allowance.pressing_since == 0 {
                allowance.pressing_since = seconds;
            }
            let pressing = Duration::from_secs((seconds - allowance.pressing_since).into());
            if !self.limits.patience.is_zero() && pressing >= self.limits.patience {
                return Taken::TooLong;
            }
        }
        Taken::Empty(whose)
    }
}

/// Buckets by hash.
struct Shared([Box<[AtomicU64]>; 2]);

impl Shared {
    fn new(flow: Option<Flow>) -> Self {
        let buckets = if flow.is_some() { BUCKETS } else { 0 };
        let row = || (0..buckets).map(|_| AtomicU64::new(0)).collect();
        Self([row(), row()])
    }

    /// Takes from both places; gives how empty the fuller one is.
    fn take(&self, place: u32, cost: u64, at: u64) -> u64 {
        let taken = self.buckets(place).map(|bucket| take(bucket, cost, at));
        taken.min().unwrap_or_default()
    }

    /// How empty the fuller one is.
    fn emptiness(&self, place: u32, at: u64) -> u64 {
        let empty = |bucket: &AtomicU64| bucket.load(Ordering::Relaxed).saturating_sub(at);
        self.buckets(place).map(empty).min().unwrap_or_default()
    }

    fn buckets(&self, place: u32) -> impl Iterator<Item = &AtomicU64> {
        let places = [place as usize % BUCKETS, (place >> 16) as usize % BUCKETS];
        self.0.iter().zip(places).filter_map(|(row, place)| row.get(place))
    }
}

/// Takes from a bucket; gives how empty it is then. What two threads take at once may count once: nobody is harmed by
/// that.
fn take(bucket: &AtomicU64, cost: u64, at: u64) -> u64 {
    // One that is empty gets no emptier: what it has to wait for is a stanza, not all that was said before.
    let most = at + PERIOD.as_nanos() as u64 + cost;
    let full_at = (bucket.load(Ordering::Relaxed).max(at) + cost).min(most);
    bucket.store(full_at, Ordering::Relaxed);
    full_at - at
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1000);

    fn flow(stanzas: u32, bytes: u64) -> Option<Flow> {
        Some(Flow { stanzas, bytes })
    }

    /// How many stanzas somebody says until it has to wait, and whose bucket is empty then.
    fn said(traffic: &Traffic, allowance: &mut Allowance, bytes: usize, now: Duration) -> (usize, Taken) {
        let mut said = 0;
        loop {
            said += 1;
            match traffic.take(allowance, bytes, now) {
                Taken::More if said < 10_000 => {}
                taken => return (said, taken),
            }
        }
    }

    #[test]
    fn a_connection_says_so_many_stanzas_and_bytes_in_a_minute() {
        let traffic = Traffic::new(TrafficLimits {
            connection: flow(600, 60_000),
            ..TrafficLimits::default()
        });
        let mut small = traffic.allowance("a", 1);
        assert_eq!(said(&traffic, &mut small, 10, NOW), (600, Taken::Empty("connection")));
        // Ten a second come back.
        let later = NOW + Duration::from_secs(1);
        assert_eq!(said(&traffic, &mut small, 10, later), (10, Taken::Empty("connection")));
        let mut large = traffic.allowance("a", 1);
        assert_eq!(said(&traffic, &mut large, 1000, NOW), (60, Taken::Empty("connection")));
    }

    #[test]
    fn connections_of_an_account_and_of_a_block_share() {
        let traffic = Traffic::new(TrafficLimits {
            account: flow(100, u64::MAX),
            block: flow(150, u64::MAX),
            ..TrafficLimits::default()
        });
        let [mut one, mut two, mut other, mut elsewhere] =
            [("a", 1), ("a", 1), ("b", 1), ("b", 2)].map(|(account, block)| traffic.allowance(account, block));
        assert_eq!(said(&traffic, &mut one, 1, NOW), (100, Taken::Empty("account")));
        assert_eq!(said(&traffic, &mut two, 1, NOW), (1, Taken::Empty("account")));
        assert_eq!(said(&traffic, &mut other, 1, NOW), (49, Taken::Empty("address")));
        assert_eq!(said(&traffic, &mut elsewhere, 1, NOW), (51, Taken::Empty("account")));
    }

    #[test]
    fn whoever_presses_for_too_long_is_told_to_go() {
        let traffic = Traffic::new(TrafficLimits {
            connection: flow(60, u64::MAX),
            patience: Duration::from_secs(10),
            ..TrafficLimits::default()
        });
        let mut allowance = traffic.allowance("a", 1);
        let second = Duration::from_secs(1);
        let ended = (0..100).find(|n| said(&traffic, &mut allowance, 1, NOW + second * *n).1 == Taken::TooLong);
        assert_eq!(ended, Some(10));
        // A pause makes up for it.
        let mut polite = traffic.allowance("a", 1);
        for n in 0..10 {
            assert_eq!(
                said(&traffic, &mut polite, 1, NOW + PERIOD * n).1,
                Taken::Empty("connection")
            );
        }
    }

    #[test]
    fn whoever_is_thrown_out_again_and_again_has_to_wait() {
        let traffic = Traffic::new(TrafficLimits {
            faults: flow(6, u64::MAX),
            ..TrafficLimits::default()
        });
        let [juliet, romeo] = ["juliet", "romeo"].map(|account| traffic.allowance(account, 1));
        for fault in 0..6 {
            assert!(!traffic.comes_back_too_soon(&juliet, NOW), "{fault}");
            traffic.is_at_fault(&juliet, NOW);
        }
        assert!(traffic.comes_back_too_soon(&juliet, NOW));
        assert!(!traffic.comes_back_too_soon(&romeo, NOW));
        assert!(!traffic.comes_back_too_soon(&juliet, NOW + PERIOD / 5));
    }

    #[test]
    fn without_bounds_nobody_waits() {
        let traffic = Traffic::new(TrafficLimits::default());
        assert!(!traffic.is_bounded());
        let mut allowance = traffic.allowance("a", 1);
        assert_eq!(said(&traffic, &mut allowance, 1 << 20, NOW), (10_000, Taken::More));
    }

    #[test]
    fn what_a_million_connections_have_is_small() {
        assert!(size_of::<Allowance>() <= 24);
    }

    #[test]
    fn an_empty_bucket_is_named_by_its_keys_and_values() {
        let traffic = Traffic::new(TrafficLimits {
            block: flow(6, 600),
            ..TrafficLimits::default()
        });
        let (_, Taken::Empty(whose)) = said(&traffic, &mut Allowance::default(), 1, NOW) else {
            panic!("no bucket is empty");
        };
        assert_eq!(
            traffic.limit_of(whose),
            "limits.rate.stanzas_per_address_per_minute: 6, limits.rate.bytes_per_address_per_minute: 600"
        );
    }
}
