//! Requests to a room service itself. They are answered in the sender's shard, which asks all shards for the directory.

use std::sync::Arc;

use crate::directory;
use crate::directory::{Listing, Query, Results};
use crate::disco::{node_of, service_info};
use crate::{Result, RoomService, avatar};
use heronry_broker_engine::engine::ServiceCollector;
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::engine::scans::Subject;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Collector, Engine, Gathering, Io, Next, RefusalReason, SessionIndex};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_rows::Rows;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xml::Element;

/// A query of the directory that waits for shards.
#[derive(Debug)]
pub struct Search {
    request: Arc<Stanza>,
    /// The merged parts, or the error of a shard.
    results: Result<Results>,
}

impl RoomService<'_> {
    pub(super) fn room_service_request(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let query = match (stanza.kind, stanza.payload_element()) {
            (Kind::Iq(IqType::Get), Ok(query)) => query,
            (Kind::Presence(_), _) => return self.engine.settle(sender, frame, None, io),
            _ => {
                return self
                    .engine
                    .bounce(sender, frame, stanza, StanzaError::service_unavailable(), io);
            }
        };
        let content = match (query.name(), query.ns()) {
            ("query", NS_INFO | NS_ITEMS) if node_of(&query).is_some() => Err(StanzaError::item_not_found()),
            ("query", NS_INFO) => Ok(Some(service_info())),
            ("ping", ping::NS) => Ok(None),
            ("vCard", avatar::NS) => Ok(Some(Element::new("vCard", avatar::NS))),
            ("search", directory::NS) if query.children().next().is_none() => Ok(Some(directory::form())),
            ("search", directory::NS) | ("query", NS_ITEMS) => {
                match self.search_rooms(sender, frame, stanza, &query, io) {
                    Ok(()) => return,
                    Err(error) => Err(error),
                }
            }
            _ => Err(StanzaError::service_unavailable()),
        };
        self.engine.settle(sender, frame, reply(stanza, content), io);
    }

    fn search_rooms(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        request: &Arc<Stanza>,
        query: &Element,
        io: &mut Io<'_>,
    ) -> Result {
        let (limits, shards) = (&self.engine.config().limits, self.engine.config().map.shards());
        let results = Ok(Results::new(Query::parse(query, &limits.muc)?));
        let Some(session) = self.engine.session(sender) else {
            return Ok(());
        };
        if self.engine.gatherings_of("room search") >= limits.muc.searches_max
            || self.engine.peers().forwards() + usize::from(shards) > limits.forwards_max
        {
            io.count_refusal(RefusalReason::RoomSearchesFull);
            let condition = Element::new("rate-limit", directory::NS_ERROR).with_attr("retry-after", "1");
            return Err(StanzaError::resource_constraint().with_application(condition));
        }

        let forward = session.frame_id(frame).forward(false, Arc::clone(request));
        let request = Arc::clone(request);
        let gathering = Gathering {
            kind: "room search",
            account: session.full.bare(),
            collector: Box::new(Search { request, results }).into(),
        };
        let requests = (0..shards).map(|shard| (ShardId(shard), forward.clone()));
        self.engine.gather(gathering, requests.collect(), io);
        Ok(())
    }

    /// This shard's part of a query.
    pub(super) fn list_rooms(&mut self, service: &BareJid, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let query = forward.stanza.payload_element().map_err(|_| StanzaError::bad_request());
        match query.and_then(|query| Query::parse(&query, &self.engine.config().limits.muc)) {
            Ok(query) => {
                let listing = Listing::new(query, self.engine.own_slot(), service.domain());
                self.engine.scan(receipt, forward, Box::new(listing), io);
            }
            Err(error) => self.engine.reply(receipt, forward.stanza.error(&error), io),
        }
    }
}

fn reply(request: &Stanza, content: Result<Option<Element>>) -> Option<Stanza> {
    match content {
        Ok(content) => Some(request.result(content.as_ref())),
        Err(error) => request.error(&error),
    }
}

impl From<Box<Search>> for Collector {
    fn from(collector: Box<Search>) -> Self {
        Self::Service(ServiceCollector::of::<RoomService>(collector))
    }
}

impl Search {
    /// Takes the part of one shard.
    pub(super) fn collect(mut self: Box<Self>, replies: Vec<Arc<Stanza>>, is_last: bool) -> Next {
        for part in replies {
            match (&mut self.results, part.stanza_error(), part.payload_element()) {
                (Err(_), ..) => {}
                (Ok(results), None, Ok(part)) => part.into_children().for_each(|item| results.add(item)),
                (_, error, _) => self.results = Err(error.unwrap_or_else(StanzaError::internal_server_error)),
            }
        }
        if !is_last {
            return Next::Wait(self.into());
        }
        Next::reply(reply(&self.request, self.results.map(|results| Some(results.answer()))))
    }
}

impl Subject for Listing {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool> {
        self.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        engine.reply(receipt, Some(request.stanza.result(Some(&self.part()))), io);
    }
}
