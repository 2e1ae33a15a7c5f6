//! Preconditions of a job, which are checked at its device just before it is sent: the device has no other job, its
//! values are current, and it still needs this one.

use std::collections::BTreeSet;
use std::time::Duration;

use super::jobs::{JobRow, is_awake};
use super::tasks::{self, NEEDLESS, conditions};
use crate::bridge::twin;
use crate::evaluation::Evaluation;
use crate::{Result, commands, find};
use heronry_broker_engine::devices::conditions::{Conditions, Field, Value, Verdict};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::rollouts::Phase;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::NodeRef;

/// How long a job waits for the values that its conditions read, after a device has connected or ended another job.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Characters of a reported value in a detail.
const VALUE_CHARS_MAX: usize = 64;

/// Whether all cluster nodes know the rows that these checks write.
pub(super) fn are_enabled(cx: &Evaluation<'_>) -> bool {
    cx.engine.feature_level() >= levels::JOB_CHECKS
}

/// The phase in which a device is left out. Older cluster nodes know only `Cancelled`.
pub(super) fn left_out(cx: &Evaluation<'_>, phase: Phase) -> Phase {
    if are_enabled(cx) { phase } else { Phase::Cancelled }
}

/// Whether an account meets a target, and has versions that can be compared with those of a success, which are given as
/// [`Conditions::newer_versions`]. The search and the last check both ask this.
pub(super) fn select(
    cx: &Evaluation<'_>,
    account: &BareJid,
    target: &Conditions,
    newer: &Conditions,
) -> Result<Verdict> {
    let judge = |conditions: &Conditions| match conditions.is_empty() {
        true => Ok(Verdict::Met),
        false => find::judge(cx, account, conditions),
    };
    Ok(match judge(target)? {
        Verdict::Met => match judge(newer)? {
            Verdict::Unmet(..) => Verdict::Met,
            verdict => verdict,
        },
        verdict => verdict,
    })
}

/// Whether a thing that has no value in a field would meet a target but for missing values that this compares by order.
/// Other accounts have neither reports nor tags.
pub(super) fn lacks_only_values(
    cx: &Evaluation<'_>,
    account: &BareJid,
    target: &Conditions,
    field: &Field,
) -> Result<bool> {
    let is_compared =
        matches!(field, Field::Reported(_) | Field::Tag(_)) && target.ordered_fields().any(|it| it == field);
    if !is_compared || !are_enabled(cx) || !find::is_thing(cx, account)? {
        return Ok(false);
    }
    let rest = target.clone().without(field);
    match find::judge(cx, account, &rest)? {
        Verdict::Met | Verdict::Incomparable(..) => Ok(true),
        Verdict::Unmet(other, None) => lacks_only_values(cx, account, &rest, &other),
        Verdict::Unmet(_, Some(_)) => Ok(false),
    }
}

/// The detail of a device that is skipped.
pub(super) fn incomparable(field: &Field, value: &Value) -> String {
    format!(
        "{} cannot be compared with the version in a condition",
        named(field, Some(value))
    )
}

/// A field for a detail, with its value if that is a reported one. A tag may be a secret.
pub(super) fn named(field: &Field, value: Option<&Value>) -> String {
    match (field, value) {
        (Field::Reported(_), Some(Value::Text(text))) => {
            format!("{field} {:?}", String::from_iter(text.chars().take(VALUE_CHARS_MAX)))
        }
        (Field::Reported(_), Some(Value::Number(number))) => format!("{field} {number}"),
        _ => field.to_string(),
    }
}

impl JobRow {
    /// The rollout whose job the device has, if it is another one.
    pub(super) fn blocker(&self, cx: &Evaluation<'_>) -> Result<Option<String>> {
        if !are_enabled(cx) {
            return Ok(None);
        }
        let mut others = Self::all(cx)?.into_iter().filter(|job| job.rollout != self.rollout);
        Ok(others.find(Self::has_begun).map(|job| job.rollout))
    }

    /// Whether it waits for a report, since the device may have been updated while it was offline. The wait counts from the
    /// connection, or from now if the device `has_returned`. It halves each time, so a device that wakes briefly and
    /// reports nothing still gets the job.
    pub(super) fn awaits_report(&mut self, cx: &Evaluation<'_>, has_returned: bool) -> Result<bool> {
        // Only conditions that read no such value have current ones at any time.
        if !are_enabled(cx) || self.has_current_values(cx, u64::MAX)? {
            self.waits_until = None;
            return Ok(false);
        }
        if let Some(connected) = find::online_since(cx)?.filter(|since| *since > self.stale_before) {
            let micros = REPORT_TIMEOUT.as_micros() as u64 >> self.waits.min(31);
            let end = if has_returned { cx.now } else { connected } + micros;
            (self.stale_before, self.waits_until) = (connected, (end > cx.now).then_some(end));
            self.waits += u32::from(end > cx.now);
        }
        if self.waits_until.is_some() && self.has_current_values(cx, self.stale_before)? {
            (self.waits_until, self.waits) = (None, 0);
        }
        Ok(self.waits_until.is_some())
    }

