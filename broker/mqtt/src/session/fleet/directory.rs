//! The directory of a fleet: hosts report their sessions to the account's shard, which announces their presence, counts
//! them, and keeps their losses.

use super::super::transaction_of;

use crate::MqttService;
use crate::rows::{client_key, end_of, split_key};
use heronry_broker_engine::devices::Contact;
use heronry_broker_engine::engine::{Io, Loss, Transaction};
use heronry_broker_engine::levels;

use heronry_broker_engine::link::mqtt::fleet::{Arrival, Listens, Lost, News, Report};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::tables::mqtt::{SessionRow, will_digest as digest};
use heronry_broker_engine::tables::{Table, key};

use heronry_xmpp::jid::{self, BareJid, Jid};

impl MqttService<'_> {
    /// The last report of a member of a fleet whose account is in this shard.
    pub(super) fn member(&self, name: &str, io: &Io<'_>) -> Option<Report> {
        let is_home = self.home_of(name).is_none();
        is_home.then(|| {
            self.engine
                .row_or_log(&client_key(self.engine, Table::MqttMember, name, &[]), io)
        })?
    }

    /// Whether the account's shard knows the client's session to be in its host.
    pub(crate) fn is_member(&self, name: &str, io: &Io<'_>) -> bool {
        self.member(name, io).is_some()
    }

    /// Up to `max` members at a bare or full address, from a name on.
    pub(in super::super) fn members_at(&self, address: &str, from: &str, max: usize, io: &Io<'_>) -> Vec<String> {
        if account_of(address) != address || self.home_of(address).is_some() {
            return Vec::from_iter(self.is_member(address, io).then(|| address.to_owned()));
        }
        let key_of = |parts: &[&[u8]]| key(jid::slot(address), Table::MqttMember, parts);
        let (prefix, mut from, mut names) = (
            key_of(&[address.as_bytes(), b"/"]),
            key_of(&[from.as_bytes()]),
            Vec::new(),
        );
        while names.len() < max
            && let Some((key, _)) = self.engine.scan_or_log(&prefix, &from, 1, io).pop()
            && let Some((name, filter)) = split_key(&key)
        {
            names.extend(filter.is_empty().then(|| name.to_owned()));
            // The member's subscriptions follow its row.
            from = end_of(&key[..key.len() - filter.len()]);
        }
        names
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
        let was_connected = self
            .member(name, io)
            .is_some_and(|former| former.is_connected == Some(true));
        let key = client_key(self.engine, Table::MqttMember, name, &[]);
        if report.is_connected.is_some() {
            transaction.put(key, report);
        } else {
            transaction.delete(key);
            self.engine.forget_losses(transaction, name, io);
        }

        if was_connected != (report.is_connected == Some(true)) {
            if was_connected {
                self.engine.note_last_contact(transaction, account_of(name), io);
            }
            let ended = was_connected.then(|| self.engine.stamp(io).0);
            self.announce_client(transaction, name, ended, io);
        }
    }

    pub(super) fn member_listens(&self, transaction: &mut Transaction, name: &str, listens: &Listens) {
        let key = client_key(self.engine, Table::MqttMember, name, listens.filter.as_bytes());
        match listens.options {
            Some(options) => transaction.put(key, &options),
            None => transaction.delete(key),
        }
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
