//! `heronry trust`: the provider's keys, and what its commands share. Documents are printed as `heronry party` does.

mod contracts;
mod identities;
mod templates;

use clap::{Args, Subcommand};
use heronry_node_config::Config;
use heronry_proto::admin::TrustRequest;
use heronry_xmpp::xep::trust::{
    KeySet, Request, Time,
    requests::{GetKeys, RotateKey},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use super::{Failure, audit::written, client, moment::moment_back, say, thing::table};

#[derive(Debug, Args)]
pub(super) struct TrustArgs {
    /// The provider's domain [default: that of the id, or the first]
    #[arg(long, global = true)]
    domain: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: TrustCommand,
}

#[derive(Debug, Subcommand)]
enum TrustCommand {
    /// Print the provider's public keys, the newest first; --json prints a JWK Set
    Keys {
        /// Only the key that was in use then, such as 2027-01-31T12:00:00Z or 30d (ago)
        #[arg(long, value_name = "TIME", value_parser = |text: &str| time(text, moment_back))]
        at: Option<Time>,
    },
    /// Have the provider sign with a new key; what the former keys have signed holds
    Rotate,
    /// Applications, and the identities that the provider attests
    #[command(subcommand, alias = "identities")]
    Identity(identities::IdentityCommand),
    /// Templates, from which contracts are proposed
    #[command(subcommand, alias = "templates")]
    Template(templates::TemplateCommand),
    /// Contracts and proposals
    #[command(subcommand, alias = "contracts")]
    Contract(contracts::ContractCommand),
    /// Print the uses of a contract and what they cost; --json has the provider's signature
    Statement(contracts::StatementArgs),
}

/// The provider that a command asks, and the form in which it prints the answers.
struct Provider<'c> {
    config: &'c Config,
    domain: String,
    json: bool,
}

pub(super) fn run(TrustArgs { domain, json, command }: TrustArgs, config: &Config) -> Result<(), Failure> {
    let domain = domain.unwrap_or_default();
    let provider = Provider { config, domain, json };
    match command {
        TrustCommand::Keys { at } => provider.print(&provider.ask(&GetKeys { at })?, keys),
        TrustCommand::Rotate => provider.print(&provider.ask(&RotateKey {})?, keys),
        TrustCommand::Identity(command) => identities::run(command, &provider)?,
        TrustCommand::Template(command) => templates::run(command, &provider)?,
        TrustCommand::Contract(command) => contracts::run(command, &provider)?,
        TrustCommand::Statement(args) => contracts::statement(args, &provider)?,
    }
    Ok(())
}

impl Provider<'_> {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Answer, Failure> {
        self.ask_as(None, request)
    }

    /// Asks in the name of an account, or without one as the operator. The answer may wait for a partner's.
    fn ask_as<R: Request>(&self, account: Option<String>, request: &R) -> Result<R::Answer, Failure> {
        let reply = self.call(TrustRequest {
            domain: self.domain.clone(),
            account,
            name: R::NAME.to_owned(),
            json: json!(request).to_string(),
        })?;
        let unusable = |error| Failure::new(1, format!("the broker's answer is of another version: {error}"));
        serde_json::from_str(&reply).map_err(unusable)
    }

    fn call(&self, request: TrustRequest) -> Result<String, Failure> {
        let reply = client::ask_for_long(self.config, async |admin| admin.trust_call(request).await)?;
        Ok(reply.into_inner().json)
    }

    fn print<T: Serialize + ?Sized>(&self, answer: &T, text: impl FnOnce(&T) -> String) {
        match self.json {
            true => say(json!(answer)),
            false => say(text(answer)),
        }
    }
}

fn keys(set: &KeySet) -> String {
    let rows = set.keys.iter().map(|key| {
        let until = key.until.map_or_else(|| "-".to_owned(), String::from);
        [key.kid.clone(), key.from.into(), until]
    });
    table("key from until", rows)
}

/// The items of all pages of a list. `page` gets the `next` of the page before.
fn all<T>(
    mut page: impl FnMut(Option<String>) -> Result<(Vec<T>, Option<String>), Failure>,
) -> Result<Vec<T>, Failure> {
    let (mut items, mut next) = page(None)?;
    while next.is_some() {
        let more;
        (more, next) = page(next)?;
        items.extend(more);
    }
    Ok(items)
}

/// A time as documents have it, or a duration that `moment` counts from now.
fn time(text: &str, moment: fn(&str) -> Result<u64, String>) -> Result<Time, String> {
    let parsed = |text: &str| text.parse::<Time>().map_err(|error| error.to_string());
    parsed(text).or_else(|_| parsed(&written(moment(text)?)))
}

/// A status by its word in JSON.
fn status<T: DeserializeOwned>(word: &str) -> Result<T, serde_json::Error> {
    serde_json::from_value(word.into())
}
