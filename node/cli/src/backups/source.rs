//! Sources of a restore: which kind of backup a path names, and the unpacking of an archive.

use std::{
    fs::{self, File},
    io::{self, BufReader, ErrorKind, Read},
    path::{Path, PathBuf},
};

use flate2::read::MultiGzDecoder;
use heronry_node_admin::backup::{file::is_begun_in, manifest::MANIFEST, tar};
use heronry_node_backup::Store;
use heronry_storage::RocksStore;

use super::url_of;
use crate::{Failure, failure};

/// The endings by which an archive is recognized in a folder. One that is named directly may have any.
const ARCHIVE_ENDINGS: [&str; 3] = [".tar", ".tar.gz", ".tgz"];

/// Offsets and bytes that identify a format (RFC 1952 §2.3.1, and POSIX's ustar).
const GZIP_MAGIC: (usize, &[u8]) = (0, &[0x1f, 0x8b]);
const TAR_MAGIC: (usize, &[u8]) = (257, b"ustar");

/// What a path or URL names.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The URL of a store.
    Store(String),
    /// The directory of a single backup, or a path that has none.
    Directory(PathBuf),
    /// A file, which should be a tar archive of such a directory.
    Archive(PathBuf),
}

impl Source {
    pub(super) fn of(place: &Path) -> Self {
        let path = place.to_str().and_then(|text| text.strip_prefix("file://"));
        let path = path.map_or(place, Path::new);
        if has_manifest(path) {
            Self::Directory(path.to_owned())
        } else if path.ends_with(MANIFEST) && path.is_file() {
            Self::Directory(path.with_file_name(""))
        } else if path.exists() && !path.is_dir() {
            Self::Archive(path.to_owned())
        } else {
            url_of(place).map_or_else(|| Self::Directory(place.to_owned()), Self::Store)
        }
    }
}

/// Whether a directory is a finished single backup.
pub(super) fn has_manifest(directory: &Path) -> bool {
    directory.join(MANIFEST).is_file()
}

/// The backups directly in a folder, also unfinished ones, sorted by name.
pub(super) fn backups_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| entry.map(|it| it.path()));
    let mut paths: Vec<PathBuf> = paths.collect::<io::Result<_>>()?;
    paths.retain(|path| {
        let is_archive = ARCHIVE_ENDINGS.iter().any(|it| path.to_string_lossy().ends_with(it));
        // macOS keeps a file's attributes in one with this prefix, on shares and USB drives.
        let is_sidecar = path
            .file_name()
            .is_some_and(|it| it.as_encoded_bytes().starts_with(b"._"));
        has_manifest(path) || is_begun_in(path) || Store::is_in(path) || (is_archive && !is_sidecar && path.is_file())
    });
    paths.sort();
    Ok(paths)
}

/// Refuses a directory that is easily mistaken for a backup, and says what to do instead.
pub(super) fn refuse_lookalike(directory: &Path) -> Result<(), Failure> {
    if has_manifest(directory) {
        return Ok(());
    }
    let path = directory.display();
    let sentence = match backups_in(directory).unwrap_or_default().as_slice() {
        _ if RocksStore::is_in(directory) => {
            format!(
                "{path} is the data directory of a node: `heronry backup DIR --from-data {path}` makes a backup of it"
            )
        }
        [] => return Ok(()),
        [only] => format!("{path} is not a backup, but contains one: name {}", only.display()),
        _ => format!("{path} contains several backups: name one, as `heronry backup list {path}` shows them"),
    };
    Err(Failure::usage(sentence))
}

/// Unpacks a tar archive, which may be compressed with gzip, into an empty directory.
pub(super) fn unpack(archive: &Path, directory: &Path) -> Result<(), Failure> {
    let (code, problem) = match unpack_if_tar(archive, directory) {
        Ok(true) if has_manifest(directory) => return Ok(()),
        Ok(true) => (
            failure::USAGE,
            format!("has no {MANIFEST}: if it is an archive of a continuous backup, unpack it first"),
        ),
        Ok(false) => (
            failure::USAGE,
            "is neither a tar nor a tar.gz archive: if it is a backup in another format, unpack it first".to_owned(),
        ),
        Err(error) => match error.kind() {
            ErrorKind::AlreadyExists => (
                failure::USAGE,
                "has several backups: unpack it, and name one".to_owned(),
            ),
            ErrorKind::UnexpectedEof => (failure::DAMAGED, "is damaged: it is truncated".to_owned()),
            ErrorKind::InvalidData | ErrorKind::InvalidInput => (failure::DAMAGED, format!("is damaged: {error}")),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => (
                failure::FULL,
                format!("cannot be unpacked ({error}): name another folder with --work"),
            ),
            _ => (failure::USAGE, format!("cannot be unpacked: {error}")),
        },
    };
    Err(Failure::new(code, format!("{} {problem}", archive.display())))
}

/// Reads the file only once, so that it may be a pipe.
fn unpack_if_tar(archive: &Path, directory: &Path) -> io::Result<bool> {
    let (is_gzip, mut content) = has_magic(Box::new(BufReader::new(File::open(archive)?)), GZIP_MAGIC)?;
    if is_gzip {
        content = Box::new(MultiGzDecoder::new(content));
    }
    let (is_tar, content) = has_magic(content, TAR_MAGIC)?;
    if is_tar {
        tar::unpack(content, directory)?;
    }
    Ok(is_tar)
}

/// Whether the content has these bytes at that offset, and all of the content.
fn has_magic(mut content: Box<dyn Read>, (offset, magic): (usize, &[u8])) -> io::Result<(bool, Box<dyn Read>)> {
    let (mut start, length) = (Vec::new(), (offset + magic.len()) as u64);
    content.by_ref().take(length).read_to_end(&mut start)?;
    let has_it = start.get(offset..) == Some(magic);
    Ok((has_it, Box::new(io::Cursor::new(start).chain(content))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_backup_is_found_and_a_folder_of_logs_is_not() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a/log/000000001", "b/base/000000000003", "c", "d/log/2030", "d/base"] {
            fs::create_dir_all(folder.path().join(name)).unwrap();
        }
        fs::write(folder.path().join("c/shard-00000.rows"), "").unwrap();
        assert_eq!(
            backups_in(folder.path()).unwrap(),
            ["a", "b", "c"].map(|it| folder.path().join(it))
        );
    }

    #[test]
    fn the_sidecar_of_an_archive_is_not_a_backup() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["monday.tar", "._monday.tar", "notes.txt"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(backups_in(folder.path()).unwrap(), [folder.path().join("monday.tar")]);
    }
}
