//! `heronry thing list` and `search`.

use clap::Args;
use heronry_node_admin::{
    calls,
    things::{FoundThing, OfOwner, TagMap, TagSearch, Thing, ThingName, ThingSearch},
};
use heronry_node_config::Config;
use heronry_proto::admin::UserShowRequest;
use serde_json::{Value, json};

use super::table;
use crate::{
    Failure, browse,
    client::{self, Client},
    domain::warn_of_other_domains,
    say,
};

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    search: browse::SearchArgs,
    /// Only those of this account, in its domain unless --domain names another
    #[arg(long, value_name = "JID", conflicts_with = "text")]
    owner: Option<String>,
    /// List the owner's things in all domains
    #[arg(long, requires = "owner", conflicts_with = "domain")]
    all_domains: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SearchArgs {
    /// Conditions that all hold, such as SN=1042, 'SN=10*', 'V>=2' or '#WATT<>0'
    #[arg(value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Search this domain [default: the first]
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn list(
    ListArgs {
        search,
        owner,
        all_domains,
    }: ListArgs,
    config: &Config,
) -> Result<(), Failure> {
    let Some(owner) = owner else {
        return list_all(search, config);
    };
    if all_domains {
        print(owned_in_all_domains(owner, config)?, search.json);
        return Ok(());
    }
    let of = OfOwner {
        owner,
        domain: search.domain,
    };
    let things = client::list(config, |page| calls::list_owned_things(&of, page))?;
    print(things, search.json);
    warn_of_other_domains(&of.domain, config);
    Ok(())
}

pub(super) fn search(args: SearchArgs, config: &Config) -> Result<(), Failure> {
    let wanted = TagSearch {
        condition: args.conditions,
        domain: args.domain,
    };
    let things = client::list(config, |page| calls::search_things(&wanted, page))?;
    print(things, args.json);
    Ok(())
}

/// The account, and the node if there is one.
pub(super) fn thing_name(thing: &Thing) -> String {
    let node = [&thing.node, &thing.source, &thing.partition].map(|part| part.as_deref().unwrap_or_default());
    format!("{} {}", thing.address, node.join(" ")).trim_end().to_owned()
}

/// Unlike the API's, it has texts for numbers and for null.
pub(super) fn thing_json(thing: &Thing) -> Value {
    let parts = [&thing.node, &thing.source, &thing.partition, &thing.owner];
    let [node, source, partition, owner] = parts.map(|part| part.as_deref().unwrap_or_default());
    let tags = Value::from_iter(thing.tags.iter().map(|(name, value)| (name, value.to_string())));
    json!({
        "address": thing.address, "node": node, "source": source, "partition": partition,
        "owner": owner, "public": thing.public, "tags": tags,
    })
}

fn list_all(args: browse::SearchArgs, config: &Config) -> Result<(), Failure> {
    let wanted = ThingSearch {
        search: args.text,
        positioned: false,
        domain: args.domain,
    };
    let mut things = client::list(config, |page| calls::list_things(&wanted, page))?;
    things.sort_by_cached_key(thing_name);
    let row = |it: &Thing| {
        let owner = it.owner.as_deref().unwrap_or("-");
        let public = if it.public { "yes" } else { "no" };
        [thing_name(it), owner.to_owned(), public.to_owned(), tags(&it.tags)]
    };
    match args.json {
        true => say(things.iter().map(thing_json).collect::<Value>()),
        false => say(table("thing owner public tags", things.iter().map(row))),
    }
    Ok(())
}

/// Reads all things, because the things service of an isolated domain does not answer an owner from outside.
fn owned_in_all_domains(jid: String, config: &Config) -> Result<Vec<FoundThing>, Failure> {
    let account = client::call(config, Client::user_show, UserShowRequest { jid })?.jid;
    let all = ThingSearch {
        search: String::new(),
        positioned: false,
        domain: String::new(),
    };
    let mut things = Vec::new();
    let take = |it: Thing| {
        if it.owner.as_ref() == Some(&account) {
            let Thing {
                address,
                node,
                source,
                partition,
                owner,
                tags,
                ..
            } = it;
            let name = ThingName {
                address,
                node,
                source,
                partition,
            };
            things.push(FoundThing { name, owner, tags });
        }
    };
    client::each(config, |page| calls::list_things(&all, page), take)?;
    Ok(things)
}

fn print(mut things: Vec<FoundThing>, json: bool) {
    things.sort_by_cached_key(|thing| thing.name.to_string());
    if json {
        return say(json!(things));
    }
    let row = |it: FoundThing| [it.name.to_string(), it.owner.unwrap_or_default(), tags(&it.tags)];
    say(table("thing owner tags", things.into_iter().map(row)));
}

fn tags(tags: &TagMap) -> String {
    Vec::from_iter(tags.iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
}
