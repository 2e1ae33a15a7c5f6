//! Fault schedule: what goes wrong, when.
//!
//! At most a few things are wrong at a time, and each for a few seconds; in the end everything is well again. The troubles
//! that a world's features call for come once for certain, while nothing else is wrong.

use std::sync::atomic::Ordering;

use heronry_broker::levels::HIGHEST;
use heronry_cluster::{MemoryStore, Store as _, map::Command};
use heronry_loadtest::history::What;

use super::{
    host::Host,
    net::HostId,
    relapse::{Aim, WATCH},
    world::{DEVICES, SHARDS, UPGRADE, World},
};

/// How long the weather is bad, milliseconds.
const STORM: u64 = 25_000;

/// How long a split takes when nothing else goes wrong, milliseconds, about.
const SPLIT_TAKES: u64 = 800;

/// Milliseconds in which a healthy shard commits.
const COMMIT_TAKES: u64 = 200;

/// How long replicas get to catch up before and after a disk is put back, milliseconds.
const CATCH_UP: u64 = 4_000;

/// Milliseconds from the end of a trouble to the next one, in a world of single failures.
const RESPITE: u64 = 3_000;

/// Milliseconds by which a long outage is longer, so that the time-outs between shards run out.
const OUTAGE: u64 = 12_000;

/// A clock that is wrong by no more is believed, microseconds: `limits.link.clock_skew_max`, and what clocks drift.
const BELIEVED: i64 = 6_000_000;

/// The feature level of a newer program than the one that is installed at first.
const NEWER: u32 = HIGHEST + 1;

/// What may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The processes of a computer are dead, or one of them is.
    Killed,
    /// The machine has no power: nobody is told.
    Dark,
    /// Nothing goes from or to a machine.
    Isolated,
    /// What is sent from a machine does not arrive...
    Mute,
    /// ...or what is sent to it.
    Deaf,
    /// Two machines do not reach each other; or one not the other.
    Parted,
    PartedOneWay,
    /// Connections between two machines break. Over at once.
    Broken,
    /// What goes between two machines is late.
    Slow,
    /// Nothing becomes durable.
    HungDisk,
    /// The disk is almost full: the machine gives its leaderships away by plan, and lives.
    FullDisk,
    /// The process is stopped (SIGSTOP), and does not know it afterwards.
    Stopped,
    /// The process runs ten times too slowly.
    Starved,
    /// The clock on the wall is wrong.
    WrongClock,
    /// The other clock goes too fast or too slow.
    Drift,
    /// The process is replaced by one of a newer program.
    Upgraded,
    /// An edge is drained, and another machine takes its place.
    Drained,
    /// The shards are doubled, twice at most. The next trouble follows so soon that it falls into some step of that.
    Split,
    /// The disk is copied, and in the end put back to that. Meanwhile and for a while afterwards nothing else goes wrong.
    PutBack,
    /// Its leaders have no lease, and nobody else is elected: as when most other cores are stopped.
    Unleased,
    /// Nothing that a computer sends reaches the devices. Then it loses its power, and with it all that it had yet to send.
    Fading,
    /// A leader is killed or hands its shards over, and the next one is killed in its [background work](super::relapse).
    Relapse,
}

use Trouble::{
    Broken, Dark, Deaf, Drained, Drift, Fading, FullDisk, HungDisk, Isolated, Killed, Mute, Parted, PartedOneWay,
    PutBack, Relapse, Slow, Split, Starved, Stopped, Unleased, Upgraded, WrongClock,
};

const ALL: [Trouble; 22] = [
    Killed,
    Dark,
    Isolated,
    Mute,
    Deaf,
    Parted,
    PartedOneWay,
    Broken,
    Slow,
    HungDisk,
    FullDisk,
    Stopped,
    Starved,
    WrongClock,
    Drift,
    Upgraded,
    Drained,
    Split,
    PutBack,
    Unleased,
    Fading,
    Relapse,
];

/// What is wrong just now.
pub(super) struct Weather {
    ends: u64,
    next: u64,
    /// What may go wrong in this run: few things, so that what is found has few causes.
    kinds: Vec<Trouble>,
    /// What is still to come for certain, the last one first.
    owed: Vec<Trouble>,
    /// The feature level is still to be raised.
    is_outdated: bool,
    /// Of a relapse: when the new leader is killed, and whether with its whole computer.
    aim: Option<(Aim, bool)>,
    wrong: Vec<Wrong>,
    /// In a world of single failures, nothing goes wrong before this time.
    respite: Option<u64>,
    /// In any world, nothing goes wrong before this time, since a further failure might take the last copy of a message.
    spared_until: u64,
    /// Shards without a lease stay so for an [`OUTAGE`].
    has_outages: bool,
    /// The copy of a disk that will be put back.
    copy: Option<MemoryStore>,
}

