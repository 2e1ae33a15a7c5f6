//! Shards and their disks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::World;
use crate::shard::{self, BatchNo, Config, Output, Scan, Shard, ShardMap};
use crate::testkit::actors::Actors;
use crate::testkit::network::{Parcel, Party};
use crate::testkit::step;
use heronry_broker_engine::link::{EdgeId, NodeId, ShardId, Term, ToEdge};
use heronry_broker_engine::split::Cut;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::testkit::Disk;
use heronry_rows::{Batch, Timestamp};

/// The wall clock when the world begins, in microseconds.
const BEGINNING: u64 = 1_700_000_000_000_000;

/// A shard and its disk.
pub(super) struct Host {
    pub(super) disk: Disk,
    pub(super) shard: Shard,
    pub(super) term: u64,
    pub(super) node: usize,
    /// The process of its leader, as other replicas know it.
    pub(super) process: EdgeId,
    /// Proposed and not committed.
    pub(super) proposed: VecDeque<(BatchNo, Batch)>,
    /// Committed, and the shard has not heard of it.
    pub(super) applied: VecDeque<BatchNo>,
    pub(super) actors: Actors,
    pub(super) scan: Option<Box<Scan>>,
    pub(super) rows_scanned: usize,
    /// Nobody leads: somebody will.
    pub(super) vacant: bool,
    /// There is no quorum until then.
    pub(super) powerless: Duration,
    /// The background pass of its leader is held back until then.
    pass_held_until: Duration,
    pub(super) clock: u64,
    /// Its [followers](super::replicas), among them the replicas that led once and live.
    pub(super) former: Vec<(EdgeId, Shard)>,
    /// Unset for a successor until the cut that makes it.
    pub(super) exists: bool,
    /// The last word to all edges was that the shard leads.
    has_announced: bool,
    /// The shard has asked for another round, after this cut if there is one.
    pub(super) starts_over: bool,
    pub(super) cut: Option<Box<Cut>>,
}

impl Host {
    /// Whether the shard takes the work of edges.
    pub(super) fn serves(&self) -> bool {
        self.shard.is_leading() && self.has_announced
    }
}

impl World {
    /// The rows that all scans have read so far.
    pub fn rows_read_by_scans(&self) -> usize {
        self.hosts.iter().map(|host| host.rows_scanned).sum()
    }

    /// Whether a shard waits for a scan.
    pub fn is_scanning(&self) -> bool {
        self.hosts.iter().any(|host| host.scan.is_some())
    }

    /// Makes every read of a table fail, on all disks; `None` mends them.
    pub fn set_unreadable(&mut self, table: Option<Table>) {
        self.hosts.iter_mut().for_each(|host| host.disk.unreadable = table);
    }

    pub(super) fn found_shard(&mut self, shard: usize) {
        self.add_host(shard);
        self.hosts[shard].exists = true;
        self.elect(shard);
    }

    /// A replica that has just started on a node. It knows only the map of the founding.
    pub(super) fn new_shard(&self, shard: usize, node: usize) -> Shard {
        let config = Config {
            node: NodeId(node as u64),
            map: ShardMap::even(self.map().founded()),
            ..self.shard_config.clone()
        };
        let mut replica = Shard::new(ShardId(shard as u16), Arc::new(config));
        replica.set_failure_domains(self.topology.seen_from(node));
        replica
    }

    /// Adds the place of a shard that does not exist yet.
    pub(super) fn add_host(&mut self, shard: usize) {
        let node = self.node_of_shard(shard);
        let (process, replica) = (self.new_process(node), self.new_shard(shard, node));
        self.hosts.push(Host {
            disk: Disk::default(),
            shard: replica,
            term: 0,
            node,
            process,
            proposed: VecDeque::new(),
            applied: VecDeque::new(),
            actors: Actors::default(),
            scan: None,
            rows_scanned: 0,
            vacant: true,
            powerless: Duration::ZERO,
            pass_held_until: Duration::ZERO,
            clock: 0,
            former: Vec::new(),
            exists: false,
            has_announced: false,
            starts_over: false,
            cut: None,
        });
    }

    pub(super) fn apply(&mut self, shard: usize) {
        let host = &mut self.hosts[shard];
        if let Some((no, batch)) = host.proposed.pop_front() {
            host.disk.apply(&batch);
            host.clock = host.clock.max(batch.at.0);
            host.applied.push_back(no);
            self.has_committed(shard);
        }
    }

    /// One or more batches are heard of at once, as when one entry of the log has held them.
    pub(super) fn hear(&mut self, shard: usize) {
        let applied = self.hosts[shard].applied.len();
        if applied == 0 {
            return;
        }
        let together = 1 + self.seed.below(applied);
        let last = self.hosts[shard].applied.drain(..together).next_back();
        if let Some(no) = last {
            self.with_shard(shard, |shard, io| shard.committed(no, io));
        }
    }

    pub(super) fn elect(&mut self, shard: usize) {
        self.start_followers(shard);
        let host = &mut self.hosts[shard];
        host.vacant = false;
        host.term += 1;
        let term = host.term;
        if term > 1 {
            host.pass_held_until = self.elapsed + self.pass_held_for;
        }
        if term.is_multiple_of(2) {
            self.with_shard(shard, |shard, io| shard.load_ahead(&[], io).expect("readable"));
        }
        self.with_shard(shard, |shard, io| shard.lead(term, io).expect("readable"));
        // Who has said that it leads says so to whoever comes later.
        let leading: Vec<(ShardId, Term)> = self
            .hosts
            .iter()
            .filter(|other| other.shard.is_leading() && other.shard.id() != ShardId(shard as u16))
            .map(|other| (other.shard.id(), other.shard.term()))
            .collect();
        for (other, term) in leading {
            let parcel = Parcel::PeerLeads(term);
            self.network
                .send(Party::Shard(other), Party::Shard(ShardId(shard as u16)), parcel);
        }
    }

