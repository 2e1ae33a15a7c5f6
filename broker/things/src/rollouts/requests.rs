//! Requests of operators about rollouts, at the service's home.

use bytes::Bytes;

use super::members::{MemberRow, members_term};
use super::{BEGINNING, DocumentRow, RETRIED, RolloutRow, tasks};
use crate::evaluation::Evaluation;
use crate::registry::search::matchers;
use crate::row::stored_element;
use crate::updates::PackageRow;
use crate::{Limits, Result};
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::browsing::PAGE_BYTES;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::rollouts::Phase;
use heronry_broker_engine::rollouts::{Device, DevicePage, DeviceState, Plan, RATE_MAX, Rollout, State};
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::rows::{read_row, unreadable};
use heronry_rows::Rows;
use heronry_xmpp::stanza::{ErrorType, StanzaError};
use heronry_xmpp::xep::iot::{json, malformed};
use heronry_xmpp::xml::are_chars;

/// Bytes of a rollout's name, and of all its conditions.
const NAME_BYTES_MAX: usize = 64;
pub(super) const TARGET_BYTES_MAX: usize = 2048;

/// Retries of one device that a rollout makes by itself.
const RETRIES_MAX: u32 = 100;

/// Devices in one page.
const PAGE_MAX: usize = 1000;

/// Checks a new rollout as far as that needs no rows.
///
/// # Errors
/// With a text that says what is wrong.
pub fn check_rollout(name: &str, plan: &Plan, limits: &Limits) -> std::result::Result<(), StanzaError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if name.len() > NAME_BYTES_MAX || !begins_well || !name.bytes().all(is_plain) {
        return Err(malformed(format!(
            "a name has up to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`, and begins with a letter or digit"
        )));
    }
    let bytes = plan.target.iter().map(String::len).sum();
    at_most(TARGET_BYTES_MAX, "bytes of conditions", bytes)?;
    tasks::target(&plan.target)?;
    if !plan.search.is_empty() {
        matchers("", &stored_element(&plan.search)?, limits)?;
    }
    check_numbers(plan, limits)?;
    let task = plan.task.clone().unwrap_or_default();
    tasks::check(&task, limits)?;
    match (
        &plan.package,
        !plan.document.is_empty(),
        task.command.is_some(),
        !task.desired.is_empty(),
    ) {
        (Some(package), false, false, false) => PackageRow::described(package).map(drop),
        (None, true, false, false) => compact(&plan.document, limits).map(drop),
        (None, false, true, false) | (None, false, false, true) => Ok(()),
        _ => Err(malformed(
            "a rollout has one job: either a package or a document, a command or a desired state",
        )),
    }
}

fn check_numbers(Plan { pace, persistence, .. }: &Plan, limits: &Limits) -> Result<()> {
    let timeout_max = u32::try_from(limits.lifetime_max.as_secs()).unwrap_or(u32::MAX);
    for (what, value, min, max) in [
        ("the rate", Some(pace.rate), 1, RATE_MAX),
        ("the highest rate", pace.rate_max, pace.rate, RATE_MAX),
        (
            "the number of successes that doubles the rate",
            pace.double_after,
            1,
            u32::MAX,
        ),
        ("the number of things at once", pace.at_once, 1, u32::MAX),
        ("the time-out in seconds", Some(pace.timeout_seconds), 1, timeout_max),
        ("the percentage that stops it", Some(pace.stop_percent), 1, 100),
        (
            "the number of results before it stops",
            Some(pace.stop_after),
            1,
            u32::MAX,
        ),
        (
            "the number of retries",
            persistence.map(|it| it.retries),
            0,
            RETRIES_MAX,
        ),
        (
            "the seconds before a retry",
            persistence.map(|it| it.retry_after_seconds),
            1,
            timeout_max,
        ),
    ] {
        if value.is_some_and(|value| !(min..=max).contains(&value)) {
            return Err(malformed(format!("{what} must be from {min} to {max}")));
        }
    }
    Ok(())
}

