//! Rollouts: a job reaches the things that a search finds, at a rate, until too many fail
//! (docs/decisions/0048-rollouts.md).
//!
//! A rollout and a row for each of its `members` are at the service's home, which alone decides who gets the job. The
//! `search` and the `jobs` of things are in other shards, and speak with it in durable effects. `tasks` are the jobs
//! of devices that cannot be changed, and `requests` are those of operators. A job is sent only if its `preconditions`
//! hold, and its `results` can change afterwards, also by `downgrades`.

pub(super) mod acknowledgements;
mod downgrades;
pub(super) mod jobs;
pub(super) mod members;
mod preconditions;
pub(super) mod requests;
mod results;
pub(super) mod retained;
mod search;
mod tasks;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use super::evaluation::Evaluation;
use super::index::IndexTerm;
use super::row::Row;
use super::{Limits, Result};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::rollouts::{Assignment, Found, Phase, Report, RolloutEffect, Search, Step};
use heronry_broker_engine::rollouts::{Pace, Persistence, RATE_MAX, State, Task};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use members::MemberRow;

/// Things that get an offer in one turn. The shard's other work waits for them.
const SLICE: usize = 4;

/// Members that one turn cancels or deletes, and the most that one slice of a search finds, about.
const SLICE_MAX: usize = 128;

/// Offers that shards have not answered. Full: the rollout waits, so a shard that was away gets no more at once.
const OFFERS_MAX: u64 = 256;

/// Microseconds of its rate that a rollout makes up for in one turn.
const ALLOWANCE: u64 = 500_000;

/// Where a search begins: the first slot.
const BEGINNING: Bytes = Bytes::from_static(&[0, 0]);

/// An open rollout rests between two searches: at least so long, and so many times as long as the last one took.
const REST: (Duration, u32) = (Duration::from_secs(60), 9);

/// The members that an operator's retry queues again.
const RETRIED: &[Phase] = &[Phase::Failed, Phase::TimedOut, Phase::Skipped];

/// A rollout, by its name.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RolloutRow {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    created: u64,
    #[prost(string, repeated, tag = "3")]
    target: Vec<String>,
    /// The `<search/>` with these conditions, if it was made below feature level 23.
    #[prost(bytes = "bytes", tag = "13")]
    query: Bytes,
    #[prost(message, required, tag = "4")]
    pace: Pace,
    #[prost(enumeration = "State", tag = "5")]
    state: i32,
    /// Where its search goes on, until it has ended.
    #[prost(bytes = "bytes", optional, tag = "6")]
    search: Option<Bytes>,
    /// A shard is asked for that slice.
    #[prost(bool, tag = "7")]
    is_asked: bool,
    /// When it was.
    #[prost(uint64, tag = "14")]
    asked_at: u64,
    /// Its members, by the number of their [`Phase`].
    #[prost(message, repeated, tag = "8")]
    queues: Vec<members::Queue>,
    /// When its rate allows the next offer.
    #[prost(uint64, tag = "9")]
    due: u64,
    /// When it has its next turn; none while it has nothing to do.
    #[prost(uint64, optional, tag = "10")]
    deadline: Option<u64>,
    /// Results since it was made, or resumed after it had stopped itself.
    #[prost(uint64, tag = "11")]
    results: u64,
    /// The failures and time-outs among them.
    #[prost(uint64, tag = "12")]
    failures: u64,
    /// As the following, not below feature level 23.
    #[prost(message, optional, tag = "15")]
    persistence: Option<Persistence>,
    /// Its job reaches accounts that are no things.
    #[prost(bool, tag = "16")]
    takes_accounts: bool,
    /// While it is open: when its search has begun, or when the next one does.
    #[prost(uint64, tag = "17")]
    searches_at: u64,
    /// The members that wait for their retry.
    #[prost(uint64, tag = "18")]
    retrying: u64,
    /// An operator has all failures queued again. It offers nothing meanwhile, so that none is queued twice.
    #[prost(bool, tag = "19")]
    is_requeueing: bool,
    /// While it is open: when its previous search began. A device that was connected since then counts as online.
    #[prost(uint64, optional, tag = "20")]
    online_since: Option<u64>,
}

/// The document of a rollout, by its name. It is apart from the row that every report changes.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DocumentRow {
    #[prost(string, tag = "1")]
    json: String,
    #[prost(message, optional, tag = "2")]
    task: Option<Task>,
}

impl Row for DocumentRow {
    const TABLE: Table = Table::RolloutDocument;
}

