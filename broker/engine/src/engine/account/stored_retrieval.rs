//! XEP-0013: a client lists, reads and removes stored messages itself, instead of getting all with its first presence.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;

use super::amp::Rules;
use super::stored::{StoredCountRow, StoredRow, stored_count_key, stored_key, stored_prefix};
use crate::engine::rights::{Facts, Party, Revealed};
use crate::engine::{Engine, SessionIndex};
use crate::feature::{Context, Feature, Payload, Said, Target};
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::date_time::{date_time_micros, parse_date_time};
use heronry_xmpp::xep::offline::{self, NS, Request};
use heronry_xmpp::xep::payload::message_has_expired;
use heronry_xmpp::xml::Element;

/// Answers requests for stored messages. The node of a message is the time at which it was accepted.
#[derive(Debug)]
pub struct StoredRetrieval;

impl Feature for StoredRetrieval {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0013",
            title: "Flexible Offline Message Retrieval",
            version: "1.3",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("offline", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, _: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if context.origin.bare_str() != context.account.as_str() || context.account.local().is_none() {
            return Err(StanzaError::forbidden());
        }
        if context.feature_level < crate::levels::STORED_RETRIEVAL {
            return Err(StanzaError::service_unavailable());
        }
        let request = Request::parse(request)?;
        if !matches!(request, Request::Remove(_) | Request::Purge) {
            context.remember(Said::RetrievesStored);
        }
        let count = context.row(&stored_count_key(context.account))?.unwrap_or_default();
        let count = StoredCountRow::decode(count).unwrap_or_default();
        let rows = match &request {
            Request::Count => return Ok(Some(offline::count(count.messages))),
            Request::View(nodes) | Request::Remove(nodes) => rows_of(context, nodes)?,
            Request::Headers | Request::Fetch | Request::Purge => {
                let prefix = stored_prefix(context.account);
                context.scan(&prefix, &prefix, count.messages as usize)?
            }
        };
        if matches!(request, Request::Remove(_) | Request::Purge) {
            remove(context, count, rows);
            return Ok(None);
        }
        let messages = rows.into_iter().filter_map(|(_, row)| deliverable(context, row));
        if request == Request::Headers {
            let headers = messages.map(|(node, message)| (node, message.from.clone()));
            return Ok(Some(offline::headers(context.account, headers)));
        }
        let results = messages
            .map(|(node, message)| Arc::new(offline::retrieved(&message, &node)))
            .collect();
        context.results(results);
        Ok(None)
    }
}

impl Engine {
    /// §2.2: whether this session has an inbox, or a session of its account retrieves stored messages itself. They are
    /// then not delivered without a request.
    pub(crate) fn retrieves_stored(&self, index: SessionIndex) -> bool {
        let Some(session) = self.sessions.get(index) else {
            return false;
        };
        let indexes = self.sessions.of_account(&session.awake()).iter();
        session.has_inbox()
            || indexes
                .filter_map(|index| self.sessions.get(*index)?.flags.as_ref())
                .any(|flags| flags.retrieves_stored)
    }
}

/// The rows of these nodes, each once, oldest first.
fn rows_of(context: &Context<'_>, nodes: &[String]) -> Result<Vec<(Key, Value)>, StanzaError> {
    let times: Option<BTreeSet<u64>> = nodes.iter().map(|node| parse_date_time(node)).collect();
    let rows = times.ok_or_else(StanzaError::item_not_found)?.into_iter().map(|at| {
        let key = stored_key(context.account, Timestamp(at));
        let row = context.row(&key)?.ok_or_else(StanzaError::item_not_found)?;
        Ok((key, row))
    });
    rows.collect()
}

/// Node and message of a row, unless the requester may not read it, or it has expired (XEP-0079 §3.3.2).
pub(super) fn deliverable(context: &Context<'_>, row: Value) -> Option<(String, Arc<Stanza>)> {
    let row = StoredRow::decode(row).ok()?;
    let (at, age) = (row.at, context.now.0.saturating_sub(row.at));
    let (node, message) = (date_time_micros(row.at), row.delivered(context.account)?);
    let (config, rows) = (context.config, context.rows.view());
    let facts = Facts::new(config, &rows, config.own_slot_of(context.account.as_str()));
    let reader = Party::at(context.origin, context.identity.as_deref()).blocking(true);
    let is_unwanted = Revealed::after_waiting(&message, at, &facts)
        .ask(&facts, &reader)
        .is_err()
        || Rules::has_expired(&message, context.now)
        || message_has_expired(&message, age);
    (!is_unwanted).then_some((node, message))
}

pub(super) fn remove(context: &mut Context<'_>, mut count: StoredCountRow, rows: Vec<(Key, Value)>) {
    for (key, row) in rows {
        count.messages = count.messages.saturating_sub(1);
        count.bytes = count.bytes.saturating_sub(row.len() as u64);
        context.delete(key);
    }
    match count.messages {
        0 => context.delete(stored_count_key(context.account)),
        _ => context.put(stored_count_key(context.account), count.encode_to_vec()),
    }
}
