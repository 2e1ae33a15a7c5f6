//! Group registry: all groups of this node.

mod heirs;
mod successors;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{
    future::BoxFuture,
    future::{join_all, try_join_all},
    stream::BoxStream,
};
use heronry_proto::group as proto;
use heronry_storage::{NodeId, ShardId, Store, StoreError};
use prost::Message;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{Notify, oneshot, watch},
    task::JoinHandle,
    time::{Instant, sleep_until, timeout},
};

use crate::{
    Group, Leadership, NoWire, Options, PeerId, StartError, Wire,
    beats::Beats,
    blocking::{blocking, is_simulated},
    group::{Origin, Peers},
    liveness::{
        Liveness,
        pings::{self, Pinged},
        thread, uptime,
        vitals::Vitals,
    },
    message::{self, Request},
    metrics,
    time_of_day::Clocks,
};

/// At every so many beats it is looked whether the store stalls; on a node without groups half as often.
const STORE_BEATS: u64 = 2;

/// How long a node that is not well waits before it tries again to give away what it leads. Then it is another
/// replica's turn: the first may lack entries that only the other one has, and nobody sends them any more.
const GIVE_AGAIN: Duration = Duration::from_millis(100);

/// Groups are looked at twice in each `ping_interval`, a calm one at every so many looks.
const CALM_LOOKS: u64 = 20;

/// A follower applies at every so many looks. The groups take turns, so that none of these pauses is long.
const APPLY_LOOKS: u64 = 6;

/// How long threads without work may take to end.
const THREADS_END: Duration = Duration::from_secs(1);

/// All groups of this node, and the threads they run on.
pub struct Groups {
    shared: Arc<Shared>,
    stalled: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    /// `None`: the groups run on the caller's.
    runtime: Option<Runtime>,
}

/// What those who answer other nodes need of the groups.
#[derive(Clone)]
pub struct GroupsHandle(Arc<Shared>);

struct Shared {
    store: Arc<dyn Store>,
    options: Options,
    peers: Arc<Peers>,
    groups: RwLock<BTreeMap<ShardId, Group>>,
    /// Held while a group is made or removed.
    changing: tokio::sync::Mutex<()>,
    /// The node stops. A leader that still writes to it must not make a second replica on the log of one that is closing.
    is_ending: AtomicBool,
    /// Counts the changes of `groups`.
    changes: watch::Sender<u64>,
    /// A group has closed by itself.
    closed: Notify,
    /// Whom to ping.
    pinged: watch::Sender<Pinged>,
    handle: Handle,
}

impl Groups {
    /// Starts the groups of all shards from what the store has, for a node that knows no other. A store that has
    /// nothing is founded: each group with this node as its only voter.
    ///
    /// Leaderships follow; see [`Group::leadership`].
    ///
    /// # Errors
    /// When the store cannot be read or written, or holds what a group cannot start from.
    pub async fn start(store: Arc<dyn Store>, options: Options) -> Result<Self, StartError> {
        let (found, configured) = (store.shards(options.shards)?, options.shards);
        if found != configured {
            return Err(StartError::Shards { found, configured });
        }
        let me = PeerId {
            node: store.node_id(),
            start: 0,
        };
        let groups = Self::open(store, options, me, Arc::new(NoWire)).await?;
        let creating = (0..configured).map(|shard| groups.create(ShardId(shard), true));
        match try_join_all(creating).await {
            Ok(_) => Ok(groups),
            Err(error) => {
                drop(groups);
                Err(error)
            }
        }
    }

