//! Replay: a new leader reads the listeners of the last checkpoint, and delivers the [incoming](super::incoming) log
//! again.
//!
//! Deliveries to a session are in the order of their stamps, so the last stamp that a session has had determines where
//! it continues. Stanzas that are routed leave no such trace: the last one is noted in the batch that routes it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use prost::Message;

use super::RoomTask;
use super::evaluating::sweep_key;
use super::outgoing::OutgoingRow;
use crate::rows::jid_in;
use crate::{Result, RoomService};
use heronry_broker_engine::engine::session::{WAITING, queue_key};
use heronry_broker_engine::engine::{Io, SessionIndex, Transaction};
use heronry_broker_engine::link::rooms::{Client, Dispatch};
use heronry_broker_engine::link::{Origin, SessionId};
use heronry_broker_engine::rows::EvaluationRows;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};

/// Rows that are read at once.
const ROWS: usize = 256;

/// The progress of a former leader's deliveries. Empty once the log that it left has been replayed.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The stamp of its last dispatch.
    last: u64,
    /// The stamp of each of its dispatches, with that of the last step.
    stamps: BTreeMap<u64, u64>,
    /// The sessions that those may be for, until they are taken up.
    sleeping: BTreeSet<SessionId>,
    /// The stamp of the last step that each session has had.
    sessions: HashMap<SessionId, u64>,
    /// The last step and address that it has routed.
    routed: Option<(u64, Jid)>,
}

/// [`Replay::routed`] in [`Table::RoomProgress`].
#[derive(Clone, PartialEq, prost::Message)]
struct RoutedRow {
    #[prost(uint64, tag = "1")]
    stamp: u64,
    #[prost(string, tag = "2")]
    jid: String,
}

impl Replay {
    pub(super) fn has_had(&self, session: SessionId, stamp: u64) -> bool {
        self.sessions.get(&session).is_some_and(|last| stamp <= *last)
    }

    /// Whether a former leader's dispatches are left.
    pub(super) fn is_under_way(&self) -> bool {
        self.last > 0
    }

    /// The dispatch of this stamp has been delivered. Returns whether it was a former leader's.
    pub(super) fn passed(&mut self, stamp: u64) -> bool {
        let was_inherited = stamp <= self.last;
        if stamp == self.last {
            *self = Self::default();
        }
        was_inherited
    }
}

/// The rows that a term begins with.
#[derive(Default)]
struct Inherited {
    /// The rooms of the incoming dispatches.
    rooms: BTreeSet<String>,
    /// The stamp of each incoming dispatch, with that of its last step.
    stamps: BTreeMap<u64, u64>,
    /// The sessions that those may be for.
    sessions: BTreeSet<SessionId>,
}

impl Replay {
    /// The stamp of the step that a delivery stems from, if it is one of the log.
    fn step_of(&self, origin: Origin) -> Option<u64> {
        let Origin::Stored { stamp } = origin else { return None };
        let (_, last) = self.stamps.range(..stamp).next_back()?;
        (stamp <= *last).then_some(stamp)
    }
}

