//! Delivery of a message: to the device's own MQTT clients, as an iq, or as an event that it fetches from a gateway.
//!
//! The batch that marks it as sent has the durable effect that sends it, so no failover repeats or forgets it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value as Json, json};

use super::line::{self, LineRow};
use super::{CommandRow, later, orders, redelivery, rights, stir};
use crate::Result;
use crate::bridge::gateway;
use crate::evaluation::Evaluation;
use crate::rollouts::jobs;
use heronry_broker_engine::commands::{ANSWERS, Command, Order, State};
use heronry_broker_engine::devices::Cause;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{Deliver, Member};
use heronry_broker_engine::link::mqtt::things::{Attempt, Commanded};
use heronry_broker_pubsub::topic::things::Receivers;
use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::NS_HERONRY;
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xml::Element;

/// What the id of the iq with a message begins with.
pub(crate) const IQ_ID: &str = "command:";

/// Why a device with an MQTT connection is not sent a message.
pub(crate) const UNSUBSCRIBED: &str = "no subscription of the device matches the topic";

/// How a message would reach its device now.
pub(super) enum Way<'a> {
    /// At this qualified topic.
    Mqtt(String, Receivers),
    Xmpp(&'a Session),
    Gateway,
    /// The device has subscribed, and may not read the topic.
    Denied(StanzaError),
    /// Not yet; the clause says why.
    Closed(&'static str),
}

/// Why a new message with this order would have to wait at its turn, as a clause.
pub(crate) fn closed_to(cx: &Evaluation<'_>, order: &Order) -> Result<Option<&'static str>> {
    let order = orders::filled(cx, order, cx.device()?.next_number())?;
    Ok(match way(cx, &order.topic)? {
        Way::Closed(clause) => Some(clause),
        _ => None,
    })
}

/// The way for a topic as clients write it, or for an iq if that is empty. While the device has an MQTT connection, a
/// topic is for that.
pub(super) fn way<'a>(cx: &Evaluation<'a>, topic: &str) -> Result<Way<'a>> {
    let config = cx.engine.config();
    if !topic.is_empty()
        && let Some(clients) = cx
            .listeners
            .filter(|clients| clients.is_connected(cx.engine, cx.rows.before, &cx.home))
        && let Some(service) = config.pubsub_service_of(cx.home.domain())
    {
        let topic = format!("{service}/{topic}");
        return Ok(match clients.receivers(cx.engine, cx.rows.before, &cx.home, &topic) {
            Ok(receivers) if receivers.members.is_empty() => Way::Closed(UNSUBSCRIBED),
            Ok(receivers) => Way::Mqtt(topic, receivers),
            Err(denial) => Way::Denied(denial.error()),
        });
    }
    Ok(match cx.awake()?.filter(|session| !gateway::is_of_gateway(session)) {
        Some(session) => Way::Xmpp(session),
        None if topic.is_empty() => Way::Closed("the device has no available XMPP session"),
        None if gateway::is_awake(cx) && cx.speaks_json()? => Way::Gateway,
        None if cx.connected()?.is_some() => Way::Closed("the device has neither sent presence nor fetched events"),
        None => Way::Closed("the device is not connected"),
    })
}

/// Sends the message with this id, if the device would get it.
pub(super) fn offer(cx: &mut Evaluation<'_>, id: &str) -> Result<()> {
    let Some(row) = CommandRow::find(cx, id)?.filter(CommandRow::is_open) else {
        return Ok(());
    };
    let Some(row) = rights::confirm(cx, row, "")? else {
        return Ok(());
    };
    let way = way(cx, &row.command.order.topic)?;
    let receiver = match &way {
        Way::Mqtt(_, receivers) => receivers.newest.to_be_bytes().to_vec(),
        Way::Xmpp(session) => session.id.to_bytes().to_vec(),
        Way::Gateway => Vec::new(),
        Way::Denied(error) => return row.refuse(cx, Cause::DeniedDelivery, error),
        Way::Closed(_) => return Ok(()),
    };
    let Some(mut row) = admit(cx, row, receiver)? else {
        return Ok(());
    };
    (row.is_left_behind, row.provisional) = (false, None);
    let mut keepers = Vec::new();
    match way {
        Way::Mqtt(
            topic,
            Receivers {
                members, persistent, ..
            },
        ) => {
            if row.is_redelivered {
                keepers = persistent;
            }
            let (keeping, others): (Vec<_>, Vec<_>) = members.into_iter().partition(|it| keepers.contains(&it.client));
            (row.attempted, row.is_passed) = (None, false);
            if !keeping.is_empty() {
                (row.attempted, row.is_passed) = (Some(cx.now), !others.is_empty());
                publish(cx, &row.command, &topic, keeping, row.attempted);
            }
            if !others.is_empty() {
                publish(cx, &row.command, &topic, others, None);
            }
        }
        Way::Xmpp(session) => {
            row.attempted = None;
            cx.send(&session.full, iq(&row.command)?);
        }
        _ => {
            gateway::nudge(cx);
            return Ok(());
        }
    }
    note_sent(cx, row, keepers)
}

