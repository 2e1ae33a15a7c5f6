//! `heronry thing show`, `read` and `set`.

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use heronry_node_admin::{
    calls,
    things::{Acting, Desire, FieldNames, Readings, Setting, ThingDetails, ThingRef, TwinState},
};
use heronry_node_config::Config;
use serde_json::{Map, Value, json};

use super::{ActingArgs, ThingArgs, lists, table};
use crate::{Failure, client, note, printable, say};

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    thing: ThingArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    thing: ActingArgs,
    /// The fields to read [default: all]
    #[arg(value_name = "FIELD")]
    fields: Vec<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    thing: ActingArgs,
    /// A value is JSON if it reads as that, and otherwise text: On=true, Level=40, Scene=evening, 'Code="40"'
    #[arg(value_name = "NAME=VALUE", required = true, value_parser = parameter)]
    values: Vec<(String, Value)>,
    /// Do not wait for the thing: its twin keeps the request for this time, for example 1h
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "desired")]
    wait: Option<Duration>,
    /// Change the desired state, which the thing gets at once or when it returns; NAME=null deletes a value
    #[arg(long)]
    desired: bool,
    /// Only if the twin still has this version
    #[arg(long = "version", value_name = "N", requires = "desired")]
    twin_version: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn show(args: ShowArgs, config: &Config) -> Result<(), Failure> {
    let named = ThingRef::from(args.thing);
    let ThingDetails { thing, twin, .. } = client::operate(config, calls::show_thing(&named))?;
    let twin = BTreeMap::from_iter(twin.into_iter().map(|field| {
        let value = match field.unknown {
            Some(reason) => format!("unknown: {reason}"),
            None => format!("{} {}", field.value, field.unit.unwrap_or_default()),
        };
        (field.name, value.trim_end().to_owned())
    }));
    // A cluster below feature level 16 has none.
    let state = client::operate_for_long(config, calls::show_twin_state(&named));
    let state = state.inspect_err(|failure| note(format!("no desired state: {}", failure.sentence)));
    if args.json {
        let mut object = lists::thing_json(&thing);
        (object["twin"], object["state"]) = (json!(twin), json!(state.ok()));
        say(object);
        return Ok(());
    }
    say(printable(&lists::thing_name(&thing)));
    say(format!(
        "owner: {}\npublic: {}\n",
        thing.owner.as_deref().unwrap_or("-"),
        thing.public
    ));
    let tags = thing.tags.into_iter().map(|(name, value)| [name, value.to_string()]);
    say(table("tag value", tags) + "\n");
    say(table("field value", twin.into_iter().map(<[String; 2]>::from)));
    if let Ok(state) = state {
        say(format!("\n{}", desired_table(&state)));
    }
    Ok(())
}

pub(super) fn read(args: ReadArgs, config: &Config) -> Result<(), Failure> {
    let names = FieldNames { fields: args.fields };
    let readings = client::operate_for_long(config, calls::read_thing(&args.thing.into(), &names))?;
    print_readings(&readings, args.json)
}

/// Prints the values, and fails if some could not be read.
pub(crate) fn print_readings(readings: &Readings, json: bool) -> Result<(), Failure> {
    let rows = readings.fields.iter().map(|field| {
        let name = format!("{} {}", field.node, field.name).trim_start().to_owned();
        let value = (field.value.as_str()).map_or_else(|| field.value.to_string(), str::to_owned);
        [name, value, field.unit.clone(), field.time.clone()]
    });
    match json {
        true => say(json!(readings)),
        false => say(table("field value unit time", rows)),
    }
    match readings.failures.is_empty() {
        true => Ok(()),
        false => Err(Failure::refused(printable(&readings.failures.join("; ")))),
    }
}

pub(super) fn set(args: SetArgs, config: &Config) -> Result<(), Failure> {
    let (thing, values) = (Acting::from(args.thing), Map::from_iter(args.values));
    if args.desired {
        let (desired, version) = (values, args.twin_version);
        let state = client::operate_for_long(config, calls::desire_twin_state(&thing, &Desire { desired, version }))?;
        match args.json {
            true => say(json!(state)),
            false => say(desired_table(&state)),
        }
        return Ok(());
    }
    let names: Vec<String> = values.keys().cloned().collect();
    let wait = args.wait.map(|time| u32::try_from(time.as_secs()).unwrap_or(u32::MAX));
    let outcome = client::operate_for_long(config, calls::set_thing(&thing, &Setting { values, wait }))?;
    match &outcome.waits_until {
        _ if args.json => say(json!(outcome)),
        Some(until) => say(format!("the request waits for the thing until {until}")),
        None => say(printable(&format!("set {}", outcome.set.join(", ")))),
    }
    let left = Vec::from_iter(names.into_iter().filter(|name| !outcome.set.contains(name)));
    match left.is_empty() || outcome.waits_until.is_some() {
        true => Ok(()),
        false => Err(Failure::refused(printable(&format!("not set: {}", left.join(", "))))),
    }
}

/// The version, and each desired value beside what is reported.
fn desired_table(state: &TwinState) -> String {
    let rows = state.desired.keys().map(|name| {
        let [reported, desired, delta] = [&state.reported, &state.desired, &state.delta]
            .map(|part| part.get(name).map_or_else(|| "-".to_owned(), Value::to_string));
        [name.clone(), reported, desired, delta]
    });
    match state.desired.is_empty() {
        true => format!("version: {}; nothing is desired", state.version),
        false => format!(
            "version: {}\n{}",
            state.version,
            table("field reported desired delta", rows)
        ),
    }
}

fn parameter(text: &str) -> Result<(String, Value), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or("write NAME=VALUE")?;
    let value = serde_json::from_str(value).unwrap_or_else(|_| value.into());
    Ok((name.to_owned(), value))
}
