//! Facts about this node and its cluster, for the judgement in [`heronry_node_runtime::health`]; and what becomes of problems in the
//! log.
//!
//! Everything is known here already: nobody is asked, so a probe is answered at once whatever the others do.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use heronry_broker::link;
use heronry_cluster::{
    Leadership, NodeId, ShardId,
    controller::voters_due,
    map::{ClusterMap, METADATA, MemberState},
    member::Member,
};
use heronry_node_runtime::health::{
    CertificateFacts, ClusterFacts, EdgeFacts, Facts, Kind, Led, Life, MemberFacts, Membership, ShardFacts, StoreFacts,
    Verdict, judge,
};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::LocalBroker;

/// How often it is looked what is to be logged.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What is over sooner is not logged: another leader is elected within a moment, and that is as it should be.
const LASTS: Duration = Duration::from_secs(3);

impl LocalBroker {
    /// How this node and its cluster are.
    pub(super) fn verdict(&self) -> Verdict {
        judge(&self.facts())
    }

    fn facts(&self) -> Facts {
        let health = self.store.health();
        let space = self.space().unwrap_or_default();
        let store = StoreFacts {
            data: self.data.clone(),
            stalled: Some(health.stalled).filter(|stalled| *stalled >= self.stall_after),
            full: health.full,
            damage: self.store.damage().map(str::to_owned),
            free_bytes: space.free,
            size_bytes: space.size,
        };
        let edge = self.has_edge.then(|| EdgeFacts {
            has_listeners: self.has_listeners,
            connections: self.registry.connections(),
            connections_max: self.edge.connections_max(),
            is_busy: self.edge.is_busy(),
        });
        let member = self.member.upgrade();
        let is_well = store.stalled.is_none() && !store.full;
        Facts {
            stopping: self.stopping.load(Ordering::Acquire) || member.is_none(),
            open: self.open.load(Ordering::Acquire),
            restoring: self.restores(),
            backups: self.backup_problems(),
            shedding: self.shedding(),
            edge,
            membership: member
                .as_ref()
                .map_or(Membership::Leaves, |member| self.membership(member, is_well)),
            store,
            certificates: self.certificates(member.as_ref()),
        }
    }

    fn backup_problems(&self) -> Vec<(bool, String)> {
        let mut problems = self.accounts.backups.problems();
        let mut shards = self
            .groups
            .list()
            .into_iter()
            .map(|group| group.shard())
            .filter(|it| *it != METADATA);
        if shards.any(|shard| self.statuses.stats_of(link::ShardId(shard.0)).restores_domain) {
            let sentence = "a domain is being restored, and expiries and time-outs of all domains wait: if `heronry restore` broke off, \
                say it again or remove the domain";
            problems.push((false, sentence.to_owned()));
        }
        problems
    }

    fn membership(&self, member: &Member, is_well: bool) -> Membership {
        let Some(map) = member.map().borrow().clone() else {
            return Membership::Waits(member.waits_for());
        };
        let me = member.id().node;
        let stays = map.nodes.get(&me).is_none_or(|me| me.state == MemberState::Active);
        if self.edge.is_leaving() || !stays {
            return Membership::Leaves;
        }
        let life = |node: NodeId| {
            let (is_alive, is_connected) = match node == me {
                true => (is_well, true),
                false => (member.is_alive(node), member.connected(node).is_some()),
            };
            match (is_alive, is_connected) {
                (true, _) => Life::Alive,
                (false, true) => Life::Unwell,
                (false, false) => Life::Dead,
            }
        };
        let members = map.members().map(|(node, member)| {
            let facts = MemberFacts {
                address: member.address.clone(),
                zone: member.zone.clone(),
                machine: member.machine.clone(),
                core: member.roles.core,
                edge: member.roles.edge,
                life: life(node),
            };
            (node, facts)
        });
        Membership::Member(ClusterFacts {
            me,
            members: members.collect(),
            shards: self.shard_facts(&map),
            to_join: member.to_join(),
            is_new: map.is_new(),
            foreign_seeds: member.foreign_seeds(),
            cuts: member.cuts(),
            wrong_clocks: member.wrong_clocks(),
            clock_refusal: member.clock_refusal(),
        })
    }

    fn shard_facts(&self, map: &ClusterMap) -> BTreeMap<ShardId, ShardFacts> {
        let due = voters_due(map);
        let shards = map.shards.iter().map(|(shard, placement)| {
            let (group, mut behind) = (self.groups.group(*shard), placement.voters());
            behind.retain(|node| group.as_ref().is_some_and(|group| group.needs_snapshot(*node)));
            let facts = ShardFacts {
                voters: placement.voters(),
                behind,
                voters_due: due.get(shard).copied().unwrap_or_default(),
                leadership: self.led(*shard),
            };
            (*shard, facts)
        });
        shards.collect()
    }

