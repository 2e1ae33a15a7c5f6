//! The stored form of a policy, and the requests with which operators read and replace it.

use heronry_payload::Definitions;

use super::{Action, StandingRow};

/// A domain's policy as shards store it. Shards read only the entries, so none of them parses the text.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolicyRow {
    /// See [`Policy::version`](super::Policy::version). 0 in a policy that has not been applied.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The file, with its comments; empty if the domain has only schemas.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The entries of `[[topics]]`, from the most specific filter on.
    #[prost(message, repeated, tag = "3")]
    pub topics: Vec<TopicsRow>,
    /// The entries of `[[rule]]` without `things`, in the order of the file. From feature level 12 on.
    #[prost(message, repeated, tag = "100")]
    pub rules: Vec<RuleRow>,
    /// `denied_publish = "ignore"`: MQTT 3.1.1 clients get an acknowledgement for a publish that rules refuse.
    #[prost(bool, tag = "101")]
    pub ignores_denied_publish: bool,
    /// Other shards may have no rules, and then check no reader. So these rules refuse, but open no node. The same
    /// version without this mark follows when all shards have it.
    #[prost(bool, tag = "102")]
    pub is_provisional: bool,
    /// The entries of `[[label]]`; `None` if the file does not name the key. From feature level 17 on.
    #[prost(message, optional, tag = "200")]
    pub catalogue: Option<CatalogueRow>,
    /// The formats of topics, and the domain's schemas, which the file does not have. From feature level 22 on.
    #[prost(message, optional, tag = "300")]
    pub payloads: Option<Definitions>,
    /// The entries of `[[rule]]` with `things`. As the next, from feature level 23 on.
    #[prost(message, repeated, tag = "400")]
    pub standing: Vec<StandingRow>,
    /// The roles that they name, and those of `roles_for_owners`. They are [shared](super::SharedRoles) before it is applied.
    #[prost(string, repeated, tag = "401")]
    pub thing_roles: Vec<String>,
    /// The entries of `[[rule]]` that allow `request`, without their other actions. From feature level 29 on.
    #[prost(message, repeated, tag = "500")]
    pub requests: Vec<RuleRow>,
}

impl PolicyRow {
    /// The entries of `[[rule]]`.
    pub fn rule_count(&self) -> usize {
        let is_counted = |rule: &&RuleRow| self.rules.binary_search_by_key(&rule.line, |it| it.line).is_ok();
        self.rules.len() + self.standing.len() + self.requests.iter().filter(|rule| !is_counted(rule)).count()
    }

    /// Whether it has access rules or formats that refuse, whose refusals a dry run counts.
    pub fn may_refuse_traffic(&self) -> bool {
        !self.rules.is_empty() || self.payloads.iter().flat_map(|it| &it.topics).any(|it| it.refuses)
    }

    /// The policy of a backup in a cluster that has its own. That keeps its file if the backup has none, and its schemas of
    /// other names, unless these do not fit together with the backup's.
    #[must_use]
    pub fn restored_over(&self, own: &Self) -> Self {
        let mut both = if self.text.is_empty() && !own.text.is_empty() {
            own
        } else {
            self
        }
        .clone();
        let mut payloads = both.payloads.take().unwrap_or_default();
        let all = self.payloads.iter().chain(&own.payloads);
        payloads.schemas = all.flat_map(|it| &it.schemas).cloned().collect();
        payloads.schemas.sort_by(|one, other| one.name.cmp(&other.name));
        payloads.schemas.dedup_by(|later, first| later.name == first.name);
        if payloads.check().is_err() {
            return self.clone();
        }
        both.payloads = Some(payloads).filter(|it| !it.is_empty());
        both
    }

    /// A policy that has not been applied: a file's text, and its entries in any order.
    pub fn new(text: &str, mut topics: Vec<TopicsRow>) -> Self {
        topics.sort_by_cached_key(|entry| breadth(&entry.filter));
        Self {
            version: 0,
            text: text.to_owned(),
            topics,
            ..Self::default()
        }
    }
}

/// The order of filters that match one topic. At the first level in which two differ, a name is more specific than `+`,
/// and that more than `#`.
pub(super) fn breadth(filter: &str) -> Vec<u8> {
    let of_level = |level| match level {
        "#" => 2,
        "+" => 1,
        _ => 0,
    };
    filter.split('/').map(of_level).collect()
}

/// An entry of `[[topics]]`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicsRow {
    /// A topic filter, as clients write it.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// The number of values of history.
    #[prost(uint32, optional, tag = "2")]
    pub keep: Option<u32>,
    /// Seconds without a publish; 0 stands for `never`.
    #[prost(uint64, optional, tag = "3")]
    pub expire_after_seconds: Option<u64>,
}

