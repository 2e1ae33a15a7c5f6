//! Acknowledgements of jobs: a rollout's time-out begins when the thing has acknowledged its command or document.
//!
//! Each report says whether a session still keeps the job. A member whose time-out ends before that has not failed: it is
//! asleep, and gives up its place among those that have the job at once.
//!
//! A device that returns without having acknowledged its job may have been updated meanwhile. The job is then checked
//! again before it is resent, and a command also waits for another turn.

use super::jobs::JobRow;
use crate::Result;
use crate::commands::redelivery::{UNACKNOWLEDGED, is_unacknowledged};
use crate::evaluation::Evaluation;
use heronry_broker_engine::commands::Command;

use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::things::{Attempt, EVENTS};
use heronry_broker_engine::link::rollouts::Phase;

/// How often a command is taken back for another check. After that its session resends it at once, since the device may
/// never stay awake long enough for a turn.
const RECHECKS_MAX: u32 = 3;

impl JobRow {
    /// Whether a session keeps its document or its command.
    pub(super) fn awaits_acknowledgement(&self, cx: &Evaluation<'_>) -> Result<bool> {
        Ok(self.is_unacknowledged || is_unacknowledged(cx, &self.command)?)
    }
}

/// Asks for a receipt for the event that was just announced, which is the document with this id. Returns whether a
/// persistent session will send one.
pub(super) fn ask_for_receipt(cx: &mut Evaluation<'_>, id: String) -> bool {
    let topic = format!("{}/{EVENTS}", cx.home);
    let receivers = cx
        .listeners
        .and_then(|clients| clients.receivers(cx.engine, cx.rows.before, &cx.home, &topic).ok());
    let is_kept = receivers.is_some_and(|receivers| !receivers.persistent.is_empty())
        && cx.engine.feature_level() >= levels::REDELIVERED_COMMANDS;
    if is_kept {
        cx.note_commands(vec![Attempt { id, sent: None }.into()]);
    }
    is_kept
}

/// Sessions have begun or ceased to keep a rollout's command.
pub(crate) fn of_command(cx: &mut Evaluation<'_>, command: &Command) -> Result<()> {
    JobRow::of_command(cx, command)?.map_or(Ok(()), |job| job.report(cx, Phase::Sent, ""))
}

/// Whether a command is a job that has to be checked again before a new connection gets it.
pub(crate) fn needs_check(cx: &Evaluation<'_>, command: &Command) -> Result<bool> {
    Ok(!command.rollout.is_empty()
        && command.acknowledged == 0
        && JobRow::of_command(cx, command)?.is_some_and(|job| job.rechecks < RECHECKS_MAX))
}

/// A rollout's command was taken back for that check. Its job gives up its turn, and its time-out ends.
pub(crate) fn recall(cx: &mut Evaluation<'_>, command: &Command) -> Result<()> {
    let Some(mut job) = JobRow::of_command(cx, command)? else {
        return Ok(());
    };
    (job.began, job.has_woken, job.looks_at) = (0, false, None);
    job.rechecks += 1;
    job.asked_topic.clear();
    job.report(cx, Phase::Asleep, UNACKNOWLEDGED)
}

/// A session no longer keeps a rollout's document.
pub(crate) fn of_document(cx: &mut Evaluation<'_>, rollout: &str) -> Result<()> {
    let Some(mut job) = JobRow::named(cx, rollout)?.filter(|job| job.is_unacknowledged) else {
        return Ok(());
    };
    job.is_unacknowledged = false;
    job.report(cx, Phase::Sent, "")
}
