//! The exchange of figures between nodes.
//!
//! The node that leads the first shard is the *collector*. Each other node reports its own figures to it, and gets the
//! sum of everybody else's. A report has only the domains that have changed, and an idle cluster sends none. Nothing is
//! stored: over a new link, and to a new collector, all is reported again.

use std::collections::BTreeMap;

use heronry_broker::{
    levels,
    link::{EdgeId, NodeId},
    policy::FIRST_SHARD,
    quotas::Figures,
};

use super::{Ledger, lock};
use crate::links::Router;

/// The periods for which a new collector only listens, so that its first sums are complete.
const LISTENING: u32 = 3;

/// The figures of some domains.
type View = BTreeMap<Box<str>, Figures>;

/// Figures on their way to another node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    #[prost(message, repeated, tag = "1")]
    domains: Vec<Entry>,
    /// All figures of other domains are 0.
    #[prost(bool, tag = "2")]
    is_whole: bool,
    /// They are the collector's sums.
    #[prost(bool, tag = "3")]
    is_sum: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Entry {
    #[prost(string, tag = "1")]
    domain: String,
    /// By the number of each [`Figure`](heronry_broker::quotas::Figure).
    #[prost(sint64, repeated, tag = "2")]
    figures: Vec<i64>,
}

/// A node's state of the exchange.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    collector: Option<NodeId>,
    /// The periods since that has changed.
    periods: u32,
    /// This node's figures at the last period.
    own: View,
    /// What each node has been told.
    told: BTreeMap<NodeId, View>,
    /// What each process has reported of itself.
    heard: BTreeMap<NodeId, (EdgeId, View)>,
    /// The sum of all other nodes.
    elsewhere: View,
    /// Nothing has changed since the last reports.
    is_settled: bool,
}

impl Ledger {
    /// Takes the report of another node.
    pub(crate) fn report_arrives(&self, from: EdgeId, report: Report) {
        let mut exchange = lock(&self.exchange);
        let is_sum = report.is_sum;
        exchange.hear(from, report);
        if is_sum {
            self.set_elsewhere(&exchange.elsewhere);
        }
    }

    /// A link to this node has come up, and what was under way to it may be lost.
    pub(crate) fn link_is_new(&self, node: NodeId) {
        let mut exchange = lock(&self.exchange);
        exchange.told.remove(&node);
        exchange.is_settled = false;
    }

    /// Sends the reports of one period.
    pub(super) fn exchange(&self, router: &Router) {
        let (mut exchange, linked, own) = (lock(&self.exchange), router.linked(), router.own().node);
        let collector = router
            .leader(FIRST_SHARD)
            .or_else(|| router.registry().leader(FIRST_SHARD));
        let is_alone = linked.is_empty() && exchange.elsewhere.is_empty();
        let Some(collector) = collector.filter(|_| !is_alone && router.feature_level() >= levels::TENANTS) else {
            return;
        };
        let figures = lock(&self.tenants)
            .iter()
            .map(|(domain, tenant)| (domain.clone(), tenant.totals.all_here()))
            .collect();
        exchange.forget(|process| router.is_dead(process));
        let was_settled = exchange.begin_period(collector, figures);
        if !was_settled {
            let reports = exchange.reports(own, &linked);
            self.set_elsewhere(&exchange.elsewhere);
            router.send_figures(reports);
        }
    }

    fn set_elsewhere(&self, view: &View) {
        let mut tenants = lock(&self.tenants);
        for domain in view.keys() {
            if !tenants.contains_key(domain) {
                tenants.insert(domain.clone(), std::sync::Arc::default());
            }
        }
        for (domain, tenant) in &*tenants {
            tenant
                .totals
                .set_elsewhere(&view.get(domain).copied().unwrap_or_default());
        }
    }
}

impl Exchange {
    fn hear(&mut self, from: EdgeId, report: Report) {
        let view = match report.is_sum {
            true => &mut self.elsewhere,
            false => {
                self.is_settled = false;
                let heard = self.heard.entry(from.node).or_insert((from, View::new()));
                heard.0 = from;
                &mut heard.1
            }
        };
        if report.is_whole {
            view.clear();
        }
        for Entry { domain, figures } in report.domains {
            let figures = std::array::from_fn(|index| figures.get(index).copied().unwrap_or_default());
            view.insert(domain.into(), figures);
        }
    }

    /// Drops the figures of processes that have ended.
    fn forget(&mut self, is_dead: impl Fn(EdgeId) -> bool) {
        for (node, _) in self.heard.extract_if(.., |_, (process, _)| is_dead(*process)) {
            self.told.remove(&node);
            self.is_settled = false;
        }
    }

