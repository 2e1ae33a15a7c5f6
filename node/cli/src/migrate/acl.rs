//! Reader of mosquitto's ACL file, after `acl_file` in mosquitto.conf(5).

use std::collections::BTreeMap;

use heronry_mqtt::topic;

use super::lines::{Line, Place, first_word};
use crate::Failure;

/// What a line grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Deny,
    ReadWrite,
    Write,
    Read,
}

/// A line `topic` or `pattern`.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) place: Place,
    pub(super) access: Access,
    pub(super) filter: String,
}

/// The lines below `user NAME`, of all such sections.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) place: Place,
    pub(super) entries: Vec<Entry>,
}

/// An ACL file.
#[derive(Debug, Default)]
pub(super) struct Acl {
    /// The lines `topic` before the first `user`, which are only for clients without a user name.
    pub(super) anonymous: Vec<Entry>,
    pub(super) users: BTreeMap<String, Section>,
    /// They hold for all clients, wherever they stand.
    pub(super) patterns: Vec<Entry>,
}

impl Access {
    pub(super) fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }
}

impl Acl {
    /// Reads the lines of a file.
    ///
    /// # Errors
    /// The first line that mosquitto refuses. To skip it might drop a `deny`.
    pub(super) fn parse(lines: &[Line]) -> Result<Self, Failure> {
        let mut acl = Self::default();
        let mut entries = &mut acl.anonymous;
        for Line { place, text } in lines {
            match first_word(text) {
                ("user", "") => return Err(place.invalid("`user` has no name")),
                ("user", name) => {
                    let section = acl.users.entry(name.to_owned()).or_insert_with(|| Section {
                        place: place.clone(),
                        entries: Vec::new(),
                    });
                    entries = &mut section.entries;
                }
                ("topic", rest) => entries.push(entry(place, rest)?),
                ("pattern", rest) => acl.patterns.push(entry(place, rest)?),
                _ => return Err(place.invalid("a line of an ACL file begins with `user`, `topic` or `pattern`")),
            }
        }
        Ok(acl)
    }

    /// All lines `topic` and `pattern`.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        let of_users = self.users.values().flat_map(|section| &section.entries);
        self.anonymous.iter().chain(&self.patterns).chain(of_users)
    }

    /// The lines `topic` for a user, or for anonymous clients.
    pub(super) fn of(&self, user: Option<&str>) -> &[Entry] {
        match user {
            Some(name) => self.users.get(name).map_or(&[], |section| &section.entries),
            None => &self.anonymous,
        }
    }

    /// A line under which there may be values that this user cannot read.
    pub(super) fn hides_from(&self, user: Option<&str>) -> Option<&Entry> {
        let own = self.of(user);
        let general = self
            .patterns
            .iter()
            .filter(|entry| !entry.filter.contains("%u") && !entry.filter.contains("%c"));
        let is_denial = |entry: &&Entry| entry.access == Access::Deny;
        let reads_pattern =
            |entry: &&Entry| entry.access.reads() && !self.patterns.iter().any(|entry| is_denial(&entry));
        let read = Vec::from_iter(
            own.iter()
                .filter(|entry| entry.access.reads())
                .chain(general.filter(reads_pattern)),
        );
        let is_hidden = |written: &&Entry| {
            let is_denied = |denial: &Entry| overlap(&denial.filter, &written.filter);
            own.iter().filter(is_denial).any(is_denied)
                || !read.iter().any(|entry| covers(&entry.filter, &written.filter))
        };
        self.entries()
            .filter(|entry| entry.access.writes() && !entry.filter.starts_with("$SYS"))
            .find(is_hidden)
    }
}

/// A filter alone may be read and written. One with blanks needs the word for its access.
fn entry(place: &Place, text: &str) -> Result<Entry, Failure> {
    let (access, filter) = match first_word(text) {
        (filter, "") => (Access::ReadWrite, filter),
        ("readwrite", filter) => (Access::ReadWrite, filter),
        ("read", filter) => (Access::Read, filter),
        ("write", filter) => (Access::Write, filter),
        ("deny", filter) => (Access::Deny, filter),
        (word, _) => return Err(place.invalid(format_args!("`{word}` is not read, write, readwrite or deny"))),
    };
    // `$share/` is nothing special here.
    if filter.is_empty() || !topic::is_filter(&format!("/{filter}")) {
        return Err(place.invalid(format_args!("{filter:?} is not a topic filter")));
    }
    let (place, filter) = (place.clone(), filter.to_owned());
    Ok(Entry { place, access, filter })
}

/// Whether `filter` matches all that `other` matches.
fn covers(filter: &str, other: &str) -> bool {
    let is_as_deep =
        !other.ends_with('#') || (filter.ends_with('#') && filter.split('/').count() <= other.split('/').count());
    is_as_deep && topic::matches(filter, other)
}

/// Whether two filters may match the same topic.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('/'), other.split('/'));
    let is_open = |level: &str| level == "+" || level.contains("%u") || level.contains("%c");
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || is_open(a) || is_open(b) => {}
            _ => return false,
        }
    }
}
