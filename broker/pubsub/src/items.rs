//! Item retrieval (XEP-0060 §6.5): all items, the most recent, some by their ids, a page, or those that were missed.

use super::access::NodePermit;
use super::config::{Config, NodeType};
use super::errors;
use super::evaluation::{Answer, Evaluation, Node, Refusal};
use super::event::item_element;
use super::payload::{ItemsQuery, Since};
use super::rows::{ItemRow, item_key, order_key, order_prefix, read_order};
use crate::compare_and_publish;
use heronry_broker_engine::config::pubsub::Limits;
use heronry_broker_engine::engine::account::disco;
use heronry_broker_engine::engine::rights::Permit;
use heronry_rows::{Key, Value};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::{NS, NS_SEQUENCE};
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

/// Items in their order, with their position in the result set.
pub(crate) struct Slice {
    pub(crate) items: Vec<(String, ItemRow)>,
    given: Option<Given>,
    /// The `<since/>` that requests the missed items that are not in this slice.
    rest: Option<Element>,
}

impl Slice {
    /// A slice without paging information.
    fn of(items: Vec<(String, ItemRow)>) -> Self {
        Self {
            items,
            given: None,
            rest: None,
        }
    }
}

/// Items for one answer, as many as fit and at least one.
struct Fitting {
    items: Vec<(String, ItemRow)>,
    /// The remaining room in bytes.
    room: usize,
    /// There was no room for another.
    is_full: bool,
}

/// The bytes counted for an item in addition to its id and its payload.
const ITEM_BYTES: usize = 32;

impl Fitting {
    fn new(limits: &Limits) -> Self {
        Self {
            items: Vec::new(),
            room: limits.page_bytes_max,
            is_full: false,
        }
    }

    /// Adds an item if there is room for it. Returns whether it was added.
    fn takes(&mut self, (id, item): (String, ItemRow)) -> bool {
        let bytes = item.payload.len() + id.len() + ITEM_BYTES;
        self.is_full = bytes > self.room && !self.items.is_empty();
        if !self.is_full {
            self.room = self.room.saturating_sub(bytes);
            self.items.push((id, item));
        }
        !self.is_full
    }
}

