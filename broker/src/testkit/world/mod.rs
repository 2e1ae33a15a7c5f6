//! The world: who is where, and what happens next.

mod attaching;
mod cut_off;
mod edges;
mod faults;
mod idle;
mod mqtt;
mod replicas;
mod shards;
mod slow;
mod split;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use self::edges::EdgeHost;
pub use self::faults::Fault;
pub use self::idle::Work;
pub use self::mqtt::{Client, Stall};
use self::shards::Host;
use self::split::Coordinator;
use super::counter::Counter;
use super::device::{self, Act, Device};
use super::network::{Network, Parcel, Party};
use crate::edge;
use crate::extensions;
use crate::shard::{Account, Administer, Administered, Config, Shard, ShardMap};
use heronry_broker_engine::engine::account::registration::keys;
use heronry_broker_engine::feature::Feature;
use heronry_broker_engine::link::{EdgeId, ToPeer, ToShard};
use heronry_broker_engine::testkit::Disk;
use heronry_broker_engine::testkit::Seed;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::UnknownUsers;
use heronry_xmpp::stream::{ResponderConfig, TlsPolicy};

/// Where edges and shards are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// Each edge and each shard on a node of its own.
    Apart,
    /// An edge and a shard on each node.
    Together,
    /// Each edge and each shard on a node of its own, and an edge and a shard on each machine.
    Machines,
    /// One node for everything.
    Alone,
}

/// What may happen next.
#[derive(Clone, Copy, Debug)]
enum Event {
    Arrive((Party, Party)),
    Apply(usize),
    Hear(usize),
    Page(usize),
    Scan(usize),
    Elect(usize),
    /// The shard begins the round that it has asked for, after its cut if it has one.
    StartOver(usize),
    /// The coordinator of a split asks the shard.
    Split(usize),
    Act(usize),
    Connect(usize),
}

/// A whole cluster in one thread.
pub struct World {
    topology: Topology,
    seed: Seed,
    network: Network,
    hosts: Vec<Host>,
    edges: Vec<Option<EdgeHost>>,
    edge_config: Arc<edge::Config>,
    /// With the map of the last split that is decided.
    shard_config: Config,
    coordinator: Coordinator,
    /// The devices of XMPP, by their numbers.
    pub devices: Vec<Device>,
    /// The clients of MQTT, by their numbers.
    pub clients: Vec<mqtt::Client>,
    elapsed: Duration,
    lives: u64,
    /// How many processes of replicas have started.
    processes: u64,
    dead: BTreeSet<EdgeId>,
    steps: usize,
    /// By the steps of shards.
    rows_read: usize,
    connection_steps: usize,
    /// How many batches shards have proposed.
    pub batches: usize,
    /// What came of operators' requests.
    pub administered: Vec<Administered>,
    /// What shards have reported of devices.
    pub incidents: Vec<heronry_broker_engine::devices::Incident>,
    /// What edges have reported, which name no device.
    pub edge_incidents: Vec<heronry_broker_engine::devices::Incident>,
    /// The lines of the audit log.
    pub audited: Vec<heronry_broker_engine::engine::Audit>,
    /// The remote domains for which shards have asked for a stream, each with its shard. No stream comes.
    pub dials: Vec<(usize, BareJid)>,
    /// The shards that commit slowly.
    paces: std::collections::BTreeMap<usize, slow::Pace>,
    /// What goes wrong after so many steps.
    to_come: Option<(usize, Fault)>,
    /// Nothing arrives at these parties, or from them.
    stalled: Vec<Party>,
    /// What passes between this edge and the shards is lost.
    cut_off: Option<EdgeId>,
    /// For how long each new leader holds its background pass back, so that only steps wake accounts. With an odd seed it
    /// does at first.
    pub pass_held_for: Duration,
    /// A shard that is never told that an edge has died. It only does not hear one that is dead or stalled.
    pub unaware_of_deaths: Option<usize>,
    /// The certificate that devices show when they log in.
    pub certificate: Option<crate::devices::Certificate>,
}

/// What the shards answer in the world: everything there is, and a counter.
static FEATURES: std::sync::OnceLock<Vec<&'static dyn Feature>> = std::sync::OnceLock::new();

