//! Command sessions: executions that wait for a form. They are rows of the executing account, so they survive a
//! failover.

use std::time::Duration;

use bytes::Bytes;

use crate::feature::Context;
use crate::tables::{Table, account_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::commands::{expired, refused};

/// How long a user may take to fill in a form.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Forms that one account has open. Beyond: the oldest is forgotten.
const OPEN_MAX: usize = 16;

/// Begins an execution of a command and returns its id.
pub(super) fn begin(context: &mut Context<'_>, node: &str) -> Result<String, StanzaError> {
    let prefix = account_key(Table::Command, context.account.as_str(), &[]);
    let open = context.scan(&prefix, &prefix, 2 * OPEN_MAX)?;
    let too_many = (open.len() + 1).saturating_sub(OPEN_MAX);
    for (position, (key, _)) in open.into_iter().enumerate() {
        let began = key.get(prefix.len()..).and_then(|rest| rest.try_into().ok());
        let began = began.map(u64::from_be_bytes);
        if position < too_many || began.is_none_or(|began| is_late(context, began)) {
            context.delete(key);
        }
    }
    let began = context.now.0;
    context.put(key(context.account, began), Bytes::copy_from_slice(node.as_bytes()));
    Ok(name(began))
}

/// The row of an execution that is under way.
///
/// # Errors
/// `bad-request` when the id was never issued or belongs to another command; `not-allowed` when the execution has ended
/// (§4.4).
pub(super) fn find(context: &Context<'_>, node: &str, id: &str) -> Result<Key, StanzaError> {
    let began = u64::from_str_radix(id, 16)
        .ok()
        .filter(|began| name(*began) == id && *began < context.now.0);
    let began = began.ok_or_else(|| refused("bad-sessionid"))?;
    let key = key(context.account, began);
    match context.row(&key)? {
        Some(of) if of != node.as_bytes() => Err(refused("bad-sessionid")),
        Some(_) if !is_late(context, began) => Ok(key),
        _ => Err(expired()),
    }
}

/// The id of an execution that completes at once.
pub(super) fn of_one_stage(context: &Context<'_>) -> String {
    name(context.now.0)
}

fn name(began: u64) -> String {
    format!("{began:x}")
}

fn key(account: &BareJid, began: u64) -> Key {
    account_key(Table::Command, account.as_str(), &began.to_be_bytes())
}

fn is_late(context: &Context<'_>, began: u64) -> bool {
    u128::from(context.now.0.saturating_sub(began)) > TIMEOUT.as_micros()
}
