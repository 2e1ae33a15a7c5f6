//! `heronry backup list`: the backup at a place, or those directly below it.

use std::path::{Path, PathBuf};

use futures::{StreamExt as _, stream};
use heronry_node_admin::backup::{
    file::is_begun_in,
    manifest::{MANIFEST, Manifest},
    restore::read_manifest,
};
use heronry_node_backup::{Error, Store, written};
use heronry_node_config::Config;
use serde::Serialize;
use serde_json::json;

use super::{
    source::{self, Source},
    standby, with_store,
};
use crate::{Failure, note, output::Form, printable, say};

/// Backups in a bucket that are read at a time.
const READS_MAX: usize = 8;

/// A backup in the list.
#[derive(Default, Serialize)]
struct Entry {
    /// What `heronry restore` takes.
    backup: String,
    /// `continuous`, `single`, `archive`, or `unreadable`.
    kind: &'static str,
    /// The name of its cluster. An archive is not opened, so it has neither that nor times.
    cluster: Option<String>,
    times: Vec<Span>,
    /// Why it is unreadable.
    problem: Option<String>,
}

/// Times without a gap.
#[derive(Serialize)]
struct Span {
    from: String,
    until: String,
}

pub(super) fn run(place: Option<&Path>, form: Form, config: &Config) -> Result<(), Failure> {
    let place = place.map_or_else(|| configured(config), |place| Ok(place.to_owned()))?;
    let entries = entries_at(&place, config)?;
    if form.json {
        say(json!(entries));
    } else if entries.is_empty() {
        note(format_args!("there is no backup in {}", place.display()));
    } else {
        let width = entries.iter().map(|it| it.backup.chars().count()).max();
        for entry in &entries {
            say(entry.as_line(width.unwrap_or_default()));
        }
        note("this does not verify a backup: `heronry restore BACKUP --check` does");
    }
    Ok(())
}

/// The `backup.to` of this command's configuration, or else that of the broker.
fn configured(config: &Config) -> Result<PathBuf, Failure> {
    let url = config.backup.to.clone().or_else(|| standby::status(config)?.url);
    let advice = "`backup.to` is not set: name a directory or s3://BUCKET/PATH";
    url.map(PathBuf::from).ok_or_else(|| Failure::usage(advice))
}

fn entries_at(place: &Path, config: &Config) -> Result<Vec<Entry>, Failure> {
    match Source::of(place) {
        Source::Store(url) => with_store(&url, config, async |store| Ok(in_store(store).await?)),
        Source::Archive(file) => Ok(vec![Entry::of_kind("archive", &file.to_string_lossy())]),
        Source::Directory(path) if source::has_manifest(&path) || is_begun_in(&path) => {
            Ok(vec![Entry::single(&path.to_string_lossy(), &read_manifest(&path)?)])
        }
        Source::Directory(folder) => {
            let unreadable = |error| Failure::usage(format!("{} cannot be read: {error}", folder.display()));
            let paths = source::backups_in(&folder).map_err(unreadable)?;
            let listed = paths.iter().flat_map(|path| {
                let entries = entries_at(path, config);
                entries.unwrap_or_else(|failure| vec![Entry::unreadable(&path.to_string_lossy(), failure.sentence)])
            });
            Ok(listed.collect())
        }
    }
}

async fn in_store(store: &Store) -> Result<Vec<Entry>, Error> {
    if let Some(entry) = entry_of(store).await? {
        return Ok(vec![entry]);
    }
    let read = stream::iter(store.folders().await?).map(|folder| async move {
        let entry = entry_of(&folder).await;
        entry.unwrap_or_else(|error| Some(Entry::unreadable(folder.url(), error.to_string())))
    });
    let entries: Vec<Option<Entry>> = read.buffered(READS_MAX).collect().await;
    Ok(entries.into_iter().flatten().collect())
}

async fn entry_of(store: &Store) -> Result<Option<Entry>, Error> {
    if store.has_single().await? {
        let manifest = serde_json::from_slice::<Manifest>(&store.small_file(MANIFEST).await?);
        let newer = |_| {
            Error::Newer(format!(
                "{} was written by a newer version: upgrade this program",
                store.url()
            ))
        };
        return Ok(Some(Entry::single(store.url(), &manifest.map_err(newer)?)));
    }
    Ok(store.outline().await?.map(|(last, times)| Entry {
        cluster: Some(last.name),
        times: times.iter().map(|it| Span::of(*it.start(), *it.end())).collect(),
        ..Entry::of_kind("continuous", store.url())
    }))
}

impl Entry {
    fn of_kind(kind: &'static str, backup: &str) -> Self {
        Self {
            backup: backup.to_owned(),
            kind,
            ..Self::default()
        }
    }

    fn single(backup: &str, manifest: &Manifest) -> Self {
        let made = manifest.made.saturating_mul(1_000_000);
        Self {
            cluster: Some(manifest.name.clone()),
            times: vec![Span::of(made, made)],
            ..Self::of_kind("single", backup)
        }
    }

    fn unreadable(backup: &str, problem: String) -> Self {
        Self {
            problem: Some(problem),
            ..Self::of_kind("unreadable", backup)
        }
    }

    fn as_line(&self, width: usize) -> String {
        let times = Vec::from_iter(self.times.iter().map(Span::as_text)).join(", ");
        let details = match &self.cluster {
            Some(cluster) if times.is_empty() => format!("{cluster}  it has no whole base"),
            Some(cluster) => format!("{cluster}  {times}"),
            None => self.problem.clone().unwrap_or_default(),
        };
        printable(format!("{:width$}  {:10}  {details}", self.backup, self.kind).trim_end())
    }
}

impl Span {
    /// Of microseconds since 1970.
    fn of(from: u64, until: u64) -> Self {
        Self {
            from: written(from),
            until: written(until),
        }
    }

    fn as_text(&self) -> String {
        match self.from == self.until {
            true => self.from.clone(),
            false => format!("{} to {}", self.from, self.until),
        }
    }
}
