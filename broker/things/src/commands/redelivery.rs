//! Redelivery: a session keeps a message until the device acknowledges it, and sends it again when it is resumed (MQTT 5
//! §4.4, XEP-0198 §5). It asks here each time, so a message that has ended or lost a right is not sent.
//!
//! MQTT sessions send receipts. An XMPP session sends none, so its queue is looked at whenever the time-out ends.

use super::delivery::{IQ_ID, Way, start_timeout, way};
use super::line::{self, LineRow};
use super::{CommandRow, JOB, answers, later, rights, stir};
use crate::Result;
use crate::evaluation::Evaluation;
use crate::rollouts::acknowledgements;
use heronry_broker_engine::commands::State;
use heronry_broker_engine::devices::{Cause, IncidentKind};
use heronry_broker_engine::link::mqtt::things::{Attempt, CommandReceipt, Outcome};
use heronry_xmpp::stanza::{Condition, StanzaError};

/// The detail of a message or a job that a session keeps.
pub(crate) const UNACKNOWLEDGED: &str = "the device has not acknowledged it";

impl CommandRow {
    /// Whether sessions keep it, and no other MQTT client has it.
    const fn is_unacknowledged(&self) -> bool {
        !(self.command.unacknowledged.is_empty() || (self.is_passed && self.attempted.is_some()))
    }
}

/// Whether the message with this id [is unacknowledged](CommandRow::is_unacknowledged).
pub(crate) fn is_unacknowledged(cx: &Evaluation<'_>, id: &str) -> Result<bool> {
    Ok(CommandRow::find(cx, id)?.is_some_and(|row| row.is_unacknowledged()))
}

/// Sets the sessions that keep a message. Its rollout hears when it begins or ceases to be unacknowledged.
pub(super) fn await_sessions(cx: &mut Evaluation<'_>, row: &mut CommandRow, sessions: Vec<String>) -> Result<()> {
    row.command.detail = String::from(if sessions.is_empty() { "" } else { UNACKNOWLEDGED });
    row.command.unacknowledged = sessions;
    if !row.command.rollout.is_empty() && row.is_unacknowledged() != is_unacknowledged(cx, &row.command.id)? {
        row.store(cx)?;
        acknowledgements::of_command(cx, &row.command)?;
    }
    Ok(())
}

/// Why a message must not leave the queue of an MQTT client now, if there is a reason.
pub(crate) fn why_withheld(
    cx: &Evaluation<'_>,
    client: &str,
    attempt: &Attempt,
    may_wait: bool,
) -> Result<Option<Outcome>> {
    Ok(match awaiting(cx, client, attempt)? {
        None => Some(Outcome::Outdated),
        Some(row) if row.command.expires <= cx.now => Some(Outcome::Outdated),
        Some(_) if line::is_paused(cx)? => Some(Outcome::Paused),
        Some(row) if may_wait && acknowledgements::needs_check(cx, &row.command)? => Some(Outcome::Unchecked),
        Some(row) => (!is_allowed(cx, &row)?).then_some(Outcome::Denied),
    })
}

/// Whether the iq with a message must no longer leave the queue of an XMPP session.
pub(crate) fn is_withdrawn(cx: &Evaluation<'_>, id: &str) -> Result<bool> {
    let Some(row) = CommandRow::find(cx, id)? else {
        // It has gone with its sender, unless it has made room for newer ones.
        let oldest = cx.all::<CommandRow>("", 1)?.pop();
        let is_older = oldest.is_some_and(|(_, oldest)| id.parse().is_ok_and(|number: u32| number < oldest.number));
        return Ok(!is_older || cx.counted::<CommandRow>(&[])? < cx.limits.commands_kept_max as u64);
    };
    Ok(row.command.state() != State::Sent || row.command.expires <= cx.now || !is_allowed(cx, &row)?)
}

