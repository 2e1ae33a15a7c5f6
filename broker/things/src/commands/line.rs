//! The line of a device: its open commands in their order, and which of them holds which.
//!
//! A message waits for all that is before it, and holds all that is behind it: until it is sent, and then until its answer
//! or its time-out, which begins when it is acknowledged. Sets and jobs have ids in their answers, so they do not wait for each other.
//!
//! No account can close the line for others: its command holds theirs only once it is sent, and for `answer_timeout` at most.

use std::time::Duration;

use super::{CommandRow, JOB, delivery, later};
use crate::bridge::control;
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::rollouts::jobs;
use crate::row::Row;
use crate::{Limits, Result, calls};
use heronry_broker_engine::commands::{Kind, State};
use heronry_broker_engine::link::mqtt::things::Attempt;
use heronry_broker_engine::tables::Table;
use heronry_broker_pubsub::topic::things::THINGS;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// After this time a next leader looks at a line that was [stirred](stir).
const STIRRED: Duration = Duration::from_secs(1);

/// Messages that are considered for a repeat at one time.
const REPEATS_MAX: usize = 8;

/// The open messages of a device, without their payloads. A device that has none has no such row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LineRow {
    /// In the order in which they were made.
    #[prost(message, repeated, tag = "1")]
    pub(super) places: Vec<Place>,
    /// When the line may move by time alone.
    #[prost(uint64, optional, tag = "2")]
    due: Option<u64>,
    /// The commands that a restore has brought. While one of them is open, none is sent. Not below feature level 25.
    #[prost(string, repeated, tag = "3")]
    paused: Vec<String>,
}

/// An open command, as far as the others depend on it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Place {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(enumeration = "Kind", tag = "2")]
    kind: i32,
    /// When it joins the line.
    #[prost(uint64, tag = "3")]
    at: u64,
    /// This and the next are as in [`CommandRow`].
    #[prost(uint64, optional, tag = "4")]
    pub(super) asked: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    repeats_at: Option<u64>,
    /// It is a message that waits for its rollout, and holds nothing meanwhile.
    #[prost(bool, tag = "6")]
    stands_aside: bool,
    /// The filter for its answer, once it is sent.
    #[prost(string, optional, tag = "7")]
    pub(super) answers: Option<String>,
    /// Its sender; empty for an operator.
    #[prost(string, tag = "8")]
    pub(super) account: String,
    /// The end of its time-out; 0 until it is sent.
    #[prost(uint64, tag = "9")]
    holds_until: u64,
    /// The same for the commands of other senders, if it is an account's.
    #[prost(uint64, tag = "10")]
    holds_others_until: u64,
    /// It holds all, itself too. [`of`] sets it, and no row has it.
    #[prost(bool, tag = "11")]
    pub(super) is_paused: bool,
    /// This and the next two are as in [`CommandRow`]. Not below feature level 29.
    #[prost(string, repeated, tag = "12")]
    pub(super) unacknowledged: Vec<String>,
    #[prost(uint64, optional, tag = "13")]
    attempted: Option<u64>,
    #[prost(bool, tag = "14")]
    pub(super) holds_line: bool,
}

impl Row for LineRow {
    const TABLE: Table = Table::CommandLine;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        let due = self.due.map(IndexTerm::deadline);
        due.into_iter().chain([IndexTerm::new(By::Line)]).collect()
    }

    /// `commands_max` bounds it.
    fn bytes_max(_: &Limits) -> usize {
        usize::MAX
    }

    fn expire(self, cx: &mut Evaluation<'_>, _: &Key) -> Result<()> {
        stir(cx)
    }
}

impl LineRow {
    pub(crate) fn of(cx: &Evaluation<'_>) -> Result<Option<Self>> {
        cx.get(&cx.key::<Self>(""))
    }

    /// The filters at which an answer is awaited.
    pub(crate) fn into_filters(self) -> Vec<String> {
        self.places.into_iter().filter_map(|place| place.answers).collect()
    }

    /// The messages that a client has yet to acknowledge.
    pub(crate) fn into_attempts(self, client: &str) -> Vec<Attempt> {
        let awaits = |place: &Place| place.unacknowledged.iter().any(|it| it == client);
        let attempt = |Place { id, attempted, .. }| Attempt { id, sent: attempted };
        self.places.into_iter().filter(awaits).map(attempt).collect()
    }
}

impl Place {
    pub(super) fn is_message(&self) -> bool {
        self.kind() == Kind::Message
    }