/// A document as things get it.
fn compact(document: &str, limits: &Limits) -> Result<String> {
    at_most(limits.job_bytes_max, "bytes in a document", document.len())?;
    let compact = serde_json::Value::Object(json::object(document.as_bytes())?).to_string();
    match are_chars(&compact) {
        true => Ok(compact),
        false => Err(malformed("the document has a character that XML lacks")),
    }
}

pub(crate) fn create(cx: &mut Evaluation<'_>, name: &str, plan: &Plan) -> Result<Vec<Rollout>> {
    check_rollout(name, plan, cx.limits)?;
    if let Some(rollout) = RolloutRow::named(cx, name)? {
        let state = rollout.state().name();
        return Err(StanzaError::conflict().with_text(format!("there is a rollout {name} already, which is {state}")));
    }
    let json = match &plan.package {
        Some(package) => PackageRow::job_document(cx, package)?,
        None => plan.document.clone(),
    };
    let json = if json.is_empty() {
        json
    } else {
        compact(&json, cx.limits)?
    };
    let (task, has_conditions) = (plan.task.clone(), cx.engine.feature_level() >= levels::ROLLOUT_TASKS);
    let mut rollout = RolloutRow {
        name: name.to_owned(),
        created: cx.now,
        target: plan.target.clone(),
        query: if has_conditions {
            Bytes::new()
        } else {
            plan.search.clone()
        },
        pace: plan.pace,
        search: Some(BEGINNING),
        persistence: plan.persistence,
        takes_accounts: task
            .as_ref()
            .is_some_and(|task| task.command.is_some() && task.profile.is_empty()),
        searches_at: plan.persistence.map_or(0, |_| cx.now),
        online_since: plan.persistence.filter(|it| it.is_open).map(|_| cx.now),
        ..RolloutRow::default()
    };
    rollout.enter(cx, if plan.is_paused { State::Paused } else { State::Running });
    // Waiting would not make room.
    let stored = cx
        .store(name, &DocumentRow { json, task })
        .and_then(|()| rollout.turn(cx));
    stored.map_err(|error| error.with_type(ErrorType::Cancel))?;
    show(cx, name)
}

/// Asking for the state that it has changes nothing.
pub(crate) fn change(cx: &mut Evaluation<'_>, name: &str, state: State) -> Result<Vec<Rollout>> {
    use State::{Cancelled, Deleting, Paused, Running, Stopped};
    let mut rollout: RolloutRow = cx.existing(&cx.key::<RolloutRow>(name))?;
    match (rollout.state(), state) {
        (old, new) if old == new => return show(cx, name),
        (Stopped, Paused) => return show(cx, name),
        (Running, Paused) | (Paused, Running) => {}
        (Stopped, Running) => (rollout.results, rollout.failures) = (0, 0),
        (Running | Paused | Stopped, Cancelled) | (_, Deleting) => (rollout.search, rollout.persistence) = (None, None),
        (old, _) => return Err(is_over(name, old)),
    }
    rollout.enter(cx, state);
    rollout.turn(cx)?;
    match RolloutRow::named(cx, name)? {
        Some(_) => show(cx, name),
        None => Ok(Vec::new()),
    }
}

/// Queues the failures and the skipped devices again, and forgives the failures. A rollout that an operator has paused stays so.
pub(crate) fn retry(cx: &mut Evaluation<'_>, name: &str) -> Result<Vec<Rollout>> {
    let mut rollout: RolloutRow = cx.existing(&cx.key::<RolloutRow>(name))?;
    match rollout.state() {
        state @ (State::Cancelled | State::Deleting) => return Err(is_over(name, state)),
        _ if rollout.count(RETRIED) == 0 => return show(cx, name),
        State::Running | State::Paused => {}
        State::Stopped | State::Finished | State::Failed => rollout.enter(cx, State::Running),
    }
    (rollout.is_requeueing, rollout.results, rollout.failures) = (true, 0, 0);
    rollout.turn(cx)?;
    show(cx, name)
}

