//! `heronry backup`, `heronry restore` and `heronry cluster promote`.
//!
//! Only a standby takes a continuous backup as it is. Every other source becomes the directory of a single backup first
//! (`converting`, or for an archive `source`), in a `work` folder.

pub(crate) mod backup;
mod converting;
mod list;
mod outsiders;
pub(crate) mod restore;
mod resuming;
mod settings;
mod source;
pub(crate) mod standby;
mod work;

use std::path::Path;

use heronry_node_backup::{Error, Store};
use heronry_node_config::Config;

use crate::{Failure, failure, printable};

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match error {
            Error::Unavailable(_) => failure::UNREACHABLE,
            Error::Unusable(_) | Error::Overtaken => failure::USAGE,
            Error::Damaged(_) => failure::DAMAGED,
            Error::Newer(_) => failure::NEWER,
        };
        Self::new(code, printable(&error.to_string()))
    }
}

/// The URL of a place that is given as one, or has the objects of a store. `None`: it is the directory of a single backup.
fn url_of(place: &Path) -> Option<String> {
    match place.canonicalize() {
        Ok(directory) => Store::is_in(&directory).then(|| directory.display().to_string()),
        Err(_) => place
            .to_str()
            .filter(|text| text.contains("://") || text.starts_with("s3:"))
            .map(str::to_owned),
    }
}

/// Does work that needs a store, and no broker.
fn with_store<T>(
    url: &str,
    config: &Config,
    work: impl AsyncFnOnce(&Store) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let store = Store::open(url, &config.backup)?.patient();
    run(work(&store))
}

/// Runs work that may start a scratch node.
fn run<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| Failure::new(1, format!("no runtime: {error}")))?;
    runtime.block_on(futures::FutureExt::boxed_local(work))
}
