//! `heronry key add|invite|import|list|change|remove`.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Subcommand;
use heronry_broker::account::registration::keys::{self, KEYS_AT_ONCE_MAX, RegistrationKey};
use heronry_node_admin::{
    key_file,
    keys::{from_now, invitation, new_secret, state, taken},
};
use heronry_node_config::{Config, text_file};
use heronry_node_runtime::wire;
use heronry_xmpp::{jid::BareJid, xep::date_time::date_time};
use serde_json::json;

use super::{
    Failure,
    client::{self, Client},
    output::{Form, Preview, counted},
    say,
};

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Make a key that devices sign their registration with, and print its secret
    Add {
        /// Its name, for example that of a manufacturer or a batch
        id: String,
        /// How many accounts it may register
        #[arg(long)]
        quota: u64,
        /// The addresses that it may register, for example 'lamp-*@example.org'
        #[arg(long, default_value = "*")]
        accounts: String,
        /// How long it is valid, for example 90d [default: until it is revoked]
        #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
        lasts: Option<Duration>,
    },
    /// Make an invitation, and print its URI
    Invite {
        /// The domain of the new accounts
        #[arg(value_parser = |text: &str| BareJid::new(None, text))]
        domain: BareJid,
        /// How many accounts it may register
        #[arg(long, default_value_t = 1)]
        quota: u64,
        /// How long it is valid
        #[arg(long = "for", value_name = "TIME", default_value = "7d", value_parser = humantime::parse_duration)]
        lasts: Duration,
    },
    /// Add the keys of a CSV file with the columns id, secret and optionally quota, accounts, expires
    Import {
        /// The file; - is standard input
        file: PathBuf,
        /// Only check the file, which needs no running broker
        #[arg(long)]
        check: bool,
    },
    /// Print keys and invitations, without their secrets
    List {
        /// Print one JSON object a line
        #[arg(long)]
        json: bool,
    },
    /// Change how many accounts a key may register in all
    Change {
        /// The key
        id: String,
        /// The new number
        #[arg(long)]
        quota: u64,
    },
    /// The same as `change --quota`
    #[command(hide = true)]
    Quota {
        /// The key
        id: String,
        /// The new number
        quota: u64,
    },
    /// Revoke a key for good; it stays in the list, and the accounts that it has registered stay
    #[command(alias = "revoke")]
    Remove {
        /// The key
        id: String,
        #[command(flatten)]
        preview: Preview,
    },
}

pub(super) fn run(command: KeyCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        KeyCommand::Add {
            id,
            quota,
            accounts,
            lasts,
        } => {
            let secret = new_secret();
            let key = RegistrationKey {
                id: id.clone(),
                secret: secret.clone(),
                accounts,
                quota,
                expires: lasts.map(from_now),
                ..RegistrationKey::default()
            };
            add(config, &[key])?;
            form.print(json!({ "id": id, "secret": secret }), &secret);
        }
        KeyCommand::Invite { domain, quota, lasts } => {
            let (key, uri) = invitation(&domain, quota, from_now(lasts));
            add(config, std::slice::from_ref(&key))?;
            form.print(json!({ "id": key.id, "uri": uri }), &uri);
        }
        KeyCommand::Import { file, check } => {
            let keys = read(&file)
                .map_err(|problem| Failure::usage(format!("{}: {problem}; nothing was imported", file.display())))?;
            if !check {
                add(config, &keys)?;
            }
            let (count, done) = (keys.len(), if check { "checked" } else { "imported" });
            form.print(json!({ done: count }), format_args!("{} {done}", counted(count, "key")));
        }
        KeyCommand::List { json } => each(config, |key| print(key, json))?,
        KeyCommand::Change { id, quota } | KeyCommand::Quota { id, quota } => {
            change(config, &id, &keys::KeyCommand::SetQuota(id.clone(), quota), form)?;
        }
        KeyCommand::Remove { id, preview } if preview.dry_run => {
            let mut used = None;
            each(config, |key| {
                if key.id == id {
                    used = Some(key.used);
                }
            })?;
            let accounts = counted(used.ok_or_else(|| missing(&id))?, "account");
            form.would(format_args!("revoke the key {id}, which has registered {accounts}"));
        }
        KeyCommand::Remove { id, .. } => change(config, &id, &keys::KeyCommand::Revoke(id.clone()), form)?,
    }
    Ok(())
}

fn read(file: &Path) -> Result<Vec<RegistrationKey>, String> {
    let text = match file.to_str() {
        Some("-") => text_file::decode(io::stdin(), key_file::FILE_BYTES_MAX),
        _ => text_file::read(file, key_file::FILE_BYTES_MAX),
    };
    key_file::parse(&text.map_err(|error| error.to_string())?)
}

fn ask(config: &Config, command: &keys::KeyCommand) -> Result<Vec<RegistrationKey>, Failure> {
    let request = wire::keys::encode_command(command);
    client::call(config, Client::registration_keys, request).map(wire::keys::decode_list)
}

fn add(config: &Config, keys: &[RegistrationKey]) -> Result<(), Failure> {
    for (done, chunk) in keys.chunks(KEYS_AT_ONCE_MAX).enumerate() {
        if let Some(key) = ask(config, &keys::KeyCommand::Add(chunk.to_vec()))?.first() {
            return Err(Failure::refused(taken(key, done * KEYS_AT_ONCE_MAX)));
        }
    }
    Ok(())
}

fn change(config: &Config, id: &str, command: &keys::KeyCommand, form: Form) -> Result<(), Failure> {
    let key = ask(config, command)?.pop().ok_or_else(|| missing(id))?;
    print(&key, form.json);
    Ok(())
}

fn missing(id: &str) -> Failure {
    Failure::refused(format!("there is no key {id}"))
}

fn each(config: &Config, mut take: impl FnMut(&RegistrationKey)) -> Result<(), Failure> {
    let mut after = String::new();
    loop {
        let mut page = ask(config, &keys::KeyCommand::List(after))?;
        page.iter().for_each(&mut take);
        let Some(last) = page.pop() else { return Ok(()) };
        after = last.id;
    }
}

fn print(key: &RegistrationKey, json: bool) {
    let (id, accounts, quota, used) = (&key.id, &key.accounts, key.quota, key.used);
    let state = state(key);
    let expires = key.expires.map(date_time);
    if json {
        return say(
            json!({ "id": id, "state": state, "used": used, "quota": quota, "accounts": accounts, "expires": expires }),
        );
    }
    let until = expires.map(|expires| format!(" until {expires}")).unwrap_or_default();
    say(format_args!("{id} {state} {used}/{quota} {accounts}{until}"));
}
