//! Forms of output: text or JSON, the report of a dry run, and numbers with their nouns.

use std::fmt::Display;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::{printable, say};

/// The form in which a command prints its result.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Form {
    /// Print JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

/// The commands of one noun, each of which takes `--json`. One that declares the flag itself has its own help for it.
#[derive(Debug, Args)]
pub(crate) struct Verbs<C: Subcommand> {
    #[command(subcommand)]
    pub(crate) verb: C,
    #[command(flatten)]
    pub(crate) form: Form,
}

/// The flag of a command that changes something. With it the command only reads, and ends in [`Form::would`].
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Preview {
    /// Print what would be done, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl Form {
    /// The form of a command without `--json`.
    pub(crate) const TEXT: Self = Self { json: false };

    /// Prints one of the two forms of a result.
    pub(crate) fn print(self, json: Value, text: impl Display) {
        if self.json { say(json) } else { say(text) }
    }

    /// Prints the result of a dry run, such as `remove the stream readings with 3 records`.
    pub(crate) fn would(self, act: impl Display) {
        let act = act.to_string();
        self.print(
            json!({ "dry_run": true, "would": act }),
            format_args!("would {}", printable(&act)),
        );
    }
}

/// A number with its noun, whose plural is regular: `1 account`, `2 batches`, `0 entries`.
pub(crate) fn counted(number: impl Display, noun: &str) -> String {
    match noun.strip_suffix("ry") {
        _ if number.to_string() == "1" => format!("1 {noun}"),
        Some(stem) => format!("{number} {stem}ries"),
        None if noun.ends_with("ch") => format!("{number} {noun}es"),
        None => format!("{number} {noun}s"),
    }
}

/// A number with words that agree with it, such as `line was` or `lines were`.
pub(crate) fn counted_as(number: impl Display, one: &str, several: &str) -> String {
    format!("{number} {}", if number.to_string() == "1" { one } else { several })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noun_agrees_with_its_number() {
        let all = [(1, "entry"), (0, "entry"), (11, "key"), (2, "batch")].map(|(number, noun)| counted(number, noun));
        assert_eq!(all, ["1 entry", "0 entries", "11 keys", "2 batches"]);
    }
}