#[derive(Debug)]
struct Wrong {
    trouble: Trouble,
    host: HostId,
    other: HostId,
    until: u64,
}

impl Weather {
    pub(super) fn new(world: &mut World) -> Self {
        let (has_outages, has_relapse) = (world.has("long outages", 3), world.has("a relapse", 2));
        let has = |feature| world.features.contains(&feature);
        let (is_outdated, shares) = (has(UPGRADE), has("shared computers"));
        let mut owed = Vec::from_iter(has_outages.then_some(Unleased));
        owed.extend((shares || has("both roles")).then_some(Fading));
        owed.extend((has_relapse || is_outdated).then_some(Relapse));
        let (now, random) = (world.now, &mut world.random);
        let mut kinds = ALL.to_vec();
        random.shuffle(&mut kinds);
        kinds.truncate(random.usize(1..6));
        kinds.extend(has_outages.then_some(Unleased));
        kinds.extend(shares.then_some(Dark));
        if let Ok(wanted) = std::env::var("HERON_TROUBLES") {
            kinds = ALL.to_vec();
            kinds.retain(|kind| wanted.split(',').any(|name| name == format!("{kind:?}")));
            owed.retain(|kind| kinds.contains(kind));
        }
        Self {
            ends: now + STORM,
            next: now + random.u64(500..4000),
            kinds,
            owed,
            is_outdated,
            aim: None,
            wrong: Vec::new(),
            respite: world.devices.has_single_failures.load(Ordering::Acquire).then_some(now),
            spared_until: 0,
            has_outages,
            copy: None,
        }
    }

    /// Does what is due; says whether the weather goes on.
    pub(super) fn goes_on(&mut self, world: &mut World) -> bool {
        let over = world.now >= self.ends;
        let ended: Vec<_> = self
            .wrong
            .extract_if(.., |wrong| over || wrong.until <= world.now)
            .collect();
        if !ended.is_empty() {
            for wrong in ended {
                end(&wrong, self.copy.take(), world);
                if wrong.trouble == Fading && !over {
                    let hosts = world.computer_of(wrong.host);
                    self.kill(&hosts, Dark, world);
                    hosts.iter().for_each(|host| world.network.reset(*host, DEVICES));
                }
            }
            self.cut(world);
            self.respite = self.respite.map(|_| world.now + RESPITE);
        }
        if over {
            world.say("the weather is fine");
            return false;
        }
        self.relapse(world);
        let is_taking_over = |host: &Host| host.leads(|shard| shard.pass_and_roll_call().0);
        if world.now < self.spared_until && world.hosts.values().any(is_taking_over) {
            self.spared_until = self.spared_until.max(world.now + COMMIT_TAKES);
        }
        // Chance alone would hardly hit the milliseconds in which a shard has not heard the end of a connection.
        let was_hung_up_on = world.devices.was_hung_up_on.swap(false, Ordering::AcqRel);
        let is_single = self.respite.is_some() || self.wrong.iter().any(|it| matches!(it.trouble, Fading | Relapse));
        if (is_single && !self.wrong.is_empty()) || world.now < self.respite.unwrap_or_default().max(self.spared_until)
        {
            return true;
        }
        if world.now >= self.next || (was_hung_up_on && self.wrong.is_empty() && !self.kinds.contains(&PutBack)) {
            self.next = world.now + world.random.u64(300..5000);
            self.begin(world);
            self.cut(world);
        }
        true
    }

