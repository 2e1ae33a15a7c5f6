//! Workers run the connections that have a TCP socket. There is one for each thread of the edge: a tokio task with an
//! epoll set and a run queue.
//!
//! A tokio task and a tokio socket are each padded to cache lines, and together add over 500 bytes to a connection. A
//! worker adds 48.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures::task::{ArcWake, waker_ref};
use rustix::event::{Timespec, epoll};
use tokio::{
    io::{Interest, unix::AsyncFd},
    runtime::Handle,
    sync::{mpsc, oneshot},
    task::yield_now,
};

use super::tcp::Tcp;
use crate::{background::Share, links::flush_now, shard::tell_now};

/// Events taken from the epoll set at once; the others stay there for the next round.
const EVENTS_MAX: usize = 1024;

/// Turns after which the runtime's other tasks, timers and sockets get theirs.
const TURNS_MAX: usize = 64;

/// Jobs that are prefetched together. In a smaller round their memory is likely to be in the cache.
const PREFETCHED: usize = 32;

/// Jobs of a fan-out that get a turn in one round, unless more other jobs do. The worker gives way after so many.
const BULK_TURNS: usize = 8;

thread_local! {
    /// Whether this thread is in [`wake_in_bulk`].
    static IS_BULK: Cell<bool> = const { Cell::new(false) };
}

/// Has the jobs that `wake` wakes share rounds with later ones, instead of coming before them. A message for one device
/// then waits for a few recipients of a fan-out, and not for all. Any other wake-up takes a job out of the bulk.
pub(super) fn wake_in_bulk(wake: impl FnOnce()) {
    IS_BULK.set(true);
    wake();
    IS_BULK.set(false);
}

/// A future that owns a socket. It is polled when it is woken, and at every event of the socket.
pub(super) trait Job: Future<Output = ()> + Unpin + Send + 'static {
    /// The socket; `None` once it is closed.
    fn tcp(&mut self) -> Option<&mut Tcp>;

    /// Reads the memory that its next turn will need. It must not lock or write: the reads of several jobs are to
    /// overlap.
    fn prefetch(&self) {}
}

/// The workers of an edge. They end when this or their runtime is dropped, and drop their jobs.
pub(super) struct Workers<J> {
    /// Bounded by admission: each job holds a connection permit.
    commands: Box<[mpsc::UnboundedSender<Command<J>>]>,
    next: AtomicUsize,
}

enum Command<J> {
    Run(J),
    /// Dropped when the jobs that are runnable now have had their turns: with those of the bulk, or without.
    Mark(oneshot::Sender<()>, bool),
}

impl<J: Job> Workers<J> {
    /// Starts a worker for each thread of the current runtime.
    ///
    /// # Errors
    /// When the operating system gives no epoll set.
    pub(super) fn start() -> io::Result<Self> {
        let threads = Handle::current().metrics().num_workers();
        Ok(Self {
            commands: (0..threads).map(|_| Worker::start()).collect::<io::Result<_>>()?,
            next: AtomicUsize::new(0),
        })
    }

    /// Gives a job to the next worker in turn.
    pub(super) fn spawn(&self, job: J) {
        let worker = self.next.fetch_add(1, Ordering::Relaxed) % self.commands.len();
        // It fails only while the runtime shuts down.
        let _ = self.commands[worker].send(Command::Run(job));
    }

    /// Waits until the jobs that are runnable now have had their turns.
    pub(super) async fn caught_up(&self) {
        self.mark(true).await;
    }

    /// As [`Self::caught_up`], but for the jobs that were woken [in bulk](wake_in_bulk).
    pub(super) async fn end_of_round(&self) {
        self.mark(false).await;
    }

    async fn mark(&self, with_bulk: bool) {
        let marks = self.commands.iter().map(|commands| {
            let (mark, passed) = oneshot::channel();
            let _ = commands.send(Command::Mark(mark, with_bulk));
            passed
        });
        futures::future::join_all(marks).await;
    }
}

