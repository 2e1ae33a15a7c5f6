//! Answers to messages. Each is evaluated at the home of the account that has sent it, so no device answers for another.
//! One that comes twice, late or before its command was sent changes nothing.

use std::cmp::Reverse;

use bytes::Bytes;
use serde_json::{Map, Value as Json};

use super::line::LineRow;
use super::{CommandRow, redelivery, rights};
use crate::Result;
use crate::evaluation::Evaluation;
use crate::rollouts::jobs;
use heronry_broker_engine::commands::{ANSWER_BYTES_MAX, Command, State};
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::Publish;
use heronry_mqtt::topic;
use heronry_xmpp::stanza::{ErrorType, Stanza};
use heronry_xmpp::xep::iot::malformed;
use heronry_xmpp::xep::payload::Payload;

/// A publish to the Response Topic of the message with this id.
pub(crate) fn at_response_topic(cx: &mut Evaluation<'_>, id: &str, payload: &[u8]) -> Result<()> {
    awaiting(cx, id)?.map_or(Ok(()), |row| accept(cx, row, "", payload))
}

/// A publish to an ordinary topic. It answers one message at most, and first the one that was sent last. If it
/// `is_labelled` above the lowest security label, it answers only those of operators.
pub(crate) fn at_answer_topic(cx: &mut Evaluation<'_>, publish: &Publish, is_labelled: bool) -> Result<()> {
    let (message, device) = (&publish.message, cx.device()?);
    if publish.repeat && device.answer_connection == publish.connection && publish.frame <= device.answer_frame {
        // A former leader has had it. Without an id in it, it would answer the next message.
        return Ok(());
    }
    let mut places = LineRow::of(cx)?.unwrap_or_default().places;
    places.retain(|place| {
        place
            .answers
            .as_ref()
            .is_some_and(|filter| topic::matches(filter, &message.topic))
    });
    places.sort_by_key(|place| Reverse(place.asked));
    for place in places {
        if let Some(row) = awaiting(cx, &place.id)?
            && (!is_labelled || row.command.order.account.is_empty())
            && is_about(cx, message, &row.command)
        {
            if publish.frame != 0 {
                cx.change_device(|it| (it.answer_connection, it.answer_frame) = (publish.connection, publish.frame))?;
            }
            return accept(cx, row, &message.topic, &message.payload);
        }
    }
    Ok(())
}

/// The result or the error for the iq with a message. After an error of the type `wait` a repeatable one stays open.
pub(crate) fn in_iq(cx: &mut Evaluation<'_>, id: &str, iq: &Stanza) -> Result<()> {
    let Some(row) = awaiting(cx, id)? else {
        return Ok(());
    };
    match iq.stanza_error() {
        Some(error) if error.type_ == ErrorType::Wait && row.command.order.is_repeatable => Ok(()),
        Some(error) => row.end(cx, State::Failed, &error.to_string()),
        None => {
            let child = iq.payload_element().ok();
            let bytes = child.map(|child| Payload::parse(&child).map_or_else(|| child.to_bytes(), |it| it.bytes));
            accept(cx, row, "", &bytes.unwrap_or_default())
        }
    }
}

/// `{"command": ID, "payload": …}`, or with an `error`. A payload that is no string is kept as JSON.
pub(crate) fn in_json(cx: &mut Evaluation<'_>, document: &Map<String, Json>) -> Result<()> {
    let text = |name: &str| match document.get(name)? {
        Json::Null => None,
        Json::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    };
    let id = text("command").ok_or_else(|| malformed("`command` is the `id` of its event"))?;
    match (awaiting(cx, &id)?, text("error")) {
        (None, _) => Ok(()),
        (Some(row), Some(error)) => row.end(cx, State::Failed, &error),
        (Some(row), None) => accept(cx, row, "", text("payload").unwrap_or_default().as_bytes()),
    }
}

/// The message with this id, if it waits for an answer.
fn awaiting(cx: &Evaluation<'_>, id: &str) -> Result<Option<CommandRow>> {
    let asks = |row: &CommandRow| row.command.attempts > 0 && !row.command.order.needs_no_answer;
    Ok(CommandRow::find(cx, id)?.filter(|row| row.is_open() && asks(row) && cx.now < row.deadline))
}

/// Whether a publish has no Correlation Data of another command, and has the id at the command's pointer, if there is one:
/// as a string or a number, in JSON or in the format of its topic.
fn is_about(cx: &Evaluation<'_>, message: &Message, Command { id, order, .. }: &Command) -> bool {
    let has_id = || {
        let reader = cx.engine.config().reader_at(cx.home.domain(), &message.topic);
        let document = reader.read(&message.payload);
        document.is_ok_and(|it| {
            it.pointer(&order.answer_pointer)
                .is_some_and(|at| at.as_json().trim_matches('"') == id)
        })
    };
    message
        .to_payload()
        .correlation
        .is_none_or(|data| data == id.as_bytes())
        && (order.answer_pointer.is_empty() || has_id())
}

/// The `topic` is empty unless it is an ordinary one.
fn accept(cx: &mut Evaluation<'_>, row: CommandRow, topic: &str, answer: &[u8]) -> Result<()> {
    let Some(mut row) = rights::confirm(cx, row, topic)? else {
        return Ok(());
    };
    if !row.command.rollout.is_empty() && jobs::is_interim(cx, &row.command, answer)? {
        return match row.command.unacknowledged.is_empty() {
            true => Ok(()),
            false => redelivery::acknowledge(cx, row, Vec::new()),
        };
    }
    if row.attempted.is_some() && !row.command.unacknowledged.is_empty() {
        // The answer has overtaken the receipt.
        row.command.acknowledged = cx.now;
    }
    let mut kept = &answer[..answer.len().min(ANSWER_BYTES_MAX)];
    row.command.is_answer_cut = kept.len() < answer.len();
    if row.command.is_answer_cut
        && let Err(error) = std::str::from_utf8(kept)
        && error.error_len().is_none()
    {
        // Text stays text.
        kept = &kept[..error.valid_up_to()];
    }
    row.command.answer = Some(Bytes::copy_from_slice(kept));
    row.end(cx, State::Answered, "")
}