/// A domain's security labels.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CatalogueRow {
    /// From the lowest on. Without any, the domain has no catalogue.
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<LabelRow>,
    /// The entries of `[[topics]]` that name one of them.
    #[prost(message, repeated, tag = "2")]
    pub topics: Vec<TopicLabelsRow>,
}

/// An entry of `[[label]]`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LabelRow {
    /// Its [name](super::is_label_name).
    #[prost(string, tag = "1")]
    pub name: String,
    /// The text that clients show instead of the name.
    #[prost(string, optional, tag = "2")]
    pub marking: Option<String>,
    /// The colour of that text, as in HTML.
    #[prost(string, optional, tag = "3")]
    pub color: Option<String>,
    /// The colour behind it.
    #[prost(string, optional, tag = "4")]
    pub background: Option<String>,
    /// The same label by RFC 2634, in base64.
    #[prost(string, optional, tag = "5")]
    pub ess: Option<String>,
}

/// What an entry of `[[topics]]` says about labels.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicLabelsRow {
    /// A topic filter, as clients write it.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// The label of what is published without one.
    #[prost(string, optional, tag = "2")]
    pub default_label: Option<String>,
    /// The highest label that may be published.
    #[prost(string, optional, tag = "3")]
    pub clearance: Option<String>,
}

/// An entry of `[[rule]]`. Filters and recipients are [templates](super::parts).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RuleRow {
    /// The line of the file in which it begins, which is its name.
    #[prost(uint32, tag = "1")]
    pub line: u32,
    /// Whether its actions are those of `deny`, not of `allow`.
    #[prost(bool, tag = "2")]
    pub denies: bool,
    /// Without repeats.
    #[prost(enumeration = "Action", repeated, tag = "3")]
    pub actions: Vec<i32>,
    /// The subjects for which it holds.
    #[prost(message, repeated, tag = "4")]
    pub who: Vec<PartyRow>,
    /// Those of them for which it does not.
    #[prost(message, repeated, tag = "5")]
    pub except_who: Vec<PartyRow>,
    /// The filters of all actions but `message` and `request`.
    #[prost(string, repeated, tag = "6")]
    pub topics: Vec<String>,
    /// Filters of the topics for which it does not hold.
    #[prost(string, repeated, tag = "7")]
    pub except_topics: Vec<String>,
    /// The recipients of `message` and `request`.
    #[prost(message, repeated, tag = "8")]
    pub to: Vec<PartyRow>,
}

/// An entry of `who`, `except_who` or `to`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartyRow {
    /// Its form.
    #[prost(enumeration = "PartyKind", tag = "1")]
    pub kind: i32,
    /// The account, role, domain or relation; addresses are prepared.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// The forms of an entry of `who`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum PartyKind {
    /// A bare JID, or the localpart of an account of the policy's domain.
    Account = 0,
    /// `*`: the accounts of the policy's domain.
    Everybody = 1,
    /// `anonymous`: the anonymous clients of the policy's domain.
    Anonymous = 2,
    /// `role:NAME`: the accounts of the policy's domain that have the role.
    Role = 3,
    /// `*@DOMAIN`: a domain and its accounts.
    Domain = 4,
    /// `thing:NAME`: those that have this [relation](super::Relation) to a thing. From feature level 16 on.
    Thing = 5,
}

impl PartyRow {
    /// An entry of this form.
    pub fn new(kind: PartyKind, name: &str) -> Self {
        Self {
            kind: kind.into(),
            name: name.to_owned(),
        }
    }
}

/// An operator's request about a domain's policy in one shard.
///
/// A policy goes to [`FIRST_SHARD`](super::FIRST_SHARD) without a version and gets one there. It goes to the other
/// shards with that version, and they take it unless they have a later one. So requests may be repeated, and all shards
/// end with the same one of several concurrent policies.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolicyRequest {
    /// A served domain, prepared.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The policy to apply; `None` changes nothing.
    #[prost(message, optional, tag = "2")]
    pub policy: Option<PolicyRow>,
    /// Whether the answer is to have the text of the policy that the shard had before.
    #[prost(bool, tag = "3")]
    pub wants_text: bool,
    /// Whether the answer is to have the formats and schemas that the shard had before.
    #[prost(bool, tag = "4")]
    pub wants_payloads: bool,
    /// The version from which a policy without one has taken its text or its schemas. If the shard has another by now,
    /// nothing changes, and the answer is `Unknown`.
    #[prost(uint64, optional, tag = "5")]
    pub follows: Option<u64>,
}
