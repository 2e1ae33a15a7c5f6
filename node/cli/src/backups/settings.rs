//! The settings of a scratch node. With those of the command's machine it might delete what the cluster would keep.

use std::collections::BTreeMap;

use heronry_node_config::Config;
use heronry_proto::admin::ConfigurationRequest;

use crate::{
    Failure,
    client::{self, Client},
    config::from_keys,
};

/// The beginnings of the keys that decide what becomes of rows.
const TAKEN: [&str; 10] = [
    "admin.audit_retention",
    "archive.",
    "delivery.",
    "federation.enabled",
    "limits.",
    "muc.",
    "pubsub.",
    "push.",
    "things.",
    "trust.",
];

/// The command's configuration with the services and the limits of the broker that it asks.
pub(super) fn of_broker(own: &Config) -> Result<Config, Failure> {
    let keys = client::call(own, Client::configuration, ConfigurationRequest {})?.keys;
    adopt(own, &BTreeMap::from_iter(keys))
}

/// `keys` are those that differ from their defaults, as TOML.
fn adopt(own: &Config, keys: &BTreeMap<String, String>) -> Result<Config, Failure> {
    if keys.contains_key("trust.secret_file") && own.trust.secret_file.is_none() {
        return Err(Failure::usage(
            "the broker has a `trust.secret_file`: give this command the same",
        ));
    }
    let taken = keys
        .iter()
        .filter(|(key, _)| TAKEN.iter().any(|it| key.starts_with(it)));
    let mut config = from_keys(taken).map_err(Failure::usage)?;
    // These name files, or are hidden.
    config.things.profiles.clone_from(&own.things.profiles);
    config.trust.secret_file.clone_from(&own.trust.secret_file);
    config.auth.admins.clone_from(&own.auth.admins);
    config.component.clone_from(&own.component);
    config.limits.storage.block_cache_bytes_max = own.limits.storage.block_cache_bytes_max;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use heronry_node_config::without_secrets;

    use super::*;

    #[test]
    fn retention_and_limits_are_those_of_the_broker() {
        let text = "archive.chat = '3650d'\nlimits.mqtt.queue_bytes_max = '1 GiB'\ntrust.enabled = true\nthings.generations = ['nfi']";
        let mut broker: Config = toml::from_str(text).unwrap();
        assert!(adopt(&Config::default(), &without_secrets(&broker)).is_ok_and(|it| it == broker));
        broker.trust.secret_file = Some("secret".into());
        assert!(adopt(&Config::default(), &without_secrets(&broker)).is_err());
    }
}