impl Row for RolloutRow {
    const TABLE: Table = Table::Rollout;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        Vec::from_iter(self.deadline.map(IndexTerm::deadline))
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("rollouts", "", limits.rollouts_max))
    }

    fn expire(self, cx: &mut Evaluation<'_>, _: &Key) -> Result<()> {
        self.turn(cx)
    }
}

impl RolloutRow {
    fn named(cx: &Evaluation<'_>, name: &str) -> Result<Option<Self>> {
        cx.get(&cx.key::<Self>(name))
    }

    /// Does a slice of its work.
    fn turn(mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        self.deadline = None;
        if self.next_search().is_some_and(|at| at <= cx.now) {
            (self.search, self.searches_at, self.asked_at) = (Some(BEGINNING), cx.now, cx.now);
        }
        self.ask(cx)?;
        self.sweep(cx)?;
        if self.may_offer() {
            self.offer(cx, SLICE as u64)?;
        }
        self.save(cx)
    }

    fn is_open(&self) -> bool {
        self.persistence.is_some_and(|it| it.is_open)
    }

    fn next_search(&self) -> Option<u64> {
        (self.is_open() && self.search.is_none() && self.state() == State::Running).then_some(self.searches_at)
    }

    fn may_offer(&self) -> bool {
        self.state() == State::Running && !self.is_requeueing
    }

    /// Asks for the next slice of its search.
    fn ask(&mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        if let Some(from) = self.search.clone().filter(|_| !self.is_asked) {
            let document: DocumentRow = cx.existing(&cx.key::<DocumentRow>(&self.name))?;
            let search = Search {
                query: self.query.clone(),
                from,
                count: window(cx, self.asked_at.max(self.created)) as u32,
                conditions: self.conditions(),
                takes_accounts: self.takes_accounts,
                success: document.task.unwrap_or_default().success,
                online_since: self.online_since,
            };
            let service = cx.home.clone();
            self.send(cx, service.as_str(), Step::Search(search));
            (self.is_asked, self.asked_at) = (true, cx.now);
        }
        Ok(())
    }

    /// Its target, unless a `<search/>` stands for that.
    fn conditions(&self) -> Vec<String> {
        match self.query.is_empty() {
            true => self.target.clone(),
            false => Vec::new(),
        }
    }

    fn found(&mut self, cx: &mut Evaluation<'_>, found: &Found) -> Result<()> {
        if self.search.is_none() {
            return Ok(());
        }
        for thing in &found.things {
            self.admit(cx, thing, Phase::Found, "")?;
        }
        for report in &found.skipped {
            let phase = preconditions::left_out(cx, report.phase());
            self.admit(cx, &report.thing, phase, &report.detail)?;
        }
        (self.search, self.is_asked) = (found.next.clone(), false);
        if self.is_open() && self.search.is_none() {
            let taken = Duration::from_micros(cx.now.saturating_sub(self.searches_at));
            self.online_since = Some(self.searches_at);
            self.searches_at = cx.after(REST.0.max(taken * REST.1));
        }
        if !cx.engine.is_draining() {
            self.ask(cx)?;
        }
        Ok(())
    }

    /// Offers the job to as many things as the rate allows, up to `count`.
    fn offer(&mut self, cx: &mut Evaluation<'_>, count: u64) -> Result<()> {
        self.due = self.due.max(cx.now.saturating_sub(ALLOWANCE));
        let Some(passed) = cx.now.checked_sub(self.due) else {
            return Ok(());
        };
        let count = (1 + passed / self.interval()).min(self.room()).min(count);
        let document: DocumentRow = cx.existing(&cx.key::<DocumentRow>(&self.name))?;
        let checks_again = preconditions::are_enabled(cx);
        let task = document.task.clone().or_else(|| checks_again.then(Task::default));
        let target = if checks_again { self.conditions() } else { Vec::new() };
        let bytes = document.encoded_len() + target.iter().map(String::len).sum::<usize>();
        for member in self.take(cx, &[Phase::Woken, Phase::Found], count as usize, bytes)? {
            let step = match task.clone() {
                Some(task) => Step::Assign(Box::new(Assignment {
                    document: document.json.clone(),
                    task,
                    is_retry: member.retries > 0,
                    target: target.clone(),
                })),
                None => Step::Offer(document.json.clone()),
            };
            self.send(cx, &member.thing, step);
            self.shift(cx, member, Phase::Offered, "")?;
            self.due += self.interval();
        }
        Ok(())
    }

