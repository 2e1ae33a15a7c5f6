//! Delivery: a publication reaches the subscribers of a shard, with QoS 0 at once, otherwise through their queues.

use std::sync::Arc;

use prost::Message as _;

use super::commands::send_receipt;
use super::index::Wanted;
use super::lines::Work;
use super::packet_ids::lasting_id;
use super::payloads::{Batch, is_worth_sharing};
use super::rights::Grounds;
use super::{Client, Sessions, notice_to};
use crate::rows::ProgressRow;
use crate::{MqttService, Task};
use heronry_broker_engine::actors::audience::{Member, Slice};
use heronry_broker_engine::engine::rights::Asking;
use heronry_broker_engine::engine::{Effect, Engine, Io, Loss, RefusalReason, Transaction};
use heronry_broker_engine::link::mqtt::peer::{Deliver, Publication, Share};
use heronry_broker_engine::link::mqtt::things::{Attempt, Outcome};
use heronry_broker_engine::link::mqtt::{Delivery, Fanout, Message, Notice, Options, Origin};
use heronry_broker_engine::link::{Conn, EdgeId, ShardId, ToEdge};
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_broker_engine::topic_index::{split_at_byte, unqualified};
use heronry_broker_pubsub::topic::credit::DELIVERY_BYTES;
use heronry_rows::Key;

/// Connections in one message to an edge.
const FANOUT_MAX: usize = 4096;

/// Which of a publication's recipients in this shard are served.
#[derive(Clone, Copy)]
pub(crate) enum Whom<'s> {
    /// All, unless their subscriptions are more than a slice.
    Few,
    /// All, which were found to be few.
    All,
    /// Those in a slice of a [fan-out](super::fanout).
    Slice(&'s Arc<Slice>),
}

impl<'s> Whom<'s> {
    fn slice(self) -> Option<&'s Arc<Slice>> {
        match self {
            Self::Slice(slice) => Some(slice),
            Self::Few | Self::All => None,
        }
    }
}

/// How a client gets a message: what its matching subscriptions ask for together (§3.3.4).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Recipient {
    pub(super) qos: u32,
    retain_as_published: bool,
    identifiers: Vec<u32>,
    pub(super) share: Option<Share>,
}

impl Recipient {
    pub(super) fn of(options: Options) -> Self {
        Self {
            qos: options.qos,
            retain_as_published: options.retain_as_published,
            identifiers: Some(options.identifier).filter(|id| *id != 0).into_iter().collect(),
            share: None,
        }
    }

    pub(super) fn gets(&self, message: &Message) -> QueueRow {
        QueueRow {
            message: Some(Message {
                qos: message.qos.min(self.qos),
                retain: message.retain && self.retain_as_published,
                ..message.clone()
            }),
            identifiers: self.identifiers.clone(),
            share: self.share.clone(),
            ..QueueRow::default()
        }
    }
}

impl Client {
    /// Notes that it is given a publication, which an older retained value must not follow.
    pub(super) fn note_live(&mut self, publication: &Publication) {
        if let Some(retrieval) = &mut self.retrieval {
            retrieval.note_live(publication);
        }
    }
}

/// The origin of the deliveries of a durable effect; `None` below feature level 11.
pub(super) fn origin_of(engine: &Engine, (from, number): (ShardId, u64)) -> Option<Origin> {
    let shard = u32::from(engine.config().map.after_split()) << 16 | u32::from(from.0);
    (engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER).then_some(Origin { shard, number })
}

/// One recipient for each client among matching subscriptions, in the order of clients.
pub(super) fn merged<'s>(subscriptions: impl Iterator<Item = (&'s str, Options)>) -> Vec<(&'s str, Recipient)> {
    let mut recipients: Vec<_> = subscriptions
        .map(|(client, options)| (client, Recipient::of(options)))
        .collect();
    recipients.sort_by_key(|(client, _)| *client);
    merge_adjacent(&mut recipients);
    recipients
}

