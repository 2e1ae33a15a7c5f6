//! Results that change: a device succeeds after its time-out, or falls back to an older version after its success.
//!
//! The row of such a job stays at the device with its result, where only the device's own reports and answers read it.

use std::time::Duration;

use super::RolloutRow;
use super::jobs::JobRow;
use super::members::MemberRow;
use super::preconditions::{are_enabled, named};
use super::tasks::{conditions, is_thing};
use crate::evaluation::Evaluation;
use crate::{Result, find};
use heronry_broker_engine::devices::conditions::Verdict;
use heronry_broker_engine::link::rollouts::{Phase, Report};
use heronry_broker_engine::rollouts::State;

/// How long a result can change, unless the device's next job begins earlier.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);

/// The results that a report can change, each with what it becomes.
const CHANGES: [(Phase, Phase); 3] = [
    (Phase::Succeeded, Phase::Failed),
    (Phase::Failed, Phase::Succeeded),
    (Phase::TimedOut, Phase::Succeeded),
];

/// Whether the device of a member in this phase may have kept its result.
pub(super) fn may_change(phase: Phase) -> bool {
    CHANGES.iter().any(|(old, _)| *old == phase)
}

/// Deletes the results that the home has kept. What it reports from now on is the outcome of another job.
pub(super) fn forget(cx: &mut Evaluation<'_>) -> Result<()> {
    for (key, job) in cx.all::<JobRow>("", cx.limits.rollouts_max)? {
        if job.result.is_some() {
            cx.delete::<JobRow>(&key)?;
        }
    }
    Ok(())
}

impl JobRow {
    /// It has ended with this result, which is kept if it can change.
    pub(super) fn keep_result(&self, cx: &mut Evaluation<'_>, result: Phase) -> Result<()> {
        let takes_answer = self.document.is_some();
        let can_change = match result {
            _ if !are_enabled(cx) => false,
            Phase::Succeeded => !conditions(&self.success)?.lowest_versions().is_empty() && is_thing(cx)?,
            Phase::TimedOut => self.was_sent() && (takes_answer || self.is_judged_by_state()),
            Phase::Failed => self.newer.is_some(),
            _ => false,
        };
        if !can_change {
            return Ok(());
        }
        let mut kept = Self::new((&self.rollout, self.created), &self.desired, &self.success);
        (kept.result, kept.takes_answer) = (Some(result.into()), takes_answer);
        kept.newer.clone_from(&self.newer);
        kept.looks_at = Some(cx.after(KEPT_FOR));
        cx.store(&self.rollout, &kept)
    }

    /// Changes a kept result if the device's state contradicts it. A version that is missing contradicts nothing.
    pub(super) fn review(mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        if let Some(detail) = self.downgrade(cx)? {
            return match self.result() {
                Phase::Succeeded => self.amend(cx, Phase::Failed, &detail),
                _ => Ok(()),
            };
        }
        if self.result() != Phase::Succeeded {
            self.note_newer_version(cx)?;
            return match self.is_achieved(cx)? {
                true => self.amend(cx, Phase::Succeeded, ""),
                false => Ok(()),
            };
        }
        match find::judge(cx, &cx.home, &conditions(&self.success)?.lowest_versions())? {
            Verdict::Unmet(field, Some(value)) | Verdict::Incomparable(field, value) => {
                let detail = format!("after its success it fell back to {}", named(&field, Some(&value)));
                self.amend(cx, Phase::Failed, &detail)
            }
            Verdict::Met | Verdict::Unmet(_, None) => Ok(()),
        }
    }

    pub(super) fn amend(mut self, cx: &mut Evaluation<'_>, result: Phase, detail: &str) -> Result<()> {
        self.result = Some(result.into());
        self.report(cx, result, detail)
    }
}

impl RolloutRow {
    /// Takes the report of a member that has a result. A change is not a further result, but it can stop the rollout, and
    /// one that has ended runs again if it has a retry left.
    pub(super) fn amend(&mut self, cx: &mut Evaluation<'_>, member: MemberRow, report: &Report) -> Result<()> {
        if !CHANGES.contains(&(member.phase(), report.phase())) {
            return Ok(());
        }
        self.revise(cx, member, report.phase(), &report.detail)?;
        let state = match self.state() {
            State::Finished | State::Failed if self.retrying > 0 => State::Running,
            State::Finished | State::Failed => self.final_state(cx),
            state => state,
        };
        if state != self.state() {
            self.enter(cx, state);
        }
        if report.phase() == Phase::Succeeded {
            self.failures = self.failures.saturating_sub(1);
        } else {
            // Its success may be from before the results were reset.
            self.failures += 1;
            self.results = self.results.max(self.failures);
            self.stop_if_failing(cx);
        }
        Ok(())
    }
}
