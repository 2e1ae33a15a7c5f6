//! Roster changes: updates a contact's row and the roster's row, and sends the push (RFC 6121 §2.1.6, §2.6).

use super::row::{ContactRow, RemovedRow, RosterRow, contact_key, roster_key};
use super::{item, payload};
use crate::component::privilege;
use crate::engine::account::foreign_interests;
use crate::engine::account::roster::relation::RosterRelation;
use crate::engine::account::subscription::states::State;
use crate::feature::{Audience, Context};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// Removed items that are remembered, so that a client with an old version can be sent the changes.
const REMOVED: usize = 32;

/// The stored contact; `None` if it has no row.
///
/// # Errors
/// `internal-server-error` when the row cannot be read.
pub(crate) fn contact(context: &Context<'_>, contact: &Jid) -> Result<Option<ContactRow>, StanzaError> {
    context.rows.read(&contact_key(context.account, contact.as_str()))
}

/// The roster as a whole.
pub(super) fn roster(context: &Context<'_>) -> Result<RosterRow, StanzaError> {
    Ok(context.rows.read(&roster_key(context.account))?.unwrap_or_default())
}

/// Stores the contact as it is from now on, and pushes it when the roster shows a difference. At most once in an
/// evaluation.
///
/// # Errors
/// `resource-constraint` when the roster has no room for it; nothing is written then.
pub(crate) fn change(
    context: &mut Context<'_>,
    jid: &Jid,
    before: Option<&ContactRow>,
    mut after: ContactRow,
) -> Result<(), StanzaError> {
    let absent = ContactRow::default();
    let before = before.unwrap_or(&absent);
    if *before == after {
        return Ok(());
    }
    if before.state().discloses() != after.state().discloses() || before.groups != after.groups {
        context.relation_changed(jid.to_bare(), RosterRelation::of(after.clone()));
    }
    if !after.state().discloses() && !after.state().receives() && context.config.is_foreign(jid) {
        foreign_interests::forget_contact(context, jid)?;
    }
    let mut roster = roster(context)?;
    count(context, &mut roster, jid, before, &after)?;
    let shown = before.listed || after.listed;
    if shown && item(jid, before) != item(jid, &after) {
        roster.version = context.now.0;
        after.version = roster.version;
        roster.removed.retain(|removed| removed.jid != jid.as_str());
        if !after.listed {
            roster.removed.push(RemovedRow {
                jid: jid.as_str().to_owned(),
                version: roster.version,
            });
        }
        while roster.removed.len() > REMOVED {
            roster.forgotten = roster.removed.remove(0).version;
        }
        let pushed = payload::query([&item(jid, &after)], roster.version);
        privilege::push_roster(context, &pushed);
        context.push(Audience::Interested, pushed);
    }
    let key = contact_key(context.account, jid.as_str());
    if after.listed || after.request.is_some() || after.state() != State::default() {
        context.rows.put(key, &after);
    } else {
        context.delete(key);
    }
    context.rows.put(roster_key(context.account), &roster);
    Ok(())
}

/// Counts the change against the account's limits.
fn count(
    context: &Context<'_>,
    roster: &mut RosterRow,
    jid: &Jid,
    before: &ContactRow,
    after: &ContactRow,
) -> Result<(), StanzaError> {
    let limits = &context.config.limits;
    roster.items = (roster.items + u32::from(after.listed)).saturating_sub(u32::from(before.listed));
    roster.bytes = (roster.bytes + after.size(jid)).saturating_sub(before.size(jid));
    let waits = |row: &ContactRow| u32::from(row.request.is_some());
    roster.requests = (roster.requests + waits(after)).saturating_sub(waits(before));
    let too = |what: &str| Err(StanzaError::resource_constraint().with_text(what));
    if after.listed && !before.listed && roster.items as usize > limits.roster_items_max {
        return too("the roster is full (limits.shard.roster_items_max)");
    }
    if after.size(jid) > before.size(jid) && roster.bytes > limits.roster_bytes_max as u64 {
        return too("the roster is full (limits.shard.roster_bytes_max)");
    }
    if waits(after) > waits(before) && roster.requests as usize > limits.subscription_requests_max {
        return too("too many requests wait for this account's answer (limits.shard.subscription_requests_max)");
    }
    Ok(())
}
