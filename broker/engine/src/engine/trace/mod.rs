//! Live traces (`heronry trace JID`): the steps that stanzas and MQTT packets from and to one address take in this
//! shard.
//!
//! A trace watches the shard's inputs and outputs and changes nothing. It exists while it is polled; without one a step
//! of the shard costs one branch. Steps name headers of stanzas, never their content.

mod mqtt;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;
use std::time::Duration;

use super::{Administered, BatchNo, Engine, Event, Hooks, Io, Loss, Output, Router};
use crate::link::{Conn, Durable, EdgeId, ShardId, ToEdge, ToPeer, ToShard};
use crate::policy::{Action, Attempt, Subject, Verdict};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// Traces of one shard at a time. Full: the next is refused.
const TRACES_MAX: usize = 8;

/// Steps that wait for a poll, and stanzas whose next step is awaited. Full: steps are dropped and counted.
const STEPS_MAX: usize = 128;

/// Characters of an id or address that a step repeats.
const TEXT_CHARS_MAX: usize = 96;

/// A trace ends when it has not been polled for so long.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// One step of a traced stanza.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceStep {
    /// By the wall clock of the shard's leader.
    pub at: Timestamp,
    /// What happened: a verb, then the details.
    pub step: String,
    /// The stanza's header, in words.
    pub stanza: String,
}

/// One operator's trace.
#[derive(Debug)]
pub(super) struct Trace {
    id: u64,
    jid: Jid,
    polled: Duration,
    steps: Vec<TraceStep>,
    dropped: u32,
    /// The header of the traced stanza that is being evaluated.
    current: Option<String>,
    /// Headers of stanzas, by the number that completes their next step.
    awaited: VecDeque<(Counter, u64, String)>,
    /// The traced MQTT clients, by their connections.
    clients: BTreeMap<(EdgeId, Conn), Box<str>>,
    /// What access rules have refused in this step of the shard: the step and its header.
    refused: RefCell<Vec<(String, String)>>,
}

/// A cumulative counter that stanzas wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counter {
    Committed,
    Accepted(EdgeId, Conn),
    Released(EdgeId, Conn),
}

impl Engine {
    /// See `Shard::is_traced`.
    pub fn is_traced(&self) -> bool {
        !self.traces.is_empty()
    }

    /// See `Shard::trace_from_edge`.
    pub fn trace_from_edge(&mut self, edge: EdgeId, message: &ToShard, now: Timestamp) {
        for trace in &mut self.traces {
            match message {
                ToShard::Submit {
                    conn, frame, stanza, ..
                } if trace.concerns(stanza) => {
                    trace.evaluates(format!("received from edge {}", edge.node), header(stanza), now);
                    trace.awaits(Counter::Accepted(edge, *conn), *frame, header(stanza));
                }
                ToShard::Progress { conn, released, .. } => {
                    trace.reached(Counter::Released(edge, *conn), *released, now);
                }
                ToShard::Mqtt { conn, request } => trace.client_requests((edge, *conn), request, now),
                _ => {}
            }
        }
    }

    /// See `Shard::trace_from_peer`.
    pub fn trace_from_peer(&mut self, from: ShardId, message: &ToPeer, now: Timestamp) {
        for trace in &mut self.traces {
            if let Some(header) = trace.header_in(message) {
                trace.evaluates(format!("arrived from shard {}", from.0), header, now);
            }
        }
    }

    /// Records the loss of messages for or from an address.
    pub(super) fn trace_loss(&mut self, loss: Loss, address: &str, messages: u64, now: Timestamp) {
        for trace in self.traces.iter_mut().filter(|trace| trace.is_about(address)) {
            let header = words("messages", &[("count", &messages.to_string()), ("jid", address)]);
            trace.record(format!("lost ({})", loss.name()), header, now);
        }
    }

    /// See `Shard::trace_committed`.
    pub fn trace_committed(&mut self, no: BatchNo, now: Timestamp) {
        for trace in &mut self.traces {
            trace.reached(Counter::Committed, no.0, now);
        }
    }

