//! Endings of connections and sessions: they alternate with the shard's other work, however many come at once.
//!
//! Endings are carried out as they arrive, until a *slice* of work is done. Further ones wait until the slice is
//! committed, so another client's request has at most one slice before it, in the shard and in the log. Expired
//! sessions are ended in the same slices.
//!
//! A session is unchanged while its ending waits. The next action of its client first carries out its waiting endings.
//! A new leader reconstructs the endings from edges, rows and unanswered requests.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::engine::ServiceTask;
use crate::engine::account::registration::by_owner::OwnersChange;
use crate::engine::hooks::{Cause, Clients};
use crate::engine::session::Receipt;
use crate::engine::{Administer, Awake, BatchNo, Effect, Engine, Hooks, Io, Output, Router, Service, Transaction};
use crate::link::mqtt::{Action, Request};
use crate::link::{Conn, EdgeId, Forward, SessionId};
use crate::rows::Counted;
use heronry_xmpp::jid::BareJid;

/// Rows read, rows written and messages sent in one slice at full pace; its last ending may go beyond.
const SLICE: usize = 512;

/// The target of an ending.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// A session of XMPP.
    Session(SessionId),
    /// An MQTT client, by its full JID.
    Client(Arc<str>),
    /// All clients of an account, by its bare JID.
    Account(Arc<str>),
    /// What a former leader keeps of the sessions.
    FormerLeader(EdgeId),
    /// The round of an edge.
    Term,
}

/// A unit of work in the queue of endings.
#[derive(Debug)]
pub enum Ending {
    /// The edge reports that the session's socket is closed.
    Detach(Box<Detach>),
    /// The edge of this connection of the session has died.
    EdgeLost(SessionId, EdgeId, Conn),
    /// The former connections of an edge that is back have ended.
    Returned(EdgeId),
    /// That former leader is not needed any more.
    Safe(EdgeId),
    /// A step that ends an MQTT connection or session.
    Service(ServiceTask),
    /// An MQTT client disconnects.
    Client(EdgeId, Conn, Box<Request>),
    /// An operator's request with its ticket, behind the clients that it ends.
    Administer(u64, Box<Administer>),
    /// An administrator's order (XEP-0133), likewise.
    Order(Receipt, Box<Forward>),
    /// An owner's new password or removal (XEP-0077), likewise.
    ByOwner(Box<OwnersChange>),
    /// Clients of a further account of an order may connect again.
    Admit,
}

/// The fields of [`ToShard::Detach`](crate::link::ToShard::Detach), and the edge that has sent it.
#[derive(Debug)]
pub struct Detach {
    pub(crate) edge: EdgeId,
    pub(crate) conn: Conn,
    pub(crate) session: SessionId,
    pub(crate) released: u64,
    pub(crate) voided: Vec<u64>,
    pub(crate) clean: bool,
    pub(crate) cause: Option<crate::devices::Cause>,
}

/// The endings that wait: a few for each connection at most.
#[derive(Debug, Default)]
pub(crate) struct Endings {
    /// The subject of each ending, oldest first. An ending that is carried out early leaves its entry behind.
    order: VecDeque<Subject>,
    waiting: HashMap<Subject, Vec<Ending>>,
    /// The work done in this slice.
    work: usize,
    /// Whether that has reached the size of a slice.
    is_full: bool,
    /// The last batch of the slice.
    batch: BatchNo,
    /// Whether expired sessions may remain since the last tick.
    may_be_overdue: bool,
}

impl Endings {
    fn pop(&mut self) -> Option<Ending> {
        loop {
            let subject = self.order.pop_front()?;
            let Some(mut endings) = self.waiting.remove(&subject) else {
                continue;
            };
            let first = endings.remove(0);
            if !endings.is_empty() {
                self.waiting.insert(subject, endings);
            }
            return Some(first);
        }
    }

    /// Whether further endings wait for the commit of a slice.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Begins the next slice. Returns whether the last one was full.
    fn begin_slice(&mut self) -> bool {
        self.work = 0;
        std::mem::take(&mut self.is_full)
    }
}

/// The rows that these outputs write, and the messages that they send.
pub(crate) fn work_of(outputs: &[Output]) -> usize {
    let sizes = outputs.iter().map(|output| match output {
        Output::Propose { batch, .. } => batch.writes.len(),
        _ => 1,
    });
    sizes.sum()
}

