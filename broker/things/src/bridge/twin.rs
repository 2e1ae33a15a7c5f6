//! Twins: the last value of each field of a thing, from what it reports and from the reads that pass the bridge.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::document::{Leaf, State, keys_of};
use super::{Protocol, asleep, read, shadow, sox, state};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::listing::PAGE_BYTES;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::row::{Row, node_key, stored_element};
use crate::{Limits, Result, provisioning};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::levels;
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::iot::sensor_data::{Readout, Response, id_of};
use heronry_xmpp::xep::iot::{Field, FieldTypes, Generation, NS_HERONRY, NodeRef, json};
use heronry_xmpp::xml::Element;

/// The twin of one node.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TwinRow {
    #[prost(message, required, tag = "1")]
    pub(super) node: NodeRef,
    /// The owner when it was written, if any. Under another owner it counts as empty.
    #[prost(string, tag = "2")]
    pub(super) owner: String,
    /// The most recently reported last.
    #[prost(message, repeated, tag = "3")]
    pub(super) fields: Vec<StoredField>,
    /// Not all of them may [count](state::of). As the next two, not below feature level 16.
    #[prost(message, repeated, tag = "96")]
    pub(super) desired: Vec<Leaf>,
    /// Counts its updates, and the reports that have changed a value.
    #[prost(uint64, tag = "97")]
    pub(super) version: u64,
    /// Its shadow is in use, so reports of any kind are announced there.
    #[prost(bool, tag = "98")]
    pub(super) is_shadow: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredField {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// Empty for a transducer that is described and has no value yet.
    #[prost(string, tag = "2")]
    timestamp: String,
    /// The element, in the XEPs' generation.
    #[prost(bytes = "bytes", tag = "3")]
    element: Bytes,
    /// When the service got it. Ages do not depend on the thing's clock.
    #[prost(uint64, tag = "4")]
    received: u64,
    /// The value as an update of the state had it; empty for a field of another source.
    #[prost(string, tag = "96")]
    json: String,
    /// Its keys there, unless they are the parts of its name.
    #[prost(string, repeated, tag = "97")]
    keys: Vec<String>,
}

impl StoredField {
    fn new(field: &Field, received: u64) -> Self {
        Self {
            name: field.name.clone(),
            timestamp: field.timestamp.clone(),
            element: field.to_element(Generation::Xep).to_bytes(),
            received,
            json: String::new(),
            keys: Vec::new(),
        }
    }

    /// A field that gives back the leaf that it was made of.
    pub(super) fn of_leaf(field: &Field, leaf: &Leaf) -> Self {
        let keys = Some(&leaf.keys).filter(|keys| **keys != keys_of(&field.name));
        Self {
            json: leaf.json.clone(),
            keys: keys.cloned().unwrap_or_default(),
            ..Self::new(field, leaf.at)
        }
    }

    pub(super) fn keys(&self) -> Vec<String> {
        match self.keys.is_empty() {
            true => keys_of(&self.name),
            false => self.keys.clone(),
        }
    }
}

impl Row for TwinRow {
    const TABLE: Table = Table::ThingTwin;

    /// [`state::desiring`] finds it by this.
    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        Vec::from_iter((!self.desired.is_empty()).then(|| IndexTerm::mention(home.as_str())))
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("twins of one account", "", limits.nodes_max))
    }
}

