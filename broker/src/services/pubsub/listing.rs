//! Listing: what the nodes of one shard answer to a question that is asked of all, read a slice of rows at a time.

use std::collections::HashMap;
use std::sync::Arc;

use super::access::Found;
use super::address::{NodeAddress, NodeId};
use super::evaluation::{Evaluation, Node};
use super::gather::{Entries, Question};
use super::index::{
    NodeCountRow, NodeOfShardRow, entity_prefix, node_count_key, node_of_entity, node_of_shard_key, nodes_prefix,
    term_prefix, terms_prefix,
};
use super::rows::{Affiliation, AffiliationRow, affiliation_key};
use super::subscribe::subscription_element;
use crate::engine::Config;
use crate::engine::account::disco;
use crate::link::ShardId;
use crate::pubsub::node_search::area::{Area, GeoPoint};
use crate::pubsub::node_search::{self, Search};
use crate::pubsub::types::Types;
use crate::rows::{decode, read_row, unreadable};
use heronry_rows::{Key, Rows, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xep::rsm::Position;
use heronry_xmpp::xml::Element;

/// Rows of an index that are looked at in one slice. Each may take a few more to see what the one who asks may know of.
const SLICE_ROWS: usize = 128;

/// A shard's part of an answer, as far as it has been read.
#[derive(Debug)]
pub(crate) struct Listing {
    asked: Asked,
    /// What the keys of the rows begin with that are left to look at; the last one is being looked at.
    prefixes: Vec<Key>,
    /// The rows are in the order of node ids: with a full page it is over.
    in_order: bool,
    /// The row that was looked at last.
    last: Option<Key>,
    found: Entries,
    /// How many there are in all, as far as that is known.
    count: usize,
}

/// Who asks what.
#[derive(Debug)]
struct Asked {
    question: Question,
    origin: Jid,
    service: BareJid,
    shard: ShardId,
    now: Timestamp,
    config: Arc<Config>,
}

impl Listing {
    /// Nothing has been looked at.
    pub(crate) fn new(
        question: Question,
        origin: Jid,
        service: BareJid,
        shard: ShardId,
        now: Timestamp,
        config: Arc<Config>,
    ) -> Self {
        let (prefixes, in_order) = match &question {
            Question::Nodes(..) => (vec![nodes_prefix(shard, &service)], true),
            Question::Search(search, _) => match (search.terms.first(), &search.area) {
                (Some(term), _) => (vec![term_prefix(shard, &service, term)], true),
                (None, Some(area)) => {
                    let cells = area.cells().into_iter();
                    let prefixes = cells.map(|cell| terms_prefix(shard, &service, &format!("g{cell}")));
                    (prefixes.collect(), false)
                }
                (None, None) => (vec![nodes_prefix(shard, &service)], true),
            },
            Question::Subscriptions(_) | Question::Affiliations(_) | Question::Pending => {
                (vec![entity_prefix(shard, &service, &origin.to_bare())], true)
            }
        };
        Self {
            asked: Asked {
                question,
                origin,
                service,
                shard,
                now,
                config,
            },
            prefixes,
            in_order,
            last: None,
            found: Entries::new(),
            count: 0,
        }
    }

    /// The question, and the answer as far as it has been read.
    pub(crate) fn answer(self) -> (Question, Element) {
        let answer = self.asked.question.answer(self.found, Some(self.count), true);
        (self.asked.question, answer)
    }

    /// Looks at the next slice of rows. Says whether that was the last.
    ///
    /// # Errors
    /// `internal-server-error` when rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        let reading = Reading {
            asked: &self.asked,
            rows,
        };
        let question = &self.asked.question;
        // One more says that there is more.
        let wanted = question.page_max(&self.asked.config) + 1;
        let is_backwards = question.is_backwards();
        let mut left = SLICE_ROWS;
        while let Some(prefix) = self.prefixes.last() {
            if left == 0 {
                return Ok(false);
            }
            // Most often each row is part of the answer, and there is no need for more.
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

/// A shard's rows, as the one who asks may see them.
struct Reading<'a> {
    asked: &'a Asked,
    rows: &'a dyn Rows,
}

impl Reading<'_> {
    /// How many there are in all; what is not counted there is what has been found.
    fn count(&self, found: &Entries) -> Result<usize, StanzaError> {
        if !matches!(&self.asked.question, Question::Nodes(Types::All, _)) {
            return Ok(found.len());
        }
        let key = node_count_key(self.asked.shard, &self.asked.service);
        let row: NodeCountRow = read_row(self.rows, &key)?.unwrap_or_default();
        Ok(usize::try_from(row.nodes).unwrap_or(usize::MAX))
    }

    /// The next rows of an index, in order from the page's position on and in its direction, or all; `last` is the one before.
    fn walk(
        &self,
        prefix: &Key,
        in_order: bool,
        last: Option<&Key>,
        limit: usize,
    ) -> Result<Vec<(Key, Value)>, StanzaError> {
        let at = |node: &str, behind: &[u8]| [&prefix[..], node.as_bytes(), behind].concat();
        let page = self.asked.question.page().filter(|_| in_order);
        let position = page.map_or(&Position::First, |page| &page.position);
        let rows = match (position, last) {
            (Position::First | Position::After(_), Some(last)) => {
                self.rows.scan(prefix, &[&last[..], &[0]].concat(), limit)
            }
            (Position::Before(_) | Position::Last, Some(last)) => self.rows.scan_back(prefix, last, limit),
            (Position::First, None) => self.rows.scan(prefix, prefix, limit),
            // Behind the node's rows in either index: no id has a byte 0 or 1 in it.
            (Position::After(node), None) => self.rows.scan(prefix, &at(node, &[1]), limit),
            (Position::Before(node), None) => self.rows.scan_back(prefix, &at(node, &[]), limit),
            (Position::Last, None) => self.rows.scan_back(prefix, &at("", &[0xff]), limit),
        };
        rows.map_err(unreadable)
    }

    /// What is answered of the node that a row names.
    fn entry(&self, prefix: &Key, (key, value): (Key, Value)) -> Result<Option<(String, Vec<Element>)>, StanzaError> {
        let rest = key.get(prefix.len()..).unwrap_or_default();
        let named = |node: &[u8]| {
            let node = std::str::from_utf8(node).map_err(|_| StanzaError::internal_server_error());
            node.map(str::to_owned)
        };
        if let Question::Nodes(types, _) = &self.asked.question {
            let node = named(rest)?;
            let element = self.node(types, &node, value)?;
            return Ok(Some((node, element.into_iter().collect())));
        }
        if let Question::Search(search, page) = &self.asked.question {
            // In an area the rest of the cell comes first.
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
        let address = NodeAddress::new(self.asked.service.clone(), node.clone());
        let elements = match &self.asked.question {
            Question::Subscriptions(_) => self.subscriptions(&address, incarnation)?,
            question => match self.affiliation(&address, incarnation)? {
                Affiliation::None => Vec::new(),
                Affiliation::Owner if *question == Question::Pending => self.pending(&address, incarnation)?,
                _ if *question == Question::Pending => Vec::new(),
                affiliation => self.at(&address, incarnation, |_, _| {
                    let element = Element::new("affiliation", NS)
                        .with_attr("node", node.as_str())
                        .with_attr("affiliation", affiliation.word());
                    Ok(vec![element])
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
        let shown = if self.asked.service.local().is_some() {
            self.account_shows(node)?
        } else if self.asked.config.is_operator(&self.asked.origin) {
            true
        } else {
            // XEP-0248 §5.2: what is in a collection is listed by that.
            !row.nested && (row.listed || self.is_connected(node)?)
        };
        if !shown {
            return Ok(None);
        }
        let mut item = Element::new("item", disco::NS_ITEMS)
            .with_attr("jid", self.asked.service.as_str())
            .with_attr("node", node);
        if !row.title.is_empty() {
            item.set_attr("name", row.title);
        }
        Ok(Some(item))
    }

    /// XEP-0163 §6.2.
    fn account_shows(&self, node: &str) -> Result<bool, StanzaError> {
        let node = NodeId::new(node).ok_or_else(StanzaError::internal_server_error)?;
        let address = NodeAddress::new(self.asked.service.clone(), node);
        let relations = HashMap::new();
        let evaluation = self.evaluation(&address, &relations);
        let node = evaluation.node();
        node.map_or(Ok(false), |node| evaluation.shows(&node))
    }

    /// A node that may be what is searched for.
    fn found(&self, search: &Search, node: &str) -> Result<Option<Element>, StanzaError> {
        let Some(id) = NodeId::new(node) else { return Ok(None) };
        let key = node_of_shard_key(self.asked.shard, &NodeAddress::new(self.asked.service.clone(), id));
        let row: NodeOfShardRow = read_row(self.rows, &key)?.unwrap_or_default();
        let is_there = |area: &Area| GeoPoint::parse(&row.location).is_some_and(|place| area.contains(place));
        let is_it =
            search.terms.iter().all(|term| row.terms.contains(term)) && search.area.as_ref().is_none_or(is_there);
        if !is_it || (!row.listed && !self.is_connected(node)?) {
            return Ok(None);
        }
        Ok(Some(node_search::found(node, &row.title, &row.location)))
    }

    /// Whether the one who asks is affiliated with a node, or subscribed to it.
    fn is_connected(&self, node: &str) -> Result<bool, StanzaError> {
        let prefix = entity_prefix(self.asked.shard, &self.asked.service, &self.asked.origin.to_bare());
        let prefix = [&prefix[..], node.as_bytes(), &[0]].concat();
        Ok(!self.rows.scan(&prefix, &prefix, 1).map_err(unreadable)?.is_empty())
    }

    /// Looks at a node, if it is still there.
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
        let Asked {
            origin, now, config, ..
        } = self.asked;
        Evaluation::new(origin, address, *now, config, relations, self.rows)
    }

    fn subscriptions(&self, address: &NodeAddress, incarnation: u64) -> Result<Vec<Element>, StanzaError> {
        let entity = self.asked.origin.to_bare();
        let found = self.at(address, incarnation, |evaluation, node| {
            evaluation.subscriptions_of(node, &entity)
        })?;
        let element = |found: Found| subscription_element(Some(address.node.as_str()), &found, found.state());
        Ok(found.into_iter().map(element).collect())
    }

    /// What the one who asks is to a node. Most are subscribed to many and affiliated with few: the node is looked at after this.
    fn affiliation(&self, address: &NodeAddress, incarnation: u64) -> Result<Affiliation, StanzaError> {
        let key = affiliation_key(address, incarnation, &self.asked.origin.to_bare());
        let row: Option<AffiliationRow> = read_row(self.rows, &key)?;
        Ok(row.map_or(Affiliation::None, |row| row.affiliation()))
    }

    fn pending(&self, address: &NodeAddress, incarnation: u64) -> Result<Vec<Element>, StanzaError> {
        let waits = self.at(address, incarnation, |_, node| Ok(node.state.pending > 0))?;
        let element = Element::new("node", NS).with_attr("node", address.node.as_str());
        Ok(waits.then_some(element).into_iter().collect())
    }
}