    /// Returns whether nothing is to be reported.
    fn begin_period(&mut self, collector: NodeId, own: View) -> bool {
        if self.collector.replace(collector) != Some(collector) {
            (self.periods, self.told) = (0, BTreeMap::new());
        }
        self.periods = self.periods.saturating_add(1);
        let is_same = std::mem::replace(&mut self.own, own) == self.own;
        std::mem::replace(&mut self.is_settled, true) && is_same && self.periods > LISTENING + 1
    }

    /// The reports for the nodes to which there is a link.
    fn reports(&mut self, own: NodeId, linked: &[NodeId]) -> Vec<(NodeId, Report)> {
        let Some(collector) = self.collector.filter(|collector| *collector == own) else {
            let collector = self.collector.filter(|collector| linked.contains(collector));
            return Vec::from_iter(collector.and_then(|to| self.tell(to, self.own.clone(), false)));
        };
        if self.periods <= LISTENING {
            return Vec::new();
        }
        self.elsewhere.clear();
        for (_, view) in self.heard.values() {
            add(&mut self.elsewhere, view, 1);
        }
        let mut all = self.elsewhere.clone();
        add(&mut all, &self.own, 1);
        let report = |node: &NodeId| {
            let mut others = all.clone();
            self.heard
                .get(node)
                .iter()
                .for_each(|(_, its)| add(&mut others, its, -1));
            self.tell(*node, others, true)
        };
        linked
            .iter()
            .filter(|node| **node != collector)
            .filter_map(report)
            .collect()
    }

    /// The report that brings a node to this view, unless it has that.
    fn tell(&mut self, to: NodeId, view: View, is_sum: bool) -> Option<(NodeId, Report)> {
        let told = self.told.remove(&to);
        let is_whole = told
            .as_ref()
            .is_none_or(|told| told.keys().any(|domain| !view.contains_key(domain)));
        let told = told.filter(|_| !is_whole).unwrap_or_default();
        let changed = view
            .iter()
            .filter(|(domain, figures)| told.get(*domain) != Some(*figures));
        let entries = changed.map(|(domain, figures)| Entry {
            domain: domain.to_string(),
            figures: figures.to_vec(),
        });
        let report = Report {
            domains: entries.collect(),
            is_whole,
            is_sum,
        };
        self.told.insert(to, view);
        (is_whole || !report.domains.is_empty()).then_some((to, report))
    }
}

fn add(sum: &mut View, view: &View, sign: i64) {
    for (domain, figures) in view {
        let sums = sum.entry(domain.clone()).or_default().iter_mut();
        sums.zip(figures)
            .for_each(|(sum, value)| *sum = sum.saturating_add(value.saturating_mul(sign)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes that each have some connections of one domain.
    struct Cluster(BTreeMap<u64, (Exchange, i64)>);

    impl Cluster {
        /// Lets enough periods pass for all to be known, and returns the number of reports.
        fn exchange(&mut self, collector: u64) -> usize {
            let (nodes, mut sent) = (Vec::from_iter(self.0.keys().copied().map(NodeId)), 0);
            for node in nodes.repeat(LISTENING as usize + 2) {
                let (exchange, connections) = self.0.get_mut(&node.0).unwrap();
                let mut figures = Figures::default();
                figures[0] = *connections;
                exchange.forget(|process| !nodes.contains(&process.node));
                if exchange.begin_period(NodeId(collector), [("a.example".into(), figures)].into()) {
                    continue;
                }
                for (to, report) in exchange.reports(node, &nodes) {
                    self.0.get_mut(&to.0).unwrap().0.hear(EdgeId { node, start: 1 }, report);
                    sent += 1;
                }
            }
            sent
        }

        fn totals(&self) -> Vec<i64> {
            let total = |(exchange, own): &(Exchange, i64)| own + exchange.elsewhere["a.example"][0];
            self.0.values().map(total).collect()
        }
    }

    #[test]
    fn all_nodes_learn_the_sum_over_changes_and_deaths_and_then_fall_silent() {
        let mut cluster = Cluster(
            [(1, 1), (2, 20), (3, 300), (4, 4000)]
                .map(|(node, own)| (node, (Exchange::default(), own)))
                .into(),
        );
        cluster.exchange(1);
        assert_eq!(cluster.totals(), [4321; 4]);
        assert_eq!(cluster.exchange(1), 0);

        cluster.0.get_mut(&2).unwrap().1 = 0;
        assert_eq!(cluster.exchange(1), 3, "one report, and a sum for each of two others");
        assert_eq!(cluster.totals(), [4301; 4]);
        cluster.0.remove(&4);
        cluster.exchange(1);
        assert_eq!(cluster.totals(), [301; 3]);
        cluster.0.remove(&1);
        cluster.exchange(3);
        assert_eq!(cluster.totals(), [300; 2]);
    }
}
