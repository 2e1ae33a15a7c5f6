//! Access to the admin port in the first shard: the rows of [`crate::admin_access`].

mod audit;
mod certificates;
mod credentials;

use heronry_rows::{Key, Rows, RowsError, Value, Write};

use super::{Administered, Config, Effect, Hooks, Io, Router, Transaction};
use crate::admin_access::{AccessAnswer, AccessRequest, AccessStep, Credential};
use crate::levels;
use crate::policy::FIRST_SHARD;
use crate::tables::{OwnSlot, Table, shard_key};

/// The rows during one step.
struct AccessRows<'a> {
    rows: &'a dyn Rows,
    transaction: &'a mut Transaction,
    config: &'a Config,
    now: u64,
}

impl<H: Hooks> Router<'_, H> {
    /// Answers once all that the request has written or read is committed.
    pub(crate) fn administer_access(&mut self, ticket: u64, request: AccessRequest, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let answer = request
            .step
            .and_then(|step| self.with_access_rows(&mut transaction, io, |rows| rows.execute(step)))
            .and_then(|done| {
                done.inspect_err(|error| tracing::error!(%error, "keys cannot be read"))
                    .ok()
            });
        let result = answer.map_or(Administered::Unavailable, |it| Administered::Access(Box::new(it)));
        transaction.cause(Effect::Administered(ticket, result));
        self.finish(transaction, io);
    }

    /// Deletes the keys and sessions of a removed domain, and hides its audit entries from the next of that name.
    pub(super) fn forget_access_to(&self, domain: &str, transaction: &mut Transaction, io: &Io<'_>) {
        self.with_access_rows(transaction, io, |rows| {
            rows.delete_credentials_of(domain);
            rows.note_removal_of(domain);
        });
    }

    /// Restores a key or a row of the audit log. A key of this cluster keeps its name: it may be the restore's own.
    pub(super) fn restore_access(&self, transaction: &mut Transaction, key: &Key, value: &Value, io: &Io<'_>) {
        if matches!(self.engine.rows(io).row(key), Ok(None)) {
            transaction.put_bytes(key.clone(), value.clone());
        }
    }

    /// `None` in other shards, and below the feature level.
    fn with_access_rows<T>(
        &self,
        transaction: &mut Transaction,
        io: &Io<'_>,
        work: impl FnOnce(&mut AccessRows<'_>) -> T,
    ) -> Option<T> {
        if self.engine.id != FIRST_SHARD || self.engine.feature_level() < levels::ADMIN_ACCESS {
            return None;
        }
        let view = self.engine.rows(io);
        let mut rows = AccessRows {
            rows: &view,
            transaction,
            config: &self.engine.config,
            now: io.now.0,
        };
        Some(work(&mut rows))
    }
}

impl AccessRows<'_> {
    fn execute(&mut self, step: AccessStep) -> Result<AccessAnswer, RowsError> {
        match step {
            AccessStep::AddKey(key) => self.add_key(key),
            AccessStep::RemoveKey(owner) => self.remove_key(&owner).map(found),
            AccessStep::ListKeys(query) => self.list_keys(&query),
            AccessStep::FindKey(proof) => self.valid_key(&proof.owner, &proof.hash).map(found),
            AccessStep::Open(opening) => self.open(opening).map(found),
            AccessStep::FindSession(proof) => self.valid_session(&proof).map(found),
            AccessStep::Close(proof) => self.close(&proof).map(found),
            AccessStep::Append(batch) => self.append(&batch).map(|()| AccessAnswer::default()),
            AccessStep::ListAudit(query) => self.list_audit(&query),
            AccessStep::Revoke(certificate) => self.revoke(certificate),
            AccessStep::Reinstate(id) => self.reinstate(&id),
            AccessStep::ListRevoked(()) => self.list_revoked(),
        }
    }

    fn read<M: prost::Message + Default>(&self, key: &Key) -> Result<Option<M>, RowsError> {
        self.rows.row(key)?.map(decode).transpose()
    }

    fn delete_range(&mut self, first: Key, end: Key) {
        self.transaction.writes.push(Write::DeleteRange(first, end));
    }
}

fn found(credential: Option<Credential>) -> AccessAnswer {
    AccessAnswer {
        credentials: credential.into_iter().collect(),
        ..AccessAnswer::default()
    }
}

fn row_key(table: Table, parts: &[&[u8]]) -> Key {
    shard_key(table, OwnSlot::lasting(FIRST_SHARD), &parts.concat())
}

fn decode<M: prost::Message + Default>(row: Value) -> Result<M, RowsError> {
    M::decode(row).map_err(|error| RowsError(error.to_string()))
}
