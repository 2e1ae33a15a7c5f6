//! The instants of points that have a device's time. InfluxDB keeps one value for a series, a field and an instant, and
//! many readings may have the same second.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    mem::take,
};

use heronry_mqtt::relay::digest;

use crate::Record;

/// Values that are remembered at least. Full twice: the older half is forgotten.
const VALUES_MAX: usize = 1 << 16;

/// The most nanoseconds by which a point is moved, so it keeps its millisecond. They are more than the remembered values.
const SHIFT_MAX: u64 = 999_999;

/// The readings that the latest values belong to, by the hash of series, field and instant.
#[derive(Default)]
pub(super) struct Instants {
    hasher: RandomState,
    newer: HashMap<u64, u64>,
    older: HashMap<u64, u64>,
}

impl Instants {
    /// The instant for the point of a record: its `time`, unless it would replace a value of another reading there. A
    /// record with the same topic and payload is the same reading, and gets the same instant.
    pub(super) fn claim(&mut self, series: &str, fields: &[&str], time: i128, record: &Record) -> i128 {
        let reading = digest("", &[record.topic.as_bytes(), &record.payload].concat());
        let keys_at = |at: i128| Vec::from_iter(fields.iter().map(|field| self.hasher.hash_one((series, field, at))));
        let is_free = |key: &u64| {
            self.newer
                .get(key)
                .or_else(|| self.older.get(key))
                .is_none_or(|it| *it == reading)
        };
        let shifted = (0..SHIFT_MAX).map(|step| time + 1 + i128::from((reading % SHIFT_MAX + step) % SHIFT_MAX));
        let mut instants = std::iter::once(time).chain(shifted).map(|at| (at, keys_at(at)));
        let (at, keys) = instants
            .find(|(_, keys)| keys.iter().all(is_free))
            .unwrap_or((time, Vec::new()));
        if self.newer.len() >= VALUES_MAX {
            self.older = take(&mut self.newer);
        }
        self.newer.extend(keys.into_iter().map(|key| (key, reading)));
        at
    }
}
