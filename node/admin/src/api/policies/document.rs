//! A policy as JSON: the same keys as in its file, which it is turned into and checked as.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::api::{Object, Problem};

/// A policy with the keys of its TOML file.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PolicyDocument {
    /// What an MQTT 3.1.1 client gets for a denied publish: `disconnect` or `ignore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    denied_publish: Option<String>,
    /// The roles that owners of things can name in their rules, besides those of rules with `things`.
    #[serde(skip_serializing_if = "Option::is_none")]
    roles_for_owners: Option<Words>,
    /// The security labels, from the lowest on. An empty list removes those that the domain has.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<Vec<Object<SecurityLabel>>>,
    /// The access rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rule: Vec<Object<AccessRule>>,
    /// What topics keep.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    topics: Vec<Object<TopicSettings>>,
}

/// An access rule. It has either `allow` or `deny`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AccessRule {
    /// Its subjects: accounts, `role:NAME`, `*` and the like.
    who: Words,
    /// Actions: `publish`, `subscribe`, `retain`, `message`; with `things`: `read`, `control`.
    #[serde(skip_serializing_if = "Option::is_none")]
    allow: Option<Words>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deny: Option<Words>,
    /// Topic filters, which may have placeholders such as `${account}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    topics: Option<Words>,
    /// The recipients of `message`.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<Words>,
    #[serde(skip_serializing_if = "Option::is_none")]
    except_who: Option<Words>,
    #[serde(skip_serializing_if = "Option::is_none")]
    except_topics: Option<Words>,
    /// `*`, or the conditions that a thing has to meet.
    #[serde(skip_serializing_if = "Option::is_none")]
    things: Option<Words>,
    /// Whether a rule with `things` holds against the rules of owners.
    #[serde(skip_serializing_if = "Option::is_none")]
    despite_owner: Option<bool>,
}

/// The settings of the topics that a filter matches.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TopicSettings {
    filter: String,
    /// How many messages each keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    keep: Option<u32>,
    /// A duration such as `30d`, or `never`.
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_after: Option<String>,
    /// The security label of what is published without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    default_label: Option<String>,
    /// The highest security label that may be published.
    #[serde(skip_serializing_if = "Option::is_none")]
    clearance: Option<String>,
    /// How payloads are read: `json`, `cbor`, `senml`, `protobuf`, `sparkplug`, `text`, or `bytes` for not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<String>,
    /// The name of the schema that they have to fit.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<String>,
    /// What happens to an invalid one: `count` or `refuse`.
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid: Option<String>,
}

/// A security label.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SecurityLabel {
    name: String,
    /// The text that XMPP clients show instead of the name.
    #[serde(skip_serializing_if = "Option::is_none")]
    marking: Option<String>,
    /// The colour of that text, such as `red` or `#ff0000`.
    #[serde(skip_serializing_if = "Option::is_none")]
    color: Option<String>,
    /// The colour behind it.
    #[serde(skip_serializing_if = "Option::is_none")]
    background: Option<String>,
    /// The same label by RFC 2634, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    ess: Option<String>,
}

/// A list of texts, or a single one.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a list of texts is expected")]
#[schemars(inline)]
enum Words {
    Many(Vec<String>),
    One(String),
}

impl PolicyDocument {
    /// The policy of a text that has been applied.
    pub(super) fn of(text: &str) -> Result<Self, Problem> {
        toml::from_str(text).map_err(|error| Problem::failed(format!("the policy cannot be read: {error}")))
    }

    /// The file. An empty policy is refused, because a failed command before a pipe leaves one.
    pub(super) fn to_text(&self) -> Result<String, Problem> {
        let text = toml::to_string(self).map_err(|error| Problem::invalid(error.to_string()))?;
        match text.trim() {
            "" => Err(Problem::invalid("the policy is empty: DELETE removes all settings")),
            _ => Ok(text),
        }
    }
}

/// A sentence about `line N` of the file that was made of a document, about the entry instead, such as `rule[2]`.
pub(super) fn about_entry(sentence: &str, text: &str) -> String {
    let parts = sentence.strip_prefix("line ").and_then(|rest| rest.split_once(": "));
    let Some((line, problem)) = parts.and_then(|(line, problem)| Some((line.parse().ok()?, problem))) else {
        return sentence.to_owned();
    };
    let lines = text.lines().take(line);
    let keys: Vec<_> = lines
        .filter_map(|line| line.strip_prefix("[[")?.strip_suffix("]]"))
        .collect();
    match keys.last() {
        Some(last) => format!(
            "{last}[{}]: {problem}",
            keys.iter().filter(|key| *key == last).count() - 1
        ),
        None => problem.to_owned(),
    }
}
