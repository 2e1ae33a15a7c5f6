//! A request to all shards: their answers are gathered and merged.

use std::sync::Arc;

use crate::engine::{Effect, Io, RefusalReason, Shard, Transaction};
use crate::link::{Forward, SessionId, ShardId};
use crate::pubsub::Merging;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Answers that have come.
#[derive(Debug)]
pub(super) struct Gathering {
    merging: Merging,
    /// The request as its sender made it.
    request: Forward,
    /// How many shards have not answered.
    left: usize,
    /// What one of them could not do.
    failure: Option<StanzaError>,
}

impl Gathering {
    /// Nothing has come yet.
    pub(super) fn new(merging: Merging, request: Forward, shards: usize) -> Self {
        Self {
            merging,
            request,
            left: shards,
            failure: None,
        }
    }

    fn add(&mut self, reply: &Stanza) {
        match (reply.stanza_error(), reply.payload_element()) {
            (None, Ok(part)) => self.merging.add(part),
            (error, _) => self.failure = Some(error.unwrap_or_else(StanzaError::internal_server_error)),
        }
    }
}

impl super::Pubsub {
    /// Whether the request in this frame waits for shards, or for partners.
    pub(crate) fn awaits(&self, session: SessionId, frame: u64) -> bool {
        let mut at_partners = self.partner_searches.values().map(|search| &search.request);
        self.gatherings.contains_key(&(session, frame))
            || at_partners.any(|request| (request.session, request.frame) == (session, frame))
    }
}

impl Shard {
    /// The replies to a frame: of one that asks all shards there are none before the last one has answered.
    pub(crate) fn gathered(
        &mut self,
        session: SessionId,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) -> Option<Vec<Arc<Stanza>>> {
        if self.pubsub.gatherings.is_empty() {
            return Some(replies);
        }
        let Some(gathering) = self.pubsub.gatherings.get_mut(&(session, frame)) else {
            return Some(replies);
        };
        gathering.left = gathering.left.saturating_sub(1);
        replies.iter().for_each(|reply| gathering.add(reply));
        if gathering.left > 0 || self.asks_again(session, frame, io) {
            return None;
        }
        let Gathering {
            merging,
            request,
            failure,
            ..
        } = self.pubsub.gatherings.remove(&(session, frame))?;
        let reply = match failure {
            None => Some(self.reply_or_ask_partners(request, merging.answer(), io)?),
            Some(error) => request.stanza.error(&error),
        };
        Some(reply.map(Arc::new).into_iter().collect())
    }

    /// Asks those shards again that have more of the page than their share. Says whether there are any.
    fn asks_again(&mut self, session: SessionId, frame: u64, io: &mut Io<'_>) -> bool {
        let config = Arc::clone(&self.config);
        let Some(gathering) = self.pubsub.gatherings.get_mut(&(session, frame)) else {
            return false;
        };
        let stanza = &gathering.request.stanza;
        let (Some(service), Some(account)) = (&stanza.to, stanza.from.as_ref().map(Jid::to_bare)) else {
            return false;
        };
        let missing = match gathering.failure {
            None => gathering.merging.missing(stanza, &service.to_bare(), &config),
            Some(_) => return false,
        };
        let missing = missing.and_then(|missing| {
            let is_full = self.peers.forwards() + missing.len() > config.limits.forwards_max;
            match is_full && !missing.is_empty() {
                true => Err(StanzaError::resource_constraint()),
                false => Ok(missing),
            }
        });
        let missing: Vec<(ShardId, Stanza)> = match missing {
            Ok(missing) => missing,
            Err(error) => {
                io.count_refusal(RefusalReason::ForwardsFull);
                gathering.failure = Some(error);
                return false;
            }
        };
        gathering.left = missing.len();
        let mut transaction = Transaction::of(&account);
        for (shard, stanza) in missing {
            let forward = Forward {
                stanza: Arc::new(stanza),
                ..gathering.request.clone()
            };
            transaction.effects.push(Effect::Forward(shard, forward));
        }
        let asks = gathering.left > 0;
        self.finish(transaction, io);
        asks
    }
}