    /// Starts the groups that the store has something of. `me` is this process, `wire` the way to others.
    ///
    /// # Errors
    /// When the store cannot be read or written, or holds what a group cannot start from.
    #[inline(never)]
    pub fn open(
        store: Arc<dyn Store>,
        options: Options,
        me: PeerId,
        wire: Arc<dyn Wire>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let present = store.present()?;
            let runtime = match options.threads {
                0 => None,
                threads => Some(
                    Builder::new_multi_thread()
                        .worker_threads(threads)
                        .thread_name("raft")
                        .enable_all()
                        .build()?,
                ),
            };
            let handle = runtime
                .as_ref()
                .map_or_else(Handle::current, |runtime| runtime.handle().clone());
            let liveness = Liveness::new(me, options.lease, options.lease_margin);
            let peers = Arc::new(Peers {
                beats: Beats::new(options.ping_interval),
                commits: Default::default(),
                cuts: Arc::default(),
                clocks: Default::default(),
                wire,
                liveness,
                vitals: Vitals::new(&store, options.stall_after),
            });
            let shared = Arc::new(Shared {
                store,
                options,
                peers: Arc::clone(&peers),
                groups: RwLock::default(),
                changing: tokio::sync::Mutex::default(),
                is_ending: AtomicBool::new(false),
                changes: watch::Sender::new(0),
                closed: Notify::new(),
                pinged: watch::Sender::default(),
                handle: handle.clone(),
            });
            // Before any group runs, so that no cut overwrites one that has yet to start.
            present.iter().for_each(|shard| shared.peers.cuts.claim(*shard));
            let (stalling, stalled) = watch::channel(false);
            let tasks = vec![
                handle.spawn(watch_store(Arc::clone(&shared), stalling, Handle::current())),
                handle.spawn(watch_groups(Arc::clone(&shared))),
                handle.spawn(successors::start(Arc::clone(&shared))),
                thread::handle().spawn(pings::run(peers, shared.pinged.subscribe(), shared.options.lease)),
            ];
            let groups = Self {
                shared,
                stalled,
                tasks,
                runtime,
            };
            let opening = present.into_iter().map(|shard| groups.create(shard, false));
            try_join_all(opening).await?;
            Ok(groups)
        })
    }

    /// What those who answer other nodes need.
    pub fn handle(&self) -> GroupsHandle {
        GroupsHandle(Arc::clone(&self.shared))
    }

    /// The identity of this node.
    pub fn node_id(&self) -> NodeId {
        self.shared.store.node_id()
    }

    /// The group of a shard; `None`: there is no replica of it here.
    pub fn group(&self, shard: ShardId) -> Option<Group> {
        self.shared.group(shard)
    }

    /// All groups, in the order of their shards' numbers.
    pub fn list(&self) -> Vec<Group> {
        self.shared.list()
    }

    /// Counts how often a group was made here or removed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }

    /// Makes this node hold a replica of a shard, when it does not: the only one (`found`), or one that waits for a
    /// leader.
    ///
    /// # Errors
    /// When the store cannot be read or written, or holds what a group cannot start from.
    pub async fn create(&self, shard: ShardId, found: bool) -> Result<Group, StartError> {
        self.shared.create(shard, found).await
    }

    /// Takes the replica of a shard from this node, and everything it had. The group must have been told before.
    ///
    /// # Errors
    /// When the store cannot be written.
    pub async fn remove(&self, shard: ShardId) -> Result<(), StoreError> {
        self.handle().remove(shard).await
    }

    /// Whether the store stalls: a write has taken longer than `stall_after`. Proposals are refused as busy until it
    /// ends, leaderships are given away, and nobody is promised anything.
    pub fn stalled(&self) -> watch::Receiver<bool> {
        self.stalled.clone()
    }

    /// Why the groups have closed by themselves, when they have: the store's failure.
    pub fn failure(&self) -> Option<StoreError> {
        self.shared.store.log_state(ShardId(0)).err()
    }

    /// Waits for proposals that are under way, stops the groups and closes the store: everything that was committed is
    /// durable when this returns. The proposals and the store are each waited for `shutdown_timeout` at most.
    ///
    /// # Errors
    /// When the store could not write what it was given last, or not in time.
    pub async fn shutdown(mut self) -> Result<(), StoreError> {
        self.shared.is_ending.store(true, SeqCst);
        let groups = std::mem::take(&mut *self.shared.groups_mut());
        join_all(groups.into_values().map(Group::shutdown)).await;
        self.tasks.iter().for_each(JoinHandle::abort);
        let (closing, closed) = oneshot::channel();
        let (store, runtime) = (Arc::clone(&self.shared.store), self.runtime.take());
        let close = move || {
            let result = store.close();
            drop(store);
            // So that nothing of ours holds the store when this is done.
            runtime
                .into_iter()
                .for_each(|runtime| runtime.shutdown_timeout(THREADS_END));
            // Whoever waited may have given up.
            let _ = closing.send(result);
        };
        if self.shared.options.threads == 0 && is_simulated() {
            close();
        // A thread of its own: on a disk that hangs it never ends, and no runtime should wait for it.
        } else if let Err(error) = std::thread::Builder::new().name("close".to_owned()).spawn(close) {
            return Err(StoreError::Io(error.to_string()));
        }
        match timeout(self.shared.options.shutdown_timeout, closed).await {
            Ok(closed) => closed.unwrap_or(Err(StoreError::Closed)),
            Err(_) => Err(StoreError::Io("it did not close in time".to_owned())),
        }
    }
}

