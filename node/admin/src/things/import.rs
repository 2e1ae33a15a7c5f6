//! Import of a batch of things from a [file](crate::account_file::things).
//!
//! The file is read twice. The first reading checks every line, so that a file with a mistake changes nothing; the second
//! registers. Neither keeps the things in memory.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    io::Cursor,
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::adding::{Registered, Registration};
use crate::{
    account_file::{self, Blanks, Reading, things::Things},
    service::{AdminService, Replies},
};

/// The largest file. It has half a million things with a few tags.
pub const FILE_BYTES_MAX: usize = 48 << 20;

/// Things whose registration is under way; the shards commit them together.
const AT_ONCE: usize = 128;

/// Things between two reports of progress.
const REPORTED_EVERY: usize = 256;

/// Refused lines that are named; the others are only counted.
const NAMED_MAX: u64 = 1000;

/// How a file is imported.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingImport {
    /// Whether the file is only checked.
    #[serde(default)]
    pub check: bool,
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
    /// The lines of the file that can be used.
    pub things: u64,
    /// The tags that its header names.
    pub tags: Vec<String>,
    /// Things that wait for a claim with the tags of their line.
    pub registered: u64,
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
        let checked = tokio::task::spawn_blocking(move || admin.check_things(things)).await;
        let mut progress =
            checked.map_err(|error| Status::internal(format!("the file was not checked: {error}")))??;
        if how.check || progress.refused > 0 || progress.things == 0 {
            progress.done = true;
            return Ok(stream::iter([Ok(progress)]).boxed());
        }
        self.audit("import-things", self.caller().domain.as_deref().unwrap_or("*"));
        progress.has_begun = true;
        let (admin, mut things) = (self.clone(), open()?);
        let lines = std::iter::from_fn(move || {
            let line = admin.next_thing(&mut things).ok()??;
            Some(admin.clone().register_line(line))
        });
        let steps = stream::iter(lines).buffer_unordered(AT_ONCE).chunks(REPORTED_EVERY);
        Ok(steps.map(move |results| progress.add(results)).boxed())
    }

    fn check_things(&self, mut things: Things) -> Result<ThingImportProgress, Status> {
        let mut progress = ThingImportProgress::default();
        let (hasher, mut accounts, mut labels) = (RandomState::new(), HashMap::new(), HashMap::new());
        while let Some((line, thing)) = self.next_thing(&mut things)? {
            let checked = thing.map_err(|error| error.message().to_owned()).and_then(|thing| {
                let account = &thing.account;
                let first = *accounts.entry(hasher.hash_one(account)).or_insert(line);
                if first != line {
                    return Err(format!("{account} is in line {first} already"));
                }
                let label = hasher.hash_one((account.domain(), thing.tags.to_uri(None)));
                match *labels.entry(label).or_insert(line) {
                    first if first == line => Ok(()),
                    first => Err(format!(
                        "line {first} has the same tags, so one label would claim either"
                    )),
                }
            });
            match checked {
                Ok(()) => progress.things += 1,
                Err(reason) => progress.refuse(line, reason),
            }
        }
        (progress.tags, progress.guessed_encoding_at) = (things.tag_names(), things.guessed());
        Ok(progress)
    }

    fn next_thing(&self, things: &mut Things) -> Result<Option<Line>, Status> {
        let Some((line, thing)) = things.next().map_err(Status::invalid_argument)? else {
            return Ok(None);
        };
        let thing = thing.map_err(Status::invalid_argument);
        let registration =
            thing.and_then(|thing| self.registration(&thing.jid, thing.password, thing.tags, thing.profile));
        Ok(Some((line, registration)))
    }

    async fn register_line(self, (line, thing): Line) -> (u64, Result<Registered, Status>) {
        match thing {
            Ok(thing) => (line, self.register(&thing).await),
            Err(error) => (line, Err(error)),
        }
    }
}

impl ThingImportProgress {
    /// Adds to the sums, and gives their event. A cluster that does not answer ends the import.
    fn add(&mut self, results: Vec<(u64, Result<Registered, Status>)>) -> Result<Self, Status> {
        self.refusals.clear();
        for (line, result) in results {
            match result {
                Ok(Registered { is_account_new, owner }) => {
                    self.accounts_created += u64::from(is_account_new);
                    self.kept += u64::from(owner.is_some());
                    self.registered += u64::from(owner.is_none());
                }
                Err(error) if error.code() == Code::Unavailable => return Err(error),
                Err(error) => self.refuse(line, error.message().to_owned()),
            }
        }
        self.done = self.registered + self.kept + self.refused == self.things;
        Ok(self.clone())
    }

    fn refuse(&mut self, line: u64, reason: String) {
        self.refused += 1;
        if self.refused <= NAMED_MAX {
            self.refusals.push(RefusedThing { line, reason });
        }
    }
}
