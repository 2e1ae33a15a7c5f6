//! Queues of domain pairs, in the shard of the remote domain.
//!
//! While a stream keeps up, nothing is written: the sender's edge keeps a stanza until the remote server has
//! acknowledged it, and submits it again after a failover. A stanza that has to wait, or that no edge keeps, becomes a
//! row. The stream drops the repeats of both.

mod entries;
mod streams;

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;

use super::Engine;
use crate::engine::foreign::Outgoing;
use crate::engine::session::{Item, QueueRow};
use crate::engine::{Effect, Event, Io, Output, Transaction};
use crate::federation::{Failure, Pair, StreamInfo};
use crate::link::{Conn, EdgeId, NodeId, Origin, ToEdge};
use crate::rows::for_each_row;
use crate::sizes::Bound;
use crate::tables::{Table, shard_key};
use entries::{Entries, Entry, weight};
use heronry_rows::{RowsError, Timestamp};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};

/// How long a sender waits for the remote server before its stanza is stored.
const STORE_AFTER: Duration = Duration::from_millis(250);

/// Entries that are stored or returned in one step.
const SLICE: usize = 1024;

/// Bounds on the queues of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// Bytes of one stanza. A larger one bounces: it would end the stream, and hold up those behind it.
    pub stanza_bytes_max: usize,
    /// Bytes that wait for one remote domain. Full: `resource-constraint`.
    pub domain_bytes_max: usize,
    /// Bytes that wait for all domains. Full: `resource-constraint`, but a pair with a stream may fill its window.
    pub shard_bytes_max: usize,
    /// Pairs. Full: stanzas of further pairs get `resource-constraint`.
    pub pairs_max: usize,
    /// Streams on which one remote domain sends. Full: the next ends with `resource-constraint`.
    pub domain_streams_max: usize,
    /// Unacknowledged bytes on one stream. Full: the rest waits.
    pub window_bytes: usize,
    /// How long a stanza may wait. Then: `remote-server-timeout`.
    pub timeout: Duration,
    /// The longest pause between two attempts to connect.
    pub retry_max: Duration,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            stanza_bytes_max: 512 << 10,
            domain_bytes_max: 8 << 20,
            shard_bytes_max: 32 << 20,
            pairs_max: 2048,
            domain_streams_max: 64,
            window_bytes: 256 << 10,
            timeout: Duration::from_secs(30),
            retry_max: Duration::from_secs(10),
        }
    }
}

/// A pair, as `heronry federation status` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairStatus {
    /// Which pair.
    pub pair: Pair,
    /// Stanzas that the remote server has not acknowledged.
    pub queued: u64,
    /// Its streams, each with the cluster node that holds the socket.
    pub streams: Vec<(NodeId, StreamInfo)>,
    /// Why the last attempt failed, unless one has succeeded since.
    pub failure: Option<Failure>,
}

/// The queues of a shard.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    pairs: BTreeMap<Pair, Queue>,
    bytes: usize,
    /// Until then streams of the former term may report, and none is asked for.
    quiet_until: Duration,
}

#[derive(Debug, Default)]
struct Queue {
    entries: Entries,
    streams: BTreeMap<(EdgeId, Conn), StreamInfo>,
    /// The one stream that carries the entries.
    carrier: Option<(EdgeId, Conn)>,
    /// An edge was asked for a stream and has not answered.
    dialing: bool,
    /// When an edge may be asked next.
    dial_at: Duration,
    /// Attempts since the last acknowledgement.
    attempts: u32,
    failure: Option<Failure>,
    /// Entries up to this stamp have failed permanently.
    refused: Timestamp,
}

/// Why a stanza goes back to its sender.
#[derive(Clone, Copy)]
enum Bounce {
    NotFound,
    Timeout,
    Full,
}

