//! The node as a member of its cluster: what the cluster says reaches edge and shards, what they say reaches other
//! nodes.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures::{future::BoxFuture, stream::BoxStream};
use heronry_broker::failure_domains::{FailureDomains, Location};
use heronry_broker::link::{EdgeId, NodeId, ShardId};
use heronry_cluster::{
    PeerId,
    map::{ClusterMap, METADATA, Newcomer, Roles},
    member::{Drawn, Member, MemberError, MemberOptions, Neighbours, WeakMember},
    transport::{Net, Pem, Security, TransportError, TransportLimits},
};
use heronry_node_clock::SystemRandom;
use heronry_node_config::{Config, Peer, Role, StartError};
use heronry_node_runtime::{
    edge::{ConnectionRegistry, Edge},
    links::Links,
};
use heronry_xmpp::random::Random as _;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, MissedTickBehavior, interval_at},
};

use super::{
    accounts::Accounts, core_part::CorePart, edge_part::EdgePart, leaving, peering::Peering, platform::Platform,
};

/// How often the cluster is told of connections.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// In builds with debug assertions, this variable of the environment names another level: a test can have the program
/// that comes after this one in its cluster.
const NEXT_FEATURE_LEVEL: &str = "NEXT_HERONRY_FEATURE_LEVEL";

/// A process whose link is broken for so long, and which no other core hears, counts as dead: its sockets are gone.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// From then on, how often it is looked whether the process is gone or back.
const LOST_LOOK_EVERY: Duration = Duration::from_millis(250);

/// Makes the process a member, or one that waits to become one.
pub(super) async fn start<N: Net>(
    config: &Config,
    machine: Platform<N>,
    own: EdgeId,
    peering: &Peering,
    (edge_part, core_part): (&EdgePart, &CorePart),
    registry: &Arc<ConnectionRegistry>,
    accounts: &Arc<Accounts>,
) -> Result<Member, StartError> {
    let mut options = options(config, &machine)?;
    // Waking a thread costs more than a message, so the links run where most of their messages begin and end. Only a node
    // with both roles keeps them apart: its devices must not wait for its disk.
    let links = match (&core_part.links, config.roles.contains(&Role::Core)) {
        (Some(threads), _) => {
            options.groups.threads = 0;
            threads.handle()?
        }
        (None, true) => Handle::current(),
        (None, false) => edge_part.threads.handle()?,
    };
    let mut cluster = [0; 16];
    SystemRandom.fill(&mut cluster);
    let drawn = Drawn {
        start: own.start,
        cluster: u128::from_be_bytes(cluster),
    };
    let handler = Arc::new(PeerHandler {
        peering: peering.clone(),
        accounts: Arc::clone(accounts),
        member: OnceLock::new(),
        queue_bytes_max: options.transport.queue_bytes_max,
    });
    let started = links.spawn(Member::start(machine.net, machine.store, drawn, options, handler));
    let started = started
        .await
        .map_err(|error| StartError::Failed(format!("the links did not start: {error}")))?;
    let member = started.map_err(|error| match error {
        MemberError::Store(error) | MemberError::Groups(heronry_cluster::StartError::Store(error)) => {
            StartError::store(config.data(), error)
        }
        MemberError::Transport(TransportError::Listen { address, error }) => StartError::Listen {
            key: "peer.listen",
            address,
            error,
        },
        MemberError::Transport(TransportError::Security(sentence)) => StartError::Tls(sentence),
        error => StartError::Failed(format!("the node cannot be a member of a cluster: {error}")),
    })?;
    tokio::spawn(follow(member.downgrade(), peering.clone()));
    tokio::spawn(name_traces(member.map(), Arc::clone(registry)));
    if config.roles.contains(&Role::Edge) {
        let edge = Arc::clone(&edge_part.edge);
        tokio::spawn(count(member.downgrade(), Arc::clone(registry), edge));
    }
    tokio::spawn(leaving::follow(member.downgrade(), Arc::clone(&edge_part.edge)));
    Ok(member)
}

/// How links to other nodes are secured.
fn security(peer: &Peer) -> Security {
    let file = |path: &Option<std::path::PathBuf>| path.clone().map(Pem::File);
    match (file(&peer.certificate), file(&peer.key), file(&peer.ca)) {
        (Some(certificate), Some(key), Some(ca)) => Security::Mtls { certificate, key, ca },
        _ => Security::Plain,
    }
}

/// Reads the certificates for links to other nodes, as a start does.
pub fn check_certificates(peer: &Peer) -> Result<(), StartError> {
    security(peer).check(&peer.cluster).map_err(StartError::Tls)
}

