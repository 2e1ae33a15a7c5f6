//! The client of a bucket, which learns from its writes what the bucket demands and keeps.

use std::{
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    aws::{AmazonS3, AmazonS3Builder, Checksum},
    path::Path,
};

use crate::{errors, lifecycle, transport::Connector};

/// The objects of a bucket.
pub struct Client {
    builder: AmazonS3Builder,
    connector: Connector,
    plain: AmazonS3,
    /// The same with checksums, which Object Lock demands and some other stores refuse. It is made at the first demand.
    with_checksums: OnceLock<AmazonS3>,
    has_written: AtomicBool,
    /// Whether the last object that was written got a version ID.
    is_versioned: AtomicBool,
}

impl Client {
    pub(crate) fn new(builder: AmazonS3Builder, connector: Connector) -> Result<Self> {
        Ok(Self {
            plain: builder.clone().build()?,
            builder,
            connector,
            with_checksums: OnceLock::new(),
            has_written: AtomicBool::new(false),
            is_versioned: AtomicBool::new(false),
        })
    }

    /// Whether a later retry may succeed. A store that has never answered is more likely misconfigured.
    pub fn is_transient(&self, error: &Error) -> bool {
        errors::is_busy(error) || (errors::is_of_network(error) && self.connector.has_answered())
    }

    /// Whether deleted objects of a folder stay in the bucket: it is versioned, and shows no rule that expires old versions.
    /// That is only known after a write.
    pub async fn keeps_deleted(&self, folder: &Path) -> bool {
        self.is_versioned.load(Ordering::Relaxed) && self.expires_versions(folder).await != Some(true)
    }

    async fn expires_versions(&self, folder: &Path) -> Option<bool> {
        let rules = lifecycle::read(&self.plain, &self.connector.of_bucket()?).await?;
        Some(lifecycle::expires_versions(&rules, folder))
    }

    fn store(&self) -> &AmazonS3 {
        self.with_checksums.get().unwrap_or(&self.plain)
    }
}

#[async_trait]
impl ObjectStore for Client {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let had_checksums = self.with_checksums.get().is_some();
        let mut put = self.store().put_opts(location, payload.clone(), options.clone()).await;
        if !had_checksums && put.as_ref().is_err_and(errors::demands_checksum) {
            let store = self.builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?;
            let store = self.with_checksums.get_or_init(|| store);
            put = store.put_opts(location, payload, options).await;
        }
        let put = put?;
        let has_version = put.version.as_deref().is_some_and(|id| id != "null");
        self.is_versioned.store(has_version, Ordering::Relaxed);
        self.has_written.store(true, Ordering::Relaxed);
        Ok(put)
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        // An upload declares its checksums when it begins, but a store demands them only with the first part.
        if !self.has_written.load(Ordering::Relaxed) {
            let probe = Path::parse(format!("{location}.probe"))?;
            self.put(&probe, PutPayload::from_static(b"0")).await?;
            // The upload does not depend on it.
            let _ = self.delete(&probe).await;
        }
        self.store().put_multipart_opts(location, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.store().get_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.store().delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store().list(prefix)
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store().list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store().list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.store().copy_opts(from, to, options).await
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.plain)
    }
}

/// The builder's own form would show the secret key.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.plain)
    }
}