/// A command has left the queue of an MQTT client, or has not got into it.
pub(crate) fn take_receipt(cx: &mut Evaluation<'_>, receipt: &CommandReceipt) -> Result<()> {
    let outcome = receipt.outcome();
    if let Some(rollout) = receipt.attempt.id.strip_prefix(JOB) {
        return match outcome {
            Outcome::Acknowledged | Outcome::TooLarge => acknowledgements::of_document(cx, rollout),
            _ => Ok(()),
        };
    }
    let row = match awaiting(cx, &receipt.client, &receipt.attempt)? {
        Some(row) if outcome == Outcome::Denied => rights::confirm(cx, row, "")?,
        Some(row) if outcome == Outcome::Unchecked && row.command.acknowledged == 0 => return recall(cx, row),
        row => row,
    };
    let Some(mut row) = row else { return Ok(()) };
    let mut others = row.command.unacknowledged.clone();
    others.retain(|client| *client != receipt.client);
    if outcome == Outcome::Acknowledged {
        let answer = row.provisional.take_if(|answer| !others.contains(&answer.client));
        acknowledge(cx, row, others)?;
        let answer = answer.filter(|answer| receipt.connection <= answer.at);
        return answer.map_or(Ok(()), |answer| answers::confirm(cx, &receipt.attempt.id, &answer));
    }
    row.provisional.take_if(|answer| answer.client == receipt.client);
    await_sessions(cx, &mut row, others)?;
    match row.command.unacknowledged.is_empty() {
        true => give_up(cx, row, outcome).and_then(|()| stir(cx)),
        false => row.store(cx),
    }
}

/// The device has a message, so the time for its answer begins. The `others` are the sessions that still keep it.
pub(super) fn acknowledge(cx: &mut Evaluation<'_>, mut row: CommandRow, others: Vec<String>) -> Result<()> {
    (row.command.acknowledged, row.is_passed) = (cx.now, true);
    await_sessions(cx, &mut row, others)?;
    if row.command.attempts == 1 || !row.command.order.is_repeatable {
        row.asked = None;
    }
    if let Way::Mqtt(_, receivers) = way(cx, &row.command.order.topic)? {
        // A connection that has been redelivered it needs no repeat.
        row.receiver = receivers.newest.to_be_bytes().to_vec();
    }
    start_timeout(cx, row)?;
    stir(cx)
}

/// Lets later commands pass an unacknowledged message if the device listens elsewhere. It may have come back with another
/// client identifier, and never resume that session. A job is given up at once, so that its rollout can retry it.
pub(crate) fn release_line(cx: &mut Evaluation<'_>) -> Result<()> {
    for id in kept(cx)? {
        let is_awaited = |row: &CommandRow| !row.is_passed && !row.is_left_behind;
        if let Some(mut row) = CommandRow::find(cx, &id)?.filter(is_awaited)
            && listens_elsewhere(cx, &row)?
        {
            row.is_left_behind = true;
            match row.command.rollout.is_empty() {
                true => row.store(cx)?,
                false => abandon(cx, row)?,
            }
        }
    }
    Ok(())
}

/// A command is being sent. Earlier messages that would come after it, from a session that the device has left, are given up.
pub(crate) fn overtake(cx: &mut Evaluation<'_>) -> Result<()> {
    for id in kept(cx)? {
        if let Some(row) = CommandRow::find(cx, &id)?.filter(|row| !row.command.order.is_repeatable)
            && listens_elsewhere(cx, &row)?
        {
            abandon(cx, row)?;
        }
    }
    Ok(())
}

/// The ids of the messages that sessions keep.
fn kept(cx: &Evaluation<'_>) -> Result<Vec<String>> {
    let places = LineRow::of(cx)?.unwrap_or_default().places.into_iter();
    Ok(places
        .filter(|place| !place.unacknowledged.is_empty())
        .map(|place| place.id)
        .collect())
}

/// Whether the topic of a message now leads to a session that has not been sent it, or to none of those that keep it.
fn listens_elsewhere(cx: &Evaluation<'_>, row: &CommandRow) -> Result<bool> {
    let keeps = |session: &str| row.command.unacknowledged.iter().any(|it| it == session);
    Ok(match way(cx, &row.command.order.topic)? {
        Way::Mqtt(_, receivers) if row.is_passed => !receivers.members.iter().any(|member| keeps(&member.client)),
        Way::Mqtt(_, receivers) => !receivers.members.iter().all(|member| keeps(&member.client)),
        Way::Xmpp(session) => !keeps(session.full.as_str()),
        Way::Gateway => true,
        Way::Denied(_) | Way::Closed(_) => false,
    })
}

/// The sessions that keep a message will not send it again.
fn abandon(cx: &mut Evaluation<'_>, mut row: CommandRow) -> Result<()> {
    row.receiver.clear();
    await_sessions(cx, &mut row, Vec::new())?;
    give_up(cx, row, Outcome::Outdated)
}