    fn begin(&mut self, world: &mut World) {
        if self.kinds.is_empty() {
            return;
        }
        let owed = self.owed.pop_if(|_| self.wrong.is_empty() && world.random.u8(..4) > 0);
        let trouble = owed.unwrap_or_else(|| self.kinds[world.random.usize(..self.kinds.len())]);
        let hosts: Vec<_> = world.hosts.keys().copied().collect();
        let mut targets = hosts.clone();
        if matches!(trouble, Unleased | Fading | Relapse) {
            targets.retain(|host| world.hosts[host].leads(|_| true));
        }
        let must_wait = matches!(trouble, Fading | Relapse) && !self.wrong.is_empty();
        let Some(host) = world.random.choice(targets).filter(|_| !must_wait) else {
            return self.owed.extend(owed);
        };
        let mut wrong = Wrong {
            trouble,
            host,
            other: hosts[world.random.usize(..hosts.len())],
            until: world.now + world.random.u64(100..6000),
        };
        if wrong.trouble == Split {
            let maps = world.hosts.values().filter_map(Host::map);
            let shards = maps.map(|map| map.shards_now()).max().unwrap_or(SHARDS);
            if shards < 4 * SHARDS {
                world.meets(Split);
                world.split(2 * shards);
                self.next = world.now + world.random.u64(..SPLIT_TAKES);
                self.respite = self.respite.map(|_| world.now + RESPITE);
            }
            return;
        }
        let is_core = |host: HostId| world.hosts[&host].is_core;
        let afflicted = self
            .wrong
            .iter()
            .filter(|wrong| is_core(wrong.host) && wrong.host != 0)
            .count();
        let computer = |host: HostId| world.hosts[&host].computer;
        let known = self
            .wrong
            .iter()
            .any(|known| computer(known.host) == computer(wrong.host));
        let mut neighbours = world.computer_of(wrong.host);
        neighbours.retain(|host| *host != wrong.host);
        // A second core at the same time seldom: then nobody can do anything.
        if known || (is_core(wrong.host) && afflicted > 0 && world.random.u8(..4) > 0) {
            return;
        }
        let is_mere_edge = !world.hosts[&wrong.host].is_core;
        if wrong.trouble == Drained && !is_mere_edge {
            return;
        }
        if wrong.trouble == PutBack {
            wrong.until = wrong.until.max(world.now + CATCH_UP);
            if !self.wrong.is_empty() || wrong.until > self.ends {
                return;
            }
            self.next = wrong.until + CATCH_UP;
        }
        if wrong.trouble == Unleased && self.has_outages {
            wrong.until += OUTAGE;
            if owed.is_some() {
                self.ends = self.ends.max(wrong.until);
            }
            // As without a majority, stanzas time out, and a sender may lose the error with its session.
            world.devices.record("weather", What::TwoDead);
        }
        world.meets(wrong.trouble);
        if wrong.trouble == Fading {
            wrong.until = world.now + world.random.u64(500..2500);
        }
        if wrong.trouble == Relapse {
            wrong.until = world.now + WATCH;
            self.depose(wrong.host, world);
        }
        if wrong.trouble == Drained {
            world.drain(wrong.host);
        }
        let kills = |wrong: &Wrong| matches!(wrong.trouble, Killed | Dark | Upgraded);
        if kills(&wrong) && self.wrong.iter().any(kills) {
            world.devices.record("weather", What::TwoDead);
        }
        if wrong.trouble == Dark || (matches!(wrong.trouble, Killed | Starved) && world.random.bool()) {
            for host in neighbours {
                self.afflict(Wrong { host, ..wrong }, afflicted, world);
            }
        }
        self.afflict(wrong, afflicted, world);
    }

    /// Begins a relapse. Two processes with edges are two failures, so most such leaders hand their shards over.
    fn depose(&mut self, leader: HostId, world: &mut World) {
        let mut aim = [Aim::Pass, Aim::Pass, Aim::RollCall][world.random.usize(..3)];
        if std::mem::take(&mut self.is_outdated) {
            world.command(Command::RaiseFeatureLevel(HIGHEST));
            aim = Aim::Migration;
        }
        let has_edge = world.hosts[&leader].is_edge;
        let is_killed = !(has_edge && self.respite.is_some()) && world.random.u8(..3) > u8::from(has_edge);
        self.aim = Some((aim, !is_killed));
        if is_killed {
            if has_edge {
                world.devices.record("weather", What::TwoDead);
            }
            let until = world.now + world.random.u64(100..1500);
            let (trouble, host, other) = (Killed, leader, leader);
            self.afflict(
                Wrong {
                    trouble,
                    host,
                    other,
                    until,
                },
                0,
                world,
            );
        } else {
            let others = world
                .hosts
                .values()
                .filter(|host| host.is_core && host.number != leader);
            let heir = world.random.choice(Vec::from_iter(others)).expect("a core");
            world.hosts[&leader].hand_over(heir.store().node_id());
        }
    }

