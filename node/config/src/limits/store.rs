//! `[limits.storage]`: the store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::Limits;

/// `[limits.storage]`: memory, files and queues of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Store {
    /// Memory for blocks read from disk. It is given back when nothing has been written for ten seconds.
    #[serde(with = "units::Bytes")]
    pub block_cache_bytes_max: usize,
    /// Memory for what is not in sorted files yet.
    #[serde(with = "units::Bytes")]
    pub write_buffer_bytes_max: usize,
    /// Larger write-ahead logs are written to sorted files; this bounds the time a start after a crash takes.
    #[serde(with = "units::Bytes")]
    pub wal_bytes_max: usize,
    /// Files the store keeps open; sockets need the rest of what the process may open.
    pub open_files_max: u32,
    /// With less room than this on the disk a node gives its leaderships away and accepts nothing that writes, so that what is under way still
    /// fits; it goes on when there is room again. At most a sixteenth of the disk.
    #[serde(with = "units::Bytes")]
    pub disk_reserve_bytes: usize,
    /// What may wait for the log writer; beyond it stanzas that write get an error of type `wait`.
    #[serde(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// The most that one write to the write-ahead log carries; more pending work is a further write.
    #[serde(with = "units::Bytes")]
    pub commit_bytes_max: usize,
}

impl Limits {
    /// How the store behaves.
    pub fn store_options(&self) -> heronry_storage::Options {
        heronry_storage::Options {
            block_cache_bytes: self.storage.block_cache_bytes_max,
            write_buffer_bytes: self.storage.write_buffer_bytes_max,
            wal_bytes_max: self.storage.wal_bytes_max as u64,
            open_files_max: self.storage.open_files_max,
            disk_reserve_bytes: self.storage.disk_reserve_bytes as u64,
            queue_bytes_max: self.storage.queue_bytes_max,
            commit_bytes_max: self.storage.commit_bytes_max,
            ..heronry_storage::Options::default()
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        let options = heronry_storage::Options::default();
        Self {
            block_cache_bytes_max: options.block_cache_bytes,
            write_buffer_bytes_max: options.write_buffer_bytes,
            wal_bytes_max: usize::try_from(options.wal_bytes_max).unwrap_or(usize::MAX),
            open_files_max: options.open_files_max,
            disk_reserve_bytes: usize::try_from(options.disk_reserve_bytes).unwrap_or(usize::MAX),
            queue_bytes_max: options.queue_bytes_max,
            commit_bytes_max: options.commit_bytes_max,
        }
    }
}
