//! Backups: a directory with a file for each shard and a manifest, written and restored by calls of the Admin service.
//!
//! The commands make those calls over a connection, and the admin API within the broker's process. All functions block
//! their thread while they use files.

mod bans;
pub mod continuous;
pub mod file;
pub mod manifest;
mod options;
pub mod outsiders;
mod removals;
pub mod restore;
pub mod scratch;
pub mod setup;
pub mod tar;
mod writing;

use std::{io, path::Path};

use bytes::Bytes;
use heronry_broker::tables::not_restored;
use heronry_proto::admin::{admin_client::AdminClient, admin_server::AdminServer};
use tonic::{
    Status,
    client::GrpcService,
    codegen::{Body, StdError},
};

use self::file::CHUNK_BYTES_MAX;
pub use self::{
    bans::each as each_ban,
    options::{Making, RestoreOutcome, Restoring},
    writing::{prepare, write},
};
use crate::service::AdminService;

/// What belongs to the machines of a cluster, and is in no backup.
const OF_MACHINES: [&str; 4] = [
    "configuration",
    "certificates",
    "admin tokens",
    "members and settings of the cluster",
];

/// A way to the Admin service.
pub trait Transport:
    GrpcService<tonic::body::Body, ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static> + Clone
{
}

impl<T> Transport for T where
    T: GrpcService<tonic::body::Body, ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static>
        + Clone
{
}

/// The reason why a backup is not written or not restored.
pub enum BackupError {
    /// The broker has refused, or is gone.
    Broker(Status),
    /// The directory cannot be used, or is no backup.
    Unusable(String),
    /// The disk is full.
    Full(String),
    /// A file is not as it was written.
    Damaged(String),
    /// A newer program has written it.
    Newer(String),
}

impl From<Status> for BackupError {
    fn from(status: Status) -> Self {
        Self::Broker(status)
    }
}

/// What a cluster has that does not come back from a backup, in words.
pub fn left_out() -> Vec<&'static str> {
    OF_MACHINES.into_iter().chain(not_restored()).collect()
}

/// A client whose calls are answered by this service, without a connection.
pub(crate) fn client(admin: AdminService) -> AdminClient<AdminServer<AdminService>> {
    let server = AdminServer::new(admin).max_decoding_message_size(CHUNK_BYTES_MAX);
    AdminClient::new(server).max_decoding_message_size(CHUNK_BYTES_MAX)
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> BackupError {
    let sentence = format!("{} cannot be written: {error}", path.display());
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => BackupError::Full(sentence),
        _ => BackupError::Unusable(sentence),
    }
}