struct Worker<J> {
    commands: mpsc::UnboundedReceiver<Command<J>>,
    set: AsyncFd<OwnedFd>,
    woken: Arc<Mutex<Woken>>,
    /// By token. A late event or wake-up for a token that is used again costs one needless turn.
    slots: Vec<Option<Box<Slot<J>>>>,
    free: Vec<u32>,
    /// The jobs that get a turn in this round.
    round: Vec<u32>,
    /// The jobs of fan-outs that are next, and are prefetched.
    bulk: VecDeque<u32>,
    /// The turns that jobs of fan-outs have had.
    bulk_turns: usize,
    /// Each with the number of those turns that it waits for.
    marks: Vec<(usize, oneshot::Sender<()>)>,
}

struct Slot<J> {
    job: J,
    waker: Arc<JobWaker>,
}

/// The jobs that have been woken for the next round, each once.
#[derive(Default)]
struct Woken {
    tokens: Vec<u32>,
    /// Those that were woken [in bulk](wake_in_bulk), for this round and later ones.
    bulk: VecDeque<u32>,
    /// Set while the worker waits.
    worker: Option<Waker>,
}

struct JobWaker {
    woken: Arc<Mutex<Woken>>,
    token: u32,
    /// The queues that have it: [`IN_ROUND`] and [`IN_BULK`].
    queued: AtomicU8,
}

/// The job is in this round or the next.
const IN_ROUND: u8 = 1;

/// The job is in the bulk, where it stays when it gets an earlier turn.
const IN_BULK: u8 = 2;

impl ArcWake for JobWaker {
    fn wake_by_ref(this: &Arc<Self>) {
        let queue = if IS_BULK.get() { IN_BULK } else { IN_ROUND };
        if this.queued.fetch_or(queue, Ordering::AcqRel) & queue != 0 {
            return;
        }
        let mut woken = lock(&this.woken);
        match queue {
            IN_BULK => woken.bulk.push_back(this.token),
            _ => woken.tokens.push(this.token),
        }
        if let Some(worker) = woken.worker.take() {
            drop(woken);
            worker.wake();
        }
    }
}

