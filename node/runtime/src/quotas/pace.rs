//! The pace of a domain's messages at one edge.
//!
//! Each message takes the next turn, and its connection is not read until that has come (the generic cell rate
//! algorithm). So connections take turns, one alone gets all, and a domain at its quota reaches the shards evenly.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use heronry_broker::{
    link::Conn,
    quotas::{Figure, Totals},
};
use heronry_node_clock::Clock;
use tokio::sync::Notify;

use super::lock;

/// Nanoseconds by which turns may be ahead of the clock: a burst has the messages of this time.
const BURST: u64 = 1_000_000_000;

/// The turns of a domain.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// Messages in a second for the whole cluster; 0 without a quota.
    quota: AtomicU64,
    /// Nanoseconds between two turns at this edge; 0 without a quota.
    interval: AtomicU64,
    /// The end of the last turn that is taken, in nanoseconds since the start.
    taken_until: AtomicU64,
}

impl Pace {
    /// Takes the turns of so many messages. Returns the time before which no further one may be read.
    pub(crate) fn take(&self, messages: u64, now: Duration) -> Option<Duration> {
        let interval = self.interval.load(Relaxed);
        if interval == 0 {
            return None;
        }
        let at = now.as_nanos() as u64;
        let after = |former: u64| former.max(at) + messages * interval;
        let (Ok(former) | Err(former)) = self.taken_until.fetch_update(Relaxed, Relaxed, |it| Some(after(it)));
        (after(former) > at + BURST).then(|| Duration::from_nanos(after(former) - BURST))
    }

    /// Returns whether the quota is another than before.
    pub(super) fn set_quota(&self, quota: Option<u64>, totals: &Totals) -> bool {
        let quota = quota.map_or(0, |quota| quota.max(1));
        let has_changed = self.quota.swap(quota, Relaxed) != quota;
        if has_changed {
            self.taken_until.store(0, Relaxed);
            self.share(totals);
        }
        has_changed
    }

    /// Gives this edge what the others leave of the quota, and at least an equal part.
    pub(super) fn share(&self, totals: &Totals) {
        let quota = self.quota.load(Relaxed);
        let left = quota.saturating_sub(totals.elsewhere(Figure::MessagesPerSecond));
        let part = quota as f64 / (totals.elsewhere(Figure::SendingEdges) + 1) as f64;
        let interval = if quota == 0 { 0.0 } else { 1e9 / part.max(left as f64) };
        self.interval.store(interval.ceil() as u64, Relaxed);
    }
}

/// The connections that wait for a turn. Each is here once at most.
#[derive(Debug, Default)]
pub struct Waiting {
    until: Mutex<BTreeSet<(Duration, u64)>>,
    has_new_first: Notify,
}

impl Waiting {
    /// Has [`Self::next`] return a connection at that time.
    pub fn add(&self, conn: Conn, until: Duration) {
        let mut waiting = lock(&self.until);
        waiting.insert((until, conn.0));
        if waiting.first() == Some(&(until, conn.0)) {
            self.has_new_first.notify_one();
        }
    }

    /// Waits for the connections whose turn is next. Cancel safe.
    pub async fn next(&self, clock: Clock) -> Vec<Conn> {
        loop {
            let now = clock.elapsed();
            let (due, first) = {
                let mut waiting = lock(&self.until);
                let due: Vec<_> = waiting.extract_if(..=(now, u64::MAX), |_| true).collect();
                (due, waiting.first().map(|(until, _)| *until))
            };
            match first {
                _ if !due.is_empty() => return due.into_iter().map(|(_, conn)| Conn(conn)).collect(),
                Some(first) => _ = tokio::time::timeout(first - now, self.has_new_first.notified()).await,
                None => self.has_new_first.notified().await,
            }
        }
    }

    /// Gives all their turn now.
    pub(super) fn end_all(&self) {
        let mut waiting = lock(&self.until);
        *waiting = waiting.iter().map(|(_, conn)| (Duration::ZERO, *conn)).collect();
        self.has_new_first.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages that each of some connections sends in ten seconds, when all send whenever they may.
    fn flood<const N: usize>(pace: &Pace) -> [u64; N] {
        let (start, mut sent) = (Duration::from_secs(100), [0; N]);
        let mut next = [start; N];
        while let Some((at, now)) = next.into_iter().enumerate().min_by_key(|(_, time)| *time)
            && now < start + Duration::from_secs(10)
        {
            sent[at] += 1;
            next[at] = pace.take(1, now).unwrap_or(now + Duration::from_nanos(1));
        }
        sent
    }

    fn paced(quota: u64, (rate, edges): (i64, i64)) -> Pace {
        let (pace, totals, mut elsewhere) = (Pace::default(), Totals::default(), [0; Figure::COUNT]);
        elsewhere[Figure::MessagesPerSecond as usize] = rate;
        elsewhere[Figure::SendingEdges as usize] = edges;
        totals.set_elsewhere(&elsewhere);
        pace.set_quota(Some(quota), &totals);
        pace
    }

    #[test]
    fn one_connection_gets_the_whole_quota_and_several_get_equal_parts() {
        assert_eq!(flood(&paced(100, (0, 0))), [1100]);
        let parts: [u64; 4] = flood(&paced(100, (0, 0)));
        assert!(parts.iter().all(|part| (275..=276).contains(part)), "{parts:?}");
    }

    #[test]
    fn an_edge_gets_what_the_others_leave_and_at_least_its_part() {
        assert_eq!(flood(&paced(100, (20, 1))), [880]);
        assert_eq!(flood(&paced(100, (300, 3))), [275]);
    }

    #[test]
    fn without_a_quota_nothing_waits() {
        let pace = paced(1, (0, 0));
        assert!(pace.take(5, Duration::ZERO).is_some());
        assert!(pace.set_quota(None, &Totals::default()));
        assert_eq!(pace.take(1_000_000, Duration::ZERO), None);
    }
}
