//! A mark of a continuous backup, or the disks of stopped nodes, become a single backup by way of a scratch node.

use std::{collections::BTreeSet, path::Path};

use futures::{
    StreamExt as _,
    stream::{self, LocalBoxStream},
};
use heronry_cluster::Write;
use heronry_node_admin::backup::{BackupError, manifest::Manifest, scratch::Scratch};
use heronry_node_backup::{Error, Head, Later, Mirror, Store, written};
use heronry_node_config::Config;
use heronry_node_server::Node;
use indicatif::ProgressBar;
use serde::{Deserialize, Serialize};

use super::work::Work;
use crate::{Failure, note, progress};

/// What is wanted of a continuous backup.
pub(super) struct Wanted<'a> {
    /// Microseconds since 1970; `None`: the newest mark.
    pub(super) at: Option<u64>,
    pub(super) domain: Option<&'a str>,
    pub(super) repeats_later: bool,
}

/// What an operator is told of a conversion.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Converted {
    /// The time of the mark.
    pub(super) at: String,
    /// The later revocations and erasures; `None` if they could not be read.
    pub(super) later: Option<Vec<String>>,
    /// The later erasures that were about another account of the name, each with the command that erases the restored one.
    #[serde(default)]
    pub(super) not_repeated: Vec<String>,
    /// The salts of the later passwords, by which a resumed restore tells one change of a password from the next.
    #[serde(default)]
    pub(super) salts: BTreeSet<String>,
    /// The time up to which they are known.
    pub(super) later_until: Option<String>,
    pub(super) paused_devices: u64,
    pub(super) paused_rollouts: Vec<String>,
    /// A line for each thing whose owner was erased again.
    #[serde(default)]
    pub(super) disowned: Vec<String>,
}

impl Wanted<'_> {
    /// Its mark, and what was revoked or erased after that.
    pub(super) async fn find(&self, store: &Store) -> Result<(Head, Option<Later>), Failure> {
        let mark = store.mark(self.at).await?;
        if self.at.is_none() {
            return Ok((mark, Some(Later::default())));
        }
        let mut later = match Later::find(store, &mark).await {
            Err(Error::Damaged(_)) if !self.repeats_later => None,
            Err(Error::Damaged(problem)) => {
                return Err(
                    Error::Damaged(format!("{problem}: --check without --at tells what can be restored")).into(),
                );
            }
            later => Some(later?),
        };
        later
            .iter_mut()
            .zip(self.domain)
            .for_each(|(later, domain)| later.keep_only(domain));
        Ok((mark, later))
    }

    /// Writes it into a directory.
    pub(super) async fn convert(
        &self,
        store: &Store,
        config: &Config,
        work: &Work,
        directory: &Path,
    ) -> Result<Converted, Failure> {
        let (mark, later) = self.find(store).await?;
        let mut converted = Converted {
            at: written(mark.time),
            later: later.as_ref().map(Later::in_words),
            not_repeated: later.iter().flat_map(crate::erasure::not_repeated).collect(),
            salts: later
                .iter()
                .flat_map(|it| &it.passwords)
                .map(|(_, keys)| super::resuming::salt_of(keys))
                .collect(),
            later_until: self.at.and(later.as_ref()).map(|later| written(later.until)),
            ..Converted::default()
        };
        if later.as_ref().is_some_and(|later| later.has_gap) {
            note(
                "the backup has a gap after that time: if you removed accounts during the gap, remove them again, since they return with their earlier passwords and tokens",
            );
        }
        let mut later = later.filter(|_| self.repeats_later).unwrap_or_default();
        let revoking = stream::iter([Ok(std::mem::take(&mut later.writes))]);
        let prepare = async |scratch: &Scratch| {
            scratch.note_restore_point(&mark).await?;
            if self.at.is_some() {
                let paused = scratch.pause(self.domain).await?;
                (converted.paused_devices, converted.paused_rollouts) = (paused.devices, paused.rollouts);
            }
            converted.disowned = scratch.disowned_by(&later, self.domain).await?;
            Ok(scratch.repeat(later).await?)
        };
        let writes = store.replay(&mark).chain(revoking).boxed_local();
        through_scratch((&mark, writes), prepare, config, work, directory).await?;
        Ok(converted)
    }
}

/// Gives a scratch node the writes that lead to a mark, has `prepare` work on it, and writes its backup into a directory.
pub(super) async fn through_scratch(
    (mark, writes): (&Head, LocalBoxStream<'_, Result<Vec<Write>, Error>>),
    prepare: impl AsyncFnOnce(&Scratch) -> Result<(), BackupError>,
    config: &Config,
    work: &Work,
    directory: &Path,
) -> Result<Manifest, Failure> {
    let load_and_write = async |node: &Node, bar: &ProgressBar| {
        Mirror::load(&node.scratch_cluster(), mark, writes.inspect(|_| bar.tick())).await?;
        let scratch = Scratch::new(node.config(), node.dyn_broker());
        prepare(&scratch).await?;
        Ok(scratch.write(mark, directory, bar).await?)
    };
    with_scratch(mark, config, work, load_and_write).await
}

/// Starts an empty scratch node for the cluster of a mark, has `write` make a backup with it, and stops it.
pub(super) async fn with_scratch(
    mark: &Head,
    config: &Config,
    work: &Work,
    write: impl AsyncFnOnce(&Node, &ProgressBar) -> Result<Manifest, Failure>,
) -> Result<Manifest, Failure> {
    let node = Node::scratch(config, mark, &work.empty("node")?).await?;
    let bar = progress::bar(None).with_message("reading");
    let written = write(&node, &bar).await;
    bar.finish_and_clear();
    node.shutdown().await;
    drop(node);
    // This only makes room early: the whole folder goes in the end.
    let _ = work.empty("node");
    written
}
