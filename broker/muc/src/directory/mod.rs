//! Directory of public rooms: disco#items of a service (XEP-0045 §6.3) and channel search (XEP-0433).
//!
//! Every shard reads its own rooms ([`Listing`]) and answers with its part of the page; the shard of the asking client
//! merges the parts ([`Results`]). A page is no snapshot.

mod query;

pub(super) use query::{NS_ERROR, Query, form};

use std::collections::BTreeMap;

use super::Result;
use super::admin::PAGE_BYTES;
use super::config::RoomConfig;
use super::rows::{RoomRow, StateRow, directory_prefix, jid_in};
use heronry_broker_engine::rows::{EvaluationRows, unreadable};
use heronry_broker_engine::tables::{OwnSlot, Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::disco::NS_ITEMS;
use heronry_xmpp::xep::rsm::Given;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0433.
pub(super) const NS: &str = "urn:xmpp:channel-search:0:search";

/// Rooms that are read in one slice of a scan.
const SLICE_ROOMS: usize = 128;

/// The rooms found so far that are nearest to where the page begins: those of the page, and one more if there is one.
#[derive(Debug)]
pub(super) struct Results {
    query: Query,
    /// By their place in the order, which is also their name in XEP-0059; each with its size.
    items: BTreeMap<String, (Element, usize)>,
    bytes: usize,
}

/// One shard's scan of its rooms.
#[derive(Debug)]
pub(crate) struct Listing {
    results: Results,
    prefix: Key,
    /// The last address that has been read.
    after: Key,
}

impl Results {
    pub(super) fn new(query: Query) -> Self {
        Self {
            query,
            items: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Takes an `<item/>` of XEP-0433 §6.2.
    pub(super) fn add(&mut self, item: Element) {
        let Some(place) = self.query.place_of(&item) else {
            return;
        };
        let bytes = item.to_bytes().len();
        self.bytes += bytes;
        self.items.insert(place, (item, bytes));
        while let Some((place, farthest)) = self.pop_farthest() {
            if !self.overflows() {
                self.bytes += farthest.1;
                self.items.insert(place, farthest);
                break;
            }
        }
    }

    fn overflows(&self) -> bool {
        self.items.len() > self.query.max || self.bytes > PAGE_BYTES
    }

    fn pop_farthest(&mut self) -> Option<(String, (Element, usize))> {
        let farthest = if self.query.is_backwards() {
            self.items.pop_first()
        } else {
            self.items.pop_last()
        };
        farthest.inspect(|(_, (_, bytes))| self.bytes -= bytes)
    }

    /// The page, as the client has asked for it.
    pub(super) fn answer(mut self) -> Element {
        let is_partial = self.overflows();
        if is_partial {
            self.pop_farthest();
        }
        let given = Given {
            first: self.items.keys().next().map(|first| (first.clone(), None)),
            last: self.items.keys().next_back().cloned(),
            count: None,
        };
        let set = (is_partial || self.query.is_paged).then(|| given.to_element());
        let items = self.items.into_values().map(|(item, _)| item);
        match self.query.is_search {
            true => Element::new("result", NS).with_children(items.chain(set)),
            false => Element::new("query", NS_ITEMS).with_children(items.map(|item| disco_item(&item)).chain(set)),
        }
    }
}

impl Listing {
    pub(super) fn new(query: Query, slot: OwnSlot, service: &str) -> Self {
        let after = Key::copy_from_slice(query.address_before_page().unwrap_or_default().as_bytes());
        Self {
            results: Results::new(query),
            prefix: directory_prefix(slot, service),
            after,
        }
    }

    /// Reads the next slice. Returns whether it was the last.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool> {
        let rows = EvaluationRows::new(rows);
        let slice = rows.page::<()>(&self.prefix, &self.after, SLICE_ROOMS)?;
        let is_last = slice.len() < SLICE_ROOMS;
        for (rest, ()) in slice {
            let address = jid_in(&rest).ok_or_else(|| unreadable("a key of the directory is no address"))?;
            self.after = rest;
            let key = |table| account_key(table, address.as_str(), &[]);
            let room: RoomRow = rows.read(&key(Table::Room))?.unwrap_or_default();
            let state: StateRow = rows.read(&key(Table::RoomState))?.unwrap_or_default();
            if room.is_listed() && self.results.query.matches(&address, &room.config, state.occupants) {
                self.results.add(search_item(&address, &room.config, state.occupants));
            }
            if self.results.overflows() && self.results.query.address_before_page().is_some() {
                return Ok(true);
            }
        }
        Ok(is_last)
    }

    /// This shard's part: each child is for [`Results::add`].
    pub(crate) fn part(self) -> Element {
        Element::new("result", NS).with_children(self.results.items.into_values().map(|(item, _)| item))
    }
}

/// A room's name, or the localpart of its address.
pub(super) fn display_name<'a>(address: &'a BareJid, config: &'a RoomConfig) -> &'a str {
    if config.name.is_empty() {
        address.local().unwrap_or_default()
    } else {
        &config.name
    }
}

fn search_item(address: &BareJid, config: &RoomConfig, occupants: u32) -> Element {
    let anonymity = if config.non_anonymous {
        "{urn:xmpp:channel-search:0:anonymity}none"
    } else {
        "muc_semianonymous"
    };
    let is_open = !config.members_only && !config.password_protected;
    let facts = [
        ("name", display_name(address, config)),
        ("description", &config.description),
        ("language", &config.language),
        ("nusers", &occupants.to_string()),
        ("service-type", query::SERVICE_TYPE),
        // Clients take the mere element for true.
        ("is-open", if is_open { "true" } else { "" }),
        ("anonymity-mode", anonymity),
    ];
    let facts = facts.into_iter().filter(|(_, text)| !text.is_empty());
    Element::new("item", NS)
        .with_attr("address", address.as_str())
        .with_children(facts.map(|(name, text)| Element::new(name, NS).with_text(text)))
}

fn disco_item(found: &Element) -> Element {
    Element::new("item", NS_ITEMS)
        .with_attr("jid", found.attr("address").unwrap_or_default())
        .with_attr("name", found.child("name", NS).map(Element::text).unwrap_or_default())
}
