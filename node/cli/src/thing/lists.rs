//! `heronry thing list` and `search`.

use clap::Args;
use heronry_node_admin::things::{Call, FoundThing, Listed, Listing, TagValue};
use heronry_node_config::Config;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{answer, table};
use crate::{Failure, browse, client, say};

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    search: browse::SearchArgs,
    /// Only those of this account, in its domain unless --domain names another
    #[arg(long, value_name = "JID", conflicts_with = "text")]
    owner: Option<String>,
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

pub(super) fn list(ListArgs { search, owner }: ListArgs, config: &Config) -> Result<(), Failure> {
    let Some(owner) = owner else {
        return browse::list_things(&search, config);
    };
    let things = whole(&search.domain, |page| Call::Owned(page, owner.clone()), config)?;
    print(things, search.json);
    Ok(())
}

pub(super) fn search(args: &SearchArgs, config: &Config) -> Result<(), Failure> {
    let things = whole(&args.domain, |page| Call::Search(page, args.conditions.clone()), config)?;
    print(things, args.json);
    Ok(())
}

/// All pages of a list.
pub(super) fn whole<T: DeserializeOwned>(
    domain: &str,
    call: impl Fn(Listing) -> Call,
    config: &Config,
) -> Result<Vec<T>, Failure> {
    client::ask_for_long(config, async |admin| {
        let (mut items, mut next) = (Vec::new(), Some(String::new()));
        while let Some(cursor) = next {
            let listing = Listing {
                domain: domain.to_owned(),
                cursor,
                limit: None,
            };
            let page: Listed<T> = answer(admin, &call(listing)).await?;
            items.extend(page.items);
            next = page.next;
        }
        Ok(items)
    })
}

fn print(mut things: Vec<FoundThing>, json: bool) {
    things.sort_by_cached_key(|thing| thing.name.to_string());
    if json {
        return say(json!(things));
    }
    let row = |thing: FoundThing| {
        let tags = thing.tags.iter().map(|(name, value)| match value {
            TagValue::Number(number) => format!("{name}={number}"),
            TagValue::Text(text) => format!("{name}={text}"),
        });
        let tags = Vec::from_iter(tags).join(" ");
        [thing.name.to_string(), thing.owner.unwrap_or_default(), tags]
    };
    say(table("thing owner tags", things.into_iter().map(row)));
}
