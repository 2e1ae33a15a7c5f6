//! Fleets: accounts whose sessions are spread over all shards (`docs/decisions/0034-path-of-a-publish.md`).
//!
//! A session is in the shard of its account if it began there, and otherwise in its *host*, the shard of its full JID.
//! The account's shard calls the latter its *members*.
//!
//! `placing` sends a connection to its host, `directory` is what the account's shard knows of members, `revoking` ends
//! them, `relaying` carries their messages from and to JIDs, and `returning` compares their wills.

mod directory;
mod placing;
mod relaying;
mod returning;
mod revoking;

use std::collections::BTreeMap;

use prost::Message;

use super::transaction_of;
use crate::MqttService;
use crate::rows::split_key;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::identity::{Identity, SessionIdentity};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::fleet::{FleetEffect, FleetRow, News};
use heronry_broker_engine::link::mqtt::peer::{EffectBody, account_of};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_broker_pubsub::PubsubService;
use heronry_broker_pubsub::topic::rows::fleet_key;
use heronry_rows::{Key, Rows, RowsError, Value};

/// A leader's state of fleets. It is empty while no account has more than a few sessions.
#[derive(Debug, Default)]
pub(super) struct Fleets {
    /// The fleets of all shards, by account.
    known: BTreeMap<Box<str>, Fleet>,

    left: placing::Left,

    /// For each shard, how many of its orders to end a fleet's clients are not committed here.
    revocations: BTreeMap<ShardId, usize>,
}

#[derive(Debug, Default)]
struct Fleet {
    row: FleetRow,
    /// The identity in the row, which all clients without a grant share.
    identity: SessionIdentity,
    /// In the account's shard: for each other shard, the number of a durable effect after which it has the row. Empty
    /// until a new leader needs them.
    told: BTreeMap<ShardId, u64>,
    /// In the account's shard: whether its own clients have been sent a message as a durable effect. Later ones follow that way.
    is_relayed_here: bool,
}

impl Fleets {
    pub(super) fn contains(&self, account: &str) -> bool {
        self.known.contains_key(account)
    }

    fn row(&self, account: &str) -> Option<&FleetRow> {
        self.known.get(account).map(|fleet| &fleet.row)
    }

    /// The identity of a fleet's clients that have no grant.
    pub(super) fn identity(&self, account: &str) -> SessionIdentity {
        self.known
            .get(account)
            .map(|fleet| fleet.identity.clone())
            .unwrap_or_default()
    }
}

impl Fleet {
    /// Takes a row, and returns the identity in it if that is another.
    fn set_row(&mut self, row: FleetRow) -> Option<SessionIdentity> {
        let former = std::mem::replace(&mut self.row, row);
        (former.identity != self.row.identity).then(|| {
            self.identity = SessionIdentity::of(self.row.identity.as_deref().cloned());
            self.identity.clone()
        })
    }
}

