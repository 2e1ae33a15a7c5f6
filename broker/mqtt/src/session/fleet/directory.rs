//! The directory of a fleet: hosts report their sessions to the account's shard, which announces their presence, counts
//! them, and keeps their losses.

use std::collections::BTreeMap;

use prost::Message;

use super::super::transaction_of;
use super::super::wills::digest;
use crate::MqttService;
use crate::rows::{client_key, split_key};
use heronry_broker_engine::devices::Contact;
use heronry_broker_engine::engine::{Io, Loss, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::link::mqtt::fleet::{Arrival, Listens, Lost, News, Report};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_broker_engine::topic_index::Index;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// The members of this shard's fleets.
#[derive(Debug, Default)]
pub(in super::super) struct Directory {
    /// By account and full JID.
    members: BTreeMap<Box<str>, BTreeMap<Box<str>, Member>>,
    /// How many wills of a digest are in their grace period in a host.
    in_grace: BTreeMap<(u64, ShardId), usize>,
    /// Their subscriptions below `$xmpp/`, and those of a thing, by qualified filter and client.
    pub(super) listeners: Index<Options>,
}

#[derive(Clone, Copy, Debug)]
struct Member {
    is_connected: bool,
    /// The digest of its will, while that is in its grace period.
    in_grace: Option<u64>,
}

impl Directory {
    /// The members at a bare or full address, each with whether it is connected.
    pub(in super::super) fn at<'s>(&'s self, address: &str) -> impl Iterator<Item = (&'s str, bool)> + use<'s> {
        let members = self.members.get(account_of(address));
        let one = members.and_then(|members| members.get_key_value(address));
        let all = members.filter(|_| account_of(address) == address).into_iter().flatten();
        one.into_iter()
            .chain(all)
            .map(|(name, member)| (&**name, member.is_connected))
    }

    pub(in super::super) fn contains(&self, name: &str) -> bool {
        self.at(name).next().is_some()
    }

    pub(in super::super) fn count_of(&self, account: &str) -> usize {
        self.members.get(account).map_or(0, BTreeMap::len)
    }

    /// The accounts with a connected member.
    pub(in super::super) fn connected_accounts(&self) -> impl Iterator<Item = &str> {
        let connected = self
            .members
            .iter()
            .filter(|(_, of)| of.values().any(|member| member.is_connected));
        connected.map(|(account, _)| &**account)
    }

    /// Whether a member of the account may have subscribed to messages.
    pub(in super::super) fn may_listen(&self, account: &str) -> bool {
        !self.listeners.is_empty() && self.members.contains_key(account)
    }

    /// Whether a connected member of the account has subscribed to a topic.
    pub(in super::super) fn listens(&self, account: &str, topic: &str) -> bool {
        self.may_listen(account) && {
            let mut members = self.listeners.matching_by_owner(&[account, "/", topic].concat(), "");
            members.any(|(name, ..)| self.at(name).any(|(_, is_connected)| is_connected))
        }
    }

    /// The hosts in which a will with this digest is in its grace period.
    pub(super) fn hosts_in_grace(&self, digest: u64) -> Vec<ShardId> {
        let hosts = self.in_grace.range((digest, ShardId(0))..=(digest, ShardId(u16::MAX)));
        hosts.map(|((_, host), _)| *host).collect()
    }

    /// Adds, changes or removes a member of that host. Returns whether it was connected.
    fn set(&mut self, name: &str, host: ShardId, report: &Report) -> bool {
        let members = self.members.entry(account_of(name).into()).or_default();
        let member = report.is_connected.map(|is_connected| Member {
            is_connected,
            in_grace: report.will.filter(|_| !is_connected).map(|will| will.digest),
        });
        let former = match member {
            Some(member) => members.insert(name.into(), member),
            None => members.remove(name),
        };
        if members.is_empty() {
            self.members.remove(account_of(name));
        }
        if let Some(digest) = member.and_then(|member| member.in_grace) {
            *self.in_grace.entry((digest, host)).or_default() += 1;
        }
        if let Some(digest) = former.and_then(|member| member.in_grace)
            && let Some(count @ 2..) = self.in_grace.remove(&(digest, host))
        {
            self.in_grace.insert((digest, host), count - 1);
        }
        former.is_some_and(|member| member.is_connected)
    }

    fn listen(&mut self, name: &str, filter: &str, options: Option<Options>) {
        self.listeners
            .set(&format!("{}/{filter}\0{name}", account_of(name)), options);
    }
}

impl MqttService<'_> {
    /// Takes a row of the directory in a new term. `None`: it is damaged.
    pub(crate) fn load_member(&mut self, key: &Key, value: &Value) -> Option<()> {
        let (sessions, (name, filter)) = (&mut self.mqtt.sessions, split_key(key)?);
        if filter.is_empty() {
            let (report, host) = (Report::decode(&value[..]).ok()?, self.engine.config().shard_of(name));
            sessions.fleets.directory.set(name, host, &report);
            if let Some(will) = report.will {
                sessions.wills.arrive(will.digest, will.at);
            }
        } else {
            let (filter, options) = (std::str::from_utf8(filter).ok()?, Options::decode(&value[..]).ok()?);
            sessions.fleets.directory.listen(name, filter, Some(options));
        }
        Some(())
    }

    /// Whether the account's shard knows the client's session to be in its host.
    pub(crate) fn is_member(&self, name: &str) -> bool {
        self.mqtt.sessions.fleets.directory.contains(name)
    }

    /// Reports a session with this row to the shard of its account. There, only the will of a new connection matters.
    pub(crate) fn report_member(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        row: &SessionRow,
        io: &mut Io<'_>,
    ) {
        if !self.mqtt.sessions.fleets.contains(account_of(name)) && self.home_of(name).is_none() {
            return;
        }
        let client = self.mqtt.sessions.wake(self.engine, name, io);
        let is_connected = client.map(|client| client.has_connection());
        let grace = if row.left_at == 0 {
            self.will_grace()
        } else {
            row.will_grace
        };
        let will = row.will.as_ref().filter(|_| grace > 0).map(|will| Arrival {
            digest: digest(name, will),
            at: row.connection,
        });
        let has_contact = is_connected.is_some() && self.engine.feature_level() >= levels::CONDITIONS;
        let contact = has_contact.then(|| Box::new(Contact::of_mqtt(row)));
        let report = Report {
            is_connected,
            will,
            contact,
        };
        match self.home_of(name) {
            Some(home) => self.send_news(transaction, home, name, News::Member(report), io),
            None if row.left_at == 0 => self.compare_will(transaction, name, &report, io),
            None => {}
        }
    }

    pub(super) fn member_reported(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        report: &Report,
        io: &mut Io<'_>,
    ) {
        // A backup reads shards at different times, so it may have a session from before and after its move.
        if report.is_connected.is_some()
            && self.has_session(name, io)
            && let Ok(client) = Jid::parse(name)
        {
            self.remove_clients(&client, io);
        }
        if report.is_connected == Some(true)
            && let Ok(account) = BareJid::parse(account_of(name))
            && self.engine.account_exists(&account, io)
        {
            let mut contact = *report.contact.clone().unwrap_or_default();
            contact.since = self.engine.stamp(io).0;
            self.note_login(transaction, (&account, name), contact, io);
        }
        self.set_member(transaction, name, report, io);
        self.compare_will(transaction, name, report, io);
    }

    /// Adds, changes or removes a member, and announces its presence if that changes.
    pub(super) fn set_member(&mut self, transaction: &mut Transaction, name: &str, report: &Report, io: &mut Io<'_>) {
        let key = client_key(self.engine, Table::MqttMember, name, &[]);
        if report.is_connected.is_some() {
            transaction.put(key, report);
        } else {
            transaction.delete(key);
            self.engine.forget_losses(transaction, name, io);
        }
        let host = self.engine.config().shard_of(name);
        let was_connected = self.mqtt.sessions.fleets.directory.set(name, host, report);
        if was_connected != (report.is_connected == Some(true)) {
            if was_connected {
                self.engine.note_last_contact(transaction, account_of(name), io);
            }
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
