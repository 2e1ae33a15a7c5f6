//! `[push]`: push notifications.

use heronry_broker::account::push::Settings;
use heronry_xmpp::{jid::BareJid, xep::push::Detail};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units;

/// `[push]`: notifications for the app servers of phones and devices that sleep (XEP-0357).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Push {
    /// Whether clients can enable notifications, and whether any are sent.
    pub enabled: bool,
    /// The domains of the push services that clients may use; an empty list allows all.
    #[schemars(with = "Vec<units::Domain>")]
    pub services: Vec<String>,
    /// What a notification tells the app server unless the client chooses: `none`, the `count` of messages, also the `sender` of the last one, also its `body`.
    pub summary: Summary,
    /// The most that a notification tells, whatever the client has chosen.
    pub summary_max: Summary,
    /// Text that stands for the body in summaries that do not tell it, such as `New message`. Some app servers alert only when there is a body.
    pub placeholder: Option<String>,
}

/// What a notification tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum Summary {
    /// That something waits.
    None,
    /// How many messages.
    Count,
    /// Also the sender of the last one.
    Sender,
    /// Also its body.
    Body,
}

impl Push {
    /// The settings of shards.
    ///
    /// # Errors
    /// What is wrong with an entry of `services`.
    pub fn settings(&self) -> Result<Settings, String> {
        let prepared = |name: &String| match BareJid::new(None, name) {
            Ok(domain) => Ok(domain.domain().to_owned()),
            Err(error) => Err(format!("names `{name}`, which is not a domain: {error}")),
        };
        Ok(Settings {
            enabled: self.enabled,
            services: self.services.iter().map(prepared).collect::<Result<_, _>>()?,
            summary: self.summary.into(),
            summary_max: self.summary_max.into(),
            placeholder: self.placeholder.clone(),
        })
    }
}

impl From<Summary> for Detail {
    fn from(summary: Summary) -> Self {
        match summary {
            Summary::None => Self::None,
            Summary::Count => Self::Count,
            Summary::Sender => Self::Sender,
            Summary::Body => Self::Body,
        }
    }
}

impl Default for Push {
    fn default() -> Self {
        Self {
            enabled: true,
            services: Vec::new(),
            summary: Summary::Count,
            summary_max: Summary::Body,
            placeholder: None,
        }
    }
}
