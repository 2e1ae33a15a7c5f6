//! Upload quota: the slots that an account was granted in its current period.

use super::{MICROS, UploadConfig};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::http_upload;

/// The row of [`Table::UploadQuota`](crate::tables::Table::UploadQuota).
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct QuotaRow {
    /// When the period ends, in seconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    until: u64,
    #[prost(uint64, tag = "2")]
    bytes: u64,
    #[prost(uint32, tag = "3")]
    files: u32,
}

impl QuotaRow {
    /// The row with one more slot of `bytes`, at `now` in seconds since the Unix epoch.
    ///
    /// # Errors
    /// `resource-constraint` with the end of the period.
    pub(super) fn charge(mut self, bytes: u64, config: &UploadConfig, now: u64) -> Result<Self, StanzaError> {
        if now >= self.until {
            let until = now.saturating_add(config.quota_period.as_secs());
            self = Self {
                until,
                ..Self::default()
            };
        }
        self.bytes = self.bytes.saturating_add(bytes);
        self.files = self.files.saturating_add(1);
        if self.bytes > config.quota_bytes || self.files > config.quota_files {
            return Err(http_upload::quota_reached(self.until.saturating_mul(MICROS)));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::upload::SigningKey;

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
        assert_eq!(one.charge(5, &config, 159), reached);
        let two = one.charge(1, &config, 159).unwrap();
        assert_eq!(two.charge(1, &config, 159), reached);
        assert!(two.charge(10, &config, 160).is_ok());
    }
}