impl World {
    /// A world of two edges (one if alone) and three shards, with these devices: address, XEP-0198 or not, script.
    pub fn new(topology: Topology, seed: u64, devices: Vec<(&str, bool, Vec<Act>)>) -> Self {
        let device = |(jid, manages, script)| Device::new(jid, manages, script);
        Self::of(topology, seed, devices.into_iter().map(device).collect())
    }

    /// A world of three shards with these devices.
    pub fn of(topology: Topology, seed: u64, devices: Vec<Device>) -> Self {
        Self::of_shards(topology, seed, devices, 3)
    }

    /// A world of so many shards with these devices.
    pub fn of_shards(topology: Topology, seed: u64, devices: Vec<Device>, shards: u16) -> Self {
        let features = FEATURES.get_or_init(|| {
            let counter: &'static dyn Feature = &Counter;
            std::iter::once(counter)
                .chain(extensions::FEATURES.iter().copied())
                .collect()
        });
        let domain = BareJid::new(None, "example.org").expect("a proper domain");
        let mut responder = ResponderConfig::new(vec![domain], UnknownUsers::new(b"secret", &[4096]));
        responder.tls = TlsPolicy::Off;
        let alone = topology == Topology::Alone;
        let names: BTreeSet<&BareJid> = devices
            .iter()
            .filter(|device| device.is_component())
            .map(|device| &device.account)
            .collect();
        let mut shard_config = Config {
            alone,
            features: features.as_slice(),
            admins: vec![super::conversation::ADMIN.into()],
            pubsub_partners: names
                .iter()
                .filter(|name| name.as_str().starts_with("pubsub."))
                .map(|name| (*name).into())
                .collect(),
            components: names.into_iter().map(super::components::named).collect(),
            things: crate::things::Settings {
                generations: heronry_xmpp::xep::iot::Generation::ALL.into(),
                ..Default::default()
            },
            registration_keys: keys::Settings {
                inviters: keys::Inviters::Admins,
                invitation_lifetime: Duration::from_secs(3600),
                ..keys::Settings::default()
            },
            ..Config::alone("example.org", shards)
        };
        // So every test checks that a sleeping client is woken.
        shard_config.limits.mqtt.awake_sessions_max = 0;
        let mut world = Self {
            topology,
            seed: Seed::new(seed),
            network: Network::default(),
            hosts: Vec::new(),
            edges: Vec::new(),
            edge_config: Arc::new(edge::Config {
                responder: Arc::new(responder),
                limits: edge::EdgeLimits::default(),
                location: None,
            }),
            shard_config,
            coordinator: Coordinator::default(),
            devices,
            clients: Vec::new(),
            elapsed: Duration::ZERO,
            lives: 0,
            processes: 0,
            dead: BTreeSet::new(),
            steps: 0,
            rows_read: 0,
            connection_steps: 0,
            batches: 0,
            administered: Vec::new(),
            incidents: Vec::new(),
            edge_incidents: Vec::new(),
            audited: Vec::new(),
            dials: Vec::new(),
            paces: Default::default(),
            to_come: None,
            stalled: Vec::new(),
            cut_off: None,
            pass_held_for: Duration::from_millis(seed % 2 * 750),
            unaware_of_deaths: None,
            certificate: None,
        };
        for shard in 0..shards {
            world.found_shard(shard.into());
        }
        for edge in 0..if alone { 1 } else { 2 } {
            world.edges.push(None);
            world.start_edge(edge);
        }
        world.add_accounts();
        world
    }

    fn add_accounts(&mut self) {
        let accounts: BTreeSet<BareJid> = self
            .devices
            .iter()
            .filter(|device| !device.is_component())
            .map(|device| device.account.clone())
            .collect();
        for (ticket, jid) in accounts.into_iter().enumerate() {
            let shard = usize::from(self.shard_config.shard_of(jid.as_str()).0);
            let account = Account {
                jid,
                keys: vec![device::keys().server_side()],
            };
            self.with_shard(shard, |shard, io| {
                shard.administer(ticket as u64, Administer::Add(account), io);
            });
        }
        while self
            .hosts
            .iter()
            .any(|host| !host.proposed.is_empty() || !host.applied.is_empty())
        {
            for shard in 0..self.hosts.len() {
                self.apply(shard);
                self.hear(shard);
            }
        }
    }

    fn node_of_shard(&self, shard: usize) -> usize {
        match self.topology {
            Topology::Apart | Topology::Machines => 2 + shard,
            Topology::Together => shard,
            Topology::Alone => 0,
        }
    }