/// The event with the next message for a thing that asks a gateway. It is sent by being fetched.
pub(crate) fn fetch(cx: &mut Evaluation<'_>) -> Result<Option<Json>> {
    if LineRow::of(cx)?.is_none() {
        return Ok(None);
    }
    for place in line::turns(cx, false)? {
        let is_event = |row: &CommandRow| place.is_message() && !row.command.order.topic.is_empty();
        if let Some(row) = CommandRow::find(cx, &place.id)?.filter(is_event)
            && let Some(row) = rights::confirm(cx, row, "")?
            && let Some(row) = admit(cx, row, Vec::new())?
        {
            let event = event(&row.command);
            note_sent(cx, row, Vec::new())?;
            stir(cx)?;
            return Ok(Some(event));
        }
    }
    Ok(None)
}

/// The row with its next receiver, if the message may go to that one now.
fn admit(cx: &mut Evaluation<'_>, row: CommandRow, receiver: Vec<u8>) -> Result<Option<CommandRow>> {
    let is_repeat = row
        .repeats_at
        .is_some_and(|at| at <= cx.now || row.receiver != receiver);
    let is_due = row.asked.is_none() || (is_repeat && !row.holds_line());
    if !is_due || row.command.expires <= cx.now {
        return Ok(None);
    }
    if row.asked.is_none() && !row.command.rollout.is_empty() && !jobs::may_send(cx, &row.command)? {
        return Ok(None);
    }
    Ok(Some(CommandRow { receiver, ..row }))
}

/// The `keepers` are the sessions that keep it until they acknowledge it.
fn note_sent(cx: &mut Evaluation<'_>, mut row: CommandRow, keepers: Vec<String>) -> Result<()> {
    row.enter(cx, State::Sent);
    if row.command.attempts == 0 {
        row.command.sent = cx.now;
        redelivery::overtake(cx)?;
    }
    row.command.attempts = row.command.attempts.saturating_add(1);
    redelivery::await_sessions(cx, &mut row, keepers)?;
    start_timeout(cx, row)
}

/// Begins the time for the answer. A message that is not acknowledged also stays open until it expires.
///
/// The pause before a repeat is twice the time-out, so that a later message has its turn first, and then doubles.
pub(super) fn start_timeout(cx: &mut Evaluation<'_>, mut row: CommandRow) -> Result<()> {
    let command = &row.command;
    let (timeout, is_delivered) = (command.order.timeout_millis, command.unacknowledged.is_empty());
    if command.order.needs_no_answer && is_delivered {
        return row.end_as_sent(cx);
    }
    row.deadline = later(cx.now, timeout);
    row.asked = row
        .asked
        .filter(|asked| cx.now < later(*asked, timeout))
        .or(Some(cx.now));
    if command.order.is_repeatable {
        let pause = timeout.saturating_mul(2u64.saturating_pow(command.attempts));
        row.repeats_at = Some(later(cx.now, pause));
    }
    if command.order.is_repeatable || !is_delivered {
        row.deadline = row.deadline.max(command.expires);
    }
    row.store(cx)?;
    if command.attempts == 1 {
        row.tell_rollout(cx)
    } else {
        Ok(())
    }
}

/// It passes no topic: many devices may subscribe to one, and each gets only its own commands. If it is
/// `attempted`, sessions keep it until it expires, and with QoS 2 if they have subscribed so.
fn publish(cx: &mut Evaluation<'_>, command: &Command, topic: &str, members: Vec<Member>, attempted: Option<u64>) {
    let Command { id, order, expires, .. } = command;
    let (qos, seconds) = match attempted {
        Some(sent) => (2, expires.saturating_sub(sent).div_ceil(1_000_000)),
        None => (1, order.timeout_millis.div_ceil(1000)),
    };
    let asks = !order.needs_no_answer;
    let payload = Payload {
        // MQTT 5 §4.10.1.
        response_topic: asks.then(|| format!("{ANSWERS}{id}")),
        correlation: asks.then(|| id.clone().into()),
        expiry: u32::try_from(seconds).ok(),
        ..Payload::new(order.payload.clone(), None)
    };
    let message = Message {
        qos,
        ..Message::of_payload(&order.topic, payload)
    };
    let deliver = Deliver {
        members,
        is_for_members: true,
        ..Deliver::of_things(
            topic.to_owned(),
            message,
            Accounts::of_shadow(true, [cx.home.as_str()]),
            cx.now,
        )
    };
    cx.caused.told.push((cx.engine.id(), deliver));
    let attempt = attempted.map(|_| Attempt {
        id: id.clone(),
        sent: attempted,
    });
    cx.note_commands(Vec::from_iter(attempt.map(Commanded::from)));
}

fn iq(Command { id, order, .. }: &Command) -> Result<Stanza> {
    let (type_, child) = if order.topic.is_empty() {
        orders::iq_in(&order.payload)?
    } else {
        let command = Element::new("command", NS_HERONRY)
            .with_attr("id", id)
            .with_attr("topic", &order.topic);
        (
            IqType::Set,
            command.with_child(Payload::new(order.payload.clone(), None).to_element()),
        )
    };
    Ok(Stanza::iq(type_, format!("{IQ_ID}{id}"), Some(&child)))
}

fn event(
    Command {
        id, order, attempts, ..
    }: &Command,
) -> Json {
    let mut event = json!({"event": "command", "id": id, "topic": order.topic, "attempt": attempts.saturating_add(1)});
    if !order.account.is_empty() {
        event["sender"] = json!(order.account);
    }
    match std::str::from_utf8(&order.payload) {
        Ok(text) => event["payload"] = json!(text),
        Err(_) => event["base64"] = json!(BASE64.encode(&order.payload)),
    }
    event
}
