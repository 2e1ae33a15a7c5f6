//! `heronry party apply`, `identities`, `identity`, `show`, `obsolete` and `compromised`.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use heronry_client::contracts::{
    Identity, IdentityStatus,
    requests::{Compromised, GetIdentity, Obsolete, Show},
};
use serde_json::json;

use super::{EndArgs, Login, PrintArgs, files, lines, pair, with_reason};
use crate::{Failure, note, output::Form, printable, say, thing::table};

#[derive(Debug, Args)]
pub(super) struct ApplyArgs {
    /// The file with your private key: Ed25519 or P-256, as PKCS #8 in PEM
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// What the provider is to attest, such as name, organisation, country and serialNumber
    #[arg(value_name = "NAME=VALUE", value_parser = pair)]
    properties: Vec<(String, String)>,
    /// An account or a domain that sees the properties, or * for everybody; may be repeated
    #[arg(long, value_name = "WHO")]
    show_to: Vec<String>,
    /// Print the identity as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// The identity's id
    id: String,
    /// Accounts and domains, or * for everybody [default: nobody]
    who: Vec<String>,
    #[command(flatten)]
    form: Form,
}

pub(super) fn apply(args: ApplyArgs, login: &Login) -> Result<(), Failure> {
    let (key, mut properties) = (files::key(&args.key)?, BTreeMap::new());
    for (name, value) in args.properties {
        if properties.insert(name.clone(), value).is_some() {
            return Err(Failure::usage(format!("the property {name:?} is given twice")));
        }
    }
    let identity = login.party(async |party| party.apply(&key, properties, args.show_to).await)?;
    match args.json {
        true => say(json!(identity)),
        false => say(printable(&identity.id)),
    }
    if identity.status == IdentityStatus::Applied {
        note("the application waits for an operator");
    }
    Ok(())
}

pub(super) fn list(args: &ListArgs, login: &Login) -> Result<(), Failure> {
    let identities = login.party(async |party| party.identities().await)?;
    let rows = identities.iter().map(|identity| {
        let until = identity.until.map_or_else(|| "-".to_owned(), String::from);
        let status = identity.status.name().to_owned();
        [identity.id.clone(), status, until, identity.key.thumbprint()]
    });
    match args.json {
        true => say(json!(identities)),
        false => say(table("id status until key", rows)),
    }
    Ok(())
}

pub(super) fn print(args: &PrintArgs, login: &Login) -> Result<(), Failure> {
    let (id, watch) = (args.id.clone(), false);
    let identity = login.ask(&GetIdentity { id, watch })?;
    args.print(&identity, identity.attestation.as_ref(), &describe(&identity))
}

pub(super) fn show(args: ShowArgs, login: &Login) -> Result<(), Failure> {
    let (id, visible_to, form) = (args.id, args.who, args.form);
    login
        .ask(&Show { id, visible_to })
        .map(|it| form.print(json!(it), describe(&it)))
}

pub(super) fn obsolete(EndArgs { id, reason, form }: EndArgs, login: &Login) -> Result<(), Failure> {
    login
        .ask(&Obsolete { id, reason })
        .map(|it| form.print(json!(it), describe(&it)))
}

pub(super) fn compromised(EndArgs { id, reason, form }: EndArgs, login: &Login) -> Result<(), Failure> {
    login
        .ask(&Compromised { id, reason })
        .map(|it| form.print(json!(it), describe(&it)))
}

pub(crate) fn describe(identity: &Identity) -> String {
    let mut pairs = vec![
        ("identity", identity.id.clone()),
        ("account", identity.account.clone()),
        ("key", identity.key.thumbprint()),
        (
            "status",
            with_reason(identity.status.name(), identity.reason.as_deref()),
        ),
    ];
    pairs.extend(identity.until.map(|until| ("until", until.to_string())));
    let properties = identity.properties.iter().flatten();
    pairs.extend(properties.map(|(name, value)| ("property", format!("{name}={value}"))));
    pairs.extend(identity.visible_to.iter().map(|who| ("shown to", who.clone())));
    lines(pairs)
}
