//! Jobs: the part of a rollout that is at a thing's home, from its turn to its result.
//!
//! A document is a command of its own kind in the device's [line](crate::commands::line). Other jobs are
//! tasks.

use serde_json::{Map, Value as Json, json};

pub(crate) use super::tasks::{command_changed, follow, is_interim, may_send, proves_success};
use super::{acknowledgements, send, tasks};
use crate::bridge::json::announce;
use crate::bridge::{gateway, job_state};
use crate::commands::line::LineRow;
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::rollouts::preconditions::are_enabled;
use crate::rollouts::results;
use crate::route::{Request, service_of};
use crate::row::Row;
use crate::{Limits, Result, commands};
use heronry_broker_engine::commands::{Command, Kind, Order, State};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::rollouts::{Assignment, Phase, Report, Step};
use heronry_broker_engine::rows::{Quota, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{ErrorType, IqType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::{self, NS_HERONRY};
use heronry_xmpp::xml::{Element, are_chars};

/// What the id of the iq with a job begins with.
pub(crate) const IQ_ID: &str = "job:";

/// The group of the jobs that reports and tags concern.
pub(super) const WATCHING: &[u8] = b"watching";

const LEFT: &str = "the thing has left the registry";

/// Bytes of a detail that are kept.
const DETAIL_BYTES_MAX: usize = 256;

/// A thing's job, by the name of its rollout.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct JobRow {
    #[prost(string, tag = "1")]
    pub(super) rollout: String,
    #[prost(uint64, tag = "2")]
    pub(super) created: u64,
    /// Its document, once it [has had its turn](Self::has_turn).
    #[prost(string, optional, tag = "3")]
    pub(super) document: Option<String>,
    /// The XMPP session that was given it last.
    #[prost(bytes = "vec", tag = "4")]
    session: Vec<u8>,
    /// Its document was sent to persistent MQTT sessions, and none has acknowledged it. Not below feature level 29.
    #[prost(bool, tag = "29")]
    pub(super) is_unacknowledged: bool,
    /// The thing has said that it works on it.
    #[prost(bool, tag = "5")]
    is_running: bool,
    /// When it has had its turn, or 0. As the following, not below feature level 23.
    #[prost(uint64, tag = "6")]
    pub(super) began: u64,
    /// Its document waits behind another command, or for its check.
    #[prost(bool, tag = "7")]
    is_held: bool,
    /// The id of its command, if it has one.
    #[prost(string, tag = "8")]
    pub(super) command: String,
    /// This and the next are those of its task.
    #[prost(string, tag = "9")]
    pub(super) desired: String,
    #[prost(string, repeated, tag = "10")]
    pub(super) success: Vec<String>,
    /// It has asked for another turn.
    #[prost(bool, tag = "11")]
    pub(super) has_woken: bool,
    /// See [`Self::next_look`]. With a result: when the row is deleted.
    #[prost(uint64, optional, tag = "12")]
    pub(super) looks_at: Option<u64>,
    /// When a document that was held has been sent.
    #[prost(uint64, tag = "13")]
    released: u64,
    /// The thing's next report tells whether it has needed the job.
    #[prost(bool, tag = "14")]
    pub(super) is_need_unknown: bool,
    /// This and the next are as in its [`Assignment`]. As all that follow, they count from feature level 29 on.
    #[prost(string, repeated, tag = "15")]
    pub(super) target: Vec<String>,
    #[prost(bool, tag = "16")]
    pub(super) is_retry: bool,
    /// Its command has had its turn, and has not been sent.
    #[prost(bool, tag = "17")]
    pub(super) is_unsent: bool,
    /// What the device reported before this time may be outdated.
    #[prost(uint64, tag = "18")]
    pub(super) stale_before: u64,
    /// While it [awaits a report](Self::awaits_report): when it goes on without one.
    #[prost(uint64, optional, tag = "19")]
    pub(super) waits_until: Option<u64>,
    /// How often in a row it has waited so.
    #[prost(uint32, tag = "20")]
    pub(super) waits: u32,
    /// It has ended, and is [kept](Self::keep_result) with this result.
    #[prost(enumeration = "Phase", optional, tag = "21")]
    pub(super) result: Option<i32>,
    /// It is kept, and was a document, which the thing may still answer.
    #[prost(bool, tag = "22")]
    pub(super) takes_answer: bool,
    /// How often it was sent, not acknowledged, and then [checked again](acknowledgements).
    #[prost(uint32, tag = "23")]
    pub(super) rechecks: u32,
    /// What the device has reported since it was sent the job, and must not [fall below](super::downgrades).
    #[prost(message, optional, tag = "24")]
    pub(super) newer: Option<super::downgrades::NewerVersion>,
    /// The answer topic whose [retained value](super::retained) it has asked for in this turn; empty if it has not.
    #[prost(string, tag = "25")]
    pub(super) asked_topic: String,
}

impl Row for JobRow {
    const TABLE: Table = Table::ThingJob;

    /// Things wake only in a shard that has an index.
    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        let deadlines = self
            .looks_at
            .into_iter()
            .chain(self.waits_until)
            .map(IndexTerm::deadline);
        deadlines.chain([IndexTerm::mention(home.as_str())]).collect()
    }

    /// They are counted so that a report needs no scan for them.
    fn quota(&self, _: &Limits) -> Option<Quota> {
        (self.is_judged_by_state() || self.waits_until.is_some()).then(|| Quota::new("jobs", WATCHING, usize::MAX))
    }

    fn expire(mut self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        if self.result.is_some() {
            return cx.delete::<Self>(key);
        }
        if self.waits_until.take_if(|end| *end <= cx.now).is_some() {
            return self.proceed(cx);
        }
        self.looks_at = self.next_look(cx)?;
        match self.is_achieved(cx)? {
            true => self.succeed(cx),
            false => cx.put(key, &self),
        }
    }
}

