//! Reads and event subscriptions through the bridge.

use super::{Protocol, calls_of, if_allowed, result_of, send_for_call, sox, twin};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::route::Request;
use crate::{Result, provisioning};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::session::Session;
use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::{date_time, parse_date_time};
use heronry_xmpp::xep::iot::events::{self, Subscription};
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::sensor_data::{Failure, ReadRequest, Readout, Response, id_of, with_id};
use heronry_xmpp::xep::iot::{Generation, Interface, Selection};
use heronry_xmpp::xml::Element;

/// Fields in one message: long names make a readout larger than the thing has sent it.
const FIELDS_PER_MESSAGE: usize = 256;

/// `<req/>`, or a Sensor-Over-XMPP request for items: the thing is asked, or its twin while it sleeps.
pub(crate) fn read(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    read_request(request)?;
    if_allowed(cx, request, &query(request)?, |cx, protocol| {
        let Some(thing) = cx.awake()?.filter(|_| matches!(protocol, Protocol::Iq(_))) else {
            return twin::answer(cx, request);
        };
        let call = CallRow::new(cx, Purpose::Read, request)?;
        send(cx, call, request, thing).map(|()| Reply::Later)
    })
}

/// `<subscribe/>`. The bridge subscribes again at each new session of the thing.
pub(crate) fn subscribe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    Subscription::parse(&request.payload)?;
    if_allowed(cx, request, &query(request)?, |cx, protocol| {
        protocol.generation()?;
        cancel(cx, request)?;
        let call = CallRow::new(cx, Purpose::Events, request)?;
        match cx.awake()? {
            Some(thing) => send(cx, call, request, thing)?,
            None => relay(cx, call, request, Response::Accepted { queued: true })?,
        }
        Ok(Reply::Later)
    })
}

/// Ends the sender's read or subscription with the id of this request.
pub(crate) fn cancel(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let id = id_of(&request.payload)?;
    let purpose = if request.interface == Some(Interface::Events) {
        Purpose::Events
    } else {
        Purpose::Read
    };
    for call in calls_of(cx, request, purpose)? {
        let earlier = call.request()?;
        if id_of(&earlier.payload).is_ok_and(|earlier| earlier == id) {
            abandon(cx, &call)?;
            if !call.replied {
                cx.reply(&earlier, Err(StanzaError::conflict().with_text("cancelled")));
            }
        }
    }
    Ok(match (purpose, request.generation) {
        (Purpose::Read, Generation::Xep) => Reply::With(with_id(Generation::Xep, "cancelled", id)),
        _ => Reply::Done,
    })
}

/// Asks the thing for the part of the request that is allowed at this moment.
pub(crate) fn send(cx: &mut Evaluation<'_>, call: CallRow, request: &Request, thing: &Session) -> Result<()> {
    let allowed = provisioning::allowed(cx, &query(request)?)?;
    let (generation, selection) = match (Protocol::of_thing(cx).and_then(Protocol::generation), allowed) {
        (Ok(generation), Some(selection)) => (generation, selection),
        (Ok(_), None) => return fail(cx, &call, request, provisioning::denied()),
        (Err(error), _) => return fail(cx, &call, request, error),
    };
    let id = call.id();
    let (type_, payload) = match call.purpose() {
        Purpose::Events => (
            changing(generation),
            Subscription {
                id,
                selection,
                ..Subscription::parse(&request.payload)?
            }
            .to_element(generation),
        ),
        _ => (
            IqType::Get,
            ReadRequest {
                id,
                selection,
                ..read_request(request)?
            }
            .to_element(generation),
        ),
    };
    cx.count(Activity::Bridge("relayed"));
    call.ask(cx, thing, type_, &payload)
}

/// The thing has answered the iq, or the call's time is over.
pub(crate) fn conclude(
    cx: &mut Evaluation<'_>,
    call: CallRow,
    request: &Request,
    answer: Option<&Request>,
) -> Result<()> {
    if answer.is_none() && call.replied && call.purpose() == Purpose::Events {
        let expired = StanzaError::gone().with_text("the subscription has expired");
        return fail(cx, &call, request, expired);
    }
    let response = result_of(cx, request, answer).and_then(|answer| match answer.interface {
        Some(Interface::SensorData) => Response::parse(&answer.payload)
            .map_err(|_| StanzaError::undefined_condition().with_text("the thing's answer cannot be read")),
        _ => Ok(Response::Accepted { queued: false }),
    });
    match response {
        Ok(response) => relay(cx, call, request, response),
        Err(error) if !call.replied => {
            // A thing that is silent may have fallen asleep without closing its connection.
            let of_twin = (answer.is_none() && call.purpose() == Purpose::Read).then(|| twin::answer(cx, request).ok());
            cx.reply(request, of_twin.flatten().ok_or(error));
            call.end(cx)
        }
        Err(error) => fail(cx, &call, request, error),
    }
}

