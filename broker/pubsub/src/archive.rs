//! XEP-0442: Pubsub Message Archive Management: the items of a node as an archive of its notifications (XEP-0313).
//!
//! The archive consists of the node's stored items: each item once, at the time of its last publish. An item's UID is
//! its [`place`](super::rows::place).

use super::access::NodePermit;
use crate::rows::{order_key, order_prefix, read_order};
use crate::{Answer, Evaluation, ItemRow, Node, errors, item_element, items_event};
use heronry_broker_engine::engine::rights::Permit;
use heronry_rows::Timestamp;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
use heronry_xmpp::xep::date_time::{date_time, date_time_micros, parse_date_time};
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::{CLIENT, Element};

/// The namespace of XEP-0313.
pub const NS: &str = "urn:xmpp:mam:2";
const NS_DELAY: &str = "urn:xmpp:delay";
const NS_FORWARD: &str = "urn:xmpp:forward:0";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0442",
    title: "Pubsub Message Archive Management",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The features that a service advertises.
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS];

/// The bytes counted for a message in addition to its item.
const ENVELOPE_BYTES: usize = 512;

/// A query of a node's archive.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Query {
    id: Option<String>,
    start: Option<Timestamp>,
    end: Option<Timestamp>,
    page: Page,
}

impl Query {
    /// Reads `<query/>` (XEP-0313 §4).
    ///
    /// # Errors
    /// `bad-request`; `feature-not-implemented` for an unsupported filter.
    pub(crate) fn of(query: &Element) -> Result<Self, StanzaError> {
        let form = query.child("x", heronry_xmpp::xep::data_forms::NS);
        let form = form
            .map(Form::parse)
            .transpose()
            .map_err(|_| StanzaError::bad_request())?;
        let mut parsed = Self {
            id: query.attr("queryid").map(str::to_owned),
            page: Page::of(query)?.unwrap_or_default(),
            ..Self::default()
        };
        for field in form.iter().flat_map(Form::own_fields) {
            let time = field
                .values
                .first()
                .and_then(|time| parse_date_time(time))
                .map(Timestamp);
            match &*field.var {
                "start" => parsed.start = Some(time.ok_or_else(StanzaError::bad_request)?),
                "end" => parsed.end = Some(time.ok_or_else(StanzaError::bad_request)?),
                _ => return Err(StanzaError::feature_not_implemented()),
            }
        }
        Ok(parsed)
    }
}

/// The supported filters (XEP-0313 §4.1.5).
pub(crate) fn filters() -> Element {
    let field = |var| Field::of(FieldType::TextSingle, var, Vec::new());
    let form = Form::new(Kind::Form, NS).with(field("start")).with(field("end"));
    Element::new("query", NS).with_child(form.to_element())
}