    pub(super) fn with_shard(&mut self, place: usize, step: impl FnOnce(&mut Shard, &mut shard::Io<'_>)) {
        self.with_replica(place, None, step);
    }

    /// Sets a shard's clock ahead of the others. It stands until they have reached it.
    pub fn set_clock_ahead(&mut self, shard: usize, ahead: Duration) {
        self.hosts[shard].clock = BEGINNING + (self.elapsed + ahead).as_micros() as u64;
    }

    /// Lets who leads the shard take a step, or a follower.
    pub(super) fn with_replica(
        &mut self,
        place: usize,
        former: Option<EdgeId>,
        step: impl FnOnce(&mut Shard, &mut shard::Io<'_>),
    ) {
        let mut out = Vec::new();
        let now = BEGINNING + self.elapsed.as_micros() as u64;
        let host = &mut self.hosts[place];
        host.shard.engine.hold_pass(self.elapsed < host.pass_held_until);
        let Host { disk, clock, .. } = host;
        let shard = match former {
            None => &mut host.shard,
            Some(replica) => match host.former.iter_mut().find(|(id, _)| *id == replica) {
                Some((_, shard)) => shard,
                None => return,
            },
        };
        let mut io = shard::Io {
            rows: disk,
            now: Timestamp(now.max(*clock)),
            elapsed: self.elapsed,
            random: &mut self.seed,
            out: &mut out,
        };
        self.rows_read += step::take_step(shard, &mut io, step);
        if shard.is_traced() {
            shard.trace_outputs(io.out, io.now, io.elapsed);
        }
        // The next slice comes after all that this one has sent.
        out.sort_by_key(|output| matches!(output, Output::Recover));
        for output in out {
            match (former, output) {
                (Some(replica), Output::Replica { term, message, .. }) => {
                    let to = Party::Shard(ShardId(place as u16));
                    self.network
                        .send(Party::Former(replica), to, Parcel::ToReplica(replica, term, message));
                }
                (Some(_), Output::Count(_) | Output::Discard(_)) => {}
                (Some(_), output) => panic!("who follows says {output:?}"),
                (None, output) => self.shard_output(place, output),
            }
        }
    }

    fn shard_output(&mut self, place: usize, output: Output) {
        let from = Party::Shard(ShardId(place as u16));
        match output {
            Output::Propose { no, batch } => {
                self.batches += 1;
                self.hosts[place].proposed.push_back((no, batch));
            }
            Output::Edge { to, term, message } => {
                if !self.dead.contains(&to) {
                    self.network.send(from, Party::Edge(to), Parcel::ToEdge(term, message));
                }
            }
            Output::Cut(cut) => {
                assert!(cut.batch.size() < 128 << 10, "a cut has {} bytes", cut.batch.size());
                (self.hosts[place].starts_over, self.hosts[place].cut) = (true, Some(cut));
            }
            Output::Recover => self.with_shard(place, |shard, io| shard.recover(io).expect("readable")),
            Output::StartOver => self.hosts[place].starts_over = true,
            Output::Pause { term } => {
                self.hosts[place].has_announced = false;
                for edge in self.edges.iter().flatten() {
                    self.network.send(from, Party::Edge(edge.id), Parcel::Paused(term));
                }
            }
            Output::AllEdges { term, message } => {
                if !matches!(message, ToEdge::Progressing) {
                    self.hosts[place].has_announced = matches!(message, ToEdge::Leading);
                }
                let edges: Vec<EdgeId> = self.edges.iter().flatten().map(|edge| edge.id).collect();
                for edge in edges {
                    self.network
                        .send(from, Party::Edge(edge), Parcel::ToEdge(term, message.clone()));
                }
            }
            Output::Dial { pair, .. } => self.dials.push((place, pair.remote)),
            Output::Await(edges) => {
                for edge in edges.into_iter().filter(|edge| self.dead.contains(edge)) {
                    self.network.send(Party::Edge(edge), from, Parcel::Died(edge));
                }
            }
            Output::Peer {
                to,
                term,
                known,
                message,
            } => {
                self.network
                    .send(from, Party::Shard(to), Parcel::ToPeer(term, known, message));
            }
            Output::AllPeers { term } => {
                for other in (0..self.hosts.len()).filter(|other| *other != place) {
                    let to = Party::Shard(ShardId(other as u16));
                    self.network.send(from, to, Parcel::PeerLeads(term));
                }
            }
            Output::Replica { to, term, message } => {
                let former = self.hosts[place].former.iter().map(|(replica, _)| *replica);
                for replica in former.filter(|replica| to.is_none_or(|to| to == *replica)) {
                    let parcel = Parcel::ToReplica(self.hosts[place].process, term, message.clone());
                    self.network.send(from, Party::Former(replica), parcel);
                }
            }
            Output::Actor(order) => self.hosts[place].actors.push(*order),
            Output::Administered { ticket, result } if ticket >= super::split::FIRST_TICKET => {
                self.split_answered(place, ticket, &result);
            }
            Output::Administered { result, .. } => self.administered.push(result),
            Output::Scan(scan) => self.hosts[place].scan = Some(scan),
            Output::Incident(incident) => self.incidents.push(*incident),
            Output::Audit(line) => self.audited.push(*line),
            Output::Count(_) | Output::Stop(..) | Output::Removed(_) | Output::Discard(_) => {}
        }
    }
}