impl JobRow {
    /// One that has had no turn, with the desired values and the conditions of its task.
    pub(super) fn new((rollout, created): (&str, u64), desired: &str, success: &[String]) -> Self {
        Self {
            rollout: rollout.to_owned(),
            created,
            desired: desired.to_owned(),
            success: success.to_vec(),
            ..Self::default()
        }
    }

    pub(super) fn named(cx: &Evaluation<'_>, rollout: &str) -> Result<Option<Self>> {
        cx.get(&cx.key::<Self>(rollout))
    }

    /// Those without a result.
    pub(super) fn all(cx: &Evaluation<'_>) -> Result<Vec<Self>> {
        Ok(cx
            .all::<Self>("", cx.limits.rollouts_max)?
            .into_iter()
            .map(|(_, job)| job)
            .filter(|job| job.result.is_none())
            .collect())
    }

    /// Otherwise the thing was asleep at its turn, and the rollout wants to know when it returns.
    pub(super) const fn has_turn(&self) -> bool {
        self.began > 0 || self.document.is_some()
    }

    /// It has its turn, or has given that up for another check. The device may have got it all the same.
    pub(super) const fn has_begun(&self) -> bool {
        self.has_turn() || self.rechecks > 0
    }

    pub(super) const fn was_sent(&self) -> bool {
        self.has_turn() && !self.is_held && !self.is_unsent
    }

    /// The thing has returned. If it has slept through its turn it asks for another, so that the rate and the state of the
    /// rollout hold.
    pub(super) fn wake(mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        if self.has_turn() || self.has_woken || self.result.is_some() || self.blocker(cx)?.is_some() {
            return Ok(());
        }
        match self.awaits_report(cx, true)? {
            true => cx.store(&self.rollout, &self),
            false => self.ask_for_turn(cx),
        }
    }

    pub(super) fn ask_for_turn(mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        self.has_woken = true;
        self.report(cx, Phase::Woken, "")
    }

    /// Takes its turn, and tells the rollout what has come of that.
    fn begin(mut self, cx: &mut Evaluation<'_>, assignment: &Assignment) -> Result<()> {
        let Assignment { document, task, .. } = assignment;
        (self.target, self.is_retry) = (assignment.target.clone(), assignment.is_retry);
        if cx.engine.is_departing(cx.home.as_str()) || (task.command.is_none() && !tasks::is_thing(cx)?) {
            return self.report(cx, Phase::Cancelled, LEFT);
        }
        if !task.profile.is_empty() {
            if cx.device()?.choice().is_none_or(|it| it.profile != task.profile) {
                return self.report(cx, Phase::Cancelled, &format!("its profile is not {}", task.profile));
            }
            self.is_need_unknown = !self.has_values(cx)?;
        }
        if self.is_achieved(cx)? {
            return self.succeed(cx);
        }
        if task.command.is_none() && !document.is_empty() && cx.has_profile()? {
            let detail = "a thing with a profile takes a command, and no document";
            return self.report(cx, Phase::Cancelled, detail);
        }
        // With a turn, the rollout is from an earlier moment of a backup.
        if !self.has_turn() {
            let obstacle = self.obstacle(cx, task.command.as_ref())?;
            self.has_woken = false;
            if let Some(detail) = obstacle {
                return self.report(cx, Phase::Asleep, &detail);
            }
            if let Some((phase, detail)) = self.objection(cx)? {
                return self.report(cx, phase, &detail);
            }
            results::forget(cx)?;
            self.newer = None;
            match task.command {
                Some(_) => self.is_unsent = are_enabled(cx),
                None if document.is_empty() => job_state::desire(cx, &self.desired)?,
                None => self.line_up(cx, document)?,
            }
        }
        if cx.engine.feature_level() >= levels::ROLLOUT_TASKS {
            (self.began, self.looks_at) = (cx.now, self.next_look(cx)?);
        }
        self.report(cx, Phase::Sent, "")
    }

