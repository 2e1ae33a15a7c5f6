//! A copy of a single backup in which the accounts that a cluster no longer has are removed, for the restore of one domain.

use std::path::{Path, PathBuf};

use heronry_node_admin::backup::{
    manifest::Manifest,
    outsiders::Outsiders,
    restore::{Contents, check},
    scratch::Scratch,
};
use heronry_node_config::Config;
use heronry_node_server::Node;
use indicatif::ProgressBar;

use super::{converting::with_scratch, settings, work::Work};
use crate::Failure;

/// It is deleted when it is dropped.
pub(super) struct Cleaned {
    pub(super) directory: PathBuf,
    pub(super) manifest: Manifest,
    pub(super) contents: Contents,
    _work: Work,
}

impl Cleaned {
    /// `folder` is that of `--work`.
    pub(super) fn make(
        backup: (&Path, &Manifest),
        outsiders: &Outsiders,
        domain: Option<&str>,
        folder: Option<&Path>,
        config: &Config,
    ) -> Result<Self, Failure> {
        let settings = settings::of_broker(config)?;
        let work = Work::take(folder, config, ("outsiders", backup.0))?;
        let (mark, directory) = (backup.1.as_mark(), work.empty("backup")?);
        let copy = async |node: &Node, bar: &ProgressBar| {
            let scratch = Scratch::new(node.config(), node.dyn_broker());
            Ok(scratch.copy_without(outsiders, backup, &directory, bar).await?)
        };
        let manifest = super::run(with_scratch(&mark, &settings, &work, copy))?;
        Ok(Self {
            contents: check(&directory, &manifest, domain, &ProgressBar::hidden())?,
            directory,
            manifest,
            _work: work,
        })
    }
}
