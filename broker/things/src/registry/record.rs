//! Record of a thing in the registry: its tags and its owner, which provisioning shares.

use sha2::{Digest, Sha256};

use crate::evaluation::Evaluation;
use crate::geo::area::Position;
use crate::index::{By, IndexTerm};
use crate::row::{Row, home_of, node_key};
use crate::{Limits, Result, notices};
use heronry_broker_engine::browse::{Tag, Thing, ThingName};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::registry::Notice;
use heronry_xmpp::xep::iot::{NodeRef, TagValue, Tags};

/// The tag that names the registry on a label. Clients do not send it.
const REGISTRY_TAG: &str = "R";

/// A thing, by its node.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RecordRow {
    #[prost(message, required, tag = "1")]
    pub(crate) node: NodeRef,
    /// In the order of their names. The key is never among them.
    #[prost(message, repeated, tag = "2")]
    pub(super) tags: Vec<StoredTag>,
    /// The [`digest`] of the tags that claim it; empty when nothing does.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) claim: Vec<u8>,
    /// A bare JID; empty while it is not claimed.
    #[prost(string, tag = "4")]
    pub(crate) owner: String,
    /// Whether searches find it. Only a claimed thing is public.
    #[prost(bool, tag = "5")]
    pub(crate) public: bool,
    /// Its owner has removed it, so its own updates are not wanted (XEP-0347 §3.13).
    #[prost(bool, tag = "6")]
    pub(super) removed: bool,
    /// The generation in which its owner has claimed it.
    #[prost(uint32, tag = "7")]
    pub(crate) claimed_in: u32,
    /// When a contract of this owner has first given a right, in the trust provider's microseconds; 0 if none has. Older
    /// rights are a former owner's. Not below feature level 17.
    #[prost(uint64, tag = "8")]
    pub(crate) contracted: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredTag {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    text: String,
    #[prost(double, optional, tag = "3")]
    number: Option<f64>,
}

impl StoredTag {
    fn new(name: &str, value: &TagValue) -> Self {
        let (text, number) = match value {
            TagValue::Text(text) => (text.clone(), None),
            TagValue::Number(number) => (String::new(), Some(*number)),
        };
        Self {
            name: name.to_owned(),
            text,
            number,
        }
    }

    fn value(&self) -> TagValue {
        self.number
            .map_or_else(|| TagValue::Text(self.text.clone()), TagValue::Number)
    }
}

impl Row for RecordRow {
    const TABLE: Table = Table::ThingRecord;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        let domain = home.domain();
        let term = |by| IndexTerm::new(by).text(domain);
        let mut terms = Vec::new();
        if !self.claim.is_empty() {
            terms.push(term(By::Claim).bytes(&self.claim));
        }
        if !self.owner.is_empty() {
            terms.extend([owner_term(domain, &self.owner), IndexTerm::mention(&self.owner)]);
            let eui64 = self.tag(Tags::EUI64);
            terms.extend(eui64.map(|name| term(By::Eui64).text(&name.to_string())));
        }
        if self.public {
            terms.push(term(By::Public));
            terms.extend(self.tags.iter().map(|tag| tag_term(domain, &tag.name, &tag.value())));
            terms.extend(self.position().iter().flat_map(|position| position.terms(domain)));
        }
        terms
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("nodes of one account", "", limits.nodes_max))
    }

    /// The owner's account is removed.
    fn forget(self, cx: &mut Evaluation<'_>, _: &Key, _: &BareJid) -> Result<()> {
        super::release(cx, &self.node)?;
        notices::of_registry(cx, &Notice::Disowned(self.node))
    }
}

impl RecordRow {
    pub(crate) fn tag(&self, name: &str) -> Option<TagValue> {
        self.tags.iter().find(|tag| tag.name == name).map(StoredTag::value)
    }

    pub(super) fn tags(&self) -> Tags {
        self.tags.iter().map(|tag| (tag.name.clone(), tag.value())).collect()
    }

    /// Sets these tags, and deletes those with an empty text.
    pub(super) fn merge(&mut self, tags: &Tags) {
        self.tags.retain(|tag| tags.get(&tag.name).is_none());
        let kept = tags
            .iter()
            .filter(|(name, value)| *name != Tags::KEY && !is_blank(value));
        self.tags.extend(kept.map(|(name, value)| StoredTag::new(name, value)));
        self.tags.sort_by(|left, right| left.name.cmp(&right.name));
    }