impl MqttService<'_> {
    /// The shard of a client's account, unless that is this one.
    pub(super) fn home_of(&self, name: &str) -> Option<ShardId> {
        Some(self.engine.config().shard_of(account_of(name))).filter(|home| *home != self.engine.id())
    }

    /// The shard of a client's full JID, unless that is this one.
    fn host_of(&self, name: &str) -> Option<ShardId> {
        Some(self.engine.config().shard_of(name)).filter(|host| *host != self.engine.id())
    }

    fn other_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        let (shards, own) = (0..self.engine.config().map.shards(), self.engine.id());
        shards.map(ShardId).filter(move |shard| *shard != own)
    }

    fn send_news(&mut self, transaction: &mut Transaction, to: ShardId, name: &str, news: News, io: &mut Io<'_>) {
        let (name, news) = (name.to_owned(), Some(news));
        let effect = EffectBody::Fleet(FleetEffect { name, news });
        self.engine.enqueue_effect(transaction, to, effect.into(), io);
    }

    /// Sends news to the shard of a client's account, unless that is this one.
    fn send_home(&mut self, transaction: &mut Transaction, name: &str, news: News, io: &mut Io<'_>) {
        if let Some(home) = self.home_of(name) {
            self.send_news(transaction, home, name, news, io);
        }
    }

    /// Sends a fleet's row to all other shards.
    fn tell_hosts(&mut self, transaction: &mut Transaction, account: &str, row: &FleetRow, io: &mut Io<'_>) {
        for shard in self.other_shards() {
            self.send_news(transaction, shard, account, News::Fleet(row.clone()), io);
        }
        let told = self.last_effects(io);
        if let Some(fleet) = self.mqtt.sessions.fleets.known.get_mut(account) {
            fleet.told = told;
        }
    }

    /// The number of the last durable effect for each other shard.
    fn last_effects(&self, io: &Io<'_>) -> BTreeMap<ShardId, u64> {
        let shards = self.other_shards();
        shards.map(|to| (to, self.engine.last_durable(to, io))).collect()
    }

    /// Stores this shard's row of a fleet, or deletes it.
    fn set_fleet(&mut self, transaction: &mut Transaction, account: &str, row: Option<FleetRow>, io: &mut Io<'_>) {
        let (key, known) = (
            fleet_key(self.engine.own_slot(), account),
            &mut self.mqtt.sessions.fleets.known,
        );
        let Some(row) = row else {
            known.remove(account);
            return transaction.delete(key);
        };
        if !known.contains_key(account) {
            let home = self.engine.config().shard_of(account);
            PubsubService::new(self.engine, self.pubsub).spread_reader(account, home, io);
            self.engine.widen(transaction, account, io);
        }
        transaction.put(key, &row);
        if let Some(identity) = known.entry(account.into()).or_default().set_row(row) {
            self.mqtt.sessions.identify_all(account, &identity);
        }
    }

    /// Sends the new identity of an account to all hosts, if it is a fleet.
    pub(super) fn identify_fleet(
        &mut self,
        transaction: &mut Transaction,
        account: &str,
        identity: Option<&Identity>,
        io: &mut Io<'_>,
    ) {
        if let Some(mut row) = self.mqtt.sessions.fleets.row(account).cloned() {
            row.identity = identity.cloned().map(Box::new);
            self.tell_hosts(transaction, account, &row, io);
            self.set_fleet(transaction, account, Some(row), io);
        }
    }

    /// Carries out a durable effect about a fleet.
    pub(crate) fn fleet_news_arrives(&mut self, transaction: &mut Transaction, effect: FleetEffect, io: &mut Io<'_>) {
        let name = &effect.name;
        match effect.news {
            Some(News::Fleet(row)) => self.fleet_changed(transaction, name, row, io),
            Some(News::End(why)) => self.end_hosted(name, why, io),
            Some(News::Message(message)) => self.message_for_hosted(transaction, name, &message, io),
            Some(News::Member(report)) => self.member_reported(transaction, name, &report, io),
            Some(News::Listens(listens)) => self.member_listens(transaction, name, &listens),
            Some(News::Lost(lost)) => self.member_lost(name, &lost),
            Some(News::Disbanded(())) => self.host_disbanded(transaction, name, io),
            Some(News::Returned(will)) => self.will_arrives(will, io),
            None => {}
        }
    }

    /// Reads the fleets at the start of a term.
    pub(crate) fn load_fleets(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let prefix = shard_key(Table::MqttFleet, self.engine.own_slot(), &[]);
        for_each_row(rows, &prefix, |key, value| {
            let fleet = self.mqtt.sessions.fleets.known.entry(split_key(key)?.0.into());
            fleet.or_default().set_row(FleetRow::decode(&value[..]).ok()?);
            Some(())
        })?;
        Ok(())
    }

    /// Restores a fleet, of which every shard gets the rows of all former ones. Their versions may differ, so the first
    /// CONNECT sets it. `None`: the row is damaged.
    pub(crate) fn restore_fleet(&mut self, key: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let account = split_key(key)?.0;
        let FleetRow {
            is_removed, identity, ..
        } = FleetRow::decode(&value[..]).ok()?;
        if !is_removed && !self.mqtt.sessions.fleets.contains(account) {
            let mut transaction = transaction_of(account);
            self.set_fleet(
                &mut transaction,
                account,
                Some(FleetRow {
                    identity,
                    ..FleetRow::default()
                }),
                io,
            );
            self.engine.finish(transaction, io);
        }
        Some(())
    }
}
