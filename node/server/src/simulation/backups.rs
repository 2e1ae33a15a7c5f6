//! A continuous backup of a world, and how its marks are judged: by their rows, and by a node that is restored to one.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use futures::TryStreamExt as _;
use heronry_broker::tables::{OwnSlot, Table};
use heronry_cluster::{Key, Position, Store as _, Value, map::METADATA};
use heronry_node_backup::{Head, Mirror, Store};
use heronry_node_config::{Config, Role};
use object_store::{memory::InMemory, throttle::ThrottledStore};

use super::{
    host::{BEGUN, Host, PEER_PORT, runtime},
    ledger::Ledger,
    net::{HostId, address},
    world::{DEVICES, World},
};

pub(super) const URL: &str = "s3://simulation";

/// The first number of the machines of another cluster.
pub(super) const OTHER: HostId = 21;

pub(super) struct Backup {
    /// As the original's nodes have it.
    throttled: Arc<ThrottledStore<Arc<InMemory>>>,
    objects: Arc<InMemory>,
    pub(super) store: Store,
    /// Then the time of a mark says little.
    had_wrong_clock: bool,
    /// The time of a mark that has the ledger's reader.
    since: u64,
}

impl Backup {
    /// Configures the machines, which are still switched off.
    pub(super) fn of(world: &mut World) -> Self {
        let objects = Arc::new(InMemory::new());
        let throttled = Arc::new(ThrottledStore::new(Arc::clone(&objects), Default::default()));
        for host in world.hosts.values_mut() {
            host.config.backup.to = Some(URL.to_owned());
            host.config.backup.mark_interval = Duration::from_millis(400);
            host.config.backup.base_interval = Duration::from_secs(12);
            host.objects = Some(throttled.clone());
        }
        let store = Store::of(URL, objects.clone());
        Self {
            throttled,
            objects,
            store,
            had_wrong_clock: false,
            since: 0,
        }
    }

    /// Starts a ledger, and waits for the first mark that has it.
    pub(super) fn with_ledger(mut self, world: &mut World) -> (Self, Ledger) {
        let ledger = Ledger::start(world, &world.edges());
        let (now, reach) = (BEGUN + 1000 * world.now, || {
            finish(self.store.mark(None)).map_or(0, |mark| mark.time)
        });
        world.until("a mark has the ledger", |world| {
            world.now.is_multiple_of(200) && reach() > now
        });
        self.since = reach();
        (self, ledger)
    }

    /// The original's next writes take so long.
    pub(super) fn delay(&self, millis: u64) {
        self.throttled
            .config_mut(|config| config.wait_put_per_call = Duration::from_millis(millis));
    }

    /// From its next start on, a machine can list the objects, but waits for ever for each of them.
    pub(super) fn hang_for(&self, host: &mut Host) {
        let store = ThrottledStore::new(Arc::clone(&self.objects), Default::default());
        store.config_mut(|config| config.wait_get_per_call = Duration::from_hours(24));
        host.objects = Some(Arc::new(store));
    }

    /// The weather of the store.
    pub(super) fn step(&mut self, world: &mut World) {
        self.had_wrong_clock |= world.hosts.values().any(|host| host.skew != 0);
        if world.now.is_multiple_of(2000) {
            self.delay([0, 20, 20, 200, 3000][world.random.usize(..5)]);
        }
    }

    /// Judges the newest mark, and random ones.
    pub(super) fn judge(&self, world: &mut World, ledger: &Ledger) {
        self.delay(0);
        self.until_equal(world);
        let times = self.times();
        for count in 0..6 {
            let times = world.random.choice(&times).expect("a time").clone();
            let mark = self.mark(Some(world.random.u64(times).max(self.since)));
            self.check_cut(&mark);
            if count < 2 {
                self.restore(world, &mark, ledger);
            }
        }
    }

    /// Cuts the devices off, and waits until the newest mark has exactly the rows of the first core.
    pub(super) fn until_equal(&self, world: &mut World) {
        world
            .edges()
            .into_iter()
            .for_each(|edge| world.network.cut(DEVICES, edge));
        world.until("the backup has the cluster's rows", |world| {
            world.now.is_multiple_of(1500)
                && finish(self.store.mark(None)).is_ok_and(|mark| self.rows(&mark) == rows_of(&world.hosts[&1]))
        });
    }

