//! `[limits.upload]`: sizes, quotas and transfers of files.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;

/// `[limits.upload]`: sizes, quotas and transfers of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Upload {
    /// Largest file. A request for more gets `not-acceptable` with `file-too-large`.
    #[serde(with = "units::Bytes")]
    pub file_bytes_max: usize,
    /// Most bytes of an account's slots in one `quota_period`, used or not. A request for more gets `resource-constraint` with the time to retry.
    #[serde(with = "units::Bytes")]
    pub quota_bytes: usize,
    /// Most slots of an account in one `quota_period`.
    pub quota_files: u32,
    /// The period of the quotas. It begins with an account's first slot after the previous period.
    #[serde(with = "units::Time")]
    pub quota_period: Duration,
    /// How long after the grant of its slot an upload may begin. Later it gets status 403.
    #[serde(with = "units::Time")]
    pub slot_lifetime: Duration,
    /// Most uploads in progress at one edge; the next gets status 503. Each buffers up to 10 MiB for S3, or 512 KiB for a directory.
    pub transfers_max: u16,
    /// Of those, most of one account; the next gets status 429.
    pub transfers_per_account_max: u16,
    /// How long an upload may go without a byte, and S3 without an answer. Then the transfer fails.
    #[serde(with = "units::Time")]
    pub stall_timeout: Duration,
    /// How long an upload, or a download from S3, may take in all. Then it fails.
    #[serde(with = "units::Time")]
    pub transfer_timeout: Duration,
    /// Space that uploads to a directory leave free on its disk. An upload that would leave less gets status 507.
    #[serde(with = "units::Bytes")]
    pub disk_free_min: usize,
}

impl Default for Upload {
    fn default() -> Self {
        Self {
            file_bytes_max: 100 << 20,
            quota_bytes: 1 << 30,
            quota_files: 1000,
            quota_period: Duration::from_hours(24),
            slot_lifetime: Duration::from_mins(5),
            transfers_max: 64,
            transfers_per_account_max: 16,
            stall_timeout: Duration::from_mins(1),
            transfer_timeout: Duration::from_hours(2),
            disk_free_min: 1 << 30,
        }
    }
}
