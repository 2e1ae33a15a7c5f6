//! Consuming: a subscription to `$queue/STREAM/CONSUMER` makes a connection a member of that consumer. With
//! `/#` behind it, the topics of records begin with that, and so match the filter.
//!
//! It is stored and routed like any other subscription, which is all that it is while there is no such stream. Records
//! and the session's queue share the client's Receive Maximum, and the queue goes first.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::packet_ids::counted_after;
use super::record_ids::RecordIds;
use super::{FrameRef, State, transaction_of};
use crate::MqttService;
use crate::rows::session_key;
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::rights::Party;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::queue::{PREFIX, Receipts, Records};
use heronry_broker_engine::link::mqtt::{Notice, Options};
use heronry_broker_engine::link::streams::{
    ConsumerName, MemberBody, MemberMessage, Offer, Outcome, Refusal, RefusalKind,
};
use heronry_broker_engine::policy::Subject;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_broker_engine::topic_index::unqualified;
use heronry_broker_streams::members::{MemberId, Owner, Parting};
use heronry_mqtt::Reason;

/// Records in flight to one client, unless its Receive Maximum is lower. Its consumers share them.
const WINDOW_MAX: u32 = 4096;

/// Consumers of one connection. Beyond: *Quota exceeded*.
const MEMBERSHIPS_MAX: usize = 64;

/// Clients whose last packet identifier is remembered. Full: the first by name is forgotten.
const LAST_IDS_MAX: usize = 4096;

/// The clients of a shard that are awake and have subscribed below `$queue/`.
#[derive(Debug, Default)]
pub(super) struct Consuming {
    subscriptions: BTreeMap<Box<str>, BTreeMap<ConsumerName, Spellings>>,
    connections: BTreeMap<Box<str>, Connection>,
    /// The counts of changes of catalogs and of policies when subscriptions without a member were last tried; `None`
    /// after an identity has changed.
    pub(super) tried_at: Option<(u64, u64)>,
    /// The sentence for the SUBACK that a client gets next.
    pub(super) refusals: BTreeMap<Box<str>, String>,
    /// Some clients acknowledge on their next connection what they got on the last. That must not meet another record, also
    /// without [`RecordIds`].
    last_ids: BTreeMap<Box<str>, u16>,
}

/// The options of a session's subscriptions to one consumer: without `/#`, and with it. The latter counts first.
type Spellings = [Option<Options>; 2];

/// A connection that has had a member.
#[derive(Debug, Default)]
struct Connection {
    receive_maximum: u32,
    /// The window of its session's queue while no record is in flight.
    queue_window: u32,
    memberships: Vec<Membership>,
    /// The records in flight, by the id of their consumer.
    in_flight: BTreeMap<u64, u32>,
    /// Consumers that were removed under it. Only a new SUBSCRIBE or connection makes them again.
    removed: Vec<ConsumerName>,
    /// `None` unless its session is persistent.
    ids: Option<RecordIds>,
}

#[derive(Debug)]
struct Membership {
    consumer: ConsumerName,
    member: MemberId,
    /// `None` after UNSUBSCRIBE: it lasts until its records are acknowledged (§3.10.4).
    options: Option<Options>,
    /// The filter of a SUBSCRIBE that waits for it.
    awaited_by: Option<(FrameRef, usize)>,
}

/// The consumer that a filter names if its stream exists. The names are not checked.
fn consumer_in(filter: &str) -> Option<ConsumerName> {
    let (stream, name) = filter.strip_prefix(PREFIX)?.split_once('/')?;
    let (stream, name) = (stream.to_owned(), without_wildcard(name).to_owned());
    Some(ConsumerName { stream, name })
}

/// A filter for a consumer as access rules name it.
pub(super) fn without_wildcard(filter: &str) -> &str {
    filter.strip_suffix("/#").unwrap_or(filter)
}

impl Consuming {
    /// Whether a client that is awake has subscribed to a consumer, or its connection has had a member.
    pub(super) fn has(&self, name: &str) -> bool {
        self.subscriptions.contains_key(name) || self.connections.contains_key(name)
    }

    /// Forgets the subscriptions of a client that goes to sleep.
    pub(super) fn forget(&mut self, name: &str) {
        self.subscriptions.remove(name);
    }

