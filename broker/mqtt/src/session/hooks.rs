//! Hooks through which the router reaches MQTT clients ([`Clients`]).

use super::Whom;
use super::lines::{Work, delivery_in};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::endings::Ending;
use heronry_broker_engine::engine::hooks::{AtOnce, Cause, Clients, TablesAhead};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::sweeps::Sweep;
use heronry_broker_engine::engine::{Findings, Inspect, Io, Loss, Migration, Transaction};
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::link::mqtt::Request;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Reply, account_of};
use heronry_broker_engine::link::streams::MemberMessage;
use heronry_broker_engine::link::{Conn, Durable, EdgeId, Forward, ShardId, ToPeer};
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, RowsError, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;

impl Clients for MqttService<'_> {
    fn load(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.load_mqtt(io)
    }

    fn tables_ahead(&self) -> TablesAhead {
        TablesAhead {
            own: match self.engine.is_migrated(Migration::Routes) {
                true => vec![Table::MqttCopiedRoute],
                false => vec![Table::MqttRoute, Table::MqttCopiedRoute],
            },
            of_slots: match self.engine.is_migrated(Migration::Sessions) {
                true if self.is_indexed() => Vec::new(),
                true => vec![Table::MqttSubscription],
                false => vec![
                    Table::MqttMember,
                    Table::MqttSession,
                    Table::MqttSubscription,
                    Table::MqttQueue,
                ],
            },
        }
    }

    fn load_row(&mut self, table: Table, row: (&Key, &Value), io: &Io<'_>) -> Result<Option<Key>, RowsError> {
        self.load_mqtt_row(table, row, io)
    }

    fn request(&mut self, edge: EdgeId, conn: Conn, request: Request, io: &mut Io<'_>) {
        self.client_requests(edge, conn, request, io);
    }

    fn peer_message(&mut self, from: ShardId, message: ToPeer, io: &mut Io<'_>) {
        let ToPeer::Mqtt(message) = message else { return };
        match message.body {
            Some(PeerBody::Publish(publish)) => self.topics().topic_takes(from, message.call, publish, io),
            Some(PeerBody::MayRead(read)) => self.topics().answer_may_read(from, message.call, &read, io),
            Some(PeerBody::Retained(read)) => self.topics().answer_retained(from, message.call, &read, io),
            Some(PeerBody::Reply(reply)) => self.call_answered(message.call, reply, io),
            Some(PeerBody::Deliver(deliver)) => self.volatile_delivery_arrives(deliver, io),
            Some(PeerBody::Flush(client)) => self.flush_asked(from, message.call, &client, io),
            Some(PeerBody::HandOn(given)) => {
                let mut transaction = Transaction::of_shard();
                self.topics().hand_on(&mut transaction, given, io);
                self.engine.finish(transaction, io);
            }
            Some(PeerBody::ReadTail(question)) => self.successor_reads_tail(from, question, io),
            Some(PeerBody::Tail(slice)) => self.tail_is_inherited(&slice, io),
            Some(PeerBody::Renew(renewal)) => self.topics().renew_leases(from, renewal, io),
            Some(PeerBody::Renewed(renewal)) => self.topics().leases_renewed(from, renewal),
            Some(PeerBody::Recall(recall)) => self.topics().lease_recalled(from, message.call, &recall),
            Some(PeerBody::Recalled(())) => self.engine.end_holds(from, message.call, io),
            Some(PeerBody::AskRoutes(question)) => self.topics().answer_routes(from, message.call, question, io),
            Some(PeerBody::Routes(routes)) => self.routes_arrive(from, message.call, &routes, io),
            Some(PeerBody::AwaitRecalls(())) => {
                let answer = PeerBody::Reply(Reply::default()).to(from, message.call);
                self.topics().answer_after_recalls(answer, io);
            }
            Some(PeerBody::Probe(probe)) => self.engine.defer(PeerBody::Echo(probe).to(from, 0)),
            Some(PeerBody::Echo(probe)) => self.pubsub.topics.credits.entry(from).or_default().echo(probe),
            None => {}
        }
    }

    fn peer_leads(&mut self, peer: ShardId) {
        self.topics().give_up_leases(peer);
        self.topics().repeat_recalls(peer);
        self.repeat_mqtt_calls(peer);
    }

    fn repeat_slice(&mut self, io: &mut Io<'_>) {
        self.repeat_slice_of_calls(io);
        self.continue_pass(io);
    }

    fn member_is_told(&mut self, client: &str, message: MemberMessage, io: &mut Io<'_>) {
        self.member_hears(client, message, io);
    }

    fn effects_done(&mut self) {
        if self.mqtt.sequencer.awaits_effects() {
            self.engine.defer(Task::EffectsDone);
        }
    }

    fn deliver_at_once(
        &mut self,
        source: (ShardId, u64),
        effect: &Durable,
        has_waited: bool,
        io: &mut Io<'_>,
    ) -> AtOnce {
        let at_once = match delivery_in(effect) {
            deliver if !has_waited && self.mqtt.sessions.lines.hold_up(Some(source.0), deliver) => AtOnce::Later,
            Some(deliver) => {
                self.deliver_without_rows(source, deliver, if has_waited { Whom::All } else { Whom::Few }, io)
            }
            None if !has_waited && self.relayed_in_slices(source, effect, io).is_some() => AtOnce::Later,
            None => AtOnce::No,
        };
        if matches!(at_once, AtOnce::Later) {
            self.line_up(Work::Durable(source, effect.clone()), io);
        }
        at_once
    }

    fn keep_unconfirmed(&mut self, clients: &[Box<str>], io: &mut Io<'_>) {
        self.keep_in_rows(clients.iter().map(|client| &**client), io);
    }

    fn edge_died(&mut self, edge: EdgeId) {
        self.mqtt.sessions.credits.remove(&edge);
        self.mqtt.sessions.inherited.edge_died(edge);
    }

    fn edge_answered(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.inherit_edge(edge, io);
    }

    fn gone(&mut self, edge: EdgeId, conns: &[Conn]) {
        self.lose_connections(edge, conns);
    }

    fn sweep(&mut self, sweep: &Sweep, from: &str, limit: usize, io: &Io<'_>) -> Option<String> {
        self.lose_clients(sweep, from, limit, io)
    }

    fn take_message(&mut self, transaction: &mut Transaction, stanza: &Stanza, io: &mut Io<'_>) -> bool {
        self.message_for_clients(transaction, stanza, io)
    }

    fn relay(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        self.relay_message(receipt, forward, io);
    }

    fn lost_elsewhere(&mut self, losses: Vec<(Box<str>, Loss, u64)>, io: &mut Io<'_>) {
        self.report_losses(losses, io);
    }

    fn expel(&mut self, transaction: &mut Transaction, account: &BareJid, reason: &'static str, io: &mut Io<'_>) {
        self.expel_clients(transaction, account, reason, io);
    }

    fn set_identity(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        identity: Option<&Identity>,
        io: &mut Io<'_>,
    ) {
        self.identity_changed(transaction, account.as_str(), identity, io);
    }

    fn end(&mut self, jid: &Jid, reason: &'static str, io: &mut Io<'_>) -> bool {
        self.end_clients(jid, reason, io)
    }

    fn disconnect(&mut self, jid: &Jid, reason: &'static str, io: &mut Io<'_>) {
        self.disconnect_clients(jid, reason, io);
    }

    fn remove(&mut self, account: &Jid, io: &mut Io<'_>) {
        self.remove_clients(account, io);
    }

    fn are_many(&self, account: &str, cause: Cause, io: &Io<'_>) -> bool {
        self.has_many_clients(account, cause, io)
    }

    fn end_before(&mut self, request: Ending, accounts: &[&str], cause: Cause) {
        self.end_clients_before(request, accounts, cause);
    }

    fn expire_one(&mut self, io: &mut Io<'_>) -> bool {
        !self.engine.is_restoring() && self.settle_first_deadline(io)
    }

    fn inspect(&self, question: &Inspect, io: &Io<'_>) -> Findings {
        match question {
            Inspect::Client(name) => Findings {
                lost: self.engine.losses_of(name, io),
                lost_by_account: self.engine.losses_of(account_of(name), io),
                is_fleet: self.mqtt.sessions.fleets.contains(account_of(name)),
                ..self.inspect_client(name, io).unwrap_or_default()
            },
            Inspect::Subscribers(page) => self.inspect_subscribers(page, io),
            _ => Findings::default(),
        }
    }
}