impl Bounce {
    /// Counts it and makes the error. Senders learn the step that failed, but nothing about the network.
    fn error(self, failure: Option<&Failure>, io: &mut Io<'_>) -> StanzaError {
        let error = match self {
            Self::NotFound => StanzaError::remote_server_not_found(),
            Self::Timeout => StanzaError::remote_server_timeout(),
            Self::Full => StanzaError::resource_constraint()
                .with_text("too much waits for the remote server (limits.federation.queue_bytes_max)"),
        };
        io.out
            .push(Output::Count(Event::FederationBounce(error.condition.name())));
        match failure {
            Some(failure) => error.with_text(format!("federation failed at the step {}", failure.step.name())),
            None => error,
        }
    }
}

impl Queues {
    fn has_room(&self, pair: &Pair, bytes: usize, limits: &QueueLimits) -> bool {
        match self.pairs.get(pair) {
            None if self.pairs.len() >= limits.pairs_max => return false,
            Some(queue) if queue.carrier.is_some() && queue.entries.bytes() < limits.window_bytes => return true,
            _ => {}
        }
        let of_domain = |(other, queue): (&Pair, &Queue)| (other.remote == pair.remote).then(|| queue.entries.bytes());
        let before = self.pairs.range(..pair).rev().map_while(of_domain);
        let waiting: usize = before.chain(self.pairs.range(pair..).map_while(of_domain)).sum();
        waiting + bytes <= limits.domain_bytes_max && self.bytes + bytes <= limits.shard_bytes_max
    }

    fn push(&mut self, pair: Pair, entry: Entry) {
        self.bytes += weight(&entry.item.stanza);
        self.pairs.entry(pair).or_default().entries.push(entry);
    }

    fn pop_if(&mut self, pair: &Pair, done: impl FnOnce(&Entry) -> bool) -> Option<Entry> {
        let entry = self.pairs.get_mut(pair)?.entries.pop_if(done)?;
        self.bytes -= weight(&entry.item.stanza);
        Some(entry)
    }

    /// All pairs, by remote domain.
    pub(crate) fn status(&self) -> Vec<PairStatus> {
        let status = |(pair, queue): (&Pair, &Queue)| PairStatus {
            pair: pair.clone(),
            queued: queue.entries.len() as u64,
            streams: queue
                .streams
                .iter()
                .map(|((edge, _), info)| (edge.node, *info))
                .collect(),
            failure: queue.failure.clone(),
        };
        self.pairs.iter().map(status).collect()
    }
}

impl Engine {
    /// Queues a stanza for another server, or returns it to its sender.
    pub(crate) fn send_remote(&mut self, transaction: &mut Transaction, outgoing: Outgoing, io: &mut Io<'_>) {
        let Outgoing {
            stanza,
            origin,
            owed,
            durable,
            ..
        } = outgoing;
        let pair = match self.admit_remote(&stanza, io) {
            Ok(pair) => pair,
            Err(error) => return self.return_to_sender(transaction, &stanza, owed, &error, io),
        };
        let (at, own) = (self.stamp(io), self.own_slot());
        let queue = self.federation.pairs.entry(pair.clone()).or_default();
        let needs_row = match owed {
            // A dead domain must not hold up what the sender has for others; a flood is slowed down all the same.
            Some(_) => {
                queue.carrier.is_none()
                    && queue.entries.bytes() < self.config.limits.federation.window_bytes
                    && queue.entries.first_unanswered().is_none()
            }
            None => durable || !is_ephemeral(&stanza),
        };
        let origin = match origin {
            Origin::None => Origin::Stored { stamp: at.0 },
            origin => origin,
        };
        let mut entry = Entry {
            item: Item { origin, at, stanza },
            owed,
            since: io.elapsed,
            stored: false,
            ready: false,
        };
        if needs_row {
            entry.store(transaction, own);
        }
        self.federation.push(pair.clone(), entry);
        transaction.cause(Effect::RemoteReady(pair, at));
    }

