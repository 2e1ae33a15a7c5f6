//! The slow start of requests after a failure. A request that is too much for the target or a proxy would fail for ever,
//! and the target may store its records each time.

use std::time::Duration;

/// How many records a request may have: one at first, and more after each that is taken in good time.
pub(super) struct SlowStart {
    records_max: usize,
    /// Up to here the count doubles, and then it grows by one.
    threshold: usize,
    timeout: Duration,
    /// The time of the quickest request, which fewer records would not shorten.
    latency: Duration,
}

impl SlowStart {
    /// `failed_records` are those of the request that has ended the last slow start.
    pub(super) fn new(timeout: Duration, failed_records: Option<usize>) -> Self {
        Self {
            records_max: 1,
            threshold: failed_records.map_or(usize::MAX, |count| count / 2),
            timeout,
            latency: timeout,
        }
    }

    pub(super) const fn records_max(&self) -> usize {
        self.records_max
    }

    /// The target has taken so many records in this time.
    pub(super) fn taken(&mut self, records: usize, took: Duration) {
        self.latency = self.latency.min(took);
        let is_quick = took.saturating_sub(self.latency) < self.timeout.saturating_sub(self.latency) / 3;
        if is_quick && records >= self.records_max {
            self.records_max = (records * 2).min(self.threshold).max(records + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_grow_as_long_as_they_fit_the_timeout() {
        for (latency_ms, record_ms, reached) in [(10, 100, 128), (20_000, 0, 1024), (20_000, 100, 64)] {
            let mut start = SlowStart::new(Duration::from_secs(30), None);
            for _ in 0..10 {
                let records = start.records_max();
                start.taken(records, Duration::from_millis(latency_ms + record_ms * records as u64));
            }
            assert_eq!(start.records_max(), reached);
        }
    }
}
