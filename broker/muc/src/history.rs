//! History of a room: what an entering client gets (XEP-0045 §7.2.13, §7.2.14), and queries of the archive (XEP-0313
//! §6.1.2).

use std::sync::Arc;

use super::Result;
use super::messages::is_subject_change;
use super::room::{Room, require};
use super::routing::{Sender, root_of};
use heronry_broker_archive::{Archive, Class};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::date_time::parse_date_time;
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::muc::{NS, NS_USER};
use heronry_xmpp::xep::stanza_ids::identified;
use heronry_xmpp::xml::Element;

/// Bytes of history that an entering client gets. Older messages are in the archive.
const HISTORY_BYTES: usize = 128 << 10;

/// The limits that a client sets to the history.
pub(super) struct HistoryRequest {
    stanzas: u64,
    chars: u64,
    since: Option<Timestamp>,
}

impl HistoryRequest {
    /// Reads the `<history/>` in the `<x/>` that enters a room.
    pub(super) fn parse(x: &Element, now: Timestamp) -> Result<Self> {
        let attribute = |name: &str, parse: fn(&str) -> Option<u64>| {
            let malformed = || StanzaError::bad_request().with_text(format!("the history's {name} is malformed"));
            let value = x.child("history", NS).and_then(|history| history.attr(name));
            value.map(|value| parse(value.trim()).ok_or_else(malformed)).transpose()
        };
        let number = |name| attribute(name, |text| text.parse().ok());
        let recent = number("seconds")?.map(|seconds| now.0.saturating_sub(seconds.saturating_mul(1_000_000)));
        Ok(Self {
            stanzas: number("maxstanzas")?.unwrap_or(u64::MAX),
            chars: number("maxchars")?.unwrap_or(u64::MAX),
            since: attribute("since", parse_date_time)?.max(recent).map(Timestamp),
        })
    }
}

impl<'a> Room<'a> {
    pub(super) fn archive(&self) -> Archive<'a> {
        Archive::new(self.address, self.rows.before, self.broker, self.now)
    }

    pub(super) fn is_archived(&self) -> bool {
        self.row.config.archived
            && [Class::Groupchat, Class::Data]
                .into_iter()
                .any(|class| self.archive().keeps(class))
    }

    /// The newest messages within all limits, oldest first.
    pub(super) fn history(&self, request: &HistoryRequest, to: &Jid) -> Result<Vec<Stanza>> {
        let max = self.row.config.history_max.min(self.limits.history_messages_max);
        let stanzas = request.stanzas.min(max.into()) as usize;
        let (mut history, mut bytes, mut chars) = (Vec::new(), 0, 0);
        if stanzas == 0 || request.chars == 0 || !self.is_archived() {
            return Ok(history);
        }
        for entry in self.archive().latest(max as usize, request.since)?.into_iter().rev() {
            // A client would take a subject for the end of the history.
            if entry.stanza.mentions("subject") && is_subject_change(&root_of(&entry.stanza)?) {
                continue;
            }
            let message = identified(entry.stanza, self.address, &entry.id.to_string());
            let message = delayed(message, entry.id.at.0, self.address.as_str());
            let mut xml = Vec::new();
            message.write_to(to.as_str(), &mut xml);
            bytes += xml.len();
            chars += String::from_utf8_lossy(&xml).chars().count() as u64;
            if history.len() == stanzas || bytes > HISTORY_BYTES || chars > request.chars {
                break;
            }
            history.push(message);
        }
        history.reverse();
        Ok(history)
    }

    /// A user that could enter the room may read its archive.
    pub(super) fn query_archive(&self, sender: &Sender, request: &Stanza) -> Result<Vec<Arc<Stanza>>> {
        require(self.is_open_to(sender))?;
        if !self.is_archived() {
            return Err(StanzaError::service_unavailable().with_text("the room has no archive"));
        }
        let public_since = self.row.config.non_anonymous.then_some(self.row.anonymous_until);
        self.archive()
            .answer(request, sender.moderates() || public_since == Some(0), |entry| {
                if !sender.moderates() && public_since.is_none_or(|since| entry.id.at.0 < since) {
                    return entry.stanza;
                }
                let item = Element::new("item", NS_USER).with_attr("jid", entry.with.as_str());
                entry.stanza.with_appended(&Element::new("x", NS_USER).with_child(item))
            })
    }
}