    /// Who leads a shard, as edges and shards of this node are told.
    fn led(&self, shard: ShardId) -> Led {
        let here = self.groups.group(shard).map(|group| *group.leadership().borrow());
        match here {
            Some(Leadership::Closed) => return Led::Failed,
            Some(Leadership::Leader { .. }) if shard == METADATA => return Led::By(NodeId(self.node.0)),
            Some(Leadership::Follower { leader }) if shard == METADATA => return leader.map_or(Led::ByNobody, Led::By),
            None if shard == METADATA => return Led::Unknown,
            Some(Leadership::Leader { .. }) if self.statuses.term(link::ShardId(shard.0)).is_none() => {
                return Led::CatchingUp;
            }
            _ => {}
        }
        let leader = self.leader(link::ShardId(shard.0));
        leader.map_or(Led::ByNobody, |leader| Led::By(NodeId(leader.0)))
    }

    fn certificates(&self, member: Option<&Member>) -> Vec<CertificateFacts> {
        let now = heronry_node_clock::unix_time();
        let left = |not_after: i64| not_after as f64 - now.as_secs_f64();
        let devices = self.has_edge.then(|| CertificateFacts {
            name: "the certificate",
            seen_by: "devices",
            left_seconds: left(self.edge.certificate_not_after()),
            faults: self.edge.certificate_faults(),
        });
        let links = member.and_then(|member| {
            Some(CertificateFacts {
                name: "the certificate of links",
                seen_by: "other nodes",
                left_seconds: left(member.certificate_not_after()?),
                faults: member.certificate_fault().into_iter().collect(),
            })
        });
        devices.into_iter().chain(links).collect()
    }
}

/// Says in the log what is wrong with the cluster when it has lasted for a moment, and when it is over; for ever.
pub(super) async fn watch(broker: Weak<LocalBroker>) {
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watched = Watched::default();
    loop {
        ticks.tick().await;
        let Some(broker) = broker.upgrade() else { return };
        if broker.stopping.load(Ordering::Acquire) {
            return;
        }
        for line in watched.look(&broker.verdict(), Instant::now()) {
            match line {
                Line::Begun(sentence) => tracing::warn!("{sentence}"),
                Line::Over(sentence) => tracing::info!("no longer: {sentence}"),
            }
        }
    }
}

/// A line of the log.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    Begun(Arc<str>),
    Over(Arc<str>),
}

/// Problems that there were at the last look, by kind and subject.
#[derive(Debug, Default)]
struct Watched(BTreeMap<(Kind, String), Lasting>);

#[derive(Debug)]
struct Lasting {
    since: Instant,
    sentence: Arc<str>,
    said: bool,
}

impl Watched {
    fn look(&mut self, verdict: &Verdict, now: Instant) -> Vec<Line> {
        let logged = verdict.problems.iter().filter(|problem| is_logged(problem.kind));
        let mut before = std::mem::take(&mut self.0);
        let mut lines = Vec::new();
        for problem in logged {
            let key = (problem.kind, problem.subject.clone());
            let mut lasting = before.remove(&key).unwrap_or_else(|| Lasting {
                since: now,
                sentence: problem.sentence.as_str().into(),
                said: false,
            });
            if !lasting.said && now >= lasting.since + LASTS {
                lasting.said = true;
                lasting.sentence = problem.sentence.as_str().into();
                lines.push(Line::Begun(Arc::clone(&lasting.sentence)));
            }
            self.0.insert(key, lasting);
        }
        let over = before.into_values().filter(|lasting| lasting.said);
        lines.extend(over.map(|lasting| Line::Over(lasting.sentence)));
        lines
    }
}

/// The rest is logged where it happens, or is as an operator wants it.
fn is_logged(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Overload
            | Kind::CoreDead
            | Kind::LinkCut
            | Kind::Clock
            | Kind::NoEdge
            | Kind::NoMajority
            | Kind::NoLeader
            | Kind::NextLoss
            | Kind::ForeignSeed
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_node_runtime::health::Problem;

    fn dead(node: &str) -> Problem {
        Problem {
            kind: Kind::CoreDead,
            subject: node.to_owned(),
            sentence: format!("{node} is dead"),
            keeps_clients_out: false,
        }
    }

    #[test]
    fn a_problem_is_logged_once_when_it_has_lasted_and_once_when_it_is_over() {
        let mut watched = Watched::default();
        let began = Instant::now();
        let mut look = |seconds, problems: &[Problem]| {
            let verdict = Verdict {
                problems: problems.to_vec(),
                ..Verdict::default()
            };
            watched.look(&verdict, began + Duration::from_secs(seconds))
        };
        let (a, b) = (dead("a"), dead("b"));
        assert_eq!(look(0, std::slice::from_ref(&a)), []);
        assert_eq!(look(3, &[a.clone(), b.clone()]), [Line::Begun("a is dead".into())]);
        // What is over before it has lasted is never said.
        assert_eq!(look(4, std::slice::from_ref(&a)), []);
        assert_eq!(look(5, &[]), [Line::Over("a is dead".into())]);
        assert_eq!(look(6, &[b]), []);
        assert_eq!(look(7, &[a]), []);
    }
}
