//! Placement of new sessions: the account's shard takes every CONNECT first, and refers a fleet's to their hosts.
//!
//! Once an account is a fleet, its shard begins no session that has another host. So no session is in two places.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::{notice_to, transaction_of};
use crate::MqttService;
use heronry_broker_engine::engine::owners::Waiter;
use heronry_broker_engine::engine::{Effect, Io, Transaction};
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::link::mqtt::Notice;
use heronry_broker_engine::link::mqtt::fleet::FleetRow;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::link::{Conn, EdgeId, ShardId};
use heronry_broker_engine::policy::Need;
use heronry_mqtt::Reason;

/// Connections that an account has in its own shard before it becomes a fleet.
const CONNECTED_AT_HOME_MAX: usize = 8;

/// The same for sessions. One device leaves many behind if it takes a new client identifier at each start.
const SESSIONS_AT_HOME_MAX: usize = 1024;

/// The clients whose session has ended in the shard of their account within `forward_timeout`, in two generations.
/// Their wills and last messages may still be in that shard's outboxes.
#[derive(Debug, Default)]
pub(super) struct Left {
    names: [BTreeSet<Box<str>>; 2],
    /// When the first generation began.
    since: Duration,
}

impl MqttService<'_> {
    /// The other shard in which a client without a session here is to have one, if any.
    pub(in super::super) fn referred_to(&self, name: &str, io: &Io<'_>) -> Option<ShardId> {
        let (sessions, account) = (&self.mqtt.sessions, account_of(name));
        if self.has_session(name, io) || self.home_of(name).is_some() {
            return None;
        }
        // A new fleet waits for all shards, so none begins while one has no leader.
        let becomes_fleet = || {
            let index = self.engine.mqtt_index(io.rows);
            (index.count_of(account) >= SESSIONS_AT_HOME_MAX
                || index.connections(account, "").nth(CONNECTED_AT_HOME_MAX - 1).is_some())
                && self.engine.feature_level() >= heronry_broker_engine::levels::FLEETS
                && self.other_shards().all(|shard| self.engine.peers().is_led(shard))
                && !sessions.has_profile(self.engine, name, io)
        };
        self.host_of(name)
            .filter(|_| sessions.fleets.contains(account) || becomes_fleet())
    }

    /// Sends a connection to its host, once that has the version and identity of its `account` and nothing of the
    /// client's former session can be overtaken.
    pub(in super::super) fn refer(
        &mut self,
        (edge, conn): (EdgeId, Conn),
        name: &str,
        account: (u64, Option<Identity>),
        host: ShardId,
        io: &mut Io<'_>,
    ) {
        let need = || Need::Account(account_of(name).to_owned());
        if !self.mqtt.sessions.fleets.contains(account_of(name)) && self.engine.lacks(need(), &self.engine.rows(io)) {
            // The edge asks again once all shards have the things of the account.
            let late = Notice::Closed(Reason::SERVER_UNAVAILABLE.0.into());
            let notices = (notice_to(edge, conn, Notice::InUse(())), notice_to(edge, conn, late));
            return self.engine.wait_for_copies(Waiter::Effect(Box::new(notices)), io);
        }
        let mut transaction = transaction_of(name);
        let awaited = self.awaited_for(&mut transaction, account_of(name), account, host, io);
        if self.engine.has_connection_events(name) {
            transaction.cause(notice_to(edge, conn, Notice::NotBefore(self.engine.stamp(io).0)));
        }
        let answer = || notice_to(edge, conn, Notice::Elsewhere(host.0.into()));
        let late = match awaited.is_empty() {
            true => answer(),
            false => notice_to(edge, conn, Notice::Closed(Reason::SERVER_UNAVAILABLE.0.into())),
        };
        let left = &self.mqtt.sessions.fleets.left.names;
        if left.iter().any(|names| names.contains(name)) {
            self.engine
                .answer_after_all_effects(&mut transaction, answer(), late, io);
        } else if awaited.is_empty() {
            transaction.cause(answer());
        } else {
            let after = awaited.into_iter().collect();
            transaction.cause(Effect::AfterEffects(after, Box::new((answer(), late))));
        }
        self.engine.finish(transaction, io);
    }

    /// Brings a fleet's row up to date, and returns the durable effects that a new session in `host` waits for. Those
    /// of a new fleet are for all shards, whose topics have to name it as a reader everywhere.
    fn awaited_for(
        &mut self,
        transaction: &mut Transaction,
        account: &str,
        (version, identity): (u64, Option<Identity>),
        host: ShardId,
        io: &mut Io<'_>,
    ) -> Vec<(ShardId, u64)> {
        let former = self.mqtt.sessions.fleets.row(account);
        let mut row = FleetRow {
            version,
            is_new: former.is_none_or(|row| row.is_new),
            identity: identity.map(Box::new),
            ..FleetRow::default()
        };
        if former != Some(&row) {
            self.set_fleet(transaction, account, Some(row.clone()), io);
            self.tell_hosts(transaction, account, &row, io);
        }
        let known = &self.mqtt.sessions.fleets.known;
        let inherited = known.get(account).filter(|fleet| fleet.told.is_empty());
        let inherited = inherited.map(|_| self.last_effects(io));
        let Some(fleet) = self.mqtt.sessions.fleets.known.get_mut(account) else {
            return Vec::new();
        };
        fleet.told.extend(inherited.into_iter().flatten());
        let told = fleet.told.iter().map(|(shard, number)| (*shard, *number));
        let awaited: Vec<_> = told
            .filter(|(shard, number)| (row.is_new || *shard == host) && !self.engine.has_done(*shard, *number))
            .collect();
        if awaited.is_empty() && std::mem::take(&mut row.is_new) {
            self.set_fleet(transaction, account, Some(row), io);
        }
        awaited
    }

    /// Whether a host admits the clients of this account that have logged in with this version of its credentials.
    pub(in super::super) fn hosts(&self, account: &str, version: u64) -> bool {
        let row = self.mqtt.sessions.fleets.row(account);
        row.is_some_and(|row| row.version == version && !row.is_removed)
    }

    /// Notes a session that has ended, if the client's next one may begin in another shard.
    pub(in super::super) fn note_left(&mut self, name: &str, io: &Io<'_>) {
        let (sessions, account) = (&self.mqtt.sessions, account_of(name));
        // The index still counts this session.
        if self.home_of(name).is_none()
            && (sessions.fleets.contains(account) || self.engine.mqtt_index(io.rows).count_of(account) > 1)
        {
            self.mqtt.sessions.fleets.left.names[0].insert(name.into());
        }
    }

    /// Forgets the sessions that have ended long enough ago.
    pub(in super::super) fn tick_fleets(&mut self, io: &Io<'_>) {
        let left = &mut self.mqtt.sessions.fleets.left;
        if io.elapsed > left.since + self.engine.forward_timeout() {
            (left.names, left.since) = ([BTreeSet::new(), std::mem::take(&mut left.names[0])], io.elapsed);
        }
    }
}