impl Evaluation<'_> {
    /// Replies with a message for each item, and answers with `<fin/>`.
    pub(crate) fn archive(&mut self, query: &Query) -> Answer {
        let node = self.node()?;
        let permit = self.may_retrieve_at_all(&node)?;
        if node.config.items_max(self.limits()) == 0 {
            return Err(errors::unsupported("persistent-items").into());
        }
        let (read, is_complete) = self.archived(&permit, query)?;
        let items = Vec::from_iter(self.shown(&read).into_iter().map(Permit::into_object));
        let uid = |(_, item): &(String, ItemRow)| format!("{:016x}", item.place);
        // A page of only void items has the count 0, and still shows where the next page begins.
        let is_void = items.is_empty() && !read.is_empty();
        let given = Given {
            first: items
                .first()
                .copied()
                .or_else(|| read.first())
                .map(|item| (uid(item), None)),
            last: items.last().copied().or_else(|| read.last()).map(uid),
            count: is_void.then_some(0),
        };
        for item in items {
            let result = Element::new("result", NS).with_attr("id", uid(item));
            let result = match &query.id {
                Some(id) => result.with_attr("queryid", &**id),
                None => result,
            };
            let message = Stanza::message(MessageType::Normal, [&result.with_child(self.forwarded(&node, item))]);
            self.replies
                .push(message.with_from(&self.address.service).with_to(self.origin.clone()));
        }
        let mut fin = Element::new("fin", NS);
        if is_complete {
            fin.set_attr("complete", "true");
        }
        Ok(Some(fin.with_child(given.to_element())))
    }

    fn forwarded(&self, node: &Node, (id, item): &(String, ItemRow)) -> Element {
        let entry = item_element(heronry_xmpp::xep::pubsub::NS_EVENT, &node.config, id, item, true);
        let event = Element::new("event", heronry_xmpp::xep::pubsub::NS_EVENT)
            .with_child(items_event(&self.address.node, [entry]));
        // Gateways take this for the time of a value, and devices publish several in a second.
        let stamp = if node.config.topic {
            date_time_micros(item.at)
        } else {
            date_time(item.at)
        };
        let delay = Element::new("delay", NS_DELAY).with_attr("stamp", stamp);
        Element::new("forwarded", NS_FORWARD).with_child(delay).with_child(
            Element::new("message", CLIENT)
                .with_child(event)
                .with_children(self.label_element(&item.label)),
        )
    }

    /// A page of the items in the queried period, and whether the result is complete.
    fn archived(&self, permit: &NodePermit<'_>, query: &Query) -> Result<(Vec<(String, ItemRow)>, bool), StanzaError> {
        let node = *permit.object();
        let from = match query.start {
            Some(start) => self.first_place_since(node, start)?,
            None => 0,
        };
        let end = match query.end {
            // The end is inclusive (XEP-0313 §4.1.2).
            Some(end) => self.first_place_since(node, Timestamp(end.0.saturating_add(1)))?,
            None => u64::MAX,
        };
        let most = self.limits().page_entries_max;
        let max = query.page.max.unwrap_or(most).min(most);
        let key = |place| order_key(self.address, node.incarnation(), node.state.generation, place);
        let prefix = order_prefix(self.address, node.incarnation(), node.state.generation);
        let place = |uid: &str| -> Result<u64, StanzaError> {
            let place = u64::from_str_radix(uid, 16).map_err(|_| StanzaError::item_not_found())?;
            // XEP-0313 §4.2: the UID of a removed item is not found.
            let known = self.rows.read_bytes(&key(place))?;
            known.map(|_| place).ok_or_else(StanzaError::item_not_found)
        };
        let (rows, is_backwards) = match &query.page.position {
            Position::First => (self.rows.scan(&prefix, &key(from), max + 1)?, false),
            Position::After(uid) => (
                self.rows.scan(&prefix, &key(from.max(place(uid)? + 1)), max + 1)?,
                false,
            ),
            Position::Before(uid) => (self.rows.scan_back(&prefix, &key(end.min(place(uid)?)), max + 1)?, true),
            Position::Last => (self.rows.scan_back(&prefix, &key(end), max + 1)?, true),
        };
        // Each item becomes a message to one session, whose credit is limited.
        let bytes_max = self.config.limits.session_credit_bytes / 2;
        let (mut items, mut bytes) = (Vec::new(), 0);
        let mut is_complete = true;
        for (_, row) in rows {
            let (id, _) = read_order(&row).ok_or_else(StanzaError::internal_server_error)?;
            let item = self.item(node, &id)?.ok_or_else(StanzaError::internal_server_error)?;
            if item.place < from || item.place >= end {
                break;
            }
            bytes += item.payload.len() + ENVELOPE_BYTES;
            if items.len() >= max || (bytes > bytes_max && !items.is_empty()) {
                is_complete = false;
                break;
            }
            items.push((id, item));
        }
        if is_backwards {
            items.reverse();
        }
        Ok((items, is_complete))
    }

    /// The place below which all items are older than `time`. Times grow with places, so this is a binary search.
    fn first_place_since(&self, node: &Node, time: Timestamp) -> Result<u64, StanzaError> {
        let prefix = order_prefix(self.address, node.incarnation(), node.state.generation);
        let (mut low, mut high) = (0, node.state.sequence.saturating_add(1) << 16);
        while low < high {
            let middle = low + (high - low) / 2;
            let from = order_key(self.address, node.incarnation(), node.state.generation, middle);
            let next = self.rows.scan(&prefix, &from, 1)?.pop();
            let id = next.and_then(|(_, row)| read_order(&row)).map(|(id, _)| id);
            let item = id.map(|id| self.item(node, &id)).transpose()?.flatten();
            match item {
                Some(item) if item.at < time.0 => low = item.place + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }
}