impl<J: Job> Worker<J> {
    fn start() -> io::Result<mpsc::UnboundedSender<Command<J>>> {
        let (sender, commands) = mpsc::unbounded_channel();
        #[expect(
            deprecated,
            reason = "sound for an `OwnedFd` that is never replaced; its successor is an unsafe function"
        )]
        let worker = Self {
            commands,
            set: AsyncFd::with_interest(epoll::create(epoll::CreateFlags::CLOEXEC)?, Interest::READABLE)?,
            woken: Arc::default(),
            slots: Vec::new(),
            free: Vec::new(),
            round: Vec::new(),
            bulk: VecDeque::new(),
            bulk_turns: 0,
            marks: Vec::new(),
        };
        // It yields by its own count. tokio's budget would keep it from its events after many commands.
        tokio::spawn(tokio::task::coop::unconstrained(worker.run()));
        Ok(sender)
    }

    async fn run(mut self) {
        let mut share = Share::default();
        while poll_fn(|context| self.poll_round(context)).await {
            for position in 0..self.round.len() {
                if position.is_multiple_of(PREFETCHED)
                    && let Some(tokens) = self.round[position..].first_chunk::<PREFETCHED>()
                {
                    self.prefetch(tokens.iter());
                }
                self.turn(self.round[position], IN_ROUND);
                if (position + 1).is_multiple_of(TURNS_MAX) {
                    yield_now().await;
                }
            }
            // Jobs that wake themselves must not keep the runtime from noticing events.
            let mut yields = !lock(&self.woken).tokens.is_empty();
            for _ in 0..BULK_TURNS.max(self.round.len()) {
                let Some(token) = self.next_of_bulk() else { break };
                self.turn(token, IN_BULK);
                self.bulk_turns += 1;
                if self.bulk_turns.is_multiple_of(BULK_TURNS) {
                    if share.is_used_up() {
                        tell_now();
                        flush_now();
                        share.give_way().await;
                    } else {
                        yield_now().await;
                    }
                    yields = false;
                }
            }
            self.round.clear();
            self.marks.retain(|(turns, _)| *turns > self.bulk_turns);
            if yields {
                yield_now().await;
            }
        }
    }

    /// Waits until there is something to do, and makes a round of it. `false`: the worker is to end.
    fn poll_round(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        while let Poll::Ready(command) = self.commands.poll_recv(context) {
            match command {
                Some(Command::Run(job)) => self.add(job),
                Some(Command::Mark(mark, false)) => self.marks.push((0, mark)),
                Some(Command::Mark(mark, true)) => {
                    let waiting = self.bulk.len() + lock(&self.woken).bulk.len();
                    self.marks.push((self.bulk_turns + waiting, mark));
                }
                None => return Poll::Ready(false),
            }
        }
        if self.bulk.is_empty() {
            self.poll_events(context);
        } else {
            // The runtime hears of events only when this task yields.
            take_events(self.set.get_ref(), &mut self.slots, &mut self.round);
        }
        let mut woken = lock(&self.woken);
        // They have waited longer than the sockets.
        self.round.splice(..0, woken.tokens.drain(..));
        let is_idle = self.round.is_empty() && self.marks.is_empty() && self.bulk.is_empty() && woken.bulk.is_empty();
        woken.worker = is_idle.then(|| context.waker().clone());
        if is_idle { Poll::Pending } else { Poll::Ready(true) }
    }

    fn add(&mut self, mut job: J) {
        let token = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            // Far fewer sockets than that can be open.
            (self.slots.len() - 1) as u32
        });
        if let Some(Err(error)) = job.tcp().map(|tcp| tcp.move_to(self.set.get_ref(), token)) {
            tracing::warn!(%error, "a connection is closed because its socket cannot be watched");
        }
        let waker = Arc::new(JobWaker {
            woken: Arc::clone(&self.woken),
            token,
            queued: AtomicU8::new(IN_ROUND),
        });
        self.slots[token as usize] = Some(Box::new(Slot { job, waker }));
        self.round.push(token);
    }

    /// Adds the jobs whose sockets have events to the round. If it stays empty, the next event wakes `context`.
    fn poll_events(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Ok(mut set)) = self.set.poll_read_ready(context) {
            if take_events(set.get_inner(), &mut self.slots, &mut self.round) {
                set.clear_ready();
            }
            if !self.round.is_empty() {
                return;
            }
        }
    }

    fn next_of_bulk(&mut self) -> Option<u32> {
        if self.bulk.is_empty() {
            let mut woken = lock(&self.woken);
            let count = woken.bulk.len().min(PREFETCHED);
            self.bulk.extend(woken.bulk.drain(..count));
            drop(woken);
            self.prefetch(self.bulk.iter());
        }
        self.bulk.pop_front()
    }

    /// A quiet connection is in no cache of the processor. Its turn would wait for a dozen misses, one after the other;
    /// here those of many jobs overlap.
    fn prefetch<'t>(&self, tokens: impl Iterator<Item = &'t u32> + Clone) {
        let slots = || {
            tokens
                .clone()
                .filter_map(|token| self.slots[*token as usize].as_deref())
        };
        for slot in slots() {
            std::hint::black_box(slot.waker.token);
        }
        slots().for_each(|slot| slot.job.prefetch());
    }

    /// Polls a job that has left a queue. One that panics ends alone, as a tokio task would.
    fn turn(&mut self, token: u32, queue: u8) {
        let Some(Slot { job, waker }) = self.slots[token as usize].as_deref_mut() else {
            return;
        };
        // It acquires, so that the job sees what was done before a wake-up that found it queued.
        waker.queued.fetch_and(!queue, Ordering::AcqRel);
        let poll = || Pin::new(job).poll(&mut Context::from_waker(&waker_ref(waker)));
        if !matches!(catch_unwind(AssertUnwindSafe(poll)), Ok(Poll::Pending)) {
            self.slots[token as usize] = None;
            self.free.push(token);
        }
    }
}

/// Adds the jobs whose sockets have events now to a round, and returns whether the set has no further events.
fn take_events<J: Job>(set: &OwnedFd, slots: &mut [Option<Box<Slot<J>>>], round: &mut Vec<u32>) -> bool {
    let mut events = [const { MaybeUninit::uninit() }; EVENTS_MAX];
    // It does not wait, so it is not interrupted; its other errors are about arguments.
    let (events, room) = epoll::wait(set, &mut events, Some(&Timespec::default())).expect("the set is valid");
    for &mut epoll::Event { flags, data, .. } in events {
        let Some(slot) = &mut slots[data.u64() as usize] else {
            continue;
        };
        if let Some(tcp) = slot.job.tcp() {
            tcp.note_event(flags);
        }
        if slot.waker.queued.fetch_or(IN_ROUND, Ordering::AcqRel) & IN_ROUND == 0 {
            round.push(slot.waker.token);
        }
    }
    !room.is_empty()
}

