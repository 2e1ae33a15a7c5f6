//! Listing: one shard's answer to a service-wide query, read a slice of rows at a time.

use std::collections::HashMap;
use std::sync::Arc;

use super::access::Found;
use super::evaluation::{Evaluation, Node};
use super::gather::{Entries, Question};
use super::index::{
    NodeOfShardRow, entity_prefix, node_of_entity, node_of_shard_key, nodes_prefix, term_prefix, terms_prefix,
};
use super::rows::{Affiliation, AffiliationRow, affiliation_key};
use super::rules::{Governed, is_enforced, opens_nodes};
use super::subscribe::subscription_element;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::engine::account::disco;
use heronry_broker_engine::engine::owners::LentOwners;
use heronry_broker_engine::engine::rights::Facts;
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::tables::pubsub::{NodeCountRow, node_count_key};

use crate::node_search;
use crate::node_search::Search;
use crate::node_search::area::{Area, GeoPoint};
use crate::types::Types;
use heronry_broker_engine::rows::{decode, read_row, unreadable};
use heronry_broker_engine::tables::OwnSlot;
use heronry_rows::{Key, Rows, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xep::rsm::Position;
use heronry_xmpp::xml::Element;

/// Index rows that are read in one slice. Each may cost a few more reads to check what the requester may see.
const SLICE_ROWS: usize = 128;

/// A shard's part of an answer, as far as it has been read.
#[derive(Debug)]
pub struct Listing {
    request: Request,
    /// The key prefixes that are left to scan; the last one is being scanned.
    prefixes: Vec<Key>,
    /// The rows are in the order of node ids, so the scan ends with a full page.
    in_order: bool,
    /// The key of the last row that was read.
    last: Option<Key>,
    found: Entries,
    /// The total number of results, as far as it is known.
    count: usize,
}

/// A query with its requester and context.
#[derive(Debug)]
struct Request {
    question: Question,
    origin: Jid,
    service: BareJid,
    slot: OwnSlot,
    now: Timestamp,
    config: Arc<Config>,
    /// `None` unless access rules apply to the requester.
    governed: Option<Governed>,
    /// The requester's things, of which the shard may have no copies.
    lent: LentOwners,
}

impl Listing {
    /// A listing that has read no rows yet.
    pub(crate) fn new(
        question: Question,
        origin: Jid,
        service: BareJid,
        slot: OwnSlot,
        now: Timestamp,
        config: Arc<Config>,
    ) -> Self {
        let (prefixes, in_order) = match &question {
            Question::Nodes(..) => (vec![nodes_prefix(slot, &service)], true),
            Question::Search(search, _) => match (search.terms.first(), &search.area) {
                (Some(term), _) => (vec![term_prefix(slot, &service, term)], true),
                (None, Some(area)) => {
                    let cells = area.cells().into_iter();
                    let prefixes = cells.map(|cell| terms_prefix(slot, &service, &format!("g{cell}")));
                    (prefixes.collect(), false)
                }
                (None, None) => (vec![nodes_prefix(slot, &service)], true),
            },
            Question::Subscriptions(_) | Question::Affiliations(_) | Question::Pending => {
                (vec![entity_prefix(slot, &service, &origin.to_bare())], true)
            }
        };
        Self {
            request: Request {
                question,
                origin,
                service,
                slot,
                now,
                config,
                governed: None,
                lent: LentOwners::default(),
            },
            prefixes,
            in_order,
            last: None,
            found: Entries::new(),
            count: 0,
        }
    }

    /// The same listing for a requester with this identity: of the nodes that access rules let it read.
    pub(crate) fn by(mut self, identity: &SessionIdentity, lent: LentOwners) -> Self {
        let request = &mut self.request;
        request.lent = lent;
        request.governed = Governed::at(&request.config, &request.service, &request.origin, identity);
        self
    }

    /// The question, and the answer as far as it has been read.
    pub(crate) fn answer(self) -> (Question, Element) {
        // The stored count includes the nodes that rules hide.
        let is_counted = self.request.governed.is_none() || !is_enforced(&self.request.config, &self.request.service);
        let answer = self
            .request
            .question
            .answer(self.found, is_counted.then_some(self.count), true);
        (self.request.question, answer)
    }

    /// Reads the next slice of rows. Returns whether it was the last.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        let reading = Reading {
            request: &self.request,
            rows,
        };
        let question = &self.request.question;
        // An extra entry shows that another page follows.
        let wanted = question.page_max(&self.request.config) + 1;
        let is_backwards = question.is_backwards();
        let mut left = SLICE_ROWS;
        while let Some(prefix) = self.prefixes.last() {
            if left == 0 {
                return Ok(false);
            }
            // Usually each row is part of the answer, so no more rows are needed.
            let limit = if self.in_order && self.last.is_none() {
                left.min(wanted)
            } else {
                left
            };
            let page = reading.walk(prefix, self.in_order, self.last.as_ref(), limit)?;
            let is_last = page.len() < limit;
            left = left.saturating_sub(page.len().max(1));
            for row in page {
                self.last = Some(row.0.clone());
                if let Some((node, elements)) = reading.entry(prefix, row)?
                    && !elements.is_empty()
                    && reading.rules_show(&node)
                {
                    self.found.insert(node, elements);
                }
                if self.found.len() >= wanted && self.in_order {
                    self.count = reading.count(&self.found)?;
                    return Ok(true);
                }
                if self.found.len() > wanted {
                    match is_backwards {
                        true => self.found.pop_first(),
                        false => self.found.pop_last(),
                    };
                }
            }
            if is_last {
                self.prefixes.pop();
                self.last = None;
            }
        }
        self.count = reading.count(&self.found)?;
        Ok(true)
    }
}

