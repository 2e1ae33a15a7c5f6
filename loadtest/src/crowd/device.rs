//! One device of a crowd: a resumable session (XEP-0198) and its counters. It holds no buffer while idle.

use std::{
    cell::{Cell, RefCell},
    fmt::Write as _,
    future::poll_fn,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, bail};
use heronry_client::{
    connection::{OpenSession, Transport},
    jid::FullJid,
    xml::Limits,
};
use heronry_xmpp::xml::Frame;
use memchr::memmem;
use tokio::{sync::Notify, task::AbortHandle, time::timeout};

use crate::{
    pubsub::{Numbered, is_error},
    traffic::{End, Stopped, attribute_number},
};

/// How long the server may take for one step of a device.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);

/// Numbered payloads for one recipient, counted from 1.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// How many were sent.
    pub(super) sent: Cell<u32>,
    /// How many of them the server has acknowledged to the sender.
    pub(super) acknowledged: Cell<u32>,
    /// How many have arrived, without those that are misplaced.
    pub(super) arrived: Cell<u32>,
    /// Arrivals that were duplicates, or came after a later one.
    pub(super) misplaced: Cell<u32>,
    /// The highest number that has arrived.
    pub(super) last: Cell<u32>,
}

#[derive(Debug)]
pub(super) struct Device {
    pub(super) jid: FullJid,
    pub(super) sm_id: Box<str>,
    /// Stanzas received: our `h`.
    pub(super) handled: Cell<u32>,
    pub(super) messages: Sequence,
    pub(super) items: Sequence,
    /// What arrives is discarded, as by a network that has failed unnoticed.
    pub(super) unreachable: Cell<bool>,
    /// Stanzas sent, and the server's `h`.
    sent: Cell<u32>,
    acknowledged: Cell<u32>,
    /// Requests sent, and results received.
    requests: Cell<u32>,
    results: Cell<u32>,
    failure: RefCell<Option<Box<str>>>,
    outbox: RefCell<String>,
    task: RefCell<Option<AbortHandle>>,
    has_output: Notify,
    changed: Notify,
}

/// Adds one, and gives the new count.
pub(super) fn increment(counter: &Cell<u32>) -> u32 {
    counter.set(counter.get() + 1);
    counter.get()
}

impl Sequence {
    fn arrive(&self, number: u32) {
        if number > self.last.get() {
            self.last.set(number);
            increment(&self.arrived);
        } else {
            increment(&self.misplaced);
        }
    }

    /// How many were acknowledged and have not arrived.
    pub(super) fn missing(&self) -> u32 {
        self.acknowledged.get().saturating_sub(self.arrived.get())
    }
}

impl Device {
    pub(super) fn new(mut session: OpenSession) -> anyhow::Result<Rc<Self>> {
        let device = Rc::new(Self {
            jid: session.jid.clone(),
            sm_id: session.resumable.take().context("the server offers no resumption")?,
            handled: Cell::default(),
            messages: Sequence::default(),
            items: Sequence::default(),
            unreachable: Cell::default(),
            sent: Cell::default(),
            acknowledged: Cell::default(),
            requests: Cell::default(),
            results: Cell::default(),
            failure: RefCell::default(),
            outbox: RefCell::default(),
            task: RefCell::default(),
            has_output: Notify::new(),
            changed: Notify::new(),
        });
        device.attach(session)?;
        Ok(device)
    }

    /// Serves the session on this connection from now on.
    pub(super) fn attach(self: &Rc<Self>, mut session: OpenSession) -> anyhow::Result<()> {
        // Closing resets the connection, and leaves no socket in TIME_WAIT.
        session.transport.socket().set_zero_linger()?;
        self.unreachable.set(false);
        let mut unread = &session.unread[..];
        while let Ok(Some(Frame::Element(element))) = session.framer.next(&mut unread, &Limits::after_auth()) {
            self.receive(&element)?;
        }
        let (device, mut end) = (Rc::clone(self), End::new(session.transport, session.framer));
        let task = tokio::task::spawn_local(async move {
            let Err(stopped) = device.serve(&mut end).await;
            device
                .failure
                .replace(Some(format!("{:#}", anyhow::Error::from(stopped)).into()));
            device.changed.notify_waiters();
        });
        self.task.replace(Some(task.abort_handle()));
        Ok(())
    }

