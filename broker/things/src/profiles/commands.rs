//! Commands: control of a thing with a profile becomes messages for its own clients, and its twin confirms it.

use super::{BRIDGE, descriptions, is_fleet, nodes, of_thing, sparkplug};
use crate::Result;
use crate::bridge::{asleep, commanded, control, twin};
use crate::calls;
use crate::calls::{CallRow, Purpose};
use crate::commands::redelivery;
use crate::evaluation::Evaluation;
use crate::provisioning::CommandPermit;
use crate::route::{Request, service_of};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::profiles::Command;
use heronry_broker_engine::profiles::template::Bindings;
use heronry_broker_engine::rows::at_most;
use heronry_mqtt::topic;
use heronry_payload::templates::Runner;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::control::{SetRequest, parameter_error};
use heronry_xmpp::xep::iot::{self, NodeRef, Selection};

/// A command, with the node and the name of its parameter.
type Order = (NodeRef, String, Command);

/// Sends all commands of a call, or none. One that may wait does so until the thing has subscribed to their topics.
pub(crate) fn actuate(
    cx: &mut Evaluation<'_>,
    _: &CommandPermit<'_>,
    mut call: CallRow,
    request: &Request,
) -> Result<()> {
    let orders = orders(cx, &call, request, &Runner::new(cx.now))?;
    if orders.is_empty() || !orders.iter().all(|(.., command)| cx.listens(&command.topic)) {
        return match call.replied {
            _ if is_delta(cx, request) => Ok(()),
            true => call.store(cx).map(|()| cx.count(Activity::Bridge("queued"))),
            false => Err(asleep()),
        };
    }
    call.store_sent(cx, BRIDGE.as_bytes())?;
    redelivery::overtake(cx)?;
    // Control that needs no confirmation ends now, and so does control that an earlier report confirms, which may be outdated.
    // Neither is offered to the thing when it returns.
    let ends_now = call.replied && !is_delta(cx, request) && are_set(cx, &orders)?;
    let until = Some(call.deadline).filter(|_| ends_now);
    for (node, name, command) in &orders {
        send(cx, command)?;
        cx.note_commands(commanded::by_request(cx, request, node, std::slice::from_ref(name))?);
        if let Some(until) = until
            && !is_fleet(cx)?
        {
            cx.keep_commands_until(until);
        }
    }
    end_if_set(cx, &call, request, &orders)
}

/// Delivers a command to the thing's own clients.
pub(super) fn send(cx: &mut Evaluation<'_>, command: &Command) -> Result<()> {
    let service = cx
        .engine
        .config()
        .pubsub_service_of(cx.home.domain())
        .ok_or_else(asleep)?;
    let seconds = u32::try_from(cx.limits.answer_timeout.as_secs()).unwrap_or(u32::MAX);
    let message = Message {
        topic: command.topic.clone(),
        payload: command.payload.clone(),
        qos: command.qos,
        expiry: Some(seconds.max(1)),
        ..Message::default()
    };
    let topic = format!("{service}/{}", command.topic);
    let (shard, readers) = (
        cx.engine.config().shard_of(&topic),
        Accounts::of_shadow(true, [cx.home.as_str()]),
    );
    cx.caused
        .told
        .push((shard, Deliver::of_things(topic, message, readers, cx.now)));
    cx.count(Activity::Profile("sent"));
    Ok(())
}

/// [`control::offer`] for such a thing. If it has just subscribed to a filter, the call needs a command for that.
pub(crate) fn offer(cx: &mut Evaluation<'_>, call: &CallRow, request: &Request, filter: Option<&str>) -> Result<()> {
    let sent = orders(cx, call, request, &Runner::new(cx.now)).and_then(|orders| {
        let mut topics = orders.iter().map(|(.., command)| &*command.topic);
        let is_due = match filter {
            // It has waited behind another command from the start, so nothing is allowed to it yet.
            _ if call.names.is_empty() => true,
            Some(filter) => topics.any(|topic| topic::matches(filter, topic)),
            None => topics.all(|topic| cx.listens(topic)),
        };
        if is_due {
            control::send(cx, call.clone(), request)
        } else {
            Ok(())
        }
    });
    sent.or_else(|error| control::report(cx, call, request, Err(error)))
}

