//! Desired state: reads and updates of a twin's [state document](super::document), and the delta on its way to the thing.
//!
//! A desired value counts only while its author may control that parameter, so none outlives a right.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value as Json};

use super::document::{self, Leaf, State};
use super::shadow::{self, Asker};
use super::twin::TwinRow;
use super::twin_field::StoredField;
use super::{Protocol, calls_of, control, gateway, json, reports, sox, twin};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::registry::{NODE_BYTES_MAX, RecordRow};
use crate::rollouts::jobs;
use crate::route::{Request, service_of};
use crate::{Result, provisioning};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::levels;
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_pubsub::topic::things::ShadowTopic;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::control::SetRequest;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{self, Field, Generation, NodeRef, Selection, Value, ValueType};

/// `<state/>`: an iq get reads the document, and an iq set updates it.
pub(crate) fn request(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    if cx.engine.feature_level() < levels::EVERY_THING {
        let text = format!("desired states need feature level {}", levels::EVERY_THING);
        return Err(StanzaError::service_unavailable().with_text(text));
    }
    let (node, caller) = (NodeRef::of(&request.payload), &request.sender);
    let document = match request.stanza.kind == Kind::Iq(IqType::Get) {
        true => read(cx, &node, caller)?.map(|(_, state)| document::stamped(state.to_whole_json(), cx.now, None)),
        false => {
            let document = json::document(cx, request.payload.text().as_bytes())?;
            // A misspelt `version` would make the update unconditional.
            if let Some(name) = document
                .keys()
                .find(|name| !["state", "version", "clientToken"].contains(&name.as_str()))
            {
                return Err(iot::malformed(format!(
                    "an update has `state` and `version`, and no {name:?}"
                )));
            }
            let asker = Asker::new(caller, None, document::token(&document)?);
            update(cx, &node, &asker, &document)?
        }
    };
    let Some(document) = document else {
        return Ok(Reply::Refused(provisioning::denied()));
    };
    let state = node.onto(request.element("state")).with_text(document.to_string());
    Ok(match request.stanza.kind == Kind::Iq(IqType::Get) {
        true => Reply::Decision(state),
        false => Reply::With(state),
    })
}

/// The twin of a node, and what the caller may know of it; `None` if that is nothing. The owner may then have been asked.
pub(super) fn read(cx: &mut Evaluation<'_>, node: &NodeRef, caller: &BareJid) -> Result<Option<(TwinRow, State)>> {
    let Some(rights) = ask(cx, node, &query(Action::Read, node, caller))? else {
        return Ok(None);
    };
    let Some(twin) = TwinRow::of(cx, node)? else {
        return Ok(None);
    };
    cx.count(Activity::Bridge("twin"));
    let state = of(cx, &twin)?.within(&rights);
    Ok(Some((twin, state)))
}

/// Carries out an update, all of it or nothing, and returns what was accepted; `None` as in [`read`].
pub(super) fn update(
    cx: &mut Evaluation<'_>,
    node: &NodeRef,
    asker: &Asker<'_>,
    document: &Map<String, Json>,
) -> Result<Option<Json>> {
    let (mut changes, version) = (State::of_update(document, cx.now)?, document::version(document)?);
    let bytes = node.id.len() + node.source.len() + node.partition.len();
    at_most(NODE_BYTES_MAX, "bytes in the name of a node", bytes)?;
    check_size(cx, changes.desired.len().max(changes.reported.len()))?;
    // An owner may also delete the shadow.
    let owner_clears = document["state"].is_null()
        && RecordRow::governing(cx, node)?.is_some_and(|record| record.owner == asker.account.as_str());
    if !changes.reported.is_empty() && *asker.account != cx.home && !owner_clears {
        return Err(provisioning::denied().with_text("only the thing itself reports"));
    }
    let mut query = query(Action::Control, node, asker.account);
    let named = changes.desired.iter().filter(|change| !change.keys.is_empty());
    query.selection.names = named.map(Leaf::name).collect();
    let (Some(rights), Some(mut twin)) = (ask(cx, node, &query)?, TwinRow::of(cx, node)?) else {
        return Ok(None);
    };
    let before = of(cx, &twin)?;
    let replaces = document::replacing(&changes.desired);
    let replaced = before.desired.iter().filter(move |old| replaces(&old.keys));
    if !changes
        .desired
        .iter()
        .chain(replaced)
        .all(|leaf| rights.has_name(&leaf.name()))
    {
        return Ok(None);
    }
    check_version(&twin, version)?;
    for change in &mut changes.desired {
        change.by = asker.account.to_string();
    }
    twin.is_shadow |= asker.spelling.is_some();
    let after = apply(cx, twin, &before, &mut changes, Some(asker))?;
    if !changes.desired.is_empty() {
        cx.count(Activity::Bridge("desired"));
        push(cx, node, &after)?;
    }
    Ok(Some(document::stamped(changes.to_json(), cx.now, asker.token)))
}

