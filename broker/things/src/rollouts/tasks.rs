//! Tasks: the job of a device that cannot be changed is a command or a desired state, and conditions say when it has
//! succeeded.

use std::time::Duration;

use serde_json::Value as Json;

use super::jobs::{JobRow, WATCHING};
use super::requests::TARGET_BYTES_MAX;
use crate::bridge::job_state;
use crate::evaluation::Evaluation;
use crate::registry::RecordRow;
use crate::{Limits, Result, commands, find};
use heronry_broker_engine::commands::{Command, Order, State};
use heronry_broker_engine::devices::conditions::{Conditions, Field, Value};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::link::rollouts::Phase;
use heronry_broker_engine::rollouts::Task;
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::tables::Table;
use heronry_rows::Write;
use heronry_xmpp::xep::iot::{NodeRef, malformed};

/// How often conditions are tested that change without a report or a tag, such as `online_for>5m`.
const LOOK_AGAIN: Duration = Duration::from_secs(15);

/// How long a command waits for a sleeping device. Then the device gets another turn, and another command.
const LIFETIME_MILLIS: u64 = 365 * 24 * 3600 * 1000;

pub(super) const NEEDLESS: &str = "it needs no job: it is as wanted already";

/// The conditions that select devices.
pub(super) fn target(written: &[String]) -> Result<Conditions> {
    Conditions::parse_target(written).map_err(|invalid| malformed(invalid.0))
}

pub(super) fn conditions(written: &[impl AsRef<str>]) -> Result<Conditions> {
    Conditions::parse(written).map_err(|invalid| malformed(invalid.0))
}

pub(super) fn check(task: &Task, limits: &Limits) -> Result<()> {
    at_most(
        TARGET_BYTES_MAX,
        "bytes of conditions",
        task.success.iter().map(String::len).sum(),
    )?;
    conditions(&task.success)?;
    if let Some(order) = &task.command {
        at_most(limits.job_bytes_max, "bytes in a payload", order.payload.len())?;
        commands::check_order(order, limits)?;
    }
    at_most(limits.job_bytes_max, "bytes in a desired state", task.desired.len())?;
    if task.desired.is_empty() {
        Ok(())
    } else {
        job_state::check(&task.desired)
    }
}

/// Whether the home is in the registry.
pub(super) fn is_thing(cx: &Evaluation<'_>) -> Result<bool> {
    Ok(RecordRow::of(cx, &NodeRef::default())?.is_some())
}

impl JobRow {
    /// Puts its command into the device's line, where it steps aside until it has a turn. Returns whether the device
    /// would get it now.
    pub(super) fn order(&mut self, cx: &mut Evaluation<'_>, order: &Order) -> Result<bool> {
        let is_awake = commands::closed_to(cx, order)?.is_none();
        if self.command.is_empty() {
            let is_silent = !self.success.is_empty() && !order.topic.is_empty() && order.answer_topic.is_empty();
            let order = Order {
                needs_no_answer: is_silent && !self.is_judged_by_answer(cx)?,
                lifetime_millis: LIFETIME_MILLIS,
                ..order.clone()
            };
            self.command = commands::send(cx, &order, &self.rollout)?.id;
        }
        commands::stir(cx)?;
        Ok(is_awake && !commands::is_held(cx, &self.command)?)
    }

    /// Whether conditions or desired values decide on its success.
    pub(super) const fn is_judged_by_state(&self) -> bool {
        !self.success.is_empty() || !self.desired.is_empty()
    }

    /// Whether the device's state says that it has succeeded.
    pub(super) fn is_achieved(&self, cx: &Evaluation<'_>) -> Result<bool> {
        match (self.success.is_empty(), self.desired.is_empty()) {
            (false, _) => find::meets(cx, &conditions(&self.success)?),
            (true, false) => job_state::is_reported(cx, &self.desired),
            (true, true) => Ok(false),
        }
    }

