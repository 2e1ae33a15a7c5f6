//! Unfinished work of sessions: the index names those that a new leader has to wake by itself, and a paced pass wakes them. All others
//! wait until a step names them, so the pass does not grow with idle or offline sessions.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::Client;
use crate::MqttService;
use crate::rows::split_key;
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Value};

/// Sessions that one slice of the pass wakes.
const SLICE: usize = 256;

/// Entries of queues that a tick looks at.
const LOOKED_AT: usize = 1024;

/// A leader's state of the pass, and of the entries that it writes for the next leader's.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    /// Where the pass goes on.
    pass: Option<Pass>,
    /// The clients that have an entry of [`Kind::Queued`]. Ticks delete those that are not needed any more.
    queued: BTreeSet<Box<str>>,
    /// The last of them that a tick has looked at.
    looked_at: Box<str>,
}

#[derive(Debug)]
enum Pass {
    /// At the entries of this kind, from a name on.
    Entries(Kind, String),
    /// At the wills with a grace period, from a digest and a name on.
    Graces(u64, String),
}

/// Whether a next leader would have to send the rows of its queue, or to hand them on. Such a client is awake.
fn needs_entry(client: &Client) -> bool {
    client.queue.is_some() && (client.has_connection() || client.shares)
}

impl MqttService<'_> {
    /// Has a next leader look at a client's queue, which has or gets rows, unless that can wait for its next connection.
    pub(crate) fn note_queue(&mut self, transaction: &mut Transaction, name: &str, io: &Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        if !sessions.unfinished.queued.contains(name) && sessions.clients.is_awake_and(name, needs_entry) {
            sessions.unfinished.queued.insert(name.into());
            transaction.put(self.engine.mqtt_index(io.rows).key(Kind::Queued, name), &());
        }
    }

    /// Deletes the entry of a client's queue, if it has one.
    pub(super) fn forget_queue(&mut self, transaction: &mut Transaction, name: &str, io: &Io<'_>) {
        if self.mqtt.sessions.unfinished.queued.remove(name) {
            transaction.delete(self.engine.mqtt_index(io.rows).key(Kind::Queued, name));
        }
    }

    /// Deletes the next entries of queues that have become empty, or whose clients have left.
    pub(crate) fn tick_unfinished(&mut self, io: &mut Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        if sessions.unfinished.queued.is_empty() {
            return;
        }
        let Unfinished { queued, looked_at, .. } = &mut sessions.unfinished;
        let next = queued.range::<str, _>((Bound::Excluded(&**looked_at), Bound::Unbounded));
        let mut names = Vec::from_iter(next.take(LOOKED_AT).cloned());
        *looked_at = names.get(LOOKED_AT - 1).cloned().unwrap_or_default();
        names.retain(|name| !sessions.clients.is_awake_and(name, needs_entry));
        let mut transaction = Transaction::of_shard();
        names
            .iter()
            .for_each(|name| self.forget_queue(&mut transaction, name, io));
        self.engine.finish(transaction, io);
    }

    /// Finds the edges that hold connections, at the start of a term. While the index is not migrated, it is still empty then.
    pub(crate) fn load_edges(&mut self, io: &Io<'_>) {
        let edges = self.engine.mqtt_index(io.rows).edges();
        self.mqtt.sessions.inherited_edges.extend(edges);
    }

    /// Takes a row of a session or a member into an index that is not migrated, and notes the edge of its connection.
    pub(crate) fn load_into_session_index(&mut self, table: Table, (key, value): (&Key, &Value), io: &Io<'_>) {
        self.engine.load_into_mqtt_index(key, value, io);
        if let Some((name, _)) = split_key(key).filter(|_| table == Table::MqttSession) {
            let connections = self.engine.mqtt_index(io.rows).connections(name, "");
            self.mqtt
                .sessions
                .inherited_edges
                .extend(connections.map(|(_, row)| row.socket().0));
        }
    }

    /// Begins the pass of a new term.
    pub(super) fn begin_pass(&mut self, io: &mut Io<'_>) {
        self.mqtt.sessions.unfinished.pass = Some(Pass::Entries(Kind::Queued, String::new()));
        self.continue_pass(io);
    }

    /// Takes the next slice of the pass, if it is not over.
    pub(super) fn continue_pass(&mut self, io: &mut Io<'_>) {
        let mut room = self.engine.config().recovery_slice.clamp(1, SLICE);
        while room > 0
            && let Some(pass) = self.mqtt.sessions.unfinished.pass.take()
        {
            self.mqtt.sessions.unfinished.pass = match pass {
                Pass::Entries(kind, from) => Some(self.wake_entries(kind, &from, &mut room, io)),
                Pass::Graces(digest, from) => self.review_graces(digest, &from, &mut room, io),
            };
        }
        if self.mqtt.sessions.unfinished.pass.is_some() {
            self.engine.recover_later(io);
        }
    }

    fn wake_entries(&mut self, kind: Kind, from: &str, room: &mut usize, io: &mut Io<'_>) -> Pass {
        let mut names = Vec::from_iter(self.engine.mqtt_index(io.rows).names(kind, "", from).take(*room + 1));
        let next = (names.len() > *room).then(|| names.pop()).flatten();
        *room -= names.len();
        for name in names {
            self.mqtt.sessions.wake(self.engine, &name, io);
            self.inherit_connection(&name, io);
            if kind == Kind::Queued {
                self.mqtt.sessions.unfinished.queued.insert(name.into());
            }
        }
        match (next, kind) {
            (Some(next), _) => Pass::Entries(kind, next),
            (None, Kind::Queued) => Pass::Entries(Kind::Busy, String::new()),
            (None, _) => Pass::Graces(0, String::new()),
        }
    }

    fn review_graces(&mut self, digest: u64, from: &str, room: &mut usize, io: &Io<'_>) -> Option<Pass> {
        let mut graces = Vec::from_iter(self.engine.mqtt_index(io.rows).graces(digest, from).take(*room + 1));
        let next = (graces.len() > *room).then(|| graces.pop()).flatten();
        *room -= graces.len();
        for (digest, name) in graces {
            self.inherit_grace(digest, &name, io);
        }
        next.map(|(digest, name)| Pass::Graces(digest, name))
    }
}
