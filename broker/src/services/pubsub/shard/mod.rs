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
mod housekeeping;
mod multicast;
mod notifying;
mod partner_search;
mod push_service;
mod relations;
mod replay;
mod restoring;
mod rooted;
mod slow;
mod turns;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crate::engine::session::Receipt;
use crate::engine::{Config, Effect, Io, RefusalReason, SessionIndex, Shard, Transaction};
use crate::link::{Forward, SessionId, ShardId};
use crate::pubsub::{Merging, NodeAddress};
use crate::rows::Deadlines;
use crate::services::Service;
use asked::Asked;
pub(crate) use at_once::Notified;
use closing::Closing;
pub(crate) use digests::subscriber_of_digest;
pub(crate) use evicting::Evicting;
use gathering::Gathering;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use notifying::Notifying;
use relations::Parked;
pub(crate) use restoring::{RestoredNodes, is_pubsub, node_of_leftover};
pub use slow::SlowSubscriber;
use slow::Slowest;

/// What pubsub has under way in a shard. All of it is said again to whoever leads next.
#[derive(Debug, Default)]
pub(crate) struct Pubsub {
    /// Scans for events begin here, after the tombstones of those that this term has removed.
    last_removed_event: heronry_rows::Key,
    /// When items, leases and windows of nodes end.
    deadlines: Deadlines,
    notifying: Notifying,
    /// For how long the oldest notification had waited at the last tick.
    pub(crate) behind: Duration,
    slowest: Slowest,
    /// Requests to all shards, by the frame that asks.
    gatherings: HashMap<(SessionId, u64), Gathering>,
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
    /// Accounts that are gone and may still be something to nodes here.
    departing: BTreeSet<BareJid>,
}

impl Pubsub {
    /// Whether requests to a node wait until its new rights apply to all subscribers.
    pub(crate) fn is_closing(&self, address: &NodeAddress) -> bool {
        self.closing.contains_key(address)
    }

    /// Whether nodes here may still take this bare JID for a removed account.
    pub(crate) fn forgets(&self, account: &str) -> bool {
        !self.departing.is_empty() && BareJid::parse(account).is_ok_and(|account| self.departing.contains(&account))
    }
}

/// The pubsub service of each domain. Its nodes are spread over all shards.
pub(crate) struct PubsubService;

impl Service for PubsubService {
    fn domains(&self, config: &Config) -> Vec<Box<str>> {
        config.pubsub_services.clone()
    }

    fn has(&self, config: &Config, to: &Jid) -> bool {
        to.local().is_none() && config.pubsub_services.iter().any(|service| **service == *to.domain())
    }

    fn sent(
        &self,
        shard: &mut Shard,
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        shard.service_sent(sender, frame, repeat, stanza, io);
    }

    fn forwarded(&self, shard: &mut Shard, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        shard.service_forwarded(receipt, forward, io);
    }
}

impl Shard {
    /// A device has sent something to a pubsub service.
    fn service_sent(&mut self, place: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        let Some(session) = self.sessions.get(place) else {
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
            Err(error) => self.bounce(place, frame, &stanza, error, io),
            Ok(Asked::Nothing) => self.settle(place, frame, None, io),
            Ok(Asked::Service(content)) => self.settle(place, frame, Some(stanza.result(content.as_ref())), io),
            Ok(Asked::Node(address)) => {
                let shard = self.config.map.shard_of(address.slot());
                if self.has_room_for(place, &forward, std::slice::from_ref(&shard), io) {
                    self.send_to_nodes(forward, &[shard], io);
                }
            }
            Ok(Asked::All(question)) => {
                if self.pubsub.gatherings.len() + self.pubsub.partner_searches.len()
                    >= self.config.limits.pubsub.gatherings_max
                {
                    io.count_refusal(RefusalReason::GatheringsFull);
                    return self.bounce(place, frame, &stanza, StanzaError::resource_constraint(), io);
                }
                let shards: Vec<ShardId> = (0..self.config.map.shards()).map(ShardId).collect();
                if !self.has_room_for(place, &forward, &shards, io) {
                    return;
                }
                forward.query = None;
                let merging = Merging::new(question, shards.len(), &self.config);
                match merging.share_of(&stanza) {
                    Ok(share) => {
                        let share = Forward {
                            stanza: Arc::new(share),
                            ..forward.clone()
                        };
                        let gathering = Gathering::new(merging, forward, shards.len());
                        self.pubsub.gatherings.insert((session, frame), gathering);
                        self.send_to_nodes(share, &shards, io);
                    }
                    Err(error) => self.bounce(place, frame, &stanza, error, io),
                }
            }
        }
    }

    /// Whether so many requests may wait for other shards; otherwise the device is told that they may not.
    fn has_room_for(&mut self, place: SessionIndex, forward: &Forward, shards: &[ShardId], io: &mut Io<'_>) -> bool {
        let others = shards.iter().filter(|shard| **shard != self.id).count();
        let room = others == 0 || self.peers.forwards() + others <= self.config.limits.forwards_max;
        if !room {
            io.count_refusal(RefusalReason::ForwardsFull);
            let error = StanzaError::resource_constraint();
            self.bounce(place, forward.frame, &forward.stanza, error, io);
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
        self.finish(transaction, io);
    }
}
