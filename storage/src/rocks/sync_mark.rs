//! Sync mark: how far the store is known to have been synced.
//!
//! RocksDB cannot tell a write that a crash cut off from one that was synced and has been damaged since: it drops both,
//! and all that follows, without a word. So the number of the last synced write is kept in a file of its own,
//! overwritten in place after every fsync and not synced itself. It may be behind after a power cut, but never ahead;
//! so a store that opens with less than it says has lost something that was acknowledged.
//!
//! The same holds for the manifest, RocksDB's list of sorted files: with its end the last files are forgotten, while
//! later writes are still found in the write-ahead log. So its synced length is kept as well.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use super::STORE;

/// The name of the file in the data directory.
pub(super) const SYNCED: &str = "synced";

/// The file `synced`: the number of the last synced write, the number of the manifest, and the manifest's length. Each
/// is 8 bytes, big endian, followed by its complement.
pub(super) struct SyncMark {
    file: File,
    store: PathBuf,
    manifest: Option<Manifest>,
}

/// The manifest in use.
struct Manifest {
    file: File,
    number: u64,
    synced_bytes: u64,
}

impl SyncMark {
    /// Opens or makes the file; also the write that it names, where it names one.
    pub(super) fn open(directory: &Path) -> io::Result<(Self, Option<u64>)> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(directory.join(SYNCED))?;
        let mark = Self {
            file,
            store: directory.join(STORE),
            manifest: None,
        };
        let sequence = mark.read(0);
        Ok((mark, sequence))
    }

    /// A sentence, when the manifest is shorter than it was synced. To be asked before RocksDB is opened.
    pub(super) fn manifest_damage(&self) -> Option<String> {
        let (number, synced) = (self.read(1)?, self.read(2)?);
        let manifest = Manifest::current(&self.store).filter(|manifest| manifest.number == number)?;
        let bytes = manifest.file.metadata().ok()?.len();
        (bytes < synced).then(|| format!("its manifest has {bytes} bytes, but {synced} had been synced"))
    }

    /// Notes that the write with this number is synced, and how long the manifest is.
    pub(super) fn store(&mut self, sequence: u64) -> io::Result<()> {
        self.follow_manifest()?;
        let manifest = self.manifest.as_ref();
        let (number, bytes) = manifest.map_or((0, 0), |manifest| (manifest.number, manifest.synced_bytes));
        let numbers = [sequence, number, bytes].map(encode);
        self.file.write_all_at(numbers.as_flattened(), 0)
    }

    /// Syncs what RocksDB has added to the manifest, which it does after each flush and compaction.
    fn follow_manifest(&mut self) -> io::Result<()> {
        if self.manifest.is_none() {
            self.manifest = Manifest::current(&self.store);
        }
        let Some(manifest) = &mut self.manifest else {
            return Ok(());
        };
        let found = manifest.file.metadata()?;
        if found.nlink() == 0 {
            // RocksDB has begun another one.
            self.manifest = None;
        } else if found.len() > manifest.synced_bytes {
            manifest.file.sync_data()?;
            manifest.synced_bytes = found.len();
        }
        Ok(())
    }

    fn read(&self, place: u64) -> Option<u64> {
        let mut bytes = [0; 16];
        self.file.read_exact_at(&mut bytes, place * 16).ok()?;
        decode(bytes)
    }
}

impl Manifest {
    /// The one that RocksDB's file `CURRENT` names.
    fn current(store: &Path) -> Option<Self> {
        let name = fs::read_to_string(store.join("CURRENT")).ok()?;
        let name = name.trim_end();
        Some(Self {
            number: name.strip_prefix("MANIFEST-")?.parse().ok()?,
            file: File::open(store.join(name)).ok()?,
            synced_bytes: 0,
        })
    }
}

fn encode(number: u64) -> [u8; 16] {
    (u128::from(number) << 64 | u128::from(!number)).to_be_bytes()
}

fn decode(bytes: [u8; 16]) -> Option<u64> {
    let both = u128::from_be_bytes(bytes);
    let (number, complement) = ((both >> 64) as u64, both as u64);
    (number == !complement).then_some(number)
}
