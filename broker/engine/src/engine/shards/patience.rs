//! Patience: how long a shard waits for another one (`docs/decisions/0059-waking.md`).
//!
//! `forward_timeout` is meant for a shard that nobody leads. A new leader that is slow to take over says so, and messages
//! wait longer for a while. All waits grow together, so they still end in the order in which they began. A shard that reports
//! [progress](super::progress) is waited for without a limit.

use std::time::Duration;

use crate::engine::{Engine, Hooks, Io, Limits, Role, Router};
use crate::levels;
use crate::link::ToPeer;

/// How often in `forward_timeout` a new leader says that it is still taking over.
pub(crate) const NOTICES_PER_TIMEOUT: u32 = 3;

/// No wait is made longer than this. It is below the edges' default `orphan_timeout`, and both together are below the minute
/// in which sessions recognize repeats.
const LENGTHENED_MAX: Duration = Duration::from_secs(25);

/// Stands for a wait without a limit, in sums that must not overflow.
const UNLIMITED: Duration = Duration::from_hours(24 * 365);

/// What a shard knows of slow takeovers. It outlasts terms.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    /// When this shard has begun its term, or has last said that it is taking over.
    pub(crate) said_at: Duration,
    /// When any shard has last said so, while messages wait longer for that.
    pub(crate) heard_at: Option<Duration>,
}

impl Limits {
    /// The longest wait for a shard that reports no progress. What has to outlast another shard's wait takes this, and
    /// is kept while the shard [has long waits](Engine::has_long_waits).
    pub fn forward_timeout_max(&self) -> Duration {
        let lengthened = self.forward_timeout.saturating_mul(5) / 2;
        lengthened.min(LENGTHENED_MAX).max(self.forward_timeout)
    }
}

impl Engine {
    /// How long a message may wait for another shard at present. One for a known shard also waits while that
    /// [makes progress](Self::makes_progress).
    #[inline]
    pub fn forward_timeout(&self) -> Duration {
        let timeout = match self.patience.heard_at {
            _ if self.progress.shards() >= usize::from(self.config.map.shards()) => UNLIMITED,
            Some(_) => self.config.limits.forward_timeout_max(),
            None => self.config.limits.forward_timeout,
        };
        timeout + self.progress.lag()
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Forgets an old notice, and sends its own when that is due.
    pub(crate) fn tick_patience(&mut self, io: &mut Io<'_>) {
        let (patience, limits) = (&mut self.engine.patience, &self.engine.config.limits);
        patience
            .heard_at
            .take_if(|at| io.elapsed.saturating_sub(*at) > limits.forward_timeout_max());
        if matches!(self.engine.role, Role::Loading | Role::CatchingUp)
            && io.elapsed.saturating_sub(patience.said_at) >= limits.forward_timeout / NOTICES_PER_TIMEOUT
        {
            self.ask_for_patience(io);
            self.engine.progress.note_late(io.elapsed);
        }
        self.tick_progress(io);
    }

    /// Tells all shards that this one is taking over.
    pub(crate) fn ask_for_patience(&mut self, io: &mut Io<'_>) {
        if self.engine.feature_level >= levels::SLOW_TAKEOVERS {
            (self.engine.patience.said_at, self.engine.patience.heard_at) = (io.elapsed, Some(io.elapsed));
            for shard in self.engine.other_shards() {
                self.to_peer(shard, ToPeer::TakingOver, io);
            }
        }
    }
}
