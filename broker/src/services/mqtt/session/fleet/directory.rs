//! The directory of a fleet: hosts report their sessions to the account's shard, which announces their presence, counts
//! them, and keeps their losses.

use std::collections::BTreeMap;

use prost::Message;

use super::super::transaction_of;
use crate::engine::account::commands::administration::last_login::{self, LastLoginRow};
use crate::engine::{Io, Loss, Transaction};
use crate::link::mqtt::Options;
use crate::link::mqtt::fleet::{Listens, Lost, News, Report};
use crate::mqtt::MqttService;
use crate::mqtt::rows::{client_key, split_key};
use crate::pubsub::topic::index::Index;
use crate::pubsub::topic::peer::account_of;
use crate::tables::Table;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// The members of this shard's fleets.
#[derive(Debug, Default)]
pub(in super::super) struct Directory {
    /// Whether each is connected, by account and full JID.
    members: BTreeMap<Box<str>, BTreeMap<Box<str>, bool>>,
    /// Their subscriptions below `$xmpp/`, by qualified filter and client.
    pub(super) listeners: Index<Options>,
}

impl Directory {
    /// The members at a bare or full address, each with whether it is connected.
    pub(in super::super) fn at<'s>(&'s self, address: &str) -> impl Iterator<Item = (&'s str, bool)> + use<'s> {
        let members = self.members.get(account_of(address));
        let one = members.and_then(|members| members.get_key_value(address));
        let all = members.filter(|_| account_of(address) == address).into_iter().flatten();
        one.into_iter().chain(all).map(|(name, is)| (&**name, *is))
    }

    pub(in super::super) fn contains(&self, name: &str) -> bool {
        self.at(name).next().is_some()
    }

    pub(in super::super) fn count_of(&self, account: &str) -> usize {
        self.members.get(account).map_or(0, BTreeMap::len)
    }

    /// The accounts with a connected member.
    pub(in super::super) fn connected_accounts(&self) -> impl Iterator<Item = &str> {
        let connected = self.members.iter().filter(|(_, of)| of.values().any(|is| *is));
        connected.map(|(account, _)| &**account)
    }

    /// Whether a member of the account may have subscribed to messages.
    pub(in super::super) fn may_listen(&self, account: &str) -> bool {
        !self.listeners.is_empty() && self.members.contains_key(account)
    }

    /// Takes a row in a new term. `None`: it is damaged.
    fn load(&mut self, key: &Key, value: &Value) -> Option<()> {
        match split_key(key)? {
            (name, []) => drop(self.set(name, Some(bool::decode(&value[..]).ok()?))),
            (name, filter) => {
                let options = Options::decode(&value[..]).ok()?;
                self.listen(name, std::str::from_utf8(filter).ok()?, Some(options));
            }
        }
        Some(())
    }

    /// Adds, changes or removes a member. Returns its former state.
    fn set(&mut self, name: &str, is_connected: Option<bool>) -> Option<bool> {
        let members = self.members.entry(account_of(name).into()).or_default();
        let former = match is_connected {
            Some(is_connected) => members.insert(name.into(), is_connected),
            None => members.remove(name),
        };
        if members.is_empty() {
            self.members.remove(account_of(name));
        }
        former
    }

    fn listen(&mut self, name: &str, filter: &str, options: Option<Options>) {
        self.listeners
            .set(&format!("{}/{filter}\0{name}", account_of(name)), options);
    }
}

impl MqttService<'_> {
    /// Takes a row of the directory in a new term. `None`: it is damaged.
    pub(in crate::services::mqtt) fn load_member(&mut self, key: &Key, value: &Value) -> Option<()> {
        self.mqtt.sessions.fleets.directory.load(key, value)
    }

    /// Whether the account's shard knows the client's session to be in its host.
    pub(in crate::services::mqtt) fn is_member(&self, name: &str) -> bool {
        self.mqtt.sessions.fleets.directory.contains(name)
    }

    /// Reports the state of a hosted session to the shard of its account.
    pub(in crate::services::mqtt) fn report_member(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        io: &mut Io<'_>,
    ) {
        let client = self.mqtt.sessions.clients.get(name);
        let is_connected = client.map(|client| client.has_connection());
        self.send_home(transaction, name, News::Member(Report { is_connected }), io);
    }

    pub(super) fn member_reported(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        report: Report,
        io: &mut Io<'_>,
    ) {
        // A backup reads shards at different times, so it may have a session from before and after its move.
        if report.is_connected.is_some()
            && self.mqtt.sessions.contains(name)
            && let Ok(client) = Jid::parse(name)
        {
            self.remove_clients(&client, io);
        }
        if report.is_connected == Some(true)
            && let Ok(account) = BareJid::parse(account_of(name))
            && self.engine.account_exists(&account, io)
        {
            let at = self.engine.stamp(io).0;
            transaction.put(last_login::key(&account), &LastLoginRow { at });
        }
        self.set_member(transaction, name, report.is_connected, io);
    }

    /// Adds, changes or removes a member, and announces its presence if that changes.
    pub(super) fn set_member(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        is_connected: Option<bool>,
        io: &mut Io<'_>,
    ) {
        let key = client_key(self.engine, Table::MqttMember, name, &[]);
        if let Some(is_connected) = is_connected {
            transaction.put(key, &is_connected);
        } else {
            transaction.delete(key);
            self.engine.forget_losses(transaction, name, io);
        }
        let was_connected = self.mqtt.sessions.fleets.directory.set(name, is_connected) == Some(true);
        if was_connected != (is_connected == Some(true)) {
            let ended = was_connected.then(|| self.engine.stamp(io).0);
            self.announce_client(transaction, name, ended, io);
        }
    }

    pub(super) fn member_listens(&mut self, transaction: &mut Transaction, name: &str, listens: &Listens) {
        let key = client_key(self.engine, Table::MqttMember, name, listens.filter.as_bytes());
        match listens.options {
            Some(options) => transaction.put(key, &options),
            None => transaction.delete(key),
        }
        let directory = &mut self.mqtt.sessions.fleets.directory;
        directory.listen(name, &listens.filter, listens.options);
    }

    /// Sends the losses of hosted sessions to the shards of their accounts.
    pub(in super::super) fn report_losses(&mut self, losses: Vec<(Box<str>, Loss, u64)>, io: &mut Io<'_>) {
        for (address, loss, messages) in losses {
            if self.mqtt.sessions.fleets.contains(account_of(&address)) {
                let (mut transaction, cause) = (transaction_of(&address), loss.name().to_owned());
                self.send_home(&mut transaction, &address, News::Lost(Lost { cause, messages }), io);
                self.engine.finish(transaction, io);
            }
        }
    }

    pub(super) fn member_lost(&mut self, address: &str, lost: &Lost) {
        if let Some(loss) = Loss::ALL.into_iter().find(|loss| loss.name() == lost.cause) {
            self.engine.note_loss(loss, address, lost.messages);
        }
    }
}