    /// Why it cannot take its turn now. A command joins the device's line in any case.
    fn obstacle(&mut self, cx: &mut Evaluation<'_>, order: Option<&Order>) -> Result<Option<String>> {
        let is_awake = match order {
            Some(order) => self.order(cx, order)?,
            None if self.desired.is_empty() => is_awake(cx)?,
            // A thing that has asked for this turn may be gone again, and finds the values when it next reads its shadow.
            None => self.has_woken || crate::find::online_since(cx)?.is_some(),
        };
        if let Some(other) = self.blocker(cx)? {
            return Ok(Some(format!("it has the job of the rollout {other}")));
        }
        if !is_awake {
            let why = match order.map(|order| commands::closed_to(cx, order)).transpose()? {
                Some(None) => "it is behind another command: see `heronry command list`",
                Some(Some(commands::UNSUBSCRIBED)) => commands::UNSUBSCRIBED,
                _ => "asleep",
            };
            return Ok(Some(why.to_owned()));
        }
        Ok(self
            .awaits_report(cx, false)?
            .then(|| "its report is awaited".to_owned()))
    }

    /// The device meets the conditions of a success.
    pub(super) fn succeed(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        let (phase, detail) = self.achievement(cx)?;
        self.report(cx, phase, &detail)
    }

    /// Puts a document into the thing's line.
    fn line_up(&mut self, cx: &mut Evaluation<'_>, document: &str) -> Result<()> {
        (self.document, self.is_held) = (Some(document.to_owned()), commands::is_held(cx, &self.id())?);
        if !self.is_held {
            self.is_unacknowledged = true;
            self.give(cx)?;
        }
        Ok(())
    }

    /// That of its document as a command, and of the iq with that.
    fn id(&self) -> String {
        format!("{IQ_ID}{}", self.rollout)
    }

    /// Gives a thing that is awake its document, unless this XMPP session has had it.
    fn give(&mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        let document = self.document.as_deref().unwrap_or_default();
        if cx.speaks_json()? {
            announce(cx, &self.event(document)?);
            self.is_unacknowledged = self.is_unacknowledged && acknowledgements::ask_for_receipt(cx, self.id());
            return Ok(());
        }
        self.is_unacknowledged = false;
        if let Some(thing) = cx.awake()?.filter(|thing| self.session != thing.id.to_bytes()) {
            self.session = thing.id.to_bytes().to_vec();
            let job = Element::new("job", NS_HERONRY).with_attr("id", &self.rollout);
            cx.send(
                &thing.full,
                Stanza::iq(IqType::Set, self.id(), Some(&job.with_text(document))),
            );
        }
        Ok(())
    }

    fn event(&self, document: &str) -> Result<Json> {
        let document: Json = serde_json::from_str(document).map_err(unreadable)?;
        Ok(json!({"event": "job", "id": self.rollout, "document": document}))
    }

    /// Tells the rollout, and keeps the row as long as the rollout waits for more.
    pub(super) fn report(&self, cx: &mut Evaluation<'_>, phase: Phase, detail: &str) -> Result<()> {
        let service = service_of(&cx.home).ok_or_else(StanzaError::internal_server_error)?;
        let is_unacknowledged = phase == Phase::Sent && self.awaits_acknowledgement(cx)?;
        let detail = if is_unacknowledged {
            commands::redelivery::UNACKNOWLEDGED
        } else {
            detail
        };
        let report = Report {
            is_unacknowledged,
            thing: cx.home.as_str().to_owned(),
            phase: phase.into(),
            detail: detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned(),
        };
        send(
            cx,
            service.as_str(),
            (&self.rollout, self.created),
            Step::Report(report),
        );
        let is_kept = match phase {
            Phase::Asleep | Phase::Sent | Phase::Running => true,
            Phase::Woken => !self.command.is_empty() || !self.desired.is_empty() || are_enabled(cx),
            _ => self.result.is_some(),
        };
        if is_kept {
            return cx.store(&self.rollout, self);
        }
        self.end(cx)?;
        self.keep_result(cx, phase)
    }

