//! `[things]`: the things service.

use heronry_broker::things::Settings;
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
    /// The registries of other brokers that exchange distributed searches with this one, such as `things.example.net`.
    pub peers: Vec<String>,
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
            peers: Vec::new(),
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
        let (peer, error) = self
            .peers
            .iter()
            .find_map(|peer| Some((peer, BareJid::parse(peer).err()?)))?;
        Some((
            "things.peers",
            format!("names `{peer}`, which is not the address of a registry: {error}"),
        ))
    }

    /// The settings of shards.
    pub(crate) fn settings(&self) -> Settings {
        Settings {
            enabled: self.enabled,
            generations: self
                .generations
                .iter()
                .filter_map(|name| Generation::named(name))
                .collect(),
            peers: self.peers.iter().filter_map(|peer| BareJid::parse(peer).ok()).collect(),
        }
    }
}