    /// How many steps have been taken.
    pub fn steps(&self) -> usize {
        self.steps
    }

    /// Takes `steps` steps, or as many as there are; says whether there were that many.
    pub fn run(&mut self, steps: usize) -> bool {
        let end = self.steps + steps;
        while self.steps < end {
            if !self.step() && !self.wait() {
                return false;
            }
        }
        true
    }

    /// Runs until every device has done what it wanted and nothing happens any more.
    ///
    /// # Panics
    /// When that does not come about within minutes of virtual time.
    pub fn settle(&mut self) {
        let limit = self.elapsed + Duration::from_secs(240);
        loop {
            while self.step() {}
            let done = self
                .devices
                .iter()
                .all(|device| device.is_online() && device.script.is_empty() && device.is_settled());
            let is_calm = |host: &Host| host.serves() && host.shard.stats().forwards == 0;
            if done && self.coordinator.is_done() && self.hosts.iter().all(is_calm) {
                // A little longer: what was put off until the next tick is done too.
                for _ in 0..8 {
                    self.pass(Duration::from_millis(250));
                    while self.step() {}
                }
                return;
            }
            assert!(self.elapsed < limit, "the world does not settle: {}", self.situation());
            self.pass(Duration::from_millis(250));
        }
    }

    /// What everybody is doing, for whoever looks into a failure.
    pub fn situation(&self) -> String {
        let devices: Vec<String> = self
            .devices
            .iter()
            .map(|device| {
                let (online, settled) = (device.is_online(), device.is_settled());
                format!(
                    "{}: online {online}, settled {settled}, left {:?}",
                    device.account, device.script
                )
            })
            .collect();
        let shards: Vec<String> = self.hosts.iter().map(|host| format!("{:#?}", host.shard)).collect();
        format!("{devices:#?} {}", shards.join("\n"))
    }

    /// Nothing happens: lets time pass, unless everything is done.
    fn wait(&mut self) -> bool {
        if self
            .devices
            .iter()
            .all(|device| device.is_online() && device.script.is_empty())
        {
            return false;
        }
        self.pass(Duration::from_millis(250));
        self.steps += 1;
        true
    }

    /// Moves the clock on without a tick, as for a leader that has no lease.
    pub fn skip(&mut self, time: Duration) {
        self.elapsed += time;
    }

    /// Moves the clock on, and tells shards and connections the time.
    pub fn pass(&mut self, time: Duration) {
        self.elapsed += time;
        self.coordinator.stir();
        for shard in 0..self.hosts.len() {
            if self.unaware_of_deaths == Some(shard) {
                let lives = |edge| !self.dead.contains(&edge) && !self.stalled.contains(&Party::Edge(edge));
                self.hosts[shard].shard.await_living_edges(lives, self.elapsed);
            }
            self.with_shard(shard, Shard::tick);
            for follower in self.followers(shard) {
                self.with_replica(shard, Some(follower), Shard::tick);
            }
        }
        for edge in 0..self.edges.len() {
            for conn in self.conns(edge) {
                self.with_connection(edge, conn, |connection, io| {
                    if connection.deadline().is_some_and(|at| at <= io.elapsed) {
                        connection.tick(io);
                    }
                });
            }
        }
        self.tell_orphans(time);
    }

    /// Lets something go wrong after so many steps in all.
    pub fn expect_fault(&mut self, steps: usize, fault: Fault) {
        self.to_come = Some((steps, fault));
    }

    /// Lets the next thing happen, and returns whether there was any.
    pub fn step(&mut self) -> bool {
        if let Some((_, fault)) = self.to_come.take_if(|(steps, _)| *steps <= self.steps) {
            self.fault(fault);
        }
        let events = self.events();
        if events.is_empty() {
            return false;
        }
        let event = events[self.seed.below(events.len())];
        self.steps += 1;
        self.happen(event);
        true
    }

    /// Lets everything happen but that what this shard says reaches edges.
    pub fn run_with_stalled_links(&mut self, shard: usize) {
        let is_stalled = |event: &Event| matches!(event, Event::Arrive((Party::Shard(from), Party::Edge(_))) if usize::from(from.0) == shard);
        while let Some(event) = self.events().into_iter().find(|event| !is_stalled(event)) {
            self.happen(event);
        }
    }

