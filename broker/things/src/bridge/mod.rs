//! Bridge: a caller speaks to a twin in any generation, and the service speaks to the thing in the thing's.
//!
//! The owner's rules are applied before the thing is asked, and again to everything that comes back. Both directions
//! are durable effects of the thing's shard, so an iq result and the messages that follow it stay in order.

pub(super) mod commanded;
pub(super) mod control;
mod document;
pub(super) mod gateway;
pub(super) mod job_state;
pub(super) mod json;
pub(super) mod read;
pub(super) mod reports;
mod shadow;
pub(super) mod sox;
pub(super) mod state;
pub(super) mod twin;
mod twin_field;
mod twin_pages;

use super::calls::{self, CallRow, Purpose};
use super::evaluation::{Evaluation, Reply};
use super::route::Request;
use super::{Result, notices, profiles, provisioning, registry};
use heronry_broker_engine::engine::Activity;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::provisioning::Query;
use heronry_xmpp::xep::iot::{self, Generation};
use heronry_xmpp::xml::Element;

/// What the ids of messages for a call begin with: an error for one of them ends the call.
const MESSAGE_ID: &str = "call-";

/// What a thing speaks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Iq(Generation),
    /// It publishes its values and cannot be asked for them.
    Sox,
    /// Likewise, in JSON over MQTT.
    Json,
    /// Likewise, in topics and payloads of its own.
    Profile,
}

impl Protocol {
    fn named(cx: &Evaluation<'_>, name: &str) -> Option<Self> {
        let generation =
            Generation::named(name).filter(|generation| cx.engine.config().things.generations.contains(generation));
        generation
            .map(Self::Iq)
            .or_else(|| (name == "sox").then_some(Self::Sox))
            .or_else(|| (name == json::NAME).then_some(Self::Json))
            .or_else(|| (name == profiles::BRIDGE).then_some(Self::Profile))
    }

    fn of_thing(cx: &Evaluation<'_>) -> Result<Self> {
        Self::named(cx, &cx.device()?.bridge)
            .ok_or_else(|| StanzaError::service_unavailable().with_text("the thing has not accepted the bridge"))
    }

    fn generation(self) -> Result<Generation> {
        match self {
            Self::Iq(generation) => Ok(generation),
            Self::Sox => {
                Err(StanzaError::feature_not_implemented()
                    .with_text("a Sensor-Over-XMPP thing can only be read and set"))
            }
            Self::Profile => {
                Err(StanzaError::feature_not_implemented().with_text("a thing with a profile can only be read and set"))
            }
            Self::Json => {
                Err(StanzaError::feature_not_implemented()
                    .with_text("a thing that speaks JSON can only be read and set"))
            }
        }
    }
}

/// A thing accepts the bridge in a generation, or withdraws with `none`.
pub(super) fn accept(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let name = match iot::required(&request.payload, "generation")? {
        "none" => "",
        profiles::BRIDGE => {
            let (profile, name) = (
                iot::required(&request.payload, "profile")?,
                request.payload.attr("name"),
            );
            return profiles::accept(cx, profile, name).map(|()| Reply::Done);
        }
        name if matches!(Protocol::named(cx, name), Some(Protocol::Iq(_) | Protocol::Sox)) => name,
        _ => {
            return Err(iot::malformed(
                "generation is sox, profile, none, or one of those in [things] generations",
            ));
        }
    };
    registry::check_registered(cx)?;
    if cx.device()?.bridge.is_empty() != name.is_empty() {
        notices::clear_cache(cx)?;
    }
    cx.change_device(|device| {
        device.speaks_from(request);
        device.bridge = name.to_owned();
    })?;
    Ok(Reply::Done)
}

/// A message for a caller has come back: its resource is gone.
pub(super) fn undeliverable(cx: &mut Evaluation<'_>, error: &Request) -> Result<Reply> {
    let id = error.stanza.id.as_deref().and_then(|id| id.strip_prefix(MESSAGE_ID));
    if let Some(call) = CallRow::find(cx, id.unwrap_or_default())?.filter(|call| call.caller == error.from.as_str()) {
        read::abandon(cx, &call)?;
    }
    Ok(Reply::Done)
}

/// Sends the caller a message whose id names the call, so that an error about it ends the call.
fn send_for_call(cx: &mut Evaluation<'_>, call: &CallRow, request: &Request, payload: &Element) {
    let id = format!("{MESSAGE_ID}{}", call.id());
    cx.caused.stanzas.push(request.message([payload]).with_id(id));
}

/// Goes on with a request if the owner allows any of it. Only then does a caller learn anything about the thing.
fn if_allowed(
    cx: &mut Evaluation<'_>,
    request: &Request,
    query: &Query,
    go_on: impl FnOnce(&mut Evaluation<'_>, Protocol) -> Result<Reply>,
) -> Result<Reply> {
    if provisioning::challenges(cx, request, query)? {
        return Ok(Reply::Later);
    }
    match provisioning::decide(cx, query)? {
        Some(_) => go_on(cx, Protocol::of_thing(cx)?),
        None => Ok(Reply::Refused(provisioning::denied())),
    }
}

/// The calls that the sender of a request has under way for one purpose.
fn calls_of(cx: &Evaluation<'_>, request: &Request, purpose: Purpose) -> Result<Vec<CallRow>> {
    let mut calls = calls::with_purpose(cx, purpose)?;
    calls.retain(|call| call.caller == request.from.as_str());
    Ok(calls)
}

/// The thing's result; or its error, in the caller's generation; or the error for its silence.
fn result_of<'r>(cx: &mut Evaluation<'_>, request: &Request, answer: Option<&'r Request>) -> Result<&'r Request> {
    let Some(answer) = answer else {
        cx.count(Activity::Bridge("timeout"));
        return Err(StanzaError::remote_server_timeout().with_text("the thing has not answered"));
    };
    match answer.stanza.stanza_error() {
        Some(error) => Err(StanzaError::from_element(&iot::control::translated(
            &error.to_element(),
            request.generation,
        ))),
        None => Ok(answer),
    }
}

pub(super) fn asleep() -> StanzaError {
    StanzaError::recipient_unavailable().with_text("the thing is asleep")
}