fn options<N: Net>(config: &Config, machine: &Platform<N>) -> Result<MemberOptions, StartError> {
    let groups = machine.groups(config.limits.group_options());
    let peer = &config.peer;
    if peer.seeds.is_empty() {
        let (found, configured) = (
            machine
                .store
                .shards(groups.shards)
                .map_err(|error| StartError::store(config.data(), error))?,
            groups.shards,
        );
        if found != configured {
            let error = heronry_cluster::StartError::Shards { found, configured };
            return Err(StartError::Failed(format!("the groups cannot be started: {error}")));
        }
    }
    let security = security(peer);
    let address = peer
        .advertise
        .clone()
        .or_else(|| peer.listen.map(|listen| listen.to_string()));
    let reachable = peer.listen.is_some_and(|listen| !is_loopback(listen.ip()));
    if matches!(security, Security::Plain) && reachable {
        tracing::warn!("links between nodes are neither encrypted nor authenticated, as peer.insecure allows");
    }
    let name = if peer.machine.is_empty() {
        &machine.name
    } else {
        &peer.machine
    };
    if name.is_empty() && peer.listen.is_some() {
        tracing::warn!("the machine cannot be detected, so this node counts as alone on it: set peer.machine");
    }
    Ok(MemberOptions {
        me: Newcomer {
            node: machine.store.node_id(),
            roles: Roles {
                edge: config.roles.contains(&Role::Edge),
                core: config.roles.contains(&Role::Core),
            },
            // A node without a port for others has no others; an address is needed all the same.
            address: address.unwrap_or_else(|| "nowhere".to_owned()),
            zone: peer.zone.clone(),
            machine: name.clone(),
            feature_level: machine.feature_level,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            services: leaving::services(&config.edge),
        },
        cluster_name: peer.cluster.clone(),
        seeds: peer.seeds.clone(),
        bootstrap: peer.bootstrap,
        listen: peer.listen,
        security,
        groups,
        transport: TransportLimits {
            certificate_check_interval: config.tls.check_interval,
            has_rare_links: !config.roles.contains(&Role::Core),
            ..config.limits.transport_limits()
        },
    })
}

/// The highest feature level that this program knows.
pub(super) fn feature_level() -> u32 {
    let next = cfg!(debug_assertions).then(|| std::env::var(NEXT_FEATURE_LEVEL).ok());
    next.flatten()
        .and_then(|level| level.parse().ok())
        .unwrap_or(heronry_broker::levels::HIGHEST)
}

fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// A process as edges and shards name it.
fn edge(peer: PeerId) -> EdgeId {
    EdgeId {
        node: NodeId(peer.node.0),
        start: peer.start,
    }
}

/// A process as the cluster names it.
fn peer(process: EdgeId) -> PeerId {
    PeerId {
        node: heronry_cluster::NodeId(process.node.0),
        start: process.start,
    }
}

/// What other nodes say.
struct PeerHandler {
    peering: Peering,
    accounts: Arc<Accounts>,
    member: OnceLock<WeakMember>,
    queue_bytes_max: usize,
}

impl Neighbours for PeerHandler {
    fn starting(&self, member: WeakMember) {
        self.accounts.belong_to(member.clone());
        self.peering.go_over(Arc::new(MemberLinks(
            member.clone(),
            Arc::clone(&self.accounts.backups.marks),
            self.queue_bytes_max,
        )));
        let _ = self.member.set(member);
    }

    fn message(&self, from: PeerId, message: Bytes) {
        self.peering.message(edge(from), message);
    }

    fn call(&self, from: PeerId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let accounts = Arc::clone(&self.accounts);
        Box::pin(async move { accounts.answer(from, request).await })
    }

    fn transfer(
        &self,
        from: PeerId,
        header: Bytes,
        chunks: BoxStream<'static, Result<Bytes, String>>,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        self.accounts.exports.take(from, header, chunks)
    }

    fn up(&self, peer: PeerId, again: bool) {
        self.peering.up(edge(peer), again);
    }

    fn down(&self, peer: PeerId) {
        self.peering.down(edge(peer));
        let (peering, member) = (self.peering.clone(), self.member.get().cloned());
        tokio::spawn(async move {
            // Until it is back, or known to be gone: it may be heard yet and die later.
            let mut looks = interval_at(Instant::now() + LOST_AFTER, LOST_LOOK_EVERY);
            looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                looks.tick().await;
                let Some(member) = member.as_ref().and_then(WeakMember::upgrade) else {
                    return;
                };
                if member.is_gone(peer) {
                    return peering.lost(edge(peer));
                }
                if member.connected(peer.node).is_some() {
                    return;
                }
            }
        });
    }
}

/// The links to other nodes, with the marks of backups and the bound of each link's queue.
struct MemberLinks(WeakMember, Arc<heronry_node_backup::Marks>, usize);

