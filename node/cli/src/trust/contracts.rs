//! `heronry trust contract` and `heronry trust statement`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use heronry_xmpp::xep::trust::{
    ContractStatus, ContractSummary, Proposal,
    requests::{End, GetContract, GetContracts, GetStatement},
};
use serde_json::Value;

use super::{Failure, Provider, all, say, status, table};
use crate::party::{
    contracts::{describe, describe_statement},
    files, pair,
};

#[derive(Debug, Subcommand)]
pub(super) enum ContractCommand {
    /// Propose a contract and print its id; it gives no right until every party has signed
    Propose(ProposeArgs),
    /// Print contracts
    List {
        /// Only those of this party
        #[arg(long, value_name = "JID")]
        party: Option<String>,
        /// Only those that are proposed, signed, active, expired, exhausted or ended
        #[arg(long, value_parser = status::<ContractStatus>)]
        status: Option<ContractStatus>,
    },
    /// Print a contract; --json has its signatures
    Show {
        /// The contract's id
        id: String,
    },
    /// End a contract, or decline a proposal
    End {
        /// The contract's id
        id: String,
        /// A sentence for the parties
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// Act for this party [default: as the operator]
        #[arg(long = "as", value_name = "JID")]
        account: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct ProposeArgs {
    /// A proposal in JSON, to which the options add; - is the standard input
    #[arg(required_unless_present = "template")]
    file: Option<PathBuf>,
    /// Make it from this template
    #[arg(long, value_name = "NAME")]
    template: Option<String>,
    /// The account of a role, such as owner=ann
    #[arg(long, value_name = "ROLE=JID", value_parser = pair)]
    party: Vec<(String, String)>,
    /// The value of a parameter: JSON if it reads as that, and otherwise text
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    parameter: Vec<(String, String)>,
    /// Act for this party [default: as the operator]
    #[arg(long = "as", value_name = "JID")]
    account: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct StatementArgs {
    /// The contract's id
    id: String,
    /// A year, a month or a day in UTC, such as 2027-01 [default: the whole contract]
    #[arg(long)]
    period: Option<String>,
    /// Print CSV, whose SHA-256 the signed statement has
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

pub(super) fn run(command: ContractCommand, provider: &Provider<'_>) -> Result<(), Failure> {
    let contract = match command {
        ContractCommand::List { party, status } => return list(party.as_deref(), status, provider),
        ContractCommand::Propose(args) => {
            let contract = provider.ask_as(args.account.clone(), &args.proposal()?)?;
            provider.print(&contract, |it| it.terms.id.clone());
            return Ok(());
        }
        ContractCommand::Show { id } => provider.ask(&GetContract { id })?,
        ContractCommand::End { id, reason, account } => provider.ask_as(account, &End { id, reason })?,
    };
    let text = describe(&contract)?;
    provider.print(&contract, |_| text);
    Ok(())
}

pub(super) fn statement(
    StatementArgs { id, period, csv }: StatementArgs,
    provider: &Provider<'_>,
) -> Result<(), Failure> {
    // The parser finds this only if both follow the subcommand.
    if csv && provider.json {
        return Err(Failure::usage("--csv and --json exclude each other"));
    }
    let signed = provider.ask(&GetStatement { id, period })?;
    match csv {
        true => say(signed.csv.strip_suffix('\n').unwrap_or(&signed.csv)),
        false => provider.print(&signed, |signed| describe_statement(&signed.statement)),
    }
    Ok(())
}

impl ProposeArgs {
    fn proposal(self) -> Result<Proposal, Failure> {
        let mut proposal = match &self.file {
            Some(file) => files::json(file, &files::text(file)?)?,
            None => Proposal::default(),
        };
        proposal.template = self.template.or(proposal.template);
        proposal.parties.extend(self.party);
        for (name, text) in self.parameter {
            // Terms have a fraction, such as a price, as a string.
            let value = serde_json::from_str(&text).ok().filter(|it: &Value| !it.is_f64());
            proposal.parameters.insert(name, value.unwrap_or(Value::String(text)));
        }
        Ok(proposal)
    }
}

fn list(party: Option<&str>, status: Option<ContractStatus>, provider: &Provider<'_>) -> Result<(), Failure> {
    let contracts = all(|after| {
        let page = provider.ask(&GetContracts {
            party: party.map(str::to_owned),
            status,
            after,
            limit: None,
        })?;
        Ok((page.contracts, page.next))
    })?;
    let row = |it: &ContractSummary| {
        [
            it.id.clone(),
            it.status.name().to_owned(),
            it.until.into(),
            it.uses
                .map_or_else(|| it.used.to_string(), |limit| format!("{} of {limit}", it.used)),
            Vec::from_iter(it.parties.values().map(String::as_str)).join(" "),
            it.title.clone(),
        ]
    };
    provider.print(&contracts, |all| {
        table("contract status until uses parties title", all.iter().map(row))
    });
    Ok(())
}
