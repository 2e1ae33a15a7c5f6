//! `heronry user erase` and `erasures`.

use std::io::{self, IsTerminal as _};

use clap::Args;
use heronry_node_admin::{
    Time, calls,
    erasures::{Erased, ErasedCounts, NewErasure, check_filters},
    things::rollouts::OfDomain,
};
use heronry_node_backup::Later;
use heronry_node_config::Config;
use serde_json::json;

use super::{
    Failure, client,
    domain::{self, confirm, warn_of_other_domains},
    note,
    operate::utc,
    output::{Form, Preview, counted},
    printable, quoted, say,
    thing::table,
    user,
};

#[derive(Debug, Args)]
pub(super) struct EraseArgs {
    /// The account, which may be deleted already
    #[arg(value_name = "JID")]
    account: String,
    /// Also erase what others have published to these topics, such as 'customers/anna/#'; may be repeated
    #[arg(long, value_name = "FILTER")]
    topics: Vec<String>,
    /// Accept a filter that would erase the data of other accounts, such as 'pumps/#'
    #[arg(long, requires = "topics")]
    allow_broad: bool,
    /// Do not ask
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    preview: Preview,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct ErasuresArgs {
    /// The domain [default: the first]
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// List those of all domains
    #[arg(long, conflicts_with = "domain")]
    all_domains: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What the removal of an account does to its things.
pub(super) const DISOWNED: &str =
    "things that it has owned lose owner, tags, rules and twin: import those again that do not register by themselves";

/// What is deleted of them, for a prompt.
pub(super) const OF_ITS_THINGS: &str = "the tags, rules and twins of its things";

pub(super) fn erase(args: EraseArgs, config: &Config) -> Result<(), Failure> {
    let EraseArgs { account, topics, .. } = args;
    check_filters(&topics).map_err(Failure::refused)?;
    let new = NewErasure {
        account,
        topics,
        allow_broad: args.allow_broad,
    };
    if args.preview.dry_run {
        let subject = match user::find(&new.account, config)? {
            Some(user) => format!("the account {} with all that it has published", user.jid),
            None => format!("all that {}, which is no account now, has published", new.account),
        };
        Form { json: args.json }.would(format_args!("erase {subject}{}", extent(&new, true, config)?));
        return Ok(());
    }
    if !args.yes {
        // Without a terminal the command ends here, so it need not count.
        let (account, extent) = (&new.account, extent(&new, io::stdin().is_terminal(), config)?);
        confirm(
            account,
            &format!(
                "this erases {account} for good, with all that it has published{}",
                printable(&extent)
            ),
        )?;
    }
    let erased = client::operate_for_long(config, calls::erase_account(&new))?;
    if args.json {
        say(json!(erased));
        return Ok(());
    }
    let Erased { erasure, removed, .. } = &erased;
    if !erased.account_existed {
        note(format!(
            "there was no account {}: check the name, unless it was deleted before",
            erasure.account
        ));
    } else {
        note(DISOWNED);
    }
    say(format!("{} erased, with {}", erasure.account, listed(removed)));
    say(format!(
        "unreadable now, and off the disks by {}\nnot reached:",
        time(erasure.off_disks_by)
    ));
    for place in &erased.not_reached {
        say(format!("  {}", printable(place)));
    }
    Ok(())
}

/// A sentence for each erasure that a restore does not repeat, with the command that would.
pub(super) fn not_repeated(later: &Later) -> Vec<String> {
    let all = later.not_repeated().into_iter().map(|(clause, erasure)| {
        let topics = String::from_iter(erasure.topics.iter().map(|it| [" --topics ", &quoted(it)].concat()));
        let account = quoted(&erasure.account);
        format!("{clause}: if it is the same person, run `heronry user erase {account}{topics}`")
    });
    all.collect()
}

/// The end of a sentence about an erasure: its filters, and with `counts` how much it would remove now.
fn extent(new: &NewErasure, counts: bool, config: &Config) -> Result<String, Failure> {
    let filters = new.topics.iter();
    let mut text =
        String::from_iter(filters.map(|filter| [", and all that anybody has published to ", filter].concat()));
    if !counts {
        return Ok(format!("{text}, and {OF_ITS_THINGS}"));
    }
    let preview = client::operate_for_long(config, calls::preview_erasure(new))?;
    text += &format!(": {}", listed(&preview.removed));
    if preview.of_others > 0 {
        let publishers = preview.publishers.listed().unwrap_or_else(|| "others".to_owned());
        text += &format!(", {} of them published by {publishers}", preview.of_others);
    }
    if let Some(things) = preview.things.listed() {
        text += &format!("; these things lose owner, tags, rules and twin: {things}");
    }
    Ok(text)
}

fn listed(counts: &ErasedCounts) -> String {
    format!(
        "{}, {} of history, {} and {}",
        counted(counts.retained_values, "retained value"),
        counted(counts.history, "value"),
        counted(counts.records, "record"),
        counted(counts.dead_letters, "dead letter")
    )
}

pub(super) fn list(args: ErasuresArgs, config: &Config) -> Result<(), Failure> {
    let domains = match args.all_domains {
        true => domain::names(config)?,
        false => vec![args.domain.clone()],
    };
    let mut all = Vec::new();
    for of in domains.into_iter().map(|domain| OfDomain { domain }) {
        all.extend(client::list(config, |page| calls::list_erasures(&of, page))?);
        warn_of_other_domains(&of.domain, config);
    }
    all.sort_by_key(|erasure| erasure.erased_at);
    if args.json {
        say(json!(all));
        return Ok(());
    }
    let rows = all.into_iter().map(|it| {
        [
            time(Some(it.erased_at)),
            it.account,
            time(it.off_disks_by),
            it.topics.join(" "),
        ]
    });
    say(table("erased account off-disks-by topics", rows));
    Ok(())
}

fn time(time: Option<Time>) -> String {
    time.map_or_else(|| "unfinished".to_owned(), |time| utc(time.0))
}