impl MemberLinks {
    fn member_is(&self, node: NodeId, holds: impl Fn(&heronry_cluster::map::Member) -> bool) -> bool {
        let Some(member) = self.0.upgrade() else { return false };
        let map = member.map();
        let map = map.borrow();
        let found = map
            .as_ref()
            .and_then(|map| map.nodes.get(&heronry_cluster::NodeId(node.0)));
        found.is_some_and(holds)
    }
}

impl Links for MemberLinks {
    fn send(&self, to: NodeId, frame: Bytes) -> bool {
        let member = self.0.upgrade();
        member.is_some_and(|member| member.send(heronry_cluster::NodeId(to.0), frame))
    }

    fn queue_bytes_max(&self) -> usize {
        self.2
    }

    fn break_link(&self, to: NodeId) {
        if let Some(member) = self.0.upgrade() {
            member.break_link(heronry_cluster::NodeId(to.0));
        }
    }

    fn has_edge(&self, node: NodeId) -> bool {
        // Asked once for each link, which may be there before the map is: an edge that is told of no leader waits for
        // ever.
        !self.member_is(node, |member| !member.roles.edge)
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.member_is(node, |member| member.state.is_present())
    }

    fn may_live(&self, process: EdgeId) -> bool {
        self.0.upgrade().is_some_and(|member| member.may_live(peer(process)))
    }

    fn is_absent(&self, process: EdgeId) -> bool {
        self.0.upgrade().is_some_and(|member| member.is_absent(peer(process)))
    }

    fn mark(&self) -> u64 {
        self.1.number()
    }

    fn pass_mark(&self, number: u64) {
        self.1.pass(number);
    }
}

/// Has all nodes of the cluster give a stanza's trace the same name.
async fn name_traces(mut map: watch::Receiver<Option<Arc<ClusterMap>>>, registry: Arc<ConnectionRegistry>) {
    // An error: the node has stopped before it was a member.
    if let Ok(map) = map.wait_for(Option::is_some).await
        && let Some(map) = &*map
    {
        registry.traces().belong_to(map.cluster);
    }
}

/// Says how many devices are connected: a node that is drained leaves when none is. For ever.
async fn count(weak: WeakMember, registry: Arc<ConnectionRegistry>, edge: Arc<Edge>) {
    let mut was_leaving = false;
    while let Some(member) = weak.upgrade() {
        member.set_streams(registry.connections() as u64);
        // Listeners close a moment after the edge has heard of the drain: the next count is the first that is final.
        let is_leaving = edge.is_leaving();
        member.set_accepts_streams(!(is_leaving && was_leaving));
        was_leaving = is_leaving;
        drop(member);
        tokio::time::sleep(COUNT_EVERY).await;
    }
}

/// The failure domains of the members, as the node `own` sees them.
fn failure_domains(own: NodeId, map: &ClusterMap) -> FailureDomains {
    let present = map.nodes.iter().filter(|(_, member)| member.state.is_present());
    let locations = present.map(|(node, member)| {
        let location = Location {
            zone: member.zone.clone(),
            machine: member.machine.clone(),
            is_core: member.roles.core,
        };
        (NodeId(node.0), location)
    });
    FailureDomains::new(own, locations)
}

/// Gives replicas that come to this node their shards, and takes those away that go; for ever.
async fn follow(weak: WeakMember, peering: Peering) {
    let Some((mut groups, mut map)) = weak.upgrade().map(|member| (member.groups_changed(), member.map())) else {
        return;
    };
    let mut present = BTreeSet::<heronry_cluster::ShardId>::new();
    loop {
        let Some(member) = weak.upgrade() else { return };
        groups.borrow_and_update();
        let known = map.borrow_and_update().clone();
        if let Some(map) = &known {
            peering.set_failure_domains(failure_domains(peering.own().node, map));
        }
        let (others, level, shards) = match known {
            Some(map) => (Some(map.members().count()), map.feature_level, map.shards_now()),
            None => (None, 0, 0),
        };
        peering.set_alone(others.is_none_or(|members| members <= 1));
        peering.set_feature_level(level);
        peering.set_shards(shards);
        let mut here = member.groups().list();
        here.retain(|group| group.shard() != METADATA);
        let now: BTreeSet<_> = here.iter().map(|group| group.shard()).collect();
        for gone in present.difference(&now) {
            peering.remove_shard(ShardId(gone.0)).await;
        }
        for group in here.into_iter().filter(|group| !present.contains(&group.shard())) {
            if let Err(error) = peering.add_shard(group).await {
                tracing::error!(%error, "a replica has no actor");
            }
        }
        present = now;
        drop(member);
        tokio::select! {
            changed = groups.changed() => if changed.is_err() { return },
            changed = map.changed() => if changed.is_err() { return },
        }
    }
}
