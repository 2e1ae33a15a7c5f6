//! The actor of a shard. It is woken once for all that is in the shard's inbox (`docs/decisions/0018-mailboxes.md`).

use std::sync::{Arc, Mutex, PoisonError};

use heronry_broker::link::Term;
use ractor::{Actor, ActorProcessingErr, ActorRef};

use super::{Wake, inline::SharedEvaluator};

/// The actor of a shard; it keeps the shard's term where its supervisor finds it.
pub(super) struct ShardActor(pub(super) Arc<Mutex<Term>>);

impl Actor for ShardActor {
    type Msg = Wake;
    type State = Arc<SharedEvaluator>;
    type Arguments = Self::State;

    async fn pre_start(&self, _: ActorRef<Wake>, evaluator: Self::State) -> Result<Self::State, ActorProcessingErr> {
        Ok(evaluator)
    }

    async fn handle(&self, _: ActorRef<Wake>, Wake: Wake, shared: &mut Self::State) -> Result<(), ActorProcessingErr> {
        if let Some(evaluator) = &mut *shared.lock().map_err(|_| "an inline run has panicked")? {
            evaluator.run();
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = evaluator.term();
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Wake>, shared: &mut Self::State) -> Result<(), ActorProcessingErr> {
        *shared.lock().unwrap_or_else(PoisonError::into_inner) = None;
        Ok(())
    }
}
