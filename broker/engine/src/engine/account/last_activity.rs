//! Last Activity (XEP-0012): the broker's uptime, and when an account was last online.
//!
//! The latter is a row that is written with the end of an account's last session, which writes anyway. It is written
//! only if the account has a roster, since only contacts may ask.

use prost::Message;

use crate::engine::account::roster::row::{roster_key, state_of};
use crate::feature::{Context, Feature, Payload, Target};
use crate::rows::unreadable;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0012.
pub const NS: &str = "jabber:iq:last";

/// When an account was last online.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LastActivityRow {
    /// When its last session ended, in the shard's microseconds.
    #[prost(uint64, tag = "1")]
    at: u64,
}

/// Answers requests for the last activity.
#[derive(Debug)]
pub struct LastActivity;

impl Feature for LastActivity {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0012",
            title: "Last Activity",
            version: "2.0",
            host_features: &[NS],
            account_features: &[NS],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("query", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::not_allowed());
        }
        let since = match target {
            Target::Host => context.config.started,
            // The requester is online.
            Target::Own => context.now,
            Target::Other => last_seen(context)?,
        };
        let seconds = context.now.0.saturating_sub(since.0) / 1_000_000;
        Ok(Some(
            Element::new("query", NS).with_attr("seconds", seconds.to_string()),
        ))
    }
}

/// §3: when the account was last online; now, if it has a session. A requester that may not see its presence gets
/// `forbidden`. An unknown account gives the same error, so the answer does not reveal whether it exists.
fn last_seen(context: &Context<'_>) -> Result<Timestamp, StanzaError> {
    let state = state_of(&context.rows.view(), context.account, context.origin.bare_str()).map_err(unreadable)?;
    if !state.discloses() {
        return Err(StanzaError::forbidden());
    }
    let sessions = account_key(Table::Session, context.account.as_str(), &[]);
    if !context.scan(&sessions, &sessions, 1)?.is_empty() {
        return Ok(context.now);
    }
    left_at(&context.rows.view(), context.account).ok_or_else(StanzaError::item_not_found)
}

/// When the last session of an account ended, if that is known.
pub(crate) fn left_at(rows: &dyn Rows, account: &BareJid) -> Option<Timestamp> {
    let row = rows.row(&key(account)).unwrap_or_else(|error| {
        tracing::error!(%error, "the last activity of an account cannot be read");
        None
    });
    LastActivityRow::decode(row?).ok().map(|row| Timestamp(row.at))
}

/// Whether a stanza is a request for the last activity.
pub(crate) fn is_asked(request: &Stanza) -> bool {
    request.kind == Kind::Iq(IqType::Get) && request.is_payload("query", NS)
}

/// The row to write when the last session of an account ends; `None` for an account without a roster.
pub(crate) fn left(rows: &dyn Rows, account: &BareJid, at: Timestamp) -> Result<Option<(Key, Value)>, RowsError> {
    let has_roster = rows.row(&roster_key(account))?.is_some();
    Ok(has_roster.then(|| (key(account), LastActivityRow { at: at.0 }.encode_to_vec().into())))
}

fn key(account: &BareJid) -> Key {
    account_key(Table::LastActivity, account.as_str(), &[])
}
