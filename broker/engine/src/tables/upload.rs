//! Upload quota: the slots that an account was granted in its current period.

use crate::config::upload::UploadConfig;
use heronry_rows::{Timestamp, Value};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::http_upload;

/// The row of [`Table::UploadQuota`](crate::tables::Table::UploadQuota).
#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaRow {
    /// When the period ends, in seconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub(crate) until: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) files: u32,
    /// The bytes of its slots by when their files have expired, in seconds since the Unix epoch. Not below feature level
    /// 12.
    #[prost(btree_map = "uint64, uint64", tag = "160")]
    pub(crate) kept: std::collections::BTreeMap<u64, u64>,
}

/// The parts of the retention that [`QuotaRow::kept`] tells apart.
pub(crate) const KEPT_PARTS: u64 = 64;

/// The bytes of the files that a [`QuotaRow`] stands for, and when the first of them have expired.
pub(crate) fn kept_bytes(row: &Value, now: Timestamp) -> (u64, Option<Timestamp>) {
    let row = <QuotaRow as prost::Message>::decode(row.clone()).unwrap_or_default();
    let kept = || row.kept.range(now.0 / MICROS + 1..);
    let first = kept().next().map(|(until, _)| Timestamp(until.saturating_mul(MICROS)));
    (kept().map(|(_, bytes)| bytes).sum(), first)
}

impl QuotaRow {
    /// The row with one more slot of `bytes`, at `now` in seconds since the Unix epoch.
    ///
    /// # Errors
    /// `resource-constraint` with the end of the period.
    pub fn charge(mut self, bytes: u64, config: &UploadConfig, now: u64) -> Result<Self, StanzaError> {
        if now >= self.until {
            let until = now.saturating_add(config.quota_period.as_secs());
            (self.until, self.bytes, self.files) = (until, 0, 0);
        }
        self.bytes = self.bytes.saturating_add(bytes);
        self.files = self.files.saturating_add(1);
        if self.bytes > config.quota_bytes || self.files > config.quota_files {
            return Err(http_upload::quota_reached(self.until.saturating_mul(MICROS)));
        }
        Ok(self)
    }

    /// Notes a file that is kept until it `expires`. Times are seconds since the Unix epoch.
    pub fn keep(&mut self, bytes: u64, expires: u64, config: &UploadConfig, now: u64) {
        self.kept.retain(|until, _| *until > now);
        let part = (config.retention.as_secs() / KEPT_PARTS).max(1);
        let until = expires.checked_next_multiple_of(part).unwrap_or(u64::MAX);
        *self.kept.entry(until).or_default() += bytes;
    }
}

/// Microseconds in a second.
pub const MICROS: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::upload::SigningKey;

    #[test]
    fn bytes_and_files_are_counted_until_the_period_ends() {
        let config = UploadConfig {
            url: "".into(),
            key: SigningKey::default(),
            retention: Duration::MAX,
            slot_lifetime: Duration::MAX,
            file_bytes_max: 10,
            quota_bytes: 10,
            quota_files: 2,
            quota_period: Duration::from_secs(60),
        };
        let reached = Err(http_upload::quota_reached(160 * MICROS));
        let one = QuotaRow::default().charge(6, &config, 100).unwrap();
        assert_eq!(one.clone().charge(5, &config, 159), reached);
        let two = one.charge(1, &config, 159).unwrap();
        assert_eq!(two.clone().charge(1, &config, 159), reached);
        assert!(two.charge(10, &config, 160).is_ok());
    }
}