/// A search that is under way goes on to its end.
pub(crate) fn close(cx: &mut Evaluation<'_>, name: &str) -> Result<Vec<Rollout>> {
    let mut rollout: RolloutRow = cx.existing(&cx.key::<RolloutRow>(name))?;
    if let Some(persistence) = &mut rollout.persistence {
        persistence.is_open = false;
        rollout.turn(cx)?;
    }
    show(cx, name)
}

fn is_over(name: &str, state: State) -> StanzaError {
    StanzaError::not_allowed().with_text(format!("{name} is {}", state.name()))
}

/// The states of a device in the rollouts that have found it.
pub(crate) fn jobs_of(cx: &Evaluation<'_>, device: &str) -> Result<Vec<Device>> {
    let members = list(cx)?
        .into_iter()
        .filter_map(|rollout| MemberRow::of(cx, &rollout.name, device).transpose());
    members.map(|member| member.map(MemberRow::into_device)).collect()
}

pub(crate) fn show(cx: &Evaluation<'_>, name: &str) -> Result<Vec<Rollout>> {
    let rollout: RolloutRow = cx.existing(&cx.key::<RolloutRow>(name))?;
    let document: DocumentRow = cx.existing(&cx.key::<DocumentRow>(name))?;
    Ok(vec![rollout.into_view(document)])
}

pub(crate) fn list(cx: &Evaluation<'_>) -> Result<Vec<Rollout>> {
    // The limit may have been lowered.
    let rows = cx.all::<RolloutRow>("", cx.limits.rollouts_max.max(PAGE_MAX))?;
    Ok(rows
        .into_iter()
        .map(|(_, row)| row.into_view(DocumentRow::default()))
        .collect())
}

/// What reads a page of devices beside the shard's thread. Its cursor is a place in the index without the shard's own
/// slot, so it holds after a split.
pub(crate) fn devices(
    cx: &Evaluation<'_>,
    name: &str,
    page: &DevicePage,
) -> Result<impl FnMut(&dyn Rows, &mut Browsed) -> Result<bool> + Send + Sync + use<>> {
    cx.existing::<RolloutRow>(&cx.key::<RolloutRow>(name))?;
    let prefix = members_term(&cx.home, name).prefix(cx.engine.own_slot());
    let phases = page
        .state
        .map_or_else(|| Phase::ALL.into(), |_| Phase::of(page.state()));
    let (cursor, limit) = (page.from.clone(), (page.limit as usize).clamp(1, PAGE_MAX));
    Ok(move |rows: &dyn Rows, found: &mut Browsed| {
        let (from, mut wanted, mut bytes) = ([&prefix[..], &cursor[..]].concat(), limit, 0);
        for phase in &phases {
            let queue = [&prefix[..], &[*phase as u8]].concat();
            let entries = rows.scan(&queue, (&from).max(&queue), wanted + 1);
            for (entry, key) in entries.map_err(unreadable)? {
                if wanted == 0 || bytes >= PAGE_BYTES {
                    found.next = Some(entry.slice(prefix.len()..));
                    return Ok(true);
                }
                (wanted, bytes) = (wanted - 1, bytes + entry.len());
                let member = read_row::<MemberRow>(rows, &key)?.filter(|member| member.phase() == *phase);
                found.rollout_devices.extend(member.map(MemberRow::into_device));
            }
        }
        Ok(true)
    })
}

impl RolloutRow {
    fn into_view(self, document: DocumentRow) -> Rollout {
        Rollout {
            is_searching: self.search.is_some(),
            rate: self.rate(),
            counts: DeviceState::ALL.map(|state| self.count(&Phase::of(state))).into(),
            asleep: self.count(&[Phase::Asleep]),
            retrying: match self.state() {
                State::Cancelled | State::Deleting => 0,
                _ if self.is_requeueing => self.count(self.swept()),
                _ => self.retrying,
            },
            takes_accounts: self.takes_accounts,
            name: self.name,
            created: self.created,
            state: self.state,
            target: self.target,
            pace: self.pace,
            persistence: self.persistence,
            document: document.json,
            task: document.task,
        }
    }
}
