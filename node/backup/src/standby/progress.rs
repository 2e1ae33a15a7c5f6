//! The progress of a standby, or of shipping, which the first shard keeps as a note.

use heronry_broker::{
    policy::FIRST_SHARD,
    standby::{Answer, Step},
};
use heronry_cluster::Key;
use heronry_proto::backup::{Promote, Promoted, Role};
use prost::Message as _;

use crate::{Backups, Cluster, Error, Head, Result};

/// It is on disk, so its numbers are never reused.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Progress {
    /// What it follows, until its promotion has ended.
    #[prost(string, optional, tag = "1")]
    pub(crate) url: Option<String>,
    /// The last mark that it has had whole, without cursors; `None` while it applies a base.
    #[prost(message, optional, tag = "2")]
    pub(super) mark: Option<Head>,
    /// Some shards may have later writes.
    #[prost(bool, tag = "3")]
    pub(super) is_torn: bool,
    /// The rows of the admin keys that it had before, which stay when it reads a base.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) own_keys: Vec<Key>,
    #[prost(message, optional, tag = "5")]
    pub(crate) order: Option<Promote>,
    /// Set when it takes no more writes, with the time in microseconds.
    #[prost(message, optional, tag = "6")]
    pub(crate) promoted: Option<Promoted>,
    #[prost(uint64, tag = "7")]
    pub(super) promoted_at: u64,
    /// The original may have got the request to hand over, so the order is not given up.
    #[prost(bool, tag = "8")]
    pub(super) has_asked: bool,
    /// Why the last order was.
    #[prost(string, optional, tag = "9")]
    pub(crate) given_up: Option<String>,
    /// Older versions ignore it.
    #[prost(message, optional, tag = "10")]
    pub(crate) shipped: Option<Shipped>,
    /// The shards have staged all writes of this advance, so it can be finished without the store.
    #[prost(message, optional, tag = "11")]
    pub(super) staged: Option<Advance>,
}

/// A standby's way to its next mark.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Advance {
    /// That mark, without cursors.
    #[prost(message, required, tag = "1")]
    pub(super) mark: Head,
    /// Whether the writes begin with a base, and so replace all rows.
    #[prost(bool, tag = "2")]
    pub(super) has_base: bool,
}

/// A segment of the newest series that this cluster has written.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Shipped {
    /// `backup.to` and `backup.s3_endpoint` at that time.
    #[prost(string, tag = "1")]
    pub(crate) url: String,
    #[prost(string, optional, tag = "2")]
    pub(crate) endpoint: Option<String>,
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
}

impl Progress {
    pub(crate) fn following(url: String, own_keys: Vec<Key>) -> Self {
        Self {
            url: Some(url),
            own_keys,
            ..Self::default()
        }
    }

    pub(crate) fn in_answer(first: &Answer) -> Result<Self> {
        Self::decode(first.note.clone())
            .map_err(|_| Error::Damaged("the progress of the standby cannot be read".to_owned()))
    }

    pub(crate) async fn save(&self, cluster: &Cluster) -> Result<()> {
        cluster
            .step(FIRST_SHARD, Some(Step::Note(self.encode_to_vec().into())))
            .await?;
        self.publish(&cluster.backups);
        Ok(())
    }

    /// Brings the status in line with it.
    pub(crate) fn publish(&self, backups: &Backups) {
        backups.status.send_modify(|status| {
            status.promoted = self.promoted.filter(|_| self.url.is_none());
            if let Some(url) = &self.url {
                status.set_role(if self.order.is_some() {
                    Role::Promoting
                } else {
                    Role::Standby
                });
                status.url.clone_from(url);
                status.reaches = self.mark.as_ref().map_or(0, |mark| mark.time);
                status.warnings = self.mark.iter().flat_map(|mark| mark.secrets.warnings()).collect();
                status.warnings.extend(
                    self.given_up
                        .iter()
                        .map(|why| format!("the promotion was given up: {why}")),
                );
                (status.gap_from, status.gap_until) = (0, 0);
            }
        });
    }
}
