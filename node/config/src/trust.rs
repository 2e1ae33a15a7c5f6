//! `[trust]`: the trust provider.

use std::{path::PathBuf, time::Duration};

use heronry_broker::{trust::Settings, upload::SigningKey};
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units;
use crate::text_file;

/// Bytes of the secret.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 16..=4096;

/// `[trust]`: identities and contracts. The same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Trust {
    /// Whether each domain has a provider: `trust.example.org` is that of `example.org`. While it is off, no contract gives a right.
    pub enabled: bool,
    /// The domains of other brokers whose accounts may be parties, and whose tokens an owner may allow. They need `federation.enabled`.
    pub partners: Vec<String>,
    /// Whose applications are approved without an operator: `role:NAME`, or the name or bare JID of an account, which may end in `*`. The
    /// properties of those identities are then attested unseen.
    pub approve: Vec<String>,
    /// How long the attestation of an identity lasts, unless an operator names its end.
    #[serde(with = "units::Time")]
    pub identity_lifetime: Duration,
    /// How long identities, contracts and their counts are kept after their end.
    #[serde(with = "units::Time")]
    pub keep: Duration,
    /// File with a secret of 16 bytes or more, which encrypts the providers' signing keys. It is read at the start. When not set: a secret
    /// of the cluster, which no backup has, so a provider that is restored into another cluster goes on with a new key.
    #[schemars(with = "Option<units::Path>")]
    pub secret_file: Option<PathBuf>,
}

impl Default for Trust {
    fn default() -> Self {
        let Settings {
            enabled,
            identity_lifetime,
            keep,
            ..
        } = Settings::default();
        Self {
            enabled,
            partners: Vec::new(),
            approve: Vec::new(),
            identity_lifetime,
            keep,
            secret_file: None,
        }
    }
}

impl Trust {
    /// The key whose value makes no sense, and why.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        if let Some(partner) = self.partners.iter().find(|partner| domain(partner).is_none()) {
            return Some((
                "trust.partners",
                format!("names `{partner}`, which is no domain such as `example.net`"),
            ));
        }
        let is_wrong = |rule: &&String| match rule.strip_prefix("role:") {
            Some(role) => role.is_empty() || role.contains('*'),
            None => rule.is_empty() || rule.contains(':') || rule.strip_suffix('*').unwrap_or(rule).contains('*'),
        };
        if let Some(rule) = self.approve.iter().find(is_wrong) {
            return Some((
                "trust.approve",
                format!("has `{rule}`, which is not like `ann`, `meter-*`, `*` or `role:staff`"),
            ));
        }
        (self.identity_lifetime.as_secs() == 0).then(|| ("trust.identity_lifetime", "is less than a second".to_owned()))
    }

    /// The settings of shards. `of_cluster` follows from the cluster's secret.
    ///
    /// # Errors
    /// A sentence, when the secret cannot be read or is too short.
    pub fn settings(&self, of_cluster: &SigningKey) -> Result<Settings, String> {
        let mut secret = of_cluster.clone();
        if let Some(path) = self.secret_file.as_ref().filter(|_| self.enabled) {
            let file = format!("trust.secret_file {}", path.display());
            let text = text_file::read(path, *SECRET_BYTES.end() as u64)
                .map_err(|error| format!("{file} cannot be read: {error}"))?;
            if !SECRET_BYTES.contains(&text.trim().len()) {
                return Err(format!("{file} has fewer than {} bytes", SECRET_BYTES.start()));
            }
            secret = SigningKey::default();
            secret.derive_from(text.trim().as_bytes());
        }
        // Addresses are compared in lower case, and roles as they are.
        let rule = |rule: &String| {
            if rule.starts_with("role:") {
                rule.clone()
            } else {
                rule.to_lowercase()
            }
        };
        Ok(Settings {
            enabled: self.enabled,
            partners: self.partners.iter().filter_map(|partner| domain(partner)).collect(),
            approve: self.approve.iter().map(rule).map(Box::from).collect(),
            identity_lifetime: self.identity_lifetime,
            keep: self.keep,
            secret,
        })
    }
}

/// A domain as addresses have it.
fn domain(name: &str) -> Option<Box<str>> {
    let address = BareJid::parse(name).ok().filter(|address| address.local().is_none())?;
    Some(address.domain().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_could_approve_nobody_is_refused() {
        let is_refused = |rule: &str| {
            let approve = vec![rule.to_owned()];
            Trust {
                approve,
                ..Trust::default()
            }
            .problem()
            .is_some()
        };
        assert_eq!(
            ["*", "ann", "meter-*", "ann@example.org", "role:staff"].map(is_refused),
            [false; 5]
        );
        assert_eq!(
            ["", "role:", "role:*", "rol:staff", "*-meter", "a**"].map(is_refused),
            [true; 6]
        );
    }
}
