//! The life of a session (§4.1): connect, disconnect and expiry.

use std::collections::BTreeSet;

use super::commands::report_unrestored;
use super::resources::is_client_barred;
use super::{FrameRef, State, notice_to, relayed, transaction_of};
use crate::rows::{client_key, end_of, sequenced_key, session_key};
use crate::{MqttService, Task};
use heronry_broker_engine::devices;
use heronry_broker_engine::devices::events::Arrival;
use heronry_broker_engine::engine::account::anonymous::is_admitted;
use heronry_broker_engine::engine::connections::Device;
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::sweeps::Lost;
use heronry_broker_engine::engine::{Effect, Event, Io, Output, RefusalReason, Transaction};
use heronry_broker_engine::identity::{Identity, SessionIdentity};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::link::mqtt::{Connect, Connected, Disconnect, Notice};
use heronry_broker_engine::link::{Conn, EdgeId};
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_mqtt::Reason;
use heronry_rows::Write;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::sasl::is_anonymous;

/// Rows of a session that are deleted one by one; more are deleted as a range.
const FEW_ROWS: usize = 16;

/// How a connection ends.
#[derive(Clone, Copy)]
pub(super) struct Ending {
    /// The options of the client's DISCONNECT.
    pub(super) wish: Disconnect,
    /// The reason code for the client.
    pub(super) reason: Reason,
    /// A name for metrics.
    pub(super) why: &'static str,
}

impl Ending {
    pub(super) fn forced(reason: Reason, why: &'static str) -> Self {
        let wish = Disconnect::default();
        Self { wish, reason, why }
    }

    /// The same, with the grace period for its will if the cause is an outage of the broker.
    pub(super) fn in_outage(mut self, is_outage: bool) -> Self {
        self.wish.is_outage = is_outage;
        self
    }
}

