//! A request to all nodes of a service: the answers of the shards are merged.

use std::sync::Arc;

use crate::{Merging, PubsubService};
use heronry_broker_engine::engine::ServiceCollector;
use heronry_broker_engine::engine::{Collector, Io, Next, RefusalReason};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// The kind of these gatherings.
pub(super) const KIND: &str = "pubsub";

/// The progress of a request to all nodes.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is boxed as a whole")]
pub enum Answers {
    /// Shards are asked.
    Shards {
        /// The request as its sender made it.
        request: Forward,
        /// The answers so far, or the first error.
        merging: Result<Merging, StanzaError>,
    },
    /// Partners are asked, and the search gives the whole answer when it is over.
    Partners,
}

impl From<Box<Answers>> for Collector {
    fn from(collector: Box<Answers>) -> Self {
        Self::Service(ServiceCollector::of::<PubsubService>(collector))
    }
}

impl PubsubService<'_> {
    /// Takes the answer of one shard. After the last one, shards may be asked for more, and then partners.
    pub(super) fn gathered(
        &mut self,
        answers: Answers,
        replies: Vec<Arc<Stanza>>,
        is_last: bool,
        io: &mut Io<'_>,
    ) -> Next {
        let Answers::Shards { request, mut merging } = answers else {
            return Next::Reply(replies);
        };
        for reply in replies {
            match (&mut merging, reply.stanza_error(), reply.payload_element()) {
                (Err(_), ..) => {}
                (Ok(merging), None, Ok(part)) => merging.add(part),
                (_, error, _) => merging = Err(error.unwrap_or_else(StanzaError::internal_server_error)),
            }
        }
        if !is_last {
            return Next::Wait(Box::new(Answers::Shards { request, merging }).into());
        }
        match merging.and_then(|mut merging| Ok((self.missing(&request, &mut merging, io)?, merging))) {
            Err(error) => Next::reply(request.stanza.error(&error)),
            Ok((requests, merging)) if requests.is_empty() => {
                match self.reply_or_ask_partners(request, merging.answer(), io) {
                    None => Next::Wait(Box::new(Answers::Partners).into()),
                    reply => Next::reply(reply),
                }
            }
            Ok((requests, merging)) => {
                let merging = Ok(merging);
                Next::Ask(Box::new(Answers::Shards { request, merging }).into(), requests)
            }
        }
    }

    /// The requests for the entries that the merged answer still lacks.
    fn missing(
        &self,
        request: &Forward,
        merging: &mut Merging,
        io: &mut Io<'_>,
    ) -> Result<Vec<(ShardId, Forward)>, StanzaError> {
        let Some(service) = &request.stanza.to else {
            return Ok(Vec::new());
        };
        let missing = merging.missing(&request.stanza, &service.to_bare(), self.engine.config())?;
        if !missing.is_empty()
            && self.engine.peers().forwards() + missing.len() > self.engine.config().limits.forwards_max
        {
            io.count_refusal(RefusalReason::ForwardsFull);
            return Err(StanzaError::resource_constraint());
        }
        let forward = |(shard, stanza)| (shard, with_stanza(request, stanza));
        Ok(missing.into_iter().map(forward).collect())
    }
}

/// A copy of a request that asks a shard for something else.
pub(super) fn with_stanza(request: &Forward, stanza: Stanza) -> Forward {
    Forward {
        stanza: Arc::new(stanza),
        ..request.clone()
    }
}
