//! `heronry party verify`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use clap::Args;
use heronry_client::contracts::{
    Attested, Error, Jws,
    requests::{SignedStatement, Verify},
};
use heronry_xmpp::xep::trust::jose;

use super::{
    Login,
    contracts::{describe_statement, describe_terms},
    files, lines, pair,
};
use crate::{Failure, printable, say};

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// What `identity`, `contract` or `statement` prints with --jws, or `statement` with --json; - is standard input
    file: PathBuf,
    /// Check also that this file is the statement's CSV
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Ask no broker: this file is the jwks.json of that domain; may be repeated
    #[arg(long, value_name = "DOMAIN=FILE", value_parser = pair)]
    keys: Vec<(String, String)>,
    /// Check instead that the file is a JWS of any text by the key of this identity, and that the identity is approved
    #[arg(long, value_name = "ID", conflicts_with_all = ["csv", "keys"])]
    identity: Option<String>,
}

pub(super) fn verify(args: &VerifyArgs, login: &Login) -> Result<(), Failure> {
    let text = files::text(&args.file)?;
    let document = Jws(text.trim().to_owned());
    if let Some(identity) = &args.identity {
        return by_identity(identity.clone(), document, login);
    }
    // A statement in JSON has its text beside the signature, and both have to agree.
    let (document, statement, csv) = match document.0.starts_with('{') {
        true => {
            let advice =
                |it: Failure| Failure::usage(it.sentence + "; only a statement is verified as JSON: use --jws");
            let signed: SignedStatement = files::json(&args.file, &text).map_err(advice)?;
            (signed.signature, Some(signed.statement), Some(signed.csv))
        }
        false => (document, None, None),
    };
    let tables = Vec::from_iter(csv.into_iter().chain(args.csv.as_deref().map(files::text).transpose()?));
    let attested = match args.keys.is_empty() {
        true => login.party(async |party| party.verify(&document).await)?,
        false => with_saved_keys(&document, &args.keys)?,
    };
    let agrees = match &attested {
        Attested::Statement(signed) => {
            statement.is_none_or(|it| it == *signed) && tables.iter().all(|csv| jose::digest(csv) == signed.csv)
        }
        _ => tables.is_empty(),
    };
    if !agrees {
        return Err(Failure::refused(
            "the statement or its CSV is not what the provider has signed",
        ));
    }
    say(describe(&attested)?);
    Ok(())
}

fn with_saved_keys(document: &Jws, named: &[(String, String)]) -> Result<Attested, Failure> {
    let mut keys = BTreeMap::new();
    for (domain, file) in named {
        let file = Path::new(file);
        keys.insert(domain.to_lowercase(), files::json(file, &files::text(file)?)?);
    }
    Ok(Attested::verify(document, &keys)?)
}

fn by_identity(identity: String, signature: Jws, login: &Login) -> Result<(), Failure> {
    let verified = login.ask(&Verify { identity, signature })?;
    let (account, status) = (verified.identity.account, verified.identity.status.name());
    let sentence = printable(&format!(
        "the key of {account} has signed this; its identity is {status}"
    ));
    match verified.valid {
        true => say(sentence),
        false => return Err(Failure::refused(sentence)),
    }
    Ok(())
}

/// What was signed, and by whom: anybody can run a provider for a domain of their own.
fn describe(attested: &Attested) -> Result<String, Error> {
    let id = attested.id().to_owned();
    let mut signers = format!("the trust provider of {}", id.split_once('@').unwrap_or_default().1);
    let content = match attested {
        Attested::Identity(identity) => lines([
            ("identity", id),
            ("account", identity.account.clone()),
            ("key", identity.key.thumbprint()),
            ("time", format!("{} to {}", identity.from, identity.until)),
        ]),
        Attested::Properties(attested) => {
            let properties = attested.properties.iter();
            let properties = properties.map(|(name, value)| ("property", format!("{name}={value}")));
            lines([("identity", id)].into_iter().chain(properties))
        }
        Attested::Contract(contract) => {
            signers.push_str(" and all parties");
            describe_terms(&contract.terms)?
        }
        Attested::Statement(statement) => describe_statement(statement),
    };
    Ok(format!("{content}\n{}", lines([("signed by", signers)])))
}