    /// Cancels, deletes or queues again a slice of its members.
    fn sweep(&mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        let recalled = self.recalled(cx, SLICE_MAX / 4)?;
        for member in self.take(cx, self.swept(), SLICE_MAX, 0)?.into_iter().chain(recalled) {
            if member.phase().is_open() && member.phase() != Phase::Found {
                self.send(cx, &member.thing, Step::Withdraw(()));
            }
            match self.state() {
                State::Deleting => {
                    if results::may_change(member.phase()) && preconditions::are_enabled(cx) {
                        self.send(cx, &member.thing, Step::Withdraw(()));
                    }
                    self.dismiss(cx, &member)?;
                }
                State::Cancelled => self.shift(cx, member, Phase::Cancelled, "")?,
                _ if member.phase() == Phase::Skipped => self.revise(cx, member, Phase::Found, "")?,
                _ => self.shift(cx, member, Phase::Found, "")?,
            }
        }
        Ok(())
    }

    /// The phases that its state leaves no member in. A thing that has the job is still heard after a cancellation.
    fn swept(&self) -> &'static [Phase] {
        match self.state() {
            State::Cancelled => &[Phase::Woken, Phase::Found, Phase::Asleep],
            State::Deleting => &Phase::ALL,
            _ if self.is_requeueing => RETRIED,
            _ => &[],
        }
    }

    fn reported(&mut self, cx: &mut Evaluation<'_>, member: MemberRow, report: &Report) -> Result<()> {
        match (member.phase(), report.phase()) {
            // It has cost no download, so another thing may have its turn.
            (Phase::Offered, Phase::Asleep) => self.due = self.due.saturating_sub(self.interval()),
            // The second: its unacknowledged job has given up its turn.
            (Phase::Asleep, Phase::Woken) | (Phase::Asleep | Phase::Sent | Phase::Running, Phase::Asleep) => {}
            (old, new) if new >= old.max(Phase::Sent) => {}
            _ => return Ok(()),
        }
        let (was_offered, window) = (member.phase() == Phase::Offered, window(cx, member.since));
        self.shift(cx, member.following(report), report.phase(), &report.detail)?;
        // The answer to an offer brings the next one, so the offers under way grow with each turn until they carry the rate.
        // Sleeping things use none of it, and would let them grow without end.
        let is_due = report.phase() != Phase::Asleep || self.count(&[Phase::Offered]) < window;
        if was_offered && is_due && self.may_offer() && !cx.engine.is_draining() {
            self.offer(cx, 1)?;
        }
        Ok(())
    }

    /// Counts a result, and stops if too many are failures.
    fn judge(&mut self, cx: &mut Evaluation<'_>, is_failure: bool) {
        self.results += 1;
        self.failures += u64::from(is_failure);
        self.stop_if_failing(cx);
    }

    fn stop_if_failing(&mut self, cx: &mut Evaluation<'_>) {
        let is_too_many = self.failures * 100 >= self.results * u64::from(self.pace.stop_percent);
        let is_judged = matches!(self.state(), State::Running | State::Paused);
        if is_judged && is_too_many && self.results >= self.pace.stop_after.into() {
            self.enter(cx, State::Stopped);
        }
    }

    /// Its state when every member has a result.
    fn final_state(&self, cx: &Evaluation<'_>) -> State {
        match self.count(&[Phase::Succeeded]) == 0 && cx.engine.feature_level() >= levels::ROLLOUT_TASKS {
            true => State::Failed,
            false => State::Finished,
        }
    }

    fn enter(&mut self, cx: &mut Evaluation<'_>, state: State) {
        self.set_state(state);
        cx.count(Activity::Rollout(state.name()));
    }

    /// Things a minute.
    fn rate(&self) -> u32 {
        let doublings = self
            .count(&[Phase::Succeeded])
            .checked_div(self.pace.double_after.unwrap_or(0).into());
        let grown = self.pace.rate.saturating_mul(1 << doublings.unwrap_or(0).min(31));
        grown.min(self.pace.rate_max.unwrap_or(RATE_MAX))
    }

    /// Microseconds between two things.
    fn interval(&self) -> u64 {
        60_000_000 / u64::from(self.rate().clamp(1, RATE_MAX))
    }

    /// How many more things may be offered the job before one answers.
    fn room(&self) -> u64 {
        let busy = self.count(&[Phase::Offered, Phase::Sent, Phase::Running]);
        let at_once = self.pace.at_once.map_or(u64::MAX, u64::from).saturating_sub(busy);
        at_once.min(OFFERS_MAX.saturating_sub(self.count(&[Phase::Offered])))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.pace.timeout_seconds.into())
    }

    /// Stores it with the time of its next turn, or deletes what is left of it.
    fn save(mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        if self.state() == State::Deleting && self.count(&Phase::ALL) == 0 {
            cx.delete::<DocumentRow>(&cx.key::<DocumentRow>(&self.name))?;
            return cx.delete::<Self>(&cx.key::<Self>(&self.name));
        }
        self.is_requeueing &= self.count(self.swept()) > 0;
        if self.may_offer() && !self.is_open() && self.search.is_none() && self.count(Phase::OPEN) + self.retrying == 0
        {
            let state = self.final_state(cx);
            self.enter(cx, state);
        }
        let may_offer = self.may_offer() && self.room() > 0;
        let has_to_sweep = self.count(self.swept()) > 0 || !self.recalled(cx, 1)?.is_empty();
        let next = match (self.search.is_some() && !self.is_asked) || has_to_sweep {
            true => Some(0),
            false => (may_offer && self.count(&[Phase::Woken, Phase::Found]) > 0).then_some(self.due),
        };
        let next = next.into_iter().chain(self.next_search()).min();
        // Never in this tick, and never later than it was: reports must not put the turn off.
        self.deadline = next.map(|at| at.max(cx.now + 1).min(self.deadline.unwrap_or(u64::MAX)));
        cx.store(&self.name, &self)
    }

    fn send(&self, cx: &mut Evaluation<'_>, home: &str, step: Step) {
        send(cx, home, (&self.name, self.created), step);
    }
}

