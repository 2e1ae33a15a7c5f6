//! Merging: the answers of all shards to one question become one page.
//!
//! Node ids are spread evenly, so each shard is asked for its share of the page and a little more. A shard that has
//! more nodes within the page than its share is asked again, for a whole page.

use super::gather::{Entries, Question};
use crate::types::Types;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::rsm::{self, Page, Position};
use heronry_xmpp::xml::Element;

/// The answers of the shards so far.
#[derive(Debug)]
pub struct Merging {
    question: Question,
    /// The maximum number of nodes on the page.
    max: usize,
    /// The number of nodes that each shard is asked for. A shard that has more returns one extra.
    share: usize,
    /// Whether shards have been asked again.
    again: bool,
    /// `None` if a shard does not say.
    count: Option<usize>,
    found: Entries,
    /// The last node returned by each shard that has more.
    ends: Vec<String>,
}

impl Merging {
    /// A merge of the answers of `shards` shards.
    pub(crate) fn new(question: Question, shards: usize, config: &Config) -> Self {
        let max = question.page_max(config);
        let even = max.div_ceil(shards.max(1));
        // Four times the deviation: hardly ever is a shard asked again.
        let share = if shards > 1 && question != Question::Pending {
            max.min(even + 4 * even.isqrt() + 2)
        } else {
            max
        };
        Self {
            question,
            max,
            share,
            again: false,
            count: Some(0),
            found: Entries::new(),
            ends: Vec::new(),
        }
    }

    /// The request for each shard.
    ///
    /// # Errors
    /// `bad-request` when the request cannot be read.
    pub(crate) fn share_of(&self, request: &Stanza) -> Result<Stanza, StanzaError> {
        if self.share == self.max {
            return Ok(request.clone());
        }
        let position = self.question.page().map(|page| page.position.clone());
        let page = Page {
            max: Some(self.share),
            position: position.unwrap_or_default(),
        };
        asking_for(request, &page)
    }

    /// Adds the answer of a shard.
    pub(crate) fn add(&mut self, part: Element) {
        let set = part.child("set", rsm::NS);
        let count = set.and_then(|set| set.child("count", rsm::NS));
        let count = count.and_then(|count| count.text().parse::<usize>().ok());
        let entries = self.question.entries_of(part);
        let end = match self.question.is_backwards() {
            true => entries.first_key_value(),
            false => entries.last_key_value(),
        };
        if !self.again {
            self.count = self.count.zip(count).map(|(sum, count)| sum + count);
            if entries.len() > self.share {
                self.ends.extend(end.map(|(node, _)| node.clone()));
            }
        }
        self.found.extend(entries);
    }

    /// The shards to ask again once all have answered, each with its request.
    ///
    /// # Errors
    /// As [`Self::share_of`].
    pub(crate) fn missing(
        &mut self,
        request: &Stanza,
        service: &BareJid,
        config: &Config,
    ) -> Result<Vec<(ShardId, Stanza)>, StanzaError> {
        let (is_backwards, again) = (self.question.is_backwards(), std::mem::replace(&mut self.again, true));
        if again || self.share == self.max {
            return Ok(Vec::new());
        }
        // The first entry beyond the page: the answer also shows whether more follow.
        let edge = match is_backwards {
            true => self.found.keys().nth_back(self.max),
            false => self.found.keys().nth(self.max),
        };
        let lacks = |end: &String| match edge {
            Some(edge) if is_backwards => end > edge,
            Some(edge) => end < edge,
            None => true,
        };
        let mut missing = Vec::new();
        for end in self.ends.iter().filter(|end| lacks(end)) {
            // Before the root collection, which has no id, there is nothing.
            let Some(node) = NodeId::new(end) else { continue };
            let shard = config.map.shard_of(NodeAddress::new(service.clone(), node).slot());
            let position = match is_backwards {
                true => Position::Before(end.clone()),
                false => Position::After(end.clone()),
            };
            let page = Page {
                max: Some(self.max),
                position,
            };
            missing.push((shard, asking_for(request, &page)?));
        }
        Ok(missing)
    }

    /// The page.
    pub(crate) fn answer(mut self) -> Element {
        let cut = self.found.len() > self.max;
        while self.found.len() > self.max {
            match self.question.is_backwards() {
                true => self.found.pop_first(),
                false => self.found.pop_last(),
            };
        }
        let count = self
            .count
            .filter(|_| matches!(self.question, Question::Nodes(Types::All, _)));
        let paged = cut || self.question.page().is_some();
        self.question.answer(self.found, count, paged)
    }
}

/// The request with another page.
fn asking_for(request: &Stanza, page: &Page) -> Result<Stanza, StanzaError> {
    let query = request.payload_element().map_err(|_| StanzaError::bad_request())?;
    let mut asking = Element::new(query.name().to_owned(), query.ns().to_owned());
    for attribute in query.attrs().filter(|attribute| attribute.ns().is_empty()) {
        asking.set_attr(attribute.name().to_owned(), attribute.value());
    }
    let others = query.into_children().filter(|child| !child.is("set", rsm::NS));
    Ok(request.with_payload(&asking.with_children(others).with_child(page.to_element())))
}
