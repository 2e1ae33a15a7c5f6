//! Save time of votes: how long this replica's disk takes to make one durable, which says how long an election may
//! take.

use std::{sync::Mutex, time::Duration};

use tokio::time::Instant;

use super::lease::lock;

/// The save time of one replica's votes. They are saved one at a time.
#[derive(Debug, Default)]
pub(super) struct SaveTime(Mutex<Measured>);

#[derive(Debug, Default)]
struct Measured {
    /// What votes took lately.
    usual: Duration,
    /// When the vote was begun that is being saved.
    since: Option<Instant>,
}

impl SaveTime {
    /// A vote is given to the disk.
    pub(super) fn begin(&self) {
        lock(&self.0).since = Some(Instant::now());
    }

    /// It is durable.
    pub(super) fn end(&self) {
        let mut measured = lock(&self.0);
        let took = measured.since.take().map_or(Duration::ZERO, |since| since.elapsed());
        // One that was slow is remembered for a few.
        measured.usual = took.max(measured.usual / 2);
    }

    /// What a vote takes now: as long as those before it, or as the one that is being saved has taken so far.
    pub(super) fn now(&self) -> Duration {
        let measured = lock(&self.0);
        let so_far = measured.since.map_or(Duration::ZERO, |since| since.elapsed());
        measured.usual.max(so_far)
    }
}
