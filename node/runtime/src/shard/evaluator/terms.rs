//! Terms of an evaluator: it loads ahead, leads, starts over and follows.

use std::sync::Arc;
use std::time::Duration;

use heronry_broker::{
    link::Term,
    shard::{Io, Output, Shard},
};
use heronry_cluster::Leadership;
use heronry_rows::{RowsError, Timestamp};

use super::Evaluator;
use crate::shard::{Control, metrics};

/// How long a follower keeps what it has loaded ahead, if no entry outdates that.
const FORECAST_TIME: Duration = Duration::from_secs(10);

/// For so long after a false alarm, only a broken link makes a follower load ahead. A leader that misses pings is mostly
/// overloaded, and loading would take yet more of the processors.
const WARY_TIME: Duration = Duration::from_secs(60);

/// A shard whose devices wait for it takes one more slice for each such time that it has waited for its turn.
const WAIT_PER_SLICE: Duration = Duration::from_millis(10);

/// The most slices of one turn.
const SLICES_MAX: u128 = 16;

/// From a failed load to the next attempt. A read may fail for a passing reason, such as too many open files.
const RELOAD_AFTER: Duration = Duration::from_secs(10);

impl Evaluator {
    /// This node leads the shard: in a new term, or again in the one it was in.
    pub(super) fn lead(&mut self, term: u64) {
        self.leads_again = None;
        if self.shard.term().term == term {
            if !self.shard.is_following() {
                return;
            }
            if self.proposer.is_awaiting(term) {
                // The rows must hold what it had proposed before it followed.
                self.leads_again = Some(term);
                return;
            }
        }
        self.check_forecast();
        if self.forecast.take().is_some() {
            metrics::loaded_ahead("used");
        }
        self.floor = self.group.last_at();
        self.now = self.now.max(Timestamp(self.floor.0 + 1));
        let mut begun = self.begin(|shard, io| shard.lead(term, io));
        while begun && self.shard.term() <= self.former {
            // An actor before this one was in this term: what it said must not be taken for what we say.
            self.out.clear();
            begun = self.begin(Shard::failed);
        }
    }

    /// A proposal has failed: everything evaluated since is void.
    pub(super) fn start_over(&mut self) {
        let leading = *self.group.leadership().borrow();
        let term = self.shard.term().term;
        if matches!(leading, Leadership::Leader { term: leading } if leading.0 == term) {
            self.begin(Shard::failed);
        } else {
            self.follow();
        }
    }

    fn begin(&mut self, begin: impl FnOnce(&mut Shard, &mut Io<'_>) -> Result<(), RowsError>) -> bool {
        self.tickets.clear();
        self.committing.clear();
        self.entities.clear();
        self.taken.clear();
        self.unleased = None;
        let is_begun = self.load_with(begin);
        if is_begun {
            self.proposer.begin(self.shard.term());
            self.around
                .statuses
                .begins(self.id, self.shard.term(), self.shard.map().shards());
        }
        is_begun
    }

    pub(super) fn follow(&mut self) {
        self.drop_forecast();
        self.out.clear();
        self.step(Shard::follow);
        self.leads_again = None;
        self.unleased = None;
        self.around.router.resigns(self.id);
        self.tickets.clear();
        self.committing.clear();
        self.entities.clear();
        self.proposer.begin(Term::default());
    }

    /// Has a follower load its sessions while it waits for the lease of a silent leader to end.
    pub(super) fn load_ahead(&mut self) {
        self.check_forecast();
        let router = &self.around.router;
        let is_linked = || {
            router
                .leader(self.id)
                .is_some_and(|node| router.linked().contains(&node))
        };
        if self.shard.is_following()
            && !(self.elapsed < self.wary_until && is_linked())
            && self.leads_again.is_none()
            && self.forecast.is_none()
            && let Some((forecast, unapplied)) = self.group.forecast()
        {
            self.forecast = Some((forecast, self.elapsed + FORECAST_TIME));
            self.load_with(|shard, io| shard.load_ahead(&unapplied, io));
        }
    }

    /// Forgets what was loaded ahead, if it is outdated or old.
    pub(super) fn check_forecast(&mut self) {
        if let Some((forecast, until)) = self.forecast
            && !(self.elapsed < until && self.group.confirms(forecast))
        {
            self.drop_forecast();
        }
    }

    /// Forgets what was loaded ahead.
    pub(super) fn drop_forecast(&mut self) {
        if self.forecast.take().is_some() {
            metrics::loaded_ahead("dropped");
            self.wary_until = self.elapsed + WARY_TIME;
            self.step(Shard::follow);
        }
    }

    /// Asks for a turn for the next slice.
    pub(super) fn recover_later(&mut self) {
        self.turn_asked_at = self.around.clock.elapsed();
        let (id, inboxes) = (self.id, Arc::clone(self.around.router.inboxes()));
        let scheduler = Arc::clone(&self.around.scheduler);
        let turn = async move { inboxes.of(id).map(|inbox| inbox.control(Control::Recover)) };
        tokio::spawn(async move { scheduler.run(turn).await });
    }

    /// Takes a turn of recovery. With one slice for each, busy shards would starve one that begins a term.
    pub(super) fn recover(&mut self) {
        self.check_forecast();
        let earned = self.elapsed.saturating_sub(self.turn_asked_at).as_micros() / WAIT_PER_SLICE.as_micros();
        self.load_with(Shard::recover);
        for _ in 1..=earned.min(SLICES_MAX - 1) {
            let is_awaited = !(self.shard.is_following() || self.shard.is_leading());
            if !is_awaited || self.out.pop_if(|output| matches!(output, Output::Recover)).is_none() {
                return;
            }
            self.load_with(Shard::recover);
        }
    }

    /// Begins the term whose rows could not be loaded, if this node still leads the group.
    pub(super) fn reload_if_due(&mut self) {
        if self.reloads_at.take_if(|at| *at <= self.elapsed).is_some() && self.shard.is_following() {
            let leadership = *self.group.leadership().borrow();
            if let Leadership::Leader { term } = leadership {
                self.lead(term.0);
            }
        }
    }

    /// Takes a step that loads rows. If it fails, the shard follows until its next attempt.
    pub(super) fn load_with(&mut self, load: impl FnOnce(&mut Shard, &mut Io<'_>) -> Result<(), RowsError>) -> bool {
        let former = self.shard.map().shards();
        let loaded = self.step(load);
        if self.shard.map().shards() != former {
            // Successors may have said that they lead before this shard knew of them.
            self.around.router.introduce(self.id);
        }
        if let Err(error) = &loaded {
            tracing::error!(shard = self.id.0, %error, "the shard cannot begin its term");
            self.reloads_at = Some(self.elapsed + RELOAD_AFTER);
            self.follow();
        }
        loaded.is_ok()
    }
}