impl RoomService<'_> {
    /// Reads the dispatches, the listeners of their rooms and the sweeps at the start of a term, and begins the replay.
    pub(crate) fn resume_rooms(&mut self, io: &mut Io<'_>) {
        // The reason is logged.
        let Ok(mut inherited) = self.read_rooms(io.rows) else {
            return;
        };
        self.begin_reading(io);
        // A session must be known to be in such a room when it is taken up.
        for room in inherited.rooms.iter().filter_map(|room| BareJid::parse(room).ok()) {
            while matches!(self.read_room(room.as_str(), io), Ok(false)) {}
            let listeners = self.rooms.listeners.starting_at(&room, &[]);
            inherited
                .sessions
                .extend(listeners.filter_map(|(_, listener)| listener.session));
        }
        if let Some((&last, &last_step)) = inherited.stamps.last_key_value() {
            self.engine.advance_clock(last_step);
            self.rooms.replay.last = last;
            self.rooms.incoming.waiting = inherited.stamps.keys().map(|stamp| (*stamp, None)).collect();
            (self.rooms.replay.stamps, self.rooms.replay.sleeping) = (inherited.stamps, inherited.sessions);
        }
        for room in self.rooms.sweeping.clone() {
            self.sweep_room(&room, io);
        }
        self.engine.defer(RoomTask::Deliver(self.rooms.replay.last));
    }

    fn read_rooms(&mut self, rows: &dyn Rows) -> Result<Inherited> {
        let (rows, mut inherited) = (EvaluationRows::new(rows), Inherited::default());
        let table = |table| shard_key(table, self.engine.own_slot(), &[]);
        for_each(&rows, &self.unavailable_key(""), |_, client: Client| {
            self.rooms.unread.note(&client);
        })?;
        for_each(&rows, &table(Table::RoomIncoming), |key, dispatch: Dispatch| {
            let stamp = key.last_chunk().map_or(0, |stamp| u64::from_be_bytes(*stamp));
            inherited.stamps.insert(stamp, stamp + dispatch.steps.len() as u64);
            let clients = dispatch.steps.iter().flat_map(|step| &step.clients);
            inherited.sessions.extend(clients.filter_map(Client::session));
            inherited.rooms.insert(dispatch.room);
        })?;
        for_each(&rows, &table(Table::RoomOutgoing), |_, row: OutgoingRow| {
            self.rooms.outgoing.push_back(row.kept);
        })?;
        for_each(&rows, &sweep_key(self.engine.own_slot(), ""), |room, ()| {
            self.rooms.sweeping.extend(jid_in(room));
        })?;
        let routed = rows
            .read::<RoutedRow>(&self.routed_key())?
            .filter(|_| !inherited.stamps.is_empty());
        self.rooms.replay.routed = routed.and_then(|row| Some((row.stamp, Jid::parse(&row.jid).ok()?)));
        Ok(inherited)
    }

    /// Finds where a session continues. Steps after that which wait in the queue of an attached session are taken out
    /// and replayed, too: earlier ones may have been lost on their way to the edge.
    pub(super) fn rewind_session(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        let replay = &mut self.rooms.replay;
        let Some(session) = self.engine.session(index).filter(|it| replay.sleeping.remove(&it.id)) else {
            return;
        };
        let (id, inherited) = (session.id, &*replay);
        let mut transaction = Transaction::of(&session.full.bare());
        let queue = session
            .drain
            .iter()
            .flat_map(|_| self.engine.queue_of(&transaction, session, io));
        let first_waiting = queue_key(&session.full, id, WAITING);
        let (waiting, settled): (Vec<_>, Vec<_>) =
            queue.partition(|(key, _)| session.is_attached() && *key >= first_waiting);
        let given = session.given.iter().flat_map(|given| given.seen());
        let had = given
            .chain(session.outbound.origins())
            .chain(settled.iter().map(|(_, row)| row.origin()));
        let last = had.filter_map(|origin| inherited.step_of(origin)).max();
        for (key, row) in waiting {
            if inherited.step_of(row.origin()) > last {
                transaction.delete(key);
            }
        }
        self.rooms.replay.sessions.extend(last.map(|last| (id, last)));
        self.engine.finish(transaction, io);
    }

    /// Notes that this transaction routes a step to an address. Returns `false` if a former leader has done that.
    pub(super) fn note_routed(&self, transaction: &mut Transaction, stamp: u64, jid: &Jid) -> bool {
        let routed = self.rooms.replay.routed.as_ref();
        let is_new = routed.is_none_or(|(last, to)| (stamp, jid) > (*last, to));
        if is_new {
            let jid = jid.as_str().to_owned();
            transaction.put(self.routed_key(), &RoutedRow { stamp, jid });
        }
        is_new
    }

    fn routed_key(&self) -> Key {
        shard_key(Table::RoomProgress, self.engine.own_slot(), b"routed")
    }
}

/// Visits all rows under a prefix, each with the rest of its key.
fn for_each<T: Message + Default>(rows: &EvaluationRows<'_>, prefix: &Key, mut visit: impl FnMut(&[u8], T)) -> Result {
    let mut after = Key::new();
    loop {
        let page = rows.page(prefix, &after, ROWS)?;
        let is_last = page.len() < ROWS;
        for (rest, row) in page {
            visit(&rest, row);
            after = rest;
        }
        if is_last {
            return Ok(());
        }
    }
}