/// Passes on what the thing says, as far as the caller may have it.
pub(super) fn relay(
    cx: &mut Evaluation<'_>,
    mut call: CallRow,
    request: &Request,
    mut response: Response,
) -> Result<()> {
    let query = query(request)?;
    if let Response::Readout(readout) = &mut response {
        twin::update_if_room(cx, &readout.fields)?;
        restrict(cx, &query, readout)?;
    }
    if provisioning::allowed(cx, &query)?.is_none() {
        return fail(cx, &call, request, provisioning::denied());
    }
    let is_over = call.purpose() == Purpose::Read && matches!(&response, Response::Readout(readout) if readout.done);
    if call.purpose() == Purpose::Read {
        let when = request
            .payload
            .attr("when")
            .and_then(|when| parse_date_time(when).or_else(|| parse_date_time(&format!("{when}Z"))));
        let delay = when
            .unwrap_or(0)
            .min(cx.after(cx.limits.lifetime_max))
            .saturating_sub(cx.now);
        call.deadline = cx.after(cx.limits.readout_timeout).saturating_add(delay);
    } else if !call.replied {
        call.deadline = cx.after(cx.limits.lifetime_max);
    }
    let needs_result = !call.replied;
    call.replied = !sox::is_request(request);
    if is_over { call.end(cx) } else { call.store(cx) }?;
    if sox::is_request(request) {
        // It has one result, which the twin has collected.
        let reply = if is_over {
            twin::answer(cx, request)
        } else {
            Ok(Reply::Later)
        };
        cx.reply(request, reply);
        return Ok(());
    }
    if needs_result {
        let is_queued = response == Response::Accepted { queued: true };
        cx.reply(request, accepted(request, is_queued).map(Reply::With));
    }
    notify(cx, &call, request, response)
}

/// Ends a call, and tells the thing to send no more for it.
pub(super) fn abandon(cx: &mut Evaluation<'_>, call: &CallRow) -> Result<()> {
    let thing = cx.sessions().find(|session| call.session == session.id.to_bytes());
    if let (Some(thing), Ok(Protocol::Iq(generation))) = (thing, Protocol::of_thing(cx)) {
        let payload = match call.purpose() {
            Purpose::Events => events::unsubscribe(generation, &call.id()),
            _ => with_id(generation, "cancel", &call.id()),
        };
        let end = Stanza::iq(changing(generation), format!("end-{}", call.id()), Some(&payload));
        cx.send(&thing.full, end);
    }
    call.end(cx)
}

/// What a read or subscription asks the owner's rules.
pub(super) fn query(request: &Request) -> Result<Query> {
    Ok(Query {
        action: Action::Read,
        caller: request.sender.clone(),
        selection: Selection::of(&request.payload)?,
    })
}

/// Leaves what the caller may have. A device may send more than it was asked for (XEP-0323 §3.6), also of other owners'
/// nodes.
pub(super) fn restrict(cx: &Evaluation<'_>, query: &Query, readout: &mut Readout) -> Result<()> {
    let nodes = readout
        .fields
        .iter()
        .map(|field| &field.node)
        .chain(readout.failures.iter().map(|failure| &failure.node));
    let mut rights = std::collections::BTreeMap::new();
    for node in nodes.collect::<std::collections::BTreeSet<_>>() {
        rights.extend(provisioning::rights_at(cx, query, node)?.map(|allowed| (node.clone(), allowed)));
    }
    readout
        .fields
        .retain(|field| rights.get(&field.node).is_some_and(|allowed| allowed.has_field(field)));
    readout.failures.retain(|failure| rights.contains_key(&failure.node));
    Ok(())
}

/// The iq result in every generation: values always come in messages.
pub(super) fn accepted(request: &Request, queued: bool) -> Result<Element> {
    let accepted = Response::Accepted { queued }.to_elements(request.generation, id_of(&request.payload)?);
    accepted
        .into_iter()
        .next()
        .ok_or_else(StanzaError::internal_server_error)
}

/// The payloads of the messages for a response.
pub(super) fn payloads(request: &Request, response: Response) -> Result<Vec<Element>> {
    let mut parts = Vec::new();
    match response {
        Response::Accepted { .. } => {}
        Response::Started => parts.push(response),
        Response::Readout(mut last) => {
            while last.fields.len().max(last.failures.len()) > FIELDS_PER_MESSAGE {
                let [fields, failures] =
                    [last.fields.len(), last.failures.len()].map(|all| ..all.min(FIELDS_PER_MESSAGE));
                parts.push(Response::Readout(Readout {
                    fields: last.fields.drain(fields).collect(),
                    failures: last.failures.drain(failures).collect(),
                    done: false,
                }));
            }
            parts.push(Response::Readout(last));
        }
    }
    let id = id_of(&request.payload)?;
    Ok(parts
        .iter()
        .flat_map(|part| part.to_elements(request.generation, id))
        .collect())
}

fn notify(cx: &mut Evaluation<'_>, call: &CallRow, request: &Request, response: Response) -> Result<()> {
    for payload in payloads(request, response)? {
        send_for_call(cx, call, request, &payload);
    }
    Ok(())
}

/// Ends a call with an error, or with a failure when it has had its result.
fn fail(cx: &mut Evaluation<'_>, call: &CallRow, request: &Request, error: StanzaError) -> Result<()> {
    abandon(cx, call)?;
    if !call.replied {
        cx.reply(request, Err(error));
        return Ok(());
    }
    let text = error
        .text
        .map_or_else(|| error.condition.name().to_owned(), String::from);
    let failures = vec![Failure {
        timestamp: date_time(cx.now),
        text,
        ..Failure::default()
    }];
    let readout = Readout {
        fields: Vec::new(),
        failures,
        done: true,
    };
    notify(cx, call, request, Response::Readout(readout))
}

fn read_request(request: &Request) -> Result<ReadRequest> {
    match sox::is_request(request) {
        true => Ok(ReadRequest::default()),
        false => ReadRequest::parse(&request.payload),
    }
}

/// The XEPs subscribe and cancel with a get.
fn changing(generation: Generation) -> IqType {
    if generation == Generation::Xep {
        IqType::Get
    } else {
        IqType::Set
    }
}
