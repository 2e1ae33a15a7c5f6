//! The runner's status: how other nodes learn it, and what it means for their health.

use std::{
    sync::atomic::Ordering,
    time::{Duration, UNIX_EPOCH},
};

use heronry_node_clock::micros;
use heronry_proto::backup::{Order, Role, Status};
use tokio::time::{sleep, timeout};

use crate::{Backups, Error, metrics, standby::SILENCE_MAX};

/// How often a node asks the runner, and how often before its first answer.
const ASK_EVERY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(100));

/// A problem that may pass is one of health after this time.
const TOLERATED: Duration = Duration::from_secs(30);

/// How long a starting node waits to hear whether its cluster is fenced.
const KNOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a stopping node waits for its last mark.
const SHIPPED_TIMEOUT: Duration = Duration::from_secs(2);

/// The problem of a runner that gets no further although nothing has failed, as when a share hangs.
pub(crate) const SLOW: &str = "the store or a core is slow";

/// A time in microseconds since 1970, as operators read and write it.
pub fn written(time: u64) -> String {
    // The formatter ends with the year 9999.
    let since = Duration::from_micros(time).min(Duration::from_secs(253_402_300_799));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since).to_string()
}

impl Backups {
    /// What is wrong: whether it keeps clients out, and a sentence.
    pub fn problems(&self) -> Vec<(bool, String)> {
        let status = self.judged_status();
        let Status { url, problem, .. } = &status;
        let mut problems = Vec::from_iter(match status.role() {
            Role::Fenced => Some((
                true,
                "a standby has taken over, and this cluster serves nobody".to_owned(),
            )),
            Role::Awaiting => Some((
                false,
                "this cluster waits for `heronry restore`: devices are told to try later".to_owned(),
            )),
            _ => None,
        });
        let has_lasted = !problem.is_empty() && self.now() >= status.problem_since + micros(TOLERATED);
        let is_loading = status.role() == Role::Standby && status.reaches == 0;
        if status.is_stuck || has_lasted || is_loading || self.is_late(&status) {
            let problem = if problem.is_empty() {
                "it is reading a base"
            } else {
                problem
            };
            let what = match status.role() {
                Role::Standby | Role::Promoting => "this standby of",
                _ => "the backup to",
            };
            problems.push(match status.reaches {
                0 => (false, format!("{what} {url} has nothing yet: {problem}")),
                time => (false, format!("{what} {url} ends at {}: {problem}", written(time))),
            });
        }
        problems
    }

    /// The status, which has a problem if it has fallen behind.
    pub(crate) fn judged_status(&self) -> Status {
        let mut status = self.status.borrow().clone();
        if status.problem.is_empty() && self.is_late(&status) {
            (status.problem, status.problem_since) = (SLOW.to_owned(), status.reaches);
        }
        status
    }

    fn is_late(&self, status: &Status) -> bool {
        let between_marks = match status.role() {
            Role::Shipping => micros(self.config.backup.mark_interval),
            Role::Standby => SILENCE_MAX,
            _ => return false,
        };
        (1..self.now().saturating_sub(between_marks + micros(TOLERATED))).contains(&status.reaches)
    }

    /// Tells the metrics how far the backup reaches.
    pub fn measure(&self) {
        let status = self.status.borrow();
        let lag = match (status.role(), status.reaches) {
            (Role::Off | Role::Fenced, _) => 0,
            (Role::Unknown | Role::Awaiting, _) if self.config.backup.to.is_none() => 0,
            (_, 0) => micros(self.clock.elapsed()),
            (_, time) => self.now().saturating_sub(time),
        };
        metrics::reaches(status.reaches, lag);
        metrics::written(0, 0);
        metrics::gaps(0);
    }

    /// Waits a moment until the runner has looked at the store, so that a fenced cluster takes no device after a restart,
    /// and one that awaits a restore refuses none.
    pub async fn until_known(&self) {
        if self.needs_status() {
            let mut status = self.status.subscribe();
            let _ = timeout(KNOWN_TIMEOUT, status.wait_for(|status| status.role() != Role::Unknown)).await;
        }
    }

    /// Waits a moment until the store has all that is committed, if this node ships: it may be the last one to stop.
    pub async fn until_shipped(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        let (now, mut status) = (self.now(), self.status.subscribe());
        if self.orders.borrow().is_some() {
            let is_over = |it: &Status| it.role() != Role::Shipping || it.reaches > now || it.is_stuck;
            let _ = timeout(SHIPPED_TIMEOUT, status.wait_for(is_over)).await;
        }
    }

    /// Keeps this node's copy up to date, if its configuration has anything that needs one.
    pub(crate) async fn follow_status(&self) {
        while self.needs_status() {
            if let Ok(status) = self.order(Order::default()).await
                && status.role() != Role::Unknown
                && self.orders.borrow().is_none()
            {
                self.status.send_replace(status);
            }
            let is_known = self.status.borrow().role() != Role::Unknown;
            sleep(if is_known { ASK_EVERY.0 } else { ASK_EVERY.1 }).await;
        }
    }

    /// Waits until this node has heard that the cluster `awaits` a restore, or that it does not.
    pub async fn until_awaiting(&self, awaits: bool) {
        let is_heard = |status: &Status| match status.role() {
            // This node will hear more.
            Role::Unknown if self.needs_status() => false,
            role => (role == Role::Awaiting) == awaits,
        };
        let _ = self.status.subscribe().wait_for(is_heard).await;
    }

    fn needs_status(&self) -> bool {
        self.config.backup.to.is_some() || self.config.backup.await_restore
    }

    /// Notes why the runner does not get further, or that it does.
    pub(crate) fn report(&self, problem: Option<&Error>) {
        self.status.send_modify(|status| {
            if status.problem.is_empty() {
                status.problem_since = self.now();
            }
            status.problem = problem.map(Error::to_string).unwrap_or_default();
            status.is_stuck = problem.is_some_and(Error::is_lasting);
        });
    }
}
