//! The reserve: the room on the disk that is kept for what is under way, and for deleting.

use std::{
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How long the reserve stays open.
const OPEN_FOR: Duration = Duration::from_secs(60);

/// The reserve of a data directory. `unflushed` is the bytes of the memtables, which count as written: any write can make
/// RocksDB flush them.
pub(super) struct Reserve {
    path: PathBuf,
    bytes: u64,
    /// When it was last opened, and the bytes that stay in reserve all the same.
    opened: Mutex<Option<(Instant, u64)>>,
}

impl Reserve {
    pub(super) fn new(path: &Path, bytes: u64) -> Self {
        Self {
            path: path.to_owned(),
            bytes,
            opened: Mutex::default(),
        }
    }

    /// Whether more may be written. It asks the operating system.
    pub(super) fn has_room(&self, unflushed: u64) -> bool {
        self.room(unflushed)
            .is_none_or(|(free, reserve)| free >= self.kept().unwrap_or(reserve))
    }

    /// Whether less than the whole reserve is free.
    pub(super) fn is_touched(&self, unflushed: u64) -> bool {
        self.room(unflushed).is_some_and(|(free, reserve)| free < reserve)
    }

    /// Whether a file of so many bytes leaves any room.
    pub(super) fn holds(&self, bytes: u64) -> bool {
        self.room(bytes).is_none_or(|(free, _)| free > 0)
    }

    /// See [`Store::open_reserve`](crate::Store::open_reserve). The last eighth is never given.
    pub(super) fn open(&self, unflushed: u64) {
        if let Some((free, reserve)) = self.room(unflushed) {
            let kept = (free - free / 4).clamp(reserve / 8, reserve);
            *self.opened.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), kept));
        }
    }

    pub(super) fn is_open(&self, unflushed: u64) -> bool {
        self.kept().is_some() && self.room(unflushed).is_none_or(|(free, reserve)| free >= reserve / 8)
    }

    /// The bytes that stay in reserve while it is open.
    pub(super) fn kept(&self) -> Option<u64> {
        let (at, kept) = (*self.opened.lock().unwrap_or_else(PoisonError::into_inner))?;
        (at.elapsed() < OPEN_FOR).then_some(kept)
    }

    /// The free bytes of the disk, and those of the whole reserve.
    fn room(&self, unflushed: u64) -> Option<(u64, u64)> {
        let disk = rustix::fs::statvfs(&self.path).ok()?;
        Some((
            (disk.f_bavail * disk.f_frsize).saturating_sub(unflushed),
            self.bytes.min(disk.f_blocks * disk.f_frsize / 16),
        ))
    }
}
