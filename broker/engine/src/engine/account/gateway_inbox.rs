//! The gateways' inbox: messages for a session stay in the account's store until the session removes them
//! (`docs/decisions/0028-gateways.md`).

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;

use super::stored::{StoredCountRow, is_storable, stamp_of, stored_count_key, stored_key, stored_prefix};
use super::stored_retrieval::{deliverable, remove};
use crate::engine::session::{Receipt, Session};
use crate::engine::{Engine, Io, SessionIndex, Transaction};
use crate::feature::{Context, Feature, Payload, Said, Target};
use crate::link::Origin;
use heronry_rows::Timestamp;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::inbox::{self, NS, Page, Request, STAMPS_MAX};
use heronry_xmpp::xep::payload;
use heronry_xmpp::xml::{CLIENT, Element};

/// Bytes of a page, unless its first message has more.
const PAGE_BYTES_MAX: usize = 32 << 10;

/// Answers a session's requests about its inbox.
#[derive(Debug)]
pub struct GatewayInbox;

impl Feature for GatewayInbox {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: NS,
            title: "Inboxes of gateways",
            version: "0",
            host_features: &[],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("inbox", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, _: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if context.origin.bare_str() != context.account.as_str() || context.account.local().is_none() {
            return Err(StanzaError::service_unavailable());
        }
        let request = request.payload_element().ok().as_ref().and_then(Request::parse);
        match request.ok_or_else(StanzaError::bad_request)? {
            // Without a store, messages can only be delivered at once.
            Request::Keep if context.config.limits.stored_messages_max == 0 => {}
            Request::Keep => context.remember(Said::HasInbox),
            Request::Read { page, after } => return Ok(Some(read(context, &page, after)?.to_element())),
            Request::Remove(stamps) => {
                let mut rows = Vec::new();
                for stamp in BTreeSet::from_iter(stamps) {
                    let key = stored_key(context.account, Timestamp(stamp));
                    rows.extend(context.row(&key)?.map(|row| (key, row)));
                }
                let count = context.row(&stored_count_key(context.account))?.unwrap_or_default();
                remove(context, StoredCountRow::decode(count).unwrap_or_default(), rows);
            }
        }
        Ok(None)
    }
}

fn read(context: &mut Context<'_>, name: &str, after: u64) -> Result<Page, StanzaError> {
    let from = stored_key(context.account, Timestamp(after.saturating_add(1)));
    let (mut stamps, mut copies, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (key, row) in context.scan(&stored_prefix(context.account), &from, STAMPS_MAX)? {
        bytes += row.len();
        if bytes > PAGE_BYTES_MAX && !stamps.is_empty() {
            break;
        }
        let stamp = stamp_of(&key);
        stamps.push(stamp);
        copies.extend(deliverable(context, row).map(|(_, message)| Arc::new(inbox::copy(&message, stamp, Some(name)))));
    }
    let page = Page {
        stamps,
        copies: copies.len(),
    };
    context.results(copies);
    Ok(page)
}

/// Whether a stanza for a session goes into its inbox. While none is open, only a body or a payload is known to be for
/// the gateway's client.
pub(crate) fn is_for_inbox(session: &Session, stanza: &Stanza) -> bool {
    let is_content = |child: &Element| child.is("body", CLIENT) || child.is("payload", payload::NS);
    session.has_inbox()
        && stanza.kind.is_message()
        && !inbox::is_for_the_gateway(stanza)
        && is_storable(stanza)
        && (session.takes_bare() || stanza.root_element().is_ok_and(|root| root.children().any(is_content)))
}

impl Engine {
    /// Stores a message in place of delivering it, and gives the session a copy if it is reading. `owed` is as for
    /// [`Self::enqueue`]; that sender gets an error if the store is full.
    pub(crate) fn put_into_inbox(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: &Stanza,
        owed: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        let (account, reads) = (session.account(), session.takes_bare());
        let at = self.stamp(io);
        if !self.store(transaction, &account, stanza, at, io) {
            if owed.is_none() {
                self.count_lost_stanza(&account, stanza, io);
            }
            let full = StanzaError::service_unavailable().with_text("no more messages are kept for this account");
            return self.return_to_sender(transaction, stanza, owed, &full, io);
        }
        if let Some((receipt, settled)) = owed {
            self.safe_in_row(transaction, index, receipt, settled, io);
        }
        if reads {
            let copy = Arc::new(inbox::copy(stanza, at.0, None));
            self.enqueue(transaction, index, Origin::None, copy, None, io);
        } else {
            self.offer_stored(transaction, &account);
        }
    }

    /// Notifies a session with an inbox that it should read the store. Other sessions are sent the messages instead.
    pub(crate) fn notify_inbox(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        let account = session.full.bare();
        let notice = inbox::notice().with_from(&account).with_to(session.full.clone());
        let mut transaction = Transaction::of(&account);
        self.enqueue(&mut transaction, index, Origin::None, Arc::new(notice), None, io);
        self.finish(transaction, io);
    }
}