    /// Why the device is not sent the job, as its result.
    pub(super) fn objection(&self, cx: &Evaluation<'_>) -> Result<Option<(Phase, String)>> {
        if self.is_achieved(cx)? {
            return Ok(Some(self.achievement(cx)?));
        }
        let newer = conditions(&self.success)?.newer_versions();
        if !newer.is_empty() && find::meets(cx, &newer)? {
            return Ok(Some((Phase::Cancelled, "it has a newer version".to_owned())));
        }
        Ok(match select(cx, &cx.home, &self.lasting_target()?, &newer)? {
            Verdict::Met => None,
            Verdict::Incomparable(field, value) => Some((left_out(cx, Phase::Skipped), incomparable(&field, &value))),
            Verdict::Unmet(field, value) => {
                // A retry must not hide the failure before it.
                let phase = if self.is_retry {
                    Phase::Failed
                } else {
                    left_out(cx, Phase::Unmatched)
                };
                Some((phase, format!("{} no longer matches", named(&field, value.as_ref()))))
            }
        })
    }

    /// The result of a device that meets the conditions of a success. To count one that was never sent this job would speed
    /// the rollout up, and hide its failures.
    pub(super) fn achievement(&self, cx: &Evaluation<'_>) -> Result<(Phase, String)> {
        if let Some(detail) = self.downgrade(cx)? {
            return Ok((Phase::Failed, detail));
        }
        let (phase, detail) = if self.is_retry || (self.was_sent() && !self.is_need_unknown) {
            (Phase::Succeeded, "")
        } else if self.rechecks > 0 {
            (
                Phase::Succeeded,
                "it is as wanted, so its unacknowledged job was not resent",
            )
        } else {
            (Phase::Cancelled, NEEDLESS)
        };
        Ok((phase, detail.to_owned()))
    }

    /// The last check of a job that has had its turn, and is about to be sent. Unless it passes, the job is stored or ended.
    pub(super) fn confirm(&mut self, cx: &mut Evaluation<'_>) -> Result<bool> {
        if self.awaits_report(cx, false)? {
            return cx.store(&self.rollout, &*self).map(|()| false);
        }
        match self.objection(cx)? {
            Some((phase, detail)) => self.report(cx, phase, &detail).map(|()| false),
            None => Ok(true),
        }
    }

    /// Stores it, and goes on with it unless it waits for a report.
    pub(super) fn proceed(self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.store(&self.rollout, &self)?;
        if self.waits_until.is_some() {
            return Ok(());
        }
        if self.has_turn() || !self.command.is_empty() {
            return commands::stir(cx);
        }
        let is_awake = match self.desired.is_empty() {
            true => is_awake(cx)?,
            false => find::online_since(cx)?.is_some(),
        };
        if is_awake { self.wake(cx) } else { Ok(()) }
    }

    /// It has ended, so the others may ask for their turns. It has outdated the values from before its own.
    pub(super) fn release_others(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        if !are_enabled(cx) {
            return Ok(());
        }
        for mut job in Self::all(cx)?.into_iter().filter(|job| !job.has_turn()) {
            job.stale_before = job.stale_before.max(self.began);
            job.waits_until = (!job.has_current_values(cx, job.stale_before)?).then(|| cx.after(REPORT_TIMEOUT));
            job.proceed(cx)?;
        }
        Ok(())
    }

    /// Whether all values that its conditions read were reported at or after this time. A tag has no time, so one that is
    /// compared by order, as a version is, never counts as current.
    pub(super) fn has_current_values(&self, cx: &Evaluation<'_>, since: u64) -> Result<bool> {
        let (target, success) = (self.lasting_target()?, conditions(&self.success)?);
        let names = BTreeSet::from_iter(target.fields().chain(success.fields()).filter_map(|field| match field {
            Field::Reported(name) => Some(name.as_str()),
            _ => None,
        }));
        let mut ordered = target.ordered_fields().chain(success.ordered_fields());
        let orders_tag = ordered.any(|field| matches!(field, Field::Tag(_)));
        // The command of a profile asks for the values itself.
        if (names.is_empty() && !orders_tag) || self.is_need_unknown || !tasks::is_thing(cx)? {
            return Ok(true);
        }
        if orders_tag || since > cx.now {
            return Ok(false);
        }
        let entries = twin::entries(cx, &[NodeRef::default()], |name| names.contains(name))?;
        Ok(entries.iter().filter(|entry| entry.received >= since).count() == names.len())
    }

    /// The conditions of its target that are checked again. A device must be connected to get its job, whatever the search
    /// asked of its presence.
    pub(super) fn lasting_target(&self) -> Result<Conditions> {
        Ok(tasks::target(&self.target)?.without_presence())
    }
}
