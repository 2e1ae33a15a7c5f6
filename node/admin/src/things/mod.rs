//! Things in the Admin service: what an operator does for a thing's account or for an owner (`docs/things/managing-things.md`).
//!
//! Each act is an errand (`errands.rs`).

mod adding;
mod batches;
mod import;
mod labels;
mod owning;
mod registry;
mod rollout_jobs;
pub mod rollouts;
mod rules;
mod values;

use std::collections::BTreeMap;

use heronry_xmpp::{
    jid::BareJid,
    stanza::{Condition, IqType},
    xep::iot::{self, NodeRef, Tags, json as forms},
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tonic::{Code, Status};

pub use self::{adding::*, import::*, owning::*, registry::*, rules::*, values::*};
use super::{
    errands::{Outcome, refused, service_of},
    service::AdminService,
};

/// The thing that is meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ThingRef {
    /// The thing's account.
    #[schemars(example = &"lamp@example.org")]
    pub address: String,
    /// The id of a node behind a concentrator. Without it: the device itself.
    #[serde(default)]
    pub node: String,
    /// That node's data source.
    #[serde(default)]
    pub source: String,
    /// That node's partition.
    #[serde(default)]
    pub partition: String,
}

/// A thing, and the account for which the caller acts.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Acting {
    /// The thing's account.
    #[schemars(example = &"lamp@example.org")]
    pub address: String,
    /// The account for which the caller acts, and whose rights hold. Without it: the thing's present owner.
    #[serde(default, rename = "as")]
    pub account: String,
    /// The id of a node behind a concentrator. Without it: the device itself.
    #[serde(default)]
    pub node: String,
    /// That node's data source.
    #[serde(default)]
    pub source: String,
    /// That node's partition.
    #[serde(default)]
    pub partition: String,
}

/// A device, or a node behind one.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ThingName {
    /// Its account.
    pub address: String,
    /// Its id behind a concentrator; null for the device itself.
    pub node: Option<String>,
    /// That node's data source.
    pub source: Option<String>,
    /// That node's partition.
    pub partition: Option<String>,
}

/// A number or a text.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[expect(missing_docs, reason = "comments on variants would change the schema")]
pub enum TagValue {
    Number(f64),
    Text(String),
}

/// Tags by their names.
pub type TagMap = BTreeMap<String, TagValue>;

/// An [`Acting`] that the caller has the right to.
struct Act {
    thing: BareJid,
    node: NodeRef,
    account: BareJid,
}

impl AdminService {
    /// Checks that the caller sees the domains of both the thing and the account.
    async fn act(&self, acting: &Acting) -> Result<Act, Status> {
        let thing = self.known_account(&acting.address).await?;
        let node = NodeRef {
            id: acting.node.clone(),
            source: acting.source.clone(),
            partition: acting.partition.clone(),
        };
        let account = match acting.account.as_str() {
            "" => self.owner_of(&thing, &node).await?,
            named => self.known_account(named).await?,
        };
        Ok(Act { thing, node, account })
    }

    /// As [`Self::act`], for an operator's act that the audit log gets.
    async fn audited_act(&self, acting: &Acting, act: &'static str, details: &str) -> Result<Act, Status> {
        let checked = self.act(acting).await?;
        let Act { thing, node, account } = &checked;
        let words = [thing.as_str(), &node.id, "as", account.as_str(), details];
        let words: Vec<_> = words.into_iter().filter(|word| !word.is_empty()).collect();
        self.audit(act, &words.join(" "));
        Ok(checked)
    }

    /// A node without a record of its own belongs to the owner of its device.
    async fn owner_of(&self, thing: &BareJid, node: &NodeRef) -> Result<BareJid, Status> {
        let record = match self.thing(thing.as_str(), node.clone()).await {
            Err(error) if error.code() == Code::NotFound && !node.is_device() => {
                self.thing(thing.as_str(), NodeRef::default()).await?
            }
            record => record?,
        };
        let owner = BareJid::parse(&record.owner);
        let owner = owner.map_err(|_| Status::failed_precondition(format!("{thing} has no owner: claim it first, or act as an account to which a rule with `things` gives the right")))?;
        self.caller().require_domain(owner.domain())?;
        match self.serves(owner.domain())? {
            true => Ok(owner),
            false => Err(Status::failed_precondition(format!(
                "the owner of {thing} is {owner}, an account of another server, for which nobody acts here"
            ))),
        }
    }