/// The deadline of a message that was sent has come. An XMPP session that can be resumed gets another time-out while it
/// keeps the iq, and one more after that.
pub(super) fn time_out(cx: &mut Evaluation<'_>, mut row: CommandRow) -> Result<()> {
    let was_kept = !row.command.unacknowledged.is_empty();
    let session = cx.sessions().find(|session| row.receiver == session.id.to_bytes());
    if let Some(session) = session.filter(|_| row.is_redelivered && cx.now < row.command.expires) {
        let is_kept = session.would_resend(&format!("{IQ_ID}{}", row.number), cx.rows.before);
        if is_kept || was_kept {
            (row.deadline, row.is_passed) = (later(cx.now, row.command.order.timeout_millis), true);
            await_sessions(cx, &mut row, Vec::from_iter(is_kept.then(|| session.full.to_string())))?;
            return rights::confirm(cx, row, "")?.map_or(Ok(()), |row| row.store(cx));
        }
    }
    let why = match row.command.detail.as_str() {
        "" => "the device has not answered in time".to_owned(),
        detail => detail.to_owned(),
    };
    if was_kept {
        row.report(cx, (IncidentKind::Loss, Cause::Expired), &why);
        await_sessions(cx, &mut row, Vec::new())?;
    }
    row.end(cx, State::Unanswered, &why)
}

/// No session keeps a message any more, and the last one has not acknowledged it.
fn give_up(cx: &mut Evaluation<'_>, mut row: CommandRow, outcome: Outcome) -> Result<()> {
    let order = &row.command.order;
    let timeout_ends = later(row.asked.unwrap_or_default(), order.timeout_millis);
    let detail = match outcome {
        Outcome::Paused if row.command.acknowledged == 0 => {
            // It takes its turn again.
            (row.asked, row.repeats_at, row.deadline) = (None, None, row.command.expires);
            row.command.detail = "a restore has paused it before the device acknowledged it".to_owned();
            return row.store(cx);
        }
        Outcome::Denied if !row.is_passed => return row.refuse(cx, Cause::DeniedDelivery, &StanzaError::forbidden()),
        _ if order.is_repeatable => return row.store(cx),
        _ if row.is_passed && order.needs_no_answer => return row.end_as_sent(cx),
        Outcome::QueueFull if !row.is_passed => return row.end(cx, State::Failed, "the queue of the device is full"),
        Outcome::TooLarge if !row.is_passed => {
            return row.end(cx, State::Failed, "it exceeds the device's Maximum Packet Size");
        }
        Outcome::SessionEnded if row.command.acknowledged == 0 => {
            "its session has ended before the device acknowledged it"
        }
        Outcome::Outdated if row.command.acknowledged == 0 => {
            "the device has not acknowledged it, and listens in another session"
        }
        Outcome::NotRestored => "the backup does not show whether the device has got it",
        _ => "",
    };
    // The device may have got it all the same, and answer from another session.
    (row.deadline, row.command.detail) = (timeout_ends, detail.to_owned());
    match row.command.order.needs_no_answer || timeout_ends <= cx.now {
        true => time_out(cx, row),
        false => row.store(cx),
    }
}

/// Takes a rollout's message back from all sessions. It is sent anew when its job has had another turn.
fn recall(cx: &mut Evaluation<'_>, mut row: CommandRow) -> Result<()> {
    row.command.unacknowledged.clear();
    (row.asked, row.repeats_at, row.deadline) = (None, None, row.command.expires);
    row.command.detail = "the device has not acknowledged it, and it waits for its rollout".to_owned();
    row.store(cx)?;
    acknowledgements::recall(cx, &row.command)?;
    stir(cx)
}

/// The message of an attempt, if that is its last and the client has yet to acknowledge it.
fn awaiting(cx: &Evaluation<'_>, client: &str, attempt: &Attempt) -> Result<Option<CommandRow>> {
    let awaits = |row: &CommandRow| row.command.unacknowledged.iter().any(|it| it == client);
    Ok(CommandRow::find(cx, &attempt.id)?.filter(|row| row.attempted == attempt.sent && awaits(row)))
}

/// Whether the sender of a message still exists, and has all rights.
fn is_allowed(cx: &Evaluation<'_>, row: &CommandRow) -> Result<bool> {
    let order = &row.command.order;
    match rights::check_again(cx, order, "") {
        Err(error) if error.condition == Condition::Forbidden => Ok(false),
        checked => checked.map(|()| !cx.engine.is_departing(&order.account)),
    }
}
