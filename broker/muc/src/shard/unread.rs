//! Unread listeners: a new leader reads the listeners of a room before it delivers the room's next dispatch, and those of
//! quiet rooms in the background. Below feature level 31 it reads all before it serves.
//!
//! Meanwhile the rooms of a session are not known. So a row notes that the session has become unavailable, and the session
//! exits each room when its listener is read.

use std::collections::HashMap;

use super::listeners::ListenerRow;
use crate::{Result, RoomService};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::SessionId;
use heronry_broker_engine::link::rooms::Client;
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows as _, Write};
use heronry_xmpp::hex;
use heronry_xmpp::jid::BareJid;

/// Listeners that a new leader reads before it serves.
const FIRST: usize = 32;

/// Listeners that it reads in one step after that.
const SLICE: usize = 512;

/// What a leader keeps until it has read all listeners.
#[derive(Debug, Default)]
pub(super) struct Unread {
    /// The key at which the background pass goes on; `None` when it has ended.
    from: Option<Key>,
    /// The rooms that are read ahead of that pass, each with the key at which it goes on; `None` if it is complete.
    rooms: HashMap<String, Option<Key>>,
    /// The last frame in which each session has become unavailable.
    unavailable: HashMap<SessionId, u64>,
}

impl Unread {
    /// Takes a row that [`RoomService::note_unavailable`] has written.
    pub(super) fn note(&mut self, client: &Client) {
        self.unavailable
            .extend(client.session().map(|session| (session, client.frame)));
    }
}

impl RoomService<'_> {
    /// Reads the first listeners at the start of a term.
    pub(super) fn begin_reading(&mut self, io: &mut Io<'_>) {
        self.rooms.unread.from = Some(self.listeners_prefix(""));
        let is_lazy = self.engine.feature_level() >= heronry_broker_engine::levels::UNREAD_LISTENERS;
        let mut read = self.read_listeners(FIRST, io);
        while !is_lazy && read.is_ok() && self.rooms.unread.from.is_some() {
            read = self.read_listeners(SLICE, io);
        }
    }

    /// Reads the next slice of the background pass, if there is one.
    pub(super) fn tick_unread(&mut self, io: &mut Io<'_>) {
        // An error is logged, and the next tick tries again.
        let _ = self.read_listeners(SLICE, io);
    }

    /// Reads the next slice of a room's listeners. Returns whether all of them are in memory.
    pub(super) fn read_room(&mut self, room: &str, io: &mut Io<'_>) -> Result<bool> {
        let Some(passed) = &self.rooms.unread.from else {
            return Ok(true);
        };
        let prefix = self.listeners_prefix(&format!("{room}\0"));
        let from = match self.rooms.unread.rooms.get(room) {
            Some(None) => return Ok(true),
            Some(Some(from)) => from.max(passed).clone(),
            None => (&prefix).max(passed).clone(),
        };
        let next = self.take_listeners((&prefix, &from), SLICE, io)?;
        self.rooms.unread.rooms.insert(room.to_owned(), next.clone());
        Ok(next.is_none())
    }

    /// Notes that a client has become unavailable in its frame, if some of its rooms may be unread.
    pub(super) fn note_unavailable(&mut self, transaction: &mut Transaction, client: &Client) {
        if let Some(session) = client.session().filter(|_| self.rooms.unread.from.is_some()) {
            transaction.put(self.unavailable_key(&hex::encode(&session.to_bytes())), client);
            self.rooms.unread.note(client);
        }
    }

    /// The key of such a note. It has no zero byte, so a split gives it to all successors.
    pub(super) fn unavailable_key(&self, session: &str) -> Key {
        let rest = ["unavailable ", session].concat();
        shard_key(Table::RoomProgress, self.engine.own_slot(), rest.as_bytes())
    }

    fn read_listeners(&mut self, limit: usize, io: &mut Io<'_>) -> Result {
        let Some(from) = self.rooms.unread.from.clone() else {
            return Ok(());
        };
        self.rooms.unread.from = self.take_listeners((&self.listeners_prefix(""), &from), limit, io)?;
        if self.rooms.unread.from.is_none() && !std::mem::take(&mut self.rooms.unread).unavailable.is_empty() {
            let mut transaction = Transaction::of_shard();
            let [first, end] = ["", "~"].map(|bound| self.unavailable_key(bound));
            transaction.writes.push(Write::DeleteRange(first, end));
            self.engine.finish(transaction, io);
        }
        Ok(())
    }

    /// Takes up to `limit` listeners under a prefix from a key on, and returns the key of the next.
    fn take_listeners(&mut self, (prefix, from): (&Key, &Key), limit: usize, io: &mut Io<'_>) -> Result<Option<Key>> {
        let page = self.engine.rows(io).scan(prefix, from, limit + 1).map_err(unreadable)?;
        let next = page.get(limit).map(|(key, _)| key.clone());
        for (_, row) in page.into_iter().take(limit) {
            let (ListenerRow { room, client, seat }, unread) = (decode(row)?, &self.rooms.unread);
            // The rows of a complete room may be behind its dispatches.
            let is_complete = matches!(unread.rooms.get(&room), Some(None));
            let left_at = client.session().and_then(|session| unread.unavailable.get(&session));
            let has_left = left_at.is_some_and(|frame| *frame >= client.frame);
            if let Some(room) = BareJid::parse(&room).ok().filter(|_| !is_complete) {
                self.add_listener(&room, &client, seat, io);
                if has_left {
                    self.exit_room(&room, client, io);
                }
            }
        }
        Ok(next)
    }

    fn listeners_prefix(&self, rest: &str) -> Key {
        shard_key(Table::RoomListener, self.engine.own_slot(), rest.as_bytes())
    }
}
