//! Requests to a room service itself. They are answered in the sender's shard, which asks all shards for the directory.

use std::sync::Arc;

use crate::account::ping;
use crate::engine::scans::Subject;
use crate::engine::session::Receipt;
use crate::engine::{Effect, Io, RefusalReason, SessionIndex, Shard, Transaction};
use crate::link::{Forward, SessionId, ShardId};
use crate::muc::directory::{self, Listing, Query, Results};
use crate::muc::disco::{node_of, service_info};
use crate::muc::{Result, avatar};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xml::Element;

/// A query of the directory that waits for shards.
#[derive(Debug)]
pub(super) struct Search {
    request: Arc<Stanza>,
    /// The merged parts, or the error of a shard.
    results: Result<Results>,
    shards_left: u16,
}

impl super::Rooms {
    /// Whether the query in this frame waits for shards.
    pub(crate) fn awaits(&self, session: SessionId, frame: u64) -> bool {
        self.searches.contains_key(&(session, frame))
    }
}

impl Shard {
    pub(super) fn room_service_request(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let query = match (stanza.kind, stanza.payload_element()) {
            (Kind::Iq(IqType::Get), Ok(query)) => query,
            (Kind::Presence(_), _) => return self.settle(sender, frame, None, io),
            _ => return self.bounce(sender, frame, stanza, StanzaError::service_unavailable(), io),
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
        self.settle(sender, frame, reply(stanza, content), io);
    }

    fn search_rooms(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        request: &Arc<Stanza>,
        query: &Element,
        io: &mut Io<'_>,
    ) -> Result {
        let (limits, shards) = (&self.config.limits, self.config.map.shards());
        let results = Ok(Results::new(Query::parse(query, &limits.muc)?));
        let Some(session) = self.sessions.get(sender) else {
            return Ok(());
        };
        if self.rooms.searches.len() >= limits.muc.searches_max
            || self.peers.forwards() + usize::from(shards) > limits.forwards_max
        {
            io.count_refusal(RefusalReason::RoomSearchesFull);
            let condition = Element::new("rate-limit", directory::NS_ERROR).with_attr("retry-after", "1");
            return Err(StanzaError::resource_constraint().with_application(condition));
        }
        self.rooms.searches.insert(
            (session.id, frame),
            Search {
                request: Arc::clone(request),
                results,
                shards_left: shards,
            },
        );
        let forward = Forward {
            session: session.id,
            frame,
            settled: session.inbound.settled,
            repeat: false,
            stanza: Arc::clone(request),
            query: None,
        };
        let mut transaction = Transaction::of(&session.full.bare());
        transaction
            .effects
            .extend((0..shards).map(|shard| Effect::Forward(ShardId(shard), forward.clone())));
        self.finish(transaction, io);
        Ok(())
    }

    /// This shard's part of a query.
    pub(super) fn list_rooms(&mut self, service: &BareJid, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let query = forward.stanza.payload_element().map_err(|_| StanzaError::bad_request());
        match query.and_then(|query| Query::parse(&query, &self.config.limits.muc)) {
            Ok(query) => {
                let listing = Listing::new(query, self.id, service.domain());
                self.scan(receipt, forward, Subject::Rooms(Box::new(listing)), io);
            }
            Err(error) => {
                let mut transaction = Transaction::of_shard();
                transaction.answer(
                    receipt,
                    forward.stanza.error(&error).map(Arc::new).into_iter().collect(),
                );
                self.finish(transaction, io);
            }
        }
    }

    /// The replies to a frame. Of one that queries the directory there are none until the last shard has answered.
    pub(crate) fn rooms_gathered(
        &mut self,
        session: SessionId,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
    ) -> Option<Vec<Arc<Stanza>>> {
        let Some(search) = self.rooms.searches.get_mut(&(session, frame)) else {
            return Some(replies);
        };
        for part in replies {
            match (&mut search.results, part.stanza_error(), part.payload_element()) {
                (Err(_), ..) => {}
                (Ok(results), None, Ok(part)) => part.into_children().for_each(|item| results.add(item)),
                (_, error, _) => search.results = Err(error.unwrap_or_else(StanzaError::internal_server_error)),
            }
        }
        search.shards_left -= 1;
        if search.shards_left > 0 {
            return None;
        }
        let search = self.rooms.searches.remove(&(session, frame))?;
        let reply = reply(&search.request, search.results.map(|results| Some(results.answer())));
        Some(reply.map(Arc::new).into_iter().collect())
    }
}

fn reply(request: &Stanza, content: Result<Option<Element>>) -> Option<Stanza> {
    match content {
        Ok(content) => Some(request.result(content.as_ref())),
        Err(error) => request.error(&error),
    }
}
