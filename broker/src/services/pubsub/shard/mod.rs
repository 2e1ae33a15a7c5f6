//! Pubsub in a shard: requests on their way to nodes, nodes that evaluate, subscribers that are notified
//! (`docs/decisions/0011-publish-subscribe.md`).
//!
//! [`asked`] finds whom a stanza for a service is for; [`evaluating`] has nodes evaluate and carries out what they cause;
//! [`gathering`] asks all shards, which look at their nodes in [slices](crate::engine::scans); [`evicting`] removes what a node has no room for any more, [`relations`] asks rosters, [`grants`] tells when they change; [`notifying`] notifies this shard's
//! subscribers, [`fanout`] a page of them, [`digests`] gathers what they want together, [`followers`] knows them; [`contacts`] notifies those who are interested in nodes of accounts,
//! [`blocked`] are not;
//! [`directed_presence`] are devices that are because they show themselves;
//! [`housekeeping`] is what time does, [`departing`] what becomes of accounts that are gone, [`closing`] keeps from nodes who is not let in any more.

mod asked;
mod at_once;
mod blocked;
mod closing;
mod contacts;
mod departing;
mod digests;
mod directed_presence;
mod evaluating;
mod evicting;
mod fanout;
mod followers;
mod foreign;
mod gathering;
mod grants;
mod hooks;
mod housekeeping;
mod multicast;
mod notifying;
mod partner_search;
mod push_service;
mod relations;
mod replay;
mod restoring;
mod rooted;
mod service;
mod slow;
mod turns;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::topic::Topics;
use crate::engine::{Effect, Gathering, Io, RefusalReason, SessionIndex, Transaction};
use crate::link::{Forward, ShardId};
use crate::pubsub::{Merging, NodeAddress};
use crate::rows::Deadlines;
use asked::Asked;
use closing::Closing;
use gathering::Answers;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use notifying::Notifying;
use relations::Parked;
use slow::Slowest;

pub(crate) use digests::subscriber_of_digest;
pub(crate) use restoring::node_of_leftover;
pub(crate) use service::{PubsubService, PubsubTask};
pub use slow::SlowSubscriber;

/// What pubsub has under way in a shard. All of it is said again to whoever leads next.
#[derive(Debug, Default)]
pub(crate) struct Pubsub {
    /// Routes and rights of the nodes that are MQTT topics.
    pub(crate) topics: Topics,
    /// Scans for events begin here, after the tombstones of those that this term has removed.
    last_removed_event: heronry_rows::Key,
    /// When items, leases and windows of nodes end.
    deadlines: Deadlines,
    notifying: Notifying,
    /// For how long the oldest notification had waited at the last tick.
    pub(crate) behind: Duration,
    slowest: Slowest,
    /// Searches that wait for partners, by the id of what those are asked. They count as gatherings.
    partner_searches: BTreeMap<String, partner_search::PartnerSearch>,
    /// Requests that wait for what an account thinks of who asks, by the number of the question.
    parked: HashMap<u64, Parked>,
    /// Services with somebody who is subscribed to their root collection, and which root that is.
    rooted: BTreeMap<BareJid, u64>,
    /// Devices that show themselves to accounts here without having a subscription, by account; none without any.
    directed_presence: BTreeMap<BareJid, BTreeSet<Jid>>,
    /// Nodes that are being closed.
    closing: BTreeMap<NodeAddress, Closing>,
}

impl Pubsub {
    /// Whether requests to a node wait until its new rights apply to all subscribers.
    pub(crate) fn is_closing(&self, address: &NodeAddress) -> bool {
        self.closing.contains_key(address)
    }
}

impl PubsubService<'_> {
    /// A device has sent something to a pubsub service.
    pub(super) fn service_sent(
        &mut self,
        place: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.session(place) else {
            return;
        };
        let domain = session.is_domain().then(|| session.full.bare());
        let (session, settled) = (session.id, session.inbound.settled);
        if let Some(domain) = domain {
            self.foreign_sent_to_service(&domain, &stanza, io);
        }
        let mut forward = Forward {
            session,
            frame,
            settled,
            repeat,
            stanza: Arc::clone(&stanza),
            query: None,
        };
        match self.destination_of(&mut forward) {
            Err(error) => self.engine.bounce(place, frame, &stanza, error, io),
            Ok(Asked::Nothing) => self.engine.settle(place, frame, None, io),
            Ok(Asked::Service(content)) => self
                .engine
                .settle(place, frame, Some(stanza.result(content.as_ref())), io),
            Ok(Asked::Node(address)) => {
                let shard = self.engine.config().map.shard_of(address.slot());
                if self.has_room_for(place, &forward, std::slice::from_ref(&shard), io) {
                    self.send_to_nodes(forward, &[shard], io);
                }
            }
            Ok(Asked::All(question)) => {
                if self.engine.gatherings_of(gathering::KIND) >= self.engine.config().limits.pubsub.gatherings_max {
                    io.count_refusal(RefusalReason::GatheringsFull);
                    return self
                        .engine
                        .bounce(place, frame, &stanza, StanzaError::resource_constraint(), io);
                }
                let shards: Vec<ShardId> = (0..self.engine.config().map.shards()).map(ShardId).collect();
                if !self.has_room_for(place, &forward, &shards, io) {
                    return;
                }
                forward.query = None;
                let merging = Merging::new(question, shards.len(), self.engine.config());
                match merging.share_of(&stanza) {
                    Ok(share) => {
                        let share = Forward {
                            stanza: Arc::new(share),
                            ..forward.clone()
                        };
                        let Some(account) = stanza.from.as_ref().map(Jid::to_bare) else {
                            return;
                        };
                        let answers = Answers::Shards {
                            request: forward,
                            merging: Ok(merging),
                        };
                        let gathering = Gathering {
                            kind: gathering::KIND,
                            account,
                            collector: Box::new(answers).into(),
                        };
                        self.engine.gather(
                            gathering,
                            shards.into_iter().map(|shard| (shard, share.clone())).collect(),
                            io,
                        );
                    }
                    Err(error) => self.engine.bounce(place, frame, &stanza, error, io),
                }
            }
        }
    }

    /// Whether so many requests may wait for other shards; otherwise the device is told that they may not.
    fn has_room_for(&mut self, place: SessionIndex, forward: &Forward, shards: &[ShardId], io: &mut Io<'_>) -> bool {
        let others = shards.iter().filter(|shard| **shard != self.engine.id()).count();
        let room = others == 0 || self.engine.peers().forwards() + others <= self.engine.config().limits.forwards_max;
        if !room {
            io.count_refusal(RefusalReason::ForwardsFull);
            let error = StanzaError::resource_constraint();
            self.engine.bounce(place, forward.frame, &forward.stanza, error, io);
        }
        room
    }

    /// Gives a request to these shards.
    fn send_to_nodes(&mut self, forward: Forward, shards: &[ShardId], io: &mut Io<'_>) {
        let Some(account) = forward.stanza.from.as_ref().map(Jid::to_bare) else {
            return;
        };
        let mut transaction = Transaction::of(&account);
        for shard in shards {
            transaction.effects.push(Effect::Forward(*shard, forward.clone()));
        }
        self.engine.finish(transaction, io);
    }
}