    /// Whether the thing has reported a text that its conditions name.
    pub(super) fn has_values(&self, cx: &Evaluation<'_>) -> Result<bool> {
        for field in conditions(&self.success)?.fields() {
            if matches!(field, Field::Reported(_)) && find::meets(cx, &conditions(&[format!("{field}=*")])?)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When its conditions are tested next, unless reports and tags alone decide them.
    pub(super) fn next_look(&self, cx: &Evaluation<'_>) -> Result<Option<u64>> {
        let is_unwatched = conditions(&self.success)?
            .fields()
            .any(|field| !matches!(field, Field::Reported(_) | Field::Tag(_)));
        Ok(is_unwatched.then(|| cx.after(LOOK_AGAIN)))
    }

    /// The phase of a device that says that it is done.
    pub(super) fn when_done(&self, cx: &Evaluation<'_>) -> Result<Phase> {
        Ok(if self.success.is_empty() || self.is_achieved(cx)? {
            Phase::Succeeded
        } else {
            Phase::Running
        })
    }

    /// An account that is no thing has no twin: what it reports is in its answer.
    pub(super) fn is_judged_by_answer(&self, cx: &Evaluation<'_>) -> Result<bool> {
        let needs_report = conditions(&self.success)?
            .fields()
            .any(|field| matches!(field, Field::Reported(_)));
        Ok(needs_report && !is_thing(cx)?)
    }

    /// Drops the conditions that the members of an answer in JSON meet.
    pub(super) fn credit(&mut self, now: u64, answer: &[u8]) {
        let answer = heronry_payload::Document::json(answer)
            .map(|it| it.to_value())
            .unwrap_or_default();
        let value = |field: &Field| {
            let Field::Reported(name) = field else { return None };
            match name.split('.').try_fold(&answer, |json, key| json.get(key))? {
                Json::Null => None,
                Json::String(text) => Some(Value::Text(text.clone())),
                other => Some(Value::Text(other.to_string())),
            }
        };
        self.success.retain(|written| {
            !conditions(&[written]).is_ok_and(|it| it.hold(now, |field| Vec::from_iter(value(field))))
        });
    }

    pub(super) fn of_command(cx: &Evaluation<'_>, command: &Command) -> Result<Option<Self>> {
        Ok(Self::named(cx, &command.rollout)?.filter(|job| job.command == command.id))
    }
}

/// Whether a rollout's command, which its device would get now, has had its turn and is still needed. Without a turn, it
/// asks for one.
pub(crate) fn may_send(cx: &mut Evaluation<'_>, command: &Command) -> Result<bool> {
    match JobRow::of_command(cx, command)? {
        Some(mut job) if job.has_turn() => {
            if job.awaits_retained(cx, &command.order)? {
                return cx.store(&job.rollout, &job).map(|()| false);
            }
            if !job.confirm(cx)? {
                return Ok(false);
            }
            job.is_unsent = false;
            cx.store(&job.rollout, &job).map(|()| true)
        }
        Some(job) => job.wake(cx).map(|()| false),
        None => commands::withdraw(cx, &command.id).map(|()| false),
    }
}

/// Whether an answer leaves a rollout's command open: an account that is no thing answers until it meets the conditions.
pub(crate) fn is_interim(cx: &mut Evaluation<'_>, command: &Command, answer: &[u8]) -> Result<bool> {
    let Some(job) = JobRow::of_command(cx, command)? else {
        return Ok(false);
    };
    let mut credited = job.clone();
    credited.credit(cx.now, answer);
    if !credited.is_judged_by_answer(cx)? {
        return Ok(false);
    }
    if job.was_sent() {
        job.report(cx, Phase::Running, &String::from_utf8_lossy(answer))?;
    }
    Ok(true)
}

/// Whether a publish has the values that a job wants, so that it counts whether or not the device has got the command.
pub(crate) fn proves_success(cx: &Evaluation<'_>, command: &Command, payload: &[u8]) -> Result<bool> {
    let Some(mut job) = JobRow::of_command(cx, command)? else {
        return Ok(false);
    };
    let needs_values = job.is_judged_by_answer(cx)?;
    job.credit(cx.now, payload);
    Ok(needs_values && !job.is_judged_by_answer(cx)?)
}

/// A rollout's command was sent, or has ended.
pub(crate) fn command_changed(cx: &mut Evaluation<'_>, command: &Command) -> Result<()> {
    let Some(mut job) = JobRow::of_command(cx, command)? else {
        return Ok(());
    };
    match command.state() {
        State::Answered => {
            let answer = command.answer.as_deref().unwrap_or_default();
            if job.rechecks > 0 && !job.was_sent() {
                // Only its acknowledgement was lost, so it needs no further turn.
                (job.began, job.is_unsent) = (cx.now, false);
            }
            if job.is_judged_by_answer(cx)? {
                job.credit(cx.now, answer);
            }
            let phase = job.when_done(cx)?;
            job.report(cx, phase, &String::from_utf8_lossy(answer))
        }
        State::Failed | State::Refused => job.report(cx, Phase::Failed, &command.detail),
        State::Cancelled => job.report(cx, Phase::Cancelled, "its command was cancelled"),
        State::Expired | State::Unanswered if !job.has_turn() => {
            job.command.clear();
            job.ask_for_turn(cx)
        }
        // The rollout has the time-out.
        State::Waiting | State::Sent | State::Unanswered | State::Expired => Ok(()),
    }
}

/// Ends the jobs whose conditions an evaluation has brought about, and reviews kept results. A report also shows that a
/// thing has returned, and ends the wait for it.
pub(crate) fn follow(cx: &mut Evaluation<'_>) -> Result<()> {
    let is_watched = |write: &Write| matches!(Table::of_key(write.key()), Some(Table::ThingTwin | Table::ThingRecord));
    if !cx.rows.writes().iter().any(is_watched)
        || !cx.has_any::<JobRow>(WATCHING)?
        || cx.engine.is_departing(cx.home.as_str())
    {
        return Ok(());
    }
    let has_reported = cx
        .caused
        .counted
        .iter()
        .any(|it| matches!(it, Activity::Bridge("reported")));
    for (key, _) in cx.all::<JobRow>("", cx.limits.rollouts_max)? {
        // The end of one job changes the others.
        let Some(mut job) = cx.get::<JobRow>(&key)? else {
            continue;
        };
        if job.was_sent() || job.rechecks > 0 {
            job.note_newer_version(cx)?;
        }
        if job.result.is_some() {
            job.review(cx)?;
        } else if (job.has_turn() || (job.has_begun() && !job.has_woken)) && job.is_achieved(cx)? {
            job.succeed(cx)?;
        } else if job.waits_until.is_some() && job.has_current_values(cx, job.stale_before)? {
            (job.waits_until, job.waits) = (None, 0);
            job.proceed(cx)?;
        } else if job.is_need_unknown && job.has_values(cx)? {
            job.is_need_unknown = false;
            cx.store(&job.rollout, &job)?;
        } else if has_reported && !job.desired.is_empty() {
            job.wake(cx)?;
        }
    }
    Ok(())
}
