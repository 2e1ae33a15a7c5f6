//! Directed presence: a device that sends presence to an account without being subscribed to the account's presence is
//! notified of its open nodes while it is available (XEP-0060 §9.1.3).
//!
//! Each such device is a row of the account's shard, so it survives a failover. The row is deleted on unavailable
//! presence or, if that was never sent, when the next notification finds no such device.

use std::collections::BTreeMap;

use crate::PubsubService;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::PresenceType;

/// The SubID in reports about these devices; those of subscriptions are numbers.
pub(super) const DIRECTED_PRESENCE: &str = "presence";

/// Devices that one account knows. Beyond: the next are not notified.
const DIRECTED_PRESENCE_MAX: usize = 256;

/// Devices that a new leader reads.
const ROWS_MAX: usize = 1 << 20;

impl PubsubService<'_> {
    /// Applies a device's directed presence to an account.
    pub(crate) fn shares_presence_with(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        device: &Jid,
        kind: PresenceType,
        io: &Io<'_>,
    ) {
        match kind {
            PresenceType::Unavailable => self.forget_directed_presence(transaction, account, device),
            PresenceType::Available if self.needs_directed_presence(account, device, io) => {
                let known = self.pubsub.directed_presence.entry(account.clone()).or_default();
                if known.len() < DIRECTED_PRESENCE_MAX && known.insert(device.clone()) {
                    let key = self.directed_presence_key(account, device.as_str());
                    transaction.put_bytes(key, Value::new());
                }
            }
            _ => {}
        }
    }

    /// Whether an account has nodes, and notifies a device of them for no other reason.
    fn needs_directed_presence(&self, account: &BareJid, device: &Jid, io: &Io<'_>) -> bool {
        let state = || self.engine.state_between(account, device, io);
        self.engine.feature_level() >= heronry_broker_engine::levels::DIRECTED_PRESENCE
            && !device.is_bare()
            && device.bare_str() != account.as_str()
            && self.has_published(account, io)
            && !state().is_ok_and(|state| state.discloses())
    }

    /// Forgets a device's directed presence to an account.
    pub(crate) fn forget_directed_presence(&mut self, transaction: &mut Transaction, account: &BareJid, device: &Jid) {
        let Some(known) = self.pubsub.directed_presence.get_mut(account) else {
            return;
        };
        let was_known = known.remove(device);
        if known.is_empty() {
            self.pubsub.directed_presence.remove(account);
        }
        if was_known {
            transaction.delete(self.directed_presence_key(account, device.as_str()));
        }
    }

    /// Forgets all directed presence to a removed account.
    pub(crate) fn forget_directed_presences(&mut self, transaction: &mut Transaction, account: &BareJid) {
        for device in self.pubsub.directed_presence.remove(account).into_iter().flatten() {
            transaction.delete(self.directed_presence_key(account, device.as_str()));
        }
    }

    fn directed_presence_key(&self, account: &BareJid, device: &str) -> Key {
        let rest = [account.as_str().as_bytes(), &[0], device.as_bytes()].concat();
        shard_key(Table::PubsubDirectedPresence, self.engine.own_slot(), &rest)
    }

    /// Reads the rows at the start of a term.
    pub(super) fn load_directed_presence(&mut self, io: &Io<'_>) {
        let prefix = shard_key(Table::PubsubDirectedPresence, self.engine.own_slot(), &[]);
        let rows = io.rows.scan(&prefix, &prefix, ROWS_MAX).unwrap_or_else(|error| {
            tracing::error!(%error, "who shows itself to accounts cannot be read");
            Vec::new()
        });
        self.pubsub.directed_presence = BTreeMap::new();
        for (key, _) in rows {
            let read = || {
                let rest = std::str::from_utf8(key.get(prefix.len()..)?).ok()?;
                let (account, device) = rest.split_once('\0')?;
                Some((BareJid::parse(account).ok()?, Jid::parse(device).ok()?))
            };
            if let Some((account, device)) = read() {
                self.pubsub.directed_presence.entry(account).or_default().insert(device);
            }
        }
    }
}
