//! Import of a batch of things from a [file](crate::account_file::things).
//!
//! The file is read twice. The first reading checks every line, so that a file with a mistake changes nothing; the second
//! registers. Neither keeps more of the things in memory than their addresses and labels.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    io::Cursor,
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use heronry_broker::things::label_term;
use heronry_xmpp::{jid::BareJid, xep::iot::Tags};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::{adding::Registration, labels::WantedLabels};
use crate::{
    account_file::{self, Blanks, Reading, things::Things},
    service::{AdminService, Replies},
};

/// The largest file. It has half a million things with a few tags.
pub const FILE_BYTES_MAX: usize = 48 << 20;

/// Things of a batch, after which the progress is reported.
const BATCH: usize = 4096;

/// As how many of them one with a password counts, whose keys may have to be derived.
const PASSWORD_WEIGHT: usize = 16;

/// Refused lines that are named; the others are only counted.
const NAMED_MAX: u64 = 1000;

/// How a file is imported.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingImport {
    /// Whether this is a dry run, which changes nothing.
    #[serde(default)]
    pub check: bool,
    /// Whether the tags are merged into those of registered things, claimed or not. Their labels stay valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub merge: bool,
    /// The code page of a file that is neither UTF-8 nor UTF-16, such as `windows-1250`.
    pub encoding: Option<String>,
    /// Whether blanks around a password without quotes belong to it. Without this, such a line is refused.
    pub blanks: Option<Blanks>,
}

/// How far an import is. The numbers are sums since its beginning, and what they count is durable.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ThingImportProgress {
    /// Whether this is the last event.
    pub(crate) done: bool,
    /// Whether the file has passed its check, and things are registered.
    pub has_begun: bool,
    /// Whether the numbers are those that an import would have, and nothing is written. A dry run needs feature level 28
    /// for that.
    #[serde(default)]
    pub is_forecast: bool,
    /// The lines of the file that can be used.
    pub things: u64,
    /// The tags that its header names.
    pub tags: Vec<String>,
    /// Things that have got the tags of their line.
    pub registered: u64,
    /// Those of them that have got its owner. The others wait for a claim.
    #[serde(default)]
    pub claimed: u64,
    /// Those of them that had another label. It no longer claims them, and they have only the tags of their line.
    #[serde(default)]
    pub relabelled: u64,
    /// Things that have an owner, and have kept their tags.
    pub kept: u64,
    /// Accounts that were made.
    pub accounts_created: u64,
    /// Lines that were refused.
    pub refused: u64,
    /// Those of them since the event before, 1000 at most in all.
    pub refusals: Vec<RefusedThing>,
    /// The first line that is not UTF-8 and has been read as Windows-1252.
    pub guessed_encoding_at: Option<u64>,
}

/// A line of a file that is not imported.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RefusedThing {
    /// Its number, from 1.
    pub line: u64,
    /// Why it is refused.
    pub reason: String,
}

/// The number of a line, and its thing or what is wrong with it.
type Line = (u64, Result<Registration, Status>);

/// The lines of each owner.
type Owners = HashMap<BareJid, Vec<u64>>;

/// Tells a file that is too large, so that a command need not send it.
///
/// # Errors
/// A sentence that says what helps.
pub fn check_file_size(file: &[u8]) -> Result<(), String> {
    match file.len() {
        ..=FILE_BYTES_MAX => Ok(()),
        _ => Err(format!("the file has more than {FILE_BYTES_MAX} bytes: split it")),
    }
}

impl AdminService {
    /// Checks a file, and begins to import it if every line can be used. The import ends early when its progress is
    /// dropped.
    pub(crate) async fn import_things(
        &self,
        how: ThingImport,
        file: Bytes,
    ) -> Result<Replies<ThingImportProgress>, Status> {
        let encoding = how.encoding.as_deref().map(account_file::encoding).transpose();
        let reading = Reading {
            encoding: encoding.map_err(Status::invalid_argument)?,
            blanks: how.blanks,
        };
        check_file_size(&file).map_err(Status::invalid_argument)?;
        let open = || Things::new(Cursor::new(file.clone()), reading).map_err(Status::invalid_argument);
        let (admin, things) = (self.clone(), open()?);
        let merges = how.merge;
        let checked = tokio::task::spawn_blocking(move || admin.check_things(things, merges)).await;
        let (mut progress, owners, labels) =
            checked.map_err(|error| Status::internal(format!("the file was not checked: {error}")))??;
        let absent = self.absent_accounts(owners.keys().collect()).await?;
        let mut refusals = self.taken_labels(&labels).await?;
        drop(labels);
        for owner in absent {
            let sentence = format!("there is no account {owner}: add the owners first");
            refusals.extend(owners[owner].iter().map(|line| (*line, sentence.clone())));
        }
        for (line, reason) in refusals {
            progress.things -= 1;
            progress.refuse(line, reason);
        }
        if how.check && progress.refused == 0 && progress.things > 0 {
            progress = match self.forecast_import(open()?, &how, progress.clone()).await {
                // Below its feature level a dry run only checks the file.
                Err(refusal) if refusal.code() == Code::FailedPrecondition && !how.merge => progress,
                forecast => forecast?,
            };
        }
        if how.check || progress.refused > 0 || progress.things == 0 {
            progress.done = true;
            return Ok(stream::iter([Ok(progress)]).boxed());
        }
        self.audit("import-things", self.caller().domain.as_deref().unwrap_or("*"));
        progress.has_begun = true;
        let steps = stream::try_unfold(
            (self.clone(), open()?, how, progress),
            |(admin, things, how, mut progress)| async move {
                if progress.done {
                    return Ok(None);
                }
                progress.refusals.clear();
                let things = admin.import_batch(things, &how, &mut progress).await?;
                Ok(Some((progress.clone(), (admin, things, how, progress))))
            },
        );
        Ok(steps.boxed())
    }

