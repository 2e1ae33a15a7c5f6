//! The store of a backup: a path in a bucket, or a directory.
//!
//! `seal` is the form of an object and `head` its content. `reading` finds marks and replays them, `checking` finds damage,
//! `listing` tells what is there, `retention` deletes, and `single` keeps the files of a single backup.

mod checking;
mod head;
mod listing;
mod reading;
mod retention;
mod seal;
mod single;
#[cfg(test)]
mod tests;

use std::{
    os::unix::fs::DirBuilderExt as _,
    path::{Component, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use heronry_cluster::blocking;
use heronry_node_config::{Backup, Location};
use heronry_s3::{Bucket, Client, Transport};
use object_store::{
    ObjectStore, ObjectStoreExt as _, PutMode, PutPayload, RetryConfig, local::LocalFileSystem, path::Path,
    prefix::PrefixStore,
};
use prost::Message as _;
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep, timeout},
};

pub(crate) use self::head::{Base, Object, Pause};
use self::seal::{SealKey, Unsealed};
pub use self::{checking::Checked, head::Head};
use crate::{Error, Result, error::unavailable, metrics};

/// Bytes of writes after which an object ends.
pub(crate) const OBJECT_BYTES: usize = 8 << 20;

/// Segments in one folder, so that the last one is found in two short lists.
const FOLDER_SEGMENTS: u64 = 1000;

const LOG: &str = "log";
const BASES: &str = "base";

/// How long a transfer to or from S3 may stall.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a failed request to S3 is retried. That suits the runner, whose next round tries again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a [patient](Store::patient) store retries, and its pause in between.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(180), Duration::from_secs(1));

/// What an operator can do about an error whose text has these words.
const ADVICE: [(&str, &str); 3] = [
    (
        "403 Forbidden",
        "; check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and their rights",
    ),
    (
        "UnknownIssuer",
        "; set AWS_CA_BUNDLE to a file with the certificate of its authority",
    ),
    (
        "Read-only file system",
        "; under systemd, add the directory to the service's ReadWritePaths",
    ),
];

/// The objects under one URL. Clones are handles.
#[derive(Clone)]
pub struct Store {
    url: Arc<str>,
    /// A directory's are opened at the first request.
    objects: Arc<OnceCell<Arc<dyn ObjectStore>>>,
    directory: Option<Arc<PathBuf>>,
    /// The client of a bucket, and the path in it.
    bucket: Option<(Arc<Client>, Path)>,
    key: Option<Arc<SealKey>>,
    patience: Patience,
}

/// How long a [`Store`] waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    /// A request to a directory is given up too, like one to S3 that stalls.
    Short,
    Usual,
    /// A request to S3 is retried for minutes.
    Long,
}

impl Store {
    /// The store at `s3://BUCKET/PATH` or an absolute path, with the configured key. Nothing is contacted or made.
    ///
    /// # Errors
    /// When that is neither, or the key or the credentials are missing.
    pub fn open(url: &str, config: &Backup) -> Result<Self> {
        let unusable = |problem: &dyn std::fmt::Display| Error::Unusable(format!("{url} {problem}"));
        let (mut directory, mut in_bucket) = (None, None);
        let objects: Option<Arc<dyn ObjectStore>> = match Location::parse(url) {
            Some(Location::Directory(path)) => {
                let names = PathBuf::from_iter(path.components().filter(|it| *it != Component::ParentDir));
                Path::from_absolute_path(names).map_err(|error| unusable(&format!("cannot be used: {error}")))?;
                directory = Some(Arc::new(path.to_owned()));
                None
            }
            Some(Location::S3 { bucket, prefix }) => {
                let bucket = Bucket {
                    name: bucket,
                    endpoint: config.s3_endpoint.as_deref(),
                    region: config.s3_region.as_deref(),
                    key: None,
                    retry: RetryConfig {
                        retry_timeout: RETRY_TIMEOUT,
                        ..RetryConfig::default()
                    },
                    transport: Transport::Standard {
                        stall_timeout: STALL_TIMEOUT,
                    },
                };
                let prefix = Path::parse(prefix).map_err(|error| unusable(&format!("cannot be used: {error}")))?;
                let client = Arc::new(bucket.client().map_err(|problem| unusable(&problem))?);
                in_bucket = Some((Arc::clone(&client), prefix.clone()));
                Some(Arc::new(PrefixStore::new(client, prefix)))
            }
            None => {
                return Err(unusable(
                    &"is neither `s3://BUCKET/PATH` nor the absolute path of a directory",
                ));
            }
        };
        let key = config.key_file.as_deref().map(SealKey::read).transpose()?.map(Arc::new);
        Ok(Self {
            key,
            directory,
            bucket: in_bucket,
            ..Self::new(url, objects)
        })
    }