impl<H: Hooks> Router<'_, H> {
    /// Queues endings and carries out as many as the slice allows.
    pub(crate) fn end_in_slices(&mut self, endings: impl IntoIterator<Item = (Subject, Ending)>, io: &mut Io<'_>) {
        self.engine.queue_endings(endings);
        self.continue_endings(io);
    }

    /// Ends the many clients of these accounts in slices, and takes up the request again afterwards.
    pub(crate) fn end_clients_first(&mut self, request: Ending, accounts: &[&str], cause: Cause, io: &mut Io<'_>) {
        self.clients().end_before(request, accounts, cause);
        self.continue_endings(io);
    }

    /// Carries out a subject's waiting endings at once.
    pub(crate) fn end_now(&mut self, subject: &Subject, io: &mut Io<'_>) {
        self.sweep_one(subject, io);
        for ending in self.engine.endings.waiting.remove(subject).unwrap_or_default() {
            self.carry_out_ending(ending, io);
            self.perform_ready(io);
        }
    }

    /// A device of the account binds or resumes: its former connections end first.
    pub(crate) fn end_before_login(&mut self, account: &Awake<BareJid>, io: &mut Io<'_>) {
        if !self.engine.has_endings() {
            return;
        }
        for index in self.engine.sessions.of_account(account).to_vec() {
            if let Some(session) = self.engine.sessions.get(index) {
                self.end_now(&Subject::Session(session.id), io);
            }
        }
    }

    /// Takes a request of an MQTT connection. A disconnect is queued; a new connection first carries out the waiting
    /// endings of its client.
    pub(crate) fn mqtt_request(&mut self, edge: EdgeId, conn: Conn, request: Box<Request>, io: &mut Io<'_>) {
        if matches!(request.action, Some(Action::Disconnect(_))) {
            let client = Subject::Client(request.client.as_str().into());
            return self.end_in_slices([(client, Ending::Client(edge, conn, request))], io);
        }
        if self.engine.has_endings() && matches!(request.action, Some(Action::Connect(_) | Action::Resume(_))) {
            self.end_now(&Subject::Client(request.client.as_str().into()), io);
            self.engine.spare(edge, conn);
        }
        self.clients().request(edge, conn, *request, io);
    }

    /// Batches have been committed: the next slice may begin.
    pub(crate) fn endings_committed(&mut self, io: &mut Io<'_>) {
        if self.engine.pipeline.is_committed(self.engine.endings.batch) && self.engine.endings.begin_slice() {
            self.continue_endings(io);
            self.engine.sweep_later(io);
        }
    }

    /// Continues on a tick: sessions may have expired, and no commit follows a slice that wrote nothing.
    pub(crate) fn tick_endings(&mut self, io: &mut Io<'_>) {
        if self.engine.pipeline.is_committed(self.engine.endings.batch) {
            self.engine.endings.begin_slice();
        }
        self.engine.endings.may_be_overdue = true;
        self.continue_endings(io);
        self.engine.sweep_later(io);
    }

    /// Carries out one slice. During an effect the work of an ending would be deferred and not counted, so it waits for
    /// the tick.
    pub(crate) fn continue_endings(&mut self, io: &mut Io<'_>) {
        self.perform_ready(io);
        while !self.engine.performing && !self.engine.endings.is_full() {
            let (rows, outputs) = (Counted::new(io.rows), io.out.len());
            let mut counted = io.reading(&rows);
            match self.engine.endings.pop() {
                Some(ending) => self.carry_out_ending(ending, &mut counted),
                None if self.engine.endings.may_be_overdue
                    && (self.end_overdue(&mut counted) || self.clients().expire_one(&mut counted)) => {}
                None => return self.release_endings(),
            }
            self.perform_ready(&mut counted);
            self.engine.endings.work += 1 + rows.read() + work_of(&io.out[outputs..]);
            self.engine.endings.is_full = self.engine.endings.work >= self.engine.paced(SLICE);
            self.engine.endings.batch = self.engine.pipeline.waits_for(None);
        }
        if self.engine.endings.is_full() {
            // Logouts may share the commit of a later batch, but not while other endings wait for that commit.
            self.engine.pipeline.urgent = self.engine.pipeline.urgent.max(self.engine.endings.batch);
        }
    }

    /// Frees the memory of a burst once the queue is empty.
    fn release_endings(&mut self) {
        self.engine.endings.may_be_overdue = false;
        self.engine.endings.order.shrink_to(16);
        self.engine.endings.waiting.shrink_to(16);
    }

    fn carry_out_ending(&mut self, ending: Ending, io: &mut Io<'_>) {
        match ending {
            Ending::Detach(detach) => self.socket_gone(&detach, io),
            Ending::EdgeLost(session, edge, conn) => {
                if let Some(index) = self.engine.sessions.at(session, edge, conn) {
                    self.socket_lost(index, io);
                }
            }
            Ending::Returned(edge) => self.ask_returned(edge, io),
            Ending::Safe(former) => {
                let mut transaction = Transaction::of_shard();
                transaction.cause(Effect::Safe(former));
                self.finish(transaction, io);
            }
            Ending::Service(task) => self.services().perform(task, io),
            Ending::Client(edge, conn, request) => self.clients().request(edge, conn, *request, io),
            Ending::Administer(ticket, request) => self.administer(ticket, *request, io),
            Ending::Order(receipt, order) => self.administration().ordered(receipt, &order, io),
            Ending::ByOwner(change) => self.registrar().continue_change(&change, io),
            Ending::Admit => {}
        }
    }
}

impl Engine {
    /// Whether any ending has not been carried out, or may not have been found.
    pub(crate) fn has_endings(&self) -> bool {
        !(self.endings.waiting.is_empty() && self.sweeps.is_empty())
    }

    /// Queues endings. They begin with the next [`Router::end_in_slices`] or tick.
    pub fn queue_endings(&mut self, endings: impl IntoIterator<Item = (Subject, Ending)>) {
        for (subject, ending) in endings {
            self.endings.order.push_back(subject.clone());
            let waiting = self.endings.waiting.entry(subject).or_default();
            waiting.reserve_exact(1);
            waiting.push(ending);
        }
    }

    /// Queues the rest of an ending before all others.
    pub fn continue_ending(&mut self, (subject, rest): (Subject, Ending)) {
        self.endings.order.push_front(subject.clone());
        self.endings.waiting.entry(subject).or_default().insert(0, rest);
    }

    /// Whether a request waits for the end of the account's clients. No client of it connects meanwhile.
    pub fn is_closing(&self, account: &str) -> bool {
        !self.endings.waiting.is_empty() && self.endings.waiting.contains_key(&Subject::Account(account.into()))
    }
}
