//! File store: a directory or an S3 bucket.
//!
//! A file is two objects in the folder of the hour in which it expires:
//!
//! ```text
//! expires-HOUR/EXPIRES.HASH.ATTEMPT   the content, as one PUT has sent it
//! expires-HOUR/EXPIRES.HASH.meta      its ticket, and which attempt counts
//! ```
//!
//! The second is written last and only if it is absent, so a file is complete or not there, and never changes. `HASH`
//! is of the file's ID: object names appear in logs, and the ID permits the download.

use std::{
    io,
    ops::Range,
    path::PathBuf,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream::BoxStream};
use heronry_broker::upload::{FileId, Ticket};
use heronry_node_clock::SystemRandom;
use heronry_node_config::{Config, Location, StartError};
use heronry_s3::{Bucket, Client, Transport};
use heronry_xmpp::random;
use object_store::{
    Error, GetOptions, ObjectStore, ObjectStoreExt as _, PutMode, RetryConfig, buffered::BufWriter,
    local::LocalFileSystem, path::Path, prefix::PrefixStore,
};
use prost::Message;
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt as _;

use super::metrics;

/// What the name of a folder begins with. Nothing outside of such folders is ever deleted.
const FOLDER: &str = "expires-";

/// The span of expiry times in one folder.
const FOLDER_SECONDS: u64 = 3600;

/// The extension of the object that describes a file.
const META: &str = "meta";

/// Bytes that are written to a disk at once.
const DISK_PART_BYTES: usize = 256 << 10;

/// The smallest part that S3 accepts.
const S3_PART_BYTES: usize = 5 << 20;

/// How long a request to S3 is retried: a client waits for it.
const S3_RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a start waits for the directory.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(2);

/// Where files are kept.
pub struct FileStore {
    objects: Arc<dyn ObjectStore>,
    /// `None` for S3.
    directory: Option<PathBuf>,
    disk_free_min: u64,
}

/// The description of a complete file.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredFile {
    #[prost(message, required, tag = "1")]
    pub(super) ticket: Ticket,
    #[prost(string, tag = "2")]
    attempt: String,
}

/// Content that is being written. It holds two parts in memory at most.
pub(super) struct Draft {
    id: FileId,
    attempt: String,
    writer: BufWriter,
}

impl FileStore {
    /// Opens the configured store. A bucket is not contacted.
    ///
    /// # Errors
    /// The directory cannot be created, or the settings for S3 are incomplete.
    pub fn open(config: &Config) -> Result<Self, StartError> {
        let own = config.data().join("uploads");
        let location = config.upload.store.as_deref().and_then(Location::parse);
        let (objects, directory): (Arc<dyn ObjectStore>, _) = match location.unwrap_or(Location::Directory(&own)) {
            Location::Directory(path) => {
                let prefix = make_directory(path).map_err(|error| {
                    let advice = match error.kind() {
                        io::ErrorKind::ReadOnlyFilesystem => "; under systemd, add it to the service's ReadWritePaths",
                        _ => "",
                    };
                    StartError::Failed(format!(
                        "upload.store: {} cannot be used: {error}{advice}",
                        path.display()
                    ))
                })?;
                let files = LocalFileSystem::new().with_fsync(true);
                (Arc::new(PrefixStore::new(files, prefix)), Some(path.to_owned()))
            }
            Location::S3 { bucket, prefix } => (Arc::new(PrefixStore::new(s3(bucket, config)?, prefix)), None),
        };
        Ok(Self {
            objects,
            directory,
            disk_free_min: config.limits.upload.disk_free_min as u64,
        })
    }

    /// Whether `bytes` more leave the disk its reserve. A bucket always has room.
    pub(super) async fn has_room(&self, bytes: u64) -> bool {
        let Some(directory) = self.directory.clone() else {
            return true;
        };
        match tokio::task::spawn_blocking(move || rustix::fs::statvfs(directory)).await {
            Ok(Ok(disk)) => disk.f_bavail.saturating_mul(disk.f_frsize) >= bytes.saturating_add(self.disk_free_min),
            // The write will say what is wrong.
            _ => true,
        }
    }

    /// Begins an attempt to write a file.
    pub(super) fn draft(&self, id: FileId) -> Draft {
        let attempt = random::token(&mut SystemRandom);
        let part = if self.directory.is_some() {
            DISK_PART_BYTES
        } else {
            S3_PART_BYTES
        };
        let writer =
            BufWriter::with_capacity(Arc::clone(&self.objects), path(id, &attempt), part).with_max_concurrency(1);
        Draft { id, attempt, writer }
    }

