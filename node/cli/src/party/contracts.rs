//! `heronry party templates`, `propose`, `contracts`, `contract`, `sign`, `end` and `statement`.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::PathBuf,
};

use clap::Args;
use heronry_client::contracts::{
    Contract, Decimal, Error, Grant, GrantedAction, Proposal, Statement, Terms,
    requests::{End, GetContract, GetStatement},
};
use serde_json::json;

use super::{EndArgs, Login, PrintArgs, files, lines, with_reason};
use crate::{
    Failure,
    output::{Form, counted},
    printable, say,
    thing::table,
};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Ask the provider of this domain; a contract is kept where its things are [default: the account's]
    #[arg(long, value_name = "DOMAIN")]
    at: Option<String>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct ProposeArgs {
    /// The proposal; - is standard input
    file: PathBuf,
    /// Propose it to the provider of this domain [default: that of the things, or of the party that grants]
    #[arg(long, value_name = "DOMAIN")]
    at: Option<String>,
    /// Print the contract as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct SignArgs {
    /// The contract's id
    id: String,
    /// The file with the private key of an approved identity
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Sign without a question, if the terms have the digest that `heronry party contract` has printed
    #[arg(long, allow_hyphen_values = true)]
    digest: Option<String>,
    /// Sign without a question, whatever the terms are
    #[arg(long, short = 'y', conflicts_with = "digest")]
    yes: bool,
    #[command(flatten)]
    form: Form,
}

#[derive(Debug, Args)]
pub(super) struct StatementArgs {
    /// The contract's id
    id: String,
    /// A year, a month or a day in UTC, such as 2027-01 [default: the whole contract]
    #[arg(long)]
    period: Option<String>,
    /// Print JSON with the statement, its signature and its CSV
    #[arg(long, group = "form")]
    json: bool,
    /// Print its lines as CSV
    #[arg(long, group = "form")]
    csv: bool,
    /// Print only what the provider has signed
    #[arg(long, group = "form")]
    jws: bool,
}

pub(super) fn templates(args: &ListArgs, login: &Login) -> Result<(), Failure> {
    let templates = login.party(async |party| party.templates(args.at.as_deref()).await)?;
    let rows = templates.iter().map(|template| {
        let title = template.terms.get("title").and_then(|title| title.as_str());
        let parameters = json!(template.parameters).to_string();
        [template.name.clone(), parameters, title.unwrap_or("-").to_owned()]
    });
    match args.json {
        true => say(json!(templates)),
        false => say(table("name parameters title", rows)),
    }
    Ok(())
}

pub(super) fn propose(args: &ProposeArgs, login: &Login) -> Result<(), Failure> {
    let proposal: Proposal = files::json(&args.file, &files::text(&args.file)?)?;
    let contract = match &args.at {
        Some(domain) => login.party(async |party| party.ask_at(domain, &proposal).await)?,
        None => login.ask(&proposal)?,
    };
    match args.json {
        true => say(json!(contract)),
        false => say(printable(&contract.terms.id)),
    }
    Ok(())
}

pub(super) fn list(args: &ListArgs, login: &Login) -> Result<(), Failure> {
    let contracts = login.party(async |party| party.contracts(args.at.as_deref()).await)?;
    let rows = contracts.iter().map(|it| {
        let (status, used) = (it.status.name().to_owned(), it.used.to_string());
        [it.id.clone(), status, it.until.to_string(), used, it.title.clone()]
    });
    match args.json {
        true => say(json!(contracts)),
        false => say(table("id status until used title", rows)),
    }
    Ok(())
}

pub(super) fn print(args: &PrintArgs, login: &Login) -> Result<(), Failure> {
    let contract = login.ask(&GetContract { id: args.id.clone() })?;
    args.print(&contract, contract.attestation.as_ref(), &describe(&contract)?)
}

pub(super) fn sign(args: &SignArgs, login: &Login) -> Result<(), Failure> {
    let asks = !args.yes && args.digest.is_none();
    if asks && !io::stdin().is_terminal() {
        let sentence = "there is no terminal to ask whether you agree: give --digest or --yes";
        return Err(Failure::usage(sentence));
    }
    let key = files::key(&args.key)?;
    let signed = login.session(async |owner| {
        let party = owner.client().party();
        let contract = party.ask(&GetContract { id: args.id.clone() }).await?;
        let digest = contract.terms.digest().map_err(Error::from)?;
        if contract.terms.id != args.id || args.digest.as_ref().is_some_and(|read| *read != digest) {
            return Err(Failure::refused("these are other terms: nothing was signed"));
        }
        if asks && !agrees(&describe(&contract)?) {
            return Err(Failure::new(1, "nothing was signed"));
        }
        Ok(party.sign(&contract, &key).await?)
    })?;
    args.form.print(json!(signed), lines(state(&signed)));
    Ok(())
}

pub(super) fn end(EndArgs { id, reason, form }: EndArgs, login: &Login) -> Result<(), Failure> {
    login
        .ask(&End { id, reason })
        .map(|ended| form.print(json!(ended), lines(state(&ended))))
}

pub(super) fn statement(args: StatementArgs, login: &Login) -> Result<(), Failure> {
    let (id, period) = (args.id, args.period);
    let signed = login.ask(&GetStatement { id, period })?;
    if args.csv {
        // Byte for byte, since the statement has its digest.
        let written = io::stdout().write_all(signed.csv.as_bytes());
        return written.map_err(|error| Failure::new(1, format!("the statement cannot be written: {error}")));
    }
    match (args.json, args.jws) {
        (true, _) => say(json!(signed)),
        (_, true) => say(printable(&signed.signature.0)),
        _ => say(describe_statement(&signed.statement)),
    }
    Ok(())
}

/// All that a party agrees to. The digest is computed here.
pub(super) fn describe_terms(terms: &Terms) -> Result<String, Error> {
    let mut pairs = vec![("contract", terms.id.clone()), ("title", terms.title.clone())];
    pairs.extend(terms.template.clone().map(|name| ("template", name)));
    pairs.extend(terms.text.lines().map(|line| ("text", line.to_owned())));
    let (parties, parameters) = (terms.parties.iter(), terms.parameters.iter());
    pairs.extend(parties.map(|(role, account)| ("party", format!("{role} is {account}"))));
    pairs.extend(parameters.map(|(name, value)| ("parameter", format!("{name}={value}"))));
    pairs.extend(terms.grants.iter().map(|grant| ("grant", describe_grant(grant))));
    pairs.push(("time", format!("{} to {}", terms.from, terms.until)));
    pairs.extend(terms.uses.map(|uses| ("limit", counted(uses, "use"))));
    pairs.extend((terms.rate.iter()).map(|it| {
        (
            "limit",
            format!("{} in {}", counted(it.uses, "use"), counted(it.seconds, "second")),
        )
    }));
    if let Some(price) = &terms.price {
        let line =
            |(amount, when): (Option<Decimal>, _)| Some(("price", format!("{} {} {when}", amount?, price.currency)));
        pairs.extend(
            [(price.once, "once"), (price.per_use, "for each use")]
                .into_iter()
                .filter_map(line),
        );
    }
    pairs.push(("digest", terms.digest()?));
    Ok(lines(pairs))
}

pub(crate) fn describe_statement(statement: &Statement) -> String {
    let currency = statement.currency.as_deref().unwrap_or_default();
    let sum = |uses: u64, amount: Option<Decimal>| match amount {
        Some(amount) => format!("{}, {amount} {currency}", counted(uses, "use")),
        None => counted(uses, "use"),
    };
    let state = if statement.is_final { "final" } else { "so far" };
    let mut pairs = vec![
        ("contract", statement.contract.clone()),
        ("period", format!("{}, {state}", statement.period)),
    ];
    let parts = statement.lines.iter();
    pairs.extend(parts.map(|it| ("line", format!("{}: {}", it.period, sum(it.uses, it.amount)))));
    pairs.push(("total", sum(statement.uses, statement.amount)));
    lines(pairs)
}

pub(crate) fn describe(contract: &Contract) -> Result<String, Error> {
    Ok(format!(
        "{}\n{}",
        describe_terms(&contract.terms)?,
        lines(state(contract))
    ))
}

fn describe_grant(grant: &Grant) -> String {
    let some = |names: &Option<Vec<String>>, noun: &str| match names {
        Some(names) => format!("the {noun} {}", json!(names)),
        None => format!("all {noun}"),
    };
    let node = grant.node.as_ref().map(|node| format!("the node {} of ", json!(node)));
    let things = node.unwrap_or_default() + &grant.things.join(", ");
    let what = match grant.action {
        GrantedAction::Read => format!("read {} of {things}", some(&grant.fields, "fields")),
        GrantedAction::Control => format!("set {} of {things}", some(&grant.parameters, "parameters")),
        GrantedAction::Subscribe => {
            let lists = [("topics", &grant.topics), ("streams", &grant.streams)].into_iter();
            let lists = lists.filter(|(_, names)| !names.is_empty());
            let lists = Vec::from_iter(lists.map(|(noun, names)| format!("the {noun} {}", json!(names))));
            format!("subscribe to {}", lists.join(" and "))
        }
    };
    format!("{} lets {} {what}", grant.by, grant.to)
}

/// What has become of a contract.
fn state(contract: &Contract) -> Vec<(&'static str, String)> {
    let mut pairs = vec![(
        "status",
        with_reason(contract.status.name(), contract.reason.as_deref()),
    )];
    let roles = contract.terms.parties.keys();
    let unsigned = roles.filter(|role| !contract.signatures.contains_key(*role));
    pairs.extend(unsigned.map(|role| ("unsigned", role.clone())));
    pairs.extend((contract.attestation.as_ref()).map(|_| ("used", contract.used.to_string())));
    pairs
}

fn agrees(terms: &str) -> bool {
    let _ = write!(io::stderr(), "{terms}\nSign these terms? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && matches!(&*answer.trim().to_lowercase(), "y" | "yes")
}