    /// Deletes it, with what it has put into the line or the twin.
    fn end(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.delete::<Self>(&cx.key::<Self>(&self.rollout))?;
        if self.document.is_some() && LineRow::of(cx)?.is_some() {
            commands::stir(cx)?;
        } else if self.has_turn() && !self.desired.is_empty() {
            job_state::retract(cx, &self.desired)?;
        } else {
            commands::withdraw(cx, &self.command)?;
        }
        if self.has_begun() {
            self.release_others(cx)
        } else {
            Ok(())
        }
    }
}

/// Whether the thing would get a document now.
pub(super) fn is_awake(cx: &Evaluation<'_>) -> Result<bool> {
    match cx.speaks_json()? {
        true => Ok(cx.hears_json() || gateway::is_awake(cx)),
        false => Ok(cx.awake()?.is_some()),
    }
}

/// The thing's turn has come. A job that cannot begin, as with a full line or twin, has failed.
pub(super) fn offered(cx: &mut Evaluation<'_>, (rollout, created): (&str, u64), assignment: &Assignment) -> Result<()> {
    let task = &assignment.task;
    let job = match JobRow::named(cx, rollout)?.filter(|job| job.created == created) {
        Some(job) if job.result.is_none() => job,
        // A retry must not turn a downgrade into a success.
        kept => JobRow {
            newer: kept.and_then(|kept| kept.newer),
            ..JobRow::new((rollout, created), &task.desired, &task.success)
        },
    };
    job.clone().begin(cx, assignment).or_else(|error| {
        cx.start_over();
        job.report(
            cx,
            Phase::Failed,
            error.text.as_deref().unwrap_or_else(|| error.condition.name()),
        )
    })
}

pub(super) fn withdrawn(cx: &mut Evaluation<'_>, (rollout, created): (&str, u64)) -> Result<()> {
    match JobRow::named(cx, rollout)? {
        Some(job) if job.created == created => job.end(cx),
        _ => Ok(()),
    }
}

pub(super) fn timed_out(cx: &mut Evaluation<'_>, (rollout, created): (&str, u64)) -> Result<()> {
    let Some(job) = JobRow::named(cx, rollout)?.filter(|job| job.created == created && job.result.is_none()) else {
        return Ok(());
    };
    job.end(cx)?;
    job.keep_result(cx, Phase::TimedOut)
}

/// The thing leaves the registry. Jobs without a turn end first, so that none of them asks for one.
pub(crate) fn cancel_all(cx: &mut Evaluation<'_>) -> Result<()> {
    let mut jobs = JobRow::all(cx)?;
    jobs.sort_by_key(JobRow::has_begun);
    results::forget(cx)?;
    jobs.iter().try_for_each(|job| job.report(cx, Phase::Cancelled, LEFT))
}

/// An operator cancels a document as a command.
pub(crate) fn cancel(cx: &mut Evaluation<'_>, rollout: &str) -> Result<()> {
    JobRow::named(cx, rollout)?.map_or(Ok(()), |job| {
        job.report(cx, Phase::Cancelled, "its command was cancelled")
    })
}

/// The documents in the thing's line.
pub(crate) fn commands(cx: &Evaluation<'_>) -> Result<Vec<Command>> {
    let command = |job: JobRow| {
        Some(Command {
            device: cx.home.to_string(),
            id: job.id(),
            kind: Kind::Job.into(),
            order: Order {
                payload: job.document?.into(),
                ..Order::default()
            },
            state: if job.is_held { State::Waiting } else { State::Sent }.into(),
            created: job.began,
            sent: if job.is_held { 0 } else { job.began.max(job.released) },
            attempts: (!job.is_held).into(),
            detail: String::from(if job.is_unacknowledged {
                commands::redelivery::UNACKNOWLEDGED
            } else {
                ""
            }),
            rollout: job.rollout,
            ..Command::default()
        })
    };
    Ok(JobRow::all(cx)?.into_iter().filter_map(command).collect())
}

