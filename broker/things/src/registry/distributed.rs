//! Distributed search: a search spreads from peer to peer under one id, and results go back the way it came.
//!
//! A registry that has seen the id does nothing, so loops end. A peer gets searches as iq requests, or as items of the
//! pubsub node `nf:debby` once it has subscribed to that.

use crate::bridge::sox::{event, subscribed};
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::route::{Request, Route};
use crate::row::Row;
use crate::{Limits, Result};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random;
use heronry_xmpp::stanza::{IqType, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::{date_time, parse_date_time};
use heronry_xmpp::xep::iot::search::Search;
use heronry_xmpp::xep::{iot, pubsub};
use heronry_xmpp::xml::Element;

const NODE: &str = "nf:debby";
const NS_ADDRESSES: &str = "http://jabber.org/protocol/address";

/// How long a search spreads, in microseconds. Its id is remembered twice as long, because clocks differ.
const LIFETIME: u64 = 300_000_000;

/// Results that are passed on for one search.
const RESULTS_MAX: u32 = 256;

/// A search, by `search/` and its id; or a subscription to [`NODE`], by `peer/` and the peer.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SearchRow {
    /// The client or peer that has sent it.
    #[prost(string, tag = "1")]
    origin: String,
    /// A subscription has none.
    #[prost(uint64, optional, tag = "2")]
    deadline: Option<u64>,
    #[prost(bool, tag = "3")]
    of_peer: bool,
    #[prost(uint32, tag = "4")]
    results: u32,
}

impl SearchRow {
    fn account(&self) -> &str {
        self.origin.split('/').next().unwrap_or_default()
    }
}

impl Row for SearchRow {
    const TABLE: Table = Table::ThingSearch;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        self.deadline
            .map(IndexTerm::deadline)
            .into_iter()
            .chain([IndexTerm::mention(self.account())])
            .collect()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("distributed searches", self.account(), limits.searches_max))
    }
}

/// A client's `<search distributed='true'/>` or a peer's `<query/>`: this registry is searched first.
pub(crate) fn route(request: &Request, config: &Config) -> Result<Route> {
    match request.payload.name() {
        "query" => check_peer(request, config)?,
        _ => drop(request.member()?),
    }
    Ok(Route::After(search_in(request)?, request.to.to_bare(), spread))
}

/// The payload of a notification of [`NODE`].
pub(crate) fn in_event(event: &Element) -> Option<&Element> {
    let items = event
        .child("items", pubsub::NS_EVENT)
        .filter(|items| items.attr("node") == Some(NODE))?;
    items.child("item", pubsub::NS_EVENT)?.children().next()
}

/// A peer's `<result/>`.
pub(crate) fn relay(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    check_peer(request, cx.engine.config())?;
    let key = cx.key::<SearchRow>(format!("search/{}", iot::required(&request.payload, "qid")?));
    let mut search = cx
        .get::<SearchRow>(&key)?
        .filter(|search| search.results < RESULTS_MAX)
        .ok_or_else(StanzaError::item_not_found)?;
    search.results += 1;
    cx.put(&key, &search)?;
    send_back(cx, &search, &request.payload)?;
    Ok(Reply::Done)
}

/// A peer subscribes to [`NODE`], or unsubscribes.
pub(crate) fn subscribe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    check_peer(request, cx.engine.config())?;
    let action = request
        .payload
        .children()
        .find(|action| action.attr("node") == Some(NODE));
    let key = cx.key::<SearchRow>(format!("peer/{}", request.sender));
    match action.ok_or_else(StanzaError::item_not_found)?.name() {
        "subscribe" => {
            let peer = SearchRow {
                origin: request.sender.as_str().to_owned(),
                ..SearchRow::default()
            };
            cx.put(&key, &peer)?;
            Ok(subscribed(request, NODE, request.sender.as_str()))
        }
        "unsubscribe" => cx.delete::<SearchRow>(&key).map(|()| Reply::Done),
        _ => Err(StanzaError::feature_not_implemented()),
    }
}

fn spread(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let of_peer = request.payload.name() == "query";
    let [id, created, source] = match of_peer {
        true => ["qid", "created", "source"].map(|name| iot::required(&request.payload, name).map(str::to_owned)),
        false => {
            let id = request
                .tour_id()
                .map_or_else(|| random::token(cx.random), str::to_owned);
            [id, date_time(cx.now), cx.home.as_str().to_owned()].map(Ok)
        }
    };
    let (id, created) = (id?, created?);
    at_most(128, "bytes in a qid", id.len())?;
    let age = parse_date_time(&created)
        .ok_or_else(|| iot::malformed("created is not a time"))?
        .abs_diff(cx.now);
    let key = cx.key::<SearchRow>(format!("search/{id}"));
    let is_known = cx.get::<SearchRow>(&key)?.is_some();
    if age > LIFETIME || (is_known && of_peer) {
        return Ok(Reply::Done);
    }
    let search = SearchRow {
        origin: request.from.as_str().to_owned(),
        deadline: Some(cx.now + 2 * LIFETIME),
        of_peer,
        results: 0,
    };
    // A client's search that is repeated gets its answer again; peers have been asked.
    if !is_known {
        cx.put(&key, &search)?;
        let query = request
            .element("query")
            .with_attr("qid", &id)
            .with_attr("created", created)
            .with_attr("source", source?);
        ask_peers(cx, &request.sender, &id, &query.with_child(search_in(request)?))?;
    }
    let result = request
        .element("result")
        .with_attr("qid", &id)
        .with_children(request.attachment().cloned());
    if !of_peer {
        return Ok(Reply::Followed(
            request.element("debby").with_attr("qid", id),
            vec![request.message([&result])],
        ));
    }
    if request.attachment().is_some_and(|found| !found.nodes().is_empty()) {
        send_back(cx, &search, &result)?;
    }
    Ok(Reply::Done)
}

fn ask_peers(cx: &mut Evaluation<'_>, origin: &BareJid, id: &str, query: &Element) -> Result<()> {
    let reply_to = Element::new("address", NS_ADDRESSES)
        .with_attr("type", "replyto")
        .with_attr("jid", cx.home.as_str());
    let notification = [
        event(NODE, id, query.clone()),
        Element::new("addresses", NS_ADDRESSES).with_child(reply_to),
    ];
    for peer in cx.engine.config().things.peers.iter().filter(|peer| *peer != origin) {
        match cx.get::<SearchRow>(&cx.key::<SearchRow>(format!("peer/{peer}")))? {
            Some(_) => cx.send(peer, Stanza::message(MessageType::Headline, &notification)),
            None => cx.send(peer, Stanza::iq(IqType::Get, format!("query-{id}"), Some(query))),
        }
    }
    Ok(())
}

fn send_back(cx: &mut Evaluation<'_>, search: &SearchRow, result: &Element) -> Result<()> {
    let origin = Jid::parse(&search.origin).map_err(unreadable)?;
    match search.of_peer {
        true => cx.send(
            origin,
            Stanza::iq(IqType::Set, format!("result-{}", cx.now), Some(result)),
        ),
        false => cx.tell(origin, result),
    }
    Ok(())
}

/// The search of a request, for one registry.
fn search_in(request: &Request) -> Result<Element> {
    let search = request
        .payload
        .child("search", request.payload.ns())
        .unwrap_or(&request.payload);
    Ok(Search::parse(search)?.to_element(request.generation))
}

fn check_peer(request: &Request, config: &Config) -> Result<()> {
    match config.things.peers.contains(&request.sender) {
        true => Ok(()),
        false => Err(StanzaError::forbidden().with_text("only for registries in [things] peers")),
    }
}
