//! `[things]`: the things service.

use std::path::Path;

use heronry_broker::{
    mqtt::is_topic,
    things::{Profile, Settings},
};
use heronry_xmpp::{jid::BareJid, xep::iot::Generation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[things]`: registry, provisioning, bridge and twins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Things {
    /// Whether each domain has the service: `things.example.org` is that of `example.org`.
    pub enabled: bool,
    /// The generations of namespaces that it answers in: `xep`, `ieee`, `nf`, `nfi`. The documents of the last three have a licence that limits
    /// commercial use; check it before you add them.
    pub generations: Vec<String>,
    /// The profiles by which MQTT devices that cannot be changed are things: `tasmota`, `home-assistant`, `sparkplug`, and files that end in
    /// `.toml`. The same on all cores.
    pub profiles: Vec<String>,
    /// The registries of other brokers that exchange distributed searches with this one, such as `things.example.net`.
    pub peers: Vec<String>,
    /// The levels before a thing's name in the MQTT topics of its shadows. With an empty text there are no shadows, and all those topics are ordinary.
    pub shadow_prefix: String,
}

impl Default for Things {
    fn default() -> Self {
        let settings = Settings::default();
        let generations = settings
            .generations
            .iter()
            .map(|generation| generation.name().to_owned());
        Self {
            enabled: settings.enabled,
            generations: generations.collect(),
            profiles: Vec::new(),
            peers: Vec::new(),
            shadow_prefix: settings.shadow_prefix.into(),
        }
    }
}

impl Things {
    /// The key whose value makes no sense, and why.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        if self.enabled && self.generations.is_empty() {
            return Some((
                "things.generations",
                "is empty; set `things.enabled = false` to have no service".to_owned(),
            ));
        }
        if let Some(name) = self.generations.iter().find(|name| Generation::named(name).is_none()) {
            return Some((
                "things.generations",
                format!("names `{name}`, which is none of `xep`, `ieee`, `nf` and `nfi`"),
            ));
        }
        let prefix = &self.shadow_prefix;
        if !prefix.is_empty() && (!is_topic(prefix) || prefix.ends_with('/')) {
            return Some((
                "things.shadow_prefix",
                format!("is `{prefix}`, which is not the first levels of a topic, such as `$aws/things`"),
            ));
        }
        let (peer, error) = self
            .peers
            .iter()
            .find_map(|peer| Some((peer, BareJid::parse(peer).err()?)))?;
        Some((
            "things.peers",
            format!("names `{peer}`, which is not the address of a registry: {error}"),
        ))
    }

    /// Whether none of its profiles has this name. Files are read only if none is called so.
    pub fn lacks_profile(&self, name: &str) -> bool {
        let is_called_so = |entry: &String| Path::new(entry).file_stem().is_some_and(|stem| stem == name);
        let has_none = |profiles: Vec<Profile>| profiles.iter().all(|profile| profile.name() != name);
        !self.profiles.iter().any(is_called_so) && self.read_profiles().is_ok_and(has_none)
    }

    /// Reads the profiles. The error is a clause about the key.
    pub(super) fn read_profiles(&self) -> Result<Vec<Profile>, String> {
        let mut profiles: Vec<Profile> = Vec::new();
        for entry in &self.profiles {
            let profile = match entry.ends_with(".toml") {
                true => std::fs::read_to_string(entry)
                    .map_err(|error| error.to_string())
                    .and_then(|text| Profile::parse(&text)),
                false => Profile::shipped(entry),
            };
            let profile = profile.map_err(|problem| format!("names `{entry}`, which cannot be used: {problem}"))?;
            if profiles.iter().any(|other| other.name() == profile.name()) {
                return Err(format!("has two profiles with the name `{}`", profile.name()));
            }
            profiles.push(profile);
        }
        Ok(profiles)
    }

    /// The settings of shards.
    ///
    /// # Errors
    /// A sentence, when the file of a profile cannot be used.
    pub fn settings(&self) -> Result<Settings, String> {
        let profiles = self
            .read_profiles()
            .map_err(|problem| format!("things.profiles {problem}"))?;
        Ok(Settings {
            profiles: if self.enabled { profiles } else { Vec::new() },
            enabled: self.enabled,
            shadow_prefix: self.shadow_prefix.as_str().into(),
            generations: self
                .generations
                .iter()
                .filter_map(|name| Generation::named(name))
                .collect(),
            peers: self.peers.iter().filter_map(|peer| BareJid::parse(peer).ok()).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{Loaded, Sources};

    #[test]
    fn only_a_broker_needs_the_files_of_profiles() {
        let sources = Sources {
            set: vec!["things.profiles=elsewhere/pump.toml".to_owned()],
            ..Sources::default()
        };
        let error = Loaded::load(&sources).unwrap().check_runnable().unwrap_err();
        assert!(error.to_string().contains("names `elsewhere/pump.toml`"), "{error}");
    }
}