impl Drop for Groups {
    /// Without [`shutdown`](Self::shutdown) the groups end as if the process had died.
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        // Waiting for threads is not possible where this may be dropped.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Groups({} of {})", self.list().len(), self.node_id())
    }
}

impl GroupsHandle {
    /// The group of a shard; `None`: there is no replica of it here.
    pub fn group(&self, shard: ShardId) -> Option<Group> {
        self.0.group(shard)
    }

    /// All groups, in the order of their shards' numbers.
    pub fn list(&self) -> Vec<Group> {
        self.0.list()
    }

    /// See [`Groups::create`].
    ///
    /// # Errors
    /// As there.
    pub async fn create(&self, shard: ShardId, found: bool) -> Result<Group, StartError> {
        self.0.create(shard, found).await
    }

    /// See [`Groups::remove`].
    ///
    /// # Errors
    /// As there.
    pub async fn remove(&self, shard: ShardId) -> Result<(), StoreError> {
        let _changing = self.0.changing.lock().await;
        let Some(group) = self.0.groups_mut().remove(&shard) else {
            return Ok(());
        };
        self.0.changes.send_modify(|changes| *changes += 1);
        group.shutdown().await;
        let store = Arc::clone(&self.0.store);
        let removed = blocking(move || store.remove(shard)).await;
        removed.map_err(|error| StoreError::Io(error.to_string()))?
    }

    /// Counts how often a group was made here or removed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Whom to be in touch with: the other nodes that groups of this one have replicas on.
    pub fn know(&self, others: Vec<NodeId>) {
        self.ping(Pinged {
            near: others.into_iter().collect(),
            far: BTreeSet::new(),
        });
    }

    /// The moments of this node's periodic work.
    pub(crate) fn beats(&self) -> Beats {
        self.0.peers.beats
    }

    /// Has pings compare clocks.
    pub(crate) fn compare(&self, clocks: Arc<Clocks>) {
        self.0.peers.clocks.get_or_init(|| clocks);
    }

    /// Sets the nodes that are pinged.
    pub(crate) fn ping(&self, mut pinged: Pinged) {
        pinged.near.remove(&self.0.store.node_id());
        pinged.far.remove(&self.0.store.node_id());
        self.0.pinged.send_replace(pinged);
    }

