//! `heronry debug-bundle`: what a report of a fault needs, in one file without secrets, accounts or stanzas.

use std::path::PathBuf;

use clap::Args;
use heronry_node_admin::reports::{Bundle, BundleParts};
use heronry_node_config::Config;
use heronry_proto::admin::{ClusterSettingsRequest, ConfigurationRequest, StatusRequest};
use serde_json::json;

use super::{Failure, client, cluster, probe, say};

#[derive(Debug, Args)]
pub(super) struct BundleArgs {
    /// The JSON file to write; without it, standard output
    file: Option<PathBuf>,
}

pub(super) fn run(args: &BundleArgs, config: &Config) -> Result<(), Failure> {
    let sentence = |error: tonic::Status| error.message().to_owned();
    let metrics = probe::get("/metrics", config).map_err(|failure| failure.sentence);
    let parts = client::ask(config, async |admin| {
        let node = admin.status(StatusRequest {}).await?.into_inner();
        let settings = admin.cluster_settings(ClusterSettingsRequest::default()).await;
        let keys = admin.configuration(ConfigurationRequest {}).await;
        Ok(BundleParts {
            node,
            cluster: cluster::ask(admin).await.map_err(sentence),
            settings: settings.map(|reply| reply.into_inner().settings).map_err(sentence),
            configuration: keys.map(|reply| reply.into_inner().keys).map_err(sentence),
            metrics,
        })
    })?;
    let bundle = json!(Bundle::from(parts));
    let Some(file) = &args.file else {
        say(format_args!("{bundle:#}"));
        return Ok(());
    };
    std::fs::write(file, format!("{bundle:#}\n"))
        .map_err(|error| Failure::new(1, format!("{} cannot be written: {error}", file.display())))?;
    say(format_args!("{} written", file.display()));
    Ok(())
}