impl TwinRow {
    /// The twin of a node, which may be empty; `None` if no record governs the node.
    pub(crate) fn of(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Option<Self>> {
        let Some(record) = RecordRow::governing(cx, node)? else {
            return Ok(None);
        };
        let stored = cx.get::<Self>(&cx.key::<Self>(node_key(node)))?;
        let twin = stored.unwrap_or_default().under(cx, &record)?;
        Ok(Some(Self {
            node: node.clone(),
            owner: record.owner,
            ..twin
        }))
    }

    pub(super) fn store(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.store(node_key(&self.node), self)
    }

    /// Its values as a state document has them.
    pub(super) fn reported(&self) -> Result<Vec<Leaf>> {
        let leaf = |stored: &StoredField| {
            let (mut json, mut types) = (stored.json.clone(), FieldTypes::MOMENTARY);
            if json.is_empty() {
                let field = Field::parse(&stored_element(&stored.element)?, &self.node, &stored.timestamp)?;
                (json, types) = (json::of_value(&field.value).to_string(), field.types);
            }
            Ok(Leaf {
                keys: stored.keys(),
                json,
                at: stored.received,
                by: String::new(),
                types: types.0,
            })
        };
        let with_values = self.fields.iter().filter(|stored| !stored.timestamp.is_empty());
        with_values.map(leaf).collect()
    }

    /// Whether it has any value, reported or desired.
    pub(crate) fn has_values(&self) -> bool {
        !self.fields.is_empty() || !self.desired.is_empty()
    }

    /// What counts under the record that governs it. The twins of a device's nodes are too many to delete when the device
    /// changes hands, so their older values are left out here.
    fn under(mut self, cx: &Evaluation<'_>, record: &RecordRow) -> Result<Self> {
        if !self.owner.is_empty() && self.owner != record.owner {
            return Ok(Self::default());
        }
        if record.node.is_device() && self.has_values() {
            let since = cx.device()?.changed_hands;
            self.fields.retain(|field| field.received >= since);
            self.desired.retain(|leaf| leaf.at >= since);
        }
        Ok(self)
    }
}

/// Sensor data in a message of the thing: for the call that its id names, or for the twin alone.
pub(crate) fn reported(cx: &mut Evaluation<'_>, message: &Request) -> Result<Reply> {
    Protocol::of_thing(cx)?;
    let call = CallRow::find(cx, id_of(&message.payload).unwrap_or_default())?;
    let call = call.filter(|call| matches!(call.purpose(), Purpose::Read | Purpose::Events));
    match (call, Response::parse(&message.payload)?) {
        (Some(call), response) => {
            let request = call.reopen(cx)?;
            read::relay(cx, call, &request, response)?;
        }
        (None, Response::Readout(readout)) => update(cx, &readout.fields)?,
        (None, _) => {}
    }
    Ok(Reply::Done)
}

/// Keeps the fields that are not history, and notifies Sensor-Over-XMPP subscribers.
pub(crate) fn update(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
    let is_current = |field: &&Field| field.types.is_empty() || field.types.and(FieldTypes::HISTORICAL) != field.types;
    let current: Vec<Field> = fields.iter().filter(is_current).cloned().collect();
    store(cx, &current)?;
    sox::notify(cx, current)
}

/// As [`update`]; a read does not fail because the twin is full.
pub(crate) fn update_if_room(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
    update(cx, fields).or_else(|error| match error.condition {
        Condition::ResourceConstraint | Condition::PolicyViolation => Ok(()),
        _ => Err(error),
    })
}

/// Replaces the fields of these names.
pub(super) fn store(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
    let mut nodes: BTreeMap<&NodeRef, Vec<&Field>> = BTreeMap::new();
    for field in fields {
        nodes.entry(&field.node).or_default().push(field);
    }
    at_most(cx.limits.nodes_per_request_max, "nodes", nodes.len())?;
    for (node, fields) in nodes {
        let Some(mut twin) = TwinRow::of(cx, node)? else {
            continue;
        };
        let before = twin.is_shadow.then(|| state::of(cx, &twin)).transpose()?;
        let (kept, mut has_changed) = (&mut twin.fields, false);
        for field in fields {
            let new = StoredField::new(field, cx.now);
            let old = kept
                .iter()
                .position(|old| old.name == new.name)
                .map(|at| kept.remove(at));
            has_changed |= old.is_none_or(|old| old.element != new.element);
            kept.push(new);
            kept.drain(..kept.len().saturating_sub(cx.limits.twin_fields_max));
        }
        twin.version += u64::from(has_changed && cx.engine.feature_level() >= levels::EVERY_THING);
        twin.store(cx)?;
        if let Some(before) = before.filter(|_| has_changed) {
            let after = state::of(cx, &twin)?;
            let changes = State {
                reported: after
                    .reported
                    .iter()
                    .filter(|leaf| leaf.at == cx.now)
                    .cloned()
                    .collect(),
                version: after.version,
                ..State::default()
            };
            shadow::announce(cx, node, [&before, &changes, &after], None)?;
        }
    }
    Ok(())
}

/// The fields of some nodes, or of all when none is named, each with the time when it was received.
pub(crate) fn fields(cx: &Evaluation<'_>, nodes: &[NodeRef]) -> Result<Vec<(Field, u64)>> {
    let max = cx.limits.nodes_per_request_max;
    let mut twins: Vec<TwinRow> = Vec::new();
    if nodes.is_empty() {
        twins.extend(cx.all("", max + 1)?.into_iter().map(|(_, twin)| twin));
    }
    for node in nodes {
        twins.extend(cx.get(&cx.key::<TwinRow>(node_key(node)))?);
    }
    if twins.len() > max || twins.iter().map(prost::Message::encoded_len).sum::<usize>() > PAGE_BYTES {
        return Err(StanzaError::policy_violation().with_text("the twin is too large for one read; name fewer nodes"));
    }
    let mut fields = Vec::new();
    for twin in twins {
        if let Some(record) = RecordRow::governing(cx, &twin.node)? {
            let twin = twin.under(cx, &record)?;
            for stored in &twin.fields {
                let field = Field::parse(&stored_element(&stored.element)?, &twin.node, &stored.timestamp)?;
                fields.push((field, stored.received));
            }
        }
    }
    Ok(fields)
}

/// Answers a read with the last values. Each message says how old the oldest of them is.
pub(super) fn answer(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let query = read::query(request)?;
    let wants_values = !sox::is_for_metadata(request);
    let mut readout = Readout {
        done: true,
        ..Readout::default()
    };
    let mut oldest = cx.now;
    for of_node in fields(cx, &query.selection.nodes)?.chunk_by(|(left, _), (right, _)| left.node == right.node) {
        let Some(rights) = provisioning::rights_at(cx, &query, &of_node[0].0.node)? else {
            continue;
        };
        for (field, received) in of_node {
            if rights.has_field(field)
                && query.selection.has_field(field)
                && !(wants_values && field.timestamp.is_empty())
            {
                readout.fields.push(field.clone());
                oldest = oldest.min(*received);
            }
        }
    }
    if readout.fields.is_empty() {
        return Err(asleep().with_text("the thing cannot be asked, and its twin has no such values"));
    }
    cx.count(Activity::Bridge("twin"));
    if sox::is_request(request) {
        return sox::items(request, &readout.fields).map(Reply::With);
    }
    let age = Element::new("twin", NS_HERONRY).with_attr("age", ((cx.now - oldest) / 1_000_000).to_string());
    let payloads = read::payloads(request, Response::Readout(readout))?;
    let messages = payloads
        .iter()
        .map(|payload| delayed(request.message([payload, &age]), oldest, request.to.domain()));
    Ok(Reply::Followed(read::accepted(request, false)?, messages.collect()))
}
