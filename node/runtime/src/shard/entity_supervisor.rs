//! The supervisor of a shard's entities. It starts, feeds and stops their actors as the shard orders
//! (`docs/decisions/0038-actors.md`). One that fails is dropped alone, and the shard's next order starts another.

use std::collections::{HashMap, hash_map::Entry};
use std::marker::PhantomData;

use heronry_broker::{
    actors::{Activation, Machine, NodeActor, Order, SessionActor},
    link::Term,
    shard::Scan,
};
use heronry_cluster::blocking;
use ractor::{ActorRef, ActorRuntime};

use super::{
    entity_actor::{EntityActor, Home, Lifeline, Mail},
    inbox::Control,
    metrics,
};
use crate::background::YieldingRows;

/// What works beside a shard's thread.
pub(super) struct EntitySupervisor {
    home: Home,
    nodes: Children<NodeActor>,
    sessions: Children<SessionActor>,
    /// Whether the next actor that gets a message panics first.
    #[cfg(feature = "simulation")]
    pub(super) next_panics: bool,
}

/// The running actors of one kind.
#[derive(Default)]
struct Children<M: Machine>(HashMap<Activation, Child<M>>);

/// An actor, which is stopped when this is dropped.
struct Child<M: Machine>(ActorRef<Mail<M::Message>>);

impl EntitySupervisor {
    pub(super) fn new(home: Home) -> Self {
        Self {
            home,
            nodes: Children::default(),
            sessions: Children::default(),
            #[cfg(feature = "simulation")]
            next_panics: false,
        }
    }

    /// Carries out an order of the shard in this term. Replies and failures come as [`Control::Entity`].
    pub(super) fn order(&mut self, term: Term, order: Order) {
        #[cfg(feature = "simulation")]
        match order {
            Order::Node(to, _) if std::mem::take(&mut self.next_panics) => {
                self.nodes.send(&self.home, term, to, Mail::Panic);
            }
            Order::Session(to, _) if std::mem::take(&mut self.next_panics) => {
                self.sessions.send(&self.home, term, to, Mail::Panic);
            }
            _ => {}
        }
        match order {
            Order::Node(to, message) => self.nodes.send(&self.home, term, to, Mail::Message(message)),
            Order::Session(to, message) => self.sessions.send(&self.home, term, to, Mail::Message(message)),
            Order::Passivate(activation) => self.remove(activation),
        }
    }

    /// Stops an actor, or forgets one that has failed.
    pub(super) fn remove(&mut self, activation: Activation) {
        self.nodes.0.remove(&activation);
        self.sessions.0.remove(&activation);
    }

    /// Stops all actors, because the shard starts over.
    pub(super) fn clear(&mut self) {
        self.nodes.0.clear();
        self.sessions.0.clear();
    }

    /// Lets a request read a slice of rows; it comes back as [`Control::Scanned`]. A shard has one at a time.
    pub(super) fn scan(&self, term: Term, mut scan: Box<Scan>) {
        let (home, rows) = (self.home.clone(), self.home.rows.clone());
        tokio::spawn(async move {
            let scan = blocking(move || {
                scan.read(&YieldingRows::new(&rows));
                scan
            });
            let scan = home.scheduler.run(scan).await;
            // It is cancelled only when the process ends.
            if let Some(error) = scan.as_ref().err().filter(|error| !error.is_cancelled()) {
                tracing::error!(%error, "a request to read rows has broken off");
            }
            home.hand_over(Control::Scanned { term, scan: scan.ok() }).await;
        });
    }
}

impl<M: Machine> Children<M> {
    fn send(&mut self, home: &Home, term: Term, activation: Activation, mail: Mail<M::Message>) {
        let child = match self.0.entry(activation) {
            Entry::Occupied(child) => child.into_mut(),
            Entry::Vacant(vacant) => {
                let lifeline = Lifeline {
                    home: home.clone(),
                    term,
                    activation,
                    running: Some(M::KIND),
                };
                // If it does not start, its lifeline reports that.
                let Ok((actor, _)) = ActorRuntime::spawn_instant(None, EntityActor::<M>(PhantomData), lifeline) else {
                    return;
                };
                metrics::entity_activated();
                vacant.insert(Child(actor))
            }
        };
        // An actor that has failed takes nothing. The shard asks again when it has the report.
        let _ = child.0.cast(mail);
    }
}

impl<M: Machine> Drop for Child<M> {
    fn drop(&mut self) {
        self.0.stop(None);
        metrics::entity_stopped();
    }
}
