//! Control through the bridge: at once, or when the thing wakes. Also control forms and the operations of
//! concentrators.

use super::{Protocol, asleep, if_allowed, json, result_of, sox, state};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::provisioning::CommandPermit;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::{Result, commands, profiles, provisioning};
use heronry_broker_engine::engine::Activity;
use heronry_xmpp::stanza::{IqType, Kind, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::control::{self, SetRequest};
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{self, Interface, NS_HERONRY, NodeRef, Selection, concentrator};
use heronry_xmpp::xml::Element;

/// `<set/>`, or Sensor-Over-XMPP values to set. Only a caller that says `<wait/>` gets a result before anything is set.
pub(crate) fn set(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let query = query(request, set_request(cx, request)?.selection());
    if query.selection.names.is_empty() {
        return Err(iot::malformed("there is no parameter to set"));
    }
    let seconds = |wait| iot::integer(wait, "seconds")?.ok_or_else(|| iot::missing(wait, "seconds"));
    let wait = request.payload.child("wait", NS_HERONRY).map(seconds).transpose()?;
    if_allowed(cx, request, &query, |cx, protocol| {
        let mut call = CallRow::new(cx, Purpose::Set, request)?;
        let mut reply = Reply::Later;
        if let Some(seconds) = wait {
            (call.replied, call.deadline) = (true, cx.after(cx.lifetime(seconds)));
            let queued = Element::new("queued", NS_HERONRY).with_attr("id", call.id());
            call.store(cx)?;
            reply = Reply::With(queued.with_attr("expires", date_time(call.deadline)));
        }
        if let Some(allowed) = provisioning::allowed(cx, &query)? {
            state::supersede(cx, &allowed)?;
        }
        let is_held = wait.is_some() && commands::is_held(cx, &call.id())?;
        match !is_held && is_awake(cx, protocol, &query.selection.nodes)? {
            true => send(cx, call, request)?,
            false if wait.is_some() => cx.count(Activity::Bridge("queued")),
            false => return Err(asleep()),
        }
        Ok(reply)
    })
}

/// A waiting `set` has its turn in the [line](commands::line::offer), and is sent if the thing would get it. One that
/// has `returned` gets an unanswered one again.
pub(crate) fn offer(cx: &mut Evaluation<'_>, id: &str, returned: Option<&str>) -> Result<()> {
    let Some(call) = CallRow::find(cx, id)?.filter(|call| call.deadline > cx.now) else {
        return Ok(());
    };
    let request = call.reopen(cx)?;
    let is_due = match Protocol::of_thing(cx) {
        Ok(Protocol::Profile) => return profiles::commands::offer(cx, &call, &request, returned),
        Ok(Protocol::Json) => json::is_awake(cx, &set_request(cx, &request)?.nodes)?,
        _ => cx.awake()?.is_some_and(|thing| call.session != thing.id.to_bytes()),
    };
    if is_due { send(cx, call, &request) } else { Ok(()) }
}

/// Whether the thing would get control for these nodes now.
pub(super) fn is_awake(cx: &Evaluation<'_>, protocol: Protocol, nodes: &[NodeRef]) -> Result<bool> {
    match protocol {
        Protocol::Iq(_) | Protocol::Sox => Ok(cx.awake()?.is_some()),
        Protocol::Json => json::is_awake(cx, nodes),
        // That depends on the topics of the commands, so `actuate` finds out.
        Protocol::Profile => Ok(true),
    }
}

/// Sends a thing that [is awake](is_awake) the part of the request that is allowed at this moment.
pub(crate) fn send(cx: &mut Evaluation<'_>, call: CallRow, request: &Request) -> Result<()> {
    let set = set_request(cx, request)?;
    let query = query(request, set.selection());
    match (Protocol::of_thing(cx), provisioning::may_command(cx, &query)?) {
        (Ok(protocol), Some(permit)) => command(cx, (call, request), (protocol, set), permit),
        (Ok(_), None) => report(cx, &call, request, Err(provisioning::denied())),
        (Err(error), _) => report(cx, &call, request, Err(error)),
    }
}

/// Gives the thing a command in its own protocol.
fn command(
    cx: &mut Evaluation<'_>,
    (mut call, request): (CallRow, &Request),
    (protocol, mut set): (Protocol, SetRequest),
    permit: CommandPermit<'_>,
) -> Result<()> {
    set.restrict(permit.object());
    set.tokens.clear();
    (call.nodes, call.names) = (permit.object().nodes.clone(), permit.object().names.clone());
    call.deadline = call.deadline.max(cx.after(cx.limits.answer_timeout));
    cx.count(Activity::Bridge("relayed"));
    let thing = cx.awake()?.ok_or_else(asleep);
    match protocol {
        Protocol::Iq(generation) => call.ask(cx, thing?, IqType::Set, &set.to_element(generation)),
        Protocol::Json => json::actuate(cx, &permit, call, request, &set),
        Protocol::Profile => profiles::commands::actuate(cx, &permit, call, request),
        Protocol::Sox if set.form.is_none() && set.nodes.is_empty() => sox::actuate(cx, &permit, call, thing?, &set),
        Protocol::Sox => {
            let error = iot::malformed("a Sensor-Over-XMPP thing has no forms and no nodes");
            report(cx, &call, request, Err(error))
        }
    }
}

/// The thing has answered, or the call's time is over.
pub(crate) fn conclude(
    cx: &mut Evaluation<'_>,
    call: &CallRow,
    request: &Request,
    answer: Option<&Request>,
) -> Result<()> {
    let outcome = if call.session.is_empty() {
        Err(asleep().with_text("the thing has not woken in time; nothing was set"))
    } else if !call.confirmed.is_empty() {
        Ok(Selection {
            nodes: call.nodes.clone(),
            names: call.confirmed.clone(),
            ..Selection::default()
        })
    } else {
        result_of(cx, request, answer).and_then(|answer| what_was_set(call, &answer.payload))
    };
    report(cx, call, request, outcome)
}

/// `<getForm/>` for callers that may control, and the operations of a concentrator for its owner.
pub(crate) fn browse(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let ask = |cx: &mut Evaluation<'_>, payload: Element| {
        let (thing, Kind::Iq(type_)) = (cx.awake()?.ok_or_else(asleep)?, request.stanza.kind) else {
            return Err(StanzaError::bad_request());
        };
        CallRow::new(cx, Purpose::Browse, request)?.ask(cx, thing, type_, &payload)?;
        cx.count(Activity::Bridge("relayed"));
        Ok(Reply::Later)
    };
    if request.interface == Some(Interface::Control) {
        let query = query(request, Selection::of(&request.payload)?);
        return if_allowed(cx, request, &query, |cx, protocol| {
            let payload = control::form_request(protocol.generation()?, &form_rights(cx, request)?.nodes);
            ask(cx, payload)
        });
    }
    if cx.has_profile()? {
        return profiles::nodes::browse(cx, request);
    }
    RecordRow::owned_by(RecordRow::of(cx, &NodeRef::default())?, &request.sender)
        .map_err(|_| provisioning::denied())?;
    let payload = concentrator::request(&request.payload, Protocol::of_thing(cx)?.generation()?);
    let not_bridged = || StanzaError::feature_not_implemented().with_text("this operation is not bridged");
    ask(cx, payload.ok_or_else(not_bridged)?)
}

