//! The actor of an entity: a ractor actor around a state machine of [`heronry_broker::actors`]. It reads the rows that
//! the machine wants, and puts its replies into the shard's inbox.

use std::marker::PhantomData;
use std::sync::Arc;

use heronry_broker::{
    actors::{Activation, Machine, Read, Reply, Want},
    link::{ShardId, Term},
};
use heronry_cluster::{Rows as _, ShardRows, blocking};
use heronry_rows::RowsError;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::oneshot;

use super::inbox::{Control, Inboxes};
use crate::background::Scheduler;

/// What an entity's actor reports to its shard.
#[derive(Debug)]
pub enum Report {
    /// The answer to a request.
    Reply(Box<Reply>),
    /// The store has failed.
    Unreadable(RowsError),
    /// The actor of this kind has panicked, and is gone.
    Failed(&'static str),
}

/// The shard of an actor.
#[derive(Clone)]
pub(super) struct Home {
    pub(super) shard: ShardId,
    pub(super) rows: ShardRows,
    pub(super) inboxes: Arc<Inboxes>,
    pub(super) scheduler: Arc<Scheduler>,
}

impl Home {
    /// Puts a message into the shard's inbox.
    fn tell(&self, control: Control) {
        if let Some(inbox) = self.inboxes.of(self.shard) {
            inbox.control(control);
        }
    }

    /// Has the shard evaluate a slice of a large job in its turn.
    pub(super) async fn hand_over(&self, slice: Control) {
        let evaluation = async {
            let (mark, passed) = oneshot::channel();
            self.tell(slice);
            self.tell(Control::Mark(mark));
            let _ = passed.await;
        };
        self.scheduler.run(evaluation).await;
    }
}

/// An actor's way to its supervisor. It reports a failure when it is dropped with an actor that was not stopped, which
/// needs none of ractor's links: each of those takes a lock of the whole process.
pub(super) struct Lifeline {
    pub(super) home: Home,
    pub(super) term: Term,
    pub(super) activation: Activation,
    /// The kind of the actor, until it is stopped.
    pub(super) running: Option<&'static str>,
}

impl Lifeline {
    fn message(&self, report: Report) -> Control {
        Control::Entity {
            term: self.term,
            activation: self.activation,
            report,
        }
    }
}

impl Drop for Lifeline {
    fn drop(&mut self) {
        if let Some(kind) = self.running {
            self.home.tell(self.message(Report::Failed(kind)));
        }
    }
}

/// A message in the mailbox of an entity's actor.
pub(super) enum Mail<T> {
    Message(T),
    #[cfg(feature = "simulation")]
    Panic,
}

/// The actor whose state is the machine `M`.
pub(super) struct EntityActor<M>(pub(super) PhantomData<fn() -> M>);

impl<M: Machine> Actor for EntityActor<M> {
    type Msg = Mail<M::Message>;
    type State = (M, Lifeline);
    type Arguments = Lifeline;

    async fn pre_start(&self, _: ActorRef<Self::Msg>, lifeline: Lifeline) -> Result<Self::State, ActorProcessingErr> {
        Ok((M::default(), lifeline))
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mail: Self::Msg,
        (machine, lifeline): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match mail {
            Mail::Message(message) => machine.receive(message),
            #[cfg(feature = "simulation")]
            Mail::Panic => panic!("a test wants it to"),
        }
        let home = &lifeline.home;
        while let Some(want) = machine.next() {
            match want {
                Want::Reply(reply) => home.hand_over(lifeline.message(Report::Reply(Box::new(reply)))).await,
                Want::Read(Read { prefix, from, limit }) => {
                    let rows = home.rows.clone();
                    // The disk may be slow, and the threads of shards must not wait for it.
                    let read = blocking(move || rows.scan(&prefix, &from, limit));
                    match home.scheduler.run(read).await? {
                        Ok(rows) => machine.page(rows),
                        Err(error) => {
                            home.tell(lifeline.message(Report::Unreadable(error)));
                            break;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<Self::Msg>,
        (_, lifeline): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        lifeline.running = None;
        Ok(())
    }
}
