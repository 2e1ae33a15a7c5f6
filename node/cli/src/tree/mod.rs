//! The command tree: what [`Cli`] declares, with groups in its help and `--domain` wherever an account is named.
//!
//! `tests` walks it for the conventions of `docs/reference/command-line.md`, and `page` writes its reference.

mod addresses;
#[cfg(test)]
mod page;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::{Command, CommandFactory as _, FromArgMatches as _, error::ErrorKind};

use crate::Cli;

/// The heading of each group, and the command with which it begins in the order of [`crate::Command`].
const GROUPS: [(&str, &str); 8] = [
    ("Daily commands", "run"),
    ("Setup commands", "init"),
    ("Access commands", "policy"),
    ("Data commands", "stream"),
    ("Device commands", "command"),
    ("XMPP commands", "send"),
    ("Cluster commands", "cluster"),
    ("Diagnostic commands", "top"),
];

/// The whole tree, for help, completion and the manual.
pub(crate) fn command() -> Command {
    let program = addresses::with_domain(Cli::command(), None);
    let template = help_template(&program);
    program.help_template(template)
}

/// Reads the words of a command line, the first of which is the program. Help and version are errors too.
pub(crate) fn parse(words: &[OsString]) -> Result<Cli, clap::Error> {
    let mut program = command();
    let mut matches = program.try_get_matches_from_mut(words)?;
    if addresses::destroys_in_empty_domain(&matches) {
        return Err(program.error(
            ErrorKind::InvalidValue,
            "--domain is empty: name a domain, or leave it out for the first",
        ));
    }
    // `--domain` may stand behind the names that it completes, so they are read again.
    if let Some(domain) = addresses::domain_in(&matches) {
        matches = addresses::with_domain(Cli::command(), Some(&domain)).try_get_matches_from(words)?;
    }
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut program))
}

/// The heading of the group that begins with a command of the top level.
fn heading_before(command: &Command) -> Option<&'static str> {
    let group = GROUPS.into_iter().find(|(_, first)| *first == command.get_name());
    group.map(|(heading, _)| heading)
}

/// The layout of `heronry --help`. clap has only one heading for subcommands.
fn help_template(program: &Command) -> String {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let names = program.get_subcommands().map(|command| command.get_name().len());
    let width = names.max().unwrap_or_default();
    let mut text = String::from("{about}\n\n{usage-heading} {usage}\n");
    for command in program.get_subcommands() {
        text.extend(heading_before(command).map(|heading| format!("\n{header}{heading}:{header:#}\n")));
        let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
        text += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
    }
    text + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

/// Whether a command does something without a further verb.
#[cfg(test)]
pub(crate) fn is_runnable(command: &Command) -> bool {
    !command.has_subcommands() || command.is_subcommand_negates_reqs_set()
}

/// The commands that the help shows below one, each with the words that lead to it. A noun comes before its verbs.
#[cfg(test)]
pub(crate) fn below(parent: &Command) -> Vec<(String, &Command)> {
    let mut all = Vec::new();
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name();
        all.push((name.to_owned(), command));
        all.extend(
            below(command)
                .into_iter()
                .map(|(rest, it)| (format!("{name} {rest}"), it)),
        );
    }
    all
}
