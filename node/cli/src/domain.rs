//! `heronry domain add|list|show|change|remove`.

use std::io::{self, IsTerminal as _, Write as _};

use clap::{ArgAction, Args, Subcommand};
use heronry_node_config::Config;
use heronry_proto::admin::{Domain, DomainChangeRequest, DomainListRequest, DomainRemoveRequest, UserListRequest};
use heronry_xmpp::jid::BareJid;
use serde_json::{Value, json};

use super::{
    Failure, client, failure, note,
    output::{Form, Preview, counted},
    quotas, say,
};

/// What is deleted with a domain, besides its accounts.
const CONTENTS: &str = "its things, topics, streams, sinks, rooms, schemas and policy";

#[derive(Debug, Subcommand)]
pub(super) enum DomainCommand {
    /// Serve a further domain, in the whole cluster
    Add {
        /// The part of its addresses after the @
        domain: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Print the domains with their usage, one a line
    List {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Print a domain's settings, usage and quotas
    Show {
        /// Which domain
        domain: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Change a domain's settings; the others stay
    #[command(alias = "set")]
    Change {
        /// Which domain; also one of the configuration
        domain: String,
        #[command(flatten)]
        settings: Settings,
        /// This account administers the domain no longer; may be repeated
        #[arg(long, value_name = "ACCOUNT")]
        remove_admin: Vec<String>,
    },
    /// End a domain's connections, and delete it with its accounts, topics, rooms and policy
    Remove {
        /// Which domain; not one of the configuration
        domain: String,
        /// Do not ask for confirmation
        #[arg(long, short = 'y', visible_alias = "force")]
        yes: bool,
        #[command(flatten)]
        preview: Preview,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// This account of the domain administers it, too; may be repeated
    #[arg(long, value_name = "ACCOUNT")]
    admin: Vec<String>,
    /// Stop everything between this domain and all others; --isolated=false ends that
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    isolated: Option<bool>,
    /// Print the domain as a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    quotas: quotas::QuotaOptions,
}

pub(super) fn run(command: DomainCommand, config: &Config) -> Result<(), Failure> {
    match command {
        DomainCommand::Add { domain, settings } => {
            let request = DomainChangeRequest {
                add: true,
                ..settings.request(domain)
            };
            change(request, settings.json, config)
        }
        DomainCommand::Change {
            domain,
            settings,
            remove_admin,
        } => {
            let request = DomainChangeRequest {
                dismissed: remove_admin,
                ..settings.request(domain)
            };
            change(request, settings.json, config)
        }
        DomainCommand::List { json } => list(json, config),
        DomainCommand::Show { domain, json } => {
            show(&named(&domain, config)?, json);
            Ok(())
        }
        DomainCommand::Remove {
            domain, preview, json, ..
        } if preview.dry_run => preview_removal(&domain, Form { json }, config),
        DomainCommand::Remove { domain, yes, json, .. } => remove(domain, yes, json, config),
    }
}

impl Settings {
    fn request(&self, name: String) -> DomainChangeRequest {
        DomainChangeRequest {
            name,
            appointed: self.admin.clone(),
            isolated: self.isolated,
            quotas: Some(self.quotas.change()),
            ..DomainChangeRequest::default()
        }
    }
}

fn change(request: DomainChangeRequest, json: bool, config: &Config) -> Result<(), Failure> {
    let adds = request.add;
    let domain = client::ask_for_long(config, async |admin| admin.domain_change(request).await)?.into_inner();
    show(&domain, json);
    if adds && !domain.has_certificate {
        note(format_args!(
            "this node has no certificate for {}: clients that check that name need one in `tls.further_certificates`",
            domain.name
        ));
    }
    Ok(())
}

fn list(json: bool, config: &Config) -> Result<(), Failure> {
    let domains = all(config)?;
    if json {
        say(Value::from_iter(domains.iter().map(to_json)));
        return Ok(());
    }
    let width = domains.iter().map(|domain| domain.name.chars().count()).max();
    for domain in &domains {
        let (name, width) = (&domain.name, width.unwrap_or_default());
        let isolated = if domain.isolated { "  isolated" } else { "" };
        let usage = quotas::lines(domain)
            .map(|(name, value)| match name {
                "connections" | "topics" => counted(value, name.trim_end_matches('s')),
                "messages/s" => counted(value, "message") + "/s",
                _ => format!("{value} {name}"),
            })
            .join(", ");
        say(format_args!("{name:width$}  {:10}  {usage}{isolated}", state(domain)));
    }
    Ok(())
}

fn show(domain: &Domain, json: bool) {
    if json {
        return say(to_json(domain));
    }
    let row = |name: &str, value: &str| say(format_args!("{name:13}{value}"));
    row("domain", &domain.name);
    row("state", state(domain));
    row("isolated", if domain.isolated { "yes" } else { "no" });
    let admins = domain.admins.join(", ");
    row("admins", if admins.is_empty() { "none" } else { &admins });
    quotas::lines(domain).iter().for_each(|(name, value)| row(name, value));
}

fn remove(name: String, is_confirmed: bool, json: bool, config: &Config) -> Result<(), Failure> {
    if !is_confirmed {
        confirm(&name, &format!("this deletes {name} with its accounts, and {CONTENTS}"))?;
    }
    let request = DomainRemoveRequest { name };
    let removed = client::ask_for_long(config, async |admin| admin.domain_remove(request).await)?.into_inner();
    let (name, accounts) = (removed.name, removed.accounts);
    let text = format!("{name} removed, with {}", counted(accounts, "account"));
    Form { json }.print(json!({ "domain": name, "accounts": accounts }), text);
    Ok(())
}

fn preview_removal(name: &str, form: Form, config: &Config) -> Result<(), Failure> {
    let Domain { name, configured, .. } = named(name, config)?;
    if configured {
        return Err(Failure::refused(format!(
            "{name} is in the configuration, so it cannot be removed"
        )));
    }
    let request = UserListRequest {
        domain: name.clone(),
        ..UserListRequest::default()
    };
    let count = client::ask_for_long(config, async |admin| admin.user_count(request).await)?;
    let accounts = counted(count.into_inner().users, "account");
    form.would(format_args!("remove the domain {name} with {accounts}, and {CONTENTS}"));
    Ok(())
}

/// Has the operator type the name of what is deleted.
pub(super) fn confirm(name: &str, warning: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!("{warning}: confirm that with --yes")));
    }
    let _ = write!(io::stderr(), "heronry: {warning}\nType its name to go on: ");
    let mut typed = String::new();
    match io::stdin().read_line(&mut typed).is_ok() && typed.trim() == name {
        true => Ok(()),
        false => Err(Failure::refused("that is not its name: nothing was changed")),
    }
}

/// Says what a command is about to destroy. On a terminal the operator has to [`confirm`] it; a script goes on.
pub(super) fn announce(name: &str, warning: &str, is_confirmed: bool) -> Result<(), Failure> {
    if !is_confirmed && io::stdin().is_terminal() {
        return confirm(name, warning);
    }
    note(format_args!("warning: {warning}"));
    Ok(())
}

/// As [`announce`], for an `act` that has any number of `losses`.
pub(super) fn announce_losses(name: &str, act: &str, losses: &[String], is_confirmed: bool) -> Result<(), Failure> {
    super::identity::warn(losses);
    match !losses.is_empty() && !is_confirmed && io::stdin().is_terminal() {
        true => confirm(name, act),
        false => Ok(()),
    }
}

/// Refuses the `--domain` of a list if the broker tells that it has no such domain. Lists of accounts and keys ask only
/// when they are empty, because those outlast a domain that the configuration no longer names.
pub(super) fn check_filter(name: &str, config: &Config) -> Result<(), Failure> {
    match (!name.is_empty()).then(|| named(name, config)) {
        Some(Err(refusal)) if refusal.code == failure::REFUSED => Err(refusal),
        // The first release cannot list its domains.
        _ => Ok(()),
    }
}

/// Warns that a list without `--domain` covers one domain, if there are several.
pub(super) fn warn_of_other_domains(named: &str, config: &Config) {
    // The first release cannot list its domains.
    if named.is_empty()
        && let Ok(names) = names(config)
        && names.len() > 1
    {
        note(format_args!(
            "this lists only one of {} domains: add --all-domains for all",
            names.len()
        ));
    }
}

/// The domains that the caller sees, without those that are being removed.
pub(super) fn names(config: &Config) -> Result<Vec<String>, Failure> {
    let served = all(config)?.into_iter().filter(|domain| !domain.removing);
    Ok(served.map(|domain| domain.name).collect())
}

fn all(config: &Config) -> Result<Vec<Domain>, Failure> {
    let reply = client::ask_for_long(config, async |admin| admin.domain_list(DomainListRequest {}).await)?;
    Ok(reply.into_inner().domains)
}

fn named(name: &str, config: &Config) -> Result<Domain, Failure> {
    let prepared = BareJid::new(None, name).ok();
    let is_named = |domain: &Domain| prepared.as_ref().is_some_and(|jid| jid.as_str() == domain.name);
    let found = all(config)?.into_iter().find(is_named);
    found.ok_or_else(|| Failure::refused(format!("there is no domain {name:?}: see `heronry domain list`")))
}

const fn state(domain: &Domain) -> &'static str {
    match (domain.configured, domain.removing) {
        (true, _) => "configured",
        (false, false) => "added",
        (false, true) => "removing",
    }
}

fn to_json(domain: &Domain) -> Value {
    json!({
        "domain": domain.name,
        "state": state(domain),
        "isolated": domain.isolated,
        "admins": domain.admins,
        "usage": quotas::usage_json(domain),
        "quotas": quotas::quotas_json(domain),
    })
}
