//! `[registration]`: invitations and signed registration.

use std::time::Duration;

use heronry_broker::account::registration::keys;
pub use heronry_broker::account::registration::keys::Inviters;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units;

/// `[registration]`: accounts that clients make with an invitation or a manufacturer's key; `auth.registration` may stay off. The same on all
/// nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Registration {
    /// Whether a device may make its account with a form that is signed with a key of `heronry key` (XEP-0348).
    pub signed: bool,
    /// Which accounts may invite (XEP-0401, XEP-0445): `nobody`, `admins` or `everybody`. With `nobody`, no invitation is accepted.
    pub invitations: Inviters,
    /// How long the invitation of an account is valid.
    #[serde(with = "units::Time")]
    pub invitation_lifetime: Duration,
    /// A web page that explains an invitation to people without a client, such as `https://example.org/invite/`. The invitation follows a `#`.
    pub landing_url: Option<String>,
}

impl Default for Registration {
    fn default() -> Self {
        Self {
            signed: false,
            invitations: Inviters::Nobody,
            invitation_lifetime: Duration::from_secs(7 * 24 * 3600),
            landing_url: None,
        }
    }
}

impl Registration {
    /// As shards know it.
    pub fn settings(&self) -> keys::Settings {
        keys::Settings {
            signed: self.signed,
            inviters: self.invitations,
            invitation_lifetime: self.invitation_lifetime,
            landing_url: self.landing_url.clone(),
        }
    }

    /// A key whose value cannot be used, and why.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        if self.invitation_lifetime.is_zero() {
            return Some(("registration.invitation_lifetime", "must be more than 0".to_owned()));
        }
        let url = self
            .landing_url
            .as_ref()
            .filter(|url| !url.starts_with("https://") || url.contains('#'))?;
        Some((
            "registration.landing_url",
            format!("is `{url}`, which is no `https://` URL without a `#`"),
        ))
    }
}
