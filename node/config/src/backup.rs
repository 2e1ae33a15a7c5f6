//! `[backup]`: continuous backup.

use std::{path::PathBuf, time::Duration};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    http::{check_times, check_url},
    problem::{Problem, require},
    units,
};
use crate::Location;

/// `[backup]`: continuous backup, and the way to its store. The same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Backup {
    /// Where the cluster writes all that it commits: `s3://BUCKET/PATH`, with credentials in `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`, or the absolute path of a directory that all cores share. When not set there is no continuous backup.
    pub to: Option<String>,
    /// How far back a restore can go.
    #[serde(with = "units::Time")]
    pub keep: Duration,
    /// The time between two marks, which are the moments that can be restored. Each is one object, unless nothing has changed.
    #[serde(with = "units::Time")]
    pub mark_interval: Duration,
    /// The time between two bases, which are copies of all rows. A restore reads one base, and all that was committed since.
    #[serde(with = "units::Time")]
    pub base_interval: Duration,
    /// File with 32 random bytes or more, which encrypt a continuous backup and a single one in S3. Nothing can be restored without it.
    #[schemars(with = "Option<units::Path>")]
    pub key_file: Option<PathBuf>,
    /// The URL of an S3 service other than Amazon's.
    pub s3_endpoint: Option<String>,
    /// The region of the bucket. When not set: `AWS_REGION`, or `us-east-1`.
    pub s3_region: Option<String>,
    /// Whether devices are told to try later until a backup has been restored into this cluster. Afterwards it has no effect.
    pub await_restore: bool,
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            to: None,
            keep: Duration::from_hours(7 * 24),
            mark_interval: Duration::from_secs(1),
            base_interval: Duration::from_hours(24),
            key_file: None,
            s3_endpoint: None,
            s3_region: None,
            await_restore: false,
        }
    }
}

impl Backup {
    /// Finds the first key that makes no sense.
    pub(super) fn check(&self) -> Result<(), Problem> {
        check_url("backup.s3_endpoint", self.s3_endpoint.as_deref())?;
        let is_location = self.to.as_deref().is_none_or(|to| Location::parse(to).is_some());
        require(
            is_location,
            "backup.to",
            "must be `s3://BUCKET/PATH` or an absolute path",
        )?;
        let intervals = Duration::from_millis(100)..=Duration::from_secs(60);
        let problem = "must be between 100ms and a minute";
        require(intervals.contains(&self.mark_interval), "backup.mark_interval", problem)?;
        check_times(&[("backup.keep", self.keep), ("backup.base_interval", self.base_interval)])
    }
}