/// Makes the next version of a twin, which `changes` then has too, and tells those that follow it.
pub(super) fn apply(
    cx: &mut Evaluation<'_>,
    mut twin: TwinRow,
    before: &State,
    changes: &mut State,
    asker: Option<&Asker<'_>>,
) -> Result<State> {
    twin.desired.clone_from(&before.desired);
    let replaces = document::replacing(&changes.desired);
    twin.desired.retain(move |old| !replaces(&old.keys));
    twin.desired.extend(document::set_by(&changes.desired).cloned());
    let (mut fields, timestamp) = (Vec::new(), date_time(cx.now));
    if !changes.reported.is_empty() {
        let replaces = document::replacing(&changes.reported);
        twin.fields.retain(|old| !replaces(&old.keys()));
    }
    for change in document::set_by(&changes.reported) {
        let field = Field {
            node: twin.node.clone(),
            ..Field::momentary(change.name(), change.to_value(), &*timestamp)
        };
        twin.fields.push(StoredField::of_leaf(&field, change));
        fields.push(field);
    }
    check_size(cx, twin.desired.len().max(twin.fields.len()))?;
    at_most(
        cx.limits.twin_bytes_max,
        "bytes in a twin",
        prost::Message::encoded_len(&twin),
    )?;
    twin.version += 1;
    changes.version = twin.version;
    twin.store(cx)?;
    // A report that ends a job takes its desired values along. The rest of them would be a new delta.
    if !fields.is_empty() && !twin.desired.is_empty() {
        jobs::follow(cx)?;
        twin = TwinRow::of(cx, &twin.node)?.unwrap_or(twin);
        changes.version = twin.version;
    }
    let after = of(cx, &twin)?;
    if twin.is_shadow || !changes.desired.is_empty() {
        shadow::announce(cx, &twin.node, [before, changes, &after], asker)?;
    }
    if !fields.is_empty() {
        cx.count(Activity::Bridge("reported"));
        reports::note(cx, &Vec::from_iter(fields.iter().cloned().map(Into::into)));
        sox::confirm(cx, &fields)?;
        sox::notify(cx, fields)?;
    }
    Ok(after)
}

/// Control that is accepted later than a desired value of the same name ends that value, which would undo it.
pub(super) fn supersede(cx: &mut Evaluation<'_>, set: &Selection) -> Result<()> {
    let device = [NodeRef::default()];
    for node in if set.nodes.is_empty() {
        &device[..]
    } else {
        &set.nodes[..]
    } {
        let Some(twin) = TwinRow::of(cx, node)?.filter(|twin| !twin.desired.is_empty()) else {
            continue;
        };
        let before = of(cx, &twin)?;
        let ended = before.desired.iter().filter(|leaf| set.has_name(&leaf.name()));
        let ended = ended.map(|leaf| Leaf {
            json: Json::Null.to_string(),
            at: cx.now,
            ..leaf.clone()
        });
        let mut changes = State {
            desired: ended.collect(),
            ..State::default()
        };
        if !changes.is_empty() {
            apply(cx, twin, &before, &mut changes, None)?;
        }
    }
    Ok(())
}

