//! Backup manifest. What a backup is of, and by what its files are checked: `manifest.json`.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use heronry_broker::shard::ShardMap;
use heronry_node_backup::Head;
use heronry_xmpp::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The file's name.
pub const MANIFEST: &str = "manifest.json";

/// Its name until it is whole.
pub(super) const MANIFEST_UNFINISHED: &str = "manifest.json.unfinished";

/// Version of the form of a backup: the newest that is known.
pub(crate) const FORM: u32 = 2;

/// The form of a backup without bans, which older programs restore, too.
const FORM_WITHOUT_BANS: u32 = 1;

/// A backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// [`FORM`].
    pub(crate) form: u32,
    /// Names the backup: 32 hexadecimal digits, at random.
    pub backup: String,
    /// When it was finished, seconds since the Unix epoch.
    pub made: u64,
    /// Of the program that the node ran.
    pub version: String,
    /// The id of the cluster that it is of.
    pub cluster: String,
    /// What operators call it.
    pub name: String,
    /// Of the map when the backup began.
    pub map_version: u64,
    /// What a cluster that takes it must be at.
    pub feature_level: u32,
    /// Whose accounts it has.
    pub domains: Vec<String>,
    /// The domains that had been added by command; absent when there are none. From feature level 12 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) added_domains: Vec<String>,
    /// All shards, by number.
    pub shards: Vec<Shard>,
    /// Their number before any split; absent when there has been none. From feature level 15 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shards_founded: Option<u32>,
    /// The networks that the cluster bans; absent when there are none. From form 2 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bans: Option<Bans>,
    /// Of all fields above, 64 hexadecimal digits.
    pub(crate) sha256: String,
    /// The accounts that were removed while it was made. Older programs ignore them, so they have their own checksum.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) removed: BTreeSet<String>,
    /// Of those, 64 hexadecimal digits; absent when there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) removed_sha256: Option<String>,
}

/// The bans of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bans {
    /// Where they are.
    pub file: String,
    /// How long that is.
    pub bytes: u64,
    /// Of the file, 64 hexadecimal digits.
    pub(crate) sha256: String,
    /// How many there are.
    pub networks: u64,
}

/// One shard of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Its number.
    pub shard: u32,
    /// Where its rows are.
    pub file: String,
    /// How long that is.
    pub bytes: u64,
    /// Of the file, 64 hexadecimal digits.
    pub(crate) sha256: String,
    /// How many there are.
    pub(crate) rows: u64,
    /// How many of them are accounts.
    pub accounts: u64,
    /// The term of the last entry that they contain.
    pub term: u64,
    /// Its index in the shard's log.
    pub(crate) index: u64,
    /// The shard's time then, microseconds since the Unix epoch.
    pub at: u64,
}

/// What a manifest cannot be.
#[derive(Debug)]
pub(crate) enum Unreadable {
    /// There is none.
    Missing,
    /// It was written by a later version.
    Newer(u32),
    /// It is not as it was written, or cannot be read: a sentence.
    Damaged(String),
}

/// The map of a backup with so many shards, which tells the rows in use from the copies of a split.
pub(super) fn map_of(founded: Option<u32>, shards: usize) -> ShardMap {
    let shards = u16::try_from(shards).unwrap_or(u16::MAX);
    let first = ShardMap::even(founded.and_then(|it| it.try_into().ok()).unwrap_or(shards));
    first.with_shards(shards).unwrap_or(first)
}

impl Manifest {
    /// The map of its shards.
    pub(super) fn map(&self) -> ShardMap {
        map_of(self.shards_founded, self.shards.len())
    }

