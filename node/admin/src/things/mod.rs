//! Things in the Admin service: what an operator does for a thing's account or for an owner (`docs/managing-things.md`).
//!
//! Each act is an [errand](super::errands). Commands and the API share requests and answers, so a command travels as a
//! [`Call`] in JSON, and each route calls the function that its call does.

mod adding;
mod import;
mod owning;
pub mod rollouts;
mod rules;
mod values;

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_proto::browse::{ThingFile, ThingJson};
use heronry_xmpp::{
    jid::BareJid,
    stanza::{Condition, IqType},
    xep::iot::{self, NodeRef, Tags, json as forms},
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use tonic::{Code, Status};

pub use self::{
    adding::{AddedThing, NewThing},
    import::{FILE_BYTES_MAX, ThingImport, ThingImportProgress},
    owning::{Change, Claim, FoundThing, Listed, Listing},
    rules::{NewThingRule, Question, ThingAction, ThingRules},
    values::{Desire, FieldNames, Readings, Setting, SettingOutcome, TwinState},
};
use super::{
    Role,
    errands::{Outcome, refused, service_of},
    service::{AdminService, Replies},
};

/// What a command asks.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// It is answered with an [`AddedThing`].
    Add(NewThing),
    /// It is answered with a [`ThingName`].
    Claim(Claim),
    /// With conditions; it is answered with [`Listed`] things, as is the next.
    Search(Listing, Vec<String>),
    /// With the owner.
    Owned(Listing, String),
    /// With the owner; it is answered with [`Listed`] questions.
    Questions(Listing, String),
    /// It is answered with [`Readings`].
    Read(Acting, FieldNames),
    /// It is answered with a [`SettingOutcome`].
    Set(Acting, Setting),
    /// It is answered with a [`TwinState`], as is the next.
    State(Acting),
    /// Changes the desired state.
    Desire(Acting, Desire),
    /// It is answered with [`ThingRules`].
    Rules(Acting),
    /// It is answered with nothing, as are the next two.
    Rule(Acting, NewThingRule),
    /// Hides, disowns or removes a thing, or clears its rules.
    Change(Acting, Change),
    /// With the thing's account.
    Tag(String, TagMap),
    /// Concerns a rollout.
    Rollout(rollouts::RolloutName, rollouts::RolloutCall),
}

/// A thing, and the account for which the caller acts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Acting {
    /// The thing's account.
    pub address: String,
    /// The id of a node behind it; empty for the device itself.
    pub node: String,
    /// That node's data source.
    pub source: String,
    /// That node's partition.
    pub partition: String,
    /// Empty: the thing's present owner.
    pub account: String,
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
    /// Answers a [`Call`].
    pub(super) async fn answer_thing_call(&self, call: ThingJson) -> Result<ThingJson, Status> {
        let answer = match parsed(&call.json)? {
            Call::Add(thing) => json!(self.add_thing(thing).await?),
            Call::Claim(claim) => json!(self.claim_thing(claim).await?),
            Call::Search(listing, conditions) => json!(self.search_things(&listing, &conditions).await?),
            Call::Owned(listing, owner) => json!(self.owned_things(&listing, &owner).await?),
            Call::Questions(listing, owner) => json!(self.open_questions(&listing, &owner).await?),
            Call::Read(thing, fields) => json!(self.read_thing(&thing, fields).await?),
            Call::Set(thing, setting) => json!(self.set_thing(&thing, setting).await?),
            Call::State(thing) => json!(self.twin_state(&thing).await?),
            Call::Desire(thing, desire) => json!(self.desire_state(&thing, desire).await?),
            Call::Rules(thing) => json!(self.thing_rules(&thing).await?),
            Call::Rule(thing, rule) => json!(self.set_thing_rule(&thing, rule).await?),
            Call::Change(thing, change) => json!(self.change_thing(&thing, change).await?),
            Call::Tag(address, tags) => json!(self.tag_thing(&address, &tags).await?),
            Call::Rollout(which, call) => self.answer_rollout_call(&which, call).await?,
        };
        let json = answer.to_string();
        Ok(ThingJson { json })
    }

    /// The replies to the import of a file.
    pub(super) async fn thing_import_replies(&self, request: ThingFile) -> Result<Replies<ThingJson>, Status> {
        let steps = self.import_things(request.file, parsed(&request.how)?).await?;
        let replies = steps.map_ok(|progress| ThingJson {
            json: json!(progress).to_string(),
        });
        Ok(replies.boxed())
    }

    /// Checks that the caller has the role for the domains of both the thing and the account.
    async fn act(&self, acting: &Acting, role: Role) -> Result<Act, Status> {
        self.caller().require_role(role)?;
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
        let checked = self.act(acting, Role::Operator).await?;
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
        let owner = owner.map_err(|_| Status::failed_precondition(format!("{thing} has no owner: claim it first")))?;
        self.caller().require_domain(owner.domain())?;
        match self.serves(owner.domain()) {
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
            Condition::ItemNotFound => Status::not_found(format!("{account} owns no such thing at {thing}")),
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
            Condition::Forbidden => {
                Status::failed_precondition(format!("no rule of the owner of {thing} allows {account} that"))
            }
            _ => refused(error),
        })?;
        Ok((result, messages))
    }
}

impl Acting {
    /// The same thing, in its own name.
    fn for_itself(&self) -> Self {
        Self {
            account: self.address.clone(),
            ..self.clone()
        }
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

fn parsed<T: DeserializeOwned>(json: &str) -> Result<T, Status> {
    let unknown = |error| Status::invalid_argument(format!("this broker's version lacks that request: {error}"));
    serde_json::from_str(json).map_err(unknown)
}
