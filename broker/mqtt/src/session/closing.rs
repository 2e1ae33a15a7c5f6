//! Sockets that may outlive their wills. The notice that closes one dies with its leader, or is lost for an edge that counts
//! as dead, and an idle connection does not speak to the next leader.
//!
//! So the batch that ends a connection with a will also names its socket in a row, and a next leader pulls that socket when
//! its edge answers. For a dead edge, or too many sockets, one row names the whole edge, whose roll call then begins at once.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::MqttService;
use heronry_broker_engine::engine::{Effect, Engine, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::{Conn, EdgeId, NodeId, ToEdge};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, RowsError, Value};

/// Beyond so many rows, further ones name whole edges.
const SOCKETS_MAX: usize = 1024;

/// After so long an edge has got a notice, or counts as dead. The rows are looked at as often.
const KEPT: Duration = Duration::from_secs(30);

/// A connection, or all connections of an edge.
type Sockets = (EdgeId, Option<Conn>);

/// What is known of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Age {
    /// It is a former leader's, and its edge has not answered.
    Inherited,
    /// A notice may have left since the last look at the rows.
    Fresh,
    Old,
}

/// The rows of [`Table::MqttClosing`].
#[derive(Debug, Default)]
pub(super) struct Closing {
    rows: BTreeMap<Sockets, Age>,
    /// When they are looked at next; `None` until a tick has found any.
    due: Option<Duration>,
}

fn key(engine: &Engine, (edge, conn): Sockets) -> Key {
    let numbers = [edge.node.0, edge.start].into_iter().chain(conn.map(|conn| conn.0));
    let rest = Vec::from_iter(numbers.flat_map(u64::to_be_bytes));
    shard_key(Table::MqttClosing, engine.own_slot(), &rest)
}

fn sockets_of(rest: &[u8]) -> Option<Sockets> {
    let mut numbers = rest.as_chunks().0.iter().copied().map(u64::from_be_bytes);
    let (node, start) = (NodeId(numbers.next()?), numbers.next()?);
    Some((EdgeId { node, start }, numbers.next().map(Conn)))
}

impl MqttService<'_> {
    /// The transaction ends a connection that has a will and does not know of its end.
    pub(super) fn note_closing(&mut self, transaction: &mut Transaction, (edge, conn): (EdgeId, Conn)) {
        if self.engine.feature_level() >= levels::CLOSING_SOCKETS {
            let is_single = self.mqtt.sessions.closing.rows.len() < SOCKETS_MAX && !self.engine.is_taken_for_dead(edge);
            self.put_closing(transaction, (edge, is_single.then_some(conn)));
        }
    }

    fn put_closing(&mut self, transaction: &mut Transaction, sockets: Sockets) {
        if self.mqtt.sessions.closing.rows.insert(sockets, Age::Fresh).is_none() {
            transaction.put_bytes(key(self.engine, sockets), Value::new());
        }
    }

    /// Reads the rows at the start of a term.
    pub(super) fn load_closing(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let prefix = shard_key(Table::MqttClosing, self.engine.own_slot(), &[]);
        for_each_row(io.rows, &prefix, |key, _| {
            let sockets = sockets_of(key.get(prefix.len()..)?)?;
            if sockets.1.is_none() {
                self.engine.hurry_roll_call(sockets.0);
            }
            self.mqtt.sessions.closing.rows.insert(sockets, Age::Inherited);
            Some(())
        })
        .map(drop)
    }

    /// Has the sockets speak that former leaders have ended at an edge. Each is then told of its end.
    pub(super) fn pull_closing(&mut self, edge: EdgeId) {
        let rows = &mut self.mqtt.sessions.closing.rows;
        let at_edge = rows.range_mut((edge, None)..=(edge, Some(Conn(u64::MAX))));
        let conns = Vec::from_iter(at_edge.filter_map(|((_, conn), age)| {
            *age = Age::Fresh;
            *conn
        }));
        if !conns.is_empty() {
            self.engine.defer(Effect::Edge(edge, ToEdge::Pull(conns)));
        }
    }

    /// Deletes the old rows. One stays for each edge that may have missed its notices.
    pub(super) fn tick_closing(&mut self, io: &mut Io<'_>) {
        let closing = &mut self.mqtt.sessions.closing;
        if closing.rows.is_empty() || io.elapsed < *closing.due.get_or_insert(io.elapsed + KEPT) {
            return;
        }
        closing.due = None;
        let (mut transaction, mut unheard) = (Transaction::of_shard(), Vec::new());
        closing.rows.retain(|sockets, age| {
            let (edge, conn) = *sockets;
            let is_unheard = self.engine.is_taken_for_dead(edge) || (*age == Age::Inherited && conn.is_some());
            unheard.extend(is_unheard.then_some(edge));
            let stays = match is_unheard {
                true => conn.is_none(),
                false => std::mem::replace(age, Age::Old) != Age::Old,
            };
            if !stays {
                transaction.delete(key(self.engine, *sockets));
            }
            stays
        });
        unheard.dedup();
        for edge in unheard {
            if !self.engine.is_taken_for_dead(edge) {
                self.engine.hurry_roll_call(edge);
            }
            self.put_closing(&mut transaction, (edge, None));
        }
        self.engine.finish(transaction, io);
    }
}
