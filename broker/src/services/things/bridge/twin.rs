//! Twins: the last value of each field of a thing, from what it reports and from the reads that pass the bridge.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Protocol, asleep, read, sox};
use crate::engine::Activity;
use crate::tables::Table;
use crate::things::calls::{CallRow, Purpose};
use crate::things::evaluation::{Evaluation, Reply, at_most};
use crate::things::listing::PAGE_BYTES;
use crate::things::registry::RecordRow;
use crate::things::route::Request;
use crate::things::row::{Quota, Row, node_key, stored_element};
use crate::things::{Limits, Result, provisioning};
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::iot::sensor_data::{Readout, Response, id_of};
use heronry_xmpp::xep::iot::{Field, FieldTypes, Generation, NS_HERONRY, NodeRef};
use heronry_xmpp::xml::Element;

/// The twin of one node.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::services::things) struct TwinRow {
    #[prost(message, required, tag = "1")]
    node: NodeRef,
    /// The owner when it was written, if any. Under another owner it counts as empty.
    #[prost(string, tag = "2")]
    owner: String,
    /// The most recently reported last.
    #[prost(message, repeated, tag = "3")]
    fields: Vec<StoredField>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredField {
    #[prost(string, tag = "1")]
    name: String,
    /// Empty for a transducer that is described and has no value yet.
    #[prost(string, tag = "2")]
    timestamp: String,
    /// The element, in the XEPs' generation.
    #[prost(bytes = "bytes", tag = "3")]
    element: Bytes,
    /// When the service got it. Ages do not depend on the thing's clock.
    #[prost(uint64, tag = "4")]
    received: u64,
}

impl Row for TwinRow {
    const TABLE: Table = Table::ThingTwin;

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Quota::of("twins of one account", "", limits.nodes_max)
    }
}

impl TwinRow {
    fn is_of(&self, record: &RecordRow) -> bool {
        self.owner.is_empty() || self.owner == record.owner
    }
}

/// Sensor data in a message of the thing: for the call that its id names, or for the twin alone.
pub(in crate::services::things) fn reported(cx: &mut Evaluation<'_>, message: &Request) -> Result<Reply> {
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
pub(super) fn update(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
    let is_current = |field: &&Field| field.types.is_empty() || field.types.and(FieldTypes::HISTORICAL) != field.types;
    let current: Vec<Field> = fields.iter().filter(is_current).cloned().collect();
    store(cx, &current)?;
    sox::notify(cx, current)
}

/// As [`update`]; a read does not fail because the twin is full.
pub(super) fn update_if_room(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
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
        let Some(record) = RecordRow::governing(cx, node)? else {
            continue;
        };
        let key = cx.key::<TwinRow>(node_key(node));
        let before = cx.get::<TwinRow>(&key)?.filter(|twin| twin.is_of(&record));
        let mut kept = before.unwrap_or_default().fields;
        for field in fields {
            kept.retain(|old| old.name != field.name);
            let element = field.to_element(Generation::Xep).to_bytes();
            kept.push(StoredField {
                name: field.name.clone(),
                timestamp: field.timestamp.clone(),
                element,
                received: cx.now,
            });
            kept.drain(..kept.len().saturating_sub(cx.limits.twin_fields_max));
        }
        let twin = TwinRow {
            node: node.clone(),
            owner: record.owner,
            fields: kept,
        };
        cx.put(&key, &twin)?;
    }
    Ok(())
}

/// The fields of some nodes, or of all when none is named, each with the time when it was received.
pub(in crate::services::things) fn fields(cx: &Evaluation<'_>, nodes: &[NodeRef]) -> Result<Vec<(Field, u64)>> {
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
        if RecordRow::governing(cx, &twin.node)?.is_some_and(|record| twin.is_of(&record)) {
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