impl Evaluation<'_> {
    /// §6.5.
    pub(crate) fn items(&self, query: &ItemsQuery) -> Answer {
        let node = self.node()?;
        let permit = self.may_retrieve(&node, query.subid.as_deref())?;
        if node.config.node_type() == NodeType::Collection {
            // XEP-0248 §6.2.3: its children are asked.
            return Err(errors::unsupported("retrieve-items").into());
        }
        if node.config.items_max(self.limits()) == 0 {
            return Err(errors::unsupported("persistent-items").into());
        }
        let slice = self.slice(&permit, query)?;
        let entries = Vec::from_iter(self.shown(&slice.items).into_iter().map(Permit::into_object));
        let shown = entries
            .iter()
            .map(|(id, row)| (item_element(NS, &node.config, id, row, true), row));
        let items = Element::new("items", NS)
            .with_attr("node", self.address.node.as_str())
            .with_children(self.with_labels(shown));
        let values = node
            .config
            .item_values
            .then(|| compare_and_publish::values(&entries))
            .flatten();
        let items = items.with_children(values);
        let mut pubsub = Element::new("pubsub", NS).with_child(items);
        if query.since.is_some() {
            let sequence = Element::new("sequence", NS_SEQUENCE)
                .with_attr("number", node.state.sequence.to_string())
                .with_attr("epoch", format!("{:x}", node.incarnation()));
            pubsub = pubsub.with_child(sequence).with_children(slice.rest);
        }
        Ok(Some(pubsub.with_children(slice.given.map(|given| given.to_element()))))
    }

    fn slice(&self, permit: &NodePermit<'_>, query: &ItemsQuery) -> Result<Slice, Refusal> {
        let node = *permit.object();
        if !query.ids.is_empty() {
            let mut fitting = Fitting::new(self.limits());
            for id in &query.ids {
                // §6.5.9.12: missing items are left out.
                if let Some(item) = self.item_or_retained(node, id)?
                    && !fitting.takes((id.clone(), item))
                {
                    break;
                }
            }
            return Ok(self.with_page(node, fitting.items, None, fitting.is_full));
        }
        if let Some(order) = query.order {
            let page = query.page.clone().unwrap_or_default();
            let max = query.max.or(page.max);
            let (items, given) = self.items_in_order(node, order, &Page { max, ..page })?;
            return Ok(Slice {
                given: query.page.is_some().then_some(given),
                ..Slice::of(items)
            });
        }
        if let Some(since) = query.since {
            return Ok(self.missed(node, since)?);
        }
        if query.max == Some(1) || (query.page.is_none() && self.keeps_nothing(node)) {
            return Ok(Slice::of(self.latest_item(node)?.into_iter().collect()));
        }
        if query.page.is_none() || query.max.is_some() {
            // A client that requests no page may not support paging, so it gets as many items as fit into an answer.
            let newest = query.max.is_some();
            let fitting = self.fitting(node, query.max.unwrap_or(usize::MAX), newest)?;
            let index = (!newest).then_some(0);
            return Ok(self.with_page(node, fitting.items, index, fitting.is_full));
        }
        Ok(self.page(permit, query.page.as_ref())?)
    }

    /// The first items of a node, or the last ones, as many as fit into an answer; in their order.
    fn fitting(&self, node: &Node, max: usize, newest: bool) -> Result<Fitting, StanzaError> {
        let prefix = order_prefix_of(self, node);
        let mut fitting = Fitting::new(self.limits());
        let mut from = if newest { end_of(&prefix) } else { prefix.clone() };
        while fitting.items.len() < max && !fitting.is_full {
            let slice = (max - fitting.items.len()).min(self.limits().page_entries_max);
            let rows = if newest {
                self.rows.scan_back(&prefix, &from, slice)?
            } else {
                self.rows.scan(&prefix, &from, slice)?
            };
            match rows.last() {
                Some((last, _)) if newest => from = last.clone(),
                Some((last, _)) => from = [&last[..], &[0]].concat().into(),
                None => break,
            }
            for (_, row) in &rows {
                if !fitting.takes(self.item_in_order(node, row)?) {
                    break;
                }
            }
            if rows.len() < slice {
                break;
            }
        }
        if newest {
            fitting.items.reverse();
        }
        Ok(fitting)
    }

    /// The item that a row of the order names.
    fn item_in_order(&self, node: &Node, row: &Value) -> Result<(String, ItemRow), StanzaError> {
        let (id, _) = read_order(row).ok_or_else(StanzaError::internal_server_error)?;
        let item = self.item(node, &id)?.ok_or_else(StanzaError::internal_server_error)?;
        Ok((id, item))
    }

    /// The missed items that the node still has.
    fn missed(&self, node: &Node, since: Since) -> Result<Slice, StanzaError> {
        let most = self.limits().page_entries_max;
        let after = order_key(
            self.address,
            node.incarnation(),
            node.state.generation,
            since.after.saturating_add(1),
        );
        let rows = self.rows.scan(&order_prefix_of(self, node), &after, most)?;
        let (mut items, cut) = self.read_items(node, rows)?;
        let more = cut || items.len() == most;
        let rest = items.last().filter(|_| more).map(|(_, last)| since.rest(last.place));
        let within = |item: &ItemRow| since.until.is_none_or(|until| item.place >> 16 <= until);
        let all = items.len();
        items.retain(|(_, item)| within(item));
        Ok(Slice {
            rest: rest.filter(|_| items.len() == all),
            ..self.with_page(node, items, None, more)
        })
    }

    /// §6.5.4: a page, or the beginning of all when no page is asked for and not all fit.
    fn page(&self, permit: &NodePermit<'_>, page: Option<&Page>) -> Result<Slice, StanzaError> {
        let (node, most) = (*permit.object(), self.limits().page_entries_max);
        let requested = page.cloned().unwrap_or_default();
        let max = requested.max.unwrap_or(most).min(most);
        let prefix = order_prefix_of(self, node);
        if max == 0 {
            let count = usize::try_from(node.state.items).ok();
            return Ok(Slice {
                given: Some(Given {
                    count,
                    ..Given::default()
                }),
                ..Slice::of(Vec::new())
            });
        }
        let place_of = |id: &str| -> Result<u64, StanzaError> {
            let item = self.item(node, id)?;
            // XEP-0059 §2.4: a removed item cannot mark a position.
            item.map(|item| item.place).ok_or_else(StanzaError::item_not_found)
        };
        let order = |place: u64| order_key(self.address, node.incarnation(), node.state.generation, place);
        let (rows, backwards) = match &requested.position {
            Position::First => (self.rows.scan(&prefix, &prefix, max)?, false),
            Position::After(id) => (
                self.rows.scan(&prefix, &order(place_of(id)?.saturating_add(1)), max)?,
                false,
            ),
            Position::Before(id) => (self.rows.scan_back(&prefix, &order(place_of(id)?), max)?, true),
            Position::Last => (self.rows.scan_back(&prefix, &end_of(&prefix), max)?, true),
        };
        let (mut items, cut) = self.read_items(node, rows)?;
        if backwards {
            items.reverse();
        }
        let at_first = requested.position == Position::First;
        let all = at_first && !cut && items.len() as u64 == node.state.items;
        let index = at_first.then_some(0);
        Ok(if page.is_none() && all {
            Slice::of(items)
        } else {
            self.with_page(node, items, index, true)
        })
    }

    fn with_page(&self, node: &Node, items: Vec<(String, ItemRow)>, index: Option<usize>, is_paged: bool) -> Slice {
        let given = Given {
            first: items.first().map(|(id, _)| (id.clone(), index)),
            last: items.last().map(|(id, _)| id.clone()),
            count: usize::try_from(node.state.items).ok(),
        };
        Slice {
            given: is_paged.then_some(given),
            ..Slice::of(items)
        }
    }

    /// The items that these rows of the order name, as far as they fit into a page, and whether some did not fit.
    fn read_items(&self, node: &Node, rows: Vec<(Key, Value)>) -> Result<(Vec<(String, ItemRow)>, bool), StanzaError> {
        let mut fitting = Fitting::new(self.limits());
        for (_, row) in rows {
            if !fitting.takes(self.item_in_order(node, &row)?) {
                break;
            }
        }
        Ok((fitting.items, fitting.is_full))
    }

    pub(crate) fn item(&self, node: &Node, id: &str) -> Result<Option<ItemRow>, StanzaError> {
        self.rows
            .read(&item_key(self.address, node.incarnation(), node.state.generation, id))
    }

    /// The item that was published last.
    pub(crate) fn newest_item(&self, node: &Node) -> Result<Option<(String, ItemRow)>, StanzaError> {
        Ok(self.newest_items(node, 1)?.pop())
    }

    /// The newest items, oldest first: at most `max`, and as many as fit into a page.
    pub(crate) fn newest_items(&self, node: &Node, max: usize) -> Result<Vec<(String, ItemRow)>, StanzaError> {
        let prefix = order_prefix_of(self, node);
        let rows = self.rows.scan_back(&prefix, &end_of(&prefix), max)?;
        let (mut items, _) = self.read_items(node, rows)?;
        items.reverse();
        Ok(items)
    }

    /// The item that was published first.
    pub(crate) fn oldest_item(&self, node: &Node) -> Result<Option<(String, ItemRow)>, StanzaError> {
        let prefix = order_prefix_of(self, node);
        let rows = self.rows.scan(&prefix, &prefix, 1)?;
        Ok(self.read_items(node, rows)?.0.pop())
    }

    /// §5.5.
    pub(crate) fn disco_items(&self, page: Option<Page>) -> Answer {
        let node = self.node()?;
        let permit = self.may_retrieve_at_all(&node)?;
        if node.config.node_type() == NodeType::Collection {
            return self.list_children(&node, page.as_ref());
        }
        let slice = self.page(&permit, page.as_ref())?;
        let items = self.shown(&slice.items).into_iter().map(Permit::into_object);
        let items = self.with_labels(items.map(|(id, row)| {
            let item = Element::new("item", disco::NS_ITEMS).with_attr("jid", self.address.service.as_str());
            (item.with_attr("name", &**id), row)
        }));
        let query = Element::new("query", disco::NS_ITEMS)
            .with_attr("node", self.address.node.as_str())
            .with_children(items);
        Ok(Some(query.with_children(slice.given.map(|given| given.to_element()))))
    }

    /// Whether the requester may retrieve items under any of its subscriptions, without naming a SubID.
    pub(crate) fn may_retrieve_at_all<'n>(&'n self, node: &'n Node) -> Result<NodePermit<'n>, Refusal> {
        let found = self.subscriptions_of(node, &self.origin.to_bare())?;
        let mut own = found
            .iter()
            .filter(|found| found.jid == *self.origin || found.jid.is_bare());
        let subid = own.find(|found| !found.row.pending).map(|found| &*found.subid);
        self.may_retrieve(node, subid)
    }
}

/// The expiry time of an item that was published at `at`.
pub(crate) fn end_of_item(config: &Config, at: u64) -> Option<u64> {
    (config.item_expire > 0).then(|| at.saturating_add(config.item_expire.saturating_mul(1_000_000)))
}

fn order_prefix_of(evaluation: &Evaluation<'_>, node: &Node) -> Key {
    order_prefix(evaluation.address, node.incarnation(), node.state.generation)
}

/// A key after all order keys with this prefix: places are far below it.
fn end_of(prefix: &Key) -> Key {
    [&prefix[..], &[0xff; 8]].concat().into()
}
