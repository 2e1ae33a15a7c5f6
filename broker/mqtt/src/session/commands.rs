//! Clients of devices that get commands (`docs/decisions/0060-commands.md`): the things service asks which of them would get
//! one, and hears when that may have changed, and what may be an answer. It gets a receipt when a command leaves the queue of
//! a persistent session, in the batch that takes it out.

use super::index::Wanted;
use super::profiles::may_copy;
use super::queue::read_queue;
use super::things::is_momentary;
use super::{Sessions, State};
use heronry_broker_engine::engine::rights::{Denial, Facts, ReadCheck, check_read};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Member, Publish, account_of};
use heronry_broker_engine::link::mqtt::things::{Attempt, CommandReceipt, Commanded, Outcome};
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::topic_index::{is_private, unqualified};
use heronry_broker_pubsub::topic::things::Receivers;
use heronry_broker_things::{Task, answer_filters, attempts_awaited, why_withheld};
use heronry_mqtt::topic;
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::BareJid;

/// The rows of a restored queue among which a command is looked for, from when it was sent.
const LOOKED_AT_MAX: usize = 256;

impl Sessions {
    /// See [`Listeners::receivers`](heronry_broker_pubsub::topic::things::Listeners::receivers). Of a client's matching
    /// subscriptions, one with the highest QoS counts.
    pub(super) fn receivers(
        &self,
        engine: &Engine,
        rows: &dyn Rows,
        account: &str,
        topic: &str,
    ) -> Result<Receivers, Denial> {
        let facts = &Facts::new(engine.config(), rows, engine.own_slot());
        let (mut receivers, mut denial, clients) = (Receivers::default(), None, [account, "/"].concat());
        let index = self.subscriptions.view(Wanted::of_clients(topic, &clients), rows);
        let matching = index.matching_by_owner(topic, &clients);
        let own = Vec::from_iter(matching.take_while(|(name, ..)| name.starts_with(&clients)));
        for of_client in own.chunk_by(|one, other| one.0 == other.0) {
            let Some(&(name, _, &options)) = of_client.iter().max_by_key(|(.., options)| options.qos) else {
                continue;
            };
            let client = self.read_in(engine, rows, name);
            if client.as_ref().is_some_and(|client| client.state == State::Inherited) {
                self.inherited.want(name);
            }
            let Some(client) = client.filter(|client| client.state == State::Connected) else {
                continue;
            };
            if !is_private(unqualified(topic))
                && let Err(refusal) = check_read(facts, &client.party(name), ReadCheck::Topic(topic))
            {
                denial = Some(refusal);
                continue;
            }
            receivers.newest = receivers.newest.max(client.connection);
            if client.is_persistent && options.qos > 0 {
                receivers.persistent.push(name.to_owned());
            }
            let (client, share) = (name.to_owned(), None);
            receivers.members.push(Member { client, options, share });
        }
        match denial {
            Some(denial) if receivers.members.is_empty() => Err(denial),
            _ => Ok(receivers),
        }
    }

    /// A client has subscribed, or is back with its subscriptions: it gets the commands that wait for that. A next leader
    /// looks again when the connection resumes.
    pub(super) fn offer_commands(&self, engine: &mut Engine, name: &str, io: &Io<'_>) {
        if self.has_commands.get()
            && self.is(engine, name, io, |client| client.subscriptions > 0)
            && answer_filters(engine, account_of(name), io).is_some()
            && let Ok(account) = BareJid::parse(account_of(name))
        {
            engine.defer(Task::Advance(account));
        }
    }

    /// Whether a row has to be read to tell if a client's publish answers a command.
    #[inline]
    pub(super) fn may_answer(&self, name: &str) -> bool {
        self.has_commands.get() && !self.clients.is_awake_and(name, |client| client.known.owes_no_answer())
    }

