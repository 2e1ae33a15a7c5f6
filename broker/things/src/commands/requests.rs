//! Requests of senders: they send, show, list and cancel the commands of one device, of all three kinds.

use std::cmp::Reverse;

use super::delivery::{Way, way};
use super::line::{self, Place};
use super::{CommandRow, orders, sets};
use crate::calls::{self, CallRow};
use crate::evaluation::Evaluation;
use crate::rollouts::jobs;
use crate::{Result, provisioning};
use heronry_broker_engine::browse::{Browsed, Search};
use heronry_broker_engine::commands::{Command, Kind, Order, State, What};
use heronry_broker_engine::engine::browsing::PAGE_BYTES;
use heronry_broker_engine::rows::decode;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, StanzaError};

/// Answers a request about the home's commands at once. An `account` sees only its own, and sends with its rights.
pub(crate) fn answer(cx: &mut Evaluation<'_>, what: &What, account: Option<&BareJid>) -> Result<Browsed> {
    let is_visible = |command: &Command| account.is_none_or(|account| command.order.account == account.as_str());
    let visible = |cx: &Evaluation<'_>, id: &str| -> Result<Command> {
        find(cx, id)?.filter(is_visible).ok_or_else(StanzaError::item_not_found)
    };
    let mut found = Browsed::default();
    match what {
        What::Send(order) => found.commands.push(send(cx, order, account)?),
        What::Show(id) | What::Await(id) => found.commands.push(visible(cx, id)?),
        What::Cancel(id) => {
            let command = visible(cx, id)?;
            found.commands.push(cancel(cx, command)?);
        }
        What::List(search) => {
            if account.is_none() {
                orders::account(cx)?;
            }
            found = list(cx, search, |command| is_visible(command) && is_wanted(search, command))?;
        }
        What::Pause(_) | What::Resume(_) => {
            let has_changed = line::pause(cx, matches!(what, What::Pause(_)))?;
            found.outcomes.extend(has_changed.then(|| cx.home.to_string()));
        }
        What::All(_) => return Err(StanzaError::bad_request()),
    }
    let is_waiting = |command: &Command| command.state() == State::Waiting;
    if found.commands.iter().any(is_waiting) {
        let line = line::of(cx)?;
        for command in found.commands.iter_mut().filter(|command| is_waiting(command)) {
            command.detail = obstacle(cx, &line, command)?;
        }
    }
    Ok(found)
}

/// Whether a command is of a search's domain, and has the state that its text names.
pub(crate) fn is_wanted(search: &Search, command: &Command) -> bool {
    let domain = command.device.split_once('@').unwrap_or_default().1;
    search.domain.as_deref().is_none_or(|wanted| wanted == domain)
        && (search.text.is_empty() || search.text == command.state().name())
}

/// Why a command has not been sent, as a clause.
pub(super) fn obstacle(cx: &Evaluation<'_>, line: &[Place], command: &Command) -> Result<String> {
    if command.order.not_before > cx.now {
        return Ok("its time has not come".to_owned());
    }
    if let Some(holder) = line::holder(line, &command.id, cx.now) {
        return Ok(match holder.is_paused {
            true => "a restore has paused the commands of this device: see `heronry command resume`".to_owned(),
            false => format!("it is behind command {}", holder.id),
        });
    }
    let clause = match way(cx, &command.order.topic)? {
        _ if command.kind() != Kind::Message => "the thing is asleep",
        Way::Closed(clause) => clause,
        _ if !command.rollout.is_empty() => "it waits for its rollout",
        Way::Gateway => "the device has not fetched its events",
        _ => "",
    };
    Ok(clause.to_owned())
}

fn send(cx: &mut Evaluation<'_>, order: &Order, account: Option<&BareJid>) -> Result<Command> {
    let Some(account) = account.map(BareJid::to_string) else {
        orders::account(cx)?;
        return orders::send(cx, order, "");
    };
    let identity = cx.identity.as_deref().cloned().map(Box::new);
    let given = cx.identity.grant().map(|grant| Box::new(grant.identity.clone()));
    orders::send(
        cx,
        &Order {
            account,
            identity,
            given,
            ..order.clone()
        },
        "",
    )
    .map_err(|error| match error.condition {
        Condition::ItemNotFound => provisioning::denied().with_text("there is no such device"),
        _ => error,
    })
}

fn find(cx: &Evaluation<'_>, id: &str) -> Result<Option<Command>> {
    match CommandRow::find(cx, id)? {
        Some(row) => Ok(Some(row.command)),
        None => Ok(open_sets_and_jobs(cx)?.into_iter().find(|command| command.id == id)),
    }
}

fn open_sets_and_jobs(cx: &Evaluation<'_>) -> Result<Vec<Command>> {
    let mut commands = jobs::commands(cx)?;
    for call in calls::waiting_sets(cx)? {
        commands.push(sets::command_of(cx, &call)?);
    }
    Ok(commands)
}

fn cancel(cx: &mut Evaluation<'_>, command: Command) -> Result<Command> {
    let (id, gone) = (&*command.id, StanzaError::item_not_found);
    match command.kind() {
        _ if command.state() == State::Cancelled => return Ok(command),
        _ if command.ended != 0 => {
            let text = format!("conflict: command {id} has ended as {}", command.state().name());
            return Err(StanzaError::conflict().with_text(text));
        }
        Kind::Message => CommandRow::find(cx, id)?
            .ok_or_else(gone)?
            .end(cx, State::Cancelled, "")?,
        Kind::Set => {
            let call = CallRow::find(cx, id)?.ok_or_else(gone)?;
            sets::cancel(cx, &call)?;
        }
        Kind::Job => jobs::cancel(cx, &command.rollout)?,
    }
    Ok(Command {
        state: State::Cancelled.into(),
        ended: cx.now,
        ..command
    })
}

/// The first page also has all open sets and jobs. The cursor is the number of the last row that was looked at.
fn list(cx: &Evaluation<'_>, search: &Search, wants: impl Fn(&Command) -> bool) -> Result<Browsed> {
    let (mut found, prefix) = (Browsed::default(), cx.key::<CommandRow>(""));
    let (mut before, mut bytes) = (cx.key::<CommandRow>(&search.from), 0);
    if search.from.is_empty() {
        found.commands = open_sets_and_jobs(cx)?;
        found.commands.retain(&wants);
        before = cx.key::<CommandRow>(u32::MAX.to_be_bytes());
    }
    while let Some((key, value)) = cx.rows.scan_back(&prefix, &before, 1)?.pop() {
        if found.commands.len() >= search.limit.max(1) as usize || bytes >= PAGE_BYTES {
            found.next = Some(before.slice(prefix.len()..));
            break;
        }
        (before, bytes) = (key, bytes + value.len());
        found
            .commands
            .extend(Some(decode::<CommandRow>(value)?.command).filter(&wants));
    }
    found.commands.sort_by_key(|command| Reverse(command.created));
    Ok(found)
}
