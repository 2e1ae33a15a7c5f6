//! Open-loop traffic: stanzas are due at a given rate, whether or not the server keeps up.
//!
//! A stanza's number is the time at which it was due, and its latency counts from then. So time in a socket that the
//! server does not read is part of the latency (no coordinated omission).

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io,
    rc::Rc,
    time::Duration,
};

use heronry_client::connection::Transport;
use memchr::memmem;
use tokio::{
    io::{AsyncRead, AsyncWriteExt, WriteHalf},
    sync::Notify,
    task::JoinSet,
    time::sleep,
};

use crate::{
    measure::{latency::Latencies, machine::monotonic_us},
    pubsub::{Numbered, Publication, is_error},
    traffic::{End, Stopped, attribute_number},
};

/// The most stanzas in one write of a sender that is behind.
const BATCH_MAX: usize = 64;

/// What became of the stanzas that were due in a span of time.
#[derive(Debug, Default)]
pub struct Period {
    /// The span, by [`monotonic_us`].
    pub due: std::ops::Range<u64>,
    /// Stanzas handed to a socket.
    pub offered: u64,
    /// Those that came back with an error of type `wait`.
    pub refused: u64,
    /// Of those that arrived.
    pub latencies: Latencies,
}

/// The periods that are measured. Stanzas that were due in none of them are not counted.
#[derive(Debug, Default)]
pub struct Ledger(pub RefCell<Vec<Period>>);

/// A sender and its recipient.
#[derive(Debug)]
pub struct Flow {
    writer: WriteHalf<Transport>,
    publication: Publication,
    shared: Rc<Shared>,
}

#[derive(Debug)]
struct Shared {
    ledger: Rc<Ledger>,
    in_flight: Cell<usize>,
    /// Nothing is in flight.
    drained: Notify,
}

impl Ledger {
    fn note(&self, due: u64, change: impl FnOnce(&mut Period)) {
        if let Some(period) = self.0.borrow_mut().iter_mut().find(|period| period.due.contains(&due)) {
            change(period);
        }
    }
}

impl Shared {
    async fn read(self: Rc<Self>, mut end: End<impl AsyncRead + Unpin>) -> Stopped {
        loop {
            if let Err(stopped) = poll_fn(|cx| end.poll_elements(cx, |element| self.receive(element))).await {
                return stopped;
            }
        }
    }

    fn receive(&self, element: &[u8]) -> Result<(), Stopped> {
        if is_error(element) || element.starts_with(b"<stream:error") {
            let due = refused_with_wait(element);
            let due = due.ok_or_else(|| Stopped::Refused(String::from_utf8_lossy(element).into_owned()))?;
            self.ledger.note(due, |period| period.refused += 1);
        } else if let Some(due) = Numbered::read(element) {
            let latency = Duration::from_micros(monotonic_us().saturating_sub(due));
            self.ledger.note(due, |period| period.latencies.record(latency));
        } else {
            return Ok(());
        }
        self.in_flight.set(self.in_flight.get().saturating_sub(1));
        if self.in_flight.get() == 0 {
            self.drained.notify_waiters();
        }
        Ok(())
    }
}

/// The number of the stanza that an error answers, if its type is `wait` (RFC 6120 §8.3.2).
fn refused_with_wait(error: &[u8]) -> Option<u64> {
    memmem::find(error, b" type='wait'").or_else(|| memmem::find(error, b" type=\"wait\""))?;
    attribute_number(error, b" id=", b"p")
}

impl Flow {
    /// Both ends are read by tasks in `readers`, which end when a session does, or at any error but `wait`.
    pub fn new(
        [sender, recipient]: [End<Transport>; 2],
        publication: Publication,
        ledger: Rc<Ledger>,
        readers: &mut JoinSet<Stopped>,
    ) -> Self {
        let shared = Rc::new(Shared {
            ledger,
            in_flight: Cell::new(0),
            drained: Notify::new(),
        });
        let (reader, writer) = sender.split();
        readers.spawn_local(Rc::clone(&shared).read(reader));
        readers.spawn_local(Rc::clone(&shared).read(recipient));
        Self {
            writer,
            publication,
            shared,
        }
    }

    /// Closed loop: sends `window` stanzas whenever the last ones are through, until that time.
    ///
    /// # Errors
    /// Those of the socket.
    pub async fn saturate(&mut self, window: usize, until: u64) -> io::Result<()> {
        while monotonic_us() < until {
            self.send((monotonic_us()..).take(window)).await?;
            self.drain().await;
        }
        Ok(())
    }

    /// Sends a stanza for each of these ascending times, and waits until all have arrived or were refused.
    ///
    /// # Errors
    /// Those of the socket.
    pub async fn follow(&mut self, schedule: impl Iterator<Item = u64>) -> io::Result<()> {
        let mut schedule = schedule.peekable();
        while let Some(due) = schedule.peek() {
            sleep(Duration::from_micros(due.saturating_sub(monotonic_us()))).await;
            let now = monotonic_us();
            self.send(std::iter::from_fn(|| schedule.next_if(|due| *due <= now)).take(BATCH_MAX))
                .await?;
        }
        self.drain().await;
        Ok(())
    }

    async fn send(&mut self, times: impl Iterator<Item = u64>) -> io::Result<()> {
        let mut stanzas = String::new();
        for due in times {
            self.publication.write(due, &mut stanzas);
            self.shared.in_flight.set(self.shared.in_flight.get() + 1);
            self.shared.ledger.note(due, |period| period.offered += 1);
        }
        self.writer.write_all(stanzas.as_bytes()).await?;
        self.writer.flush().await
    }

    async fn drain(&self) {
        while self.shared.in_flight.get() > 0 {
            self.shared.drained.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_counts_for_the_period_in_which_its_stanza_was_due() {
        let periods = [0..10, 10..20].map(|due| Period {
            due,
            ..Period::default()
        });
        let ledger = Rc::new(Ledger(RefCell::new(periods.into())));
        let shared = Shared {
            ledger,
            in_flight: Cell::new(3),
            drained: Notify::new(),
        };
        shared.receive(b"<iq type='result' id='p9'/>").unwrap();
        shared.receive(b"<message><r>#9#</r></message>").unwrap();
        shared
            .receive(b"<message type='error' id='p10'><r>#10#</r><error type='wait'/></message>")
            .unwrap();
        shared
            .receive(b"<iq type='error' id='p11'><error type='cancel'/></iq>")
            .unwrap_err();
        let periods = shared.ledger.0.take();
        let counts = periods
            .iter()
            .map(|period| (period.latencies.summary().count, period.refused));
        assert_eq!(counts.collect::<Vec<_>>(), [(1, 0), (0, 1)]);
        assert_eq!(shared.in_flight.get(), 1);
    }
}