    /// Resets the connection without closing the stream.
    pub(super) fn cut(&self) {
        self.unreachable.set(true);
        self.outbox.take();
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.task.borrow().as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Sends a stanza and waits until the server has acknowledged it (XEP-0198 §4).
    pub(super) async fn send(&self, stanza: &str) -> anyhow::Result<()> {
        let number = self.queue(stanza);
        self.outbox.borrow_mut().push_str("<r xmlns='urn:xmpp:sm:3'/>");
        self.reach(&self.acknowledged, number)
            .await
            .context("waiting for an acknowledgement")
    }

    /// Sends an iq and waits for a result.
    pub(super) async fn request(&self, iq: &str) -> anyhow::Result<()> {
        self.queue(iq);
        self.reach(&self.results, increment(&self.requests))
            .await
            .context("waiting for a result")
    }

    /// Waits until one of this device's counters is at least `count`.
    pub(super) async fn reach(&self, counter: &Cell<u32>, count: u32) -> anyhow::Result<()> {
        while counter.get() < count {
            if let Some(failure) = &*self.failure.borrow() {
                bail!("{}: {failure}", self.jid);
            }
            let changed = timeout(TIMEOUT, self.changed.notified()).await;
            changed.with_context(|| format!("{} received nothing for {TIMEOUT:?}", self.jid))?;
        }
        Ok(())
    }

    fn queue(&self, stanza: &str) -> u32 {
        self.outbox.borrow_mut().push_str(stanza);
        self.has_output.notify_one();
        increment(&self.sent)
    }

    async fn serve(&self, end: &mut End<Transport>) -> Result<std::convert::Infallible, Stopped> {
        loop {
            let output = self.outbox.take();
            end.write(output.as_bytes()).await.map_err(Stopped::Io)?;
            drop(output);
            tokio::select! {
                read = poll_fn(|cx| end.poll_elements(cx, |element| self.receive(element))) => read?,
                () = self.has_output.notified() => {}
            }
            self.changed.notify_waiters();
        }
    }

    fn receive(&self, element: &[u8]) -> Result<(), Stopped> {
        if self.unreachable.get() {
            return Ok(());
        }
        if is_error(element) || element.starts_with(b"<stream:error") {
            return Err(Stopped::Refused(String::from_utf8_lossy(element).into_owned()));
        }
        if element.starts_with(b"<r ") {
            // Writing to a string does not fail.
            let _ = write!(
                self.outbox.borrow_mut(),
                "<a xmlns='urn:xmpp:sm:3' h='{}'/>",
                self.handled.get()
            );
        } else if element.starts_with(b"<a ") {
            self.acknowledged
                .set(attribute_number(element, b" h=", b"").unwrap_or(0) as u32);
        } else {
            self.receive_stanza(element);
        }
        Ok(())
    }

    fn receive_stanza(&self, stanza: &[u8]) {
        increment(&self.handled);
        if stanza.starts_with(b"<iq") {
            increment(&self.results);
        } else if let Some(number) = Numbered::read(stanza) {
            let is_item = memmem::find(stanza, b"pubsub#event").is_some();
            let sequence = if is_item { &self.items } else { &self.messages };
            sequence.arrive(number as u32);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_does_not_make_up_for_a_loss() {
        let sequence = Sequence::default();
        sequence.acknowledged.set(3);
        [1, 3, 3].into_iter().for_each(|number| sequence.arrive(number));
        assert_eq!((sequence.missing(), sequence.misplaced.get()), (1, 1));
    }
}