    /// Kills the new leader of a relapse when its moment has come.
    fn relapse(&mut self, world: &mut World) {
        let place = self.wrong.iter().position(|wrong| wrong.trouble == Relapse);
        if let Some((place, (aim, is_whole))) = place.zip(self.aim)
            && let Some(victim) = aim.victim(self.wrong[place].host, world)
        {
            self.wrong.remove(place);
            let hosts = if is_whole {
                world.computer_of(victim)
            } else {
                vec![victim]
            };
            self.kill(&hosts, Killed, world);
        }
    }

    /// Lets these hosts die together, and nothing else go wrong until their sessions are safe elsewhere.
    fn kill(&mut self, hosts: &[HostId], trouble: Trouble, world: &mut World) {
        let until = world.now + world.random.u64(100..RESPITE);
        self.spared_until = world.now + RESPITE;
        for &host in hosts {
            let other = host;
            self.afflict(
                Wrong {
                    trouble,
                    host,
                    other,
                    until,
                },
                0,
                world,
            );
        }
    }

    /// Lets it go wrong, while so many cores are `afflicted` already.
    fn afflict(&mut self, wrong: Wrong, afflicted: usize, world: &mut World) {
        world.say(&format!("{wrong:?}"));
        let (now, random) = (world.now, &mut world.random);
        let host = world.hosts.get_mut(&wrong.host).expect("a machine");
        match wrong.trouble {
            Killed => host.crash(false),
            Dark => host.crash(true),
            Broken => world.network.reset(wrong.host, wrong.other),
            HungDisk => host.hung_disk = Some(now),
            FullDisk => host.store().fill(true),
            Unleased => host.withhold_leases(true),
            Stopped => host.stopped = Some(0),
            Starved => host.starved = Some([5, 20, 100, 200][random.usize(..4)]),
            WrongClock => {
                let by = random.i64(1_000_000..BELIEVED) << random.u8(..12);
                host.skew = if random.bool() { by } else { -by };
                world
                    .devices
                    .timely
                    .fetch_and(by > BELIEVED && afflicted == 0, Ordering::AcqRel);
            }
            Drift => host.drift = random.i64(-5..=5),
            Upgraded => {
                host.crash(false);
                host.feature_level = NEWER;
            }
            PutBack => self.copy = Some(host.store().copy()),
            Isolated | Mute | Deaf => world.devices.were_cut_off.store(true, Ordering::Release),
            Slow | Parted | PartedOneWay | Drained | Split | Fading | Relapse => {}
        }
        self.wrong.push(wrong);
    }

    /// Cuts what is cut now, and nothing else.
    fn cut(&self, world: &World) {
        world.network.heal();
        let others = |host: HostId| world.everybody().filter(move |other| *other != host);
        for Wrong {
            trouble, host, other, ..
        } in &self.wrong
        {
            if matches!(trouble, Isolated | Mute) {
                others(*host).for_each(|other| world.network.cut(*host, other));
            }
            if matches!(trouble, Isolated | Deaf) {
                others(*host).for_each(|other| world.network.cut(other, *host));
            }
            if matches!(trouble, Parted | PartedOneWay) {
                world.network.cut(*host, *other);
            }
            if matches!(trouble, Fading) {
                (world.computer_of(*host).iter()).for_each(|host| world.network.cut(*host, DEVICES));
            }
            if matches!(trouble, Parted) {
                world.network.cut(*other, *host);
            }
            if matches!(trouble, Slow) {
                world.network.slow_down(*host, *other, 300);
                world.network.slow_down(*other, *host, 300);
            }
        }
    }
}

/// It is well again.
fn end(wrong: &Wrong, copy: Option<MemoryStore>, world: &mut World) {
    world.say(&format!("no longer {wrong:?}"));
    let Some(host) = world.hosts.get_mut(&wrong.host) else {
        return;
    };
    host.look_at_the_wall(world.now);
    match wrong.trouble {
        PutBack => host.put_back(&copy.expect("a copy")),
        Killed | Dark | Upgraded => host.start(),
        Drained => host.replace(),
        HungDisk => host.hung_disk = None,
        FullDisk => host.store().fill(false),
        Unleased => host.withhold_leases(false),
        Stopped | Starved => {
            host.starved = None;
            host.go_on();
        }
        WrongClock => host.skew = 0,
        Drift => host.drift = 0,
        Isolated | Mute | Deaf | Parted | PartedOneWay | Broken | Slow | Split | Fading | Relapse => {}
    }
}