    /// Notes a subscription or its end, if it may be to a consumer.
    pub(super) fn note(&mut self, name: &str, filter: &str, options: Option<Options>) {
        let Some(consumer) = consumer_in(filter) else { return };
        let subscriptions = self.subscriptions.entry(name.into()).or_default();
        let spellings = subscriptions.entry(consumer.clone()).or_default();
        spellings[usize::from(filter.ends_with("/#"))] = options;
        let options = spellings[1].or(spellings[0]);
        if let Some(connection) = self.connections.get_mut(name) {
            connection.removed.retain(|removed| *removed != consumer);
            for membership in connection.memberships.iter_mut().filter(|it| it.consumer == consumer) {
                membership.options = options;
            }
        }
        if options.is_none() {
            subscriptions.remove(&consumer);
        }
        if subscriptions.is_empty() {
            self.subscriptions.remove(name);
        }
    }

    /// What the topics of a member's records begin with, if its filter ends with `/#`.
    fn prefix(&mut self, name: &str, member: MemberId) -> Option<String> {
        let consumer = self.membership(name, member)?.consumer.clone();
        let [_, wild] = self.subscriptions.get(name)?.get(&consumer)?;
        wild.map(|_| format!("{PREFIX}{}/{}/", consumer.stream, consumer.name))
    }

    fn membership(&mut self, name: &str, member: MemberId) -> Option<&mut Membership> {
        let memberships = &mut self.connections.get_mut(name)?.memberships;
        memberships.iter_mut().find(|it| it.member == member)
    }
}

