//! XEP-0413: Order-By: items of a pubsub node in the order in which they were made, or changed, from either end.

use std::sync::Arc;

use crate::rows::{order_prefix, place_in, read_order};
use crate::{Evaluation, ItemRow, Node, Refusal};
use heronry_broker_engine::rows::unreadable;
use heronry_rows::{Key, Rows};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

/// The namespace of the document.
pub const NS: &str = "urn:xmpp:order-by:1";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0413",
    title: "Order-By",
    version: "0.2.1",
    host_features: &[],
    account_features: &[],
};

/// The features that a service advertises (§6).
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS, "urn:xmpp:order-by:1@http://jabber.org/protocol/pubsub"];

/// The number of items whose order is read in one slice. The order of a node with fewer is read within the evaluation.
const SLICE: usize = 256;

/// The sort key of items (§3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    /// When an item with that id was published first.
    Creation,
    /// When the item was published last.
    Modification,
}

/// The requested order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Order {
    by: By,
    /// The last first (§4.4).
    descending: bool,
}

impl Order {
    /// Parses the first `<order/>` of a query. No two items are equal in a supported order, so further ones have no
    /// effect (§7).
    ///
    /// # Errors
    /// `feature-not-implemented` for an unknown order.
    pub(crate) fn of(query: &Element) -> Result<Option<Self>, StanzaError> {
        let Some(order) = query.child("order", NS) else {
            return Ok(None);
        };
        let by = match order.attr("by") {
            Some("creation") => By::Creation,
            Some("modification") => By::Modification,
            Some(_) => return Err(StanzaError::feature_not_implemented()),
            None => return Err(StanzaError::bad_request()),
        };
        let descending = order.attr("desc").and_then(heronry_xmpp::xep::data_forms::boolean);
        Ok(Some(Self {
            by,
            descending: descending.unwrap_or(false),
        }))
    }
}

/// An item's entry in the order of its node.
#[derive(Clone, Debug)]
pub(crate) struct InOrder {
    id: String,
    /// The item's place since its last publish.
    place: u64,
    /// The item's place at its first publish.
    created: u64,
}

/// The order of a node's items, as far as it has been read.
#[derive(Clone, Debug)]
pub(crate) struct OrderReading {
    prefix: Key,
    last: Option<Key>,
    items: Vec<InOrder>,
}

impl OrderReading {
    fn of(prefix: Key) -> Self {
        Self {
            prefix,
            last: None,
            items: Vec::new(),
        }
    }

    /// Reads the next slice. Returns whether it was the last.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        let from = self.last.as_ref().unwrap_or(&self.prefix);
        let from = [&from[..], if self.last.is_some() { &[0] } else { &[] }].concat();
        let page = rows.scan(&self.prefix, &from, SLICE).map_err(unreadable)?;
        let is_last = page.len() < SLICE;
        self.last = page.last().map(|(key, _)| key.clone());
        for (key, value) in page {
            let (id, created) = read_order(&value).ok_or_else(StanzaError::internal_server_error)?;
            let place = place_in(&key).ok_or_else(StanzaError::internal_server_error)?;
            let created = created.unwrap_or(place);
            self.items.push(InOrder { id, place, created });
        }
        Ok(is_last)
    }

    /// The entries that have been read.
    pub(crate) fn order(self) -> Arc<[InOrder]> {
        self.items.into()
    }
}

impl Evaluation<'_> {
    /// A page of the items in this order, and its position (§4.5). Reads the ids and places of all items, whose number
    /// the service limits, and the payloads of those on the page.
    ///
    /// # Errors
    /// [`Refusal::ReadOrder`] when the items are so many that their order has to be read first.
    pub(crate) fn items_in_order(
        &self,
        node: &Node,
        order: Order,
        page: &Page,
    ) -> Result<(Vec<(String, ItemRow)>, Given), Refusal> {
        let all = match &self.order {
            Some(all) => Arc::clone(all),
            None => {
                let prefix = order_prefix(self.address, node.incarnation(), node.state.generation);
                let mut reading = OrderReading::of(prefix);
                if node.state.items >= SLICE as u64 || !reading.read(&self.rows.view())? {
                    return Err(Refusal::ReadOrder(reading));
                }
                reading.order()
            }
        };
        let place = |item: &InOrder| match order.by {
            By::Creation => item.created,
            By::Modification => item.place,
        };
        let mut ids: Vec<(u64, String)> = all.iter().map(|item| (place(item), item.id.clone())).collect();
        ids.sort_unstable();
        if order.descending {
            ids.reverse();
        }
        let most = self.limits().page_entries_max;
        let max = page.max.unwrap_or(most).min(most);
        // XEP-0059 §2.4: a removed item cannot mark a position.
        let find = |id: &String| ids.iter().position(|(_, known)| known == id);
        let position = |id: &String| find(id).ok_or_else(StanzaError::item_not_found);
        let (begin, end) = match &page.position {
            Position::First => (0, max),
            Position::After(id) => (position(id)? + 1, position(id)? + 1 + max),
            Position::Before(id) => (position(id)?.saturating_sub(max), position(id)?),
            Position::Last => (ids.len().saturating_sub(max), ids.len()),
        };
        let count = ids.len();
        let mut items = Vec::new();
        let mut bytes = 0;
        for (_, id) in ids.into_iter().take(end).skip(begin) {
            // The item may have been removed since the order was read.
            let Some(item) = self.item(node, &id)? else { continue };
            bytes += item.payload.len();
            if bytes > self.limits().page_bytes_max && !items.is_empty() {
                break;
            }
            items.push((id, item));
        }
        let given = Given {
            first: items.first().map(|(id, _)| (id.clone(), Some(begin))),
            last: items.last().map(|(id, _)| id.clone()),
            count: Some(count),
        };
        Ok((items, given))
    }
}
