//! `heronry trust identity`.

use clap::{Args, Subcommand};
use heronry_xmpp::xep::trust::{
    Identity, IdentityStatus, Time,
    requests::{Approve, Compromised, GetIdentities, GetIdentity, Obsolete, Reject},
};

use super::{Failure, Provider, all, status, table, time};
use crate::{moment::moment_ahead, party::identities::describe};

#[derive(Debug, Subcommand)]
pub(super) enum IdentityCommand {
    /// Print identities; those that wait for an operator have --status applied
    List {
        /// Only those of this account
        #[arg(long, value_name = "JID")]
        account: Option<String>,
        /// Only those that are applied, approved, rejected, expired, obsolete, compromised or removed
        #[arg(long, value_parser = status::<IdentityStatus>)]
        status: Option<IdentityStatus>,
    },
    /// Print an identity with its key and its properties
    Show {
        /// The identity's id
        id: String,
    },
    /// Have the provider attest an application
    Approve {
        /// The identity's id
        id: String,
        /// When the attestation ends, such as 2028-01-31 or 90d [default: after trust.identity_lifetime]
        #[arg(long, value_name = "TIME", value_parser = |text: &str| time(text, moment_ahead))]
        until: Option<Time>,
    },
    /// Refuse an application
    Reject(Ending),
    /// Let an identity sign nothing more; what it has signed holds
    Obsolete(Ending),
    /// Declare that others may have an identity's key; the contracts that it has signed end
    Compromised(Ending),
}

#[derive(Debug, Args)]
pub(super) struct Ending {
    /// The identity's id
    id: String,
    /// A sentence for its holder, and for those who rely on it
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

pub(super) fn run(command: IdentityCommand, provider: &Provider<'_>) -> Result<(), Failure> {
    let identity = match command {
        IdentityCommand::List { account, status } => return list(account.as_deref(), status, provider),
        IdentityCommand::Show { id } => provider.ask(&GetIdentity { id, watch: false })?,
        IdentityCommand::Approve { id, until } => provider.ask(&Approve { id, until })?,
        IdentityCommand::Reject(Ending { id, reason }) => provider.ask(&Reject { id, reason })?,
        IdentityCommand::Obsolete(Ending { id, reason }) => provider.ask(&Obsolete { id, reason })?,
        IdentityCommand::Compromised(Ending { id, reason }) => provider.ask(&Compromised { id, reason })?,
    };
    provider.print(&identity, describe);
    Ok(())
}

fn list(account: Option<&str>, status: Option<IdentityStatus>, provider: &Provider<'_>) -> Result<(), Failure> {
    let identities = all(|after| {
        let page = provider.ask(&GetIdentities {
            account: account.map(str::to_owned),
            status,
            after,
            limit: None,
        })?;
        Ok((page.identities, page.next))
    })?;
    let row = |it: &Identity| {
        let name = it.properties.as_ref().and_then(|all| all.get("name")).cloned();
        let (status, name) = (it.status.name().to_owned(), name.unwrap_or_default());
        [it.id.clone(), it.account.clone(), status, it.changed.into(), name]
    };
    provider.print(&identities, |all| {
        table("identity account status since name", all.iter().map(row))
    });
    Ok(())
}
