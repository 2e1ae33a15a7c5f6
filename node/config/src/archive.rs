//! `[archive]`: what message archives keep, and for how long.

use std::time::Duration;

use heronry_broker::archive::{Accounts, Policies, Policy};
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{
    Deserialize, Serialize,
    de::value::{Error, StrDeserializer},
};

use super::units;

/// `[archive]`: the message archives of accounts and rooms (XEP-0313). A retention is a duration, `forever`, or `0s` for none. A shorter one also deletes
/// what is archived already.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Archive {
    /// Which accounts have an archive. `on-use`: it begins when a client of the account first sends it a request, as chat clients do at login, so the
    /// messages of devices write nothing. `always`: all accounts. `never`: none.
    pub accounts: Accounts,
    /// Retention of conversations: messages of type `chat` or `normal` with a body, their receipts, markers and reactions, and messages with the hint `<store/>`.
    #[serde(with = "retention")]
    #[schemars(with = "units::Retention")]
    pub chat: Duration,
    /// Retention of conversations in rooms.
    #[serde(with = "retention")]
    #[schemars(with = "units::Retention")]
    pub groupchat: Duration,
    /// Retention of messages of type `headline` with a body.
    #[serde(with = "retention")]
    #[schemars(with = "units::Retention")]
    pub headline: Duration,
    /// Retention of messages without a body, such as sensor data, of accounts and rooms.
    #[serde(with = "retention")]
    #[schemars(with = "units::Retention")]
    pub data: Duration,
    /// Other values of the keys above for a domain and its rooms, one entry for each: `plant.example.org accounts=always data=7d`.
    pub domains: Vec<String>,
}

impl Archive {
    /// The policies of the `served` domains.
    ///
    /// # Errors
    /// What is wrong with an entry of `domains`.
    pub fn policies(&self, served: &[String]) -> Result<Policies, String> {
        let Self {
            accounts,
            chat,
            groupchat,
            headline,
            data,
            ..
        } = *self;
        let default = Policy {
            accounts,
            chat,
            groupchat,
            headline,
            data,
        };
        let mut policies = Policies {
            default,
            ..Policies::default()
        };
        for entry in &self.domains {
            let mut words = entry.split_whitespace();
            let name = words.next().unwrap_or_default();
            let domain = BareJid::new(None, name)
                .ok()
                .filter(|domain| served.iter().any(|served| served == domain.domain()));
            let domain = domain.ok_or_else(|| format!("names `{name}`, which is not in `domains`"))?;
            let policy = policies.domains.entry(domain.domain().into()).or_insert(default);
            for setting in words {
                set(policy, setting).map_err(|expected| format!("has `{setting}` for {name}: expected {expected}"))?;
            }
        }
        Ok(policies)
    }
}

/// Applies `key=value`. The error says what is expected instead.
fn set(policy: &mut Policy, setting: &str) -> Result<(), &'static str> {
    let retention = |value| retention::parse(value).map_err(|_| units::A_RETENTION);
    match setting.split_once('=') {
        Some(("accounts", value)) => {
            let accounts = Accounts::deserialize(StrDeserializer::<Error>::new(value));
            policy.accounts = accounts.map_err(|_| "`on-use`, `always` or `never`")?;
        }
        Some(("chat", value)) => policy.chat = retention(value)?,
        Some(("groupchat", value)) => policy.groupchat = retention(value)?,
        Some(("headline", value)) => policy.headline = retention(value)?,
        Some(("data", value)) => policy.data = retention(value)?,
        _ => return Err("`accounts=`, `chat=`, `groupchat=`, `headline=` or `data=` and a value"),
    }
    Ok(())
}

impl Default for Archive {
    fn default() -> Self {
        let Policy {
            chat,
            groupchat,
            headline,
            data,
            ..
        } = Policy::default();
        Self {
            accounts: Accounts::OnUse,
            chat,
            groupchat,
            headline,
            data,
            domains: Vec::new(),
        }
    }
}

/// Retentions: `"30d"`, `"forever"`.
pub(super) mod retention {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn parse(text: &str) -> Result<Duration, humantime::DurationError> {
        match text {
            "forever" => Ok(Duration::MAX),
            text => humantime::parse_duration(text),
        }
    }

    pub(super) fn serialize<S: Serializer>(retention: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        let days = retention.as_secs() / (24 * 3600);
        match *retention {
            Duration::MAX => serializer.serialize_str("forever"),
            whole if days > 0 && whole == Duration::from_hours(days * 24) => {
                serializer.serialize_str(&format!("{days}d"))
            }
            _ => super::units::duration::serialize(retention, serializer),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