/// Deletes the desired values whose authors may no longer control them, so that a later rule brings none back.
pub(crate) fn prune(cx: &mut Evaluation<'_>) -> Result<()> {
    for node in desiring(cx)? {
        let Some(mut twin) = TwinRow::of(cx, &node)? else {
            continue;
        };
        let desired = of(cx, &twin)?.desired;
        if desired.len() < twin.desired.len() {
            (twin.desired, twin.version) = (desired, twin.version + 1);
            twin.store(cx)?;
        }
    }
    Ok(())
}

/// The nodes that have desired values, up to `limits.things.nodes_per_request_max`.
pub(crate) fn desiring(cx: &Evaluation<'_>) -> Result<Vec<NodeRef>> {
    let term = IndexTerm::mention(cx.home.as_str()).bytes(&cx.key::<TwinRow>(""));
    let entries = cx.find(&term, &[], cx.limits.nodes_per_request_max)?.into_iter();
    entries.map(|(_, key)| Ok(cx.existing::<TwinRow>(&key)?.node)).collect()
}

/// A thing that has returned gets the delta of a node: as control, or on the topic of its shadow if that is what this
/// filter of its client is for.
pub(crate) fn remind(cx: &mut Evaluation<'_>, node: &NodeRef, filter: Option<&str>) -> Result<()> {
    let Some(twin) = TwinRow::of(cx, node)? else {
        return Ok(());
    };
    let state = of(cx, &twin)?;
    match filter {
        Some(filter) => shadow::remind(cx, node, &state, filter),
        None => push(cx, node, &state),
    }
}

/// The values of a twin, without those that are desired by a caller that may no longer control them.
pub(super) fn of(cx: &Evaluation<'_>, twin: &TwinRow) -> Result<State> {
    let mut state = State {
        reported: twin.reported(cx)?,
        version: twin.version,
        ..State::default()
    };
    let mut known = BTreeMap::new();
    for leaf in &twin.desired {
        if !leaf.by.is_empty() && !known.contains_key(&leaf.by) {
            let author = BareJid::parse(&leaf.by).map_err(unreadable)?;
            let rights = match author == cx.home {
                true => Some(Selection::default()),
                false => provisioning::lasting_rights_at(cx, &query(Action::Control, &twin.node, &author), &twin.node)?,
            };
            known.insert(&leaf.by, rights);
        }
        let counts = match known.get(&leaf.by) {
            Some(rights) => rights.as_ref().is_some_and(|rights| rights.has_name(&leaf.name())),
            // A token cannot be challenged again.
            None => u128::from(cx.now.saturating_sub(leaf.at)) < cx.limits.answer_timeout.as_micros(),
        };
        state.desired.extend(counts.then(|| leaf.clone()));
    }
    Ok(state)
}

/// What an account may do with the state of a node. The thing itself may do everything.
pub(super) fn rights(
    cx: &Evaluation<'_>,
    action: Action,
    node: &NodeRef,
    account: &BareJid,
) -> Result<Option<Selection>> {
    match *account == cx.home {
        true => Ok(Some(Selection::default())),
        false => provisioning::rights_at(cx, &query(action, node, account), node),
    }
}

/// Whether the owner lets an account get the messages of a shadow's topic, or make the request that the topic stands for.
/// The topics of a name that is no thing's are ordinary ones.
pub(crate) fn allows_at_shadow(
    cx: &Evaluation<'_>,
    topic: ShadowTopic<'_>,
    account: &BareJid,
    is_reading: bool,
) -> Result<bool> {
    if *account == cx.home || cx.all::<RecordRow>("", 1)?.is_empty() {
        return Ok(true);
    }
    let node = NodeRef::new(topic.name);
    // A metered contract allows requests, and no announcements.
    let may_request = |action| provisioning::lasting_rights_at(cx, &query(action, &node, account), &node);
    Ok(match (is_reading, topic.action) {
        (true, "get/accepted") | (false, "get") => may_request(Action::Read)?.is_some(),
        (false, "update") => may_request(Action::Control)?.is_some(),
        (false, "delete") => RecordRow::governing(cx, &node)?.is_some_and(|record| record.owner == account.as_str()),
        (true, action) if !action.ends_with("/rejected") => rights(cx, Action::Read, &node, account)?.is_some(),
        _ => true,
    })
}

