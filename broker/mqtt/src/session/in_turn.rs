//! Ends of many clients: each is a step of its own, queued among the shard's [endings](heronry_broker_engine::engine::endings).

use std::ops::Bound;
use std::sync::Arc;

use super::lifecycle::Ending as How;
use super::subscribing::ENDED_MAX;
use super::{Client, State};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::endings::{Ending, Subject};
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::sweeps::Sweep;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;

/// Clients of one account that a request ends in its own step.
const AT_ONCE_MAX: usize = 16;

impl MqttService<'_> {
    /// See [`Clients::sweep`](heronry_broker_engine::engine::hooks::Clients::sweep).
    pub(super) fn lose_clients(&mut self, sweep: &Sweep, from: &str, limit: usize) -> Option<String> {
        let mut clients = self.mqtt.sessions.clients.awake_from(Bound::Included(from));
        let is_lost = |it: &Client| it.has_connection() && sweep.ends(it.edge, it.conn, it.state == State::Inherited);
        let lost = clients.by_ref().take(limit).filter(|(_, client)| is_lost(client));
        self.engine
            .queue_endings(lost.map(|(name, client)| ending(name, Cause::Lost(client.connection))));
        clients.next().map(|(name, _)| name.to_string())
    }

    /// Whether a request would end more of an account's clients than one step may, or remove a large session.
    pub(crate) fn has_many_clients(&self, account: &str, cause: Cause) -> bool {
        let is_large = |client: &Client| client.subscriptions > ENDED_MAX || (client.shares && client.queue.is_some());
        self.clients_to_end(account, cause).nth(AT_ONCE_MAX).is_some()
            || (matches!(cause, Cause::Removed)
                && self.mqtt.sessions.clients.awake_of(account).any(|(_, it)| is_large(it)))
    }

    /// Queues the ends of these accounts' clients, and after them the request that would have ended them all at once.
    pub(crate) fn end_clients_before(&mut self, request: Ending, accounts: &[&str], cause: Cause) {
        let clients = accounts.iter().flat_map(|account| self.clients_to_end(account, cause));
        let mut endings: Vec<_> = clients.map(|name| ending(name, cause)).collect();
        let admit = |account: &&str| (Subject::Account((*account).into()), Ending::Admit);
        endings.extend(accounts.iter().map(admit));
        if let Some((_, last)) = endings.last_mut() {
            *last = request;
        }
        self.engine.queue_endings(endings);
    }

    fn clients_to_end<'s>(&'s self, account: &str, cause: Cause) -> impl Iterator<Item = &'s str> + use<'s> {
        let clients = self.mqtt.sessions.clients.awake_of(account);
        let ends_sessions = matches!(cause, Cause::Ended(_) | Cause::Removed);
        let ended = clients.filter(move |(_, client)| client.has_connection() || ends_sessions);
        // Hosts close the connections of members by themselves.
        let members = self.mqtt.sessions.fleets.directory.at(account);
        let members = members.take_while(move |_| ends_sessions).map(|(name, _)| name);
        ended.map(|(name, _)| name).chain(members)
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

fn ending(client: &str, cause: Cause) -> (Subject, Ending) {
    let name = Arc::<str>::from(client);
    let subject = Subject::Client(Arc::clone(&name));
    (
        subject,
        Ending::Service(ServiceTask::of::<MqttService>(Task::End(name, cause))),
    )
}
