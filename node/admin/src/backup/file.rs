//! Backup files. One shard's rows in a file: chunks of a snapshot (`proto/heronry/v1/raft.proto`), each with its length
//! before it (4 bytes, big endian).

use std::{
    fs::{File, OpenOptions},
    io::{self, BufReader, BufWriter, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use heronry_broker::shard::{Phase, RestorePlace, ShardMap, UnknownRow, place_of};
use heronry_cluster::{Chunks, Position, StoreError};
use heronry_rows::{Key, Value};
use heronry_xmpp::hex;
use sha2::{Digest as _, Sha256};

use super::{bans::BANS, manifest::MANIFEST_UNFINISHED};

/// A chunk is never longer, bytes: a shard makes them of some hundred KiB, or of one row that is larger.
pub const CHUNK_BYTES_MAX: usize = 64 << 20;

const ENDING: &str = ".rows";

/// The name of a shard's file.
pub(crate) fn name(shard: u32) -> String {
    format!("shard-{shard:05}{ENDING}")
}

/// Whether a backup was begun in a directory.
pub fn is_begun_in(directory: &Path) -> bool {
    directory.join(name(0)).is_file()
}

/// Whether a file can be a part of a backup that was not finished.
pub(super) fn is_ours(name: &str) -> bool {
    name == MANIFEST_UNFINISHED || name == BANS || (name.starts_with("shard-") && name.ends_with(ENDING))
}

/// A file that is being written.
pub(super) struct ShardFile {
    file: BufWriter<File>,
    hash: Sha256,
    bytes: u64,
}

/// What a file is checked by.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sum {
    pub(crate) bytes: u64,
    pub(crate) sha256: String,
}

impl ShardFile {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        // Keys let others guess passwords: the file is its owner's from the beginning.
        let file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(path)?;
        Ok(Self {
            file: BufWriter::new(file),
            hash: Sha256::new(),
            bytes: 0,
        })
    }

    pub(super) fn add(&mut self, chunk: &[u8]) -> io::Result<()> {
        let length = u32::try_from(chunk.len()).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
        self.write(&length.to_be_bytes())?;
        self.write(chunk)
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn finish(self) -> io::Result<Sum> {
        let file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.sync_all()?;
        Ok(Sum {
            bytes: self.bytes,
            sha256: hex::encode(&self.hash.finalize()),
        })
    }
}

/// The sum of a file as it is.
pub(crate) fn sum(path: &Path, mut progress: impl FnMut(u64)) -> io::Result<Sum> {
    let mut file = File::open(path)?;
    let (mut hash, mut bytes, mut buffer) = (Sha256::new(), 0, vec![0; 256 << 10]);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(Sum {
                bytes,
                sha256: hex::encode(&hash.finalize()),
            });
        }
        hash.update(&buffer[..read]);
        bytes += read as u64;
        progress(read as u64);
    }
}

/// What a file holds.
#[derive(Debug, Default)]
pub(crate) struct Looked {
    pub(crate) position: Position,
    pub(crate) rows: u64,
    pub(crate) accounts: u64,
}

/// What keeps rows of a file from being read to their end.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unread {
    /// The file ends before its rows do.
    #[error("its rows end early")]
    Early,
    /// A newer program has written them.
    #[error("{0}")]
    Newer(String),
    /// They are not as any program has written them, or the file cannot be read.
    #[error("{0}")]
    Damaged(String),
    /// Whoever takes them wants no more.
    #[error("{0}")]
    Unwanted(String),
}

/// Reads all rows of a file; each that is restored goes to `each` with its place. Of that only phase and order are
/// asked for. `of` is the map of the backup.
///
/// # Errors
/// See [`Unread`].
pub(crate) fn look(
    path: &Path,
    of: &ShardMap,
    mut each: impl FnMut(RestorePlace, (Key, Value)) -> Result<(), String>,
) -> Result<Looked, Unread> {
    let ended = Arc::new(AtomicBool::new(false));
    let chunks = chunks(path, Arc::clone(&ended)).map_err(Unread::Damaged)?;
    // A reader does not ask for more after the last chunk.
    let unread = |error: StoreError| match ended.load(Ordering::Relaxed) {
        true => Unread::Early,
        false => Unread::Damaged(error.to_string()),
    };
    let (mut reader, position) = Position::of(chunks).map_err(unread)?;
    let mut looked = Looked {
        position,
        ..Looked::default()
    };
    let map = ShardMap::even(1);
    while let Some(rows) = reader.rows().map_err(unread)? {
        for row in rows {
            looked.rows += 1;
            if of.is_spare(&row.key) {
                continue;
            }
            let place = place_of(&row.key, &row.value, &map).map_err(|error| match error {
                UnknownRow::Table(_) => Unread::Newer(error.to_string()),
                UnknownRow::Damaged(_) => Unread::Damaged(error.to_string()),
            })?;
            let Some(place) = place else { continue };
            looked.accounts += u64::from(place.phase == Phase::Accounts);
            each(place, (row.key, row.value)).map_err(Unread::Unwanted)?;
        }
    }
    Ok(looked)
}

/// The chunks of a file; `ended` once more was asked for than there is.
fn chunks(path: &Path, ended: Arc<AtomicBool>) -> Result<Chunks, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    let mut file = BufReader::new(file);
    Ok(Box::new(std::iter::from_fn(move || {
        let chunk = chunk(&mut file).map_err(|error| StoreError::Io(error.to_string()));
        ended.fetch_or(matches!(chunk, Ok(None)), Ordering::Relaxed);
        chunk.transpose()
    })))
}

fn chunk(file: &mut impl io::Read) -> io::Result<Option<Bytes>> {
    let mut length = [0; 4];
    if file.read(&mut length[..1])? == 0 {
        return Ok(None);
    }
    file.read_exact(&mut length[1..])?;
    let length = u32::from_be_bytes(length) as usize;
    if length > CHUNK_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a chunk is too long"));
    }
    let mut chunk = vec![0; length];
    file.read_exact(&mut chunk)?;
    Ok(Some(chunk.into()))
}