/// A shard's rows, as the requester may see them.
struct Reading<'a> {
    request: &'a Request,
    rows: &'a dyn Rows,
}

impl Reading<'_> {
    /// The total number of results. Only the list of all nodes has a stored count; other queries count the entries
    /// found.
    fn count(&self, found: &Entries) -> Result<usize, StanzaError> {
        if !matches!(&self.request.question, Question::Nodes(Types::All, _)) {
            return Ok(found.len());
        }
        let key = node_count_key(self.request.slot, &self.request.service);
        let row: NodeCountRow = read_row(self.rows, &key)?.unwrap_or_default();
        Ok(usize::try_from(row.nodes).unwrap_or(usize::MAX))
    }

    /// The next rows of an index after `last`. With `in_order` the scan begins at the page's position and follows its
    /// direction; otherwise it covers all rows.
    fn walk(
        &self,
        prefix: &Key,
        in_order: bool,
        last: Option<&Key>,
        limit: usize,
    ) -> Result<Vec<(Key, Value)>, StanzaError> {
        let at = |node: &str, behind: &[u8]| [&prefix[..], node.as_bytes(), behind].concat();
        let page = self.request.question.page().filter(|_| in_order);
        let position = page.map_or(&Position::First, |page| &page.position);
        let rows = match (position, last) {
            (Position::First | Position::After(_), Some(last)) => {
                self.rows.scan(prefix, &[&last[..], &[0]].concat(), limit)
            }
            (Position::Before(_) | Position::Last, Some(last)) => self.rows.scan_back(prefix, last, limit),
            (Position::First, None) => self.rows.scan(prefix, prefix, limit),
            // After the node's rows in either index: no id contains a byte 0 or 1.
            (Position::After(node), None) => self.rows.scan(prefix, &at(node, &[1]), limit),
            (Position::Before(node), None) => self.rows.scan_back(prefix, &at(node, &[]), limit),
            (Position::Last, None) => self.rows.scan_back(prefix, &at("", &[0xff]), limit),
        };
        rows.map_err(unreadable)
    }

    /// The entry of the answer for the node that a row names.
    fn entry(&self, prefix: &Key, (key, value): (Key, Value)) -> Result<Option<(String, Vec<Element>)>, StanzaError> {
        let rest = key.get(prefix.len()..).unwrap_or_default();
        let named = |node: &[u8]| {
            let node = std::str::from_utf8(node).map_err(|_| StanzaError::internal_server_error());
            node.map(str::to_owned)
        };
        if let Question::Nodes(types, _) = &self.request.question {
            let node = named(rest)?;
            let element = self.node(types, &node, value)?;
            return Ok(Some((node, element.into_iter().collect())));
        }
        if let Question::Search(search, page) = &self.request.question {
            // In a search by area, the rest of the cell precedes the node id.
            let node = named(rest.rsplit(|byte| *byte == 0).next().unwrap_or_default())?;
            let is_on_page = match page.as_ref().map(|page| &page.position) {
                Some(Position::After(after)) => node > *after,
                Some(Position::Before(before)) => node < *before,
                Some(Position::First | Position::Last) | None => true,
            };
            let element = match is_on_page {
                true => self.found(search, &node)?,
                false => None,
            };
            return Ok(Some((node, element.into_iter().collect())));
        }
        let (node, incarnation) = node_of_entity(rest).ok_or_else(StanzaError::internal_server_error)?;
        let address = NodeAddress::new(self.request.service.clone(), node.clone());
        let elements = match &self.request.question {
            Question::Subscriptions(_) => self.subscriptions(&address, incarnation)?,
            question => match self.affiliation(&address, incarnation)? {
                Affiliation::None => Vec::new(),
                Affiliation::Owner if *question == Question::Pending => self.pending(&address, incarnation)?,
                _ if *question == Question::Pending => Vec::new(),
                stored => self.at(&address, incarnation, |_, found| {
                    let affiliation = found.in_effect(self.request.origin.bare_str(), stored);
                    let element = Element::new("affiliation", NS)
                        .with_attr("node", node.as_str())
                        .with_attr("affiliation", affiliation.word());
                    Ok(Vec::from_iter((affiliation != Affiliation::None).then_some(element)))
                })?,
            },
        };
        Ok(Some((node.to_string(), elements)))
    }

    fn node(&self, types: &Types, node: &str, value: Value) -> Result<Option<Element>, StanzaError> {
        let row: NodeOfShardRow = decode(value)?;
        if !types.want(&row.terms) {
            return Ok(None);
        }
        let shown = if self.request.service.local().is_some() {
            self.account_shows(node)?
        } else if self.request.config.is_operator(&self.request.origin) {
            true
        } else {
            // XEP-0248 §5.2: a node in a collection is listed by that collection.
            !row.nested && self.is_listed(node, &row)?
        };
        if !shown {
            return Ok(None);
        }
        let mut item = Element::new("item", disco::NS_ITEMS)
            .with_attr("jid", self.request.service.as_str())
            .with_attr("node", node);
        if !row.title.is_empty() {
            item.set_attr("name", row.title);
        }
        Ok(Some(item))
    }

    /// XEP-0163 §6.2.
    fn account_shows(&self, node: &str) -> Result<bool, StanzaError> {
        let node = NodeId::new(node).ok_or_else(StanzaError::internal_server_error)?;
        let address = NodeAddress::new(self.request.service.clone(), node);
        let relations = HashMap::new();
        let evaluation = self.evaluation(&address, &relations);
        let node = evaluation.node();
        node.map_or(Ok(false), |node| evaluation.shows(&node))
    }

    /// The search result for a node, if it matches and the requester may see it.
    fn found(&self, search: &Search, node: &str) -> Result<Option<Element>, StanzaError> {
        let Some(id) = NodeId::new(node) else { return Ok(None) };
        let key = node_of_shard_key(self.request.slot, &NodeAddress::new(self.request.service.clone(), id));
        let row: NodeOfShardRow = read_row(self.rows, &key)?.unwrap_or_default();
        let is_there = |area: &Area| GeoPoint::parse(&row.location).is_some_and(|point| area.contains(point));
        let is_it =
            search.terms.iter().all(|term| row.terms.contains(term)) && search.area.as_ref().is_none_or(is_there);
        if !is_it || !self.is_listed(node, &row)? {
            return Ok(None);
        }
        Ok(Some(node_search::found(node, &row.title, &row.location)))
    }

    /// Whether access rules let the requester read a node.
    fn rules_show(&self, node: &str) -> bool {
        let request = self.request;
        let Some(governed) = &request.governed else { return true };
        let address = NodeId::new(node).map(|node| NodeAddress::new(request.service.clone(), node));
        let Some(address) = address else { return true };
        let reads = |rows: &dyn Rows| {
            governed.reads(
                &Facts::new(&request.config, rows, request.slot),
                &request.origin,
                &address,
            )
        };
        reads(self.rows) || request.lent.allow(self.rows, reads)
    }

    /// Whether a node shows itself to the requester. The entry of an unowned one may be from before the rules.
    fn is_listed(&self, node: &str, row: &NodeOfShardRow) -> Result<bool, StanzaError> {
        let is_open = |node| {
            let (address, relations) = (NodeAddress::new(self.request.service.clone(), node), HashMap::new());
            let node = self.evaluation(&address, &relations).node();
            node.is_ok_and(|node| node.config.is_listed())
        };
        Ok(row.listed
            || self.is_connected(node)?
            || (opens_nodes(&self.request.config, &self.request.service) && NodeId::new(node).is_some_and(is_open)))
    }

    /// Whether the requester is affiliated with a node, or subscribed to it.
    fn is_connected(&self, node: &str) -> Result<bool, StanzaError> {
        let prefix = entity_prefix(self.request.slot, &self.request.service, &self.request.origin.to_bare());
        let prefix = [&prefix[..], node.as_bytes(), &[0]].concat();
        Ok(!self.rows.scan(&prefix, &prefix, 1).map_err(unreadable)?.is_empty())
    }

    /// Applies `look` to a node, if this incarnation still exists.
    fn at<T: Default>(
        &self,
        address: &NodeAddress,
        incarnation: u64,
        look: impl FnOnce(&Evaluation<'_>, &Node) -> Result<T, StanzaError>,
    ) -> Result<T, StanzaError> {
        let relations = HashMap::new();
        let evaluation = self.evaluation(address, &relations);
        match evaluation.node() {
            Ok(found) if found.incarnation() == incarnation => look(&evaluation, &found),
            _ => Ok(T::default()),
        }
    }

    fn evaluation<'a>(
        &'a self,
        address: &'a NodeAddress,
        relations: &'a HashMap<BareJid, super::RosterRelation>,
    ) -> Evaluation<'a> {
        let Request {
            origin, now, config, ..
        } = self.request;
        Evaluation::new(origin, address, *now, config, relations, self.rows)
    }

    fn subscriptions(&self, address: &NodeAddress, incarnation: u64) -> Result<Vec<Element>, StanzaError> {
        let entity = self.request.origin.to_bare();
        let found = self.at(address, incarnation, |evaluation, node| {
            evaluation.subscriptions_of(node, &entity)
        })?;
        let element = |found: Found| subscription_element(Some(address.node.as_str()), &found, found.state());
        Ok(found.into_iter().map(element).collect())
    }

    /// The requester's affiliation with a node. It is read before the node, because most entities have many
    /// subscriptions and few affiliations.
    fn affiliation(&self, address: &NodeAddress, incarnation: u64) -> Result<Affiliation, StanzaError> {
        let key = affiliation_key(address, incarnation, &self.request.origin.to_bare());
        let row: Option<AffiliationRow> = read_row(self.rows, &key)?;
        Ok(row.map_or(Affiliation::None, |row| row.affiliation()))
    }

    fn pending(&self, address: &NodeAddress, incarnation: u64) -> Result<Vec<Element>, StanzaError> {
        let waits = self.at(address, incarnation, |_, node| Ok(node.state.pending > 0))?;
        let element = Element::new("node", NS).with_attr("node", address.node.as_str());
        Ok(waits.then_some(element).into_iter().collect())
    }
}
