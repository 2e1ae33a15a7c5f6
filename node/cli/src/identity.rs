//! `heronry user change|show`: roles and attributes of accounts.

use std::collections::BTreeMap;

use clap::Args;
use heronry_node_admin::{
    account_file::{self, mechanism},
    credentials,
};
use heronry_node_config::Config;
use heronry_proto::admin::{IdentityChange, ListedUser, UserSetRequest, UserShowRequest};

use super::{
    Failure,
    client::{self, Client},
    note,
    operate::utc,
    output::{Form, Preview},
    printable, say, user,
};

/// Roles and attributes that an account gets.
#[derive(Debug, Args)]
pub(super) struct IdentityArgs {
    /// A role that it gets, for `role:R` in access rules; may be repeated, or a list with commas
    #[arg(
        long = "role",
        alias = "roles",
        alias = "add-role",
        value_name = "R",
        value_delimiter = ','
    )]
    roles: Vec<String>,
    /// An attribute that it gets, for `${attribute.K}` in access rules; may be repeated
    #[arg(long = "attribute", alias = "attr", value_name = "K=V", value_parser = account_file::attribute)]
    attributes: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// The accounts, for example juliet@localhost
    #[arg(required = true, value_name = "JID")]
    jids: Vec<String>,
    #[command(flatten)]
    given: IdentityArgs,
    /// A role that it loses; may be repeated, or a list with commas
    #[arg(long = "remove-role", value_name = "R", value_delimiter = ',')]
    remove_roles: Vec<String>,
    /// An attribute that it loses; may be repeated
    #[arg(long = "remove-attribute", value_name = "K")]
    remove_attributes: Vec<String>,
    /// It loses all roles but those of --role
    #[arg(long)]
    clear_roles: bool,
    /// It loses all attributes but those of --attribute
    #[arg(long)]
    clear_attributes: bool,
    #[command(flatten)]
    preview: Preview,
}

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// The account, for example juliet@localhost
    jid: String,
    /// Print a JSON object, as those of `heronry user list --json`
    #[arg(long)]
    json: bool,
}

impl IdentityArgs {
    pub(super) fn change(self) -> IdentityChange {
        IdentityChange {
            add_roles: self.roles.iter().map(|role| role.trim().to_owned()).collect(),
            attributes: self.attributes.into_iter().collect(),
            ..IdentityChange::default()
        }
    }
}

pub(super) fn set(args: SetArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let mut change = IdentityChange {
        remove_roles: args.remove_roles.iter().map(|role| role.trim().to_owned()).collect(),
        clear_roles: args.clear_roles,
        clear_attributes: args.clear_attributes,
        ..args.given.change()
    };
    for name in args.remove_attributes {
        if change
            .attributes
            .insert(name.clone(), String::new())
            .is_some_and(|value| !value.is_empty())
        {
            return Err(Failure::usage(format!(
                "the attribute {name} is both given and removed"
            )));
        }
    }
    if change == IdentityChange::default() {
        return Err(Failure::usage(
            "name a change: --role, --remove-role, --attribute or --remove-attribute",
        ));
    }
    if args.preview.dry_run {
        return user::try_each(args.jids, |jid| {
            let user = client::call(config, Client::user_show, UserShowRequest { jid })?;
            let outcome = after_change(&user, change.clone())?;
            form.would(format_args!("leave the account {} with {outcome}", user.jid));
            Ok(())
        });
    }
    user::each(args.jids, "changed", form, |jid| {
        let change = Some(change.clone());
        client::call(config, Client::user_set, UserSetRequest { jid, change }).map(|reply| warn(&reply.warnings))
    })
}

/// The roles and attributes that an account would have, such as `the role pump and no attributes`.
pub(super) fn after_change(user: &ListedUser, change: IdentityChange) -> Result<String, Failure> {
    let after = credentials::changed(user, change).map_err(Failure::refused)?;
    let named = |noun: &str, all: &[String]| match all {
        [] => format!("no {noun}s"),
        [one] => format!("the {noun} {one}"),
        _ => format!("the {noun}s {}", all.join(", ")),
    };
    Ok([
        named("role", &after.roles),
        named("attribute", &pairs(&after.attributes)),
    ]
    .join(" and "))
}

/// Prints warnings about roles, attributes or the columns of a file.
pub(super) fn warn(warnings: &[String]) {
    for warning in warnings {
        note(format_args!("warning: {}", printable(warning)));
    }
}

pub(super) fn show(args: ShowArgs, config: &Config) -> Result<(), Failure> {
    let user = client::call(config, Client::user_show, UserShowRequest { jid: args.jid })?;
    if args.json {
        say(user::as_json(&user));
        return Ok(());
    }
    let password = match user.hashes().map(mechanism).collect::<Vec<_>>() {
        _ if user.has_old_hash => "a hash of mosquitto, until its first login".to_owned(),
        mechanisms => listed(mechanisms.join(", ")),
    };
    for (label, value) in [
        ("jid", user.jid.clone()),
        ("name", user.name.clone()),
        ("created", utc(user.created).to_string()),
        ("password", password),
        ("roles", listed(user.roles.join(", "))),
        ("attributes", listed(pairs(&user.attributes).join(", "))),
    ] {
        say(format_args!("{label:<11} {value}"));
    }
    if user.disabled {
        say("disabled    yes");
    }
    Ok(())
}

/// An account as a line of `heronry user list --long`.
pub(super) fn line(user: &ListedUser) -> String {
    let (roles, attributes) = (user.roles.join(","), pairs(&user.attributes).join(","));
    [user.jid.clone(), user.name.clone(), listed(roles), listed(attributes)].join("\t")
}

fn pairs(attributes: &BTreeMap<String, String>) -> Vec<String> {
    attributes
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

fn listed(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}