    /// Gives the things service an admitted publish if a command awaits its answer at that topic, and returns whether it does.
    pub(super) fn report_answer(&self, engine: &mut Engine, publish: &Publish, io: &Io<'_>) -> bool {
        let (name, message) = (&*publish.publisher, &publish.message);
        let filters = answer_filters(engine, account_of(name), io).unwrap_or_default();
        if let Some(client) = self.clients.if_awake(name) {
            client.known.set_owes_no_answer(filters.is_empty());
        }
        let is_awaited = filters.iter().any(|filter| topic::matches(filter, &message.topic));
        if is_awaited {
            let is_labelled = may_copy(engine, name, message).is_none();
            engine.defer(Task::Answer(Box::new(publish.clone()), is_labelled));
        }
        is_awaited
    }

    /// A session is over, and with it the commands in its queue or on their way there.
    pub(super) fn abandon_commands(
        &self,
        engine: &mut Engine,
        transaction: &mut Transaction,
        name: &str,
        io: &mut Io<'_>,
    ) {
        if self.has_commands.get() {
            for attempt in attempts_awaited(engine, name, io) {
                send_receipt(
                    engine,
                    transaction,
                    (name, &[attempt.into()]),
                    Outcome::SessionEnded,
                    io,
                );
            }
        }
    }
}

/// A client returns to a restored session. A backup leaves out effects that are under way, so the queue may lack a command
/// that would otherwise hold the line until it expires.
pub(super) fn report_unrestored(engine: &mut Engine, transaction: &mut Transaction, name: &str, io: &mut Io<'_>) {
    for attempt in attempts_awaited(engine, name, io) {
        let rows = read_queue(engine, name, attempt.sent.unwrap_or_default(), LOOKED_AT_MAX, io);
        let is_other = |row: &QueueRow| Attempt::of(&row.commands) != Some(&attempt);
        if rows.is_some_and(|rows| rows.len() < LOOKED_AT_MAX && rows.iter().all(|(_, row)| is_other(row))) {
            send_receipt(engine, transaction, (name, &[attempt.into()]), Outcome::NotRestored, io);
        }
    }
}

/// Whether a row is a message of the things service that its client must no longer be sent. `is_old`: it was queued before
/// the client's connection began. `is_open`: it has QoS 2 and may have been sent, so no new message can replace it.
#[inline]
pub(super) fn is_outdated(
    engine: &Engine,
    name: &str,
    row: &QueueRow,
    is_old: bool,
    is_open: bool,
    io: &Io<'_>,
) -> bool {
    match Attempt::of(&row.commands) {
        Some(attempt) if attempt.sent.is_some() => {
            why_withheld(engine, name, attempt, is_old && !is_open, io).is_some()
        }
        _ => is_old && is_momentary(row) && row.commands.iter().all(|command| command.until <= io.now.0),
    }
}

/// Tells the things service what has become of a message for a client, if that is an [`Attempt`].
#[cold]
pub(super) fn send_receipt(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (name, commands): (&str, &[Commanded]),
    outcome: Outcome,
    io: &mut Io<'_>,
) {
    enqueue_receipt(engine, transaction, (name, 0, commands), outcome, io);
}

/// As [`send_receipt`], for the row of a queue that has this key, and that this connection has been sent.
#[cold]
pub(super) fn send_receipt_for_row(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (name, connection, key): (&str, u64, &Key),
    outcome: Outcome,
    io: &mut Io<'_>,
) {
    let row: QueueRow = engine.row_or_log(key, io).unwrap_or_default();
    enqueue_receipt(engine, transaction, (name, connection, &row.commands), outcome, io);
}

fn enqueue_receipt(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (name, connection, commands): (&str, u64, &[Commanded]),
    outcome: Outcome,
    io: &mut Io<'_>,
) {
    if let Some(attempt) = Attempt::of(commands).filter(|_| outcome != Outcome::Outdated) {
        let receipt = EffectBody::Receipt(CommandReceipt {
            client: name.to_owned(),
            attempt: attempt.clone(),
            outcome: outcome.into(),
            connection,
        });
        let home = engine.config().shard_of(account_of(name));
        engine.enqueue_effect(transaction, home, receipt.into(), io);
    }
}