/// Ends the calls whose values the twin has now.
pub(super) fn confirm(cx: &mut Evaluation<'_>) -> Result<()> {
    let runner = Runner::new(cx.now);
    for call in calls::with_purpose(cx, Purpose::Set)? {
        let request = call.request()?;
        // A control that the thing no longer describes is left to its deadline.
        if let Some(orders) = orders(cx, &call, &request, &runner)
            .ok()
            .filter(|_| !call.session.is_empty())
        {
            end_if_set(cx, &call, &request, &orders)?;
        }
    }
    Ok(())
}

/// Whether the twin confirms all commands that need that.
fn are_set(cx: &Evaluation<'_>, orders: &[Order]) -> Result<bool> {
    for of_node in orders.chunk_by(|one, other| one.0 == other.0) {
        let is_ordered = |field: &str| of_node.iter().any(|(_, name, _)| name == field);
        let entries = twin::entries(cx, std::slice::from_ref(&of_node[0].0), is_ordered)?;
        let is_set = |(_, name, command): &Order| {
            let entry = entries
                .iter()
                .find(|entry| entry.field.name == *name && entry.unknown.is_none());
            command.awaited.is_none() || entry.is_some_and(|entry| command.is_confirmed_by(&entry.field.value))
        };
        if !of_node.iter().all(is_set) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn end_if_set(cx: &mut Evaluation<'_>, call: &CallRow, request: &Request, orders: &[Order]) -> Result<()> {
    if !are_set(cx, orders)? {
        return Ok(());
    }
    let set = Selection {
        nodes: call.nodes.clone(),
        names: call.names.clone(),
        ..Selection::default()
    };
    control::report(cx, call, request, Ok(set))
}

/// The commands for the nodes and names that a call is allowed, node by node.
fn orders(cx: &Evaluation<'_>, call: &CallRow, request: &Request, runner: &Runner) -> Result<Vec<Order>> {
    let gone = || StanzaError::service_unavailable().with_text("the profile of the thing is not in the configuration");
    let (profile, thing) = of_thing(cx)?.ok_or_else(gone)?;
    let SetRequest {
        mut parameters, form, ..
    } = control::set_request(cx, request)?;
    if form.is_some() {
        return Err(iot::malformed("a thing with a profile has no forms"));
    }
    parameters.retain(|(name, _)| call.names.contains(name));
    let device = [NodeRef::default()];
    let nodes = if call.nodes.is_empty() {
        &device[..]
    } else {
        &call.nodes[..]
    };
    at_most(cx.limits.twin_fields_max, "commands", nodes.len() * parameters.len())?;
    let mut orders = Vec::new();
    for node in nodes {
        let bound = Bindings {
            name: &thing,
            node: &node.id,
            key: "",
        };
        let is_known = node.is_device() || nodes::exists(cx, node)?;
        let is_plain = *node == NodeRef::new(&*node.id);
        let birth = (is_plain && profile.is_sparkplug)
            .then(|| sparkplug::birth(cx, &node.id))
            .transpose()?;
        for (name, value) in &parameters {
            let command = is_known
                .then(|| profile.mapping.command(bound, (name, value), runner))
                .flatten();
            let command = match command.or_else(|| sparkplug::command(birth.as_ref()?, (name, value), cx.now)) {
                None if is_plain && profile.discovery.is_some() => {
                    descriptions::command(cx, bound, (name, value), runner)?
                }
                command => command,
            };
            let refusal = match command {
                Some(Ok(command)) if command.awaited.is_some() || !is_delta(cx, request) => {
                    orders.push((node.clone(), name.clone(), command));
                    continue;
                }
                // A desired value that no report meets would be sent again and again.
                _ if is_delta(cx, request) => continue,
                Some(Err(problem)) => iot::malformed(super::clipped(&format!("`{name}` {problem}"))),
                _ => StanzaError::item_not_found().with_text(format!("there is no such node, or no control `{name}`")),
            };
            let reason = parameter_error(request.generation, name, refusal.text.as_deref().unwrap_or_default());
            return Err(refusal.with_application(reason));
        }
    }
    Ok(orders)
}

/// Whether a request is the service's own, for the desired state. Nobody waits for its answer.
fn is_delta(cx: &Evaluation<'_>, request: &Request) -> bool {
    service_of(&cx.home).is_some_and(|service| service == request.sender)
}