/// `conflict` unless the twin has the version that a request expects.
pub(super) fn check_version(twin: &TwinRow, expected: Option<u64>) -> Result<()> {
    match expected.filter(|expected| *expected != twin.version) {
        Some(expected) => {
            Err(StanzaError::conflict().with_text(format!("the version is {}, not {expected}", twin.version)))
        }
        None => Ok(()),
    }
}

/// Refuses more fields than a twin keeps.
pub(super) fn check_size(cx: &Evaluation<'_>, fields: usize) -> Result<()> {
    at_most(
        cx.limits.twin_fields_max,
        "fields (limits.things.twin_fields_max)",
        fields,
    )
}

/// As [`rights`]; where no rule says, the owner is asked.
fn ask(cx: &mut Evaluation<'_>, node: &NodeRef, query: &Query) -> Result<Option<Selection>> {
    if query.caller != cx.home && provisioning::decide(cx, query)?.is_none() {
        return Ok(None);
    }
    rights(cx, query.action, node, &query.caller)
}

fn query(action: Action, node: &NodeRef, caller: &BareJid) -> Query {
    Query {
        action,
        caller: caller.clone(),
        selection: Selection {
            nodes: nodes(node),
            ..Selection::default()
        },
    }
}

fn nodes(node: &NodeRef) -> Vec<NodeRef> {
    Vec::from_iter((!node.is_device()).then(|| node.clone()))
}

/// Sends a thing that is awake the delta as a control request of the service, in whatever it speaks. That replaces the
/// last such request.
fn push(cx: &mut Evaluation<'_>, node: &NodeRef, state: &State) -> Result<()> {
    let (delta, nodes) = (state.delta(), nodes(node));
    let protocol = Protocol::of_thing(cx).ok().filter(|_| !delta.is_empty());
    let is_awake = match protocol {
        None => false,
        Some(Protocol::Json) => cx.hears_json() || (gateway::is_awake(cx) && !shadow::hears_delta(cx, node)?),
        Some(protocol) => control::is_awake(cx, protocol, &nodes)?,
    };
    let (true, Some(service), Some(twin)) = (is_awake, service_of(&cx.home), iot::twin::twin_of(&cx.home)) else {
        return Ok(());
    };
    let known = match protocol {
        Some(Protocol::Json) => Vec::new(),
        _ => twin::fields(cx, std::slice::from_ref(node))?,
    };
    let known = BTreeMap::from_iter(known.iter().map(|(field, _)| (&field.name, &field.value)));
    let parameter = |leaf: &Leaf| {
        let (name, value) = (leaf.name(), leaf.to_value());
        let field = known.get(&name).copied();
        (name, typed(value, field))
    };
    let set = SetRequest {
        parameters: delta.iter().map(parameter).collect(),
        nodes,
        ..SetRequest::default()
    };
    let stanza = Stanza::iq(IqType::Set, "delta", Some(&set.to_element(Generation::Xep)));
    let request = Request::read(Arc::new(stanza.with_from(service).with_to(twin)), None)?;
    for call in calls_of(cx, &request, Purpose::Set)? {
        if call.nodes == set.nodes {
            call.end(cx)?;
        }
    }
    let call = CallRow::new(cx, Purpose::Set, &request)?;
    match control::send(cx, call, &request) {
        // Too many requests wait for the thing. It gets the delta when it returns.
        Err(error) if error.condition == Condition::ResourceConstraint => Ok(()),
        sent => sent,
    }
}

/// JSON has fewer types than XEP-0325, so a value takes that of the field of its name where it fits.
fn typed(value: Value, field: Option<&Value>) -> Value {
    use ValueType::{Boolean, Int, Long, Number, String};
    match field.map(|field| (field, value.type_, field.type_)) {
        Some((_, String, Boolean | Int | Long | Number)) | None => value,
        Some((field, Int | Long, Number) | (field, Int, Long) | (field, String, _)) => Value {
            text: value.text,
            ..field.clone()
        },
        Some(_) => value,
    }
}
