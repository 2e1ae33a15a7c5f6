//! Reports as records: the values that reach a twin, in one JSON form for all protocols, for the streams that ask for
//! them (`docs/data/streams.md`).

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

use crate::evaluation::Evaluation;
use heronry_broker_engine::engine::streams::{Claim, Entry};
use heronry_broker_engine::engine::{Engine, Event, Io, Output, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::streams::REPORTS;
use heronry_broker_engine::profiles::{Said, Update};
use heronry_mqtt::{Properties, Property};
use heronry_rows::Write;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::{NodeRef, ValueType, json as forms};

/// The user property with the time of a report's values.
const TIME: &str = "time";

/// Notes fields that the home has reported: a message for each node and time that a stream records.
pub(crate) fn note(cx: &mut Evaluation<'_>, updates: &[Update]) {
    let catalogs = cx.engine.catalogs();
    if catalogs.is_empty() || cx.engine.feature_level() < levels::UNIQUE_RECORDS {
        return;
    }
    let mut reports = BTreeMap::<_, Map<_, _>>::new();
    let updates = Vec::from_iter(updates.iter().filter(|update| update.said != Said::Gone));
    for alike in updates
        .chunk_by(|left, right| left.field.node == right.field.node && left.field.timestamp == right.field.timestamp)
    {
        let first = &alike[0].field;
        let topic = topic_of(&cx.home, &first.node);
        if catalogs.recording(cx.home.domain(), &topic).next().is_some() {
            let values = reports.entry((&first.timestamp, &first.node, topic)).or_default();
            values.extend(alike.iter().map(|update| (update.field.name.clone(), value_of(update))));
        }
    }
    for ((time, _, topic), values) in reports {
        let properties = [
            Property::ContentType("application/json".into()),
            Property::User(TIME.into(), time.as_str().into()),
        ];
        let message = Message {
            properties: Properties::from_iter(properties).bytes().clone(),
            ..super::json::message(topic, &values.into())
        };
        let message = cx.engine.config().with_default_label(cx.home.domain(), message);
        cx.caused.reports.push(message);
    }
}

/// Appends what an evaluation has [noted](note), in the transaction of the twin. Records beyond
/// `limits.streams.copies_bytes_max` are left out.
pub(crate) fn append(
    engine: &mut Engine,
    transaction: &mut Transaction,
    thing: &BareJid,
    reports: &[Message],
    io: &mut Io<'_>,
) {
    let mut room = engine.config().limits.streams.copies_bytes_max;
    for message in reports {
        if room == 0 {
            io.out.push(Output::Count(Event::Stream("left-out", 1)));
            continue;
        }
        let entry = Entry {
            domain: thing.domain(),
            publisher: thing.as_str(),
            message,
            is_closed: true,
            is_private: true,
            is_relayed: false,
            // A full stream does not keep a twin from being up to date.
            claim: Claim::Unrefusable,
            packet_id: 0,
            home: Some(thing.as_str()),
            may_repeat: true,
        };
        let written = transaction.writes.len();
        engine.append_record(transaction, &entry, io);
        room = room.saturating_sub(transaction.writes[written..].iter().map(Write::size).sum());
    }
}

/// As a thing writes it in `$things/report`.
fn value_of(Update { field, said, .. }: &Update) -> Json {
    let whole = field
        .value
        .text
        .parse::<i64>()
        .ok()
        .filter(|_| field.value.type_ == ValueType::Number);
    match whole.map_or_else(|| forms::of_value(&field.value), Json::from) {
        _ if *said != Said::Value => Json::Null,
        value if field.unit.is_empty() => value,
        value => json!({"value": value, "unit": field.unit}),
    }
}

/// The thing's name, and the id, source and partition of a node as far as it has them, each as one level.
fn topic_of(thing: &BareJid, node: &NodeRef) -> String {
    let mut topic = REPORTS.to_owned();
    for level in [
        thing.local().unwrap_or_default(),
        &node.id,
        &node.source,
        &node.partition,
    ] {
        for character in level.chars() {
            match character {
                '/' | '+' | '#' | '%' | '\0'..' ' => topic.extend(["%".to_owned(), format!("{:02X}", character as u8)]),
                _ => topic.push(character),
            }
        }
        topic.push('/');
    }
    topic.truncate(topic.trim_end_matches('/').len());
    topic
}