    pub(super) fn times(&self) -> Vec<RangeInclusive<u64>> {
        finish(self.store.check(|| ())).expect("a whole backup").times
    }

    pub(super) fn mark(&self, at: Option<u64>) -> Head {
        finish(self.store.mark(at)).expect("a mark")
    }

    /// No shard has done an effect that its sender has not caused yet.
    pub(super) fn check_cut(&self, mark: &Head) {
        let (mut sent, mut done) = (BTreeMap::new(), Vec::new());
        for (key, row) in self.rows(mark) {
            let pair = || {
                (
                    OwnSlot::of_key(&key).expect("a shard's row").shard().0,
                    u16::from_be_bytes([key[3], key[4]]),
                )
            };
            let number = || <u64 as prost::Message>::decode(row.clone()).expect("a number");
            let last = match Table::of_key(&key) {
                Some(Table::Outbox) => u64::from_be_bytes(*key.last_chunk().expect("a number")),
                Some(Table::OutboxLast) => number(),
                table => {
                    done.extend((table == Some(Table::InboxLast)).then(|| (pair(), number())));
                    continue;
                }
            };
            let known = sent.entry(pair()).or_insert(0);
            *known = last.max(*known);
        }
        for ((to, from), number) in done {
            let sent = sent.get(&(from, to)).copied().unwrap_or(0);
            assert!(
                number <= sent,
                "at segment {}, shard {to} has done {number} of {sent} from {from}",
                mark.number
            );
        }
    }

    /// Brings a mark into a new node, which then serves the reader.
    pub(super) fn restore(&self, world: &mut World, mark: &Head, ledger: &Ledger) {
        self.found_other(world, 1, |config| config.backup.to = None);
        let (store, head) = (self.store.clone(), mark.clone());
        let load = |node: Arc<crate::Node>| async move {
            Mirror::load(&node.scratch_cluster(), &head, store.replay(&head)).await
        };
        world.on_node(OTHER, "a mark is restored", load).expect("a restore");
        ledger.judge(world, OTHER, |at| {
            BEGUN + 1000 * at < mark.time && !self.had_wrong_clock
        });
        world.others.values_mut().for_each(|host| host.crash(false));
        world.others.clear();
    }

    /// Founds another cluster of nodes with both roles, whose store is never slow.
    pub(super) fn found_other(&self, world: &mut World, nodes: HostId, change: impl Fn(&mut Config)) {
        for number in OTHER..OTHER + nodes {
            let mut config = world.hosts[&1].config.clone();
            config.roles = vec![Role::Core, Role::Edge];
            config.peer.listen = Some(address(number, PEER_PORT));
            let seeds = (OTHER..OTHER + nodes).filter(|_| nodes > 1);
            config.peer.seeds = seeds.map(|seed| address(seed, PEER_PORT).to_string()).collect();
            config.peer.bootstrap = (nodes > 1).then_some(nodes.into());
            change(&mut config);
            let mut host = Host::new(number, world.network.clone(), world.random.fork(), config);
            host.objects = Some(self.objects.clone());
            host.start();
            world.others.insert(number, host);
        }
        world.until("another cluster is founded", |world| {
            world.others.values().all(Host::is_open)
        });
    }

    fn rows(&self, mark: &Head) -> BTreeMap<Key, Value> {
        let mut rows = BTreeMap::new();
        let writes: Vec<_> = finish(self.store.replay(mark).try_concat()).expect("writes");
        writes.into_iter().for_each(|write| write.apply_to(&mut rows));
        rows
    }
}

/// The rows of all shards at a core.
pub(super) fn rows_of(host: &Host) -> BTreeMap<Key, Value> {
    let mut all = BTreeMap::new();
    for shard in host
        .store()
        .present()
        .expect("a store")
        .into_iter()
        .filter(|shard| *shard != METADATA)
    {
        let (mut reader, _) = host.store().export(shard).and_then(Position::of).expect("rows");
        while let Some(rows) = reader.rows().expect("rows") {
            all.extend(rows.into_iter().map(|row| (row.key, row.value)));
        }
    }
    all
}

/// Reads the store while the world stands still.
pub(super) fn finish<T>(work: impl Future<Output = T>) -> T {
    runtime(0).block_on(work)
}
