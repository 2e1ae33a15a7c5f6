//! The overview in the Admin service: figures of all nodes, and their rates since the previous look.
//!
//! Nodes are asked only when a caller asks, and all callers within a second share one answer.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use heronry_broker::quotas::Figure;
use heronry_node_control::NodeFigures;
use heronry_proto::administer::{Figures, Histogram};
use tokio::time::Instant;
use tonic::Status;

use super::service::AdminService;

/// How long an overview is given again: a little less than a second, so that one look a second gets a new one each.
const FRESH: Duration = Duration::from_millis(900);

/// Rates are taken since the previous look unless that is older.
const RATE_TIME_MAX: Duration = Duration::from_secs(15);

/// How long the first look measures.
const FIRST_RATE_TIME: Duration = Duration::from_millis(250);

/// The latest look at each domain, and under `None` that at all. Callers wait for the lock of a look while the first of
/// them asks the nodes. The domains that are or were served bound them.
#[derive(Default)]
pub(super) struct Overviews(Mutex<BTreeMap<Option<String>, Latest>>);

type Latest = Arc<tokio::sync::Mutex<Option<(Sample, Arc<Overview>)>>>;

/// The figures of all nodes at one moment.
struct Sample {
    at: Instant,
    nodes: NodeFigures,
}

/// Sums over the nodes that answer.
#[derive(Debug, PartialEq)]
pub(super) struct Overview {
    pub(super) at: SystemTime,
    /// The time over which rates and latencies are taken.
    pub(super) period: Duration,
    pub(super) nodes: usize,
    pub(super) silent_nodes: Vec<u64>,
    pub(super) connections: BTreeMap<String, u64>,
    /// By the number of each [`Figure`], as `growth`.
    usage: [u64; Figure::COUNT],
    growth: [u64; Figure::COUNT],
    /// Those of the period, by what was refused, a space, and the reason.
    pub(super) refusals: BTreeMap<String, u64>,
    /// Those of the period.
    latencies: BTreeMap<String, Histogram>,
}

impl AdminService {
    /// The overview of a domain, or of all that the caller sees. Refusals and latencies are those of the cluster.
    pub(super) async fn overview(&self, domain: &str) -> Result<Arc<Overview>, Status> {
        let domain = self.domain_or_all(domain)?;
        let latest = self.overviews().of(domain.clone());
        let mut latest = latest.lock().await;
        let before = match latest.as_ref() {
            Some((sample, overview)) if sample.at.elapsed() < FRESH => return Ok(Arc::clone(overview)),
            _ => latest.take().filter(|(sample, _)| sample.at.elapsed() < RATE_TIME_MAX),
        };
        let domain = domain.unwrap_or_default();
        let before = if let Some((sample, _)) = before {
            sample
        } else {
            let sample = self.sample(&domain).await?;
            tokio::time::sleep(FIRST_RATE_TIME).await;
            sample
        };
        let now = self.sample(&domain).await?;
        let overview = Arc::new(Overview::between(&before, &now));
        *latest = Some((now, Arc::clone(&overview)));
        Ok(overview)
    }

    async fn sample(&self, domain: &str) -> Result<Sample, Status> {
        let at = Instant::now();
        let nodes = self.broker().figures(domain.to_owned()).await?;
        Ok(Sample { at, nodes })
    }
}

impl Overviews {
    fn of(&self, domain: Option<String>) -> Latest {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(all.entry(domain).or_default())
    }
}

impl Overview {
    /// A node that was silent before, or has started again since, adds nothing to the rates.
    fn between(before: &Sample, now: &Sample) -> Self {
        let mut sum = Self {
            at: SystemTime::now(),
            period: now.at - before.at,
            nodes: now.nodes.len(),
            silent_nodes: Vec::new(),
            connections: BTreeMap::new(),
            usage: [0; Figure::COUNT],
            growth: [0; Figure::COUNT],
            refusals: BTreeMap::new(),
            latencies: BTreeMap::new(),
        };
        for (node, figures) in &now.nodes {
            match (figures, before.nodes.get(node)) {
                (Some(figures), Some(Some(before))) => sum.add(before, figures),
                (Some(figures), _) => sum.add(figures, figures),
                (None, _) => sum.silent_nodes.push(*node),
            }
        }
        sum
    }