    /// These objects as a store without a key. Its URL is only for sentences.
    pub fn of(url: &str, objects: Arc<dyn ObjectStore>) -> Self {
        Self::new(url, Some(objects))
    }

    fn new(url: &str, objects: Option<Arc<dyn ObjectStore>>) -> Self {
        Self {
            url: url.trim_end_matches('/').into(),
            objects: Arc::new(OnceCell::new_with(objects)),
            directory: None,
            bucket: None,
            key: None,
            patience: Patience::Usual,
        }
    }

    /// The same store for long work, which retries a request for minutes while S3 is busy or the connection fails.
    #[must_use]
    pub fn patient(&self) -> Self {
        let patience = match self.patience {
            Patience::Short => Patience::Short,
            Patience::Usual | Patience::Long => Patience::Long,
        };
        Self {
            patience,
            ..self.clone()
        }
    }

    /// The same store for work that must end, also long work. Each request to a share that hangs leaves a thread behind, so
    /// this is not for work that is repeated without end.
    pub(crate) fn impatient(self) -> Self {
        Self {
            patience: Patience::Short,
            ..self
        }
    }

    /// Whether a directory has a continuous backup, or a copy of a single one from S3.
    pub fn is_in(directory: &std::path::Path) -> bool {
        // Other programs have folders of these names too, but not numbered ones like ours in them.
        let has = |folder: &str, name_of: fn(u64) -> String| {
            let entries = std::fs::read_dir(directory.join(folder))
                .into_iter()
                .flatten()
                .flatten();
            let mut numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok());
            numbers.any(|number| directory.join(name_of(number)).is_dir())
        };
        has(LOG, |number| log_folder(number.saturating_mul(FOLDER_SEGMENTS)))
            || has(BASES, base_folder)
            || directory.join(single::INDEX).is_file()
    }

    /// The error for a store that `ignores` or `refuses` conditional writes.
    pub(crate) fn lacks_conditions(verb: &str) -> Error {
        Error::Unusable(format!(
            "the store {verb} conditional writes (If-None-Match): use another one, or make single backups"
        ))
    }

    /// Its URL, without a slash at the end.
    pub fn url(&self) -> &str {
        &self.url
    }

    pub(crate) const fn is_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// Whether it is a directory that exists, as a mount point does without its share.
    pub(crate) async fn has_directory(&self) -> Result<bool> {
        let Some(directory) = self.directory.clone() else {
            return Ok(false);
        };
        blocking(move || directory.is_dir()).await.map_err(unavailable)
    }

    /// Writes the next segment; [`Error::Overtaken`] if it exists.
    pub(crate) async fn append(&self, head: &Head, writes: Bytes) -> Result<()> {
        if let Some(directory) = self.directory.clone() {
            // With the keys in a backup, passwords can be guessed.
            let make = move || {
                [LOG, BASES].map(|name| {
                    std::fs::DirBuilder::new()
                        .recursive(true)
                        .mode(0o700)
                        .create(directory.join(name))
                })
            };
            let made = self.in_time(blocking(make)).await;
            let made = made.map_err(|error| self.failed(&error))?.map_err(unavailable)?;
            made.into_iter()
                .try_for_each(|made| made.map_err(|error| self.failed(&error)))?;
        }
        let object = Object {
            head: head.clone(),
            writes,
        };
        self.put(segment_name(head.number), object.encode_to_vec(), PutMode::Create)
            .await
    }

    /// Writes a part of the base that follows a segment.
    pub(crate) async fn put_part(&self, after: &Head, part: u64, writes: Bytes) -> Result<()> {
        let head = Head {
            cluster: after.cluster.clone(),
            series: after.series,
            ..Head::default()
        };
        let object = Object { head, writes };
        self.put(
            part_name(after.number, part),
            object.encode_to_vec(),
            PutMode::Overwrite,
        )
        .await
    }

    /// The number of the last segment; 0 if there is none.
    pub(crate) async fn last_number(&self) -> Result<u64> {
        self.number_before(u64::MAX).await
    }

    /// The same for those below a number.
    async fn number_before(&self, end: u64) -> Result<u64> {
        for (thousand, folder) in self.numbered(&LOG.into()).await?.iter().rev() {
            if *thousand <= end / FOLDER_SEGMENTS
                && let Some((last, _)) = self.numbered(folder).await?.iter().rfind(|(number, _)| *number < end)
            {
                return Ok(*last);
            }
        }
        Ok(0)
    }

    pub(crate) async fn has_segment(&self, number: u64) -> Result<bool> {
        self.has(&segment_name(number)).await
    }

    pub(crate) async fn segment(&self, number: u64) -> Result<Object> {
        self.get_message(segment_name(number)).await
    }

    /// The objects and folders in a folder whose names are numbers, in their order.
    async fn numbered(&self, folder: &Path) -> Result<Vec<(u64, Path)>> {
        let listed = self.retrying(|objects| objects.list_with_delimiter(Some(folder))).await;
        let listed = listed.map_err(|error| self.failed(&error))?;
        let paths = listed
            .objects
            .into_iter()
            .map(|it| it.location)
            .chain(listed.common_prefixes);
        let mut all = Vec::from_iter(paths.filter_map(|path| Some((path.filename()?.parse().ok()?, path))));
        all.sort_unstable();
        Ok(all)
    }

    async fn has(&self, name: &str) -> Result<bool> {
        let path = Path::from(name);
        match self.retrying(|objects| objects.head(&path)).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed(&error)),
        }
    }

    async fn put(&self, name: String, content: Vec<u8>, mode: PutMode) -> Result<()> {
        let (key, path) = (self.key.clone(), Path::from(&*name));
        let object = blocking(move || seal::seal(key.as_deref(), &name, &content)).await;
        let object = PutPayload::from(object.map_err(unavailable)?);
        let bytes = object.content_length();
        let put = self.retrying(|objects| objects.put_opts(&path, object.clone(), mode.clone().into()));
        match put.await {
            Err(object_store::Error::AlreadyExists { .. }) => Err(Error::Overtaken),
            Err(error) if mode == PutMode::Create && heronry_s3::refuses_conditions(&error) => {
                Err(Self::lacks_conditions("refuses"))
            }
            put => put
                .map(|_| metrics::written(1, bytes))
                .map_err(|error| self.failed(&error)),
        }
    }

    async fn get(&self, name: String) -> Result<Bytes> {
        let (key, url) = (self.key.clone(), format!("{}/{name}", self.url));
        let path = Path::from(&*name);
        let object = match self.retrying(|objects| Self::fetch(objects, &path)).await {
            Err(object_store::Error::NotFound { .. }) => return Err(self.missing(&name)),
            fetched => fetched.map_err(|error| self.failed(&error))?,
        };
        let content = blocking(move || seal::unseal(key.as_deref(), &name, &object)).await;
        content.map_err(unavailable)?.map(Bytes::from).map_err(|why| match why {
            Unsealed::Damaged => Error::Damaged(format!("{url} is cut or altered")),
            Unsealed::Newer => Error::Newer(format!("{url} is of a newer version, or altered: upgrade this program")),
            Unsealed::NeedsKey => Error::Unusable(format!("{url} is encrypted: set `backup.key_file`")),
            Unsealed::OtherKey => {
                Error::Unusable(format!("{url} is encrypted with another key than `backup.key_file`"))
            }
            Unsealed::NotEncrypted => Error::Unusable(format!(
                "{url} is not encrypted, but `backup.key_file` is set: a new key needs a new path"
            )),
        })
    }

    async fn get_message<M: prost::Message + Default>(&self, name: String) -> Result<M> {
        let content = self.get(name.clone()).await?;
        M::decode(content).map_err(|error| Error::Damaged(format!("{}/{name} cannot be read: {error}", self.url)))
    }

    /// The object as it is stored; nothing if it is too large to be one of ours.
    async fn fetch(objects: &Arc<dyn ObjectStore>, path: &Path) -> object_store::Result<Bytes> {
        let found = objects.get(path).await?;
        match found.meta.size > seal::BYTES_MAX {
            true => Ok(Bytes::new()),
            false => found.bytes().await,
        }
    }

    /// The library counts its retries from the start of a request, so it does not retry one that breaks off late.
    async fn retrying<'s, T, F>(&'s self, request: impl Fn(&'s Arc<dyn ObjectStore>) -> F) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let (bucket, mut until) = (self.bucket.as_ref().filter(|_| self.patience == Patience::Long), None);
        let objects = self.objects().await?;
        loop {
            let error = match self.in_time(request(objects)).await? {
                Err(error) if bucket.is_some_and(|(client, _)| client.is_transient(&error)) => error,
                other => return other,
            };
            if Instant::now() >= *until.get_or_insert_with(|| Instant::now() + PATIENCE.0) {
                return Err(error);
            }
            sleep(PATIENCE.1).await;
        }
    }

    /// Resolving the path of a share that is down blocks a thread, so that is left to the first request.
    async fn objects(&self) -> object_store::Result<&Arc<dyn ObjectStore>> {
        let open = || {
            let directory = self.directory.clone().unwrap_or_default();
            async move { blocking(move || objects_in(&directory)).await.map_err(of_directory)? }
        };
        self.in_time(self.objects.get_or_try_init(open)).await?
    }

    /// The outcome of a request, unless an [impatient](Self::impatient) store gives it up.
    async fn in_time<F: Future>(&self, request: F) -> object_store::Result<F::Output> {
        if self.patience != Patience::Short || self.bucket.is_some() {
            return Ok(request.await);
        }
        timeout(STALL_TIMEOUT, request)
            .await
            .map_err(|_| of_directory("it does not answer"))
    }

    fn missing(&self, name: &str) -> Error {
        Error::Damaged(format!("{}/{name} is missing", self.url))
    }

    /// The sentence has the root of the error, without the library's account of its retries.
    fn failed(&self, error: &(dyn std::error::Error + 'static)) -> Error {
        let root = std::iter::successors(Some(error), |error| error.source()).last();
        let text = root.unwrap_or(error).to_string();
        let message = text.split_once("<Message>").and_then(|(_, rest)| rest.split_once('<'));
        let cause = message.map_or(&*text, |(message, _)| message).chars();
        let cause = String::from_iter(cause.filter(|it| !it.is_control()).take(200));
        let advice = ADVICE.iter().find(|(words, _)| text.contains(words));
        let advice = advice.map_or("", |(_, advice)| advice);
        let cause = cause.trim_end_matches([' ', ':', '.']);
        unavailable(format!("{} cannot be used: {cause}{advice}", self.url))
    }
}

/// The objects in a directory, which need not exist. The library takes no `..`, so the path is resolved up to the last one.
fn objects_in(directory: &std::path::Path) -> object_store::Result<Arc<dyn ObjectStore>> {
    let is_parent = |path: &&std::path::Path| path.ends_with(Component::ParentDir);
    let path = match directory.ancestors().find(is_parent) {
        Some(parent) => {
            let rest = directory.strip_prefix(parent).map_err(of_directory)?;
            parent.canonicalize().map_err(of_directory)?.join(rest)
        }
        None => directory.to_owned(),
    };
    let files = LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true);
    Ok(Arc::new(PrefixStore::new(files, Path::from_absolute_path(path)?)))
}

fn of_directory(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic {
        store: "directory",
        source: error.into(),
    }
}

fn log_folder(segment: u64) -> String {
    format!("{LOG}/{:09}", segment / FOLDER_SEGMENTS)
}

fn segment_name(number: u64) -> String {
    format!("{}/{number:012}", log_folder(number))
}

fn base_folder(after: u64) -> String {
    format!("{BASES}/{after:012}")
}

fn part_name(after: u64, part: u64) -> String {
    format!("{}/{part:06}", base_folder(after))
}