    /// Makes the directory a backup: all or nothing.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let sealed = Self {
            sha256: self.sum(),
            removed_sha256: self.removed_sum(),
            ..self.clone()
        };
        let unfinished = directory.join(MANIFEST_UNFINISHED);
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&unfinished)?;
        serde_json::to_writer_pretty(&file, &sealed)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        // The files' names are on disk before the one that vouches for them.
        File::open(directory)?.sync_all()?;
        fs::rename(&unfinished, directory.join(MANIFEST))?;
        File::open(directory)?.sync_all()
    }

    /// Reads what [`write`](Self::write) wrote.
    pub(crate) fn read(directory: &Path) -> Result<Self, Unreadable> {
        #[derive(Deserialize)]
        struct Form {
            form: u32,
        }
        let text = match fs::read(directory.join(MANIFEST)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Unreadable::Missing),
            Err(error) => return Err(Unreadable::Damaged(error.to_string())),
        };
        let damaged = |error: serde_json::Error| Unreadable::Damaged(error.to_string());
        let Form { form } = serde_json::from_slice(&text).map_err(damaged)?;
        if form > FORM {
            return Err(Unreadable::Newer(form));
        }
        let manifest: Self = serde_json::from_slice(&text).map_err(damaged)?;
        if manifest.sum() != manifest.sha256 || manifest.removed_sum() != manifest.removed_sha256 {
            return Err(Unreadable::Damaged("its checksum is wrong".to_owned()));
        }
        Ok(manifest)
    }

    /// The form that a backup with these bans has.
    pub(super) const fn form_with(bans: Option<&Bans>) -> u32 {
        if bans.is_some() { FORM } else { FORM_WITHOUT_BANS }
    }

    /// The backup's name in a request.
    pub fn id(&self) -> u128 {
        // Checked by the sum; another's would be refused by the broker.
        u128::from_str_radix(&self.backup, 16).unwrap_or_default()
    }

    /// What a scratch node needs to know of its cluster.
    pub fn as_mark(&self) -> Head {
        let mut mark = Head::default();
        (mark.cluster, mark.name, mark.domains) = (self.cluster.clone(), self.name.clone(), self.domains.clone());
        mark.founded = self.shards_founded.unwrap_or(self.shards.len() as u32);
        mark.time = self.shards.iter().map(|shard| shard.at).max().unwrap_or_default();
        mark
    }

    /// Bytes, rows, accounts.
    pub fn sums(&self) -> (u64, u64, u64) {
        let sum = |of: fn(&Shard) -> u64| self.shards.iter().map(of).sum();
        (
            sum(|shard| shard.bytes),
            sum(|shard| shard.rows),
            sum(|shard| shard.accounts),
        )
    }

    fn removed_sum(&self) -> Option<String> {
        let text = serde_json::to_vec(&self.removed).unwrap_or_default();
        (!self.removed.is_empty()).then(|| hex::encode(&Sha256::digest(text)))
    }

    fn sum(&self) -> String {
        let open = Self {
            sha256: String::new(),
            removed: BTreeSet::new(),
            removed_sha256: None,
            ..self.clone()
        };
        // Neither maps nor floats: it cannot fail, and it is the same each time.
        let text = serde_json::to_vec(&open).unwrap_or_default();
        hex::encode(&Sha256::digest(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        Manifest {
            form: FORM,
            backup: "00".repeat(15) + "07",
            made: 1,
            version: "1".to_owned(),
            cluster: "c".to_owned(),
            name: "n".to_owned(),
            map_version: 2,
            feature_level: 1,
            domains: vec!["localhost".to_owned()],
            added_domains: Vec::new(),
            shards: Vec::new(),
            shards_founded: None,
            bans: None,
            sha256: String::new(),
            removed: BTreeSet::from(["tybalt@localhost".to_owned()]),
            removed_sha256: None,
        }
    }

    #[test]
    fn a_manifest_is_read_as_it_was_written_and_damage_is_seen() {
        let directory = tempfile::tempdir().unwrap();
        assert!(matches!(Manifest::read(directory.path()), Err(Unreadable::Missing)));
        manifest().write(directory.path()).unwrap();
        let read = Manifest::read(directory.path()).unwrap();
        assert_eq!((read.id(), &read.domains), (7, &manifest().domains));
        let path = directory.path().join(MANIFEST);
        let text = fs::read_to_string(&path).unwrap();
        for (from, to) in [
            ("\"localhost\"", "\"localhose\""),
            ("\"form\": 2,", "\"form\": 2"),
            ("tybalt", "juliet"),
            ("removed", "remover"),
            ("{", ""),
        ] {
            fs::write(&path, text.replacen(from, to, 1)).unwrap();
            assert!(
                matches!(Manifest::read(directory.path()), Err(Unreadable::Damaged(_))),
                "{to}"
            );
        }
        fs::write(&path, r#"{"form": 3, "who": "knows"}"#).unwrap();
        assert!(matches!(Manifest::read(directory.path()), Err(Unreadable::Newer(3))));
    }
}