fn merge_adjacent(recipients: &mut Vec<(&str, Recipient)>) {
    recipients.dedup_by(|(client, next), (first_client, first)| {
        if client == first_client {
            first.qos = first.qos.max(next.qos);
            first.retain_as_published |= next.retain_as_published;
            first.identifiers.append(&mut next.identifiers);
        }
        client == first_client
    });
}

/// The keys and options of the subscriptions in a slice. Those of one client are adjacent.
fn subscriptions_in(slice: &Slice) -> Vec<(&str, &Options)> {
    let subscriptions = slice.members.iter().flat_map(|member| match member {
        Member::Client(subscriptions, _) => &subscriptions[..],
        Member::Subscriber(..) | Member::Listener(_) => &[][..],
    });
    subscriptions.map(|(key, options)| (&**key, options)).collect()
}

fn progress_key(engine: &Engine, from: ShardId) -> Key {
    shard_key(Table::MqttProgress, engine.own_slot(), &from.0.to_be_bytes())
}

impl MqttService<'_> {
    /// The clients and options of the first `max` subscriptions that match a qualified topic, without shared ones.
    pub(super) fn first_subscribers(&mut self, topic: &str, max: usize, io: &Io<'_>) -> Vec<(&str, Options)> {
        let index = self.read_subscriptions(Wanted::first(topic, max), io);
        let matching = index.matching_by_owner(topic, "").take(max);
        matching.map(|(client, _, options)| (client, *options)).collect()
    }

    /// Reads the subscriptions that [`Self::recipients_of`] looks at. It has to precede each call of that.
    #[inline]
    pub(super) fn read_recipients(&mut self, deliver: &Deliver, whom: Whom<'_>, io: &Io<'_>) {
        let count = match whom {
            _ if deliver.is_for_members => return,
            Whom::Few => self.slice_size().saturating_add(1),
            Whom::All => usize::MAX,
            Whom::Slice(_) => return,
        };
        self.read_subscriptions(Wanted::first(&deliver.publication.topic, count), io);
    }

    /// The keys and options of the subscriptions that match a publication; `None` if they are not [few](Whom::Few).
    fn matching<'s>(&'s self, deliver: &'s Deliver, whom: Whom<'s>) -> Option<Vec<(&'s str, &'s Options)>> {
        let (index, topic) = (self.mqtt.sessions.subscriptions.as_read(), &deliver.publication.topic);
        match whom {
            _ if deliver.is_for_members => Some(Vec::new()),
            Whom::Few => index.matching_at_most(topic, self.slice_size()),
            Whom::All => Some(index.matching(topic)),
            Whom::Slice(slice) => Some(subscriptions_in(slice)),
        }
    }

    /// Whether no subscription has to wait for its SUBACK before it gets such a publication.
    fn may_open(&self, deliver: &Deliver) -> bool {
        self.mqtt.sessions.opening.is_empty()
            || deliver.readers.are_of_shadow
            || deliver.publication.messages.iter().any(|message| message.retain)
    }

    /// Whether a subscription misses a publication because it has no SUBACK yet. A next leader would not know that, so
    /// the effect has to be noted as done before the client gets a later one.
    pub(super) fn omits_opening(&self, deliver: &Deliver, whom: Whom<'_>) -> bool {
        let is_opening = |(key, _): &(&str, _)| self.mqtt.sessions.opening.contains_key(*key);
        !self.may_open(deliver)
            && self
                .matching(deliver, whom)
                .is_some_and(|all| all.iter().any(is_opening))
    }

    /// The clients that get a publication; `None` if they are not [few](Whom::Few). A member of a group may be there
    /// more than once, in adjacent places.
    pub(super) fn recipients_of<'s>(
        &'s self,
        deliver: &'s Deliver,
        whom: Whom<'s>,
        io: &Io<'_>,
    ) -> Option<Vec<(&'s str, Recipient)>> {
        let (publication, sessions) = (&deliver.publication, &self.mqtt.sessions);
        let (may_open, may_be_queue) = (self.may_open(deliver), unqualified(&publication.topic).starts_with('$'));
        let subscriptions = self.matching(deliver, whom)?.into_iter().filter_map(|(key, options)| {
            let client = split_at_byte(key, 0)?.1;
            let is_left_out = (options.no_local && client == publication.publisher)
                || (!may_open && sessions.opening.contains_key(key))
                || (may_be_queue && self.is_to_queue(key))
                || !deliver.readers.contains(client, self.engine.config());
            (!is_left_out).then(|| (client, Recipient::of(*options)))
        });
        let (mut recipients, slice) = (Vec::from_iter(subscriptions), whom.slice());
        if slice.is_none() {
            recipients.sort_by_key(|(client, _)| *client);
        }
        merge_adjacent(&mut recipients);
        if !deliver.members.is_empty() {
            let members = deliver.members.iter();
            let members = members.filter(|member| slice.is_none_or(|slice| slice.covers(member.client.as_bytes())));
            recipients.extend(members.map(|member| {
                let mut recipient = Recipient::of(member.options);
                recipient.share.clone_from(&member.share);
                (&*member.client, recipient)
            }));
            recipients.sort_by_key(|(client, _)| *client);
        }
        if deliver.readers.are_of_shadow {
            // A client that is away may have lost its right when it returns.
            // A command is for the connections of its time: a former leader may have sent it to one that is gone.
            // Only an attempt is for sessions: it has rows, and is asked about whenever it leaves a queue.
            let is_for_sessions = Attempt::of(&publication.commands).is_some();
            let is_there = |it: &Client| {
                is_for_sessions || (it.has_connection() && !(deliver.is_command() && it.connection > publication.at))
            };
            recipients.retain(|(client, _)| self.client_is(client, io, is_there));
        }
        Some(recipients)
    }

    /// Takes a message with QoS 0 from a shard.
    pub(super) fn volatile_delivery_arrives(&mut self, deliver: Deliver, io: &mut Io<'_>) {
        if !self.mqtt.sessions.lines.hold_up(None, Some(&deliver)) {
            if self.may_leave(&deliver) && self.deliver_at_most_once(&deliver, Whom::Few, None, io).is_some() {
                return;
            }
            if self.few_subscriptions(&deliver, io).is_some() {
                return self.deliver_in_turn(deliver, None, io);
            }
        }
        self.line_up(Work::Volatile(Box::new(deliver)), io);
    }

    /// Whether a message with QoS 0 would overtake nothing that waits for a commit.
    fn may_leave(&self, deliver: &Deliver) -> bool {
        self.mqtt.sessions.delayed == 0 && self.engine.is_settled(deliver.service())
    }

    /// Delivers a message with QoS 0 to few clients, behind those whose rows are being committed. It has an origin if
    /// it is of a durable effect that a next leader may get again.
    pub(super) fn deliver_in_turn(&mut self, deliver: Deliver, origin: Option<Origin>, io: &mut Io<'_>) {
        if self.may_leave(&deliver) {
            self.deliver_at_most_once(&deliver, Whom::All, origin, io);
            return;
        }
        let mut transaction = deliver.transaction();
        self.deliver_when_committed(&mut transaction, deliver, Whom::All, origin);
        self.engine.finish(transaction, io);
    }

    fn deliver_when_committed(
        &mut self,
        transaction: &mut Transaction,
        deliver: Deliver,
        whom: Whom<'_>,
        origin: Option<Origin>,
    ) {
        self.mqtt.sessions.delayed += 1;
        transaction.cause(Task::DeliverOnce(Box::new(deliver), whom.slice().cloned(), origin));
    }

    pub(crate) fn deliver_after_waiting(
        &mut self,
        deliver: &Deliver,
        slice: Option<&Arc<Slice>>,
        origin: Option<Origin>,
        io: &mut Io<'_>,
    ) {
        self.mqtt.sessions.delayed -= 1;
        self.deliver_at_most_once(deliver, slice.map_or(Whom::All, Whom::Slice), origin, io);
    }

    /// Delivers to the connected subscribers that get QoS 0; `None` if they are not [few](Whom::Few). Subscribers at one
    /// edge with equal options share one message. One with an origin is the only one of its effect for each client.
    pub(super) fn deliver_at_most_once(
        &mut self,
        deliver: &Deliver,
        whom: Whom<'_>,
        origin: Option<Origin>,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let messages = &deliver.publication.messages;
        let qos = messages.first().map_or(0, |message| message.qos);
        let (mut conns, mut retrieving): (Vec<((EdgeId, Recipient), _)>, _) = (Vec::new(), Vec::new());
        let mut declined = Vec::new();
        self.read_recipients(deliver, whom, io);
        for (name, recipient) in self.recipients_of(deliver, whom, io)? {
            if qos.min(recipient.qos) == 0
                && let Some(client) = self.mqtt.sessions.read(self.engine, name, io)
                && client.is_reached()
                // An edge recognizes only the repeats of its own connection. A command is for none that began later.
                && (!client.may_have_had(deliver.first_sent_in) || deliver.is_command())
            {
                let Ok(permit) = client.may_get(self.engine, (name, deliver), Asking::First, io) else {
                    declined.extend(recipient.share.map(|share| (name.to_owned(), share)));
                    continue;
                };
                conns.push((
                    (
                        client.edge,
                        Recipient {
                            qos: 0,
                            share: None,
                            ..recipient
                        },
                    ),
                    permit.at(client.conn),
                ));
                retrieving.extend(client.retrieval.is_some().then(|| name.to_owned()));
            }
        }
        for name in retrieving {
            self.mqtt.sessions.note_live(&name, &deliver.publication);
        }
        for (name, share) in declined {
            self.decline_at_most_once(&name, deliver, share);
        }
        conns.sort_by(|one, other| one.0.cmp(&other.0));
        for alike in conns
            .chunk_by(|one, other| one.0 == other.0)
            .flat_map(|alike| alike.chunks(FANOUT_MAX))
        {
            let Some(((edge, recipient), permit)) = alike.first() else {
                continue;
            };
            for message in messages {
                let delivery = Delivery {
                    origin,
                    ..recipient.gets(message).into_delivery(permit)
                };
                let conns = alike.iter().map(|(_, permit)| permit.account().0).collect();
                self.fan_out_to_edge(*edge, Fanout { delivery, conns }, deliver, io);
            }
        }
        Some(())
    }

    fn fan_out_to_edge(&mut self, edge: EdgeId, fanout: Fanout, deliver: &Deliver, io: &mut Io<'_>) {
        let Some(&last) = fanout.conns.last() else { return };
        let max = self.engine.config().limits.mqtt.qos0_bytes_max;
        let credit = self.mqtt.sessions.credits.entry(edge).or_default();
        if !credit.take(fanout.conns.len() * DELIVERY_BYTES + fanout.delivery.encoded_len(), max) {
            io.count_refusal(RefusalReason::MqttBehind);
            io.report(deliver.publication.dropped());
        } else if fanout.conns.len() == 1 {
            self.engine
                .defer(notice_to(edge, Conn(last), Notice::Deliver(fanout.delivery)));
        } else {
            self.engine
                .defer(Effect::Edge(edge, ToEdge::MqttFanout(Box::new(fanout))));
        }
        let probe = credit.probe(max).map(Notice::Probe);
        self.engine
            .defer_all(probe.map(|probe| notice_to(edge, Conn(last), probe)));
    }

    /// How far the rows of a durable effect are written, if some are.
    pub(super) fn progress_of(&self, (from, number): (ShardId, u64), io: &Io<'_>) -> Option<ProgressRow> {
        let done = self
            .engine
            .row_or_log::<ProgressRow>(&progress_key(self.engine, from), io);
        done.filter(|done| done.number == number)
    }

    fn note_progress(
        &mut self,
        transaction: &mut Transaction,
        (from, number): (ShardId, u64),
        client: &str,
        rows: u64,
    ) {
        let client = client.to_owned();
        self.engine.note_confirmed(transaction);
        transaction.put(progress_key(self.engine, from), &ProgressRow { number, client, rows });
    }

    /// Records where a durable effect goes on after a slice. After the last one, it deletes the record if there `may_be` one.
    fn note_slice(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        slice: Option<&Slice>,
        may_be: bool,
    ) {
        match slice.and_then(|slice| slice.next.as_ref()) {
            Some(next) => self.note_progress(transaction, source, &String::from_utf8_lossy(next), 0),
            None if may_be => transaction.delete(progress_key(self.engine, source.0)),
            None => {}
        }
    }

    /// Delivers a message from a JID to a slice of a fleet.
    pub(super) fn relay_to_slice(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        deliver: &Deliver,
        slice: &Slice,
        io: &mut Io<'_>,
    ) {
        let subscriptions = subscriptions_in(slice).into_iter();
        let recipients = merged(subscriptions.filter_map(|(key, options)| Some((split_at_byte(key, 0)?.1, *options))));
        for message in &deliver.publication.messages {
            let deliveries = recipients
                .iter()
                .map(|(name, recipient)| (*name, recipient.gets(message)));
            self.deliver_to_clients(transaction, deliveries.collect(), io);
        }
        self.note_slice(transaction, source, Some(slice), true);
    }

    /// Queues the messages of a durable effect, or of a slice of it. Rows that do not fit into the transaction go into
    /// batches before it. Each batch but the effect's last records the progress: a new leader that is sent the effect
    /// again continues from there.
    pub(crate) fn deliver_in_rows(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        deliver: Deliver,
        whom: Whom<'_>,
        io: &mut Io<'_>,
    ) {
        let (done, publication) = (self.progress_of(source, io), &deliver.publication);
        self.read_recipients(&deliver, whom, io);
        if self.omits_opening(&deliver, whom) {
            self.mqtt.sessions.omissions += 1;
            transaction.cause(Task::OmissionNoted);
        }
        let mut recipients = self.recipients_of(&deliver, whom, io).unwrap_or_default();
        recipients.sort_by_key(|(client, _)| *client);
        let has_volatile = recipients.iter().any(|(_, recipient)| recipient.qos == 0);
        let recipients = recipients.into_iter().filter(|(_, recipient)| recipient.qos > 0);
        let recipients = Vec::from_iter(recipients.map(|(name, recipient)| (name.to_owned(), recipient)));
        // There is no decision about a session that has ended.
        let clients = Vec::from_iter(recipients.chunk_by(|one, other| one.0 == other.0).map(|of_client| {
            let name = &*of_client[0].0;
            let client = self.mqtt.sessions.read(self.engine, name, io);
            (
                name,
                of_client,
                client.map(|it| it.may_get(self.engine, (name, &deliver), Asking::First, io)),
            )
        }));
        let readers = || clients.iter().filter(|(.., decision)| matches!(decision, Some(Ok(_))));
        self.make_way_for_rows(readers().map(|(name, ..)| *name), io);
        let (origin, count) = (origin_of(self.engine, source), readers().count());
        let (mut batch, mut is_split) = (Batch::new(), done.is_some());
        for (client, of_client, decision) in clients {
            if let Some(Ok(_)) = decision {
                self.mqtt.sessions.note_live(client, publication);
            }
            let deliveries = of_client
                .iter()
                .flat_map(|(_, recipient)| publication.messages.iter().map(move |message| (recipient, message)));
            for (rows, (recipient, message)) in (1..).zip(deliveries) {
                if matches!(&done, Some(done) if (client, rows) <= (&*done.client, done.rows)) {
                    continue;
                }
                // A former leader may have sent it without a row.
                let first_sent_in = deliver
                    .first_sent_in
                    .filter(|_| rows == 1 && recipient.qos.min(message.qos) == 1);
                let needs_id = |client: &Client| client.needs_lasting_id(self.engine, &deliver);
                let has_id = first_sent_in.is_some() && self.client_is(client, io, needs_id);
                // An edge takes one delivery for each origin.
                let row = QueueRow {
                    origin: origin.filter(|_| rows == 1),
                    id: if has_id { lasting_id(self.engine, source) } else { 0 },
                    first_sent_in,
                    publisher: self.mqtt.sessions.publisher_for(self.engine, client, &deliver, io),
                    commands: publication.commands.clone(),
                    ..Grounds::of(self.engine, client, &deliver, io).mark(recipient.gets(message))
                };
                match &decision {
                    Some(Ok(permit)) => {
                        let for_many = origin.is_some() && is_worth_sharing(message, count);
                        if !self.queue_for_client(&mut batch, permit, row, for_many, io) {
                            let message = (client, &publication.commands[..]);
                            send_receipt(self.engine, &mut batch.transaction, message, Outcome::QueueFull, io);
                        }
                    }
                    Some(Err(_)) => {
                        let message = (client, &publication.commands[..]);
                        send_receipt(self.engine, &mut batch.transaction, message, Outcome::Denied, io);
                        self.decline(&mut batch.transaction, client, row, io);
                    }
                    None if row.share.is_some() => self.hand_on(&mut batch.transaction, client, row, io),
                    // Only the route of a shared subscription names a session that may be over.
                    None => self.engine.count_loss(Loss::MqttSharedMember, client, 1, io),
                }
                if batch.is_full() {
                    self.note_progress(&mut batch.transaction, source, client, rows);
                    self.finish_batch(&mut batch, io);
                    is_split = true;
                }
            }
        }
        self.merge_batch(batch, transaction, io);
        self.note_slice(transaction, source, whom.slice().map(|slice| &**slice), is_split);
        if has_volatile {
            let is_once_each = deliver.members.is_empty() || deliver.is_command();
            let origin = origin.filter(|_| publication.messages.len() == 1 && is_once_each);
            self.deliver_when_committed(transaction, deliver, whom, origin);
        }
    }

    /// Delivers messages outside of a durable effect, each to one client that may read it, and returns whether any could be taken. Rows
    /// that do not fit into the transaction go into batches before it. With QoS 0 delivery waits for no commit.
    pub(super) fn deliver_to_clients(
        &mut self,
        transaction: &mut Transaction,
        deliveries: Vec<(&str, QueueRow)>,
        io: &mut Io<'_>,
    ) -> bool {
        let deliveries = Vec::from_iter(deliveries.into_iter().filter_map(|(name, row)| {
            let permit = self.mqtt.sessions.read(self.engine, name, io)?.may_get_row(
                self.engine,
                (name, ()),
                (&row, None),
                Asking::First,
                io,
            );
            Some((permit.ok()?, row))
        }));
        self.make_way_for_rows(deliveries.iter().map(|(permit, _)| permit.account()), io);
        let clients = deliveries
            .chunk_by(|one, other| one.0.account() == other.0.account())
            .count();
        let may_share = self.engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER;
        let (mut batch, mut is_taken) = (Batch::new(), false);
        for (permit, row) in deliveries {
            if batch.is_full() {
                self.finish_batch(&mut batch, io);
            }
            if let Some(message) = row.message.as_ref().filter(|message| message.qos > 0) {
                let for_many = may_share && is_worth_sharing(message, clients);
                is_taken |= self.queue_for_client(&mut batch, &permit, row, for_many, io);
            } else if let Some(client) = self.mqtt.sessions.read(self.engine, permit.account(), io)
                && client.is_reached()
            {
                self.engine
                    .defer(client.notice(Notice::Deliver(row.into_delivery(&permit))));
                is_taken = true;
            }
        }
        self.merge_batch(batch, transaction, io);
        is_taken
    }
}

impl Sessions {
    fn note_live(&mut self, name: &str, publication: &Publication) {
        if let Some(client) = self.clients.if_awake_mut(name) {
            client.note_live(publication);
        }
    }
}
