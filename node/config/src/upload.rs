//! `[upload]`: files.

use std::{net::SocketAddr, time::Duration};

use heronry_broker::upload::{SigningKey, UploadConfig};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Config,
    http::{check_times, check_url},
    problem::{Problem, require},
    units,
};
use crate::Location;

/// `[upload]`: files (XEP-0363), at `upload.DOMAIN`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Upload {
    /// Where an edge accepts uploads and downloads. An address or a list; an empty list opens none.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// The URL at which clients reach `listen`, such as `https://files.example.org:5443`. It switches the service on, and is the same on all
    /// nodes of a cluster, cores too.
    pub url: Option<String>,
    /// Whether `listen` has TLS, with the certificate of `[tls]`; `false` behind a proxy that ends TLS. When not set: whether `url` begins with `https`.
    pub tls: Option<bool>,
    /// Where files are kept: `s3://BUCKET/PREFIX`, with credentials in `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or the absolute path of a
    /// directory. All edges of a cluster need the same store. When not set: `uploads` in the data directory.
    pub store: Option<String>,
    /// The URL of an S3 service other than Amazon's.
    pub s3_endpoint: Option<String>,
    /// The region of the bucket. When not set: `AWS_REGION`, or `us-east-1`.
    pub s3_region: Option<String>,
    /// How long a file is kept. A change applies to later uploads.
    #[serde(with = "units::Time")]
    pub retention: Duration,
}

impl Default for Upload {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            url: None,
            tls: None,
            store: None,
            s3_endpoint: None,
            s3_region: None,
            retention: Duration::from_hours(30 * 24),
        }
    }
}

impl Upload {
    /// Whether `listen` has TLS.
    pub fn has_tls(&self) -> bool {
        let is_https = self.url.as_ref().is_some_and(|url| url.starts_with("https://"));
        self.tls.unwrap_or(is_https)
    }
}

impl Config {
    /// The upload service as shards know it; `None` when it is off.
    pub(crate) fn upload_service(&self, key: &SigningKey) -> Option<UploadConfig> {
        let limits = &self.limits.upload;
        Some(UploadConfig {
            url: self.upload.url.as_ref()?.trim_end_matches('/').into(),
            key: key.clone(),
            retention: self.upload.retention,
            slot_lifetime: limits.slot_lifetime,
            // A file beyond the quota would be told to wait for ever.
            file_bytes_max: limits.file_bytes_max.min(limits.quota_bytes) as u64,
            quota_bytes: limits.quota_bytes as u64,
            quota_files: limits.quota_files,
            quota_period: limits.quota_period,
        })
    }

    /// Finds the first key of `[upload]` and `[limits.upload]` that makes no sense.
    pub(super) fn check_upload(&self) -> Result<(), Problem> {
        let (upload, limits) = (&self.upload, &self.limits.upload);
        check_url("upload.url", upload.url.as_deref())?;
        check_url("upload.s3_endpoint", upload.s3_endpoint.as_deref())?;
        let problem = "needs the URL at which clients reach it: set `upload.url`";
        require(
            upload.listen.is_empty() || upload.url.is_some(),
            "upload.listen",
            problem,
        )?;
        if upload.listen.is_empty() && upload.url.is_some() && self.peer.listen.is_none() {
            return Err(("upload.url", "is served by no node: set `upload.listen`".to_owned()));
        }
        let store = upload.store.as_deref();
        let is_location = store.is_none_or(|store| Location::parse(store).is_some());
        let problem = "must be `s3://BUCKET/PREFIX` or an absolute path";
        require(is_location, "upload.store", problem)?;
        check_times(&[
            ("upload.retention", upload.retention),
            ("limits.upload.quota_period", limits.quota_period),
            ("limits.upload.slot_lifetime", limits.slot_lifetime),
            ("limits.upload.stall_timeout", limits.stall_timeout),
            ("limits.upload.transfer_timeout", limits.transfer_timeout),
        ])
    }
}
