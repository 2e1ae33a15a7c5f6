//! Progress: a slow shard is waited for as long as it makes any (`docs/decisions/0059-waking.md`).
//!
//! A shard is *slow* while its loading, the waking of its accounts, its input, its commits or the answers of other shards take a
//! third of `forward_timeout`. It then tells all shards and edges, as often, that it makes progress. So do all other shards, whose
//! clients may wait for it. A shard without a majority, or one that commits nothing, says nothing. No shard says anything
//! while none is slow.

use std::collections::BTreeMap;
use std::time::Duration;

use super::patience::NOTICES_PER_TIMEOUT;
use crate::engine::session::REMEMBER;
use crate::engine::{BatchNo, Engine, Event, Hooks, Io, Output, Role, Router};
use crate::levels;
use crate::link::{ShardId, ToEdge, ToPeer};

/// What a shard knows of its own progress and of that of others. It outlasts terms.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// When each shard, this one included, has last reported progress, if that was within `forward_timeout`.
    heard: BTreeMap<ShardId, Duration>,
    /// When this shard was last slow.
    late_at: Option<Duration>,
    /// When any shard was last slow, if that was within the time for which repeats are recognized.
    slow_at: Option<Duration>,
    /// An uncommitted batch, and since when it is watched.
    watched: Option<(BatchNo, Duration)>,
    /// The last batch that was committed at the last tick.
    committed: u64,
    /// When this shard was last seen to make progress, unless it has reported that.
    moved_at: Option<Duration>,
    /// For how long this shard has not read its input, and when, if that was within `forward_timeout`.
    lag: Option<(Duration, Duration)>,
}

impl Progress {
    /// Takes the report of a shard.
    pub(crate) fn hears(&mut self, shard: ShardId, is_slow: bool, now: Duration) {
        self.heard.insert(shard, now);
        if is_slow {
            self.slow_at = Some(now);
        }
    }

    /// This shard is slow.
    pub(crate) fn note_late(&mut self, now: Duration) {
        (self.late_at, self.slow_at) = (Some(now), Some(now));
    }

    /// The batches of a round are void.
    pub(crate) fn forget_batches(&mut self) {
        (self.watched, self.committed) = (None, 0);
    }

    /// For how long answers may have waited unread.
    pub(crate) fn lag(&self) -> Duration {
        self.lag.map_or(Duration::ZERO, |(lag, _)| lag)
    }

    /// See [`Engine::makes_progress`].
    pub(crate) fn is_heard(&self, shard: ShardId) -> bool {
        self.heard.contains_key(&shard)
    }

    /// How many shards report progress.
    pub(crate) fn shards(&self) -> usize {
        self.heard.len()
    }
}

impl Engine {
    /// Whether that shard has reported progress within `forward_timeout`. What waits for it is not given up.
    pub fn makes_progress(&self, shard: ShardId) -> bool {
        self.progress.is_heard(shard)
    }

    /// Whether any shard or edge may be waiting for longer than its time-out. What has to outlast such a wait is kept.
    pub fn has_long_waits(&self) -> bool {
        self.progress.slow_at.is_some() || self.progress.lag.is_some()
    }

    /// A message that has waited for another shard `since` then is answered. The delay may be in a link, where neither
    /// shard sees it otherwise.
    #[inline]
    pub fn note_answer(&mut self, since: Duration, now: Duration) {
        if now.as_secs() != since.as_secs() && now.saturating_sub(since) >= self.notice_interval() {
            self.progress.note_late(now);
        }
    }

    /// See `Shard::fell_behind`.
    pub fn fell_behind(&mut self, lag: Duration, now: Duration) {
        if lag >= self.progress.lag() {
            self.progress.lag = Some((lag, now));
        }
        if lag >= self.notice_interval() {
            self.progress.note_late(now);
        }
        self.await_unread_attachments(now);
    }

    pub(crate) fn notice_interval(&self) -> Duration {
        self.config.limits.forward_timeout / NOTICES_PER_TIMEOUT
    }

    /// Looks at the commits since the last tick. Returns whether there were any, or none is awaited.
    fn watch_commits(&mut self, now: Duration) -> bool {
        let (uncommitted, interval) = (self.pipeline.uncommitted(), self.notice_interval());
        let newest = self.pipeline.waits_for(None);
        let progress = &mut self.progress;
        progress
            .watched
            .take_if(|(batch, _)| self.pipeline.is_committed(*batch));
        if uncommitted > 0 && now >= progress.watched.get_or_insert((newest, now)).1 + interval {
            progress.note_late(now);
        }
        let committed = newest.0.saturating_sub(uncommitted);
        std::mem::replace(&mut progress.committed, committed) != committed || uncommitted == 0
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Forgets old reports, and sends its own when that is due.
    pub(crate) fn tick_progress(&mut self, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let (now, timeout) = (io.elapsed, engine.config.limits.forward_timeout);
        let is_recent = |at: Duration| now.saturating_sub(at) <= timeout;
        let has_moved = match engine.role {
            Role::Following | Role::Sealed => {
                engine.progress.moved_at = None;
                false
            }
            Role::Loading | Role::CatchingUp => true,
            Role::Leading => engine.watch_commits(now),
        };
        let kept = REMEMBER.max(engine.config.limits.forward_timeout_max() + timeout);
        let (id, interval) = (engine.id, engine.notice_interval());
        let progress = &mut engine.progress;
        progress.heard.retain(|_, at| is_recent(*at));
        progress.lag.take_if(|(_, at)| !is_recent(*at));
        progress.slow_at.take_if(|at| now.saturating_sub(*at) > kept);
        let is_due = progress.heard.get(&id).is_none_or(|at| now >= *at + interval);
        let is_slow = progress.late_at.is_some_and(is_recent);
        if has_moved {
            progress.moved_at = Some(now);
        }
        let has_news = progress.moved_at.is_some_and(|at| now <= at + interval);
        if !(has_news && is_due && progress.slow_at.is_some_and(is_recent))
            || engine.feature_level < levels::PROGRESS
            || engine.is_dormant()
        {
            return;
        }
        engine.progress.moved_at = None;
        engine.progress.heard.insert(id, now);
        engine.revocations.prolong(now, kept);
        let (term, message) = (engine.term, ToEdge::Progressing);
        io.out.push(Output::AllEdges { term, message });
        if is_slow {
            io.out.push(Output::Count(Event::Slow));
        }
        for shard in self.engine.other_shards() {
            self.to_peer(shard, ToPeer::Progressing { is_slow }, io);
        }
    }
}
