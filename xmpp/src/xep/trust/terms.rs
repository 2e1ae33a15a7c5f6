//! Terms of a contract, the proposals that they are made from, and templates.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Invalid, Time, jose};

/// What the parties agree on. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Terms {
    /// The contract's id: 32 hexadecimal digits, `@` and the domain of what it grants.
    pub id: String,
    /// The template that it was made from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// A line for lists.
    pub title: String,
    /// The agreement for people.
    pub text: String,
    /// The bare JID for each role.
    pub parties: BTreeMap<String, String>,
    /// The values that the template was given, or any that the parties want to have signed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Value>,
    /// The rights that it gives.
    pub grants: Vec<Grant>,
    /// When the rights begin, if all have signed by then.
    pub from: Time,
    /// When they end.
    pub until: Time,
    /// The number of uses after which they end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u64>,
    /// How often they may be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// What statements charge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<Price>,
}

impl Terms {
    /// SHA-256 of the canonical text, in base64url: what a party's signature names.
    ///
    /// # Errors
    /// They are not [canonical](jose::canonical).
    pub fn digest(&self) -> Result<String, Invalid> {
        jose::canonical(self).map(jose::digest)
    }

    /// Whether each use matters, because uses are limited or have a price.
    pub fn is_metered(&self) -> bool {
        self.uses.is_some() || self.rate.is_some() || self.price.as_ref().is_some_and(|price| price.per_use.is_some())
    }

    /// The roles of an account.
    pub fn roles_of<'t>(&'t self, account: &'t str) -> impl Iterator<Item = &'t str> {
        let own = self.parties.iter().filter(move |(_, party)| *party == account);
        own.map(|(role, _)| role.as_str())
    }
}

/// A right that one party gives to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "ContractGrant"))]
pub struct Grant {
    /// The role that gives it.
    pub by: String,
    /// The role that gets it.
    pub to: String,
    /// What may be done.
    pub action: GrantedAction,
    /// For `read` and `control`: the things, by name or bare JID.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub things: Vec<String>,
    /// For `read` and `control`: one node of each thing, instead of the whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<GrantedNode>,
    /// For `read`: the names of the fields; absent for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<Vec<String>>,
    /// For `control`: the names of the parameters; absent for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Vec<String>>,
    /// For `subscribe`: topic filters, as MQTT writes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// For `subscribe`: the names of streams. A reader gets the records of those topics that it may read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<String>,
}

/// What a grant allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum GrantedAction {
    /// Reading fields of things.
    Read,
    /// Setting parameters of things.
    Control,
    /// Reading topics and streams.
    Subscribe,
}

/// A node behind a concentrator (XEP-0326).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GrantedNode {
    /// The node's id.
    pub id: String,
    /// Its data source, if it has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// Its partition, if it has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition: String,
}

/// A limit on uses in each period. Periods are counted from the beginning of the contract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "ContractRate"))]
pub struct Rate {
    /// Uses in one period.
    pub uses: u64,
    /// The length of a period.
    pub seconds: u64,
}

/// What a contract costs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Price {
    /// Three capital letters (ISO 4217).
    pub currency: String,
    /// The amount for each use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_use: Option<Decimal>,
    /// An amount that is charged once, for the day on which the rights begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub once: Option<Decimal>,
}

/// An amount in millionths, written as a string such as `"0.002"`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(with = "String", inline))]
#[serde(into = "String", try_from = "String")]
pub struct Decimal(pub u128);

impl fmt::Display for Decimal {
    /// With two decimals at least.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fraction = format!("{:06}", self.0 % 1_000_000);
        write!(f, "{}.{:0<2}", self.0 / 1_000_000, fraction.trim_end_matches('0'))
    }
}

impl From<Decimal> for String {
    fn from(amount: Decimal) -> Self {
        amount.to_string()
    }
}

impl TryFrom<String> for Decimal {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        let (whole, fraction) = text.split_once('.').unwrap_or((&text, "0"));
        let digits = format!("{whole}{fraction:0<6}");
        let is_plain =
            !whole.is_empty() && (1..=6).contains(&fraction.len()) && digits.bytes().all(|it| it.is_ascii_digit());
        let wrong = || {
            Invalid::new(format!(
                "{text:?} is no amount such as \"0.002\", with up to six decimals"
            ))
        };
        digits.parse().ok().filter(|_| is_plain).map(Self).ok_or_else(wrong)
    }
}

/// What [`Terms`] are made from. With a template it has only what that leaves open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Proposal {
    /// The name of a template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// A line for lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The agreement for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The account for each role, by name or bare JID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parties: BTreeMap<String, String>,
    /// The values for the template's placeholders, or any that the parties want to have signed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Value>,
    /// The rights that it gives.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// When the rights begin; absent for now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Time>,
    /// When they end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// Instead of `until`: for how many days they last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub days: Option<u32>,
    /// The number of uses after which they end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u64>,
    /// How often they may be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// What statements charge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<Price>,
}

/// A part of a proposal that an operator has prepared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "ContractTemplate"))]
pub struct Template {
    /// Up to 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// Its parameters with their defaults; `null` for one that a proposal has to give.
    #[serde(default)]
    pub parameters: BTreeMap<String, Value>,
    /// Members of a proposal. A string that is `${NAME}` becomes the value of that parameter, of any type; within a longer
    /// string it becomes its text.
    pub terms: Map<String, Value>,
}
