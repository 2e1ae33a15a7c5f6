//! The instants of points that have a device's time. InfluxDB keeps one value for a series, a field and an instant, and
//! many readings may have the same second.
//!
//! A record alone does not say whether its instant is taken, and a sink reads nothing in InfluxDB. So it remembers its
//! latest values, and how far the forgotten ones reach. A reading within that reach is in doubt, and is warned of.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    mem::{replace, take},
    time::{Duration, Instant},
};

use heronry_mqtt::relay::digest;

use crate::{Context, Position, Problem, Record, RecordId};

/// Values that are remembered at least. Full twice: the older half is forgotten.
const VALUES_MAX: usize = 1 << 16;

/// Series that have a horizon of their own. Full: the latest horizon counts for all.
const SERIES_MAX: usize = 1 << 18;

/// Bytes of payloads after which a new connection reads no earlier records.
const RECALLED_BYTES_MAX: usize = 32 << 20;

/// The most nanoseconds by which a point is moved, so it keeps its millisecond. They are more than the remembered values.
const SHIFT_MAX: u64 = 999_999;

/// How long a warning lasts after the last reading in doubt.
const WARNS_FOR: Duration = Duration::from_secs(300);

/// The latest values of a sink, by the hash of series, field and instant. Times are nanoseconds since the Unix epoch.
#[derive(Default)]
pub(super) struct Instants {
    hasher: RandomState,
    newer: HashMap<u64, Claim>,
    older: HashMap<u64, Claim>,
    /// The latest time that a forgotten value may have, by the hash of its series.
    horizons: HashMap<u64, i64>,
    /// The horizon of other series; `None` while nothing is forgotten.
    horizon: Option<i64>,
    /// The first of the recent records in doubt, and when the last one came.
    doubt: Option<(RecordId, Instant)>,
}

/// The reading that a value belongs to.
#[derive(Clone, Copy)]
struct Claim {
    reading: u64,
    series: u64,
    time: i64,
}

/// The records before a sink's position, from which a new connection learns the taken instants.
pub(super) struct Recalled {
    /// Oldest first.
    pub(super) records: Vec<Record>,
    /// When the latest record that is not among them may have arrived, in microseconds.
    pub(super) missing_until: Option<u64>,
}

impl Instants {
    /// The memory of a sink that has written unknown records until that microsecond. Their arrival stands for their time.
    pub(super) fn after(missing_until: Option<u64>) -> Self {
        Self {
            horizon: missing_until.map(|at| i64::try_from(at.saturating_mul(1000)).unwrap_or(i64::MAX)),
            ..Self::default()
        }
    }

    /// The instant for the point of a record: its `time`, unless it would replace a value of another reading there. A
    /// record with the same topic and payload is the same reading, and gets the same instant.
    pub(super) fn claim(&mut self, series: &str, fields: &[&str], time: i64, record: &Record) -> i128 {
        let reading = digest("", &[record.topic.as_bytes(), &record.payload].concat());
        let (series, own) = (self.hasher.hash_one(series), i128::from(time));
        let keys_at = |at: i128| Vec::from_iter(fields.iter().map(|field| self.hasher.hash_one((series, field, at))));
        let claim_of = |key: &u64| self.newer.get(key).or_else(|| self.older.get(key));
        let is_free = |key: &u64| claim_of(key).is_none_or(|it| it.reading == reading);
        let shifted = (0..SHIFT_MAX).map(|step| own + 1 + i128::from((reading % SHIFT_MAX + step) % SHIFT_MAX));
        let mut instants = std::iter::once(own).chain(shifted).map(|at| (at, keys_at(at)));
        let (at, keys) = instants
            .find(|(_, keys)| keys.iter().all(is_free))
            .unwrap_or((own, Vec::new()));
        let may_be_forgotten = self.horizon_of(series).is_some_and(|horizon| time <= horizon);
        if may_be_forgotten && at == own && keys.iter().any(|key| claim_of(key).is_none()) {
            self.doubt = Some((self.first_in_doubt().unwrap_or(record.id), Instant::now()));
        }
        if let Some(horizon) = self.horizon {
            // A device whose clock is behind is in doubt once, and not with each reading.
            self.raise_horizon(series, time.min(horizon));
        }
        if self.newer.len() >= VALUES_MAX {
            for forgotten in replace(&mut self.older, take(&mut self.newer)).into_values() {
                self.raise_horizon(forgotten.series, forgotten.time);
            }
        }
        let claim = Claim { reading, series, time };
        self.newer.extend(keys.into_iter().map(|key| (key, claim)));
        at
    }