    /// The pair whose queue takes the stanza.
    fn admit_remote(&self, stanza: &Stanza, io: &mut Io<'_>) -> Result<Pair, StanzaError> {
        let federates = self.config.federation && self.feature_level >= crate::levels::FEDERATION;
        let pair = Pair::of_outgoing(stanza).filter(|_| federates);
        let pair = pair.ok_or_else(StanzaError::remote_server_not_found)?;
        let limits = &self.config.limits.federation;
        if stanza.size() > limits.stanza_bytes_max {
            let key = "limits.federation.stanza_bytes_max";
            let bound = Bound::new("a stanza to another server", key, limits.stanza_bytes_max);
            return Err(StanzaError::policy_violation().with_text(bound.to_string()));
        }
        let queue = self.federation.pairs.get(&pair);
        if let Some(failure) = queue.and_then(|queue| queue.cached_failure(io.elapsed)) {
            return Err(Bounce::NotFound.error(Some(failure), io));
        }
        if !self.federation.has_room(&pair, weight(stanza), limits) {
            return Err(Bounce::Full.error(None, io));
        }
        Ok(pair)
    }

    /// The transaction that queued the entry with this stamp is committed.
    pub(crate) fn remote_ready(&mut self, pair: &Pair, at: Timestamp, io: &mut Io<'_>) {
        if let Some(queue) = self.federation.pairs.get_mut(pair) {
            queue.entries.mark_ready(at);
            self.send_queued(pair, io);
        }
    }

    /// Gives the pair's stream what fits its window, or asks for a stream.
    fn send_queued(&mut self, pair: &Pair, io: &mut Io<'_>) {
        let (term, limits) = (self.term(), &self.config.limits.federation);
        let Some(queue) = self.federation.pairs.get_mut(pair) else {
            return;
        };
        if let Some((to, conn)) = queue.carrier {
            while let Some(delivery) = queue.entries.next_delivery(limits.window_bytes) {
                io.send_to_edge(to, term, ToEdge::Deliver { conn, delivery });
            }
        } else if !queue.entries.is_empty() && io.elapsed >= queue.dial_at.max(self.federation.quiet_until) {
            (queue.dialing, queue.dial_at) = (true, io.elapsed + limits.timeout);
            let pair = Box::new(pair.clone());
            io.out.push(Output::Dial { term, pair });
        }
    }