fn lock(woken: &Mutex<Woken>) -> MutexGuard<'_, Woken> {
    woken.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::task::ready;

    use tokio::io::{AsyncRead as _, AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _, ReadBuf};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Reads to the end, and then sends it all back. Two inputs are commands.
    struct Echo(Tcp, Vec<u8>);

    impl Job for Echo {
        fn tcp(&mut self) -> Option<&mut Tcp> {
            Some(&mut self.0)
        }
    }

    impl Future for Echo {
        type Output = ();

        fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
            let Self(tcp, bytes) = self.get_mut();
            let mut buffer = [0; 4096];
            loop {
                let mut buffer = ReadBuf::new(&mut buffer);
                ready!(Pin::new(&mut *tcp).poll_read(context, &mut buffer)).unwrap();
                if buffer.filled().is_empty() {
                    break;
                }
                bytes.extend_from_slice(buffer.filled());
            }
            assert!(bytes != b"panic");
            if bytes == b"spin" {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            while !bytes.is_empty() {
                let written = ready!(Pin::new(&mut *tcp).poll_write(context, bytes)).unwrap();
                bytes.drain(..written);
            }
            Poll::Ready(())
        }
    }

    async fn send(workers: &Workers<Echo>, bytes: &[u8]) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        workers.spawn(Echo(listener.accept().await.unwrap().0.into(), Vec::new()));
        client.write_all(bytes).await.unwrap();
        client.shutdown().await.unwrap();
        client
    }

    async fn answer(mut client: TcpStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        client.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn no_event_is_lost_when_the_end_comes_with_the_data_or_the_socket_is_full() {
        let workers = Workers::start().unwrap();
        for length in [0, 1, 4096, 4097, 16 << 20] {
            let bytes = vec![7; length];
            assert!(answer(send(&workers, &bytes).await).await == bytes, "{length}");
        }
    }

    /// Notes its turns, and leaves its waker.
    struct Noted(usize, Arc<Mutex<(Vec<usize>, Vec<Waker>)>>);

    impl Job for Noted {
        fn tcp(&mut self) -> Option<&mut Tcp> {
            None
        }
    }

    impl Future for Noted {
        type Output = ();

        fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
            let (turns, wakers) = &mut *self.1.lock().unwrap();
            turns.push(self.0);
            wakers.push(context.waker().clone());
            // In the middle of the fan-out, the last job has something to do.
            if self.0 == 100 && wakers.len() > 1000 {
                wakers[999].wake_by_ref();
            }
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn a_job_that_is_woken_during_a_fan_out_waits_for_a_few_of_its_turns() {
        // The second fan-out is for that job too.
        for recipients in [999, 1000] {
            let (workers, noted) = (Workers::start().unwrap(), Arc::default());
            (0..1000).for_each(|job| workers.spawn(Noted(job, Arc::clone(&noted))));
            workers.caught_up().await;
            let wakers = noted.lock().unwrap().1.clone();
            wake_in_bulk(|| wakers[..recipients].iter().for_each(Waker::wake_by_ref));
            // The edge asks this at every tick.
            workers.caught_up().await;
            let mut turns = noted.lock().unwrap().0.split_off(1000);
            let position = turns.iter().position(|job| *job == 999).unwrap();
            assert!((101..=101 + BULK_TURNS).contains(&position), "{position}");
            turns.remove(position);
            assert_eq!(turns, Vec::from_iter(0..recipients));
        }
    }

    #[tokio::test]
    async fn a_job_that_panics_or_never_waits_does_not_stop_the_others() {
        let workers = Workers::start().unwrap();
        let spinning = send(&workers, b"spin").await;
        assert_eq!(answer(send(&workers, b"panic").await).await, b"");
        assert_eq!(answer(send(&workers, b"hello").await).await, b"hello");
        workers.caught_up().await;
        drop(workers);
        assert_eq!(answer(spinning).await, b"");
    }
}