impl MqttService<'_> {
    /// The consumer that a client's filter names, if its domain has that stream.
    pub(super) fn queue_in(&self, name: &str, filter: &str) -> Option<ConsumerName> {
        consumer_in(filter).filter(|consumer| self.has_stream(name, consumer))
    }

    /// Whether the key of a subscription in the index is that of one to a consumer, which gets nothing but records.
    pub(super) fn is_to_queue(&self, key: &str) -> bool {
        let parts = key.split_once('\0');
        parts.is_some_and(|(filter, name)| self.queue_in(name, unqualified(filter)).is_some())
    }

    fn has_stream(&self, name: &str, consumer: &ConsumerName) -> bool {
        let domain = Subject::at(name, None).domain();
        self.engine.catalogs().stream(domain, &consumer.stream).is_some()
    }

    /// SUBSCRIBE. Returns the number of steps that its frame waits for, and the reason code. QoS 2 is not granted.
    pub(super) fn subscribe_to_queue(
        &mut self,
        (frame_ref, part): (&FrameRef, usize),
        consumer: ConsumerName,
        options: Options,
        io: &mut Io<'_>,
    ) -> (usize, Reason) {
        let (name, awaited_by) = (&*frame_ref.client, Some((frame_ref.clone(), part)));
        match self.join_queue(name, consumer.clone(), options, awaited_by, io) {
            Ok(is_new) => (usize::from(is_new), Reason(options.qos.min(1) as u8)),
            Err(refusal) => {
                let reason = report(name, &consumer, &refusal, io);
                self.mqtt
                    .sessions
                    .consuming
                    .refusals
                    .insert(name.into(), refusal.sentence);
                (0, reason)
            }
        }
    }

    /// Makes a connection a member of a consumer. Returns whether it was none.
    fn join_queue(
        &mut self,
        name: &str,
        consumer: ConsumerName,
        options: Options,
        awaited_by: Option<(FrameRef, usize)>,
        io: &mut Io<'_>,
    ) -> Result<bool, Refusal> {
        let memberships = &self.consuming_connection(name, io).memberships;
        if memberships.iter().any(|it| it.consumer == consumer) {
            return Ok(false);
        }
        if memberships.len() >= MEMBERSHIPS_MAX {
            let sentence = format!("a connection is a member of at most {MEMBERSHIPS_MAX} consumers");
            return Err(Refusal::new(RefusalKind::Limit, sentence));
        }
        let identity = self
            .mqtt
            .sessions
            .clients
            .if_awake(name)
            .map(|client| client.identity.clone());
        let member = Party::of_client(name, &identity.unwrap_or_default()).as_subject(|subject| {
            self.queues()
                .join(Owner::Client(Arc::from(name)), subject, consumer.clone(), io)
        })?;
        self.consuming_connection(name, io).memberships.push(Membership {
            consumer,
            member,
            options: Some(options),
            awaited_by,
        });
        Ok(true)
    }

    fn consuming_connection(&mut self, name: &str, io: &Io<'_>) -> &mut Connection {
        let sessions = &mut self.mqtt.sessions;
        sessions.consuming.connections.entry(name.into()).or_insert_with(|| {
            let row = self
                .engine
                .row_or_log::<SessionRow>(&session_key(self.engine, name), io);
            let row = row.unwrap_or_default();
            if let Some(last_id) = sessions.consuming.last_ids.remove(name)
                && let Some(client) = sessions
                    .clients
                    .if_awake_mut(name)
                    .filter(|client| client.queue.is_none())
            {
                client.last_id = last_id;
            }
            Connection {
                receive_maximum: match row.receive_maximum {
                    0 if row.window < u32::from(self.engine.config().limits.mqtt.in_flight_max) => row.window,
                    0 => u16::MAX.into(),
                    named => named,
                },
                queue_window: row.window,
                ids: (row.expiry > 0 && self.engine.feature_level() >= levels::RECORD_IDS)
                    .then(|| RecordIds::of(self.engine, name, io)),
                ..Connection::default()
            }
        })
    }

    /// Makes a connection a member of all consumers that its session has subscribed to.
    pub(super) fn join_queues(&mut self, name: &str, io: &mut Io<'_>) {
        let consuming = &self.mqtt.sessions.consuming;
        let Some(subscriptions) = consuming.subscriptions.get(name) else {
            return;
        };
        let (domain, connection) = (Subject::at(name, None).domain(), consuming.connections.get(name));
        let is_removed = |consumer: &ConsumerName| {
            let known = self
                .engine
                .catalogs()
                .consumer(domain, &consumer.stream, &consumer.name);
            known.is_none() && connection.is_some_and(|it| it.removed.contains(consumer))
        };
        let wanted = subscriptions.iter();
        let wanted = wanted.filter(|(consumer, _)| self.has_stream(name, consumer) && !is_removed(consumer));
        let wanted = wanted.filter_map(|(consumer, [plain, wild])| Some((consumer.clone(), wild.or(*plain)?)));
        for (consumer, options) in Vec::from_iter(wanted) {
            if let Err(refusal) = self.join_queue(name, consumer.clone(), options, None, io) {
                report(name, &consumer, &refusal, io);
            }
        }
    }

    /// Tries the subscriptions without a member again, if a stream, a consumer or a right may have come.
    pub(crate) fn tick_queues(&mut self, io: &mut Io<'_>) {
        let changes = (self.streams.members.changes, self.engine.config().policies.changes());
        let sessions = &mut self.mqtt.sessions;
        if sessions.consuming.tried_at.replace(changes) == Some(changes) {
            return;
        }
        let names = sessions.consuming.subscriptions.keys();
        let connected = names.filter(|name| {
            sessions
                .clients
                .is_awake_and(name, |client| client.state == State::Connected)
        });
        for name in Vec::from_iter(connected.cloned()) {
            self.join_queues(&name, io);
        }
    }

    /// A connection ends, and other members get its records.
    pub(super) fn leave_queues(&mut self, transaction: &mut Transaction, name: &str, has_crashed: bool) {
        let sessions = &mut self.mqtt.sessions;
        sessions.consuming.refusals.remove(name);
        let Some(connection) = sessions.consuming.connections.remove(name) else {
            return;
        };
        if let Some(mut ids) = connection.ids {
            ids.write(self.engine, transaction, name);
        }
        if sessions.consuming.last_ids.len() >= LAST_IDS_MAX {
            sessions.consuming.last_ids.pop_first();
        }
        let last_id = sessions
            .clients
            .if_awake(name)
            .map(|client| (name.into(), client.last_id));
        sessions.consuming.last_ids.extend(last_id);
        let parting = if has_crashed {
            Parting::Crashed
        } else {
            Parting::Returns
        };
        for membership in connection.memberships {
            self.queues().leave(membership.member, parting);
        }
    }

    /// Takes what concerns a client's member.
    pub(super) fn member_hears(&mut self, name: &str, message: MemberMessage, io: &mut Io<'_>) {
        let member = message.member;
        let refusal = match message.body {
            Some(MemberBody::Offer(offer)) => {
                let sent = self.send_records(name, (member, message.consumer, message.part), offer, io);
                return sent.unwrap_or_default();
            }
            Some(MemberBody::Ended(refusal)) => Some(refusal),
            _ => None,
        };
        let Some(membership) = self.mqtt.sessions.consuming.membership(name, member) else {
            return;
        };
        let (consumer, awaited_by) = (membership.consumer.clone(), membership.awaited_by.take());
        let (mut reason, has_stream) = (Reason::SUCCESS, self.has_stream(name, &consumer));
        let consuming = &mut self.mqtt.sessions.consuming;
        if let Some((refusal, connection)) = refusal.zip(consuming.connections.get_mut(name)) {
            reason = report(name, &consumer, &refusal, io);
            connection.memberships.retain(|it| it.member != member);
            if refusal.kind() == RefusalKind::NotFound && has_stream {
                connection.removed.push(consumer);
            }
            consuming
                .refusals
                .extend(awaited_by.as_ref().map(|_| (name.into(), refusal.sentence)));
        }
        if let Some((frame_ref, part)) = awaited_by {
            self.frame_step(&frame_ref, part, reason, io);
        }
        self.want_records(name);
    }

    /// Sends the records of an offer that the client has room for and may read.
    fn send_records(
        &mut self,
        name: &str,
        (member, consumer, part): (MemberId, u64, u32),
        offer: Offer,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let options = self
            .mqtt
            .sessions
            .consuming
            .membership(name, member)?
            .options
            .unwrap_or_default();
        let (identity, room) = (
            self.mqtt.sessions.clients.if_awake(name)?.identity.clone(),
            self.room_of(name, member),
        );
        self.queues().want(member, room);
        let screened = self
            .queues()
            .accept((member, consumer, part), offer, &Party::of_client(name, &identity), io);
        let mut records = Vec::from_iter(screened.into_iter().map(|(_, handed)| handed));
        let count = u32::try_from(records.len()).ok().filter(|count| *count > 0)?;
        let sessions = &mut self.mqtt.sessions;
        if let Some(prefix) = sessions.consuming.prefix(name, member) {
            records
                .iter_mut()
                .for_each(|it| it.record.message.topic.insert_str(0, &prefix));
        }
        let (connection, client) = (
            sessions.consuming.connections.get_mut(name)?,
            sessions.clients.if_awake_mut(name)?,
        );
        *connection.in_flight.entry(consumer).or_default() += count;
        client.window = connection.window_left();
        let mut records = Records {
            consumer,
            records,
            has_qos: options.qos > 0,
            identifier: options.identifier,
            last_id: client.last_id.into(),
            packet_ids: Vec::new(),
        };
        let Some(ids) = connection.ids.as_mut() else {
            client.last_id = counted_after(client.last_id, count);
            self.engine.defer(client.notice(Notice::Records(records)));
            return Some(());
        };
        for handed in records.records.iter_mut().filter(|_| options.qos > 0) {
            let (id, is_repeat) = ids.assign((consumer, handed.record.id()));
            handed.is_repeat |= is_repeat;
            records.packet_ids.push(id.into());
        }
        let mut transaction = transaction_of(name);
        ids.write(self.engine, &mut transaction, name);
        client.has_received = true;
        transaction.cause(client.notice(Notice::Records(records)));
        self.engine.finish(transaction, io);
        Some(())
    }

    /// How many more records a client takes from one of its members.
    fn room_of(&self, name: &str, member: MemberId) -> u32 {
        let sessions = &self.mqtt.sessions;
        let client = sessions
            .clients
            .if_awake(name)
            .filter(|client| client.state == State::Connected);
        let Some((client, connection)) = client.zip(sessions.consuming.connections.get(name)) else {
            return 0;
        };
        let subscribed = connection.memberships.iter().filter(|it| it.options.is_some());
        if !subscribed.clone().any(|it| it.member == member) {
            return 0;
        }
        let queued = client.queue.as_ref().map_or(0, |queue| queue.in_flight.len() as u32);
        let window = connection.receive_maximum.saturating_sub(queued).min(WINDOW_MAX);
        let share = window.div_ceil(subscribed.count() as u32);
        let own = connection.in_flight_of(self.streams.members.consumer_of(member));
        share
            .saturating_sub(own)
            .min(window.saturating_sub(connection.all_in_flight()))
    }

    /// Tells a client's members how much room they have, and ends those that it has unsubscribed from.
    pub(super) fn want_records(&mut self, name: &str) {
        let Some(connection) = self.mqtt.sessions.consuming.connections.get_mut(name) else {
            return;
        };
        let mut memberships = std::mem::take(&mut connection.memberships);
        let has_records = |member| connection.in_flight_of(self.streams.members.consumer_of(member)) > 0;
        let is_over = |it: &mut Membership| it.options.is_none() && it.awaited_by.is_none() && !has_records(it.member);
        let over = Vec::from_iter(memberships.extract_if(.., is_over));
        let members = Vec::from_iter(memberships.iter().map(|it| it.member));
        connection.memberships = memberships;
        for membership in over {
            self.queues().leave(membership.member, Parting::Returns);
        }
        for member in members {
            let room = self.room_of(name, member);
            self.queues().want(member, room);
        }
    }

    /// Takes the client's answers to records. A new leader `inherits` those of its predecessor before the connection
    /// resumes, and with them the records that are in flight.
    pub(super) fn records_answered(&mut self, name: &str, receipts: &Receipts, inherits: bool, io: &mut Io<'_>) {
        if inherits {
            if !self.client_is(name, io, |client| client.state == State::Inherited) {
                return;
            }
            self.join_queues(name, io);
        }
        for alike in receipts
            .receipts
            .chunk_by(|one, next| (one.consumer, one.reason) == (next.consumer, next.reason))
        {
            let (consumer, (outcome, reason)) = (alike[0].consumer, alike[0].outcome());
            let connection = self.consuming_connection(name, io);
            if let Some(ids) = &mut connection.ids {
                alike.iter().for_each(|receipt| ids.note(receipt));
            }
            let in_flight = connection.in_flight.remove(&consumer).unwrap_or_default();
            let in_flight = match outcome {
                Outcome::Progress => in_flight + alike.len() as u32,
                _ if inherits => in_flight,
                _ => in_flight.saturating_sub(alike.len() as u32),
            };
            connection
                .in_flight
                .extend((in_flight > 0).then_some((consumer, in_flight)));
            let members = Vec::from_iter(connection.memberships.iter().map(|it| it.member));
            let is_meant = |member: &MemberId| self.streams.members.consumer_of(*member) == Some(consumer);
            let records = Vec::from_iter(alike.iter().map(|receipt| receipt.id()));
            match members.into_iter().find(is_meant) {
                Some(member) if outcome == Outcome::Progress => self.queues().adopt(member, &records, io),
                Some(member) => self.queues().settle(member, &records, outcome, &reason, io),
                None => {}
            }
        }
        let window = self.consuming_connection(name, io).window_left();
        if let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) {
            client.window = window;
        }
        self.send_queue(name, io);
        self.want_records(name);
    }
}