    /// Whether a command of this account waits for it. `is_ahead`: that one is behind it, and was never sent.
    fn holds(&self, account: &str, is_ahead: bool, now: u64) -> bool {
        match self.asked {
            _ if !self.account.is_empty() && self.account != account => now < self.holds_others_until,
            Some(_) => now < self.holds_until,
            None => is_ahead && self.at <= now && !self.stands_aside,
        }
    }

    /// Whether it could be sent now, for the first time or again, if nothing held it.
    fn is_due(&self, now: u64, has_returned: bool) -> bool {
        match self.asked {
            None => self.at <= now,
            Some(_) if self.is_message() => self.repeats_at.is_some(),
            Some(_) => has_returned,
        }
    }
}

/// The open commands of the home, in their order.
pub(crate) fn of(cx: &Evaluation<'_>) -> Result<Vec<Place>> {
    let place = |id, kind: Kind, at, asked: Option<u64>| {
        let holds_until = asked.map_or(0, |asked| later(asked, cx.limits.answer_timeout.as_millis() as u64));
        Place {
            id,
            kind: kind.into(),
            at,
            asked,
            holds_until,
            holds_others_until: holds_until,
            ..Place::default()
        }
    };
    let LineRow {
        places: mut line,
        paused,
        ..
    } = LineRow::of(cx)?.unwrap_or_default();
    for job in jobs::commands(cx)? {
        let sent = (job.state() == State::Sent).then_some(job.sent);
        line.push(place(job.id, Kind::Job, job.created, sent));
    }
    let mut at = 0;
    for call in calls::waiting_sets(cx)? {
        // One that an older program has made has no time.
        at = call.created.max(at);
        let account = call.caller.split('/').next().unwrap_or_default().to_owned();
        line.push(Place {
            account,
            ..place(call.id(), Kind::Set, at, call.first_sent())
        });
    }
    line.sort_by_key(|place| place.at);
    line.iter_mut()
        .for_each(|place| place.is_paused = paused.contains(&place.id));
    Ok(line)
}

/// Pauses the open commands of the home, or resumes them. Returns whether that has changed any.
pub(crate) fn pause(cx: &mut Evaluation<'_>, is_paused: bool) -> Result<bool> {
    let line = of(cx)?;
    let changes = line.iter().any(|place| place.is_paused != is_paused);
    if changes {
        let paused = line.into_iter().filter(|_| is_paused).map(|place| place.id).collect();
        let row = LineRow::of(cx)?.unwrap_or_default();
        cx.store("", &LineRow { paused, ..row })?;
        stir(cx)?;
    }
    Ok(changes)
}

/// Whether a restore holds all commands of the home.
pub(super) fn is_paused(cx: &Evaluation<'_>) -> Result<bool> {
    Ok(LineRow::of(cx)?.is_some_and(|line| !line.paused.is_empty()) && of(cx)?.iter().any(|place| place.is_paused))
}

/// The command for which the one with this id waits. An id that is not in the line is that of a new job.
pub(super) fn holder<'l>(line: &'l [Place], id: &str, now: u64) -> Option<&'l Place> {
    if let Some(paused) = line.iter().find(|place| place.is_paused) {
        return Some(paused);
    }
    let position = line.iter().position(|place| place.id == id).unwrap_or(line.len());
    let is_message = line.get(position).is_some_and(Place::is_message);
    let is_sent = line.get(position).is_some_and(|place| place.asked.is_some());
    if is_sent && !is_message {
        return None;
    }
    let account = line.get(position).map_or("", |place| &place.account);
    let holds = |(at, other): &(usize, &Place)| {
        *at != position && (is_message || other.is_message()) && other.holds(account, *at < position && !is_sent, now)
    };
    line.iter().enumerate().find(holds).map(|(_, other)| other)
}

/// Whether a command has to wait for another.
pub(crate) fn is_held(cx: &Evaluation<'_>, id: &str) -> Result<bool> {
    Ok(LineRow::of(cx)?.is_some() && holder(&of(cx)?, id, cx.now).is_some())
}

