//! Watches of operators: live views of the publishes that match a filter, and counters that give the rates of topics.
//!
//! Both exist only while they are asked for, and change nothing. Without any, a publish costs one test.

use std::collections::BTreeMap;
use std::time::Duration;

use heronry_broker_engine::browse;
use heronry_broker_engine::browse::{Browsed, Flow, Publication};
use heronry_broker_engine::topic_index::unqualified;
use heronry_mqtt::topic;

/// Live views of one shard at a time. Full: the next is refused.
const VIEWS_MAX: usize = 32;

/// Bytes of a payload in a live view, and of all payloads that wait in one. Full: publishes are skipped and counted.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const VIEW_BYTES_MAX: usize = 256 << 10;

/// A live view ends when it has not been asked for so long.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Names whose publishes one shard counts. Full: further ones have no rate.
const COUNTERS_MAX: usize = 4096;

/// A counter ends when it has not been asked for so long.
const COUNTER_TIMEOUT: Duration = Duration::from_secs(20);

/// A rate is taken over the last one to two such periods, if it is asked for in each.
const RATE_PERIOD: Duration = Duration::from_secs(5);

/// A counter that is younger gives no rate.
const RATE_TIME_MIN: Duration = Duration::from_millis(500);

/// The watches of a shard.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    views: Vec<View>,
    /// By the qualified name of a topic or a branch.
    counters: BTreeMap<Box<str>, Counter>,
}

#[derive(Debug)]
struct View {
    request: browse::View,
    asked: Duration,
    waiting: Browsed,
    bytes: usize,
}

#[derive(Debug)]
struct Counter {
    /// The counts since the counter began, with the time at which it was last asked for.
    now: Count,
    /// What it was when the last two periods began, the earlier first.
    marks: [Count; 2],
}

#[derive(Clone, Copy, Debug)]
struct Count {
    at: Duration,
    own: u64,
    below: u64,
}

impl Watches {
    /// Whether [`Self::published`] has anything to do.
    pub(crate) fn is_active(&self) -> bool {
        !self.views.is_empty() || !self.counters.is_empty()
    }

    /// A qualified topic has taken a publish.
    pub(super) fn published(&mut self, topic: &str, publication: impl Fn() -> Publication) {
        if let Some(counter) = self.counters.get_mut(topic) {
            counter.now.own += 1;
        }
        for (end, _) in topic.match_indices('/').skip(1) {
            if let Some(counter) = self.counters.get_mut(&topic[..end]) {
                counter.now.below += 1;
            }
        }
        for view in self.views.iter_mut().filter(|view| view.shows(topic)) {
            let waiting = &mut view.waiting;
            if waiting.publications.len() >= view.request.publications_max as usize || view.bytes >= VIEW_BYTES_MAX {
                waiting.skipped += 1;
                continue;
            }
            let publication = publication().cut(PAYLOAD_BYTES_MAX);
            view.bytes += publication.payload.len();
            waiting.publications.push(publication);
        }
    }

    /// Begins or continues a live view, and hands out what waits in it; `None` if there are too many.
    pub(super) fn view(&mut self, request: &browse::View, elapsed: Duration) -> Option<Browsed> {
        if let Some(view) = self.views.iter_mut().find(|view| view.request.id == request.id) {
            (view.asked, view.bytes) = (elapsed, 0);
            return Some(std::mem::take(&mut view.waiting));
        }
        if self.views.len() >= VIEWS_MAX {
            return None;
        }
        self.views.push(View {
            request: request.clone(),
            asked: elapsed,
            waiting: Browsed::default(),
            bytes: 0,
        });
        Some(Browsed {
            has_begun: true,
            ..Browsed::default()
        })
    }

    /// Begins or continues to count the publishes to and below a qualified name, and gives those of the last seconds.
    pub(super) fn flow(&mut self, name: &str, at: Duration) -> Option<Flow> {
        if self.counters.len() < COUNTERS_MAX && !self.counters.contains_key(name) {
            let now = Count { at, own: 0, below: 0 };
            self.counters.insert(name.into(), Counter { now, marks: [now; 2] });
        }
        let Counter { now, marks } = self.counters.get_mut(name)?;
        now.at = at;
        if at >= marks[1].at + RATE_PERIOD {
            *marks = [marks[1], *now];
        }
        let time = at.saturating_sub(marks[0].at);
        (time >= RATE_TIME_MIN).then(|| Flow {
            own: now.own - marks[0].own,
            below: now.below - marks[0].below,
            micros: u64::try_from(time.as_micros()).unwrap_or(u64::MAX),
        })
    }

    /// Ends the watches that are not asked for any more.
    pub(crate) fn expire(&mut self, elapsed: Duration) {
        self.views.retain(|view| elapsed < view.asked + VIEW_TIMEOUT);
        self.counters
            .retain(|_, counter| elapsed < counter.now.at + COUNTER_TIMEOUT);
    }
}

impl View {
    fn shows(&self, name: &str) -> bool {
        let filter = &self.request.filter;
        filter.split('/').next() == name.split('/').next() && topic::matches(unqualified(filter), unqualified(name))
    }
}