    /// Ends the warning: the records so far were only recalled.
    pub(super) const fn dismiss_doubt(&mut self) {
        self.doubt = None;
    }

    /// See [`Target::warning`](crate::Target::warning).
    pub(super) fn warning(&self) -> Option<String> {
        let first = self.first_in_doubt()?;
        Some(format!(
            "it writes, but readings from the record {first} on have older times than it remembers, and may have \
             replaced others with equal tags and times: make `id` a tag, or the device's time a field"
        ))
    }

    fn first_in_doubt(&self) -> Option<RecordId> {
        let (first, last) = self.doubt?;
        (last.elapsed() < WARNS_FOR).then_some(first)
    }

    fn horizon_of(&self, series: u64) -> Option<i64> {
        self.horizons.get(&series).copied().or(self.horizon)
    }

    fn raise_horizon(&mut self, series: u64, time: i64) {
        if self.horizons.len() >= SERIES_MAX {
            self.horizon = self.horizon.max(take(&mut self.horizons).into_values().max());
        }
        let horizon = self.horizons.entry(series).or_insert(time);
        *horizon = time.max(*horizon);
    }
}

impl Recalled {
    /// Reads back from the position, as far as a running sink remembers. `began` has the sink's first record in
    /// each part. The reading may end before that: the stream deletes records, and other topics may fill a page.
    pub(super) async fn read(context: &Context, began: &Position) -> Result<Self, Problem> {
        let (mut records, mut bytes, mut unread) = (Vec::new(), 0, context.position.clone());
        let mut missing = unread.clone();
        while !unread.is_empty() && records.len() < VALUES_MAX && bytes < RECALLED_BYTES_MAX {
            let page = context.cluster.passed(&unread).await?;
            // The oldest record of a part comes last. A part without any is read no further.
            let before = |record: &Record| (record.id.part, record.id.at.saturating_sub(1));
            unread = page.iter().rev().map(before).collect();
            missing.extend(&unread);
            bytes += page.iter().map(|record| record.payload.len()).sum::<usize>();
            records.extend(page);
        }
        records.sort_by_key(|record| record.id);
        missing.retain(|part, at| unread.contains_key(part) || began.get(part).is_some_and(|first| *first <= *at));
        Ok(Self {
            records,
            missing_until: missing.into_values().max(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        Settings,
        testing::{Memory, context, record},
    };

    /// Whether a reading of this series and time is warned of.
    fn is_doubted(instants: &mut Instants, series: &str, time: i64) -> bool {
        instants.dismiss_doubt();
        instants.claim(series, &["t"], time, &record(1, "a", "new"));
        instants.warning().is_some()
    }

    #[test]
    fn only_a_reading_among_forgotten_ones_of_its_series_is_warned_of() {
        let (mut instants, count) = (Instants::default(), 2 * VALUES_MAX as i64 + 1);
        for second in 0..count {
            instants.claim("s", &["t"], second * 1_000_000_000, &record(1, "a", "old"));
        }
        assert_eq!(instants.warning(), None);
        assert!(is_doubted(&mut instants, "s", 0));
        assert!(!is_doubted(&mut instants, "s", (count - 1) * 1_000_000_000));
        assert!(!is_doubted(&mut instants, "other", 0));
    }

    #[test]
    fn a_clock_that_is_behind_is_warned_of_once_after_a_restart() {
        let mut instants = Instants::after(Some(9));
        let readings = [("slow", 1), ("slow", 2), ("right", 9001), ("right", 9000)];
        let doubts = readings.map(|(series, time)| is_doubted(&mut instants, series, time));
        assert_eq!(doubts, [true, false, false, true]);
    }

    #[tokio::test]
    async fn a_new_connection_knows_which_records_it_has_not_read_again() {
        let cluster = Arc::<Memory>::default();
        *cluster.passed.lock().unwrap() = Vec::from_iter((11..=70_010).map(|at| record(at, "a", "")));
        let recall = async |at: u64, began: Option<u64>| {
            let mut context = context(Settings::default(), &cluster);
            context.position = Position::from([(0, at)]);
            let began = Position::from_iter(began.map(|at| (0, at)));
            let recalled = Recalled::read(&context, &began).await.unwrap();
            (recalled.records.len(), recalled.missing_until)
        };
        assert_eq!(recall(3010, Some(11)).await, (3000, None));
        assert_eq!(recall(70_010, Some(11)).await, (66_000, Some(4010)));
        // The stream has deleted the first records, or all.
        assert_eq!(recall(3010, Some(5)).await, (3000, Some(10)));
        assert_eq!(recall(9, Some(5)).await, (0, Some(9)));
        assert_eq!(recall(9, None).await, (0, None));
    }
}
