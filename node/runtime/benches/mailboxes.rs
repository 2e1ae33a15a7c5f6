//! What a message to an actor costs, in processor time: as a typed message in ractor's mailbox with a permit that
//! bounds it, or in a queue of the receiver's, whose actor is woken once for all that is there
//! (`node/runtime/src/shard/inbox.rs`). `docs/decisions/0018-mailboxes.md` has the figures.
//!
//! `cargo bench -p heronry-node-runtime --bench mailboxes`

#![allow(clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark prints")]

use std::{
    hint::black_box,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ractor::{Actor, ActorProcessingErr, ActorRef};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// As many bytes as a message of an edge to a shard.
type Message = [u64; 20];

/// Messages that wait for an actor at most.
const WAITING_MAX: usize = 1024;

const MESSAGES: u64 = 2_000_000;

/// Counts messages that come one by one.
struct Typed(Arc<AtomicU64>);

impl Actor for Typed {
    type Msg = (Message, OwnedSemaphorePermit);
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Self::Msg>, message: Self::Msg, (): &mut ()) -> Result<(), ActorProcessingErr> {
        black_box(message.0);
        self.0.fetch_add(1, Ordering::Release);
        Ok(())
    }
}

#[derive(Default)]
struct Queue {
    messages: Mutex<(Vec<Message>, bool)>,
    done: AtomicU64,
}

/// Counts messages of a queue; its mailbox says only that there are some.
struct Woken(Arc<Queue>);

impl Actor for Woken {
    type Msg = ();
    type State = Vec<Message>;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<Vec<Message>, ActorProcessingErr> {
        Ok(Vec::new())
    }

    async fn handle(&self, _: ActorRef<()>, (): (), run: &mut Vec<Message>) -> Result<(), ActorProcessingErr> {
        {
            let mut queue = self.0.messages.lock().unwrap();
            queue.1 = false;
            std::mem::swap(&mut queue.0, run);
        }
        self.0.done.fetch_add(run.len() as u64, Ordering::Release);
        for message in run.drain(..) {
            black_box(message);
        }
        Ok(())
    }
}

fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Messages come in bursts of that size, as from a connection that is read.
async fn typed(burst: u64) -> f64 {
    let done = Arc::new(AtomicU64::new(0));
    let (actor, ended) = Actor::spawn(None, Typed(Arc::clone(&done)), ()).await.unwrap();
    let permits = Arc::new(Semaphore::new(WAITING_MAX));
    let began = cpu();
    for number in 0..MESSAGES {
        let permit = Arc::clone(&permits).acquire_owned().await.unwrap();
        actor.cast(([number; 20], permit)).unwrap();
        if number % burst == burst - 1 {
            tokio::task::yield_now().await;
        }
    }
    while done.load(Ordering::Acquire) < MESSAGES {
        tokio::task::yield_now().await;
    }
    let took = cpu() - began;
    actor.stop(None);
    ended.await.unwrap();
    took.as_nanos() as f64 / MESSAGES as f64
}

async fn woken(burst: u64) -> f64 {
    let queue = Arc::new(Queue::default());
    let (actor, ended) = Actor::spawn(None, Woken(Arc::clone(&queue)), ()).await.unwrap();
    let began = cpu();
    for number in 0..MESSAGES {
        while number - queue.done.load(Ordering::Acquire) >= WAITING_MAX as u64 {
            tokio::task::yield_now().await;
        }
        let was_told = {
            let mut queue = queue.messages.lock().unwrap();
            queue.0.push([number; 20]);
            std::mem::replace(&mut queue.1, true)
        };
        if !was_told {
            actor.cast(()).unwrap();
        }
        if number % burst == burst - 1 {
            tokio::task::yield_now().await;
        }
    }
    while queue.done.load(Ordering::Acquire) < MESSAGES {
        tokio::task::yield_now().await;
    }
    let took = cpu() - began;
    actor.stop(None);
    ended.await.unwrap();
    took.as_nanos() as f64 / MESSAGES as f64
}

fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    println!("messages at a time | typed, with permits | queue, one wake-up | ratio");
    for burst in [1, 8, 64] {
        let (typed, woken) = runtime.block_on(async { (typed(burst).await, woken(burst).await) });
        println!(
            "{burst:>18} | {typed:>16.0} ns | {woken:>15.0} ns | {:.1}",
            typed / woken
        );
    }
}