/// No other command holds a document: the thing gets it if it has not yet, or again if it has returned.
pub(crate) fn offer(cx: &mut Evaluation<'_>, rollout: &str, has_returned: bool) -> Result<()> {
    let mut job = JobRow::named(cx, rollout)?.filter(|job| job.document.is_some() && (job.is_held || has_returned));
    if let Some(job) = job.as_mut().filter(|job| job.is_unacknowledged && !job.is_held) {
        (job.is_held, job.rechecks) = (true, job.rechecks.saturating_add(1));
    }
    let is_due = match &mut job {
        Some(job) => is_awake(cx)? && (!job.is_held || job.confirm(cx)?),
        None => false,
    };
    let (Some(mut job), true) = (job, is_due) else {
        return Ok(());
    };
    let was_unacknowledged = job.is_unacknowledged;
    if job.is_held {
        (job.is_held, job.released, job.is_unacknowledged) = (false, cx.now, true);
    }
    job.give(cx)?;
    match job.is_unacknowledged == was_unacknowledged {
        true => cx.store(rollout, &job),
        false => job.report(cx, Phase::Sent, ""),
    }
}

/// The thing has returned, and asks for the turns that it has slept through. A command does so when it [could be
/// sent](may_send).
pub(crate) fn resume(cx: &mut Evaluation<'_>) -> Result<()> {
    for job in JobRow::all(cx)? {
        if job.command.is_empty() && (!job.desired.is_empty() || is_awake(cx)?) {
            job.wake(cx)?;
        }
    }
    Ok(())
}

/// As [`resume`], for a thing that asks a gateway. Returns the event of each unfinished job, and whether the thing has
/// yet to begin that.
pub(crate) fn fetch(cx: &mut Evaluation<'_>) -> Result<Vec<(Json, bool)>> {
    let mut events = Vec::new();
    for job in JobRow::all(cx)? {
        match &job.document {
            Some(_) if job.is_held && commands::is_held(cx, &job.id())? => {}
            Some(document) => {
                offer(cx, &job.rollout, false)?;
                if JobRow::named(cx, &job.rollout)?.is_some_and(|job| job.was_sent()) {
                    events.push((job.event(document)?, !job.is_running));
                }
            }
            None if job.command.is_empty() => job.wake(cx)?,
            None => {}
        }
    }
    Ok(events)
}

/// A thing's `{"job": …, "state": …, "detail": …}`.
pub(crate) fn state_in_json(cx: &mut Evaluation<'_>, document: &Map<String, Json>) -> Result<()> {
    let text = |name: &str| match document.get(name) {
        Some(Json::String(text)) => Ok(text.as_str()),
        None | Some(Json::Null) => Ok(""),
        Some(_) => Err(iot::malformed(format!("`{name}` is no string"))),
    };
    // An installer's output must not keep its result from counting.
    let detail = text("detail")?.replace(|c: char| !are_chars(c.encode_utf8(&mut [0; 4])), " ");
    tell(cx, text("job")?, text("state")?, &detail)
}

/// A thing's `<jobState/>`.
pub(crate) fn state(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let attribute = |name| iot::required(&request.payload, name);
    tell(cx, attribute("id")?, attribute("state")?, &request.payload.text()).map(|()| Reply::Done)
}

/// The thing has answered the iq with a job. After an error of the type `wait` its next session gets the job again.
pub(crate) fn answered(cx: &mut Evaluation<'_>, id: &str, answer: &Stanza) -> Result<()> {
    let Some(error) = answer.stanza_error().filter(|error| error.type_ != ErrorType::Wait) else {
        return Ok(());
    };
    let detail = format!("the thing has refused the job: {error}");
    tell(cx, id.strip_prefix(IQ_ID).unwrap_or(id), "failed", &detail)
}

fn tell(cx: &mut Evaluation<'_>, rollout: &str, state: &str, detail: &str) -> Result<()> {
    let phase = match state {
        "running" => Phase::Running,
        "succeeded" => Phase::Succeeded,
        "failed" => Phase::Failed,
        _ => return Err(iot::malformed("the state of a job is running, succeeded or failed")),
    };
    let mut job = JobRow::named(cx, rollout)?;
    if let Some(late) = job.take_if(|job| job.takes_answer && job.result() == Phase::TimedOut)
        && phase == Phase::Succeeded
        && late.when_done(cx)? == Phase::Succeeded
    {
        return late.amend(cx, phase, detail);
    }
    let job = job.filter(|job| job.document.is_some() && (!job.is_held || job.rechecks > 0));
    let job = job.ok_or_else(|| StanzaError::item_not_found().with_text("the thing has no such job, or it is over"))?;
    let phase = if phase == Phase::Succeeded {
        job.when_done(cx)?
    } else {
        phase
    };
    JobRow {
        is_running: true,
        is_held: false,
        is_unacknowledged: false,
        ..job
    }
    .report(cx, phase, detail)
}
