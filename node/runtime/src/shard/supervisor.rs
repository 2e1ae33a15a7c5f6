//! The node's supervisor, which keeps an actor for each shard that is on the node. Shards come and go.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use heronry_broker::link::{ShardId, Term};
use heronry_broker::shard::{Administer, Inspect};
use heronry_cluster::{Group, Leadership, Round};
use heronry_node_clock::Clock;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use tokio::{
    runtime::Handle,
    sync::oneshot,
    task::{self, AbortHandle, JoinHandle},
};

use super::{
    Inboxes, ShardLimits, Statuses, Wake,
    evaluator::{Evaluator, Surroundings},
    inbox::Control,
    metrics,
    shard_actor::ShardActor,
};
use crate::{background::Scheduler, links::Router};

/// How often shards are told that time has passed.
const TICK: Duration = Duration::from_millis(250);

/// How long actors may take to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The shards of this node, until [`Self::stop`].
pub struct Shards {
    supervisor: ActorRef<Change>,
    ticker: JoinHandle<()>,
    inboxes: Arc<Inboxes>,
}

impl Shards {
    /// Starts an actor for each group's shard; on the runtime that is to run them.
    ///
    /// # Errors
    /// When an actor cannot be started.
    #[inline(never)]
    pub fn start(
        groups: Vec<Group>,
        config: Arc<heronry_broker::shard::Config>,
        router: Arc<Router>,
        statuses: Arc<Statuses>,
        clock: Clock,
        limits: ShardLimits,
    ) -> BoxFuture<'static, Result<Self, SpawnErr>> {
        Box::pin(async move {
            let inboxes = Arc::clone(router.inboxes());
            let around = Surroundings {
                config,
                router,
                statuses,
                relief: Arc::default(),
                scheduler: Arc::new(Scheduler::new(Handle::current().metrics().num_workers())),
                clock,
                limits,
            };
            let (supervisor, _) = Actor::spawn(None, Supervisor(around), groups).await?;
            let ticked = Arc::clone(&inboxes);
            let ticker = tokio::spawn(async move {
                let mut ticks = tokio::time::interval(TICK);
                ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
                loop {
                    ticks.tick().await;
                    ticked.iter().for_each(|(_, inbox)| inbox.tick());
                }
            });
            Ok(Self {
                supervisor,
                ticker,
                inboxes,
            })
        })
    }

    /// A replica of the group's shard is on this node from now on. Must not be called twice without [`Self::remove`] in
    /// between.
    ///
    /// # Errors
    /// When its actor cannot be started.
    pub async fn add(&self, group: Group) -> Result<(), SpawnErr> {
        let (done, is_done) = oneshot::channel();
        let _ = self.supervisor.cast(Change::Add(Box::new(group), done));
        // Without a supervisor the node ends, and needs no actor.
        is_done.await.unwrap_or(Ok(()))
    }

    /// No replica of the shard is on this node any more: when this returns, nothing evaluates it or holds its group.
    pub async fn remove(&self, shard: ShardId) {
        let (done, is_done) = oneshot::channel();
        let _ = self.supervisor.cast(Change::Remove(shard, done));
        let _ = is_done.await;
    }

    /// Has outboxes drop their deliveries that are done, so that no subscriber gets one again after a stop.
    pub async fn settle(&self) {
        let mut answers = Vec::new();
        for (_, inbox) in self.inboxes.iter() {
            let (request, (answer, answered)) =
                (Box::new(Administer::Inspect(Inspect::Backlog(()))), oneshot::channel());
            inbox.control(Control::Administer {
                request,
                shards: None,
                answer,
            });
            answers.push(answered);
        }
        let _ = tokio::time::timeout(STOP_TIMEOUT, futures::future::join_all(answers)).await;
    }

    /// Ends the actors.
    pub async fn stop(&self) {
        self.ticker.abort();
        // What has not ended by then ends with its runtime.
        let _ = self.supervisor.stop_and_wait(None, Some(STOP_TIMEOUT)).await;
    }
}

/// What the supervisor is told, besides what becomes of its children.
enum Change {
    /// A shard comes.
    Add(Box<Group>, oneshot::Sender<Result<(), SpawnErr>>),
    /// A shard goes.
    Remove(ShardId, oneshot::Sender<()>),
    /// What a failed actor of this shard had proposed has ended, as that task has seen: the next one may start.
    Restart(ShardId, task::Id),
}

struct Supervisor(Surroundings);

#[derive(Default)]
struct Children {
    /// The shards that have an actor.
    running: HashMap<ActorId, Child>,
    /// Those whose actor has failed, until they have another.
    failed: HashMap<ShardId, Failed>,
    /// The terms that those were in which have gone.
    former: HashMap<ShardId, Term>,
}

/// A shard between two actors.
struct Failed {
    group: Group,
    former: Term,
    watching: AbortHandle,
    /// Waits for what the former actor had proposed.
    waiting: JoinHandle<()>,
}

struct Child {
    actor: ActorRef<Wake>,
    group: Group,
    /// The term the shard is or was in.
    term: Arc<Mutex<Term>>,
    /// Tells it what this node is in its group.
    watching: AbortHandle,
}

impl Actor for Supervisor {
    type Msg = Change;
    type State = Children;
    type Arguments = Vec<Group>;

    async fn pre_start(&self, myself: ActorRef<Change>, groups: Vec<Group>) -> Result<Children, ActorProcessingErr> {
        let mut children = Children::default();
        for group in groups {
            self.add(myself.get_cell(), group, &mut children).await?;
        }
        Ok(children)
    }

