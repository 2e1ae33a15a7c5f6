//! A single backup in a store: the files of its directory in parts, and an index that is written last. Files block the thread.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::Path,
};

use heronry_node_clock::SystemRandom;
use heronry_xmpp::{hex, random::Random as _};
use object_store::PutMode;
use prost::Message as _;

use super::{OBJECT_BYTES, Store};
use crate::{Error, Result};

const INDEX: &str = "single/index";

#[derive(Clone, PartialEq, prost::Message)]
struct Index {
    /// Tells its parts from those of an attempt that was broken off.
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    /// The number of parts, by the name of their file.
    #[prost(btree_map = "string, uint64", tag = "2")]
    files: BTreeMap<String, u64>,
}

impl Index {
    fn part_name(&self, file: &str, part: u64) -> String {
        format!("single/{}/{file}/{part:06}", hex::encode(&self.id))
    }
}

impl Store {
    /// Whether it has a single backup.
    ///
    /// # Errors
    /// When it cannot be asked.
    pub async fn has_single(&self) -> Result<bool> {
        self.has(INDEX).await
    }

    /// Makes sure that it has no backup of either kind.
    ///
    /// # Errors
    /// When it has, or cannot be asked.
    pub async fn require_empty(&self) -> Result<()> {
        match self.last_number().await? > 0 || self.has_single().await? {
            true => Err(Error::Unusable(format!(
                "{} has a backup already: name another path",
                self.url
            ))),
            false => Ok(()),
        }
    }

    /// Writes the files of a directory.
    ///
    /// # Errors
    /// When they cannot be read or written. Then there is no backup.
    pub async fn upload(&self, directory: &Path) -> Result<()> {
        let (mut index, failed) = (
            Index {
                id: vec![0; 8],
                ..Index::default()
            },
            failure_in(directory),
        );
        SystemRandom.fill(&mut index.id);
        for entry in fs::read_dir(directory).map_err(&failed)? {
            let entry = entry.map_err(&failed)?;
            let (file, name) = (
                File::open(entry.path()).map_err(&failed)?,
                entry.file_name().display().to_string(),
            );
            let parts = file.metadata().map_err(&failed)?.len().div_ceil(OBJECT_BYTES as u64);
            for part in 0..parts {
                let mut content = Vec::new();
                (&file)
                    .take(OBJECT_BYTES as u64)
                    .read_to_end(&mut content)
                    .map_err(&failed)?;
                self.put(index.part_name(&name, part), content, PutMode::Overwrite)
                    .await?;
            }
            index.files.insert(name, parts);
        }
        self.put(INDEX.to_owned(), index.encode_to_vec(), PutMode::Create).await
    }

    /// Puts the files into a directory.
    ///
    /// # Errors
    /// When a part is missing or damaged, or cannot be written.
    pub async fn download(&self, directory: &Path) -> Result<()> {
        let (index, failed): (Index, _) = (self.get_message(INDEX.to_owned()).await?, failure_in(directory));
        for (name, parts) in &index.files {
            let base_name = Path::new(name).file_name().unwrap_or_default();
            let mut file = File::create(directory.join(base_name)).map_err(&failed)?;
            for part in 0..*parts {
                file.write_all(&self.get(index.part_name(name, part)).await?)
                    .map_err(&failed)?;
            }
        }
        Ok(())
    }
}

fn failure_in(directory: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::Unusable(format!("{} cannot be used: {error}", directory.display()))
}