impl MqttService<'_> {
    /// CONNECT (§3.1.4).
    pub(super) fn connect_client(&mut self, edge: EdgeId, conn: Conn, name: &str, connect: Connect, io: &mut Io<'_>) {
        let mut transaction = transaction_of(name);
        let is_repeat = self.client_is(name, io, |client| client.is_at(edge, conn));
        // A former leader may have begun and ended this connection already.
        if !is_repeat && (connect.has_ended || self.yield_connect((edge, conn), name, &connect, io)) {
            return;
        }
        let (mut known, mut is_restored) = (None, false);
        let row = match is_repeat {
            true => self
                .engine
                .row_or_log(&session_key(self.engine, name), io)
                .ok_or(Reason::SERVER_UNAVAILABLE),
            false => match self.admit_client(name, &connect, io) {
                Ok((account, identity)) => {
                    let former = self.close_former(name, &connect, io);
                    if former.is_none() && self.client_is(name, io, super::Client::has_remains) {
                        // Its edge asks again, if the client still waits.
                        let mut transaction = Transaction::of_shard();
                        transaction.cause(notice_to(edge, conn, Notice::InUse(())));
                        return self.engine.finish(transaction, io);
                    }
                    if let Some(host) = self.referred_to(name, io) {
                        return self.refer((edge, conn), name, (connect.version, identity), host, io);
                    }
                    let mut row = self.open_session(edge, conn, former.as_ref(), connect, io);
                    is_restored = former.is_some_and(|former| former.is_restored);
                    if is_restored {
                        // It may wait for the PUBREL of a delivery that came after the backup, and would take a new message
                        // with that identifier for a repeat (§4.3.3), unless CONNACK makes it forget (§3.2.2.1.1).
                        row.was_present = self
                            .subscriptions_of_client(name, "", io)
                            .iter()
                            .all(|(_, it)| it.options.qos < 2);
                        row.is_restored = !row.was_present;
                    }
                    transaction.put(session_key(self.engine, name), &row);
                    if self.home_of(name).is_none() && !is_anonymous(&account) {
                        let login = devices::Contact::of_mqtt(&row);
                        self.note_login(&mut transaction, (&account, name), login, io);
                    }
                    known = Some(match self.home_of(name) {
                        Some(_) => self.mqtt.sessions.fleets.identity(account.as_str()),
                        None => SessionIdentity::of(identity),
                    });
                    Ok(row)
                }
                Err(reason) => Err(reason),
            },
        };
        let row: SessionRow = match row {
            Ok(row) => row,
            Err(reason) => {
                transaction.cause(notice_to(edge, conn, Notice::Closed(reason.0.into())));
                return self.engine.finish(transaction, io);
            }
        };
        let client = self.mqtt.sessions.update(name, &row, State::Connecting);
        client.rewind(row.sent);
        client.may_miss_restore = row.is_restored;
        if let Some(account) = known {
            client.identity = account.with(row.grant.as_deref());
        }
        let connected = Connected {
            session_present: row.was_present,
            session_expiry: row.expiry,
            window: row.window,
            is_trusted_bridge: row.expiry > 0 && client.is_trusted_bridge(self.engine, name),
        };
        transaction.cause(Task::Connected(client.frame_ref(name, 0), connected));
        let identity = client.identity.clone();
        if let Some(digest) = self.note_arrival(name, &row) {
            self.recall_wills(digest, io);
        }
        self.note_queue(&mut transaction, name, io);
        self.await_will(name, io);
        self.update_shared_routes(name, true, io);
        self.announce_client(&mut transaction, name, None, io);
        self.report_member(&mut transaction, name, &row, io);
        self.watch_counters_again(name, io);
        if is_restored {
            report_unrestored(self.engine, &mut transaction, name, io);
        }
        let arrival = if row.was_present {
            self.thing_returns(&mut transaction, name, io);
            self.mqtt
                .sessions
                .await_commands(self.engine, &mut transaction, (name, "#"), io);
            Arrival::Resumed
        } else {
            Arrival::Login
        };
        self.engine
            .device_connected(&mut transaction, &device(name, &identity), arrival, io);
        self.engine.finish(transaction, io);
    }

    /// The account of a client that may connect, and its identity if this is its shard.
    fn admit_client(
        &self,
        name: &str,
        connect: &Connect,
        io: &mut Io<'_>,
    ) -> Result<(BareJid, Option<Identity>), Reason> {
        if self.engine.feature_level() < heronry_broker_engine::levels::MQTT
            || self.engine.is_closed_to(name)
            || self.engine.is_closing(account_of(name))
        {
            return Err(Reason::SERVER_UNAVAILABLE);
        }
        let account = FullJid::parse(name)
            .map_err(|_| Reason::CLIENT_IDENTIFIER_NOT_VALID)?
            .bare();
        let (is_valid, identity) = if self.home_of(name).is_some() {
            (self.hosts(account.as_str(), connect.version), None)
        } else if is_admitted(&account, connect.version) {
            (true, None)
        } else {
            let row = self.engine.account(&account, io);
            let row = row.map_err(|_| Reason::SERVER_UNAVAILABLE)?;
            row.map_or((false, None), |row| (row.version == connect.version, row.identity))
        };
        if !is_valid {
            return Err(Reason::NOT_AUTHORIZED);
        }
        if is_client_barred(self.engine.config(), name) {
            return Err(Reason::BANNED);
        }
        self.admit_will(name, connect, identity.as_ref(), io)?;
        if !self.has_session(name, io)
            && self.engine.mqtt_index(io.rows).count_of(account.as_str())
                >= self.engine.config().limits.mqtt.sessions_per_account_max
            && !self.is_member(name, io)
        {
            io.count_refusal(RefusalReason::SessionsPerAccount);
            return Err(Reason::QUOTA_EXCEEDED);
        }
        // A take-over needs no place, and the host of a session takes it.
        if !self.client_is(name, io, super::Client::has_connection)
            && self.referred_to(name, io).is_none()
            && let Err(quota) = self.engine.meter().take_connection(self.engine.config(), name)
        {
            io.count_refusal(quota.refusal());
            return Err(quota.reason());
        }
        Ok((account, identity))
    }

    /// Ends the former connection, and the former session unless it continues. Returns its row if it does.
    /// A large session may [remain](super::Client::has_remains) without continuing.
    fn close_former(&mut self, name: &str, connect: &Connect, io: &mut Io<'_>) -> Option<SessionRow> {
        let is_silent = self.client_is(name, io, |client| client.is_silent);
        let mut ending = Ending::forced(Reason::SESSION_TAKEN_OVER, "replaced");
        let goes_on = !connect.clean_start && self.client_is(name, io, |client| client.is_persistent);
        ending.wish.discard_will = goes_on && !self.engine.config().will_on_takeover;
        self.disconnect_client(name, ending.in_outage(is_silent), io);
        let (mut former, now) = (self.take_disconnected(name, io), self.engine.stamp(io).0);
        if let Some(row) = former.as_mut().filter(|row| row.is_in_grace(now)) {
            row.will = None;
        }
        if let Some(row) = former.take_if(|row| connect.clean_start || row.deadline() <= now) {
            let expiry = if connect.clean_start { 0 } else { row.expiry };
            if !self.settle_session(name, SessionRow { expiry, ..row }, io) {
                former = self.take_disconnected(name, io);
            }
        }
        former
    }

    /// The row for a new connection.
    fn open_session(
        &mut self,
        edge: EdgeId,
        conn: Conn,
        former: Option<&SessionRow>,
        connect: Connect,
        io: &mut Io<'_>,
    ) -> SessionRow {
        self.engine.advance_clock(connect.not_before);
        let connection = self.engine.stamp(io).0;
        let limits = &self.engine.config().limits.mqtt;
        let in_flight_max = u32::from(limits.in_flight_max.max(1));
        SessionRow {
            edge_node: edge.node.0,
            edge_start: edge.start,
            conn: conn.0,
            connection,
            left_at: 0,
            expiry: connect.session_expiry.min(limits.session_expiry_max),
            window: match connect.receive_maximum {
                0 => in_flight_max,
                asked => asked.min(in_flight_max),
            },
            will: connect.will,
            will_delay: connect.will_delay,
            sent: former.map_or(0, |row| row.sent),
            left_in: former.map_or(0, |row| row.left_in),
            was_present: former.is_some(),
            will_grace: 0,
            asked_at: io.now.0.saturating_sub(connect.age),
            grant: connect.grant,
            remote: connect
                .remote
                .filter(|_| self.engine.feature_level() >= heronry_broker_engine::levels::CONDITIONS),
            began: match former {
                Some(row) => row.began,
                None if connect.session_expiry > 0
                    && self.engine.feature_level() >= heronry_broker_engine::levels::STREAMS =>
                {
                    connection
                }
                None => 0,
            },
            receive_maximum: connect.receive_maximum,
            ..SessionRow::default()
        }
    }

    /// The row of a session without a connection.
    fn take_disconnected(&mut self, name: &str, io: &Io<'_>) -> Option<SessionRow> {
        if !self.client_is(name, io, |client| !client.has_connection()) {
            return None;
        }
        let mut row: SessionRow = self.engine.row_or_log(&session_key(self.engine, name), io)?;

        self.take_up_grace(&mut row);
        Some(row)
    }

    pub(crate) fn client_connected(&mut self, frame_ref: &FrameRef, connected: Connected, io: &mut Io<'_>) {
        if let Some(client) = self.mqtt.sessions.holder_if_awake(frame_ref)
            && client.state == State::Connecting
        {
            if connected.is_trusted_bridge {
                let Some(crossed) = relayed::last_crossed(self.engine, &frame_ref.client, io) else {
                    let ending = Ending::forced(Reason::SERVER_UNAVAILABLE, "lost").in_outage(true);
                    return self.disconnect_client(&frame_ref.client, ending, io);
                };
                for crossed in crossed {
                    self.engine.defer(client.notice(Notice::Crossed(crossed)));
                }
            }
            client.state = State::Connected;
            self.engine.defer(client.notice(Notice::Connected(connected)));
            self.send_queue(&frame_ref.client, io);
            self.restart_retrieval(&frame_ref.client, io);
            self.join_queues(&frame_ref.client, io);
            self.mqtt.sessions.offer_commands(self.engine, &frame_ref.client, io);
        }
    }

    /// Ends a client's connection, if it has one.
    pub(super) fn disconnect_client(&mut self, name: &str, ending: Ending, io: &mut Io<'_>) {
        self.keep_in_rows([name], io);
        let now = self.engine.stamp(io).0;
        self.mqtt.sessions.wake(self.engine, name, io);
        let client = self.mqtt.sessions.clients.if_awake_mut(name);
        let Some(client) = client.filter(|client| client.has_connection()) else {
            return;
        };
        let wish = self.mqtt.sequencer.close(name).unwrap_or(ending.wish);
        let sent = if client.state == State::Inherited {
            now
        } else {
            client.sent()
        };
        client.state = State::Disconnected;
        let (identity, is_restored) = (client.identity.clone(), std::mem::take(&mut client.may_miss_restore));
        let socket = (client.edge, client.conn);
        self.mqtt.sessions.inherited.forget(client.edge, client.conn);
        let mut transaction = transaction_of(name);
        self.engine.note_confirmed(&mut transaction);
        transaction.cause(client.notice(Notice::Closed(ending.reason.0.into())));
        let mut row: SessionRow = self
            .engine
            .row_or_log(&session_key(self.engine, name), io)
            .unwrap_or_default();
        // Both are set only for a connection that a standby has taken over from its original.
        let is_restored = is_restored || (row.is_restored && row.was_present);
        (row.left_at, row.sent, row.is_restored) = (now, sent, is_restored);
        row.left_in = self.engine.term().ordinal();
        row.will.take_if(|_| wish.discard_will || ending.wish.discard_will);
        if ending.reason != Reason::SUCCESS && row.will.is_some() {
            self.note_closing(&mut transaction, socket);
        }
        if wish.is_outage && row.will.is_some() {
            row.will_grace = self.will_grace();
        }
        if let Some(expiry) = wish.session_expiry.filter(|_| row.expiry > 0) {
            row.expiry = expiry.min(self.engine.config().limits.mqtt.session_expiry_max);
        }
        self.leave_queues(&mut transaction, name, ending.why == "lost" && !wish.is_outage);
        let is_over = row.expiry == 0 && self.empty_session(name, io);
        if row.expiry > 0 {
            self.update_shared_routes(name, false, io);
        }
        io.out.push(Output::Count(Event::SessionEnded(ending.why)));
        io.report_end(name, ending.why);
        self.announce_client(&mut transaction, name, Some(row.connection), io);
        if self.home_of(name).is_none() {
            self.engine.note_last_contact(&mut transaction, account_of(name), io);
        }
        self.end_check(name, false);
        self.settle_in(&mut transaction, name, (row, is_over), io);
        let cause = devices::Cause::of_number(wish.cause);
        let cause = cause.unwrap_or_else(|| devices::Cause::of_any_session_end(ending.why));
        self.engine
            .device_disconnected(&mut transaction, &device(name, &identity), cause, io);
        self.engine.finish(transaction, io);
    }

    /// Settles a session without a connection: publishes its will if that is due, and keeps the session until its next
    /// deadline unless it `is_over`: expired and [emptied](Self::empty_session).
    fn settle_in(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        (mut row, is_over): (SessionRow, bool),
        io: &mut Io<'_>,
    ) {
        let now = self.engine.stamp(io).0;
        row.is_ending = !is_over && row.expires_at() <= now;
        row.hands_on = row.is_ending && self.client_is(name, io, |client| client.shares);
        if is_over {
            self.abandon_queue(transaction, name, row.expiry, io);
            self.mqtt.sessions.abandon_commands(self.engine, transaction, name, io);
        }
        if row.will_at() <= now {
            self.publish_will(transaction, name, &mut row, io);
        } else {
            self.postpone_will(name, &mut row, io);
        }
        let identity = self
            .mqtt
            .sessions
            .wake(self.engine, name, io)
            .map(|client| client.identity.clone());
        if is_over && let Some(client) = self.mqtt.sessions.clients.remove(name) {
            row.expiry = 0;
            self.note_left(name, io);
            self.forget_queue(transaction, name, io);
            transaction.delete(session_key(self.engine, name));
            if client.has_sequenced && self.engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER {
                let keys = [false, true].map(|of_refusals| sequenced_key(self.engine, name, of_refusals));
                transaction.writes.extend(keys.map(Write::Delete));
            }
            let tables = [
                client.queue.map(|_| Table::MqttQueue),
                client.has_received.then_some(Table::MqttReceived),
            ];
            for prefix in tables
                .into_iter()
                .flatten()
                .map(|table| client_key(self.engine, table, name, &[]))
            {
                match self.engine.scan_or_log(&prefix, &prefix, FEW_ROWS, io) {
                    rows if rows.len() < FEW_ROWS => rows.into_iter().for_each(|(key, _)| transaction.delete(key)),
                    _ => transaction
                        .writes
                        .push(Write::DeleteRange(prefix.clone(), end_of(&prefix))),
                }
            }
        }
        if !is_over || row.will.is_some() {
            transaction.put(session_key(self.engine, name), &row);
            self.mqtt.sessions.update(name, &row, State::Disconnected).identity = identity.unwrap_or_default();
        }
        self.report_member(transaction, name, &row, io);
    }

    /// As [`Self::settle_in`], in a transaction of its own. Returns whether it has expired and needs further slices.
    fn settle_session(&mut self, name: &str, row: SessionRow, io: &mut Io<'_>) -> bool {
        let has_expired = row.expires_at() <= self.engine.stamp(io).0;
        let is_over = has_expired && self.empty_session(name, io);
        let mut transaction = transaction_of(name);
        self.settle_in(&mut transaction, name, (row, is_over), io);
        self.engine.finish(transaction, io);
        has_expired && !is_over
    }

    pub(crate) fn expire_clients(&mut self, io: &mut Io<'_>) {
        self.expire_checks(io);
        self.inherit_wanted(io);
        self.tick_wills(io);
        self.tick_closing(io);
        self.tick_fleets(io);
        let is_over = |by: &mut std::time::Duration| *by <= io.elapsed && !self.engine.has_long_waits();
        if self.mqtt.sessions.resume_by.take_if(is_over).is_some() {
            self.engine
                .begin_sweep(Lost::InheritedExcept(BTreeSet::new()), BTreeSet::new());
        }
    }

    /// See [`Clients::expire_one`](heronry_broker_engine::engine::hooks::Clients::expire_one).
    pub(super) fn settle_first_deadline(&mut self, io: &mut Io<'_>) -> bool {
        let Some((name, due)) = self.engine.due_mqtt_session(io) else {
            return false;
        };
        let row = self.engine.mqtt_index(io.rows).session(&name);
        if row.is_none_or(|row| row.left_at == 0 || row.deadline() != due.at) {
            // The copy of a drill has the entries of its original, and rows without wills.
            let mut transaction = Transaction::of_shard();
            transaction.delete(due.key);
            self.engine.finish(transaction, io);
        }
        self.settle_again(&name, io);
        true
    }

    /// Settles a session anew, unless it has a connection.
    pub(crate) fn settle_again(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(row) = self.take_disconnected(name, io) {
            self.settle_session(name, row, io);
        }
    }

    /// Takes the DISCONNECT of a connection that the shard has ended before: a will that still waits is discarded.
    pub(super) fn discard_will_of(&mut self, connection: (EdgeId, Conn), name: &str, io: &mut Io<'_>) {
        if self.client_is(name, io, |it| (it.edge, it.conn) == connection)
            && let Some(row) = self.take_disconnected(name, io)
        {
            self.settle_session(name, SessionRow { will: None, ..row }, io);
        }
    }

    /// A term begins: connections have `asking_timeout` to resume, unless idle ones stay silent.
    pub(crate) fn attach_mqtt_clients(&mut self, io: &mut Io<'_>) {
        self.mqtt.sessions.first_stamp = Some(self.engine.stamp(io).0);
        self.begin_term_of_wills(io);
        let resume_by = io.elapsed + self.engine.config().limits.asking_timeout;
        self.mqtt.sessions.resume_by = (!self.engine.are_clients_lazy()).then_some(resume_by);
        self.resume_revocations();
        self.begin_pass(io);
    }

    /// The clients at a bare or full JID that have an entry of this kind in the index.
    fn clients_at(&self, kind: Kind, jid: &Jid, io: &Io<'_>) -> Vec<String> {
        self.engine.mqtt_index(io.rows).names(kind, jid.as_str(), "").collect()
    }

    /// Ends the connections at an address, each in a batch of its own; their sessions stay.
    pub(crate) fn disconnect_clients(&mut self, jid: &Jid, why: &'static str, io: &mut Io<'_>) {
        for name in self.clients_at(Kind::Connected, jid, io) {
            self.disconnect_client(&name, Ending::forced(Reason::ADMINISTRATIVE_ACTION, why), io);
        }
    }

    /// Ends the sessions at an address with their connections, subscriptions and queues. Returns whether there was any.
    pub(crate) fn end_clients(&mut self, jid: &Jid, why: &'static str, io: &mut Io<'_>) -> bool {
        let names = self.clients_at(Kind::Session, jid, io);
        let is_any = !names.is_empty();
        self.disconnect_clients(jid, why, io);
        for name in names {
            if let Some(mut row) = self.take_disconnected(&name, io) {
                (row.expiry, row.will_grace) = (0, 0);
                self.settle_session(&name, row, io);
            }
        }
        self.end_members(jid, Cause::Ended(why), io) || is_any
    }

    /// Ends an account's connections before a transaction is answered.
    pub(crate) fn expel_clients(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        why: &'static str,
        io: &mut Io<'_>,
    ) {
        let is_durable = |effect: &Effect| matches!(effect, Effect::Durable { .. });
        if self.engine.mqtt_index(io.rows).count_of(account.as_str()) > 0 && transaction.effects.iter().any(is_durable)
        {
            // Durable effects are committed in the order of their numbers, so no other batch may come before this one.
            transaction.cause(Task::Expel(account.clone(), why));
        } else {
            self.disconnect_clients(&account.into(), why, io);
        }
        self.revoke_fleet(transaction, account, why, io);
    }

    /// Ends the sessions at an address whose account is removed, each in batches of its own. Their wills are not
    /// published.
    pub(crate) fn remove_clients(&mut self, jid: &Jid, io: &mut Io<'_>) {
        for name in self.clients_at(Kind::Session, jid, io) {
            while self.remove_slice(&name, io) {}
        }
        self.end_members(jid, Cause::Removed, io);
    }

    /// Takes one step towards the removal of a session, and returns whether it needs more.
    pub(super) fn remove_slice(&mut self, name: &str, io: &mut Io<'_>) -> bool {
        let mut ending = Ending::forced(Reason::NOT_AUTHORIZED, "account-removed");
        (ending.wish.discard_will, ending.wish.session_expiry) = (true, Some(0));
        self.disconnect_client(name, ending, io);
        self.take_disconnected(name, io).is_some_and(|mut row| {
            (row.expiry, row.will) = (0, None);
            self.settle_session(name, row, io)
        })
    }
}

fn device<'a>(jid: &'a str, identity: &'a SessionIdentity) -> Device<'a> {
    let is_mqtt = true;
    Device { jid, is_mqtt, identity }
}