    async fn handle(
        &self,
        myself: ActorRef<Change>,
        change: Change,
        children: &mut Children,
    ) -> Result<(), ActorProcessingErr> {
        match change {
            Change::Add(group, done) => {
                let added = self.add(myself.get_cell(), *group, children).await;
                // Whoever asked may have gone.
                let _ = done.send(added);
            }
            Change::Remove(shard, done) => {
                self.remove(shard, children).await;
                let _ = done.send(());
            }
            Change::Restart(shard, task) => {
                let failed = children
                    .failed
                    .extract_if(|of, failed| *of == shard && failed.waiting.id() == task);
                if let Some((_, failed)) = failed.collect::<Vec<_>>().pop() {
                    self.restart(myself.get_cell(), failed, children).await?;
                }
            }
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Change>,
        event: SupervisionEvent,
        children: &mut Children,
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ActorFailed(actor, error) = event else {
            return Ok(());
        };
        let Some(Child {
            group, term, watching, ..
        }) = children.running.remove(&actor.get_id())
        else {
            return Ok(());
        };
        metrics::shard_failed();
        tracing::error!(shard = %group.shard(), %error, "a shard's actor failed; it starts anew");
        let former = *term.lock().unwrap_or_else(PoisonError::into_inner);
        let id = ShardId(group.shard().0);
        self.0.statuses.leads(id, None);
        // What it had proposed is waited for: the new one must find it in the rows. Without a quorum that has no end,
        // and other shards do not wait for it.
        let round = Round {
            term: heronry_cluster::Term(former.term),
            round: former.round,
        };
        let proposed = group.propose(round, Vec::new());
        let waiting = tokio::spawn(async move {
            let _ = proposed.await;
            let _ = myself.cast(Change::Restart(id, task::id()));
        });
        let failed = Failed {
            group,
            former,
            watching,
            waiting,
        };
        children.failed.insert(id, failed);
        Ok(())
    }
}

impl Supervisor {
    /// Starts the next actor of a shard whose former one failed.
    async fn restart(&self, myself: ActorCell, failed: Failed, children: &mut Children) -> Result<(), SpawnErr> {
        let Failed {
            group,
            former,
            watching,
            ..
        } = failed;
        let leadership = *group.leadership().borrow();
        let id = ShardId(group.shard().0);
        self.start(myself, group, former, watching, children).await?;
        self.0.router.introduce(id);
        if let Some(inbox) = self.0.router.inboxes().of(id) {
            inbox.leadership(leadership);
        }
        Ok(())
    }

    async fn start(
        &self,
        myself: ActorCell,
        group: Group,
        former: Term,
        watching: AbortHandle,
        children: &mut Children,
    ) -> Result<(), SpawnErr> {
        let term = Arc::new(Mutex::new(former));
        let evaluator = Arc::new(Mutex::new(Some(Evaluator::new(group.clone(), former, self.0.clone()))));
        let inline = Arc::downgrade(&evaluator);
        let (actor, _) = Actor::spawn_linked(None, ShardActor(Arc::clone(&term)), evaluator, myself).await?;
        if let Some(inbox) = self.0.router.inboxes().of(ShardId(group.shard().0)) {
            inbox.belongs_to(actor.clone(), inline);
        }
        let child = Child {
            actor: actor.clone(),
            group,
            term,
            watching,
        };
        children.running.insert(actor.get_id(), child);
        Ok(())
    }

    async fn add(&self, myself: ActorCell, group: Group, children: &mut Children) -> Result<(), SpawnErr> {
        let id = ShardId(group.shard().0);
        let inboxes = self.0.router.inboxes();
        if let Some(inbox) = inboxes.of(id) {
            inbox.open();
        }
        self.0.statuses.is_here(id, true);
        self.0.router.introduce(id);
        let watching = tokio::spawn(watch_leadership(group.clone(), Arc::clone(inboxes))).abort_handle();
        // Should it be led here in the term it was in before, it must not say the same twice.
        let former = children.former.get(&id).copied().unwrap_or_default();
        self.start(myself, group, former, watching, children).await
    }

    async fn remove(&self, shard: ShardId, children: &mut Children) {
        let gone = children
            .running
            .extract_if(|_, child| ShardId(child.group.shard().0) == shard)
            .collect::<Vec<_>>();
        for (_, child) in gone {
            child.watching.abort();
            // It is in nobody's way when it takes longer: its inbox is closed.
            let _ = child.actor.stop_and_wait(None, Some(STOP_TIMEOUT)).await;
            let term = *child.term.lock().unwrap_or_else(PoisonError::into_inner);
            children.former.insert(shard, term);
        }
        if let Some(failed) = children.failed.remove(&shard) {
            failed.watching.abort();
            failed.waiting.abort();
            // Until it has ended it holds the group.
            let _ = failed.waiting.await;
            children.former.insert(shard, failed.former);
        }
        if let Some(inbox) = self.0.router.inboxes().of(shard) {
            self.0.router.registry().has_room(&mut inbox.close());
        }
        self.0.router.resigns(shard);
        self.0.statuses.is_here(shard, false);
    }
}

/// Tells a shard what this node is in its group, until the group has stopped.
async fn watch_leadership(group: Group, inboxes: Arc<Inboxes>) {
    let mut watch = group.leadership();
    let Some(inbox) = inboxes.of(ShardId(group.shard().0)) else {
        return;
    };
    watch.mark_changed();
    loop {
        // Both only wait, so they are cancel safe.
        tokio::select! {
            biased;
            changed = watch.changed() => {
                let leadership = *watch.borrow_and_update();
                inbox.leadership(leadership);
                if leadership == Leadership::Closed || changed.is_err() {
                    return;
                }
            }
            () = group.leader_falls_silent() => {
                inbox.control(Control::LoadAhead);
            }
        }
    }
}
