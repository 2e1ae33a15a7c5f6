//! Archives as a [`Service`] of the shard: expiry, restore and the removal of accounts.

use std::convert::Infallible;

use super::{Archive, Expiry};
use heronry_broker_engine::engine::{Departure, Engine, Io, NotRestored, Service, Transaction, restored_account};
use heronry_broker_engine::link::{Durable, ShardId};
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// The archives of a shard, during one of its steps.
pub struct ArchiveService<'a> {
    pub(super) engine: &'a mut Engine,
    pub(super) expiry: &'a mut Expiry,
}

impl<'a> ArchiveService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, expiry: &'a mut Expiry) -> Self {
        Self { engine, expiry }
    }
}

impl Service for ArchiveService<'_> {
    type Task = Infallible;
    type Collector = Infallible;

    fn begin_term(&mut self, _: &mut Io<'_>) {}

    fn tick(&mut self, io: &mut Io<'_>) {
        self.expire_archives(io);
    }

    fn perform(&mut self, _: Infallible, _: &mut Io<'_>) {}

    fn durable_arrives(
        &mut self,
        _: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        _: &mut Io<'_>,
    ) -> Option<Durable> {
        Some(effect)
    }

    fn session_ended(&mut self, _: &mut Transaction, _: &Departure, _: &mut Io<'_>) {}

    fn account_removed(&mut self, _: &BareJid, _: &mut usize, _: &mut Io<'_>) -> bool {
        true
    }

    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        for (key, value) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::Archive)) {
            let restored = restored_account(key).and_then(|owner| self.restore_archive(transaction, &owner, value, io));
            restored.ok_or(NotRestored::Damaged)?;
        }
        Ok(())
    }

    fn removing_account(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        Archive::new(account, &self.engine.rows(io), self.engine.config(), io.now).delete(&mut transaction.writes)
    }
}