    pub(crate) fn position(&self) -> Option<Position> {
        let number = |name| self.tags.iter().find(|tag| tag.name == name)?.number;
        Some(Position {
            lat: number("LAT")?,
            lon: number("LON")?,
            alt: number("ALT"),
        })
    }

    /// Whether its tags alone claim it, because it has no key.
    pub(crate) fn are_tags_secret(&self) -> bool {
        self.owner.is_empty() && !self.claim.is_empty() && self.claim[..] == digest_of(&self.tags)[..]
    }

    /// The record as operators see it, without its twin.
    pub(crate) fn to_thing(&self, home: &BareJid) -> Thing {
        let are_tags_secret = self.are_tags_secret();
        let tags = self.tags.iter().filter(|_| !are_tags_secret).map(|tag| Tag {
            name: tag.name.clone(),
            value: tag.value().to_string(),
            is_number: tag.number.is_some(),
        });
        Thing {
            name: ThingName {
                address: home.to_string(),
                node: self.node.clone(),
            },
            owner: self.owner.clone(),
            is_public: self.public,
            tags: tags.collect(),
            are_tags_secret,
            has_label: !self.owner.is_empty() || !self.claim.is_empty(),
            ..Thing::default()
        }
    }

    pub(super) fn store(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.store(node_key(&self.node), self)
    }

    /// The record of a node.
    pub(crate) fn of(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Option<Self>> {
        cx.get(&cx.key::<Self>(node_key(node)))
    }

    /// The record whose owner decides about a node: its own, or the device's when it has none.
    pub(crate) fn governing(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Option<Self>> {
        match Self::of(cx, node)? {
            None if !node.is_device() => Self::of(cx, &NodeRef::default()),
            record => Ok(record),
        }
    }

    /// The record if it is that owner's. Others do not learn that it exists (XEP-0347 §3.14).
    pub(crate) fn owned_by(record: Option<Self>, owner: &BareJid) -> Result<Self> {
        record
            .filter(|record| record.owner == owner.as_str())
            .ok_or_else(StanzaError::item_not_found)
    }
}

/// The thing whose record a row of a backup is, without its twin.
pub fn thing_in(key: &[u8], row: &[u8]) -> Option<Thing> {
    if Table::of_key(key)? != RecordRow::TABLE {
        return None;
    }
    let record: RecordRow = prost::Message::decode(row).ok()?;
    Some(record.to_thing(&home_of(key).ok()?))
}

fn is_blank(value: &TagValue) -> bool {
    matches!(value, TagValue::Text(text) if text.is_empty())
}

/// The tags that a claim must repeat.
pub(super) fn claimed_by(tags: &Tags) -> impl Iterator<Item = (&str, &TagValue)> {
    tags.iter()
        .filter(|(name, value)| *name != REGISTRY_TAG && !is_blank(value))
}

/// SHA-256 of the tags of a claim: the key is not stored (XEP-0347 §6.5).
pub(super) fn digest(tags: &Tags) -> Vec<u8> {
    let stored = claimed_by(tags).map(|(name, value)| StoredTag::new(name, value));
    digest_of(&Vec::from_iter(stored)).to_vec()
}

/// As [`digest`], of tags that are not blank, in the order of their names.
fn digest_of(tags: &[StoredTag]) -> [u8; 32] {
    let mut encoded = Vec::with_capacity(128);
    for tag in tags.iter().filter(|tag| tag.name != REGISTRY_TAG) {
        // A vector always has room.
        let _ = prost::Message::encode_length_delimited(tag, &mut encoded);
    }
    Sha256::digest(encoded).into()
}

/// The term of an owner's things.
pub(crate) fn owner_term(domain: &str, owner: &str) -> IndexTerm {
    IndexTerm::new(By::Owner).text(domain).text(owner)
}

/// The term of all tags with this name and the type of this value.
pub(super) fn name_term(domain: &str, name: &str, like: &TagValue) -> IndexTerm {
    let by = if matches!(like, TagValue::Text(_)) {
        By::TextTag
    } else {
        By::NumberTag
    };
    IndexTerm::new(by).text(domain).text(name)
}

pub(super) fn tag_term(domain: &str, name: &str, value: &TagValue) -> IndexTerm {
    let term = name_term(domain, name, value);
    match value {
        TagValue::Text(text) => term.text(text),
        TagValue::Number(number) => term.number(*number),
    }
}
