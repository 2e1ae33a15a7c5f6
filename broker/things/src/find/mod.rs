//! Finding devices by conditions (`docs/decisions/0061-conditions-and-search.md`). A device is a session, or an account
//! that has none. `device` reads its fields from rows, and `search` goes through those of a shard.

mod device;
mod search;

use heronry_broker_engine::devices::conditions::{Conditions, Field, Verdict};
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows as _, Value};
use heronry_xmpp::jid::BareJid;

use self::device::{Device, record_key, session_prefixes};
pub use self::search::search_devices;
use crate::Result;
use crate::evaluation::Evaluation;

/// Sessions of each kind that stand for an account in a rule or a rollout. Further ones of a fleet are not looked at.
const SESSIONS_MAX: usize = 64;

/// Whether the home [meets](judge) the conditions.
pub(crate) fn meets(cx: &Evaluation<'_>, conditions: &Conditions) -> Result<bool> {
    Ok(judge(cx, &cx.home, conditions)? == Verdict::Met)
}

/// Whether an account of this shard exists and meets the conditions: one of its connected sessions does, or else the last
/// one that it had.
pub(crate) fn judge(cx: &Evaluation<'_>, account: &BareJid, conditions: &Conditions) -> Result<Verdict> {
    let (rows, key) = (cx.rows.view(), account_key(Table::Account, account.as_str(), &[]));
    let mut verdict = Verdict::Unmet(Field::Account, None);
    let Some(row) = rows.row(&key).map_err(unreadable)? else {
        return Ok(verdict);
    };
    // A login may give roles and attributes.
    let needs_sessions = conditions
        .fields()
        .any(|it| !it.is_of_account() || matches!(it, Field::Role | Field::Attribute(_)));
    let (found, has_more) = match needs_sessions {
        true => session_rows(cx, account)?,
        false => (Vec::new(), false),
    };
    let mut sessions = Vec::new();
    for (key, row) in &found {
        sessions.extend(Device::of_row(&rows, key, row, cx.now)?);
    }
    if sessions.iter().any(Device::is_online) {
        sessions.retain(Device::is_online);
    } else if has_more && !conditions.fields().all(Field::is_of_account) {
        // One of the others may be connected.
        return Ok(verdict);
    } else {
        // A session that was left behind long ago does not say for how long the account has been offline.
        let all = Device::of_row(&rows, &key, &row, cx.now)?.into_iter().chain(sessions);
        sessions = Vec::from_iter(all.max_by_key(Device::since));
    }
    for mut device in sessions {
        match device.judge(conditions, true)? {
            Verdict::Met => return Ok(Verdict::Met),
            _ if matches!(verdict, Verdict::Incomparable(..)) => {}
            other => verdict = other,
        }
    }
    Ok(verdict)
}

/// Whether an account of this shard is in the registry.
pub(crate) fn is_thing(cx: &Evaluation<'_>, account: &BareJid) -> Result<bool> {
    let record = cx.rows.view().row(&record_key(account.as_str()));
    Ok(record.map_err(unreadable)?.is_some())
}

/// When the home's newest connection began; `None` while it is offline.
pub(crate) fn online_since(cx: &Evaluation<'_>) -> Result<Option<u64>> {
    let (rows, mut since) = (cx.rows.view(), None);
    for (key, row) in &session_rows(cx, &cx.home)?.0 {
        let session = Device::of_row(&rows, key, row, cx.now)?.filter(Device::is_online);
        since = since.max(session.as_ref().map(Device::since));
    }
    Ok(since)
}

/// The rows of an account's sessions, and whether it has more.
fn session_rows(cx: &Evaluation<'_>, account: &BareJid) -> Result<(Vec<(Key, Value)>, bool)> {
    let (mut found, mut has_more) = (Vec::new(), false);
    for prefix in session_prefixes(account.as_str()) {
        let page = cx.scan(&prefix, &prefix, SESSIONS_MAX)?;
        has_more |= page.len() == SESSIONS_MAX;
        found.extend(page);
    }
    Ok((found, has_more))
}
