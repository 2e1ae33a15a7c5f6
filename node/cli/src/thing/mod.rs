//! `heronry thing`, and what its commands share.

mod adding;
mod label;
mod lists;
pub(super) mod rollouts;
mod rules;
mod values;

use clap::{Args, Subcommand};
use heronry_node_admin::{
    Call, calls,
    things::{Acting, ThingRef},
};
use heronry_node_config::Config;
use serde_json::json;

pub(super) use self::values::print_readings;
use super::{
    Failure, client, cluster,
    output::{Form, Preview},
    printable,
};

#[derive(Debug, Subcommand)]
pub(super) enum ThingCommand {
    /// Register a thing and print its label, for example: heronry thing add lamp SN=1042 KEY=7f3a9c1e55d2
    Add(adding::AddArgs),
    /// Register the things of a CSV file with a header such as jid,SN,KEY
    Import(adding::ImportArgs),
    /// Change tags of a thing, for example: heronry thing tag lamp V=2
    Tag(adding::TagArgs),
    /// Print the things of the registry, whether they are public or not, or those of one owner
    List(lists::ListArgs),
    /// Print the public things whose tags meet conditions, as clients find them
    Search(lists::SearchArgs),
    /// Print a thing's owner, its tags, and the values and the desired state of its twin
    Show(values::ShowArgs),
    /// Give a thing to an account, by the code of its label or by its tags
    Claim(adding::ClaimArgs),
    /// Ask a thing for its values; its twin answers while it sleeps
    Read(values::ReadArgs),
    /// Control a thing, or change its desired state, for example: heronry thing set lamp On=true
    Set(values::SetArgs),
    /// Set or remove a rule of a thing's owner, for example: heronry thing rule lamp allow read romeo@localhost
    Rule(rules::RuleArgs),
    /// Print the rules and open questions of a thing, or delete them
    Rules(rules::RulesArgs),
    /// Print the requests to an owner's things that no rule decides
    Questions(rules::QuestionsArgs),
    /// Take a thing out of the searches of clients
    Hide(ActingArgs),
    /// Take a thing from its owner, with its tags, rules and twin
    Disown(ActingArgs),
    /// Remove a thing from the registry without asking it; its account stays
    Remove {
        #[command(flatten)]
        thing: ThingArgs,
        #[command(flatten)]
        preview: Preview,
    },
    /// Print the QR code that claims a thing, for example: heronry thing qr SN=1042 MAN=example.org KEY=7f3a9c1e55d2
    Qr(label::QrArgs),
}

#[derive(Debug, Args)]
pub(super) struct ThingArgs {
    /// The thing's account
    address: String,
    /// A node behind a concentrator
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
    /// That node's data source
    #[arg(long, default_value = "", hide_default_value = true)]
    source: String,
    /// That node's partition
    #[arg(long, default_value = "", hide_default_value = true)]
    partition: String,
}

#[derive(Debug, Args)]
pub(super) struct ActingArgs {
    #[command(flatten)]
    thing: ThingArgs,
    /// Act for this account, with its rights [default: the thing's owner]
    #[arg(long = "as", visible_alias = "owner", value_name = "JID")]
    account: Option<String>,
}

pub(super) fn run(
    command: ThingCommand,
    form: Form,
    config: impl FnOnce() -> Result<Config, Failure>,
) -> Result<(), Failure> {
    match command {
        ThingCommand::Add(args) => adding::add(args, &config()?),
        ThingCommand::Import(args) => adding::import(args, form, &config()?),
        ThingCommand::Tag(args) => adding::tag(&args, form, &config()?),
        ThingCommand::List(args) => lists::list(args, &config()?),
        ThingCommand::Search(args) => lists::search(args, &config()?),
        ThingCommand::Show(args) => values::show(args, &config()?),
        ThingCommand::Claim(args) => adding::claim(args, &config()?),
        ThingCommand::Read(args) => values::read(args, &config()?),
        ThingCommand::Set(args) => values::set(args, &config()?),
        ThingCommand::Rule(args) => rules::set(args, form, &config()?),
        ThingCommand::Rules(args) => rules::show(args, &config()?),
        ThingCommand::Questions(args) => rules::questions(args, &config()?),
        ThingCommand::Hide(args) => change(
            &args.into(),
            calls::hide_thing,
            "is not found by searches",
            form,
            &config()?,
        ),
        ThingCommand::Disown(args) => change(&args.into(), calls::disown_thing, "has no owner", form, &config()?),
        ThingCommand::Remove { thing, preview } => remove(&thing.into(), preview, form, &config()?),
        ThingCommand::Qr(args) => label::qr(&args, form),
    }
}

impl From<ThingArgs> for ThingRef {
    fn from(args: ThingArgs) -> Self {
        Self {
            address: args.address,
            node: args.node,
            source: args.source,
            partition: args.partition,
        }
    }
}

impl From<ActingArgs> for Acting {
    fn from(args: ActingArgs) -> Self {
        ThingRef::from(args.thing).acting_as(args.account.unwrap_or_default())
    }
}

/// Makes a change that needs nothing but the thing, and says the state that it has then.
fn change(
    thing: &Acting,
    call: fn(&Acting) -> Call<()>,
    state: &str,
    form: Form,
    config: &Config,
) -> Result<(), Failure> {
    client::operate_for_long(config, call(thing))?;
    form.print(
        json!({ "changed": thing.address }),
        printable(&format!("{} {state} any more", thing.address)),
    );
    Ok(())
}

fn remove(thing: &ThingRef, preview: Preview, form: Form, config: &Config) -> Result<(), Failure> {
    if preview.dry_run {
        let found = client::operate(config, calls::show_thing(thing))?.thing;
        let (name, owner) = (lists::thing_name(&found), found.owner.as_deref().unwrap_or("no owner"));
        form.would(format_args!(
            "remove the thing {name}, which belongs to {owner}, from the registry, with its label, tags, rules and twin"
        ));
        return Ok(());
    }
    client::operate_for_long(config, calls::remove_thing(thing))?;
    form.print(
        json!({ "removed": thing.address }),
        printable(&format!("{} is not in the registry any more", thing.address)),
    );
    Ok(())
}

/// A table of what devices and owners have written.
pub(super) fn table<const N: usize>(header: &str, rows: impl IntoIterator<Item = [String; N]>) -> String {
    cluster::table(header, rows.into_iter().map(Vec::from))
}
