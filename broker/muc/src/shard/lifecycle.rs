//! Lifecycle of rooms' rows: restoring them from a backup, and forgetting an account or a domain that has been removed.

use prost::Message;

use super::evaluating::Backlog;
use crate::RoomService;
use crate::rows::{RoomRow, Tie, directory_key, jid_in, tie_key, ties_prefix};
use crate::sweep::tie_of;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::muc::NS_USER;
use heronry_xmpp::xml::Element;

/// The rooms of all domains that are read in one slot. A cluster with that many in each has 268 million.
const ROOMS_PER_SLOT: usize = 1 << 16;

/// Whether a row of a backup is for [`RoomService::restore_room_row`].
pub(crate) fn is_of_room(key: &[u8]) -> bool {
    matches!(
        Table::of_key(key),
        Some(Table::Room | Table::RoomAffiliation | Table::RoomNick | Table::RoomHats)
    )
}

impl RoomService<'_> {
    /// Restores a row with its entries in the shard's indexes. `None`: it is damaged.
    pub(crate) fn restore_room_row(
        &self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &Io<'_>,
    ) -> Option<()> {
        let table = Table::of_key(key)?;
        let mut parts = key.get(3..)?.splitn(2, |byte| *byte == 0);
        let (room, rest) = (jid_in(parts.next()?)?, parts.next()?);
        if table == Table::Room {
            let row = RoomRow::decode(value.clone()).ok()?;
            if row.is_listed() {
                transaction.put(directory_key(self.engine.own_slot(), &room), &());
            }
            if let Some(creator) = &row.creator {
                transaction.put(
                    tie_key(self.engine.own_slot(), creator, Tie::Creator, room.as_str()),
                    &(),
                );
            }
        } else if self
            .engine
            .row_after(transaction, &account_key(Table::Room, room.as_str(), &[]), io)
            .is_none()
        {
            // The backup was made while the rows of a destroyed room were being deleted.
            return Some(());
        }
        if let Some((user, tie)) = tie_of(table, rest) {
            transaction.put(tie_key(self.engine.own_slot(), user, tie, room.as_str()), &());
        }
        transaction.put_bytes(key.clone(), value.clone());
        Some(())
    }

    /// Destroys up to `max` rooms that a domain has in a slot. Returns how many: fewer than `max` if that was all.
    pub(crate) fn destroy_rooms_of(
        &mut self,
        domain: &str,
        slot: u16,
        max: usize,
        io: &mut Io<'_>,
    ) -> Result<usize, RowsError> {
        let service = format!("{}.{domain}", self.engine.config().muc.label);
        let prefix = [&slot.to_be_bytes()[..], &[Table::Room as u8]].concat();
        let of_slot = self.engine.rows(io).scan(&prefix, &prefix, ROOMS_PER_SLOT)?;
        let room_in = |(key, _): &(Key, Value)| jid_in(key.get(prefix.len()..key.len() - 1)?);
        let rooms = of_slot.iter().filter_map(room_in);
        let rooms: Vec<_> = rooms.filter(|room| room.domain() == service).take(max).collect();
        for room in &rooms {
            let mut transaction = Transaction::of(room);
            if let Err(error) = self.in_room(&mut transaction, room, Backlog::Ignored, io, |room| {
                room.destroy(Element::new("destroy", NS_USER))
            }) {
                tracing::error!(%error, "a room of a removed domain cannot be destroyed");
                transaction.delete(account_key(Table::Room, room.as_str(), &[]));
            }
            self.engine.finish(transaction, io);
        }
        Ok(rooms.len())
    }

    /// Has up to `max` rooms of this shard forget an account. Returns how many: fewer than `max` if that was all.
    pub(crate) fn forget_in_rooms(
        &mut self,
        account: &BareJid,
        max: usize,
        io: &mut Io<'_>,
    ) -> Result<usize, RowsError> {
        let prefix = ties_prefix(self.engine.own_slot(), account.as_str());
        let ties = self.engine.rows(io).scan(&prefix, &prefix, max)?;
        for (key, _) in &ties {
            let room = key.get(prefix.len() + 1..).and_then(jid_in);
            let mut transaction = room.as_ref().map_or_else(Transaction::of_shard, Transaction::of);
            if let Some(room) = room
                && let Err(error) = self.in_room(&mut transaction, &room, Backlog::Ignored, io, |room| {
                    room.forget_user(account.as_str())
                })
            {
                tracing::error!(%error, "a room cannot forget an account that has been removed");
            }
            transaction.delete(key.clone());
            self.engine.finish(transaction, io);
        }
        Ok(ties.len())
    }
}