    /// See `Shard::trace_outputs`.
    pub fn trace_outputs(&mut self, outputs: &[Output], now: Timestamp, elapsed: Duration) {
        self.traces.retain(|trace| elapsed < trace.polled + POLL_TIMEOUT);
        for trace in &mut self.traces {
            let indexes = self.sessions.of_account_if_awake(trace.jid.bare_str()).iter();
            let sessions = indexes.filter_map(|index| self.sessions.get(*index));
            let traced = sessions.filter(|session| trace.jid.is_bare() || trace.jid.as_str() == session.full.as_str());
            let connections: Vec<_> = traced.map(|session| (session.edge, session.conn)).collect();
            for (step, header) in trace.refused.take() {
                trace.record(step, header, now);
            }
            for output in outputs {
                trace.output(output, &connections, now);
            }
            trace.current = None;
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Begins or continues a trace, and hands out its steps.
    pub(crate) fn poll_trace(&mut self, id: u64, jid: Jid, io: &Io<'_>) -> Administered {
        if self.engine.traces.len() < TRACES_MAX && !self.engine.traces.iter().any(|trace| trace.id == id) {
            let mut trace = Trace::new(id, jid.clone());
            let clients = self
                .engine
                .mqtt_index(io.rows)
                .connections(jid.as_str(), "")
                .take(mqtt::CLIENTS_MAX);
            trace
                .clients
                .extend(clients.map(|(name, row)| (row.socket(), name.into())));
            self.engine.traces.push(trace);
        }
        let Some(trace) = self.engine.traces.iter_mut().find(|trace| trace.id == id) else {
            return Administered::Full;
        };
        trace.polled = io.elapsed;
        Administered::Traced {
            steps: std::mem::take(&mut trace.steps),
            dropped: std::mem::take(&mut trace.dropped),
        }
    }
}

impl Trace {
    fn new(id: u64, jid: Jid) -> Self {
        Self {
            id,
            jid,
            polled: Duration::ZERO,
            steps: Vec::new(),
            dropped: 0,
            current: None,
            awaited: VecDeque::new(),
            clients: BTreeMap::new(),
            refused: RefCell::default(),
        }
    }

    /// Records that access rules refuse an attempt, if its client or its target is traced.
    pub(super) fn rules_refuse(&self, subject: &Subject<'_>, attempt: Attempt<'_>, verdict: Verdict) {
        let (client, mut refused) = (subject.address(), self.refused.borrow_mut());
        if !(self.is_about(&client) || self.is_about(attempt.address())) || refused.len() > STEPS_MAX {
            return;
        }
        let step = format!("refused ({})", verdict.clause());
        let key = if attempt.action() == Action::Message {
            "to"
        } else {
            "topic"
        };
        let header = words(attempt.action().name(), &[(key, attempt.target()), ("client", &client)]);
        refused.push((step, header));
    }

    /// Notes a step that a `label` or a `payload` has caused, for a client and a qualified topic or another address.
    pub(super) fn objects(&self, what: &str, client: &str, other: &str, step: &str) {
        let mut refused = self.refused.borrow_mut();
        if (self.is_about(client) || self.is_about(other)) && refused.len() <= STEPS_MAX {
            let other = other
                .split_once('/')
                .map_or(("with", other), |(_, topic)| ("topic", topic));
            refused.push((step.to_owned(), words(what, &[other, ("client", client)])));
        }
    }

    /// A bare address stands for all its resources, and a pubsub service for its topics.
    fn is_about(&self, address: &str) -> bool {
        let rest = address.strip_prefix(self.jid.as_str());
        rest.is_some_and(|rest| rest.is_empty() || (self.jid.is_bare() && rest.starts_with('/')))
    }

    fn concerns(&self, stanza: &Stanza) -> bool {
        let mut addresses = stanza.from.iter().chain(&stanza.to);
        addresses.any(|jid| self.is_about(jid.as_str()))
    }

    /// The header of a message between shards, if it is traced.
    fn header_in(&self, message: &ToPeer) -> Option<String> {
        match stanza_in(message) {
            Some(stanza) => self.concerns(stanza).then(|| header(stanza)),
            None => self.publish_in(message),
        }
    }

    fn output(&mut self, output: &Output, connections: &[(EdgeId, Conn)], now: Timestamp) {
        match (output, self.current.clone()) {
            (Output::Edge { to, message, .. }, _) => self.to_edge(*to, message, connections, now),
            (Output::Peer { to, message, .. }, _) => {
                if let Some(header) = self.header_in(message) {
                    self.record(format!("forwarded to shard {}", to.0), header, now);
                }
            }
            (Output::Propose { no, .. }, Some(stanza)) => self.awaits(Counter::Committed, no.0, stanza),
            (Output::Count(Event::Stored), Some(stanza)) => self.record("stored offline".to_owned(), stanza, now),
            // Refusals by access rules have a step of their own, which names the rule.
            (Output::Count(Event::Refused(reason)), Some(stanza)) if !reason.starts_with("rule-") => {
                self.record(format!("refused ({reason})"), stanza, now);
            }
            _ => {}
        }
    }

    fn to_edge(&mut self, edge: EdgeId, message: &ToEdge, connections: &[(EdgeId, Conn)], now: Timestamp) {
        let mut delivered = |conn, seq, stanza: &Stanza| {
            if self.concerns(stanza) || connections.contains(&(edge, conn)) {
                self.record(format!("delivered to edge {}", edge.node), header(stanza), now);
                self.awaits(Counter::Released(edge, conn), seq, header(stanza));
            }
        };
        match message {
            ToEdge::Deliver { conn, delivery } => delivered(*conn, delivery.seq, &delivery.stanza),
            ToEdge::Fanout(fanout) => {
                for recipient in &fanout.recipients {
                    delivered(recipient.conn, recipient.seq, &fanout.stanza);
                }
            }
            ToEdge::Mqtt { conn, notice } => self.client_receives((edge, *conn), notice, now),
            ToEdge::MqttFanout(fanout) => {
                for conn in &fanout.conns {
                    self.client_gets((edge, Conn(*conn)), &fanout.delivery, now);
                }
            }
            ToEdge::Accepted(frames) => {
                for (conn, frame) in frames {
                    self.reached(Counter::Accepted(edge, *conn), *frame, now);
                }
            }
            _ => {}
        }
    }

    fn evaluates(&mut self, step: String, header: String, now: Timestamp) {
        self.current = Some(header.clone());
        self.record(step, header, now);
    }

    fn awaits(&mut self, counter: Counter, number: u64, stanza: String) {
        if self.awaited.len() == STEPS_MAX {
            self.awaited.pop_front();
            self.dropped = self.dropped.saturating_add(1);
        }
        self.awaited.push_back((counter, number, stanza));
    }

    fn reached(&mut self, counter: Counter, number: u64, now: Timestamp) {
        let step = match counter {
            Counter::Committed => "committed",
            Counter::Accepted(..) => "accepted",
            Counter::Released(..) => "confirmed",
        };
        let is_due = |(awaited, needed, _): &(Counter, u64, String)| *awaited == counter && *needed <= number;
        while let Some((.., stanza)) = self
            .awaited
            .iter()
            .position(is_due)
            .and_then(|at| self.awaited.remove(at))
        {
            self.record(step.to_owned(), stanza, now);
        }
    }

    fn record(&mut self, step: String, stanza: String, at: Timestamp) {
        match self.steps.len() < STEPS_MAX {
            true => self.steps.push(TraceStep { at, step, stanza }),
            false => self.dropped = self.dropped.saturating_add(1),
        }
    }
}

fn stanza_in(message: &ToPeer) -> Option<&Stanza> {
    match message {
        ToPeer::Forward(forward) => Some(&forward.stanza),
        ToPeer::Durable {
            effect: Durable::Stanza(stanza),
            ..
        } => Some(stanza),
        _ => None,
    }
}

/// `message type=chat id=7 from=… to=…`.
fn header(stanza: &Stanza) -> String {
    let attributes = [
        ("type", stanza.kind.type_attribute()),
        ("id", stanza.id.as_deref()),
        ("from", stanza.from.as_ref().map(Jid::as_str)),
        ("to", stanza.to.as_ref().map(Jid::as_str)),
        ("error", stanza.stanza_error().map(|error| error.condition.name())),
    ];
    let present: Vec<_> = attributes
        .iter()
        .filter_map(|(name, value)| Some((*name, (*value)?)))
        .collect();
    words(stanza.kind.name(), &present)
}

/// `kind name=value …`, on one line whatever the values are.
fn words(kind: &str, attributes: &[(&str, &str)]) -> String {
    let mut line = kind.to_owned();
    for (name, value) in attributes {
        let _ = write!(line, " {name}=");
        line.extend(value.escape_debug().take(TEXT_CHARS_MAX));
    }
    line
}
