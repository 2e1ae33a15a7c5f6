//! Twins: the last value of each field of a thing, from what it reports and from the reads that pass the bridge.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::document::{Leaf, State};
use super::twin_field::{Entry, StoredField};
use super::{Protocol, asleep, read, reports, shadow, sox, state};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::profiles::availability::Judge;
use crate::profiles::is_status;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::row::Row;
use crate::{Limits, Result, provisioning};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::levels;
use heronry_broker_engine::profiles::{Said, Sweep, Update};
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::iot::sensor_data::{Failure, Readout, Response, id_of};
use heronry_xmpp::xep::iot::{Field, FieldTypes, NS_HERONRY, NodeRef};
use heronry_xmpp::xml::Element;

/// Fields of a twin whose shadow announces reports of other kinds. Each announcement has all of them twice.
const ANNOUNCED_FIELDS_MAX: usize = 512;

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
    /// Its fields are stored in [pages](super::twin_pages). As the next, not below feature level 22.
    #[prost(bool, tag = "4")]
    pub(super) has_pages: bool,
    /// The row is such a page.
    #[prost(bool, tag = "5")]
    pub(super) is_page: bool,
    /// It has had no room for fields that a profile has read.
    #[prost(bool, tag = "6")]
    pub(super) has_overflowed: bool,
}

impl Row for TwinRow {
    const TABLE: Table = Table::ThingTwin;

    /// [`state::desiring`] finds it by this.
    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        Vec::from_iter((!self.desired.is_empty()).then(|| IndexTerm::mention(home.as_str())))
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        (!self.is_page).then(|| Quota::new("twins of one account", "", limits.nodes_max))
    }

    fn bytes_max(limits: &Limits) -> usize {
        limits.twin_bytes_max
    }
}

