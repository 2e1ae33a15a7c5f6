//! Commands: what waits for a device, in order, and what has come of it (`docs/decisions/0060-commands.md`).
//!
//! Any account is a device here, also one that is no registered thing. Its `line` has three kinds of commands: messages,
//! whose rows are in this file, the waiting `sets` of its twin, and the jobs of rollouts. A message begins as one of the
//! `orders`, leaves by `delivery`, is open to `redelivery` until it is acknowledged, and ends with one of the `answers` or
//! at its deadline. `requests` are those of senders, who need `rights`.

pub(super) mod accounts;
pub(super) mod answers;
pub(super) mod delivery;
pub mod json;
pub(super) mod line;
mod orders;
pub(super) mod redelivery;
mod requests;
mod rights;
pub(super) mod sets;

pub(super) use delivery::{UNSUBSCRIBED, closed_to};
pub(super) use line::{is_held, stir};
pub use orders::check_order;
pub(super) use orders::send;
pub(super) use requests::{answer, is_wanted};

use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm, after};
use crate::rollouts::jobs;
use crate::row::Row;
use crate::{Limits, Result};
use heronry_broker_engine::commands::{Command, Kind, Order, State};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::rows::{Quota, decode};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::NS_HERONRY;
use heronry_xmpp::xml::Element;

/// What the id of a job begins with.
const JOB: &str = "job:";

/// A message, or a `set` that has ended, by its number.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CommandRow {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(message, required, tag = "2")]
    pub(super) command: Command,
    /// When it ends; afterwards, when it is deleted.
    #[prost(uint64, tag = "3")]
    deadline: u64,
    /// Names the connection or the session that was sent it last.
    #[prost(bytes = "vec", tag = "4")]
    receiver: Vec<u8>,
    /// When that one is sent it again, if it is repeatable.
    #[prost(uint64, optional, tag = "5")]
    repeats_at: Option<u64>,
    /// When its last time-out began, once it is sent. A repeat within one begins none.
    #[prost(uint64, optional, tag = "6")]
    asked: Option<u64>,
    /// A session keeps it until it acknowledges it. As the following, not below feature level 29.
    #[prost(bool, tag = "7")]
    is_redelivered: bool,
    /// When it was last sent to such MQTT sessions, which names that attempt.
    #[prost(uint64, optional, tag = "8")]
    attempted: Option<u64>,
    /// Another client than those has it, so the line does not wait for their acknowledgements.
    #[prost(bool, tag = "9")]
    is_passed: bool,
    /// Nor does it if another client listens, which has not been sent it.
    #[prost(bool, tag = "10")]
    is_left_behind: bool,
    /// Its answer topic has its id.
    #[prost(bool, tag = "11")]
    has_own_answer_topic: bool,
    /// The last publish that may be its answer, while it is not acknowledged.
    #[prost(message, optional, tag = "12")]
    provisional: Option<answers::Provisional>,
}

impl Row for CommandRow {
    const TABLE: Table = Table::DeviceCommand;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        let order = &self.command.order;
        let mut terms = vec![IndexTerm::deadline(self.deadline)];
        terms.extend(key_term(home, order));
        terms.extend((!order.account.is_empty()).then(|| IndexTerm::mention(&order.account)));
        terms
    }

    /// Those that have ended are only counted: [`Self::end`] deletes the oldest.
    fn quota(&self, _: &Limits) -> Option<Quota> {
        (!self.is_open()).then(|| Quota::new("commands", "", usize::MAX))
    }

    /// Its order and its answer have bounds of their own.
    fn bytes_max(_: &Limits) -> usize {
        usize::MAX
    }

    fn expire(self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        if !self.is_open() {
            return cx.delete::<Self>(key);
        }
        if self.command.attempts > 0 {
            return redelivery::time_out(cx, self);
        }
        let obstacle = requests::obstacle(cx, &line::of(cx)?, &self.command)?;
        self.report(cx, (IncidentKind::Loss, Cause::Expired), &obstacle);
        self.end(cx, State::Expired, &obstacle)
    }

    fn forget(self, cx: &mut Evaluation<'_>, key: &Key, _: &BareJid) -> Result<()> {
        if self.is_open() {
            self.end(cx, State::Cancelled, "the account of its sender is removed")?;
        }
        cx.delete::<Self>(key)
    }
}

impl CommandRow {
    /// The row that an id names.
    fn find(cx: &Evaluation<'_>, id: &str) -> Result<Option<Self>> {
        id.parse::<u32>()
            .map_or(Ok(None), |number| cx.get(&cx.key::<Self>(number.to_be_bytes())))
    }

