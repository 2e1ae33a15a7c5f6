//! Waiting `set`s of a twin as commands. While one is open, its row is its [call](crate::calls), which older programs
//! read too.

use serde_json::{Map, Value as Json};

use super::CommandRow;
use crate::Result;
use crate::bridge::control;
use crate::calls::CallRow;
use crate::evaluation::Evaluation;
use heronry_broker_engine::commands::{Command, Kind, Order, State};
use heronry_broker_engine::levels;
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::iot::json::of_value;

/// The text of the error that the caller of a cancelled `set` gets.
const CANCELLED: &str = "the command is cancelled";

/// The command that a waiting `set` is.
pub(super) fn command_of(cx: &Evaluation<'_>, call: &CallRow) -> Result<Command> {
    let request = call.request()?;
    let values = control::set_request(cx, &request)
        .unwrap_or_default()
        .parameters
        .into_iter();
    let values: Map<_, _> = values.map(|(name, value)| (name, of_value(&value))).collect();
    let sent = call.first_sent();
    Ok(Command {
        device: cx.home.to_string(),
        id: call.id(),
        kind: Kind::Set.into(),
        order: Order {
            payload: Json::Object(values).to_string().into(),
            is_repeatable: true,
            timeout_millis: cx.limits.answer_timeout.as_millis() as u64,
            account: request.sender.to_string(),
            by: request.sender.to_string(),
            ..Order::default()
        },
        state: sent.map_or(State::Waiting, |_| State::Sent).into(),
        created: call.created,
        expires: call.deadline,
        sent: sent.unwrap_or_default(),
        attempts: sent.map_or(0, |_| call.attempts.max(1)),
        ..Command::default()
    })
}

/// Ends a waiting `set`, and tells its caller.
pub(super) fn cancel(cx: &mut Evaluation<'_>, call: &CallRow) -> Result<()> {
    let error = StanzaError::not_allowed().with_text(CANCELLED);
    control::report(cx, call, &call.request()?, Err(error))
}

/// Keeps the outcome of a waiting `set`, of which its caller gets this error or none.
pub(crate) fn ended(cx: &mut Evaluation<'_>, call: &CallRow, error: Option<&StanzaError>) -> Result<()> {
    if cx.engine.feature_level() < levels::DEVICE_COMMANDS {
        return Ok(());
    }
    let detail = error.map_or("", |error| {
        error.text.as_deref().unwrap_or_else(|| error.condition.name())
    });
    let state = match error.map(|error| &error.condition) {
        None => State::Answered,
        Some(Condition::NotAllowed) if detail == CANCELLED => State::Cancelled,
        Some(Condition::Forbidden) => State::Refused,
        Some(Condition::RecipientUnavailable) if call.first_sent().is_none() => State::Expired,
        Some(Condition::RemoteServerTimeout) => State::Unanswered,
        Some(_) => State::Failed,
    };
    let row = CommandRow {
        number: call.number,
        command: command_of(cx, call)?,
        ..CommandRow::default()
    };
    row.end(cx, state, detail)
}