    /// Whether that node has promised something lately: it lives, its disk works, and messages reach it and come back.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.0.peers.liveness.is_alive(node)
    }

    /// Whether this node was itself late within the last lease, so that the silence of others says little.
    pub(crate) fn was_late(&self) -> bool {
        self.0.peers.vitals.was_late(self.0.options.lease)
    }

    /// Answers a request of another node that belongs to groups.
    ///
    /// # Errors
    /// A sentence for the asker.
    pub async fn answer(&self, from: PeerId, request: Bytes) -> Result<Bytes, String> {
        match message::decode(request) {
            Some(Request::Ping(ping)) => {
                if ping.is_answered {
                    self.0.peers.liveness.vouched(from.node);
                }
                for committed in &ping.committed {
                    let shard = u16::try_from(committed.shard).ok().map(ShardId);
                    let group = shard.and_then(|shard| self.0.group(shard));
                    group.inspect(|group| group.note_ping(committed));
                }
                if self.0.peers.vitals.disk_hangs() || self.0.peers.vitals.is_stuck() {
                    return Err("the disk or the threads of this node hang".to_owned());
                }
                let epoch = self.0.peers.liveness.promise(from).ok_or("this node is not well")?;
                let epoch = proto::Epoch {
                    start: epoch.start,
                    number: epoch.number,
                };
                let (epoch, wall_clock) = (Some(epoch), self.0.peers.clocks.get().map(|clocks| clocks.told()));
                Ok(proto::Pong { epoch, wall_clock }.encode_to_vec().into())
            }
            Some(Request::Group(call)) => {
                let writes = matches!(call.what, Some(proto::call::What::Append(_)));
                let group = self.group_of(call.shard, writes, successors::origin(&call)).await?;
                self.on_our_threads(group.answer(from, call)).await
            }
            Some(Request::Have(have)) => {
                let group = self.group_of(have.shard, true, None).await?;
                self.on_our_threads(group.have(from, have)).await
            }
            Some(Request::Snapshot(_)) => Err("a snapshot comes with its rows".to_owned()),
            _ => Err("the request cannot be read: it may be of a later version".to_owned()),
        }
    }

    /// Takes what another node transfers: a snapshot.
    ///
    /// # Errors
    /// A sentence for the sender.
    pub async fn receive(
        &self,
        from: PeerId,
        header: Bytes,
        chunks: BoxStream<'static, Result<Bytes, String>>,
    ) -> Result<Bytes, String> {
        let Some(Request::Snapshot(snapshot)) = message::decode(header) else {
            return Err("the transfer cannot be read: it may be of a later version".to_owned());
        };
        let group = self.group_of(snapshot.shard, true, None).await?;
        self.on_our_threads(group.receive(from, snapshot, chunks)).await
    }

    /// The group that a call is for. A leader that writes to a node without a replica gives it one.
    async fn group_of(&self, shard: u32, writes: bool, origin: Option<Origin>) -> Result<Group, String> {
        let shard = u16::try_from(shard).map_err(|_| format!("there is no shard {shard}"))?;
        match (self.0.group(ShardId(shard)), origin) {
            (Some(group), _) => Ok(group),
            (None, _) if self.0.is_ending.load(SeqCst) => Err("this node stops".to_owned()),
            (None, Some(origin)) => successors::replica(&self.0, ShardId(shard), origin, writes).await,
            (None, None) if writes => self
                .0
                .create(ShardId(shard), false)
                .await
                .map_err(|error| error.to_string()),
            (None, None) => Err(format!("there is no replica of shard {shard} here")),
        }
    }

    async fn on_our_threads(
        &self,
        answer: impl Future<Output = Result<Bytes, String>> + Send + 'static,
    ) -> Result<Bytes, String> {
        let answered = self.0.handle.spawn(answer).await;
        answered.unwrap_or_else(|_| Err("this node is stopping".to_owned()))
    }
}

impl std::fmt::Debug for GroupsHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GroupsHandle")
    }
}

impl Shared {
    fn group(&self, shard: ShardId) -> Option<Group> {
        self.groups().get(&shard).cloned()
    }

    fn list(&self) -> Vec<Group> {
        self.groups().values().cloned().collect()
    }

    fn groups(&self) -> std::sync::RwLockReadGuard<'_, BTreeMap<ShardId, Group>> {
        self.groups.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn groups_mut(&self) -> std::sync::RwLockWriteGuard<'_, BTreeMap<ShardId, Group>> {
        self.groups.write().unwrap_or_else(PoisonError::into_inner)
    }

    async fn create(&self, shard: ShardId, found: bool) -> Result<Group, StartError> {
        self.create_while(&self.changing.lock().await, shard, found).await
    }

    async fn create_while(
        &self,
        _changing: &tokio::sync::MutexGuard<'_, ()>,
        shard: ShardId,
        found: bool,
    ) -> Result<Group, StartError> {
        if let Some(group) = self.group(shard) {
            return Ok(group);
        }
        if self.is_ending.load(SeqCst) {
            return Err(StoreError::Closed.into());
        }
        let (store, peers) = (Arc::clone(&self.store), Arc::clone(&self.peers));
        let starting = Group::start(shard, store, self.options.clone(), peers, found);
        let started = self.handle.spawn(starting).await;
        let group = started.unwrap_or_else(|error| Err(StartError::Threads(std::io::Error::other(error))))?;
        self.groups_mut().insert(shard, group.clone());
        self.changes.send_modify(|changes| *changes += 1);
        Ok(group)
    }
}