    /// The sums of all batches of a dry run.
    async fn forecast_import(
        &self,
        mut file: Things,
        how: &ThingImport,
        mut progress: ThingImportProgress,
    ) -> Result<ThingImportProgress, Status> {
        progress.is_forecast = true;
        while !progress.done {
            file = self.import_batch(file, how, &mut progress).await?;
        }
        Ok(progress)
    }

    /// Also returns what only the cluster can check.
    fn check_things(
        &self,
        mut things: Things,
        merges: bool,
    ) -> Result<(ThingImportProgress, Owners, WantedLabels), Status> {
        let (mut progress, mut owners) = (ThingImportProgress::default(), Owners::new());
        let (hasher, mut accounts, mut labels) = (RandomState::new(), HashMap::new(), WantedLabels::new());
        while let Some((line, thing)) = self.next_thing(&mut things, merges)? {
            let checked = thing.map_err(|error| error.message().to_owned()).and_then(|thing| {
                let account = &thing.account;
                let first = *accounts.entry(hasher.hash_one(account)).or_insert(line);
                if first != line {
                    return Err(format!("{account} is in line {first} already"));
                }
                if merges || (thing.owner.is_some() && thing.tags.get(Tags::KEY).is_none()) {
                    return Ok(thing.owner);
                }
                let label = label_term(account.domain(), &thing.tags);
                match labels.entry(label).or_insert_with(|| (line, account.clone())).0 {
                    first if first == line => Ok(thing.owner),
                    first => Err(format!(
                        "line {first} has the same tags, so one label would claim either; --merge only changes tags"
                    )),
                }
            });
            match checked {
                Ok(owner) => {
                    progress.things += 1;
                    if let Some(owner) = owner {
                        owners.entry(owner).or_default().push(line);
                    }
                }
                Err(reason) => progress.refuse(line, reason),
            }
        }
        (progress.tags, progress.guessed_encoding_at) = (things.tag_names(), things.guessed());
        Ok((progress, owners, labels))
    }

    fn next_thing(&self, things: &mut Things, merges: bool) -> Result<Option<Line>, Status> {
        let Some((line, thing)) = things.next().map_err(Status::invalid_argument)? else {
            return Ok(None);
        };
        let thing = thing.map_err(Status::invalid_argument);
        let registration = thing.and_then(|thing| {
            let owner = thing.owner.as_deref();
            let it = self.registration(&thing.jid, thing.password, thing.tags, thing.profile, owner)?;
            if !merges {
                self.require_key(&it)?;
            } else if it.tags.get(Tags::KEY).is_some() || it.owner.is_some() || it.password.is_some() {
                return Err(Status::invalid_argument("a merge changes no KEY, owner or password"));
            }
            Ok(it)
        });
        Ok(Some((line, registration)))
    }

    /// Registers the next things of a file, and adds them to the sums. A cluster that does not answer ends the import.
    async fn import_batch(
        &self,
        mut file: Things,
        how: &ThingImport,
        progress: &mut ThingImportProgress,
    ) -> Result<Things, Status> {
        let (admin, merges) = (self.clone(), how.merge);
        let read = tokio::task::spawn_blocking(move || {
            let (mut lines, mut things, mut weight) = (Vec::new(), Vec::new(), 0);
            while weight < BATCH
                && let Some((line, thing)) = admin.next_thing(&mut file, merges)?
            {
                let thing = thing?;
                weight += if thing.password.is_some() { PASSWORD_WEIGHT } else { 1 };
                lines.push(line);
                things.push(thing);
            }
            Ok::<_, Status>((file, lines, things))
        });
        let (file, lines, things) = read
            .await
            .map_err(|error| Status::internal(format!("the file was not read: {error}")))??;
        let batch = self.register_batch(&things, how).await?;
        progress.accounts_created += batch.accounts_created;
        for ((line, thing), result) in lines.into_iter().zip(things).zip(batch.results) {
            match result.refusal {
                Some(reason) => progress.refuse(line, reason),
                None if result.is_kept => progress.kept += 1,
                None => {
                    progress.registered += 1;
                    progress.relabelled += u64::from(result.is_relabelled);
                    progress.claimed += u64::from(thing.owner.is_some());
                }
            }
        }
        progress.done = progress.registered + progress.kept + progress.refused >= progress.things;
        Ok(file)
    }
}

impl ThingImportProgress {
    fn refuse(&mut self, line: u64, reason: String) {
        self.refused += 1;
        if self.refused <= NAMED_MAX {
            self.refusals.push(RefusedThing { line, reason });
        }
    }
}
