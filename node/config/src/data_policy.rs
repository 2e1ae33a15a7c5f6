//! `[data_policy]`: what users are told about their data.

use std::time::Duration;

use heronry_xmpp::xep::data_policy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Config, Mechanism, archive::retention, units};

/// What the stated retention is about, and what it is not.
const RETENTION_NOTE: &str = "The retention is that of message archives. Undelivered messages, rosters and published items \
                              are kept until they are delivered or removed.";

/// The values of `access_policy` (XEP-0504 §3.9).
const PARTIES: [&str; 7] = [
    "admins",
    "moderators",
    "organization_member",
    "government",
    "advertisers",
    "partners",
    "none",
];

/// `[data_policy]`: what the server states about its users' data to everybody who asks what it is (XEP-0504). These keys change only the statement.
/// Retention, authentication and erasure are stated as `[archive]` and `[auth]` have them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DataPolicy {
    /// Whether the policy is stated.
    pub enabled: bool,
    /// The URI of the terms of service.
    pub terms: Option<String>,
    /// Who can read users' data: `admins`, `moderators`, `organization_member`, `government`, `advertisers`, `partners`, or only `none`.
    pub access: Vec<String>,
    /// Whether the volumes under `storage.data` are encrypted.
    pub encryption_at_rest: bool,
    /// The longest time between two backups; `0s`: none are made.
    #[schemars(with = "Option<units::Time>")]
    pub backup_interval: Option<String>,
    /// How long backups are kept.
    #[schemars(with = "Option<units::Retention>")]
    pub backup_retention: Option<String>,
    /// Further lines of text for people.
    pub extra_info: Vec<String>,
}

impl Config {
    /// The data policy that is stated, if any.
    ///
    /// # Errors
    /// A key of `[data_policy]`, and what is wrong with it.
    pub(crate) fn stated_data_policy(&self) -> Result<Option<data_policy::DataPolicy>, (&'static str, String)> {
        let keys = &self.data_policy;
        let is_wrong =
            |party: &&String| !PARTIES.contains(&party.as_str()) || (*party == "none" && keys.access.len() > 1);
        if let Some(party) = keys.access.iter().find(is_wrong) {
            return Err((
                "data_policy.access",
                format!(
                    "has `{party}`: expected some of {}, or only none",
                    PARTIES[..6].join(", ")
                ),
            ));
        }
        let duration = |key, text: &Option<String>, parse: fn(&str) -> Result<Duration, humantime::DurationError>| {
            text.as_deref()
                .map(parse)
                .transpose()
                .map_err(|error| (key, format!("is not a duration such as `24h`: {error}")))
        };
        let archives = self.archive.policies(&self.domains).unwrap_or_default();
        let policies = self
            .domains
            .iter()
            .map(|domain| archives.domains.get(domain.as_str()).unwrap_or(&archives.default));
        let policy = data_policy::DataPolicy {
            sees_passwords: self.auth.mechanisms.contains(&Mechanism::Plain) || self.auth.registration,
            retention: policies
                .flat_map(|policy| [policy.chat, policy.groupchat, policy.headline, policy.data])
                .max()
                .unwrap_or_default(),
            encryption_at_rest: keys.encryption_at_rest,
            terms: keys.terms.clone(),
            access: keys.access.clone(),
            full_erasure: self.auth.registration,
            backup_interval: duration(
                "data_policy.backup_interval",
                &keys.backup_interval,
                humantime::parse_duration,
            )?,
            backup_retention: duration("data_policy.backup_retention", &keys.backup_retention, retention::parse)?,
            extra_info: [&[RETENTION_NOTE.to_owned()], &keys.extra_info[..]].concat(),
        };
        Ok(keys.enabled.then_some(policy))
    }
}

impl Default for DataPolicy {
    fn default() -> Self {
        Self {
            enabled: true,
            terms: None,
            access: vec!["admins".to_owned()],
            encryption_at_rest: false,
            backup_interval: None,
            backup_retention: None,
            extra_info: Vec::new(),
        }
    }
}
