//! `heronry party`: an account's identities and contracts. The commands are XMPP clients, and need no admin token.

pub(super) mod contracts;
pub(super) mod files;
pub(super) mod identities;
mod login;
mod reading;
mod verifying;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use heronry_client::contracts::{Error, Jws};
use serde::Serialize;
use serde_json::json;

use self::login::{Login, LoginArgs};
use super::{ConfigurationArgs, Failure, failure, output::Form, printable, say};

#[derive(Debug, Args)]
pub(super) struct PartyArgs {
    #[command(subcommand)]
    command: PartyCommand,
    #[command(flatten)]
    login: LoginArgs,
}

#[derive(Debug, Subcommand)]
enum PartyCommand {
    /// Write a new private key to a file that only you can read; no broker ever gets it
    Key {
        /// A file that does not exist yet
        file: PathBuf,
    },
    /// Apply for an identity and print its id, for example: heronry party apply --key ann.key name=Ann country=SE
    Apply(identities::ApplyArgs),
    /// Print the account's identities
    Identities(identities::ListArgs),
    /// Print an identity of any account, with its properties if its holder shows them to you
    Identity(PrintArgs),
    /// Say who sees the properties of an identity, in place of those who did
    Show(identities::ShowArgs),
    /// Stop using an identity; what it has signed holds
    Obsolete(EndArgs),
    /// Declare that others may have the key of an identity, which ends the contracts that it has signed
    Compromised(EndArgs),
    /// Print the templates from which contracts can be made
    Templates(contracts::ListArgs),
    /// Propose the contract in a JSON file, and print its id
    Propose(contracts::ProposeArgs),
    /// Print the account's contracts at one provider
    Contracts(contracts::ListArgs),
    /// Print a contract: its terms, who has signed, and its uses
    Contract(PrintArgs),
    /// Print the terms of a contract, ask whether you agree, and sign them
    Sign(contracts::SignArgs),
    /// End a contract, or decline a proposal
    End(EndArgs),
    /// Print the uses of a contract and what they cost
    Statement(contracts::StatementArgs),
    /// Check that an identity, a contract or a statement is as it was signed
    Verify(verifying::VerifyArgs),
    /// Read a thing of any broker, for example: heronry party read bike1@bikes.example lat lon
    Read(reading::ReadArgs),
}

#[derive(Debug, Args)]
struct PrintArgs {
    /// Its id: 32 hexadecimal digits, @ and a domain
    id: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print only what the provider has signed, which `heronry party verify` checks
    #[arg(long, conflicts_with = "json")]
    jws: bool,
}

#[derive(Debug, Args)]
struct EndArgs {
    /// Its id
    id: String,
    /// A sentence for those who rely on it
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    form: Form,
}

pub(super) fn run(args: PartyArgs, flags: &ConfigurationArgs) -> Result<(), Failure> {
    let login = &Login::new(args.login, flags);
    match args.command {
        PartyCommand::Key { file } => files::write_key(&file),
        PartyCommand::Apply(args) => identities::apply(args, login),
        PartyCommand::Identities(args) => identities::list(&args, login),
        PartyCommand::Identity(args) => identities::print(&args, login),
        PartyCommand::Show(args) => identities::show(args, login),
        PartyCommand::Obsolete(args) => identities::obsolete(args, login),
        PartyCommand::Compromised(args) => identities::compromised(args, login),
        PartyCommand::Templates(args) => contracts::templates(&args, login),
        PartyCommand::Propose(args) => contracts::propose(&args, login),
        PartyCommand::Contracts(args) => contracts::list(&args, login),
        PartyCommand::Contract(args) => contracts::print(&args, login),
        PartyCommand::Sign(args) => contracts::sign(&args, login),
        PartyCommand::End(args) => contracts::end(args, login),
        PartyCommand::Statement(args) => contracts::statement(args, login),
        PartyCommand::Verify(args) => verifying::verify(&args, login),
        PartyCommand::Read(args) => reading::read(&args, login),
    }
}

impl PrintArgs {
    /// Prints an identity or a contract in the form that is wanted.
    fn print(&self, whole: &impl Serialize, attestation: Option<&Jws>, text: &str) -> Result<(), Failure> {
        match attestation {
            Some(attestation) if self.jws => say(printable(&attestation.0)),
            None if self.jws => return Err(Failure::refused(format!("the provider has not attested {}", self.id))),
            _ if self.json => say(json!(whole)),
            _ => say(text),
        }
        Ok(())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::Request { error, .. } if error.condition().is_none() => failure::UNREACHABLE,
            _ => failure::REFUSED,
        };
        Self::new(code, printable(&error.to_string()))
    }
}

/// A line for each name and value. What others have written stays on its line, so it cannot pass for another.
fn lines<'a>(pairs: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let line = |(name, value): (&str, String)| format!("{name:<12}{}", printable(&value));
    Vec::from_iter(pairs.into_iter().map(line)).join("\n")
}

/// A status, and why it is so.
fn with_reason(status: &str, reason: Option<&str>) -> String {
    reason.map_or_else(|| status.to_owned(), |reason| format!("{status}: {reason}"))
}

/// Reads `NAME=VALUE`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or("write a name, = and a value")?;
    Ok((name.to_owned(), value.to_owned()))
}