/// The commands whose turn it is, with the repeats of messages last.
/// `has_returned`: the device gets unanswered sets and jobs again.
pub(crate) fn turns(cx: &Evaluation<'_>, has_returned: bool) -> Result<Vec<Place>> {
    let line = of(cx)?;
    let has_turn = |place: &&Place| place.is_due(cx.now, has_returned) && holder(&line, &place.id, cx.now).is_none();
    let turns = line.iter().filter(has_turn).cloned();
    let (mut repeats, mut turns): (Vec<_>, Vec<_>) = turns.partition(|place| place.repeats_at.is_some());
    repeats.sort_by_key(|place| (place.repeats_at > Some(cx.now), place.asked));
    turns.extend(repeats.into_iter().take(REPEATS_MAX));
    Ok(turns)
}

/// Sends a command whose turn it is, if the device would get it. A thing that has `returned` has subscribed to that
/// filter; it is empty in XMPP.
pub(crate) fn offer(cx: &mut Evaluation<'_>, place: &Place, returned: Option<&str>) -> Result<()> {
    match place.kind() {
        _ if is_held(cx, &place.id)? => Ok(()),
        Kind::Message => delivery::offer(cx, &place.id),
        Kind::Set => control::offer(cx, &place.id, returned),
        Kind::Job => {
            let has_returned = returned.is_some_and(|filter| filter.is_empty() || filter.starts_with(THINGS));
            jobs::offer(cx, place.id.strip_prefix(JOB).unwrap_or_default(), has_returned)
        }
    }
}

/// Sends a `set` or a job again that is not answered, if its device is connected.
pub(crate) fn offer_again(cx: &mut Evaluation<'_>, place: &Place) -> Result<()> {
    match place.kind() {
        Kind::Set if place.asked.is_some() => offer(cx, place, None),
        Kind::Job if place.asked.is_some() => offer(cx, place, Some("")),
        _ => Ok(()),
    }
}

/// Has the line looked at when this evaluation is committed, also by a next leader.
pub(crate) fn stir(cx: &mut Evaluation<'_>) -> Result<()> {
    cx.caused.stirs = true;
    let due = Some(cx.after(STIRRED));
    LineRow::of(cx)?.map_or(Ok(()), |row| cx.store("", &LineRow { due, ..row }))
}

/// All that had its turn at the time `since` was offered: notes when the line may move next.
pub(crate) fn rest(cx: &mut Evaluation<'_>, since: u64) -> Result<()> {
    let Some(row) = LineRow::of(cx)? else {
        return Ok(());
    };
    if row.places.is_empty() && !is_paused(cx)? {
        return cx.delete::<LineRow>(&cx.key::<LineRow>(""));
    }
    let times = |place: Place| {
        [
            place.at,
            place.holds_until,
            place.holds_others_until,
            place.repeats_at.unwrap_or_default(),
        ]
    };
    let due = of(cx)?.into_iter().flat_map(times).filter(|time| *time > since).min();
    cx.store("", &LineRow { due, ..row })
}

/// Brings the place of a message in line with its row. The last one that ends leaves an empty row until [`rest`].
pub(super) fn follow(cx: &mut Evaluation<'_>, row: &CommandRow) -> Result<()> {
    let (command, order) = (&row.command, &row.command.order);
    let (mut line, is_sent) = (LineRow::of(cx)?.unwrap_or_default(), command.attempts > 0);
    // Its session keeps the order of one that needs no answer.
    let asked = row.asked.filter(|_| !order.needs_no_answer);
    let until = |millis| asked.map_or(0, |asked| later(asked, millis));
    let place = Place {
        id: command.id.clone(),
        kind: command.kind,
        at: command.created.max(order.not_before),
        asked: row.asked,
        repeats_at: row.repeats_at,
        stands_aside: row.asked.is_none() && !command.rollout.is_empty(),
        account: order.account.clone(),
        holds_until: if row.holds_line() {
            row.deadline
        } else {
            until(order.timeout_millis)
        },
        holds_others_until: until(order.timeout_millis.min(cx.limits.answer_timeout.as_millis() as u64)),
        answers: (is_sent && !order.answer_topic.is_empty()).then(|| order.answer_topic.clone()),
        is_paused: false,
        unacknowledged: command.unacknowledged.clone(),
        attempted: row.attempted,
        holds_line: row.holds_line(),
    };
    match (line.places.iter().position(|known| known.id == place.id), row.is_open()) {
        (Some(position), true) => line.places[position] = place,
        (Some(position), false) => drop(line.places.remove(position)),
        (None, true) => line.places.push(place),
        (None, false) => return Ok(()),
    }
    if let Some(clients) = cx.listeners {
        clients.commands_change(Some(&cx.home));
    }
    cx.store("", &line)
}