    /// Makes a draft durable and visible. `false`: another attempt was first.
    pub(super) async fn publish(&self, draft: Draft, ticket: &Ticket) -> io::Result<bool> {
        let Draft {
            id,
            attempt,
            mut writer,
        } = draft;
        writer.shutdown().await?;
        let file = StoredFile {
            ticket: ticket.clone(),
            attempt,
        };
        match self
            .objects
            .put_opts(&path(id, META), file.encode_to_vec().into(), PutMode::Create.into())
            .await
        {
            Ok(_) => Ok(true),
            // A request that was retried meets its own object.
            Err(Error::AlreadyExists { .. }) if self.find(id).await?.as_ref() == Some(&file) => Ok(true),
            Err(Error::AlreadyExists { .. }) => {
                self.objects.delete(&path(id, &file.attempt)).await?;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The description of a file, if it is complete.
    pub(super) async fn find(&self, id: FileId) -> io::Result<Option<StoredFile>> {
        match self.objects.get(&path(id, META)).await {
            Ok(found) => Ok(Some(StoredFile::decode(found.bytes().await?)?)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// A range of a file's content.
    pub(super) async fn read(
        &self,
        id: FileId,
        file: &StoredFile,
        range: Range<u64>,
    ) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let options = GetOptions::new().with_range(Some(range));
        let content = self.objects.get_opts(&path(id, &file.attempt), options).await?;
        Ok(content.into_stream().err_into().boxed())
    }

    /// Deletes what has expired at `now`, in seconds since the Unix epoch. Folders of later hours are not listed.
    pub(super) async fn delete_expired(&self, now: u64) -> io::Result<()> {
        for folder in self.objects.list_with_delimiter(None).await?.common_prefixes {
            let hour = folder
                .as_ref()
                .strip_prefix(FOLDER)
                .and_then(|hour| hour.parse::<u64>().ok());
            let Some(hour) = hour.filter(|hour| *hour <= now) else {
                continue;
            };
            let objects = self.objects.list(Some(&folder)).map_ok(|object| object.location);
            let expired = objects.try_filter(move |object| future::ready(expires(object).is_some_and(|at| at <= now)));
            let mut deletions = self.objects.delete_stream(expired.boxed());
            while let Some(deleted) = deletions.next().await {
                match deleted {
                    Ok(object) if object.extension() == Some(META) => metrics::file("expired"),
                    // Not found: another edge was first.
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            // The folder, and the temporary files of a process that was killed.
            if let Some(directory) = self.directory.as_ref().filter(|_| hour + FOLDER_SECONDS <= now)
                && let Err(error) = tokio::fs::remove_dir_all(directory.join(folder.as_ref())).await
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        Ok(())
    }
}

impl Draft {
    /// Appends to the content.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes).await
    }

    /// Deletes what has been written.
    pub(super) async fn abort(mut self) -> io::Result<()> {
        Ok(self.writer.abort().await?)
    }
}

/// Creates a directory, and returns its absolute path. A share that is down must not keep the node from starting.
fn make_directory(path: &std::path::Path) -> io::Result<Path> {
    let ((sender, made), own) = (mpsc::channel(), path.to_owned());
    thread::Builder::new().spawn(move || {
        // The start may have gone on.
        let _ = sender.send(std::fs::create_dir_all(&own).and_then(|()| own.canonicalize()));
    })?;
    let absolute = made.recv_timeout(DIRECTORY_TIMEOUT).unwrap_or_else(|_| {
        tracing::warn!(path = %path.display(), "upload.store does not answer: uploads wait for it");
        std::path::absolute(path)
    })?;
    Path::from_absolute_path(absolute).map_err(io::Error::other)
}

fn path(id: FileId, extension: &str) -> Path {
    let hash = URL_SAFE_NO_PAD.encode(Sha256::digest(id.to_string()));
    let hour = id.expires - id.expires % FOLDER_SECONDS;
    format!("{FOLDER}{hour}/{}.{hash}.{extension}", id.expires).into()
}

fn expires(object: &Path) -> Option<u64> {
    object.filename()?.split_once('.')?.0.parse().ok()
}

fn s3(name: &str, config: &Config) -> Result<Client, StartError> {
    let bucket = Bucket {
        name,
        endpoint: config.upload.s3_endpoint.as_deref(),
        region: config.upload.s3_region.as_deref(),
        key: None,
        retry: RetryConfig {
            retry_timeout: S3_RETRY_TIMEOUT,
            ..RetryConfig::default()
        },
        transport: Transport::Standard {
            stall_timeout: config.limits.upload.stall_timeout,
        },
    };
    let client = bucket.client();
    client.map_err(|problem| StartError::Failed(format!("upload.store {problem}")))
}