/// The thing's answer to [`browse`], in the caller's generation.
pub(crate) fn browsed(cx: &mut Evaluation<'_>, request: &Request, answer: Option<&Request>) -> Result<Reply> {
    let answer = result_of(cx, request, answer)?;
    Ok(match request.interface {
        _ if answer.stanza.payload().is_none() => Reply::Done,
        Some(Interface::Control) => Reply::With(control::translated(
            &control::restricted_form(&answer.payload, &form_rights(cx, request)?),
            request.generation,
        )),
        _ => Reply::With(concentrator::result(
            request.payload.name(),
            &answer.payload,
            request.generation,
        )),
    })
}

pub(crate) fn set_request(cx: &Evaluation<'_>, request: &Request) -> Result<SetRequest> {
    match sox::is_request(request) {
        true => sox::set_request(cx, request),
        false => SetRequest::parse(&request.payload),
    }
}

pub(super) fn query(request: &Request, selection: Selection) -> Query {
    Query {
        action: Action::Control,
        caller: request.sender.clone(),
        selection,
    }
}

fn form_rights(cx: &Evaluation<'_>, request: &Request) -> Result<Selection> {
    provisioning::allowed(cx, &query(request, Selection::of(&request.payload)?))?.ok_or_else(provisioning::denied)
}

/// XEP-0325 §3.1.2: a result that lists nothing means all that the thing was sent, which may be less than the caller
/// wanted.
fn what_was_set(call: &CallRow, response: &Element) -> Result<Selection> {
    if let Some(code) = response.attr("responseCode").filter(|code| *code != "OK") {
        return Err(StanzaError::undefined_condition().with_text(code));
    }
    let Selection { nodes, names, .. } = Selection::of(response)?;
    Ok(Selection {
        nodes: if nodes.is_empty() { call.nodes.clone() } else { nodes },
        names: if names.is_empty() { call.names.clone() } else { names },
        ..Selection::default()
    })
}

/// Ends the call. A caller that has waited may be gone, so its outcome goes to its account.
pub(crate) fn report(
    cx: &mut Evaluation<'_>,
    call: &CallRow,
    request: &Request,
    outcome: Result<Selection>,
) -> Result<()> {
    let outcome = outcome.map(|set| control::response(request.generation, &set));
    if call.replied {
        commands::sets::ended(cx, call, outcome.as_ref().err())?;
        let report = Element::new("outcome", NS_HERONRY).with_attr("id", call.id());
        let report = report.with_child(outcome.unwrap_or_else(|error| error.to_element()));
        cx.caused
            .stanzas
            .push(request.message([&report]).with_to(&request.sender));
    } else if sox::is_request(request) {
        cx.reply(request, outcome.map(|_| Reply::Done));
    } else {
        cx.reply(request, outcome.map(Reply::With));
    }
    call.end(cx)
}
