//! Relayed records: what the bridge of another Heronry sends (`docs/decisions/0053-bad-days.md`).
//!
//! The session of a trusted bridge notes the spans of the other stream that have crossed, in the transaction that
//! publishes a record. A refused record leaves a gap, so its repeat is taken. A span is of one epoch, so that of a copy
//! of the site's disks covers no record of the original. CONNACK names the end of each part's last span, by which a site
//! finds out about a copy that was made while it ran.

use std::collections::BTreeMap;

use super::{Client, qualified};
use crate::rows::{client_key, split_key};
use heronry_broker_engine::engine::rights::{Facts, Target, may_write};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::Crossed;
use heronry_broker_engine::link::mqtt::peer::Publish;
use heronry_broker_engine::policy::{Action, Subject};
use heronry_broker_engine::tables::{SHARD_SLOTS, Table};
use heronry_mqtt::Properties;
use heronry_mqtt::relay::{CROSSED_PARTS_MAX, Hop, digest};
use heronry_rows::{Key, Rows as _};
use prost::Message as _;

/// A bridge is trusted if an access rule lets it publish to this topic, which `#` does not match.
const RIGHT: &str = "$relay";

/// Spans of one part. Full: the oldest is forgotten, and its records could cross again.
const SPANS_MAX: usize = 32;

/// What has crossed of one part.
#[derive(Clone, PartialEq, prost::Message)]
struct CrossedRow {
    #[prost(uint64, tag = "2")]
    stream: u64,
    #[prost(uint64, tag = "3")]
    generation: u64,
    /// The time after which each span begins, by its last time.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    spans: BTreeMap<u64, u64>,
    /// The same of the former stream or generation. A restored site sends records of two streams, and the original of
    /// a copy may still run.
    #[prost(message, optional, boxed, tag = "5")]
    other: Option<Box<Self>>,
    /// The [epoch](Hop::epoch) of each span, by its last time; a span of an older program has none.
    #[prost(btree_map = "uint64, fixed32", tag = "6")]
    epochs: BTreeMap<u64, u32>,
}

impl CrossedRow {
    fn epoch_of(&self, last: u64) -> u32 {
        self.epochs.get(&last).copied().unwrap_or_default()
    }

    fn covers(&self, hop: &Hop) -> bool {
        let mut later = self.spans.range(hop.at..);
        later.any(|(last, after)| *after < hop.at && self.epoch_of(*last) == hop.epoch)
    }

    /// Adds a record to the span that ends with its predecessor, or begins one with it.
    fn add(&mut self, hop: &Hop) {
        let goes_on = self.epoch_of(hop.after) == hop.epoch;
        let begun = goes_on.then(|| self.spans.remove(&hop.after)).flatten();
        self.spans.insert(hop.at, begun.unwrap_or(hop.after));
        self.epochs.insert(hop.at, hop.epoch);
        if self.spans.len() > SPANS_MAX {
            self.spans.pop_first();
        }
        self.epochs.retain(|last, _| self.spans.contains_key(last));
    }
}

impl Client {
    /// Whether a message has been published here before: it is a repeat, or has left by a bridge and come back.
    pub(super) fn has_relayed(&self, engine: &Engine, publish: &Publish, io: &Io<'_>) -> bool {
        let hops = hops_of(publish);
        let Some((last, earlier)) = hops.split_last() else {
            return false;
        };
        let mut own = engine.catalogs().of(Subject::at(&publish.publisher, None).domain());
        let has_crossed = || crossed(engine, publish, last, io).is_some_and(|(_, row)| row.covers(last));
        let own_hop = own.find_map(|it| earlier.iter().rfind(|hop| hop.stream == it.stream.copy()));
        own_hop.is_some_and(|hop| hop.digest == digest(&publish.message.topic, &publish.message.payload))
            || (self.is_trusted_bridge(engine, &publish.publisher) && has_crossed())
    }