/// The things that must be under way for the highest rate, if a shard that was asked at this time answers now.
fn window(cx: &Evaluation<'_>, asked_at: u64) -> u64 {
    let things = cx.now.saturating_sub(asked_at) / (60_000_000 / u64::from(RATE_MAX));
    things.clamp(SLICE as u64, SLICE_MAX as u64)
}

/// Has another home take a step of the rollout with this name and time of creation.
fn send(cx: &mut Evaluation<'_>, home: &str, (name, created): (&str, u64), step: Step) {
    cx.caused.rollouts.push(RolloutEffect {
        home: home.to_owned(),
        name: name.to_owned(),
        created,
        step: Some(step),
    });
}

/// Carries out an effect at its home.
pub(super) fn arrives(cx: &mut Evaluation<'_>, effect: &RolloutEffect) -> Result<()> {
    let id = (effect.name.as_str(), effect.created);
    let rollout = |cx: &Evaluation<'_>| -> Result<_> {
        Ok(RolloutRow::named(cx, &effect.name)?.filter(|rollout| rollout.created == effect.created))
    };
    match &effect.step {
        Some(Step::Search(search)) => {
            let found = search::slice(cx, search)?;
            send(cx, &effect.home, id, Step::Found(found));
        }
        Some(Step::Found(found)) => {
            if let Some(mut rollout) = rollout(cx)? {
                rollout.found(cx, found)?;
                rollout.save(cx)?;
            }
        }
        Some(Step::Offer(document)) => {
            let assignment = Assignment {
                document: document.clone(),
                ..Assignment::default()
            };
            jobs::offered(cx, id, &assignment)?;
        }
        Some(Step::Assign(assignment)) => jobs::offered(cx, id, assignment)?,
        Some(Step::Withdraw(())) => jobs::withdrawn(cx, id)?,
        Some(Step::TimeOut(())) => jobs::timed_out(cx, id)?,
        Some(Step::Report(report)) => match rollout(cx)?.zip(MemberRow::of(cx, &effect.name, &report.thing)?) {
            Some((mut rollout, member)) if member.phase().is_open() => {
                rollout.reported(cx, member, report)?;
                rollout.save(cx)?;
            }
            _ if report.phase().is_open() => send(cx, &report.thing, id, Step::Withdraw(())),
            Some((mut rollout, member)) => {
                rollout.amend(cx, member, report)?;
                rollout.save(cx)?;
            }
            None => {}
        },
        None => {}
    }
    Ok(())
}

/// A row of a backup as it is restored. The shards were read at different times and effects are left out, so whatever
/// waits for another shard asks again.
pub(super) fn restored(key: &Key, value: &Value) -> Value {
    let changed = match Table::of_key(key) {
        Some(Table::Rollout) => (RolloutRow::decode(value.clone()).ok())
            .filter(|rollout| rollout.is_asked)
            .map(|mut rollout| {
                (rollout.is_asked, rollout.deadline) = (false, Some(0));
                rollout.encode_to_vec()
            }),
        Some(Table::RolloutMember) => MemberRow::decode(value.clone()).ok().and_then(MemberRow::restored),
        _ => None,
    };
    changed.map_or_else(|| value.clone(), Value::from)
}
