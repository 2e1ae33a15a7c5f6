//! The folder in which a command keeps its copies of a backup.

use std::{
    fs::{self, DirBuilder, File},
    hash::{DefaultHasher, Hash, Hasher as _},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use heronry_node_config::Config;

use crate::Failure;

/// It is removed when it is dropped, unless it is [kept](Self::is_kept).
pub(super) struct Work {
    path: PathBuf,
    /// The same command finds it again, and goes on with the same copy.
    pub(super) is_kept: bool,
    _lock: File,
}

impl Work {
    /// The folder of one job, below the one that is given, the data directory, or the present one.
    pub(super) fn take(given: Option<&Path>, config: &Config, job: impl Hash) -> Result<Self, Failure> {
        let mut name = DefaultHasher::new();
        (job, config.admin_address()).hash(&mut name);
        let parent = given.or_else(|| Some(config.data()).filter(|data| data.is_dir()));
        let path = parent
            .unwrap_or_else(|| Path::new("."))
            .join(format!("heronry-work-{:016x}", name.finish()));
        let take = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
            if fs::symlink_metadata(&path)?.uid() != rustix::process::geteuid().as_raw() {
                return Err(io::Error::other("it belongs to another user"));
            }
            let lock = File::open(&path)?;
            lock.try_lock()
                .map_err(|_| io::Error::other("the same command is running"))?;
            Ok(lock)
        };
        let _lock = take().map_err(|error| unusable(&path, &error))?;
        Ok(Self {
            path,
            is_kept: false,
            _lock,
        })
    }

    /// The path of something in it.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// An empty folder in it.
    pub(super) fn empty(&self, name: &str) -> Result<PathBuf, Failure> {
        let path = self.path(name);
        // If that has failed, so does the next.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).map_err(|error| unusable(&path, &error))?;
        Ok(path)
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        // A scratch node's store may still write here.
        heronry_storage::wait_until_closed(Duration::from_secs(10));
        let path = self.path.display();
        if self.is_kept {
            crate::note(format_args!("{path} has the copy with which the same command goes on"));
        } else if let Err(error) = fs::remove_dir_all(&self.path) {
            crate::note(format_args!(
                "{path} has copies of the backup, and cannot be removed: {error}"
            ));
        }
    }
}

pub(super) fn unusable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!(
        "{} cannot be used ({error}): name another folder with --work",
        path.display()
    ))
}
