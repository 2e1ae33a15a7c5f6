//! `heronry ban add|remove|list`.

use std::{
    path::PathBuf,
    time::{Duration, Instant, UNIX_EPOCH},
};

use clap::Subcommand;
use heronry_node_admin::{BANS_AT_ONCE_MAX, backup};
use heronry_node_config::Config;
use heronry_proto::admin::{BanChangeManyRequest, BannedNetwork};
use serde_json::json;

use super::{
    Failure, client, networks,
    output::{Form, counted},
    progress, say,
};

#[derive(Debug, Subcommand)]
pub(super) enum BanCommand {
    /// Take no connections from networks any more, and end those that there are
    Add {
        #[command(flatten)]
        networks: Networks,
        /// For how long, for example 30m or 7d; without it they are banned until they are removed
        #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
        lasts: Option<Duration>,
    },
    /// Take connections from networks again
    Remove(Networks),
    /// Print what is banned so, one a line; `edge.banned` of the configuration is not shown
    List {
        /// Print one JSON object a line, which also says until when each is banned
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct Networks {
    /// Networks or addresses, for example 192.0.2.0/24 or 2001:db8::1
    #[arg(required_unless_present = "file", value_name = "NETWORK")]
    networks: Vec<String>,
    /// Those of a list, too: one a line, with comments behind # or ;  - is standard input
    #[arg(long)]
    file: Option<PathBuf>,
}

pub(super) fn run(command: BanCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        BanCommand::Add { networks, lasts } => {
            // What lasts less than a second lasts one.
            let seconds = lasts.map_or(0, |lasts| lasts.as_secs().max(1));
            change(networks, true, seconds, form, config)
        }
        BanCommand::Remove(networks) => change(networks, false, 0, form, config),
        BanCommand::List { json } => client::ask_for_long(config, async |admin| {
            backup::each_ban(admin, |network| match json {
                false => say(network.network),
                true => {
                    let until = UNIX_EPOCH + Duration::from_secs(network.until);
                    let until = (network.until > 0).then(|| humantime::format_rfc3339_seconds(until).to_string());
                    say(json!({ "network": network.network, "until": until }));
                }
            })
            .await
        }),
    }
}

fn change(networks: Networks, banned: bool, seconds: u64, form: Form, config: &Config) -> Result<(), Failure> {
    let Networks { networks, file } = networks;
    let listed = match &file {
        Some(file) => networks::read(file).map_err(Failure::usage)?,
        None => Vec::new(),
    };
    let began = Instant::now();
    let named = networks.iter().cloned();
    let all: Vec<_> = named.chain(listed.iter().map(ToString::to_string)).collect();
    let bar = progress::bar(Some(all.len() as u64));
    let changed = client::ask_for_long(config, async |admin| {
        for networks in all.chunks(BANS_AT_ONCE_MAX) {
            let network = |network: &String| BannedNetwork {
                network: network.clone(),
                until: 0,
            };
            let request = BanChangeManyRequest {
                networks: networks.iter().map(network).collect(),
                banned,
                seconds,
            };
            admin.ban_change_many(request).await?;
            bar.inc(networks.len() as u64);
        }
        Ok(())
    });
    bar.finish_and_clear();
    changed?;
    let what = if banned { "banned" } else { "allowed" };
    if form.json {
        say(json!({ what: all }));
        return Ok(());
    }
    for network in networks {
        say(format_args!("{network} {what}"));
    }
    if file.is_some() {
        let (count, took) = (counted(listed.len(), "network"), began.elapsed().as_secs_f64());
        say(format_args!("{count} of the list {what} in {took:.1} s"));
    }
    Ok(())
}
