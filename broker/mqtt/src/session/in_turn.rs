//! Ends of many clients: each is a step of its own, queued among the shard's [endings](heronry_broker_engine::engine::endings).

use super::lifecycle::Ending as How;
use super::subscribing::ENDED_MAX;
use super::wills::ending_of;
use super::{Client, State};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::endings::{Ending, Subject};
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::sweeps::Sweep;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;

/// Clients of one account that a request ends in its own step.
const AT_ONCE_MAX: usize = 16;

/// Clients of one account whose ends are queued in one step.
const QUEUED_AT_ONCE: usize = 128;

/// The rest of the clients that a request ends: an account's own sessions, and then its members.
#[derive(Debug)]
pub struct ToEnd {
    account: Box<str>,
    cause: Cause,
    /// Whether it is at the members, and the name at which it goes on.
    from: (bool, String),
}

impl ToEnd {
    fn new(account: &str, cause: Cause) -> Self {
        let (account, from) = (account.into(), Default::default());
        Self { account, cause, from }
    }

    fn into_ending(self) -> (Subject, Ending) {
        let subject = Subject::Account((*self.account).into());
        (
            subject,
            Ending::Service(ServiceTask::of::<MqttService>(Task::EndNext(self))),
        )
    }
}

impl MqttService<'_> {
    /// See [`Clients::sweep`](heronry_broker_engine::engine::hooks::Clients::sweep). It wakes no client.
    pub(super) fn lose_clients(&mut self, sweep: &Sweep, from: &str, limit: usize, io: &Io<'_>) -> Option<String> {
        let sessions = &self.mqtt.sessions;
        let mut connections = Vec::from_iter(self.engine.mqtt_index(io.rows).connections("", from).take(limit + 1));
        let next = (connections.len() > limit).then(|| connections.pop()).flatten();
        let lost = connections.iter().filter(|(name, row)| {
            let (awake, (edge, conn)) = (sessions.clients.if_awake(name), row.socket());
            let state = awake.map_or_else(
                || sessions.state_on_waking(row.connection, edge, false),
                |client| client.state,
            );
            sweep.ends(edge, conn, state == State::Inherited)
        });
        self.engine
            .queue_endings(lost.map(|(name, row)| ending(name, Cause::Lost(row.connection))));
        next.map(|(name, _)| name)
    }

    /// Whether a request would end more of an account's clients than one step may, or remove a large session.
    pub(crate) fn has_many_clients(&self, account: &str, cause: Cause, io: &Io<'_>) -> bool {
        let is_large = |client: &Client| client.subscriptions > ENDED_MAX || (client.shares && client.queue.is_some());
        let clients = self.clients_to_end(&ToEnd::new(account, cause), AT_ONCE_MAX + 1, io);
        clients.len() > AT_ONCE_MAX
            || (matches!(cause, Cause::Removed) && clients.iter().any(|(_, name)| self.client_is(name, io, is_large)))
    }

    /// Has these accounts' clients ended, and after them the request carried out that would have ended them all at once.
    pub(crate) fn end_clients_before(&mut self, request: Ending, accounts: &[&str], cause: Cause) {
        let mut endings = Vec::from_iter(accounts.iter().map(|account| ToEnd::new(account, cause).into_ending()));
        let admit = |account: &&str| (Subject::Account((*account).into()), Ending::Admit);
        endings.extend(accounts.iter().map(admit));
        if let Some((_, last)) = endings.last_mut() {
            *last = request;
        }
        self.engine.queue_endings(endings);
    }

    /// Queues the ends of the next clients before all other endings, and behind them the search for further ones.
    pub(crate) fn end_next_clients(&mut self, rest: ToEnd, io: &Io<'_>) {
        let (mut clients, cause) = (self.clients_to_end(&rest, QUEUED_AT_ONCE + 1, io), rest.cause);
        if let Some(from) = (clients.len() > QUEUED_AT_ONCE).then(|| clients.pop()).flatten() {
            self.engine.continue_ending(ToEnd { from, ..rest }.into_ending());
        }
        for (_, name) in clients.iter().rev() {
            self.engine.continue_ending(ending(name, cause));
        }
    }

    /// The first of those clients, each with whether it is a member.
    fn clients_to_end(&self, rest: &ToEnd, max: usize, io: &Io<'_>) -> Vec<(bool, String)> {
        let ((is_at_members, from), mut clients) = (&rest.from, Vec::new());
        let ends_sessions = matches!(rest.cause, Cause::Ended(_) | Cause::Removed);
        if !is_at_members {
            let kind = if ends_sessions { Kind::Session } else { Kind::Connected };
            let names = self.engine.mqtt_index(io.rows).names(kind, &rest.account, from);
            clients.extend(names.take(max).map(|name| (false, name)));
        }
        // Hosts close the connections of members by themselves.
        if ends_sessions && clients.len() < max {
            let members = self.members_at(
                &rest.account,
                if *is_at_members { from } else { "" },
                max - clients.len(),
                io,
            );
            clients.extend(members.into_iter().map(|name| (true, name)));
        }
        clients
    }

    pub(crate) fn end_client(&mut self, name: &str, cause: Cause, io: &mut Io<'_>) {
        match cause {
            Cause::Lost(connection) => {
                if self.client_is(name, io, |client| client.connection == connection) {
                    self.disconnect_client(name, How::forced(Reason::SERVER_BUSY, "edge-lost").in_outage(true), io);
                }
            }
            Cause::Expelled(why) => self.disconnect_client(name, How::forced(Reason::ADMINISTRATIVE_ACTION, why), io),
            Cause::Ended(why) => {
                if let Ok(client) = Jid::parse(name) {
                    self.end_clients(&client, why, io);
                }
            }
            Cause::Removed => {
                if self.remove_slice(name, io) {
                    self.engine.continue_ending(ending(name, cause));
                } else if let Ok(client) = Jid::parse(name) {
                    self.remove_clients(&client, io);
                }
            }
        }
    }
}

/// The queued end of a client.
pub(super) fn ending(client: &str, cause: Cause) -> (Subject, Ending) {
    ending_of(client, |name| Task::End(name, cause))
}
