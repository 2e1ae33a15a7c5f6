//! Things that speak JSON through a gateway (`docs/connect/http.md`): `<json request='…'/>` has what an MQTT client
//! publishes below `$things/`, or fetches the events.
//!
//! Events are made from the rows when they are fetched, under the rules of that moment. So a gateway keeps none, and
//! each request may come through another. A headline without content tells the sessions of gateways to fetch again.

use serde_json::{Value as Json, json};

use super::twin::TwinRow;
use super::{control, json as thing, state};
use crate::calls;
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::registry;
use crate::registry::RecordRow;
use crate::rollouts::jobs;
use crate::route::{Request, service_of};
use crate::{Result, commands, provisioning};
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::levels;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::registry::Notice;
use heronry_xmpp::xep::iot::{self, NodeRef};

/// What the resources of gateways begin with.
const RESOURCE: &str = "gateway-";

/// Bytes of control requests, and of jobs, beyond which the others wait for the next fetch.
const FETCH_BYTES: usize = 32 << 10;

/// What [`fetched_owner`](crate::device::DeviceRow::fetched_owner) is for a thing that was disowned.
const DISOWNED: &str = "@";

/// `<json/>`. Its text is a document, and so is that of a result.
pub(crate) fn request(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    if cx.engine.feature_level() < levels::EVERY_THING {
        let text = format!("things in JSON need feature level {}", levels::EVERY_THING);
        return Err(StanzaError::service_unavailable().with_text(text));
    }
    let document = request.payload.text();
    let answer = match iot::required(&request.payload, "request")? {
        "events" => fetch(cx)?,
        "adopt" if is_claimable_or_claimed(cx)? => {
            thing::accept(cx)?;
            registration(cx)?
        }
        "adopt" | "register" => {
            thing::act(cx, request, "register", document.as_bytes())?;
            registration(cx)?
        }
        action => {
            thing::act(cx, request, action, document.as_bytes())?;
            if action == "answer" && !calls::with_purpose(cx, Purpose::Set)?.is_empty() {
                // The last fetch may have had no room for these.
                nudge(cx);
            }
            return Ok(Reply::Done);
        }
    };
    Ok(Reply::With(request.element("json").with_text(answer.to_string())))
}

/// Whether the home has a session at a gateway, which it has for a while after each request.
pub(crate) fn is_awake(cx: &Evaluation<'_>) -> bool {
    sessions(cx).next().is_some()
}

/// Tells the gateways that the home has another event.
pub(crate) fn nudge(cx: &mut Evaluation<'_>) {
    for session in sessions(cx) {
        cx.send(&session.full, Stanza::message(MessageType::Headline, []));
    }
}

fn sessions<'a>(cx: &Evaluation<'a>) -> impl Iterator<Item = &'a Session> + use<'a> {
    cx.sessions()
        .filter(|session| session.is_attached() && is_of_gateway(session))
}

/// Whether a gateway holds the session for its device.
pub(crate) fn is_of_gateway(session: &Session) -> bool {
    session.full.resource().starts_with(RESOURCE)
}

fn is_claimable_or_claimed(cx: &Evaluation<'_>) -> Result<bool> {
    match RecordRow::of(cx, &NodeRef::default())? {
        Some(record) => Ok(!matches!(registry::standing(&record)?, Some(Notice::Disowned(_)))),
        None => Ok(false),
    }
}

/// The answer to a registration. An owner that it names is no event afterwards.
fn registration(cx: &mut Evaluation<'_>) -> Result<Json> {
    let owner = RecordRow::of(cx, &NodeRef::default())?.unwrap_or_default().owner;
    cx.change_device(|device| device.fetched_owner.clone_from(&owner))?;
    Ok(match owner.is_empty() {
        true => json!({"claimed": false}),
        false => json!({"claimed": true, "owner": owner}),
    })
}

