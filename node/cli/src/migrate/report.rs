//! The report of a migration: what was carried over, what was not, and what is to be done next.

use serde_json::{Value, json};

use super::lines::Place;
use crate::{printable, say};

/// What the report's text lists at most. JSON has all.
const LISTED_MAX: usize = 200;

/// All that is not carried over, or not as it was.
#[derive(Debug, Default)]
pub(super) struct Omissions(Vec<(Option<Place>, String)>);

/// What became of accounts, or of retained values.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Counts {
    pub(super) read: u64,
    pub(super) stored: u64,
    pub(super) kept: u64,
    pub(super) refused: u64,
}

/// A text that the migration writes: the policy, or the configuration.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) text: String,
    /// Whether it differs from what is there.
    pub(super) is_new: bool,
}

#[derive(Debug)]
pub(super) struct Report {
    pub(super) domain: String,
    pub(super) is_dry_run: bool,
    pub(super) password_files: Vec<String>,
    pub(super) acl_files: Vec<String>,
    pub(super) accounts: Counts,
    pub(super) rules: usize,
    pub(super) policy: Written,
    pub(super) retained: Counts,
    pub(super) file: String,
    pub(super) configuration: Written,
    /// The command that starts the broker with the configuration.
    pub(super) start: String,
    pub(super) omissions: Omissions,
}

impl Omissions {
    /// Notes what a line of a file says.
    pub(super) fn at(&mut self, place: &Place, what: impl Into<String>) {
        self.0.push((Some(place.clone()), what.into()));
    }

    /// Notes what has no line.
    pub(super) fn note(&mut self, what: impl Into<String>) {
        self.0.push((None, what.into()));
    }

    /// One sentence for each.
    pub(super) fn sentences(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(place, what)| match place {
            Some(place) => printable(&format!("{place}: {what}")),
            None => printable(what),
        })
    }
}

impl Report {
    pub(super) fn print(mut self, as_json: bool) {
        self.omissions.0.sort();
        self.omissions.0.dedup();
        match as_json {
            true => say(self.json()),
            false => self.text().into_iter().for_each(say),
        }
    }

    fn json(&self) -> Value {
        let omission = |(place, what): &(Option<Place>, String)| {
            let file = place.as_ref().map(|place| place.file.to_string_lossy());
            json!({ "file": file, "line": place.as_ref().map(|place| place.line), "what": what })
        };
        json!({
            "domain": self.domain,
            "dry_run": self.is_dry_run,
            "password_files": self.password_files,
            "acl_files": self.acl_files,
            "accounts": self.accounts,
            "policy": { "rules": self.rules, "changed": self.policy.is_new, "text": self.policy.text },
            "retained": self.retained,
            "configuration": { "file": self.file, "changed": self.configuration.is_new },
            "start": self.start,
            "not_carried_over": Value::from_iter(self.omissions.0.iter().map(omission)),
        })
    }

    fn text(&self) -> Vec<String> {
        let counts = |counts: &Counts| match self.is_dry_run {
            true => format!("{} read", counts.read),
            false => format!(
                "{} read: {} stored, {} kept, {} refused",
                counts.read, counts.stored, counts.kept, counts.refused
            ),
        };
        let state = |written: &Written, done: &str| match (written.is_new, self.is_dry_run) {
            (false, _) => "unchanged".to_owned(),
            (true, true) => format!("would be {done}"),
            (true, false) => done.to_owned(),
        };
        let files = |files: &[String]| match files.is_empty() {
            true => "none".to_owned(),
            false => printable(&files.join(", ")),
        };
        let mut lines = Vec::new();
        if self.is_dry_run {
            lines.extend([self.policy.text.clone(), self.configuration.text.clone()]);
        }
        lines.extend([
            format!("domain           {}", self.domain),
            format!("password files   {}", files(&self.password_files)),
            format!("ACL files        {}", files(&self.acl_files)),
            format!("accounts         {}", counts(&self.accounts)),
            format!("rules            {}, {}", self.rules, state(&self.policy, "applied")),
            format!("retained values  {}", counts(&self.retained)),
            format!(
                "configuration    {}, {}",
                self.file,
                state(&self.configuration, "written")
            ),
        ]);
        let omitted = self.omissions.0.len();
        lines.extend((omitted > 0).then(|| "\nNot carried over:".to_owned()));
        lines.extend(
            self.omissions
                .sentences()
                .take(LISTED_MAX)
                .map(|sentence| format!("  {sentence}")),
        );
        lines.extend((omitted > LISTED_MAX).then(|| format!("  and {} more: --json has all", omitted - LISTED_MAX)));
        lines.push(match self.is_dry_run {
            true => "\nThis was a dry run: nothing was changed.".to_owned(),
            false => format!(
                "\nNext, stop mosquitto and this broker, and start the broker on mosquitto's ports:\n  {}",
                self.start
            ),
        });
        lines
    }
}
