//! `heronry debug-bundle`: what a report of a fault needs, in one file without secrets, accounts or stanzas.

use std::{path::PathBuf, time::SystemTime};

use clap::Args;
use heronry_proto::admin::{ClusterSettingsRequest, ConfigurationRequest, StatusRequest};
use serde_json::{Value, json};

use super::{Failure, client, cluster, probe, say, status};
use crate::config::Config;

#[derive(Debug, Args)]
pub(super) struct BundleArgs {
    /// The JSON file to write; without it, standard output
    file: Option<PathBuf>,
}

/// A part that cannot be had is replaced by the reason: bundles are made of brokers that are not well.
pub(super) fn run(args: &BundleArgs, config: &Config) -> Result<(), Failure> {
    let part = |part: Result<Value, tonic::Status>| part.unwrap_or_else(|error| json!({ "error": error.message() }));
    let mut bundle = client::ask(config, async |admin| {
        let mut node = admin.status(StatusRequest {}).await?.into_inner();
        // The only addresses of devices in it.
        node.fanout.iter_mut().for_each(|fanout| fanout.slowest.clear());
        let members = cluster::ask(admin).await;
        let settings = admin.cluster_settings(ClusterSettingsRequest::default()).await;
        let settings = settings.map(|reply| {
            reply
                .into_inner()
                .settings
                .into_iter()
                .map(|set| (set.name, set.value))
                .collect()
        });
        let keys = admin.configuration(ConfigurationRequest {}).await;
        Ok(json!({
            "made": humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            "status": status::as_json(&node),
            "cluster": part(members.clone().map(|members| cluster::as_json(&members))),
            "shards": part(members.map(|members| members.shards.iter().map(cluster::shard_as_json).collect())),
            "settings": part(settings),
            "configuration": part(keys.map(|reply| reply.into_inner().keys.into_iter().collect())),
        }))
    })?;
    bundle["metrics"] = match probe::get("/metrics", config) {
        Ok(page) => page
            .lines()
            .filter(|line| line.starts_with("heronry_") || line.starts_with("process_"))
            .collect(),
        Err(failure) => json!({ "error": failure.sentence }),
    };
    let Some(file) = &args.file else {
        say(format_args!("{bundle:#}"));
        return Ok(());
    };
    std::fs::write(file, format!("{bundle:#}\n"))
        .map_err(|error| Failure::new(1, format!("{} cannot be written: {error}", file.display())))?;
    say(format_args!("{} written", file.display()));
    Ok(())
}
