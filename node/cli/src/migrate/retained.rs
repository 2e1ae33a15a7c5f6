//! Reader of a running mosquitto's retained values.
//!
//! mosquitto queues all values of a subscription at once, and drops those that pass its limits without telling the
//! client. So the topics are listed first, with QoS 0, which most versions do not limit. That SUBSCRIBE ends with a topic
//! that is known to have a value: a queue that has overflowed drops all that follows, so if this value comes, all have.
//! Then the values are fetched by name, with their own QoS and a few at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Instant,
};

use heronry_mqtt::{Properties, Property, Publish, QoS, Text};
use heronry_node_admin::mqtt_client::Connection;
use heronry_proto::admin::RetainedValue;

/// How often the topics are asked for. The first time only finds the last filter for the others.
const ATTEMPTS: usize = 6;

/// The most topics in one SUBSCRIBE, which is below the default of `max_queued_messages`, and the most bytes.
const TOPICS_AT_ONCE: usize = 900;
const SUBSCRIBE_BYTES_MAX: usize = 64 << 10;

/// What was read.
#[derive(Debug, Default)]
pub(super) struct Retained {
    /// By topic, each with the time at which it came.
    values: BTreeMap<Text, (Publish, Instant)>,
    /// Whether mosquitto has dropped some of the list.
    pub(super) has_overflowed: bool,
}

impl Retained {
    /// Reads the values below these filters.
    pub(super) fn read(connection: &mut Connection, filters: &[Text]) -> io::Result<Self> {
        let (topics, is_whole) = list(connection, filters)?;
        let mut retained = Self {
            values: BTreeMap::new(),
            has_overflowed: !is_whole,
        };
        let bytes_max = connection.packet_bytes_max.min(SUBSCRIBE_BYTES_MAX) / 2;
        let mut rest = &topics[..];
        while !rest.is_empty() {
            let bytes = rest.iter().take(TOPICS_AT_ONCE).scan(0, |bytes, topic| {
                *bytes += topic.bytes().len() + 3;
                Some(*bytes)
            });
            let (some, others) = rest.split_at(bytes.take_while(|bytes| *bytes <= bytes_max).count().max(1));
            retained.fetch(connection, some)?;
            rest = others;
        }
        Ok(retained)
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    /// The values, each with the expiry that is left when it is taken. Those that have expired are skipped.
    pub(super) fn into_values(self) -> impl Iterator<Item = RetainedValue> {
        self.values.into_values().filter_map(|(publish, came)| {
            let aged = |property| match property {
                Property::MessageExpiry(seconds) => seconds
                    .checked_sub(came.elapsed().as_secs() as u32)
                    .map(Property::MessageExpiry),
                property => Some(property),
            };
            Some(RetainedValue {
                topic: publish.topic.as_str().to_owned(),
                properties: publish
                    .properties
                    .iter()
                    .map(aged)
                    .collect::<Option<Properties>>()?
                    .bytes()
                    .clone(),
                qos: publish.qos as u32,
                payload: publish.payload,
            })
        })
    }

    /// Asks for the values of topics, and for the missing ones again in halves. One alone passes every limit, so a
    /// value that does not come then has been deleted.
    fn fetch(&mut self, connection: &mut Connection, topics: &[Text]) -> io::Result<()> {
        connection.query(topics, QoS::ExactlyOnce, |value| {
            self.values.insert(value.topic.clone(), (value, Instant::now()));
        })?;
        let missing = Vec::from_iter(topics.iter().filter(|topic| !self.values.contains_key(*topic)).cloned());
        if topics.len() == 1 || missing.is_empty() {
            return Ok(());
        }
        missing
            .chunks(missing.len().div_ceil(2))
            .try_for_each(|half| self.fetch(connection, half))
    }
}

/// The topics with values, and whether these are known to be all.
fn list(connection: &mut Connection, filters: &[Text]) -> io::Result<(Vec<Text>, bool)> {
    let (mut topics, mut last) = (Vec::new(), None::<Text>);
    let mut is_whole = false;
    for _ in 0..ATTEMPTS {
        let before = topics.len();
        let filters = Vec::from_iter(filters.iter().chain(&last).cloned());
        // A copy, since a topic shares the memory of its payload.
        connection.query(&filters, QoS::AtMostOnce, |value| {
            topics.push(Text::from(value.topic.as_str()));
        })?;
        let came = &topics[before..];
        is_whole = came.is_empty() || came.iter().filter(|topic| Some(*topic) == last.as_ref()).count() > 1;
        last = came.first().cloned();
        if is_whole {
            break;
        }
    }
    Ok((Vec::from_iter(BTreeSet::from_iter(topics)), is_whole))
}
