//! Sharing of roles: before a rule about things names a role, each shard goes through its accounts and tells all shards
//! which have it. From then on the engine follows each change.

use prost::Message as _;

use super::ThingsService;
use crate::Result;
use crate::index::after;
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::owners::ANNOUNCED_BYTES_MAX;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::policy::{FIRST_SHARD, HeldRoles, RoleSharing, SharedRoles};
use heronry_broker_engine::rows::{at_most, decode, read_row, unreadable};
use heronry_broker_engine::tables::{OwnSlot, Table, key};
use heronry_rows::{Key, Rows as _, Value};

/// Shared roles of one domain. More are refused.
const ROLES_MAX: usize = 1024;

/// Accounts and empty slots that one step looks at.
const SLICE: usize = 512;

impl ThingsService<'_> {
    /// Answers once all shards have the holders of a slice.
    pub(super) fn share_roles(&mut self, ticket: u64, request: &RoleSharing, io: &mut Io<'_>) {
        let (mut transaction, mut holders) = (Transaction::of_shard(), Vec::new());
        match self.share_slice(&mut transaction, &mut holders, request, io) {
            Ok(next) => {
                self.engine.announce_roles(&mut transaction, holders, io);
                let found = Browsed {
                    next,
                    ..Browsed::default()
                };
                self.engine.answer_browse_when_known(transaction, ticket, found, io);
            }
            Err(error) => self
                .engine
                .answer_browse(Transaction::of_shard(), ticket, Err(error), io),
        }
    }

    /// Takes the first shard's rows of shared roles out of a backup. Restored accounts tell their roles again.
    pub(super) fn restore_roles(&self, transaction: &mut Transaction, rows: &mut Vec<&(Key, Value)>) {
        for (key, row) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::SharedRoles)) {
            if OwnSlot::of_key(key).map(OwnSlot::shard) == Some(FIRST_SHARD) {
                transaction.put_bytes(self.engine.own_slot().rebase(key), row.clone());
            }
        }
    }

    /// Returns where the next slice begins.
    fn share_slice(
        &self,
        transaction: &mut Transaction,
        holders: &mut Vec<HeldRoles>,
        request: &RoleSharing,
        io: &Io<'_>,
    ) -> Result<Option<Key>> {
        let (rows, map) = (self.engine.rows(io), &self.engine.config().map);
        let own = SharedRoles::key(self.engine.own_slot(), &request.domain);
        let former: SharedRoles = read_row(&rows, &own)?.unwrap_or_default();
        let mut shared = former.clone();
        for role in &request.roles {
            *shared.roles.entry(role.clone()).or_default() |= request.is_complete;
        }
        at_most(ROLES_MAX, "roles in rules about things", shared.roles.len())?;
        if shared != former {
            transaction.put(own, &shared);
        }
        if request.roles.iter().all(|role| shared.roles[role]) {
            return Ok(None);
        }
        let first = request.from.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot));
        let (ending, mut left, mut bytes) = (format!("@{}\0", request.domain), SLICE, 0);
        for slot in map.slots_of(self.engine.id()).filter(|slot| *slot >= first) {
            let prefix = key(slot, Table::Account, &[]);
            if left == 0 {
                return Ok(Some(prefix));
            }
            for (key, row) in rows
                .scan(&prefix, (&request.from).max(&prefix), left)
                .map_err(unreadable)?
            {
                if key.ends_with(ending.as_bytes()) {
                    let account = std::str::from_utf8(&key[prefix.len()..key.len() - 1]).map_err(unreadable)?;
                    let mut row: AccountRow = decode(row)?;
                    if let Some(held) = row.share_roles(account, &shared) {
                        bytes += row.encoded_len() + held.encoded_len() * usize::from(map.shards());
                        transaction.put(key.clone(), &row);
                        holders.push(held);
                    }
                }
                left -= 1;
                if left == 0 || bytes > ANNOUNCED_BYTES_MAX {
                    return Ok(Some(after(&key)));
                }
            }
            left -= 1;
        }
        Ok(None)
    }
}
