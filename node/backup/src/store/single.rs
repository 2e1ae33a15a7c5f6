//! A single backup in a store: the files of its directory in parts, and an index that is written last. Files block the thread.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::Path,
};

use bytes::Bytes;
use heronry_node_clock::SystemRandom;
use heronry_xmpp::{hex, random::Random as _};
use object_store::PutMode;
use prost::Message as _;

use super::{OBJECT_BYTES, Store};
use crate::{Error, Result};

pub(super) const INDEX: &str = "single/index";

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

    fn part_paths(&self) -> Vec<object_store::path::Path> {
        let mut paths = Vec::new();
        for (file, parts) in &self.files {
            paths.extend((0..*parts).map(|part| object_store::path::Path::from(self.part_name(file, part))));
        }
        paths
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
    /// When they cannot be read or written. Then there is no backup, and its parts are deleted if the store still answers.
    pub async fn upload(&self, directory: &Path) -> Result<()> {
        let mut index = Index {
            id: vec![0; 8],
            ..Index::default()
        };
        SystemRandom.fill(&mut index.id);
        let Err(error) = self.put_files(directory, &mut index).await else {
            return Ok(());
        };
        let store = Self {
            patience: super::Patience::Usual,
            ..self.clone()
        };
        match store.get_message::<Index>(INDEX.to_owned()).await {
            // Only the answer was lost.
            Ok(found) if found.id == index.id => return Ok(()),
            // The index may be there, and need the parts.
            Err(Error::Unavailable(_)) => {}
            _ => drop(store.delete(index.part_paths()).await),
        }
        Err(error)
    }

    /// Writes the parts, which it notes in the index beforehand, and then the index.
    async fn put_files(&self, directory: &Path, index: &mut Index) -> Result<()> {
        let (mut files, failed) = (Vec::new(), failure_in(directory));
        for entry in fs::read_dir(directory).map_err(&failed)? {
            let entry = entry.map_err(&failed)?;
            files.push((entry.metadata().map_err(&failed)?.len(), entry.file_name()));
        }
        // The smallest is first: a store that refuses a large object may close the connection before its reason is read.
        files.sort_unstable();
        for (bytes, name) in files {
            let file = File::open(directory.join(&name)).map_err(&failed)?;
            let (name, parts) = (name.display().to_string(), bytes.div_ceil(OBJECT_BYTES as u64));
            index.files.insert(name.clone(), parts);
            for part in 0..parts {
                let mut content = Vec::new();
                (&file)
                    .take(OBJECT_BYTES as u64)
                    .read_to_end(&mut content)
                    .map_err(&failed)?;
                self.put(index.part_name(&name, part), content, PutMode::Overwrite)
                    .await?;
            }
        }
        match self.put(INDEX.to_owned(), index.encode_to_vec(), PutMode::Create).await {
            // The store has no conditional writes.
            Err(Error::Unusable(_)) => {
                self.require_empty().await?;
                self.put(INDEX.to_owned(), index.encode_to_vec(), PutMode::Overwrite)
                    .await
            }
            put => put,
        }
    }

    /// The content of a file that fits into one part.
    ///
    /// # Errors
    /// When it is missing or damaged.
    pub async fn small_file(&self, name: &str) -> Result<Bytes> {
        let index: Index = self.get_message(INDEX.to_owned()).await?;
        self.get(index.part_name(name, 0)).await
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
