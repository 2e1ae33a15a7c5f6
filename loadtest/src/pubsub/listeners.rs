//! The subscribers of one process: when each of them has an item, and when the last.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io,
    rc::Rc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    task::JoinSet,
};

use super::Numbered;
use crate::{
    measure::{latency::Latencies, machine::monotonic_us},
    traffic::{End, Stopped},
};

/// Every subscriber of a process has an item. An item's number is the time at which it was written ([`monotonic_us`]),
/// so that every process knows how old it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Complete {
    /// Which.
    pub item: u64,
    /// When the last had it.
    pub at: u64,
}

/// What is heard of a process with subscribers: that all have an item, or why it cannot go on.
pub type Completed = Result<Complete, String>;

/// What the subscribers of a process have heard.
#[derive(Debug)]
pub struct Heard {
    subscribers: usize,
    /// The newest item, and how many have it.
    item: Cell<u64>,
    having: Cell<usize>,
    complete: mpsc::UnboundedSender<Completed>,
    /// Notifications that subscribers have received.
    pub notified: Cell<u64>,
    /// Notifications that came again, or so late that the next item was under way.
    pub misplaced: Cell<u64>,
    /// From the write of the publisher to the read of a subscriber.
    pub each: RefCell<Latencies>,
}

impl Heard {
    /// Nothing yet, by so many; says when all have an item.
    pub fn new(subscribers: usize, complete: mpsc::UnboundedSender<Completed>) -> Self {
        Self {
            subscribers,
            item: Cell::new(0),
            having: Cell::new(0),
            complete,
            notified: Cell::default(),
            misplaced: Cell::default(),
            each: RefCell::default(),
        }
    }

    /// Forgets what was measured.
    pub fn clear(&self) {
        self.each.borrow_mut().clear();
        self.notified.set(0);
        self.misplaced.set(0);
    }

    /// A subscriber has been notified of an item, for the first time or not.
    fn notified(&self, item: u64, is_new: bool) {
        if item > self.item.get() {
            self.item.set(item);
            self.having.set(0);
        }
        if item < self.item.get() || !is_new {
            self.misplaced.set(self.misplaced.get() + 1);
            return;
        }
        let at = monotonic_us();
        self.each
            .borrow_mut()
            .record(Duration::from_micros(at.saturating_sub(item)));
        self.notified.set(self.notified.get() + 1);
        self.having.set(self.having.get() + 1);
        if self.having.get() == self.subscribers {
            // An error means that nobody publishes any more.
            let _ = self.complete.send(Ok(Complete { item, at }));
        }
    }
}

/// Listens with all subscribers until something goes wrong.
pub async fn listen<S>(subscribers: Vec<End<S>>, heard: Rc<Heard>) -> Stopped
where
    S: AsyncRead + AsyncWrite + Unpin + 'static,
{
    let mut listening: JoinSet<Stopped> = JoinSet::new();
    for subscriber in subscribers {
        let (heard, mut last) = (heard.clone(), 0);
        listening.spawn_local(hear_numbers(subscriber, move |number| {
            heard.notified(number, number > last);
            last = last.max(number);
        }));
    }
    match listening.join_next().await {
        Some(stopped) => stopped.unwrap_or_else(|_| Stopped::Io(io::ErrorKind::Other.into())),
        // Others listen elsewhere.
        None => std::future::pending().await,
    }
}

/// Reads what a subscriber is told, to the end.
pub(super) async fn hear_numbers<S: AsyncRead + AsyncWrite + Unpin>(
    mut subscriber: End<S>,
    mut heard: impl FnMut(u64),
) -> Stopped {
    loop {
        let read = poll_fn(|cx| {
            subscriber.poll_elements(cx, |element| {
                Numbered::read(element).into_iter().for_each(&mut heard);
                Ok(())
            })
        });
        if let Err(stopped) = read.await {
            return stopped;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_is_complete_when_the_last_has_it() {
        let (complete, mut completed) = mpsc::unbounded_channel();
        let heard = Heard::new(2, complete);
        let mut newest = || completed.try_recv().map(|complete| complete.expect("no failure").item);
        heard.notified(5, true);
        heard.notified(5, false);
        assert!(newest().is_err(), "one has it twice");
        heard.notified(5, true);
        assert_eq!(newest(), Ok(5));
        heard.notified(6, true);
        heard.notified(5, true);
        heard.notified(6, true);
        assert_eq!(newest(), Ok(6));
        assert_eq!((heard.notified.get(), heard.misplaced.get()), (4, 2));
    }
}