impl TwinRow {
    /// The twin of a node, which may be empty; `None` if no record governs the node.
    pub(crate) fn of(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Option<Self>> {
        let Some(record) = RecordRow::governing(cx, node)? else {
            return Ok(None);
        };
        let twin = Self::load(cx, node)?.unwrap_or_default().under(cx, &record)?;
        Ok(Some(Self {
            node: node.clone(),
            owner: record.owner,
            ..twin
        }))
    }

    /// Its values as a state document has them.
    pub(super) fn reported(&self, cx: &Evaluation<'_>) -> Result<Vec<Leaf>> {
        let mut judge = Judge::new(cx);
        self.fields
            .iter()
            .filter_map(|stored| stored.leaf(&self.node, &mut judge).transpose())
            .collect()
    }

    /// Returns whether a value has changed. `lost` gets the names of those that become unknown.
    fn sweep(&mut self, sweep: Sweep, now: u64, lost: &mut BTreeSet<String>) -> bool {
        let mut has_changed = false;
        self.has_overflowed &= sweep != Sweep::Gone;
        self.fields.retain_mut(|field| {
            let reason = match sweep {
                _ if is_status(&field.name) => return true,
                Sweep::Unreadable(source) if field.validity.as_ref().is_none_or(|it| it.source != source) => {
                    return true;
                }
                Sweep::Unknown(_) if field.validity.as_ref().is_some_and(|it| it.is_presence) => return true,
                Sweep::Unreadable(_) => "a later message could not be read",
                Sweep::Unknown(reason) => reason,
                Sweep::Gone => {
                    has_changed = true;
                    return false;
                }
            };
            if field.content().is_some() {
                (field.received, has_changed) = (now, true);
                field.forget(reason);
                lost.insert(field.name.clone());
            }
            true
        });
        has_changed
    }

    /// Returns whether a value has changed.
    fn merge(&mut self, updates: &[&Update], now: u64) -> bool {
        let mut named = BTreeMap::from_iter(updates.iter().map(|update| (update.field.name.as_str(), (0, None))));
        self.fields.retain_mut(|old| {
            named
                .get_mut(&*old.name)
                .map(|(_, slot)| *slot = Some(std::mem::take(old)))
                .is_none()
        });
        let mut has_changed = false;
        for (place, update) in updates.iter().enumerate() {
            let slot = named.entry(&update.field.name).or_default();
            let new = StoredField::updated(slot.1.as_ref(), update, now);
            has_changed |= slot.1.as_ref().map(StoredField::content) != new.as_ref().map(StoredField::content);
            *slot = (place, new);
        }
        self.fields
            .extend(BTreeMap::from_iter(named.into_values()).into_values().flatten());
        has_changed
    }

    /// Drops the fields that were reported longest ago until it is within its limits, and returns their number.
    fn trim(&mut self, limits: &Limits) -> usize {
        // The version and the flags may still grow.
        let (count, mut bytes, mut dropped) = (self.fields.len(), self.encoded_len() + 16, 0);
        self.fields.retain(|field| {
            let stays = (count - dropped <= limits.twin_fields_max && bytes <= limits.twin_bytes_max)
                || field.validity.as_ref().is_some_and(|it| it.is_presence);
            if !stays {
                (bytes, dropped) = (bytes - field.encoded_len(), dropped + 1);
            }
            stays
        });
        dropped
    }

    /// Whether it has any value, reported or desired.
    pub(crate) fn has_values(&self) -> bool {
        !self.fields.is_empty() || !self.desired.is_empty()
    }

    /// What counts under the record that governs it. The twins of a device's nodes are too many to delete when the device
    /// changes hands, so their older values are left out here.
    fn under(mut self, cx: &Evaluation<'_>, record: &RecordRow) -> Result<Self> {
        if !self.owner.is_empty() && self.owner != record.owner {
            return Ok(Self {
                has_pages: self.has_pages,
                ..Self::default()
            });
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
    report(cx, &[], fields.iter().cloned().map(Update::from).collect()).map(drop)
}

/// As [`update`], for all that a profile can say. Returns how many fields were dropped for lack of room.
pub(crate) fn report(cx: &mut Evaluation<'_>, sweeps: &[(String, Sweep)], mut updates: Vec<Update>) -> Result<usize> {
    let is_current = |Update { field, .. }: &Update| {
        field.types.is_empty() || field.types.and(FieldTypes::HISTORICAL) != field.types
    };
    let changed = change(cx, sweeps, updates.iter().filter(|update| is_current(update)))?;
    updates.retain(|update| !changed.has_ignored(update));
    updates.extend(changed.lost);
    reports::note(cx, &updates);
    let values = updates
        .into_iter()
        .filter(|update| update.said == Said::Value && is_current(update));
    sox::notify(cx, values.map(|update| update.field).collect()).map(|()| changed.dropped)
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
    change(cx, &[], Vec::from_iter(fields.iter().cloned().map(Update::from)).iter()).map(drop)
}

/// How twins differ from what their updates say.
#[derive(Default)]
struct Changed {
    /// The number of fields that had no room.
    dropped: usize,
    /// The fields that a sweep has made unknown.
    lost: Vec<Update>,
    /// The channels of the fields that have one, by node and name.
    channels: BTreeMap<NodeRef, BTreeMap<String, u32>>,
}

impl Changed {
    fn note(&mut self, node: &NodeRef, twin: &TwinRow, lost: &BTreeSet<String>, now: u64) {
        for stored in &twin.fields {
            if let Some(validity) = stored.validity.as_ref().filter(|it| it.channel > 0) {
                self.channels
                    .entry(node.clone())
                    .or_default()
                    .insert(stored.name.clone(), validity.channel);
            }
            if lost.contains(&stored.name) && stored.content().is_none() {
                let field = Field {
                    node: node.clone(),
                    ..Field::momentary(&*stored.name, "", date_time(now))
                };
                self.lost.push(Update {
                    said: Said::Nothing,
                    ..field.into()
                });
            }
        }
    }

    /// Whether the field of an update has kept the value of a lower channel.
    fn has_ignored(&self, Update { field, validity, .. }: &Update) -> bool {
        let kept = self.channels.get(&field.node).and_then(|all| all.get(&field.name));
        kept.zip(validity.as_ref())
            .is_some_and(|(kept, own)| *kept < own.channel)
    }
}

fn change<'u>(
    cx: &mut Evaluation<'_>,
    sweeps: &[(String, Sweep)],
    updates: impl Iterator<Item = &'u Update>,
) -> Result<Changed> {
    let sweeps = BTreeSet::from_iter(sweeps.iter().map(|(node, sweep)| (NodeRef::new(&**node), *sweep)));
    let mut nodes = BTreeMap::from_iter(sweeps.iter().map(|(node, _)| (node, Vec::new())));
    for update in updates {
        nodes.entry(&update.field.node).or_default().push(update);
    }
    at_most(cx.limits.nodes_per_request_max, "nodes", nodes.len())?;
    let mut changed = Changed::default();
    for (node, updates) in nodes {
        let Some(mut twin) = TwinRow::of(cx, node)? else {
            continue;
        };
        let announces = twin.is_shadow && twin.fields.len().max(updates.len()) <= ANNOUNCED_FIELDS_MAX;
        let before = announces.then(|| state::of(cx, &twin)).transpose()?;
        let (mut has_changed, mut lost) = (false, BTreeSet::new());
        for (_, sweep) in sweeps.iter().filter(|(swept, _)| swept == node) {
            has_changed |= twin.sweep(*sweep, cx.now, &mut lost);
        }
        has_changed |= twin.merge(&updates, cx.now);
        if !has_changed && twin.fields.is_empty() {
            continue;
        }
        let dropped = twin.trim(cx.limits);
        twin.has_overflowed |= dropped > 0 && updates.iter().any(|update| update.validity.is_some());
        changed.dropped += dropped;
        changed.note(node, &twin, &lost, cx.now);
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
    Ok(changed)
}

/// The fields of some nodes, or of all when none is named, each with the time when it was received.
pub(crate) fn fields(cx: &Evaluation<'_>, nodes: &[NodeRef]) -> Result<Vec<(Field, u64)>> {
    Ok(entries(cx, nodes, |_| true)?
        .into_iter()
        .map(|entry| (entry.field, entry.received))
        .collect())
}

/// As [`fields`], for those whose names are wanted.
pub(crate) fn entries(cx: &Evaluation<'_>, nodes: &[NodeRef], is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Entry>> {
    let (mut entries, mut judge) = (Vec::new(), Judge::new(cx));
    for twin in twins(cx, nodes)? {
        for stored in twin.fields.iter().filter(|stored| is_wanted(&stored.name)) {
            entries.push(stored.entry(&twin.node, &mut judge)?);
        }
    }
    Ok(entries)
}

fn twins(cx: &Evaluation<'_>, nodes: &[NodeRef]) -> Result<Vec<TwinRow>> {
    let max = cx.limits.nodes_per_request_max;
    let all = if nodes.is_empty() {
        cx.all::<TwinRow>("", max + 1)?
    } else {
        Vec::new()
    };
    let all = all
        .into_iter()
        .filter(|(_, twin)| !twin.is_page)
        .map(|(_, twin)| twin.with_pages(cx));
    let named = nodes.iter().filter_map(|node| TwinRow::load(cx, node).transpose());
    let (mut twins, mut bytes) = (Vec::new(), 0);
    for (before, twin) in all.chain(named).enumerate() {
        let twin = twin?;
        bytes += twin.encoded_len();
        if before >= max || (before > 0 && bytes > cx.limits.twin_bytes_max) {
            return Err(
                StanzaError::policy_violation().with_text("the twin is too large for one read; name fewer nodes")
            );
        }
        if let Some(record) = RecordRow::governing(cx, &twin.node)? {
            twins.push(twin.under(cx, &record)?);
        }
    }
    Ok(twins)
}

/// Answers a read with the last values, and a failure for each that is unknown. Each message says how old the oldest of them is.
pub(super) fn answer(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let query = read::query(request)?;
    let wants_values = !sox::is_for_metadata(request);
    let mut readout = Readout {
        done: true,
        ..Readout::default()
    };
    let (mut oldest, mut judge) = (cx.now, Judge::new(cx));
    for twin in twins(cx, &query.selection.nodes)? {
        let Some(rights) = provisioning::rights_at(cx, &query, &twin.node)? else {
            continue;
        };
        // The JSON of a failure has only its text.
        let of_node = if twin.node.is_device() {
            String::new()
        } else {
            format!(" of `{}`", twin.node.id)
        };
        let failure = |text| Failure {
            node: twin.node.clone(),
            timestamp: date_time(cx.now),
            text,
        };
        for stored in twin
            .fields
            .iter()
            .filter(|stored| query.selection.has_name(&stored.name))
        {
            let Entry {
                field,
                received,
                unknown,
            } = stored.entry(&twin.node, &mut judge)?;
            if !rights.has_field(&field) || !query.selection.has_field(&field) {
                continue;
            }
            if !wants_values || !field.timestamp.is_empty() {
                readout.fields.push(field);
                oldest = oldest.min(received);
            } else if let Some(reason) = unknown {
                readout
                    .failures
                    .push(failure(format!("`{}`{of_node} is unknown: {reason}", field.name)));
            }
        }
        if twin.has_overflowed && query.selection.names.is_empty() {
            readout
                .failures
                .push(failure(format!("the twin{of_node} has had no room for some fields")));
        }
    }
    drop(judge);
    if readout.fields.is_empty() && (readout.failures.is_empty() || sox::is_request(request)) {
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