    /// Lets everything happen but that shards hear each other.
    pub fn run_with_stalled_peers(&mut self) {
        let is_stalled = |event: &Event| matches!(event, Event::Arrive((Party::Shard(_), Party::Shard(_))));
        while let Some(event) = self.events().into_iter().find(|event| !is_stalled(event)) {
            self.happen(event);
        }
    }

    /// The links on which something is under way, and may arrive.
    fn open_links(&self) -> impl Iterator<Item = (Party, Party)> {
        let is_open = move |(from, to): &(Party, Party)| !self.stalled.contains(from) && !self.stalled.contains(to);
        self.network.busy().filter(is_open)
    }

    fn events(&self) -> Vec<Event> {
        let mut events: Vec<Event> = self.open_links().map(Event::Arrive).collect();
        events.extend(self.unasked().map(Event::Split));
        for (shard, host) in self.hosts.iter().enumerate() {
            if host.vacant && host.exists && host.powerless <= self.elapsed {
                events.push(Event::Elect(shard));
            }
            if !host.proposed.is_empty() && self.may_commit(shard) {
                events.push(Event::Apply(shard));
            }
            if host.starts_over {
                events.push(Event::StartOver(shard));
            }
            if !host.applied.is_empty() {
                events.push(Event::Hear(shard));
            }
            if host.actors.has_mail() {
                events.push(Event::Page(shard));
            }
            if host.scan.is_some() {
                events.push(Event::Scan(shard));
            }
        }
        for (place, device) in self.devices.iter().enumerate() {
            if device.is_online() && !device.script.is_empty() {
                events.push(Event::Act(place));
            } else if device.wants_socket() && self.edges.iter().any(Option::is_some) {
                events.push(Event::Connect(place));
            }
        }
        events
    }

    fn happen(&mut self, event: Event) {
        if !matches!(event, Event::Split(_)) {
            self.coordinator.stir();
        }
        match event {
            Event::Split(shard) => self.ask_to_split(shard),
            Event::StartOver(shard) => {
                if let Some(cut) = self.hosts[shard].cut.take() {
                    self.apply_cut(shard, &cut);
                }
                self.commit_fails(shard);
            }
            Event::Arrive(link) => self.arrive(link),
            Event::Apply(shard) => self.apply(shard),
            Event::Hear(shard) => self.hear(shard),
            Event::Page(shard) => {
                let host = &mut self.hosts[shard];
                if let Some(outcome) = host.actors.run(&host.disk) {
                    self.with_shard(shard, |shard, io| outcome.tell(shard, io));
                }
            }
            Event::Scan(shard) => {
                if let Some(mut scan) = self.hosts[shard].scan.take() {
                    let host = &mut self.hosts[shard];
                    let rows = heronry_broker_engine::rows::Counted::new(&host.disk);
                    scan.read(&rows);
                    host.rows_scanned += rows.read();
                    self.with_shard(shard, |shard, io| shard.scanned(Some(scan), io));
                }
            }
            Event::Elect(shard) => self.elect(shard),
            Event::Act(place) => {
                let mut wishes = Vec::new();
                self.devices[place].act(&mut wishes);
                self.grant(place, wishes);
            }
            Event::Connect(place) => self.connect(place),
        }
    }