    /// Asks the registry about a thing of the account.
    async fn ask_as_owner(&self, act: &Act, type_: IqType, payload: &Element) -> Result<Option<Element>, Status> {
        let Act { thing, account, .. } = act;
        let outcome = self
            .run_errand(account, &service_of(thing.domain())?, type_, payload)
            .await?;
        outcome.result.map_err(|error| match error.condition {
            Condition::ItemNotFound if error.text.is_none() => {
                Status::not_found(format!("{account} owns no such thing at {thing}"))
            }
            _ => refused(error),
        })
    }

    /// Asks the thing's twin; gives the content of the result, and that of the messages after it.
    async fn ask_twin(
        &self,
        Act { thing, account, .. }: &Act,
        type_: IqType,
        payload: &Element,
    ) -> Result<(Option<Element>, Vec<Element>), Status> {
        let twin = iot::twin::twin_of(thing).ok_or_else(|| Status::not_found(format!("{thing} has no twin")))?;
        let Outcome { result, messages } = self.run_errand(account, &twin, type_, payload).await?;
        let result = result.map_err(|error| match error.condition {
            Condition::Forbidden => Status::failed_precondition(format!(
                "no rule of the owner of {thing} allows {account} that; a rule with `things` is missing, or the owner denies it"
            )),
            _ => refused(error),
        })?;
        Ok((result, messages))
    }
}

impl ThingRef {
    /// The thing, for an account or, if that is empty, for its owner.
    pub fn acting_as(self, account: String) -> Acting {
        Acting {
            address: self.address,
            account,
            node: self.node,
            source: self.source,
            partition: self.partition,
        }
    }

    /// The thing, in its own name.
    fn for_itself(self) -> Acting {
        let account = self.address.clone();
        self.acting_as(account)
    }
}

impl Act {
    /// An owner's request with attributes that name the thing.
    fn onto(&self, request: Element) -> Element {
        self.node.onto(request.with_attr("jid", self.thing.as_str()))
    }

    /// The nodes that a read or a control request names.
    fn nodes(&self) -> Vec<NodeRef> {
        Vec::from_iter(Some(self.node.clone()).filter(|node| !node.is_device()))
    }
}

impl ThingName {
    fn new(address: &BareJid, node: NodeRef) -> Self {
        let named = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            address: address.to_string(),
            node: named(node.id),
            source: named(node.source),
            partition: named(node.partition),
        }
    }
}

impl std::fmt::Display for ThingName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)?;
        let parts = [&self.node, &self.source, &self.partition];
        parts.into_iter().flatten().try_for_each(|part| write!(f, " {part}"))
    }
}

impl std::fmt::Display for TagValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

/// The name of a tag as people write it, and whether its value is a number: `#NAME`, `V`, `LAT`, `LON` and `ALT` have one.
pub fn tag_name(written: &str) -> (&str, bool) {
    let is_number = |name: &&str| name.eq_ignore_ascii_case(written);
    let plain = || (written, ["V", "LAT", "LON", "ALT"].iter().any(is_number));
    written.strip_prefix('#').map_or_else(plain, |name| (name, true))
}

/// Tags as requests and answers have them.
pub fn tag_map(tags: &Tags) -> TagMap {
    let pairs = tags.iter().map(|(name, value)| match value {
        iot::TagValue::Number(number) => (name.to_owned(), TagValue::Number(*number)),
        iot::TagValue::Text(text) => (name.to_owned(), TagValue::Text(text.clone())),
    });
    pairs.collect()
}

fn checked_tags(tags: &TagMap) -> Result<Tags, Status> {
    forms::tags(&json!(tags)).map_err(refused)
}
