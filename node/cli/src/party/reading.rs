//! `heronry party read`: a thing's values, by way of its twin.

use clap::Args;
use heronry_client::{RequestError, jid::account_of};
use heronry_xmpp::xep::iot::{NodeRef, json::of_field};
use serde_json::json;

use super::Login;
use crate::{Failure, failure, printable, thing::print_readings};

#[derive(Debug, Args)]
pub(super) struct ReadArgs {
    /// The thing's account; a name alone is in your domain
    thing: String,
    /// The fields to read [default: all that you may]
    #[arg(value_name = "FIELD")]
    fields: Vec<String>,
    /// A node behind a concentrator
    #[arg(long)]
    node: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn read(args: &ReadArgs, login: &Login) -> Result<(), Failure> {
    let names = Vec::from_iter(args.fields.iter().map(String::as_str));
    let nodes = Vec::from_iter(args.node.as_deref().map(NodeRef::new));
    let readout = login.session(async |owner| {
        let thing = account_of(&args.thing, owner.client().jid().domain())
            .map_err(|error| Failure::usage(format!("{:?} is no account: {error}", args.thing)))?;
        let readout = owner.read_nodes(thing.clone(), &nodes, &names).await;
        readout.map_err(|error| {
            let (code, why) = match error {
                RequestError::Refused(refusal) => (failure::REFUSED, heronry_gateway::Error::from(&*refusal).text),
                error => (failure::UNREACHABLE, error.to_string()),
            };
            Failure::new(code, printable(&format!("{thing} cannot be read: {why}")))
        })
    })?;
    let fields = Vec::from_iter(readout.fields.iter().map(of_field));
    let failures = Vec::from_iter(readout.failures.iter().map(|failure| &failure.text));
    let readings = serde_json::from_value(json!({"fields": fields, "failures": failures}));
    let readings = readings.map_err(|error| Failure::new(1, format!("the answer cannot be read: {error}")))?;
    print_readings(&readings, args.json)
}
