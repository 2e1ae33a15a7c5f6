//! Listeners: the clients of this shard that are in rooms of any shard, and how a session that ends exits its rooms.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use prost::Message;

use super::RoomTask;
use crate::RoomService;
use heronry_broker_engine::actors::Entity;
use heronry_broker_engine::engine::{Departure, Io, Transaction};
use heronry_broker_engine::link::SessionId;
use heronry_broker_engine::link::rooms::{Client, Seat};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Write};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

#[derive(Debug, Default)]
pub(super) struct Listeners {
    by_room: HashMap<BareJid, BTreeMap<Jid, Listener>>,
    /// Sessions that have sent presence to a room, until they end.
    by_session: HashMap<SessionId, Visits>,
}

#[derive(Debug)]
pub(super) struct Listener {
    /// `None`: a client of another domain.
    pub(super) session: Option<SessionId>,
    pub(super) seat: Seat,
}

#[derive(Debug, Default)]
struct Visits {
    rooms: Vec<BareJid>,
    /// The last frame in which the session became unavailable: it is in no room that an earlier frame has entered.
    unavailable_at: u64,
}

/// [`Table::RoomListener`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ListenerRow {
    #[prost(string, tag = "1")]
    pub(super) room: String,
    #[prost(message, required, tag = "2")]
    pub(super) client: Client,
    #[prost(message, required, tag = "3")]
    pub(super) seat: Seat,
}

impl Listeners {
    /// A session sends presence to a room. Returns whether it is in that room already, or in fewer than `max`.
    pub(super) fn expect(&mut self, session: SessionId, room: &str, max: usize) -> bool {
        let rooms = &self.by_session.entry(session).or_default().rooms;
        rooms.len() < max || rooms.iter().any(|known| known.as_str() == room)
    }

    /// How many listeners a room has.
    pub(super) fn count(&self, room: &BareJid) -> usize {
        self.by_room.get(room).map_or(0, BTreeMap::len)
    }

    /// The listeners of a room in the order of their addresses, from the one with this [key](key_of) on.
    pub(super) fn starting_at(&self, room: &BareJid, key: &[u8]) -> impl Iterator<Item = (&Jid, &Listener)> + use<'_> {
        let first = std::str::from_utf8(key).ok().and_then(|jid| Jid::parse(jid).ok());
        let range = (first.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded);
        let listeners = self.by_room.get(room).map(|listeners| listeners.range(range));
        listeners.into_iter().flatten()
    }

    fn remove(&mut self, room: &BareJid, jid: &Jid) {
        let Some(listeners) = self.by_room.get_mut(room) else {
            return;
        };
        let session = listeners.remove(jid).and_then(|listener| listener.session);
        if listeners.is_empty() {
            self.by_room.remove(room);
        }
        if let Some(visits) = session.and_then(|session| self.by_session.get_mut(&session)) {
            visits.rooms.retain(|known| known != room);
        }
    }
}

/// A listener's key in its room's audience. Keys have the order of addresses.
pub(super) fn key_of(jid: &Jid) -> Key {
    Key::copy_from_slice(jid.as_str().as_bytes())
}

impl RoomService<'_> {
    pub(super) fn listen(&mut self, room: &BareJid, client: &Client, seat: &Seat, io: &mut Io<'_>) {
        let row = ListenerRow {
            room: room.as_str().to_owned(),
            client: client.clone(),
            seat: seat.clone(),
        };
        let write = Write::Put(self.listener_key(room, &client.jid), row.encode_to_vec().into());
        self.rooms.incoming.checkpoint.push_back((io.elapsed, write));
        self.add_listener(room, client, row.seat, io);
    }

    pub(super) fn unlisten(&mut self, room: &BareJid, jid: &Jid, io: &Io<'_>) {
        let write = Write::Delete(self.listener_key(room, jid.as_str()));
        self.rooms.incoming.checkpoint.push_back((io.elapsed, write));
        self.rooms.listeners.remove(room, jid);
        self.engine
            .actors()
            .member_changed(&Entity::Room(room.clone()), &key_of(jid));
    }

    /// Adds a listener in memory. If its session has ended or become unavailable meanwhile, it exits the room.
    pub(super) fn add_listener(&mut self, room: &BareJid, client: &Client, seat: Seat, io: &mut Io<'_>) {
        let Ok(jid) = Jid::parse(&client.jid) else { return };
        self.engine
            .actors()
            .member_changed(&Entity::Room(room.clone()), &key_of(&jid));
        let (listeners, session) = (&mut self.rooms.listeners, client.session());
        listeners.remove(room, &jid);
        let of_room = listeners.by_room.entry(room.clone()).or_default();
        of_room.insert(jid.clone(), Listener { session, seat });
        let Some(session) = session else { return };
        let exists = self.engine.has_session(&jid.to_bare(), session, io);
        let visits = exists.then(|| listeners.by_session.entry(session).or_default());
        if let Some(visits) = visits.filter(|visits| visits.unavailable_at < client.frame) {
            visits.rooms.reserve_exact(1);
            return visits.rooms.push(room.clone());
        }
        self.exit_room(room, client.clone(), io);
    }

    /// RFC 6121 §4.6.3: a session exits its rooms when it becomes unavailable in a frame, or when it ends.
    pub(crate) fn exit_rooms(&mut self, transaction: &mut Transaction, departure: &Departure, io: &mut Io<'_>) {
        let (session, frame) = (departure.session, departure.frame);
        if let Some(frame) = frame {
            self.note_unavailable(
                transaction,
                &Client::of_session(&Jid::from(&departure.full), session, frame),
            );
        }
        let by_session = &mut self.rooms.listeners.by_session;
        let Some(visits) = by_session.remove(&session) else {
            return;
        };
        if let Some(unavailable_at) = frame {
            let rooms = visits.rooms.clone();
            by_session.insert(session, Visits { rooms, unavailable_at });
        }
        let client = Client::of_session(&Jid::from(&departure.full), session, frame.unwrap_or(u64::MAX));
        for room in visits.rooms {
            match frame {
                Some(_) => self.send_exit(transaction, &room, client.clone(), io),
                // One batch may end many sessions, and has no space for all their rooms. A new leader finds listeners
                // without a session.
                None => transaction.cause(RoomTask::Exit(room, Box::new(client.clone()))),
            }
        }
    }

    pub(super) fn exit_room(&mut self, room: &BareJid, client: Client, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        self.send_exit(&mut transaction, room, client, io);
        self.engine.finish(transaction, io);
    }

    fn send_exit(&mut self, transaction: &mut Transaction, room: &BareJid, client: Client, io: &mut Io<'_>) {
        let mut exit = Stanza::presence(PresenceType::Unavailable, []).with_to(room);
        exit.from = Jid::parse(&client.jid).ok();
        self.send_to_room(transaction, client, &exit, io);
    }

    fn listener_key(&self, room: &BareJid, jid: &str) -> Key {
        let rest = [room.as_str(), jid].join("\0");
        shard_key(Table::RoomListener, self.engine.own_slot(), rest.as_bytes())
    }
}
