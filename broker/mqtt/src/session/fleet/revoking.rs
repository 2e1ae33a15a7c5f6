//! Revocations: a new password, a disabled or a removed account end a fleet's clients in all shards.
//!
//! A host ends them in slices, and until the last one is committed it acknowledges no durable effect of the account's
//! shard. So an answer that waits for those effects waits for the clients, whichever leader fails meanwhile.

use super::super::transaction_of;
use super::Fleets;
use crate::{MqttService, Task};
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::account::management::version_written;
use heronry_broker_engine::engine::endings::Ending;
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::fleet::{FleetRow, News, Report, Why};
use heronry_xmpp::jid::{BareJid, Jid};

impl Fleets {
    /// Whether clients are being ended on the order of that shard.
    pub(in super::super) fn is_revoking_for(&self, shard: ShardId) -> bool {
        self.revocations.contains_key(&shard)
    }
}

impl MqttService<'_> {
    /// Has all hosts end a fleet's connections, if the transaction gives its account new credentials.
    pub(in super::super) fn revoke_fleet(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        why: &'static str,
        io: &mut Io<'_>,
    ) {
        if let Some(row) = self.mqtt.sessions.fleets.row(account.as_str()).cloned()
            && let Some(version) = version_written(transaction, account)
        {
            let (row, ends) = (FleetRow { version, ..row }, Why::of(Cause::Expelled(why)).into());
            self.set_fleet(transaction, account.as_str(), Some(row.clone()), io);
            self.tell_hosts(transaction, account.as_str(), &FleetRow { ends, ..row }, io);
        }
    }

    /// Has all hosts forget a fleet whose account the transaction removes.
    pub(crate) fn disband_fleet(&mut self, transaction: &mut Transaction, account: &str, io: &mut Io<'_>) {
        if let Some(former) = self.mqtt.sessions.fleets.row(account) {
            let row = FleetRow {
                // Its clients keep their roles, which rules may deny, until they have ended.
                identity: former.identity.clone(),
                ends: Why::AccountRemoved.into(),
                is_removed: true,
                ..FleetRow::default()
            };
            self.set_fleet(transaction, account, None, io);
            self.tell_hosts(transaction, account, &row, io);
        }
    }

    /// Has the members at an address ended by their hosts, each in a batch of its own. Returns whether there was any.
    pub(in super::super) fn end_members(&mut self, jid: &Jid, cause: Cause, io: &mut Io<'_>) -> bool {
        let names = self.members_at(jid.as_str(), "", usize::MAX, io);
        for name in &names {
            let (mut transaction, host) = (transaction_of(name), self.engine.config().shard_of(name));
            self.set_member(&mut transaction, name, &Report::default(), io);
            self.send_news(&mut transaction, host, name, News::End(Why::of(cause).into()), io);
            self.engine.finish(transaction, io);
        }
        !names.is_empty()
    }

    pub(super) fn end_hosted(&mut self, name: &str, why: i32, io: &mut Io<'_>) {
        if let Some(cause) = Why::try_from(why).ok().and_then(Why::cause) {
            self.end_client(name, cause, io);
        }
    }

    /// A host takes a fleet's new row. A revocation that is under way goes on.
    pub(super) fn fleet_changed(
        &mut self,
        transaction: &mut Transaction,
        account: &str,
        row: FleetRow,
        io: &mut Io<'_>,
    ) {
        let former = self.mqtt.sessions.fleets.row(account);
        let row = FleetRow {
            ends: row.ends.max(former.map_or(0, |former| former.ends)),
            is_new: false,
            ..row
        };
        self.set_fleet(transaction, account, Some(row.clone()), io);
        self.begin_revocation(account, row);
    }

    /// A term begins: the revocations of a former leader are carried out again.
    pub(in super::super) fn resume_revocations(&mut self) {
        let known = self.mqtt.sessions.fleets.known.iter();
        let open = known.filter(|(_, fleet)| fleet.row.ends() != Why::Nothing);
        let open: Vec<_> = open
            .map(|(account, fleet)| (account.clone(), fleet.row.clone()))
            .collect();
        for (account, row) in open {
            self.begin_revocation(&account, row);
        }
    }

    fn begin_revocation(&mut self, account: &str, row: FleetRow) {
        let Some(cause) = row.ends().cause() else { return };
        let home = self.engine.config().shard_of(account);
        *self.mqtt.sessions.fleets.revocations.entry(home).or_default() += 1;
        let last = Ending::Service(ServiceTask::of::<MqttService>(Task::Revoked(account.into(), row)));
        self.end_clients_before(last, &[account], cause);
    }

    /// The clients that `row` ends have ended. If the fleet has a newer row, another revocation follows.
    pub(crate) fn end_revocation(&mut self, account: &str, row: FleetRow, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.mqtt.sessions.fleets.row(account) == Some(&row) {
            let (ends, is_removed) = (Why::Nothing.into(), row.is_removed);
            self.set_fleet(
                &mut transaction,
                account,
                (!is_removed).then_some(FleetRow { ends, ..row }),
                io,
            );
            if is_removed {
                self.send_home(&mut transaction, account, News::Disbanded(()), io);
            }
        }
        transaction.cause(Task::RevocationCommitted(self.engine.config().shard_of(account)));
        self.engine.finish(transaction, io);
    }

    pub(crate) fn revocation_committed(&mut self, home: ShardId) {
        let revocations = &mut self.mqtt.sessions.fleets.revocations;
        if let Some(open @ 2..) = revocations.remove(&home) {
            revocations.insert(home, open - 1);
        }
    }

    /// Has all shards forget a removed account again: until now the clients of a host could create topics in its name.
    pub(super) fn host_disbanded(&mut self, transaction: &mut Transaction, account: &str, io: &mut Io<'_>) {
        if let Ok(account) = BareJid::parse(account)
            && !self.engine.account_exists(&account, io)
        {
            self.engine.announce_removal(transaction, &account, io);
        }
    }
}
