//! Dead letters: a record that a consumer gives up is copied within its part and published, in the batch that moves
//! the consumer past it.

use super::super::StreamsService;
use super::CursorId;
use heronry_broker_engine::engine::streams::Part;
use heronry_broker_engine::engine::{Engine, Event, Io, OPERATOR_RESOURCE, Output, Transaction};
use heronry_broker_engine::erasure::PROPERTY_ORIGINAL_PUBLISHER;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Publish};
use heronry_broker_engine::link::streams::{
    Consumer, DeadLetter, PROPERTY_ORIGINAL_ID, PROPERTY_ORIGINAL_TOPIC, PROPERTY_REASON, Record, Rejected,
};
use heronry_mqtt::{Properties, Property};
use heronry_rows::RowsError;

/// Dead letters in one batch, and the bytes after which it ends.
const BATCH: (usize, usize) = (64, 64 << 10);

/// Characters of a reason; the rest is cut off.
const REASON_CHARS_MAX: usize = 512;

impl StreamsService<'_> {
    /// Makes dead letters of the last records that a cursor has given up, unless they are done meanwhile.
    pub(super) fn give_up_next(&mut self, id: CursorId, most: usize, io: &mut Io<'_>) -> Result<(), RowsError> {
        let Some(cursor) = self.streams.consumers.cursors.get_mut(&id) else {
            return Ok(());
        };
        let mut records = cursor.given_up.split_off(cursor.given_up.len().saturating_sub(most));
        records.retain(|rejected| cursor.is_open(rejected.at));
        self.give_up(id, records, io)
    }

    /// Makes dead letters of these records, in batches of their own. A sink has done all records before each of them.
    pub(super) fn give_up(
        &mut self,
        id: CursorId,
        mut records: Vec<Rejected>,
        io: &mut Io<'_>,
    ) -> Result<(), RowsError> {
        records.sort_by_key(|rejected| rejected.at);
        records.dedup_by_key(|rejected| rejected.at);
        let mut records = records.into_iter().peekable();
        while records.peek().is_some()
            && let Some(cursor) = self.streams.consumers.cursors.get_mut(&id)
            && let Some(part) = self.engine.parts().get(cursor.part).cloned()
        {
            let (mut found, mut bytes) = (Vec::new(), 0);
            while found.len() < BATCH.0
                && bytes < BATCH.1
                && let Some(rejected) = records.next()
            {
                let stored = part.record(io.rows, rejected.at)?;
                bytes += stored
                    .as_ref()
                    .map_or(0, |stored| prost::Message::encoded_len(&stored.record));
                found.push((rejected, stored.filter(|stored| stored.record.dead_letter.is_none())));
            }
            let (mut transaction, before) = (Transaction::of_shard(), cursor.counts.dead_letters);
            for (Rejected { at, reason }, stored) in found {
                match (&stored, cursor.consumer.is_sink) {
                    (Some(stored), true) => cursor.pass_over(stored.mark, false),
                    (None, true) => {}
                    (_, false) => {
                        cursor.counts.missed += u64::from(stored.is_none() && cursor.ledger.entry(at).is_some());
                        cursor.finish(at);
                    }
                }
                if let Some(stored) = stored {
                    cursor.counts.dead_letters += 1;
                    write(
                        self.engine,
                        &mut transaction,
                        (&part, &cursor.consumer),
                        &stored.record,
                        &reason,
                        io,
                    );
                }
            }
            let count = cursor.counts.dead_letters - before;
            io.out.push(Output::Count(Event::Consumer("dead-letter", count)));
            self.save(&mut transaction, id);
            self.engine.finish(transaction, io);
        }
        Ok(())
    }
}

fn write(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (part, consumer): (&Part, &Consumer),
    record: &Record,
    reason: &str,
    io: &mut Io<'_>,
) {
    let is_printable = |c: &char| !c.is_control() && heronry_xmpp::xml::are_chars(c.encode_utf8(&mut [0; 4]));
    let why = DeadLetter {
        consumer: consumer.name.clone(),
        reason: reason.chars().filter(is_printable).take(REASON_CHARS_MAX).collect(),
        original_at: record.at,
        generation: consumer.id,
    };
    engine.append_dead_letter(transaction, part.id, record, &why);
    let publisher = format!("{}/{OPERATOR_RESOURCE}", part.domain);
    let properties = Properties::new(record.message.properties.clone()).unwrap_or_default();
    let is_reason = |it: Property| matches!(it, Property::User(name, _) if name.as_str() == PROPERTY_REASON);
    // A stream may record the topic of its own dead letters.
    if record.publisher == publisher && properties.iter().any(is_reason) {
        return;
    }
    // The record may be older than the rules.
    let is_closed = record.is_closed || engine.config().policies.rules_of(&part.domain).is_some();
    let message = message_of(consumer, (record, is_closed), &properties, &why.reason);
    let topic = format!("{}.{}/{}", engine.config().pubsub_label, part.domain, message.topic);
    let to = engine.config().shard_of(&topic);
    let publish = Publish {
        topic,
        publisher,
        message,
        // It is no will: the topic takes it as a message that has been acknowledged.
        connection: 1,
        ..Publish::default()
    };
    engine.enqueue_effect(transaction, to, EffectBody::Publish(publish).into(), io);
}

/// The message for the topic of dead letters. That has other readers than the record's own topic, so of a closed record
/// it tells only the id.
fn message_of(
    consumer: &Consumer,
    (record, is_closed): (&Record, bool),
    properties: &Properties,
    reason: &str,
) -> Message {
    let user = |name: &str, value: &str| Property::User(name.into(), value.into());
    let id = user(PROPERTY_ORIGINAL_ID, &record.id().to_string());
    let mut message = Message {
        topic: match &*consumer.dead_letter_topic {
            "" => format!("dead-letters/{}/{}", consumer.stream, consumer.name),
            topic => topic.to_owned(),
        },
        qos: 1,
        ..Message::default()
    };
    let properties: Properties = if is_closed {
        let reason = "not all accounts may read this record: see `heronry stream read --dead-letters`";
        [id, user(PROPERTY_REASON, reason)].into_iter().collect()
    } else {
        message.payload = record.message.payload.clone();
        let names = [
            PROPERTY_ORIGINAL_ID,
            PROPERTY_ORIGINAL_TOPIC,
            PROPERTY_ORIGINAL_PUBLISHER,
            PROPERTY_REASON,
        ];
        let is_own = |it: &Property| matches!(it, Property::User(name, _) if names.contains(&name.as_str()));
        let own = [
            id,
            user(PROPERTY_ORIGINAL_TOPIC, &record.message.topic),
            user(PROPERTY_ORIGINAL_PUBLISHER, &record.publisher),
            user(PROPERTY_REASON, reason),
        ];
        properties.iter().filter(|it| !is_own(it)).chain(own).collect()
    };
    message.properties = properties.bytes().clone();
    message
}