    fn add(&mut self, before: &Figures, now: &Figures) {
        let growth = |now: u64, before: Option<&u64>| now.saturating_sub(before.copied().unwrap_or_default());
        for (index, value) in now.usage.iter().enumerate().take(Figure::COUNT) {
            self.usage[index] += value;
            self.growth[index] += growth(*value, before.usage.get(index));
        }
        for (protocol, connections) in &now.connections {
            *self.connections.entry(protocol.clone()).or_default() += connections;
        }
        for (reason, count) in &now.refusals {
            *self.refusals.entry(reason.clone()).or_default() += growth(*count, before.refusals.get(reason));
        }
        for (name, histogram) in &now.latencies {
            let sum = self.latencies.entry(name.clone()).or_insert_with(|| Histogram {
                bounds: histogram.bounds.clone(),
                counts: vec![0; histogram.bounds.len()],
            });
            let before = before.latencies.get(name).map_or(&[][..], |before| &before.counts[..]);
            for (index, (sum, count)) in sum.counts.iter_mut().zip(&histogram.counts).enumerate() {
                *sum += growth(*count, before.get(index));
            }
        }
    }

    /// A figure that tells how much there is.
    pub(super) const fn amount(&self, figure: Figure) -> u64 {
        self.usage[figure as usize]
    }

    /// The growth of a counting figure in a second.
    pub(super) fn rate(&self, figure: Figure) -> f64 {
        self.per_second(self.growth[figure as usize])
    }

    pub(super) fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.period.max(Duration::from_millis(1)).as_secs_f64()
    }

    /// The seconds within which this share of the period's events was done, estimated from buckets as Prometheus does;
    /// `None` if there was none.
    pub(super) fn latency(&self, name: &str, share: f64) -> Option<f64> {
        let Histogram { bounds, counts } = self.latencies.get(name)?;
        let rank = *counts.last().filter(|all| **all > 0)? as f64 * share;
        let (mut lower, mut below) = (0.0, 0.0);
        for (bound, count) in bounds.iter().zip(counts).filter(|(bound, _)| bound.is_finite()) {
            let count = *count as f64;
            if count >= rank {
                return Some(lower + (bound - lower) * (rank - below) / (count - below));
            }
            (lower, below) = (*bound, count);
        }
        Some(lower)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(messages: u64, commits: [u64; 3]) -> Figures {
        let mut usage = vec![0; Figure::COUNT];
        (usage[Figure::MessagesReceived as usize], usage[Figure::Topics as usize]) = (messages, 5);
        let commits = Histogram {
            bounds: vec![1.0, 3.0, f64::INFINITY],
            counts: commits.into(),
        };
        Figures {
            usage,
            connections: [("mqtt".to_owned(), 2)].into(),
            refusals: [("message overload".to_owned(), messages / 10)].into(),
            latencies: [("commit".to_owned(), commits)].into(),
        }
    }

    #[test]
    fn nodes_that_die_start_again_or_join_leave_no_spike_in_the_rates() {
        let at = Instant::now();
        let before = [100, 9000, 9000].map(|messages| Some(figures(messages, [7, 7, 7])));
        let before = Sample {
            at,
            nodes: (1..).zip(before).collect(),
        };
        let (steady, restarted, joined) = (figures(300, [7, 17, 17]), figures(0, [0; 3]), figures(9000, [9; 3]));
        let now = Sample {
            at: at + Duration::from_secs(2),
            nodes: (1..).zip([Some(steady), Some(restarted), None, Some(joined)]).collect(),
        };
        let overview = Overview::between(&before, &now);
        assert_eq!((overview.nodes, &overview.silent_nodes[..]), (4, &[3][..]));
        assert_eq!((overview.connections["mqtt"], overview.amount(Figure::Topics)), (6, 15));
        assert_eq!(overview.rate(Figure::MessagesReceived).to_string(), "100");
        assert_eq!(overview.refusals["message overload"], 20);
        assert_eq!(overview.latency("commit", 0.5), Some(2.0));
        assert_eq!(Overview::between(&now, &now).latency("commit", 0.5), None);
    }
}
