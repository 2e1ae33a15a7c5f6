//! A cluster, its devices, and what happens to them, from one number.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use heronry_broker::{
    levels,
    link::ShardId,
    shard::{Administer, Administered},
};
use heronry_cluster::{
    Leadership, Store as _,
    map::{Command, METADATA, SplitCommand},
};
use heronry_loadtest::history::{History, What, check};
use heronry_node_clock::DRAWN;
use heronry_node_config::{Config, Mechanism, Role};
use heronry_node_control::{Broker as _, BrokerError, patiently};
use heronry_xmpp::jid::BareJid;
use tokio::runtime::Runtime;

use super::{
    back_end::{BackEnds, WILL_GRACE},
    backups::Backup,
    commands::Commands,
    device::{Device, Devices, Identity, keys},
    host::{C2S_PORT, Host, PEER_PORT, run_for, runtime},
    maker::Maker,
    net::{HostId, Network, Plug, address},
    roamer,
    shadow::Shadow,
    sparkplug::{self, EdgeNode},
    weather::Weather,
};

/// Milliseconds of one step: nothing goes from one machine to another in less.
pub(super) const STEP: u64 = 5;

/// The devices' machine.
pub(super) const DEVICES: HostId = 200;

/// Milliseconds that anything may take that has to come about.
const PATIENCE: u64 = 240_000;

/// Milliseconds in which nothing new comes before all is taken to be over.
const QUIET: u64 = 4_000;

pub(super) const SHARDS: u16 = 3;

/// The idle devices of a world, of each protocol.
pub(super) const SLEEPERS: usize = 10;

/// The feature of a world whose rows are written by a release without migrations, until a trouble raises the level.
pub(super) const UPGRADE: &str = "an upgrade";

/// The machines of a cluster, numbered from 1.
#[derive(Clone, Copy, Debug)]
pub(super) enum Layout {
    /// Cores, then edges.
    Apart { cores: HostId, edges: HostId },
    /// Three with both roles.
    Together,
    /// Three cores, then three edges, each on the computer of a core.
    Workers,
}

/// A simulation.
pub(super) struct World {
    pub(super) hosts: BTreeMap<HostId, Host>,
    /// The machines of another cluster, which has no weather.
    pub(super) others: BTreeMap<HostId, Host>,
    pub(super) network: Network,
    pub(super) devices: Arc<Devices>,
    pub(super) now: u64,
    pub(super) random: fastrand::Rng,
    runtime: Runtime,
    settled: Vec<Arc<AtomicBool>>,
    /// What it has that not all worlds have.
    pub(super) features: Vec<&'static str>,
}

impl World {
    /// The machines of a seed, switched off.
    pub(super) fn new(seed: u64, aloud: bool) -> Self {
        Self::of(None, seed, aloud)
    }