/// Holds elections and has followers apply, for ever. A calm group is looked at when promises have changed, and at
/// every [`CALM_LOOKS`]th look.
async fn watch_groups(shared: Arc<Shared>) {
    let (peers, mut changes) = (&shared.peers, shared.changes.subscribe());
    let (mut promises, mut looks) = (BTreeSet::new(), 0);
    loop {
        // Elections begin when a promise runs out, and not at the beat after that.
        let (beat, lapse) = (peers.beats.halves().next(1), peers.liveness.time_to_lapse(|_| true));
        sleep_until(lapse.map_or(beat, |left| beat.min(Instant::now() + left))).await;
        changes.mark_unchanged();
        if shared.groups().is_empty() && changes.changed().await.is_err() {
            return;
        }
        looks += 1;
        let silent = peers.liveness.silent_for(2 * shared.options.ping_interval);
        if !silent.is_empty() {
            shared.groups().values().for_each(|group| group.note_silent(&silent));
        }
        let former = std::mem::replace(&mut promises, peers.liveness.promises());
        let is_for_all = former != promises || looks % CALM_LOOKS == 0;
        let is_due = |group: &&Group| is_for_all || !group.is_calm();
        let due: Vec<Group> = shared.groups().values().filter(is_due).cloned().collect();
        for group in due {
            group.look();
            if *group.leadership().borrow() == Leadership::Closed {
                shared.closed.notify_one();
            }
        }
        let has_turn = |shard: &ShardId| u64::from(shard.0) % APPLY_LOOKS == looks % APPLY_LOOKS;
        let unapplied = peers.commits.take_unapplied(has_turn).into_iter();
        for group in unapplied.filter_map(|shard| shared.group(shard)) {
            tokio::spawn(async move { group.apply_committed().await });
        }
    }
}

/// Looks at the store, for ever. Each look is a sign of life of these threads, and of those of the `links`.
async fn watch_store(shared: Arc<Shared>, stalled: watch::Sender<bool>, links: Handle) {
    let (mut full, mut unwell, mut given) = (false, false, None::<Instant>);
    let (mut times, mut turn) = (0, None::<JoinHandle<()>>);
    loop {
        let beats = STORE_BEATS << u32::from(shared.groups().is_empty());
        let due = shared.peers.beats.next(beats);
        // Both only wait, so they are cancel safe.
        let closed = tokio::select! {
            () = sleep_until(due) => false,
            () = shared.closed.notified() => true,
        };
        if let Some(clocks) = shared.peers.clocks.get() {
            let suspended = shared.peers.liveness.now().saturating_duration_since(Instant::now());
            clocks.look(suspended, uptime());
        }
        let health = shared.store.health();
        if shared.options.threads == 0 || *shared.pinged.borrow() == Pinged::default() {
            shared.peers.vitals.turned(due);
        } else if turn.as_ref().is_none_or(JoinHandle::is_finished) {
            let peers = Arc::clone(&shared.peers);
            turn = Some(links.spawn(async move { peers.vitals.turned(due) }));
        }
        if closed || health.failed {
            shared.peers.liveness.end();
        }
        let stalls = health.stalled >= shared.options.stall_after;
        let changed = stalled.send_if_modified(|before| std::mem::replace(before, stalls) != stalls);
        if changed && stalls {
            metrics::stalled();
            tracing::warn!(stalled = ?health.stalled, queued_bytes = health.queued_bytes, "the store stalls");
        } else if changed {
            tracing::info!("the store no longer stalls");
        }
        if std::mem::replace(&mut full, health.full) != health.full {
            if full {
                tracing::warn!("the disk is almost full: this node leads and accepts nothing until it has room");
            } else {
                tracing::info!("the disk has room again");
            }
        }
        // The only replica serves what it can still read.
        let is_replicated = |group: &Group| group.membership().voters.iter().any(|voters| voters.len() > 1);
        let steps_aside = shared.store.damage().is_some() && shared.list().iter().any(is_replicated);
        let is_unwell = stalls || full || steps_aside || shared.peers.liveness.has_ended();
        if std::mem::replace(&mut unwell, is_unwell) != is_unwell {
            shared.peers.liveness.silence(unwell);
            (given, times) = (None, 0);
        }
        // Again, for whoever could take them may have been dead.
        if unwell && given.is_none_or(|given| given + GIVE_AGAIN <= Instant::now()) {
            given = Some(Instant::now());
            heirs::give_leaderships_away(&shared, times);
            times += 1;
        }
    }
}
