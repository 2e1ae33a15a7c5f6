//! `heronry api-key add|list|remove`.

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use heronry_node_admin::Role;
use heronry_node_clock::unix_micros;
use heronry_node_config::Config;
use heronry_proto::admin::{ApiKey, ApiKeyAddRequest, ApiKeyListRequest, ApiKeyRemoveRequest};
use serde_json::{Value, json};

use super::{
    Failure,
    audit::written,
    client::{self, Client},
    domain::check_filter,
    moment::moment_ahead,
    note,
    output::{Form, Preview},
    say,
};

#[derive(Debug, Subcommand)]
pub(super) enum ApiKeyCommand {
    /// Make a key and print it, once; it serves as HERONRY_ADMIN_TOKEN, in the admin API and in the console
    Add {
        /// Letters, digits, hyphens, underscores and dots
        name: String,
        /// What its holder may do
        #[arg(long, value_enum)]
        role: Role,
        #[command(flatten)]
        of: OfDomain,
        /// When it ends: a time from now such as 90d, a date, or 2030-01-31T12:00:00Z
        #[arg(long, value_name = "TIME", value_parser = moment_ahead)]
        expires: Option<u64>,
        /// Print a JSON object, with the key as `secret`
        #[arg(long)]
        json: bool,
    },
    /// Print the keys without their secrets, one a line
    List {
        #[command(flatten)]
        of: OfDomain,
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// End a key and its sessions, at all nodes
    Remove {
        /// Which key
        name: String,
        #[command(flatten)]
        of: OfDomain,
        #[command(flatten)]
        preview: Preview,
    },
}

#[derive(Debug, Args)]
pub(super) struct OfDomain {
    /// The domain that the key is confined to
    // An unset variable in a script must not make a key for the whole cluster.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    domain: Option<String>,
}

pub(super) fn run(command: ApiKeyCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        ApiKeyCommand::Add {
            name,
            role,
            of,
            expires,
            json,
        } => {
            let request = ApiKeyAddRequest {
                name,
                role: role.name().to_owned(),
                domain: of.domain.unwrap_or_default(),
                expires,
            };
            add(request, json, config)
        }
        ApiKeyCommand::List { of, json } => list(of.domain.unwrap_or_default(), json, config),
        ApiKeyCommand::Remove { name, of, preview } if preview.dry_run => {
            let domain = of.domain.clone().unwrap_or_default();
            let keys = client::call(config, Client::api_key_list, ApiKeyListRequest { domain })?.keys;
            let found = keys
                .iter()
                .find(|key| key.name == name && key.domain.is_empty() == of.domain.is_none());
            let missing = || Failure::refused(format!("there is no key {name:?}; one of a domain needs its --domain"));
            let role = &found.ok_or_else(missing)?.role;
            form.would(format_args!("remove the key {name} ({role}), and end its sessions"));
            Ok(())
        }
        ApiKeyCommand::Remove { name, of, .. } => {
            let request = ApiKeyRemoveRequest {
                name: name.clone(),
                domain: of.domain.unwrap_or_default(),
            };
            client::call(config, Client::api_key_remove, request)?;
            form.print(json!({ "removed": name }), format_args!("key {name} removed"));
            Ok(())
        }
    }
}

fn add(request: ApiKeyAddRequest, json: bool, config: &Config) -> Result<(), Failure> {
    let added = client::call(config, Client::api_key_add, request)?;
    let key = added.key.unwrap_or_default();
    if json {
        let mut object = as_json(&key);
        object["secret"] = added.secret.into();
        say(object);
    } else {
        say(added.secret);
        note(format_args!("the key {} is shown only this once", key.name));
    }
    Ok(())
}

fn list(domain: String, json: bool, config: &Config) -> Result<(), Failure> {
    let keys = client::call(
        config,
        Client::api_key_list,
        ApiKeyListRequest { domain: domain.clone() },
    )?
    .keys;
    if keys.is_empty() {
        check_filter(&domain, config)?;
    }
    if json {
        say(keys.iter().map(as_json).collect::<Value>());
        return Ok(());
    }
    let width = keys.iter().map(|key| key.name.len()).max().unwrap_or_default();
    for key in &keys {
        let (name, role) = (&key.name, &key.role);
        let scope = if key.domain.is_empty() {
            "the cluster"
        } else {
            &key.domain
        };
        let end = match key.expires {
            Some(at) if at <= unix_micros() => format!(", expired {}", written(at)),
            Some(at) => format!(", until {}", written(at)),
            None => String::new(),
        };
        say(format_args!("{name:width$}  {role} of {scope}{end}"));
    }
    Ok(())
}

fn as_json(key: &ApiKey) -> Value {
    json!({
        "name": key.name,
        "role": key.role,
        "domain": (!key.domain.is_empty()).then_some(&key.domain),
        "created": written(key.created),
        "created_by": key.created_by,
        "expires": key.expires.map(written),
    })
}
