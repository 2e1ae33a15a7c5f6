//! Answers to messages. Each is evaluated at the home of the account that has sent it, so no device answers for another.
//! One that comes twice, late or before its command was sent changes nothing.
//!
//! A publish that does not name its command may be a routine report that has crossed it. It proves nothing until the device has
//! acknowledged the command, but many clients answer before they acknowledge, so it is kept as a [`Provisional`] answer.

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

/// A publish that answers a message if the acknowledgement follows without a redelivery.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Provisional {
    /// The full JID of its publisher.
    #[prost(string, tag = "1")]
    pub(super) client: String,
    /// A connection that has begun after this time was redelivered the message.
    #[prost(uint64, tag = "2")]
    pub(super) at: u64,
    #[prost(string, tag = "3")]
    topic: String,
    /// Of a long one, enough to see that it is cut.
    #[prost(bytes = "bytes", tag = "4")]
    payload: Bytes,
}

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
            return take_publish(cx, row, publish);
        }
    }
    Ok(())
}

/// The message with this id is acknowledged, so its provisional answer counts.
pub(super) fn confirm(cx: &mut Evaluation<'_>, id: &str, answer: &Provisional) -> Result<()> {
    awaiting(cx, id)?.map_or(Ok(()), |row| record(cx, row, &answer.topic, &answer.payload))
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

/// Takes a publish that [is about](is_about) a message as its answer, or as its provisional one.
fn take_publish(cx: &mut Evaluation<'_>, mut row: CommandRow, publish: &Publish) -> Result<()> {
    let (Message { topic, payload, .. }, command) = (&publish.message, &row.command);
    if row.has_own_answer_topic
        || !command.order.answer_pointer.is_empty()
        || publish.message.to_payload().correlation.is_some()
    {
        return accept(cx, row, topic, payload);
    }
    let is_keeper = command.unacknowledged.contains(&publish.publisher);
    let may_have_it = row.attempted.is_none() || (row.is_passed && !is_keeper);
    if may_have_it || (!command.rollout.is_empty() && jobs::proves_success(cx, command, payload)?) {
        return record(cx, row, topic, payload);
    }
    row.provisional = Some(Provisional {
        client: publish.publisher.clone(),
        at: if is_keeper { publish.connection } else { cx.now },
        topic: topic.clone(),
        payload: payload.slice(..payload.len().min(ANSWER_BYTES_MAX + 1)),
    });
    row.store(cx)
}

/// Records an answer that names its message, and so proves that the device has that.
fn accept(cx: &mut Evaluation<'_>, mut row: CommandRow, topic: &str, answer: &[u8]) -> Result<()> {
    if row.attempted.is_some() && !row.command.unacknowledged.is_empty() {
        // The answer has overtaken the receipt.
        row.command.acknowledged = cx.now;
    }
    record(cx, row, topic, answer)
}

/// The `topic` is empty unless it is an ordinary one.
fn record(cx: &mut Evaluation<'_>, row: CommandRow, topic: &str, answer: &[u8]) -> Result<()> {
    let Some(mut row) = rights::confirm(cx, row, topic)? else {
        return Ok(());
    };
    if !row.command.rollout.is_empty() && jobs::is_interim(cx, &row.command, answer)? {
        return match row.command.unacknowledged.is_empty() {
            true => Ok(()),
            false => redelivery::acknowledge(cx, row, Vec::new()),
        };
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