    /// The remote server has the entries up to this stamp.
    fn remote_acknowledged(&mut self, pair: &Pair, stamp: u64, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&pair.remote);
        while let Some(entry) = self.federation.pop_if(pair, |entry| entry.item.at.0 <= stamp) {
            if entry.stored {
                transaction.delete(entry.key(self.own_slot()));
            }
            if let Some((receipt, _)) = entry.owed {
                transaction.answer(receipt, Vec::new());
            }
        }
        self.finish(transaction, io);
    }

    /// Returns what is overdue, stores what has waited, dials again, and forgets idle pairs.
    pub(crate) fn tick_federation(&mut self, io: &mut Io<'_>) {
        let limits = &self.config.limits.federation;
        // Remembered failures must not take the places of pairs that have stanzas.
        let is_crowded = self.federation.pairs.len() > limits.pairs_max / 2;
        let keep = if is_crowded { Duration::ZERO } else { limits.timeout };
        let pairs = &mut self.federation.pairs;
        pairs.retain(|_, queue| !queue.is_idle(io.elapsed, keep));
        let waiting = pairs.iter().filter(|(_, queue)| !queue.entries.is_empty());
        let waiting: Vec<Pair> = waiting.map(|(pair, _)| pair.clone()).collect();
        let share = SLICE.div_ceil(waiting.len().max(1));
        for pair in waiting {
            self.bounce_overdue(&pair, share, io);
            self.store_waiting(&pair, share, io);
            self.send_queued(&pair, io);
        }
    }

    /// Returns up to `count` entries that have failed permanently or waited too long.
    fn bounce_overdue(&mut self, pair: &Pair, count: usize, io: &mut Io<'_>) {
        let Some(refused) = self.federation.pairs.get(pair).map(|queue| queue.refused) else {
            return;
        };
        let (now, timeout) = (io.elapsed, self.config.limits.federation.timeout);
        let is_refused = |entry: &Entry| entry.item.at.0 <= refused.0;
        for _ in 0..count {
            let is_overdue = |entry: &Entry| is_refused(entry) || now >= entry.since + timeout;
            let Some(entry) = self.federation.pop_if(pair, is_overdue) else {
                return;
            };
            let bounce = if is_refused(&entry) {
                Bounce::NotFound
            } else {
                Bounce::Timeout
            };
            let failure = self.federation.pairs.get(pair).and_then(|queue| queue.failure.as_ref());
            let error = bounce.error(failure, io);
            let mut transaction = Transaction::of(&pair.remote);
            if entry.stored {
                transaction.delete(entry.key(self.own_slot()));
            }
            self.return_to_sender(&mut transaction, &entry.item.stanza, entry.owed, &error, io);
            self.finish(transaction, io);
        }
    }

    /// Stores up to `count` entries whose senders have waited, oldest first: after a failover, rows come before
    /// repeats.
    fn store_waiting(&mut self, pair: &Pair, count: usize, io: &mut Io<'_>) {
        // The edges of a shard that drains report no acknowledgement.
        let patience = if self.split.is_draining() {
            Duration::ZERO
        } else {
            STORE_AFTER
        };
        let own = self.own_slot();
        for _ in 0..count {
            let queue = self.federation.pairs.get_mut(pair);
            let entry = queue.and_then(|queue| queue.entries.first_unanswered());
            let Some(entry) = entry.filter(|entry| io.elapsed >= entry.since + patience) else {
                return;
            };
            let mut transaction = Transaction::of(&pair.remote);
            entry.store(&mut transaction, own);
            self.finish(transaction, io);
        }
    }

    /// Reads the queues when a term begins. Deadlines begin anew: nothing was tried while there was no leader.
    pub(crate) fn read_federation_queues(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let prefix = shard_key(Table::FederationQueue, self.own_slot(), &[]);
        for_each_row(io.rows, &prefix, |key, value| {
            if let Some((pair, entry)) = read_entry(value, io.elapsed) {
                self.advance_clock(entry.item.at.0);
                self.federation.push(pair, entry);
            } else {
                tracing::error!(key = %key.escape_ascii(), "a stanza for another server cannot be read");
            }
            Some(())
        })
        .map(drop)
    }

    /// The state of each domain pair's queue.
    pub fn federation_status(&self) -> Vec<PairStatus> {
        self.federation.status()
    }

    /// Stores a slice of the entries whose senders wait, for a shard that drains.
    pub(super) fn store_all_waiting(&mut self, io: &mut Io<'_>) {
        let pairs = self.federation.pairs.iter_mut();
        let waiting = pairs.filter_map(|(pair, queue)| queue.entries.first_unanswered().map(|_| pair.clone()));
        let waiting: Vec<Pair> = waiting.take(SLICE).collect();
        for pair in &waiting {
            self.store_waiting(pair, SLICE / waiting.len(), io);
        }
    }
}

fn read_entry(row: &[u8], since: Duration) -> Option<(Pair, Entry)> {
    let entry = Entry {
        item: QueueRow::decode(row).ok()?.item()?,
        owed: None,
        since,
        stored: true,
        ready: true,
    };
    Some((Pair::of_outgoing(&entry.item.stanza)?, entry))
}

/// Whether it is presence of the kinds that the broker broadcasts for a device, which a failover may lose.
fn is_ephemeral(stanza: &Stanza) -> bool {
    use PresenceType::{Available, Probe, Unavailable};
    matches!(stanza.kind, Kind::Presence(Available | Unavailable | Probe))
}

/// The stanza in a row of a queue for another server.
pub fn queued_stanza(row: &heronry_rows::Value) -> Option<Stanza> {
    QueueRow::decode(row.clone()).ok()?.stanza()
}
