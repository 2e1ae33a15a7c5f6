//! Orders: what a sender wants is checked, filled in, and becomes a message in the line.

use super::line::LineRow;
use super::{CommandRow, key_term, later, rights, stir};
use crate::evaluation::Evaluation;
use crate::{Limits, Result, profiles};
use heronry_broker_engine::commands::{Command, Order, State};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::account::management::{self, AccountRow};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::topic_index::{is_reserved, is_topic};
use heronry_broker_pubsub::topic::things::is_for_service;
use heronry_mqtt::topic;
use heronry_xmpp::stanza::{IqType, StanzaError};
use heronry_xmpp::xep::iot::malformed;
use heronry_xmpp::xml::{self, Element, are_chars};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;

/// How far ahead a command may be due, how long it may wait, and how long its answer may take.
const MILLIS_MAX: u64 = 366 * DAY_MILLIS;

const KEY_BYTES_MAX: usize = 255;

/// Accounts together have the room of so many senders in a line.
const SENDERS: usize = 4;

/// Checks an order as far as it does not depend on its device.
///
/// # Errors
/// `bad-request` or `policy-violation`, with a sentence for the sender.
pub fn check_order(order: &Order, limits: &Limits) -> Result<()> {
    let unless = |holds: bool, text: &str| if holds { Ok(()) } else { Err(malformed(text)) };
    let (filter, pointer) = (&*order.answer_topic, &*order.answer_pointer);
    at_most(limits.request_bytes_max, "bytes in a payload", order.payload.len())?;
    at_most(KEY_BYTES_MAX, "bytes in a key", order.key.len())?;
    unless(are_chars(&order.key), "the key has a control character")?;
    for text in [&*order.topic, filter, pointer] {
        at_most(ID_BYTES_MAX, "bytes in a topic or a pointer", text.len())?;
        unless(are_chars(text), "a topic or the pointer has a control character")?;
        unless(
            !fill(text, "", "").contains("${"),
            "the only placeholders are ${id} and ${name}",
        )?;
    }
    if order.topic.is_empty() {
        iq_in(&order.payload)?;
        // Devices take the service's word for their owner and for all rights.
        unless(order.account.is_empty(), "the command of an account needs a topic")?;
        unless(filter.is_empty(), "an iq has no answer topic")?;
    } else {
        unless(
            is_topic(&order.topic),
            "the topic has a wildcard, or is one of the broker's own",
        )?;
    }
    let is_ordinary = topic::is_filter(filter) && !is_reserved(filter) && !is_for_service(filter);
    unless(
        filter.is_empty() || is_ordinary,
        "the answer topic is no filter of ordinary topics",
    )?;
    unless(
        pointer.is_empty() || heronry_payload::is_pointer(pointer),
        "the answer pointer is no JSON pointer, such as /id",
    )?;
    unless(
        pointer.is_empty() || !filter.is_empty(),
        "an answer pointer needs an answer topic",
    )?;
    unless(
        !order.needs_no_answer || (filter.is_empty() && !order.is_repeatable),
        "a command that needs no answer has no answer topic, and is not repeatable",
    )?;
    unless(
        !(order.is_at_most_once && order.is_repeatable),
        "a command that is sent at most once is not repeatable",
    )?;
    unless(
        order.lifetime_millis.max(order.timeout_millis) <= MILLIS_MAX,
        "a command expires and times out within 366 days",
    )
}

/// Puts a message at the end of the home's line, or returns the one that has its key. An error comes before any write.
pub(crate) fn send(cx: &mut Evaluation<'_>, order: &Order, rollout: &str) -> Result<Command> {
    if cx.engine.feature_level() < levels::DEVICE_COMMANDS {
        let text = format!("commands need feature level {}", levels::DEVICE_COMMANDS);
        return Err(StanzaError::service_unavailable().with_text(text));
    }
    check_order(order, cx.limits)?;
    rights::check_device(cx, order)?;
    if let Some(known) = with_same_key(cx, order)? {
        return Ok(known);
    }
    let is_redelivered = !order.is_at_most_once && cx.engine.feature_level() >= levels::REDELIVERED_COMMANDS;
    let has_own_answer_topic = is_redelivered && order.answer_topic.contains("${id}");
    let number = cx.device()?.next_number();
    let order = filled(cx, order, number)?;
    check_order(&order, cx.limits)?;
    rights::check_new_topics(cx, &order)?;
    check_room(cx, &order)?;
    let expires = later(cx.now.max(order.not_before), order.lifetime_millis);
    let row = CommandRow {
        number,
        is_redelivered,
        has_own_answer_topic,
        command: Command {
            device: cx.home.to_string(),
            id: number.to_string(),
            order,
            created: cx.now,
            expires,
            rollout: rollout.to_owned(),
            ..Command::default()
        },
        deadline: expires,
        ..CommandRow::default()
    };
    cx.change_device(|device| device.last_call = number)?;
    cx.count(Activity::Command(State::Waiting.name()));
    row.store(cx)?;
    stir(cx).map(|()| row.command)
}

