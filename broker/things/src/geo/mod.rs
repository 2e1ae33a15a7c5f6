//! Geo: items are published at a position, and found or subscribed to by bounding box. A search also finds public
//! things by their tags.

pub(super) mod area;
pub(super) mod subscriptions;

use bytes::Bytes;

use super::evaluation::{Evaluation, Reply};
use super::index::IndexTerm;
use super::listing::Query;
use super::registry::RecordRow;
use super::registry::search::compiled;
use super::route::{Request, domain_of};
use super::row::{Row, home_of, stored_element};
use super::{Limits, Result};
use area::{Area, Position};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::decode;
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::{self, Generation, Interface};
use heronry_xmpp::xml::Element;

/// Each subscriber gets a copy of an item.
const ITEM_BYTES_MAX: usize = 4096;
const ID_BYTES_MAX: usize = 128;

/// An item, by its creator and id.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ItemRow {
    #[prost(string, tag = "1")]
    id: String,
    /// A bare JID.
    #[prost(string, tag = "2")]
    creator: String,
    #[prost(message, required, tag = "3")]
    position: Position,
    /// Its child elements.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    content: Vec<Bytes>,
    /// The period that it is about, as its creator has written it.
    #[prost(string, optional, tag = "5")]
    from: Option<String>,
    #[prost(string, optional, tag = "6")]
    to: Option<String>,
    #[prost(uint64, tag = "7")]
    deadline: u64,
}

impl Row for ItemRow {
    const TABLE: Table = Table::GeoItem;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        [
            self.position.terms(domain_of(home)),
            [IndexTerm::deadline(self.deadline), IndexTerm::mention(&self.creator)],
        ]
        .concat()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new(
            "positions of one account",
            &*self.creator,
            limits.geo_items_max,
        ))
    }

    fn expire(self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        cx.delete::<Self>(key)?;
        subscriptions::announce(cx, Some(self.position), None, self)
    }

    fn forget(self, cx: &mut Evaluation<'_>, key: &Key, _: &BareJid) -> Result<()> {
        self.expire(cx, key)
    }
}

impl ItemRow {
    /// A public thing as an item.
    fn of_thing(thing: &BareJid, record: &RecordRow) -> Option<Self> {
        let parts = [
            thing.as_str(),
            &record.node.id,
            &record.node.source,
            &record.node.partition,
        ];
        let id = parts.join("/").trim_end_matches('/').to_owned();
        Some(Self {
            id,
            creator: thing.as_str().to_owned(),
            position: record.position().filter(|_| record.public)?,
            ..Self::default()
        })
    }

    fn to_element(&self, generation: Generation) -> Result<Element> {
        let mut element = generation
            .element(Interface::Geo, "ref")
            .with_attr("id", &self.id)
            .with_attr("creator", &self.creator);
        for (name, time) in [("from", &self.from), ("to", &self.to)] {
            if let Some(time) = time {
                element.set_attr(name, time);
            }
        }
        for child in &self.content {
            element.push_child(stored_element(child)?);
        }
        Ok(self.position.onto(element))
    }
}

/// `<publish/>`. An item without `ttl` reaches subscribers and is not kept.
pub(super) fn publish(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let payload = &request.payload;
    let ttl: Option<u64> = iot::integer(payload, "ttl")?;
    let item = ItemRow {
        id: id_for(cx, request)?,
        creator: request.sender.as_str().to_owned(),
        position: Position::parse(payload, ["lat", "lon", "alt"])?,
        content: payload.children().map(Element::to_bytes).collect(),
        from: payload.attr("from").map(str::to_owned),
        to: payload.attr("to").map(str::to_owned),
        deadline: cx.after(cx.lifetime(ttl.unwrap_or(0))),
    };
    at_most(ITEM_BYTES_MAX, "bytes in an item", prost::Message::encoded_len(&item))?;
    let key = key_of::<ItemRow>(cx, &item.creator, &item.id);
    let before = cx.get::<ItemRow>(&key)?.map(|before| before.position);
    match ttl {
        Some(_) => cx.put(&key, &item)?,
        None => cx.delete::<ItemRow>(&key)?,
    }
    let published = request.element("published").with_attr("id", &item.id);
    subscriptions::announce(cx, before, Some(item.position), item)?;
    Ok(Reply::With(published))
}

/// `<delete/>`, by the account that has published.
pub(super) fn delete(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let key = key_of::<ItemRow>(cx, request.sender.as_str(), iot::required(&request.payload, "id")?);
    cx.existing::<ItemRow>(&key)?.expire(cx, &key)?;
    Ok(Reply::Done)
}

/// `<search/>`; its `pattern` is a regular expression for ids.
pub(super) fn search(request: &Request, _: &Config) -> Result<Query> {
    if request.payload.attr("path").is_some() {
        return Err(StanzaError::feature_not_implemented().with_text("a search cannot have an XPath"));
    }
    let (area, generation) = (Area::parse(&request.payload)?, request.generation);
    let pattern = request.payload.attr("pattern").map(compiled).transpose()?;
    let filter = move |key: &Key, row| {
        let item = match Table::of_key(key) {
            Some(Table::GeoItem) => Some(decode(row)?),
            _ => ItemRow::of_thing(&home_of(key)?, &decode(row)?),
        };
        let matches = |item: &ItemRow| {
            area.contains(item.position) && pattern.as_ref().is_none_or(|pattern| pattern.is_match(&item.id))
        };
        item.filter(matches).map(|item| item.to_element(generation)).transpose()
    };
    let root = request
        .element("references")
        .with_attr("maxCount", iot::required(&request.payload, "maxCount")?);
    Ok(Query {
        root,
        sources: area.sources(request.domain()),
        filter: Box::new(filter),
        is_exact: false,
    })
}

/// The id that a request names, or a new one.
fn id_for(cx: &mut Evaluation<'_>, request: &Request) -> Result<String> {
    let id = request
        .payload
        .attr("id")
        .map_or_else(|| random::token(cx.random), str::to_owned);
    at_most(ID_BYTES_MAX, "bytes in an id", id.len())?;
    Ok(id)
}

fn key_of<R: Row>(cx: &Evaluation<'_>, jid: &str, id: &str) -> Key {
    cx.key::<R>(format!("{jid}\0{id}"))
}