    const fn is_open(&self) -> bool {
        self.command.ended == 0
    }

    /// Whether later commands, and its own repeats, wait until it is acknowledged.
    const fn holds_line(&self) -> bool {
        let is_released = self.is_passed || self.is_left_behind || self.command.order.needs_no_answer;
        !is_released && !self.command.unacknowledged.is_empty()
    }

    /// Writes the row, and its place in the line.
    fn store(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        cx.store(self.number.to_be_bytes(), self)?;
        line::follow(cx, self)
    }

    /// Changes its state, which is counted.
    fn enter(&mut self, cx: &mut Evaluation<'_>, state: State) {
        if self.command.state() != state {
            self.command.set_state(state);
            cx.count(Activity::Command(state.name()));
        }
    }

    /// Gives it its final state, and tells those that wait for that.
    fn end(mut self, cx: &mut Evaluation<'_>, state: State, detail: &str) -> Result<()> {
        self.close(cx, state, detail)?;
        let (command, order) = (&self.command, &self.command.order);
        if command.kind() == Kind::Message
            && let Ok(sender) = FullJid::parse(&order.by)
            && sender.bare_str() == order.account
        {
            let ended = Element::new("commandEnded", NS_HERONRY).with_attr("device", &command.device);
            let ended = ended.with_attr("id", &command.id);
            cx.send(&sender, Stanza::message(MessageType::Headline, [&ended]));
        }
        self.tell_rollout(cx)
    }

    /// Ends one that needs no answer. Its state is that of an open one, so its detail tells them apart.
    fn end_as_sent(self, cx: &mut Evaluation<'_>) -> Result<()> {
        let detail = match self.command.acknowledged {
            0 => "it needs no answer",
            _ => "it was acknowledged and needs no answer",
        };
        self.end(cx, State::Sent, detail)
    }

    fn close(&mut self, cx: &mut Evaluation<'_>, state: State, detail: &str) -> Result<()> {
        if cx.counted::<Self>(&[])? >= cx.limits.commands_kept_max as u64 {
            delete_oldest(cx)?;
        }
        self.enter(cx, state);
        self.command.unacknowledged.clear();
        self.provisional = None;
        (self.command.ended, self.command.detail) = (cx.now, crate::profiles::clipped(detail));
        self.deadline = cx.after(cx.limits.lifetime_max);
        self.store(cx)?;
        stir(cx)
    }

    fn refuse(self, cx: &mut Evaluation<'_>, cause: Cause, error: &StanzaError) -> Result<()> {
        let why = error.text.as_deref().unwrap_or("the device may not read the topic");
        self.report(cx, (IncidentKind::Refusal, cause), why);
        self.end(cx, State::Refused, why)
    }

    fn tell_rollout(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        match self.command.rollout.is_empty() {
            true => Ok(()),
            false => jobs::command_changed(cx, &self.command),
        }
    }

    /// Tells operators why the device has not got it.
    fn report(&self, cx: &mut Evaluation<'_>, (kind, cause): (IncidentKind, Cause), why: &str) {
        let incident = Incident::new(kind, cause).of(cx.home.as_str());
        let incident = incident.with_detail(&format!("command {}: {why}", self.number));
        cx.caused.incidents.push(incident.about(&self.command.order.topic));
    }
}

/// Cancels a rollout's message if it is open, without telling the rollout.
pub(super) fn withdraw(cx: &mut Evaluation<'_>, id: &str) -> Result<()> {
    match CommandRow::find(cx, id)?.filter(CommandRow::is_open) {
        Some(mut row) => row.close(cx, State::Cancelled, "its rollout no longer needs it"),
        None => Ok(()),
    }
}

/// What finds the command with an order's key, if that has one. Each account has its own keys.
fn key_term(home: &BareJid, order: &Order) -> Option<IndexTerm> {
    let of_device = IndexTerm::new(By::CommandKey).text(home.as_str());
    (!order.key.is_empty()).then(|| of_device.text(&order.account).text(&order.key))
}

/// Deletes the first command that has ended. Only open ones are before it, and `commands_max` bounds those.
fn delete_oldest(cx: &mut Evaluation<'_>) -> Result<()> {
    let (prefix, mut from) = (cx.key::<CommandRow>(""), Key::new());
    while let Some((key, value)) = cx.scan(&prefix, &from, 1)?.pop() {
        if !decode::<CommandRow>(value)?.is_open() {
            return cx.delete::<CommandRow>(&key);
        }
        from = after(&key);
    }
    Ok(())
}

/// The time that is so many milliseconds after another.
const fn later(time: u64, millis: u64) -> u64 {
    time.saturating_add(millis.saturating_mul(1000))
}
