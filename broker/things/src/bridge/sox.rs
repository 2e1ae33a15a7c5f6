//! Sensor-Over-XMPP through the bridge: for its things and callers, a twin is a pubsub service with the nodes `ID_meta`
//! and `ID_data` (§4.1).

use super::{Protocol, calls_of, control, if_allowed, read, send_for_call, twin};
use crate::Result;
use crate::calls;
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::provisioning::CommandPermit;
use crate::route::Request;
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::profiles::values::distance;
use heronry_xmpp::stanza::{IqType, Kind, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::control::SetRequest;
use heronry_xmpp::xep::iot::sensor_data::Readout;
use heronry_xmpp::xep::iot::{self, Field, NodeRef, Value, sox};
use heronry_xmpp::xep::pubsub;
use heronry_xmpp::xml::Element;

/// The id of the one item of each node.
const ITEM: &str = "current";

/// A pubsub request to a twin.
pub(crate) fn request(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let (action, node) = action(request)?;
    let is_of_thing = request.sender == cx.home;
    match (request.stanza.kind == Kind::Iq(IqType::Set), action.name()) {
        (false, "items") => read::read(cx, request),
        (true, "create") if is_of_thing => Protocol::of_thing(cx).map(|_| Reply::Done),
        (true, "publish") if is_of_thing => published(cx, item(request)?),
        (true, "publish") => control::set(cx, request),
        (true, "subscribe") if is_of_thing => {
            Protocol::of_thing(cx)?;
            cx.change_device(|device| device.sox_node = node.to_owned())?;
            Ok(subscribed(request, node, request.from.as_str()))
        }
        (true, "subscribe") if !is_for_metadata(request) => if_allowed(cx, request, &read::query(request)?, |cx, _| {
            unsubscribe(cx, request)?;
            let mut call = CallRow::new(cx, Purpose::Watch, request)?;
            (call.replied, call.deadline) = (true, cx.after(cx.limits.lifetime_max));
            call.store(cx)?;
            Ok(subscribed(request, node, request.from.as_str()))
        }),
        (true, "unsubscribe") => unsubscribe(cx, request),
        _ => Err(StanzaError::feature_not_implemented()),
    }
}

pub(super) fn is_request(request: &Request) -> bool {
    request.payload.ns() == pubsub::NS
}

pub(super) fn is_for_metadata(request: &Request) -> bool {
    is_request(request) && action(request).is_ok_and(|(_, node)| node.ends_with("_meta"))
}

/// The result of a request for items.
pub(super) fn items(request: &Request, fields: &[Field]) -> Result<Element> {
    let (_, node) = action(request)?;
    let payload = node
        .strip_suffix("_meta")
        .map_or_else(|| sox::values(fields), |id| sox::device(id, fields));
    Ok(request
        .element("pubsub")
        .with_child(one_item(pubsub::NS, node, ITEM, payload)))
}

/// Values to set as parameters. They have no declared type, so each gets that of the twin's field of its name.
pub(super) fn set_request(cx: &Evaluation<'_>, request: &Request) -> Result<SetRequest> {
    let mut parameters = sox::parse_settings(item(request)?)?;
    let known = twin::fields(cx, &[]).unwrap_or_default();
    for (name, value) in &mut parameters {
        if let Some((field, _)) = known.iter().find(|(field, _)| field.name == *name) {
            *value = Value {
                text: std::mem::take(&mut value.text),
                ..field.value.clone()
            };
        }
    }
    Ok(SetRequest {
        parameters,
        ..SetRequest::default()
    })
}

/// §4.4.1: the thing is notified of the values to set, and confirms by publishing them.
pub(super) fn actuate(
    cx: &mut Evaluation<'_>,
    _: &CommandPermit<'_>,
    mut call: CallRow,
    thing: &Session,
    set: &SetRequest,
) -> Result<()> {
    call.store_sent(cx, &thing.id.to_bytes())?;
    let node = Some(cx.device()?.sox_node).filter(|node| !node.is_empty());
    let node = node.unwrap_or_else(|| format!("{}_data", cx.home.local().unwrap_or_default()));
    let settings = event(&node, ITEM, sox::settings(&set.parameters));
    let message = Stanza::message(MessageType::Headline, [&settings]).with_to(&thing.full);
    let twin = iot::twin::twin_of(&cx.home);
    cx.caused.stanzas.extend(twin.map(|twin| message.with_from(twin)));
    Ok(())
}

/// Gives subscribers the new values that they may have.
pub(super) fn notify(cx: &mut Evaluation<'_>, fields: Vec<Field>) -> Result<()> {
    let all = Readout {
        fields,
        ..Readout::default()
    };
    for call in calls::with_purpose(cx, Purpose::Watch)? {
        let (request, mut readout) = (call.request()?, all.clone());
        // The proofs of this evaluation are another caller's.
        let proofs = std::mem::replace(&mut cx.proofs, call.proofs.clone());
        read::restrict(cx, &read::query(&request)?, &mut readout)?;
        cx.proofs = proofs;
        if !readout.fields.is_empty() {
            let event = event(action(&request)?.1, ITEM, sox::values(&readout.fields));
            send_for_call(cx, &call, &request, &event);
        }
    }
    Ok(())
}

/// A notification of one item (XEP-0060 §7.1.2.1).
pub(crate) fn event(node: &str, id: &str, payload: Element) -> Element {
    Element::new("event", pubsub::NS_EVENT).with_child(one_item(pubsub::NS_EVENT, node, id, payload))
}

/// The result of a subscription (XEP-0060 §6.1.2).
pub(crate) fn subscribed(request: &Request, node: &str, jid: &str) -> Reply {
    let subscription = request
        .element("subscription")
        .with_attr("node", node)
        .with_attr("jid", jid)
        .with_attr("subscription", "subscribed");
    Reply::With(request.element("pubsub").with_child(subscription))
}

/// The thing publishes its description (§4.2) or values (§4.3); a field of the twin has both.
fn published(cx: &mut Evaluation<'_>, payload: &Element) -> Result<Reply> {
    Protocol::of_thing(cx)?;
    let known = twin::fields(cx, &[NodeRef::default()])?;
    let known = |name: &str| known.iter().map(|(field, _)| field).find(|field| field.name == name);
    if payload.name() == "device" {
        let mut described = sox::parse_device(payload)?;
        // A value is in the unit that it was published in, so it does not outlive its description.
        described
            .retain(|new| known(&new.name).is_none_or(|old| (&old.unit, old.writable) != (&new.unit, new.writable)));
        return twin::store(cx, &described).map(|()| Reply::Done);
    }
    let mut fields = sox::parse_values(payload, &date_time(cx.now))?;
    for field in &mut fields {
        if let Some(old) = known(&field.name) {
            (field.unit, field.writable) = (old.unit.clone(), old.writable);
        }
    }
    twin::update(cx, &fields)?;
    confirm(cx, &fields).map(|()| Reply::Done)
}

/// A parameter counts as set when the thing publishes the value that was asked for.
pub(super) fn confirm(cx: &mut Evaluation<'_>, fields: &[Field]) -> Result<()> {
    let calls = calls::with_purpose(cx, Purpose::Set)?.into_iter();
    for mut call in calls.filter(|call| !call.session.is_empty()) {
        let (request, node) = (call.request()?, call.nodes.first().cloned().unwrap_or_default());
        for (name, wanted) in control::set_request(cx, &request)?.parameters {
            let is_wanted = |value: &Value| value.text == wanted.text || distance(value, &wanted) == Some(0.0);
            let is_open = call.names.contains(&name) && !call.confirmed.contains(&name);
            let confirms = |field: &Field| field.node == node && field.name == name && is_wanted(&field.value);
            if is_open && fields.iter().any(confirms) {
                call.confirmed.push(name);
            }
        }
        match call.names.iter().all(|name| call.confirmed.contains(name)) {
            true => control::conclude(cx, &call, &request, None)?,
            false => call.store(cx)?,
        }
    }
    Ok(())
}

fn unsubscribe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    calls_of(cx, request, Purpose::Watch)?
        .iter()
        .try_for_each(|call| call.end(cx))?;
    Ok(Reply::Done)
}

/// What a request does, and to which node.
fn action(request: &Request) -> Result<(&Element, &str)> {
    let action = request.payload.children().next().ok_or_else(StanzaError::bad_request)?;
    Ok((action, iot::required(action, "node")?))
}

fn item(request: &Request) -> Result<&Element> {
    let item = action(request)?.0.child("item", pubsub::NS);
    let payload = item.and_then(|item| item.children().find(|payload| payload.ns() == sox::NS));
    payload.ok_or_else(|| iot::malformed("a twin takes only Sensor-Over-XMPP items"))
}

fn one_item(ns: &'static str, node: &str, id: &str, payload: Element) -> Element {
    let item = Element::new("item", ns).with_attr("id", id).with_child(payload);
    Element::new("items", ns).with_attr("node", node).with_child(item)
}