/// The row of the home's account, or `item-not-found`.
pub(super) fn account(cx: &Evaluation<'_>) -> Result<AccountRow> {
    let row = cx.rows.read(&management::key(&cx.home))?;
    row.ok_or_else(StanzaError::item_not_found)
}

/// An order with the placeholders and the defaults of the home's command that has this number.
pub(super) fn filled(cx: &Evaluation<'_>, order: &Order, number: u32) -> Result<Order> {
    let (identity, choice) = (account(cx)?.identity.unwrap_or_default(), cx.device()?.choice());
    let name = choice.map_or_else(|| identity.name_of(&cx.home).to_owned(), |choice| choice.name);
    let complete = |text: &str| fill(text, &number.to_string(), &name);
    let or = |millis: u64, default| if millis == 0 { default } else { millis };
    Ok(Order {
        topic: complete(&order.topic),
        payload: std::str::from_utf8(&order.payload)
            .map_or_else(|_| order.payload.clone(), |text| complete(text).into()),
        answer_topic: complete(&order.answer_topic),
        lifetime_millis: or(order.lifetime_millis, DAY_MILLIS),
        timeout_millis: or(order.timeout_millis, cx.limits.answer_timeout.as_millis() as u64),
        ..order.clone()
    })
}

/// The type and the child of the iq that a payload stands for: a whole `<iq/>`, or the child of a `set`.
pub(super) fn iq_in(payload: &[u8]) -> Result<(IqType, Element)> {
    let refusal = || {
        malformed("without a topic, the payload is an XML element with a namespace, or an <iq/> get or set with one")
    };
    let root = Element::parse(payload.trim_ascii(), &xml::Limits::after_auth()).map_err(|_| refusal())?;
    let type_ = match (root.name(), root.attr("type"), root.children().count()) {
        ("iq", Some("get"), 1) => Some(IqType::Get),
        ("iq", Some("set"), 1) => Some(IqType::Set),
        ("iq", ..) => return Err(refusal()),
        _ => None,
    };
    let child = if type_.is_some() {
        root.into_children().next()
    } else {
        Some(root)
    };
    let child = child.filter(|child| !["", xml::CLIENT].contains(&child.ns()));
    Ok((type_.unwrap_or(IqType::Set), child.ok_or_else(refusal)?))
}

fn fill(template: &str, id: &str, name: &str) -> String {
    template.replace("${id}", id).replace("${name}", name)
}

/// Times are not compared: a sender that tries again may compute them anew.
fn with_same_key(cx: &Evaluation<'_>, order: &Order) -> Result<Option<Command>> {
    let entries = key_term(&cx.home, order)
        .map(|term| cx.find(&term, &[], 1))
        .transpose()?;
    let Some((_, key)) = entries.unwrap_or_default().pop() else {
        return Ok(None);
    };
    let CommandRow { number, command, .. } = cx.existing(&key)?;
    let order = filled(cx, order, number)?;
    if (&order.topic, &order.payload) != (&command.order.topic, &command.order.payload) {
        let text = format!("conflict: command {number} has this key, and another topic or payload");
        return Err(StanzaError::conflict().with_text(text));
    }
    Ok(Some(command))
}

fn check_room(cx: &Evaluation<'_>, order: &Order) -> Result<()> {
    if cx.engine.is_departing(cx.home.as_str()) {
        // The rows of a former account with its address are being deleted.
        return Err(StanzaError::recipient_unavailable());
    }
    if order.not_before > later(cx.now, MILLIS_MAX) {
        return Err(malformed("a command is due within 366 days"));
    }
    if profiles::is_fleet(cx)? {
        let text = "many MQTT clients share this account; a device that takes commands needs one of its own";
        return Err(StanzaError::not_allowed().with_text(text));
    }
    let (max, places) = (cx.limits.commands_max, LineRow::of(cx)?.unwrap_or_default().places);
    let own = places.iter().filter(|place| place.account == order.account).count();
    if own >= max || (!order.account.is_empty() && places.len() >= SENDERS * max) {
        let text = format!("too many commands are open for this device: limits.things.commands_max is {max}");
        return Err(StanzaError::policy_violation().with_text(text));
    }
    Ok(())
}