    /// The same in this layout; `None`: the seed chooses one.
    pub(super) fn of(layout: Option<Layout>, seed: u64, aloud: bool) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        DRAWN.set(Some(random.fork()));
        let network = Network::new(random.fork());
        let mut world = Self {
            hosts: BTreeMap::new(),
            others: BTreeMap::new(),
            network,
            devices: Arc::new(Devices {
                history: Mutex::default(),
                now: AtomicU64::new(0),
                calm: AtomicBool::new(false),
                over: AtomicBool::new(false),
                timely: AtomicBool::new(true),
                were_cut_off: AtomicBool::new(false),
                was_hung_up_on: AtomicBool::new(false),
                has_single_failures: AtomicBool::new(false),
                faults: Mutex::default(),
                aloud,
            }),
            now: 0,
            runtime: runtime(random.u64(..)),
            random,
            settled: Vec::new(),
            features: vec!["all worlds"],
        };
        let drawn = match world.random.bool() {
            _ if layout.is_none() && world.has("shared computers", 3) => Layout::Workers,
            true => Layout::Apart { cores: 3, edges: 2 },
            false => Layout::Together,
        };
        // Who was away for a while needs a snapshot, or finds what it has missed in the log.
        let log_bytes_max = if world.random.bool() { 2 << 10 } else { 4 << 20 };
        match layout.unwrap_or(drawn) {
            Layout::Apart { cores, edges } => {
                for number in 1..=cores + edges {
                    let role = if number <= cores { Role::Core } else { Role::Edge };
                    world.machine(number, &[role], cores, log_bytes_max);
                }
            }
            Layout::Workers => {
                let has_zones = world.has("zones", 2);
                for number in 1..=6 {
                    world.machine(
                        number,
                        &[if number <= 3 { Role::Core } else { Role::Edge }],
                        3,
                        log_bytes_max,
                    );
                    let host = world.host(number);
                    host.computer = (number - 1) % 3 + 1;
                    let peer = &mut host.config.peer;
                    *if has_zones { &mut peer.zone } else { &mut peer.machine } = format!("shared-{}", host.computer);
                }
            }
            Layout::Together => {
                world.features.push("both roles");
                for both in 1..=3 {
                    world.machine(both, &[Role::Core, Role::Edge], 3, log_bytes_max);
                }
            }
        }
        world
    }

    fn machine(&mut self, number: HostId, roles: &[Role], cores: HostId, log_bytes_max: usize) {
        let mut config = Config {
            roles: roles.to_vec(),
            ..Config::default()
        };
        config.edge.c2s = Vec::new();
        config.edge.c2s_tls = Vec::new();
        config.tls.required = false;
        config.tls.check_interval = Duration::from_secs(86_400);
        config.auth.mechanisms = vec![Mechanism::ScramSha256];
        config.limits.rate.enabled = false;
        config.limits.group.shards = SHARDS;
        config.limits.group.log_bytes_max = log_bytes_max;
        config.edge.advertise = Some(address(number, C2S_PORT).to_string());
        config.peer.listen = Some(address(number, PEER_PORT));
        config.peer.insecure = true;
        config.peer.seeds = (1..=cores).map(|seed| address(seed, PEER_PORT).to_string()).collect();
        config.peer.bootstrap = (number <= cores).then_some(cores.into());
        let host = Host::new(number, self.network.clone(), self.random.fork(), config);
        self.hosts.insert(number, host);
    }

    /// Plays everything: what the devices saw.
    pub(super) fn play(&mut self) -> History {
        // In most worlds an idle MQTT session goes to sleep after every step.
        let stay_awake = self.has("sessions that stay awake", 4);
        for host in self.hosts.values_mut() {
            host.config.gateway.mqtt.will_grace = WILL_GRACE;
            if !stay_awake {
                host.config.limits.mqtt.awake_sessions_max = 0;
            }
        }
        let backup = self.has("a continuous backup", 3).then(|| Backup::of(self));
        let has_single_failures = self.has("single failures", 2);
        self.devices
            .has_single_failures
            .store(has_single_failures, Ordering::Release);
        let is_upgraded = self.has(UPGRADE, 5);
        if is_upgraded {
            self.install(levels::MIGRATIONS - 1);
        }
        self.found();
        self.until("every shard has three replicas", |world| world.is_replicated());
        if is_upgraded {
            self.install(levels::HIGHEST);
            self.found();
        }
        self.people(SLEEPERS);
        let has_formats = self.has("formats and births", 2);
        let back_ends = BackEnds::start(self, has_formats.then(sparkplug::formats));
        let edge_node = has_formats.then(|| EdgeNode::start(self));
        let shadow = Shadow::start(self);
        let commands = self.has("commands", 2).then(|| Commands::start(self));
        let maker = self.has("a maker's fleet", 3).then(|| Maker::start(self));
        roamer::start(self);
        let mut backup = backup.map(|backup| backup.with_ledger(self));
        let mut weather = Weather::new(self);
        while weather.goes_on(self) {
            commands.iter().for_each(|commands| commands.step(self));
            maker.iter().for_each(|maker| maker.step(self));
            backup.iter_mut().for_each(|(backup, _)| backup.step(self));
            self.step();
        }
        self.until("no split is under way", |world| {
            let mut maps = world.hosts.values().filter(|host| host.is_core).map(Host::map);
            maps.all(|map| map.is_some_and(|map| map.split().is_none()))
        });
        self.devices.calm.store(true, Ordering::Release);
        self.until_settled("all publishes are answered");
        let until = self.now + PATIENCE / 4;
        while self.now < until && !back_ends.faults(&self.devices).is_empty() {
            (0..1000 / STEP).for_each(|_| self.step());
        }
        assert_eq!(back_ends.faults(&self.devices), [""; 0]);
        let known = shadow.seen().known;
        self.until("the shadow takes an update", |_| shadow.seen().known > known);
        assert_eq!(shadow.seen().faults, [""; 0]);
        commands.iter().for_each(|commands| commands.judge(self));
        maker.iter().for_each(|maker| maker.judge(self));
        if let Some(edge_node) = edge_node {
            edge_node.judge(self);
        }
        let history = self.end();
        let faults = std::mem::take(&mut *self.devices.faults.lock().unwrap_or_else(PoisonError::into_inner));
        assert!(faults.is_empty(), "{:?} {faults:?}", check(&history));
        backup.iter().for_each(|(backup, ledger)| backup.judge(self, ledger));
        history
    }

    /// Ends all processes, and installs a program of that feature level.
    fn install(&mut self, level: u32) {
        for host in self.hosts.values_mut() {
            host.crash(false);
            host.feature_level = level;
        }
    }

    /// Draws whether it has a feature, as one world in so many does.
    pub(super) fn has(&mut self, feature: &'static str, one_in: u8) -> bool {
        let is_wanted = std::env::var("HERON_FEATURE").is_ok_and(|wanted| wanted.split(',').any(|it| it == feature));
        let has = self.random.u8(..one_in) == 0 || is_wanted;
        self.features.extend(has.then_some(feature));
        has
    }

    /// Prints that its features meet a trouble, for the table of `make simulate`.
    pub(super) fn meets(&self, trouble: impl Debug) {
        println!("meets {trouble:?}: {}", self.features.join(", "));
    }

    /// Has a shard carry out an operator's request.
    pub(super) fn administer(&mut self, shard: u16, request: Administer) -> Administered {
        let mut open = self
            .hosts
            .values()
            .filter(|host| host.stopped.is_none() && host.is_open());
        let host = open.next().expect("a process").number;
        let answer = self.on_node(host, "an operator is answered", |node| async move {
            let broker = node.broker();
            patiently(|| broker.ask_shard(ShardId(shard), request.clone())).await
        });
        answer.expect("an answer")
    }

    /// A machine of either cluster.
    pub(super) fn host(&mut self, number: HostId) -> &mut Host {
        self.hosts
            .get_mut(&number)
            .or_else(|| self.others.get_mut(&number))
            .expect("a machine")
    }

    /// The result of a task in a node's process.
    pub(super) fn on_node<F>(&mut self, host: HostId, what: &str, task: impl FnOnce(Arc<crate::Node>) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let host = self.host(host);
        let (node, runtime) = host.node().zip(host.runtime()).expect("a process");
        let task = runtime.spawn(task(node));
        self.result(what, task)
    }

    /// The result of a task on the devices' machine.
    pub(super) fn on_devices<F>(&mut self, what: &str, task: impl FnOnce(Plug) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = self.runtime.spawn(task(self.network.at(DEVICES)));
        self.result(what, task)
    }

    pub(super) fn result<T>(&mut self, what: &str, task: tokio::task::JoinHandle<T>) -> T {
        self.until(what, |_| task.is_finished());
        futures::FutureExt::now_or_never(task)
            .expect("it has ended")
            .expect("a task")
    }

    /// Switches all machines on, and waits until devices can log in at each.
    pub(super) fn found(&mut self) {
        self.hosts.values_mut().for_each(Host::start);
        self.until("the cluster is founded", |world| {
            world.hosts.values().all(Host::is_open)
        });
    }

    /// Lets devices come to rest: what they saw.
    pub(super) fn end(&mut self) -> History {
        self.devices.calm.store(true, Ordering::Release);
        self.until_settled("every device is settled");
        self.until_quiet();
        self.devices.over.store(true, Ordering::Release);
        self.settled
            .iter()
            .for_each(|settled| settled.store(false, Ordering::Release));
        self.until_settled("every device has seen what is left");
        // Followers apply later than their leaders.
        (0..600 / STEP).for_each(|_| self.step());
        self.compare();
        std::mem::take(&mut self.devices.history.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// One step of everybody.
    pub(super) fn step(&mut self) {
        self.now += STEP;
        self.devices.now.store(self.now, Ordering::Release);
        self.network.carry(self.now);
        for host in self.hosts.values_mut().chain(self.others.values_mut()) {
            host.step(self.now, STEP);
        }
        run_for(&self.runtime, STEP);
        if self.now.is_multiple_of(50) {
            self.look_at_leaders();
        }
    }

    pub(super) fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let begun = self.now;
        while !holds(self) {
            assert!(self.now - begun < PATIENCE, "never: {what}");
            self.step();
        }
        self.say(what);
    }

    pub(super) fn say(&self, what: &str) {
        if self.devices.aloud {
            println!("{:6} *** {what}", self.now);
        }
    }

    fn until_settled(&mut self, what: &str) {
        self.until(what, |world| {
            world.settled.iter().all(|settled| settled.load(Ordering::Acquire))
        });
    }

    fn until_quiet(&mut self) {
        let count = |world: &Self| {
            let history = world.devices.history.lock().unwrap_or_else(PoisonError::into_inner);
            history
                .events()
                .iter()
                .filter(|event| !matches!(event.what, What::Leads { .. }))
                .count()
        };
        let (mut since, mut before) = (self.now, count(self));
        let begun = self.now;
        while self.now - since < QUIET {
            assert!(self.now - begun < PATIENCE, "it never becomes quiet");
            self.step();
            let now = count(self);
            if now != before {
                (since, before) = (self.now, now);
            }
        }
        self.say("it is quiet");
    }

    fn is_replicated(&self) -> bool {
        let cores: Vec<_> = self.hosts.values().filter(|host| host.is_core).collect();
        cores.iter().all(|host| {
            let Some(node) = host.node() else { return false };
            let groups = node.groups.list();
            let all = groups.len() == usize::from(SHARDS) + 1;
            all && groups.iter().all(|group| {
                let membership = group.membership();
                membership.voters.len() == 1 && membership.voters[0].len() == 3
            })
        })
    }

    /// Accounts, and their devices; so many of them are idle.
    pub(super) fn people(&mut self, sleepers: usize) {
        let account = |name: &str| BareJid::parse(&format!("{name}@localhost")).expect("an address");
        let talkers: Vec<_> = ["juliet", "romeo", "mercutio", "nurse"].map(account).to_vec();
        let clerk = account("clerk");
        let sleepers = Vec::from_iter((0..sleepers).map(|number| account(&format!("sleeper{number}"))));
        self.add_accounts(talkers.iter().chain([&clerk]).chain(&sleepers).cloned().collect());
        let resume_seconds = match [2, 10, 300][self.random.usize(..3)] {
            _ if self.devices.has_single_failures.load(Ordering::Acquire) => 300,
            drawn => drawn,
        };
        for account in talkers.iter().chain(&sleepers) {
            let is_friend = |friend: &&BareJid| *friend != account && talkers.contains(account);
            self.device(Identity {
                account: account.clone(),
                resource: "device".to_owned(),
                friends: talkers.iter().filter(is_friend).cloned().collect(),
                sleepers: sleepers.clone(),
                resume_seconds,
            });
        }
        for clerks in ["desk", "till"] {
            self.device(Identity {
                account: clerk.clone(),
                resource: clerks.to_owned(),
                friends: Vec::new(),
                sleepers: Vec::new(),
                resume_seconds,
            });
        }
    }

    /// Makes accounts, each with the password of all.
    pub(super) fn add_accounts(&mut self, accounts: Vec<BareJid>) {
        let added = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&added);
        let first = self.hosts.values().find(|host| host.is_core);
        if let Some((node, runtime)) = first.and_then(|host| host.node().zip(host.runtime())) {
            runtime.spawn(async move {
                for account in accounts {
                    loop {
                        match node
                            .broker()
                            .user_add(account.clone(), vec![keys().server_side()])
                            .await
                        {
                            // It may have been done although that could not be said.
                            Ok(()) | Err(BrokerError::AlreadyExists(_)) => break,
                            Err(BrokerError::Unavailable(_)) => {}
                            Err(error) => panic!("{account}: {error}"),
                        }
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
                done.store(true, Ordering::Release);
            });
        }
        self.until("there are accounts", |_| added.load(Ordering::Acquire));
    }

    /// Runs something on the devices' machine.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Plug) -> F) {
        self.runtime.spawn(task(self.network.at(DEVICES)));
    }

    /// Has a machine drained, by the first core that can be asked.
    pub(super) fn drain(&self, host: HostId) {
        let Some(leaving) = self.hosts.get(&host).map(|host| host.store().node_id()) else {
            return;
        };
        let mut cores = self
            .hosts
            .values()
            .filter(|host| host.is_core && host.stopped.is_none());
        if let Some((node, runtime)) = cores.find_map(|host| host.node().zip(host.runtime())) {
            let devices = Arc::clone(&self.devices);
            runtime.spawn(async move {
                let said = node.broker().cluster_drain(leaving.to_string()).await;
                if devices.aloud {
                    println!("       draining {leaving}: {said:?}");
                }
            });
        }
    }

    /// Has the shards split into so many.
    pub(super) fn split(&self, shards: u16) {
        self.command(Command::Split(SplitCommand::Begin(shards.into())));
    }

    /// Gives a command to the first core that can be asked.
    pub(super) fn command(&self, command: Command) {
        let mut cores = self
            .hosts
            .values()
            .filter(|host| host.is_core && host.stopped.is_none());
        let Some((member, runtime)) = cores.find_map(|host| host.node()?.member().zip(host.runtime())) else {
            return;
        };
        let devices = Arc::clone(&self.devices);
        runtime.spawn(async move {
            let said = member.command(&command).await;
            if devices.aloud {
                println!("       {command:?}: {:?}", said.map(drop));
            }
        });
    }

    /// The hosts on the computer of that one, itself included.
    pub(super) fn computer_of(&self, host: HostId) -> Vec<HostId> {
        let hosts = self
            .hosts
            .values()
            .filter(|it| it.computer == self.hosts[&host].computer);
        hosts.map(|host| host.number).collect()
    }

    /// The machines that take connections of devices.
    pub(super) fn edges(&self) -> Vec<HostId> {
        let edges = self.hosts.values().filter(|host| host.is_edge);
        edges.map(|host| host.number).collect()
    }

    /// A flag that a device has to set before the world ends.
    pub(super) fn await_settled(&mut self) -> Arc<AtomicBool> {
        let settled = Arc::default();
        self.settled.push(Arc::clone(&settled));
        settled
    }

    fn device(&mut self, identity: Identity) {
        let (device, settled) = Device::new(
            identity,
            self.edges(),
            self.network.at(DEVICES),
            self.random.fork(),
            Arc::clone(&self.devices),
        );
        self.settled.push(settled);
        self.runtime.spawn(device.run());
    }

    /// Who leads what goes into the history; two that may act at one moment are the end of it.
    fn look_at_leaders(&self) {
        let mut acting = BTreeMap::new();
        for host in self.hosts.values().filter(|host| host.stopped.is_none()) {
            let Some((node, runtime)) = host.node().zip(host.runtime()) else {
                continue;
            };
            let _context = runtime.enter();
            for group in node.groups.list() {
                let Leadership::Leader { term } = *group.leadership().borrow() else {
                    continue;
                };
                let what = What::Leads {
                    shard: group.shard().0,
                    term: term.0,
                };
                self.devices.record(&host.number.to_string(), what);
                if group.has_lease(term)
                    && let Some(other) = acting.insert(group.shard(), host.number)
                {
                    panic!("{other} and {} may both act for shard {}", host.number, group.shard());
                }
            }
        }
    }

    /// The rows that nodes have at the end.
    fn compare(&self) {
        for host in self.hosts.values() {
            let Some(node) = host.node() else { continue };
            for group in node.groups.list().into_iter().filter(|group| group.shard() != METADATA) {
                let Ok(chunks) = host.store().export(group.shard()) else {
                    continue;
                };
                let mut digest = crc32c::crc32c(b"");
                for chunk in chunks.flatten() {
                    digest = crc32c::crc32c_append(digest, &chunk);
                }
                let what = What::Rows {
                    shard: group.shard().0,
                    applied: group.applied(),
                    digest: format!("{digest:08x}"),
                };
                self.devices.record(&host.number.to_string(), what);
            }
        }
    }

    /// All machines, that of the devices included.
    pub(super) fn everybody(&self) -> impl Iterator<Item = HostId> {
        self.hosts.keys().copied().chain([DEVICES])
    }
}