    fn arrive(&mut self, link: (Party, Party)) {
        let Some(parcel) = self.network.receive(link).filter(|_| !self.is_cut(link)) else {
            return;
        };
        match (link, parcel) {
            ((Party::Device(device), Party::Edge(edge)), Parcel::Bytes(number, bytes)) => {
                let Some((place, conn)) = self.socket_of(edge, device, number) else {
                    return;
                };
                if let Some(socket) = self.edges[place]
                    .as_mut()
                    .and_then(|host| host.connections.get_mut(&conn))
                {
                    socket.input.extend(bytes);
                    socket.connection.record_activity(self.elapsed);
                }
                self.feed(place, conn);
            }
            ((Party::Device(device), Party::Edge(edge)), Parcel::End(number)) => {
                let Some((place, conn)) = self.socket_of(edge, device, number) else {
                    return;
                };
                if let Some(socket) = self.edges[place]
                    .as_mut()
                    .and_then(|host| host.connections.get_mut(&conn))
                {
                    socket.peer = None;
                }
                self.feed(place, conn);
                self.with_connection(place, conn, |connection, io| connection.closed(io));
            }
            ((_, Party::Device(idle::IDLE)), _) => {}
            ((_, Party::Device(device @ mqtt::FIRST_CLIENT..)), parcel) => {
                self.mqtt_arrives(device - mqtt::FIRST_CLIENT, parcel);
            }
            ((Party::Edge(_), Party::Device(device)), Parcel::Bytes(number, bytes)) => {
                if self.devices[device].socket == number && !self.devices[device].is_offline() {
                    let wishes = self.devices[device].receive(&bytes, &mut self.seed);
                    self.grant(device, wishes);
                } else {
                    self.devices[device].miss(number, &bytes);
                }
            }
            ((Party::Edge(edge), Party::Device(device)), Parcel::End(number)) => {
                if self.devices[device].socket == number {
                    self.devices[device].cut();
                }
                self.network
                    .send(Party::Device(device), Party::Edge(edge), Parcel::End(number));
            }
            ((Party::Edge(edge), Party::Shard(shard)), Parcel::ToShard(term, message)) => {
                self.with_shard(usize::from(shard.0), |shard, io| {
                    let is_routine = matches!(message, ToShard::Mqtt { .. }) && shard.is_routine_from_edge(&message);
                    super::step::take_message(is_routine, io, |io| shard.from_edge(edge, term, message, io));
                });
            }
            ((_, Party::Shard(shard)), Parcel::Died(_)) if self.unaware_of_deaths == Some(shard.0.into()) => {}
            ((_, Party::Shard(shard)), Parcel::Died(edge)) => {
                self.with_shard(usize::from(shard.0), |shard, io| shard.edge_died(edge, io));
            }
            ((Party::Shard(shard), Party::Edge(edge)), Parcel::ToEdge(term, message)) => {
                let place = self
                    .edges
                    .iter()
                    .position(|host| host.as_ref().is_some_and(|host| host.id == edge));
                if let Some(place) = place {
                    self.from_shard(place, shard, term, message);
                }
            }
            ((Party::Shard(shard), Party::Edge(edge)), Parcel::Paused(term)) => self.paused(edge, shard, term),
            ((Party::Shard(peer), Party::Shard(to)), Parcel::PeerLeads(term)) => {
                self.with_shard(usize::from(to.0), |shard, io| shard.peer_leads(peer, term, io));
            }
            ((Party::Shard(from), Party::Shard(to)), Parcel::ToPeer(term, known, message)) => {
                self.with_shard(usize::from(to.0), |shard, io| {
                    let is_routine = matches!(message, ToPeer::Mqtt(_)) && shard.is_routine_from_peer(&message);
                    super::step::take_message(is_routine, io, |io| shard.from_peer(from, term, known, message, io));
                });
            }
            ((Party::Former(_), Party::Shard(shard)), Parcel::ToReplica(replica, term, message)) => {
                self.with_shard(usize::from(shard.0), |shard, io| {
                    shard.from_replica(replica, term, message, io);
                });
            }
            ((Party::Shard(shard), Party::Former(replica)), Parcel::ToReplica(leader, term, message)) => {
                self.with_replica(usize::from(shard.0), Some(replica), |shard, io| {
                    shard.from_replica(leader, term, message, io);
                });
            }
            (link, parcel) => panic!("{parcel:?} on {link:?}"),
        }
    }

    /// The shard that an account belongs to.
    pub fn shard_of(&self, account: &BareJid) -> usize {
        usize::from(self.shard_config.shard_of(account.as_str()).0)
    }

    /// The disk of the shard that an account belongs to.
    pub fn disk_of(&self, account: &BareJid) -> &Disk {
        &self.hosts[self.shard_of(account)].disk
    }

    /// Which shard has which slots.
    pub fn map(&self) -> &ShardMap {
        &self.shard_config.map
    }

    /// An operator wants this of a shard. What comes of it is in `administered` once it is committed.
    pub fn administer(&mut self, shard: usize, request: Administer) {
        self.with_shard(shard, |shard, io| shard.administer(0, request, io));
    }

    /// The shards, in the order of their ids.
    pub fn each_shard(&self) -> impl Iterator<Item = &crate::shard::Shard> {
        self.hosts.iter().map(|host| &host.shard)
    }

    /// The applied rows of each shard.
    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        self.hosts.iter().map(|host| &host.disk)
    }

    /// Sessions there are, attached and detached.
    pub fn sessions(&self) -> usize {
        self.hosts
            .iter()
            .map(|host| host.shard.stats())
            .map(|stats| stats.attached + stats.detached)
            .sum()
    }
}
