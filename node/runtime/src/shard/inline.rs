//! Inline evaluation: routine messages for an idle shard are evaluated on the edge's threads, which saves two changes
//! of threads for each (docs/decisions/0030-stanza-path.md). Everything else is left to the shard's actor, in the same
//! order. A node that is only a core evaluates all traffic on the threads of its links, as long as it is little.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use heronry_broker::link::ShardId;
use heronry_node_clock::Clock;
use heronry_rows::Timestamp;
use tokio::sync::Notify;

use super::{Inboxes, evaluator::Evaluator, inbox::Inbox, tell_now};
use crate::{edge::ConnectionMailbox, links::flush_now};

/// Shards that a message visits: the sender's, the recipient's, and the sender's again with the answer. An
/// MQTT message visits its publisher's, its topic's, its publisher's again and a subscriber's.
const HOPS: usize = 4;

/// Messages that the threads of links evaluate in one pass. More are worth the shards' own threads.
const LINK_MESSAGES_MAX: usize = 128;

/// Shards that have been offered for inline evaluation. Each is listed once.
#[derive(Debug, Default)]
pub(super) struct Offers {
    shards: Mutex<Vec<ShardId>>,
    added: Notify,
    /// The node is only a core, and the threads of its links evaluate. Unlike an edge's they may wait for the disk.
    pub(super) are_for_links: AtomicBool,
}

impl Offers {
    pub(super) fn add(&self, shard: ShardId) {
        let mut shards = self.shards();
        shards.push(shard);
        if shards.len() == 1 {
            drop(shards);
            self.added.notify_one();
        }
    }

    pub(super) fn shards(&self) -> MutexGuard<'_, Vec<ShardId>> {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shard's evaluator, until its actor stops. Whoever holds the lock evaluates; a panic poisons it.
pub(super) type SharedEvaluator = Mutex<Option<Evaluator>>;

/// What the shards of one pass share.
#[derive(Default)]
pub(super) struct Pass {
    pub(super) now: Timestamp,
    pub(super) elapsed: Duration,
    /// On the threads of links: how many more messages they may evaluate.
    pub(super) budget: Option<usize>,
    /// Shards that were sent something in this hop.
    pub(super) next: Vec<ShardId>,
    /// Connections that have mail.
    pub(super) woken: Vec<Arc<ConnectionMailbox>>,
}

/// Evaluates the shards that connections offer, for ever. An edge runs one for each of its threads. A pass begins when
/// the thread has read its ready sockets, so under load the writes to one socket are combined.
#[inline(never)]
pub fn evaluate_inline(inboxes: Arc<Inboxes>, clock: Clock) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let offers = inboxes.offers();
        let (mut pass, mut shards) = (Pass::default(), Vec::new());
        loop {
            offers.added.notified().await;
            std::mem::swap(&mut *offers.shards(), &mut shards);
            (pass.now, pass.elapsed) = (clock.wall(), clock.elapsed());
            pass.budget = (offers.are_for_links.load(Ordering::Relaxed)).then_some(LINK_MESSAGES_MAX);
            for _ in 0..HOPS {
                for inbox in shards.drain(..).filter_map(|shard| inboxes.of(shard)) {
                    evaluate(inbox, &mut pass);
                }
                std::mem::swap(&mut shards, &mut pass.next);
            }
            shards.drain(..).for_each(|shard| offers.add(shard));
            pass.woken.drain(..).for_each(|mailbox| mailbox.wake());
            if pass.budget.is_some() {
                tell_now();
            }
            flush_now();
        }
    })
}

fn evaluate(inbox: &Inbox, pass: &mut Pass) {
    // After a panic the actor finds the lock poisoned, fails, and is restarted by its supervisor.
    let is_done = catch_unwind(AssertUnwindSafe(|| {
        let shared = inbox.evaluator()?;
        let mut evaluator = shared.try_lock().ok()?;
        Some(evaluator.as_mut()?.run_inline(inbox, pass))
    }));
    if !matches!(is_done, Ok(Some(true))) {
        inbox.leave_to_actor();
    }
}