/// The `events`, and whether they are `urgent`: one that only repeats `disowned`, or a running job, lets a long poll go on waiting.
fn fetch(cx: &mut Evaluation<'_>) -> Result<Json> {
    let record = thing::record(cx)?;
    thing::adopt(cx)?;
    if !cx.speaks_json()? {
        return Err(StanzaError::conflict().with_text("the thing speaks another protocol; register it again"));
    }
    let is_disowned = matches!(registry::standing(&record)?, Some(Notice::Disowned(_)));
    let owner = if is_disowned { DISOWNED } else { &*record.owner };
    let is_news = cx.device()?.fetched_owner != owner && !owner.is_empty();
    cx.change_device(|device| owner.clone_into(&mut device.fetched_owner))?;
    let mut events = Vec::new();
    if is_disowned {
        events.push(json!({"event": "disowned"}));
    } else if is_news {
        events.push(json!({"event": "claimed", "owner": owner}));
    }
    let mut requests = control_requests(cx)?;
    requests.extend(commands::delivery::fetch(cx)?);
    let mut is_urgent = is_news || !requests.is_empty();
    events.extend(requests);
    let mut bytes = 0;
    for (job, is_new) in jobs::fetch(cx)? {
        if bytes < FETCH_BYTES {
            (bytes, is_urgent) = (bytes + job.to_string().len(), is_urgent || is_new);
            events.push(job);
        }
    }
    Ok(json!({"events": events, "urgent": is_urgent}))
}

/// The control requests that the thing has not answered, the oldest first.
fn control_requests(cx: &mut Evaluation<'_>) -> Result<Vec<Json>> {
    for call in calls::waiting_sets(cx)? {
        if call.first_sent().is_none() && !commands::is_held(cx, &call.id())? {
            control::offer(cx, &call.id(), None)?;
            commands::stir(cx)?;
        }
    }
    remind(cx)?;
    let (mut events, mut bytes) = (Vec::new(), 0);
    for call in calls::with_purpose(cx, Purpose::Set)? {
        if bytes < FETCH_BYTES && call.session == thing::NAME.as_bytes() && call.deadline > cx.now {
            let event = allowed_event(cx, &call)?;
            bytes += event.as_ref().map_or(0, |event| event.to_string().len());
            events.extend(event);
        }
    }
    Ok(events)
}

/// The event for what the caller may still set. If that is nothing, the call ends.
fn allowed_event(cx: &mut Evaluation<'_>, call: &CallRow) -> Result<Option<Json>> {
    let request = call.reopen(cx)?;
    let mut set = control::set_request(cx, &request)?;
    set.parameters.retain(|(name, _)| call.names.contains(name));
    let allowed = provisioning::allowed(cx, &control::query(&request, set.selection()))?;
    let Some(allowed) = allowed else {
        return control::report(cx, call, &request, Err(provisioning::denied())).map(|()| None);
    };
    set.restrict(&allowed);
    if is_delta(cx, call) {
        // Desired values, too, end with the right of their author.
        let delta = delta(cx, &set.nodes.first().cloned().unwrap_or_default())?;
        set.parameters
            .retain(|(name, _)| delta.iter().any(|(desired, _)| desired == name));
    }
    if set.parameters.is_empty() {
        return call.end(cx).map(|()| None);
    }
    Ok(Some(thing::set_event(call, &set)))
}

/// Offers each delta that is new. One that the thing has not brought about is offered again once an answer would be
/// overdue, since a thing that polls never returns in the way that a connection does.
fn remind(cx: &mut Evaluation<'_>) -> Result<()> {
    let (now, since) = (cx.now, cx.device()?.fetched_delta);
    let is_overdue = u128::from(now.saturating_sub(since)) > cx.limits.answer_timeout.as_micros();
    for node in state::desiring(cx)? {
        if !delta(cx, &node)?.iter().any(|(_, at)| is_overdue || *at > since) {
            continue;
        }
        let is_for_node = |call: &CallRow| {
            call.nodes
                .first()
                .map_or_else(|| node.is_device(), |first| *first == node)
        };
        let is_under_way = |call: &CallRow| is_delta(cx, call) && is_for_node(call) && call.deadline > now;
        if !calls::with_purpose(cx, Purpose::Set)?.iter().any(is_under_way) {
            state::remind(cx, &node, None)?;
        }
        cx.change_device(|device| device.fetched_delta = now)?;
    }
    Ok(())
}

/// The names in the delta of a node, each with the time when it was desired.
fn delta(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Vec<(String, u64)>> {
    let Some(twin) = TwinRow::of(cx, node)? else {
        return Ok(Vec::new());
    };
    let delta = state::of(cx, &twin)?.delta();
    Ok(delta.iter().map(|leaf| (leaf.name(), leaf.at)).collect())
}

fn is_delta(cx: &Evaluation<'_>, call: &CallRow) -> bool {
    service_of(&cx.home).is_some_and(|service| service.as_str() == call.caller)
}
