//! Sweeps: changes that touch every occupant or every row of a room, done in slices.
//!
//! A sweep of a room that exists reconciles its occupants; that of a destroyed room deletes its rows. The first slice
//! is part of the evaluation that asks for it, and in most rooms it is the only one. Until the last, the room takes no
//! messages for its occupants: an occupant that has lost its right hears nothing that is said after the answer.

use bytes::Bytes;

use super::Result;
use super::presence::Cause;
use super::room::Room;
use super::rows::{Tie, tie_key};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::stanza::StanzaError;

/// Rows of one table in a slice.
const SLICE_ROWS: usize = 128;

/// Bytes of stanzas or keys after which a slice ends early.
const SLICE_BYTES: usize = 64 << 10;

impl Room<'_> {
    /// Starts a sweep at the end of this evaluation, or starts the one under way again.
    pub(super) fn request_sweep(&mut self) {
        self.state.sweep = Some(Bytes::new());
    }

    /// Refuses what has to wait for the end of a sweep.
    pub(super) fn check_not_sweeping(&self) -> Result {
        match self.state.sweep {
            Some(_) => Err(StanzaError::resource_constraint().with_text("the room is applying a change: try again")),
            None => Ok(()),
        }
    }

    /// Does the next slice of the sweep, if there is one.
    pub(super) fn sweep(&mut self) -> Result {
        self.state.sweep = match self.state.sweep.take() {
            Some(after) if self.exists() => self.reconcile_slice(&after)?,
            Some(_) => self.delete_slice()?.then(Bytes::new),
            None => None,
        };
        Ok(())
    }

    /// Returns the last client that it has passed, if there may be more.
    fn reconcile_slice(&mut self, after: &[u8]) -> Result<Option<Bytes>> {
        let clients = self
            .rows
            .page::<String>(&self.key(Table::RoomClient, &[]), after, SLICE_ROWS)?;
        for (passed, (client, nick)) in (1..).zip(clients) {
            if let Some(occupant) = self.occupant(&nick)? {
                self.reconcile(&occupant, &Cause::default())?;
            }
            if passed == SLICE_ROWS || self.outcome.dispatch_bytes > SLICE_BYTES {
                return Ok(Some(client));
            }
        }
        Ok(None)
    }

    /// Returns whether there may be more rows.
    fn delete_slice(&mut self) -> Result<bool> {
        let mut bytes = 0;
        for table in [
            Table::RoomClient,
            Table::RoomOccupant,
            Table::RoomAffiliation,
            Table::RoomNick,
            Table::RoomHats,
        ] {
            let rows = self.rows.page::<()>(&self.key(table, &[]), &[], SLICE_ROWS)?;
            for (deleted, (rest, ())) in (1..).zip(rows) {
                if let Some((user, tie)) = tie_of(table, &rest) {
                    self.rows.delete(tie_key(self.slot, user, tie, self.address.as_str()));
                }
                let key = self.key(table, &rest);
                bytes += key.len();
                self.rows.delete(key);
                if deleted == SLICE_ROWS || bytes > SLICE_BYTES {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// The user that a row ties to its room, by the rest of the row's key.
pub(super) fn tie_of(table: Table, rest: &[u8]) -> Option<(&str, Tie)> {
    let (user, tie) = match table {
        Table::RoomAffiliation => (rest.get(1..)?, Tie::Affiliation),
        Table::RoomHats => (rest, Tie::Hats),
        _ => return None,
    };
    Some((std::str::from_utf8(user).ok()?, tie))
}