    /// Notes that a message is published, and returns whether a trusted bridge has relayed it.
    pub(super) fn note_relayed(
        &mut self,
        engine: &Engine,
        transaction: &mut Transaction,
        publish: &Publish,
        io: &Io<'_>,
    ) -> bool {
        let Some(hop) = hops_of(publish)
            .pop()
            .filter(|_| self.is_trusted_bridge(engine, &publish.publisher))
        else {
            return false;
        };
        if let Some((key, mut row)) = crossed(engine, publish, &hop, io) {
            row.add(&hop);
            self.has_received = true;
            transaction.put(key, &row);
        }
        true
    }

    /// Whether rules let it relay records.
    pub(super) fn is_trusted_bridge(&self, engine: &Engine, name: &str) -> bool {
        let config = engine.config();
        let party = self.party(name);
        let is_allowed = |right: String| {
            may_write(
                &Facts::without_rows(config),
                &party,
                (),
                &Target::Action(Action::Publish, &right),
            )
            .is_ok()
        };
        engine.feature_level() >= levels::RELAYS
            && config.policies.rules_of(party.domain()).is_some()
            && qualified(config, name, RIGHT).is_some_and(is_allowed)
    }
}

/// The last records that have crossed in a session; `None` if its rows cannot be read.
pub(super) fn last_crossed(engine: &Engine, name: &str, io: &Io<'_>) -> Option<Vec<Crossed>> {
    let prefix = client_key(engine, Table::MqttReceived, name, &[]);
    // The table has the packet identifiers of QoS 2 too.
    let rows_max = usize::from(SHARD_SLOTS) + usize::from(u16::MAX);
    let rows = engine.rows(io).scan(&prefix, &prefix, rows_max);
    let rows = rows.inspect_err(|error| tracing::error!(%error, "rows cannot be read"));
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (key, row) in rows.ok()? {
        let part = split_key(&key).and_then(|(_, rest)| rest.try_into().ok());
        let Some(part) = part.map(u16::from_be_bytes) else {
            continue;
        };
        let row = CrossedRow::decode(row).unwrap_or_default();
        for it in std::iter::once(&row).chain(row.other.as_deref()) {
            let last = it.spans.last_key_value().map(|(at, _)| (u32::from(part), *at));
            all.entry((it.stream, it.generation)).or_default().extend(last);
        }
    }
    let named = all.iter().flat_map(|(&(stream, generation), last)| {
        last.chunks(CROSSED_PARTS_MAX).map(move |last| Crossed {
            stream,
            generation,
            last: last.iter().copied().collect(),
        })
    });
    Some(named.collect())
}

fn hops_of(publish: &Publish) -> Vec<Hop> {
    Hop::all_in(&Properties::new(publish.message.properties.clone()).unwrap_or_default()).collect()
}

/// The row for a hop that can be repeated. Its key is shorter than those of packet identifiers in the same table.
fn crossed(engine: &Engine, publish: &Publish, hop: &Hop, io: &Io<'_>) -> Option<(Key, CrossedRow)> {
    let is_repeatable = publish.message.qos == 1 && hop.after < hop.at;
    let part = u16::try_from(hop.part)
        .ok()
        .filter(|part| is_repeatable && *part < SHARD_SLOTS)?;
    let key = client_key(engine, Table::MqttReceived, &publish.publisher, &part.to_be_bytes());
    let mut row: CrossedRow = engine.row_or_log(&key, io).unwrap_or_default();
    if (row.stream, row.generation) != (hop.stream, hop.generation) {
        let is_meant = |it: &CrossedRow| (it.stream, it.generation) == (hop.stream, hop.generation);
        let known = row.other.take().filter(|it| is_meant(it));
        row = CrossedRow {
            stream: hop.stream,
            generation: hop.generation,
            other: (!row.spans.is_empty()).then(|| Box::new(row)),
            ..known.map(|it| *it).unwrap_or_default()
        };
    }
    Some((key, row))
}