impl Connection {
    fn in_flight_of(&self, consumer: Option<u64>) -> u32 {
        let count = consumer.and_then(|consumer| self.in_flight.get(&consumer));
        count.copied().unwrap_or_default()
    }

    fn all_in_flight(&self) -> u32 {
        self.in_flight.values().sum()
    }

    /// The window that records leave to the session's queue.
    fn window_left(&self) -> u16 {
        let left = self.receive_maximum.saturating_sub(self.all_in_flight());
        u16::try_from(left.min(self.queue_window)).unwrap_or(u16::MAX)
    }
}

/// Tells operators why a client is no member, and returns the reason code for it.
fn report(name: &str, consumer: &ConsumerName, refusal: &Refusal, io: &mut Io<'_>) -> Reason {
    let reason = match refusal.kind() {
        RefusalKind::Invalid => Reason::TOPIC_FILTER_INVALID,
        RefusalKind::Forbidden | RefusalKind::Conflict => Reason::NOT_AUTHORIZED,
        RefusalKind::Limit => Reason::QUOTA_EXCEEDED,
        RefusalKind::NotFound => Reason::UNSPECIFIED_ERROR,
    };
    let filter = format!("{PREFIX}{}/{}", consumer.stream, consumer.name);
    io.report(Incident::of_mqtt_refusal(name, &filter, reason).with_detail(&refusal.sentence));
    reason
}
