//! Pubsub in a shard: routing of requests, evaluation by nodes, and notification of subscribers
//! (`docs/decisions/0011-publish-subscribe.md`).
//!
//! - Requests: [`asked`] finds the destination of a stanza; [`evaluating`] runs evaluations and handles their effects;
//!   [`gathering`] asks all shards, which read their nodes in [slices](heronry_broker_engine::engine::scans); [`evicting`] removes
//!   surplus items.
//! - Access: [`relations`] queries rosters; [`grants`] reports their changes; [`closing`] applies a stricter access
//!   model; [`blocked`] applies blocklists.
//! - Notifications: [`notifying`] notifies this shard's subscribers, [`fanout`] one slice of them, and
//!   [`shortcuts`] those whose session the node's actor knows, [`absent`] those without one; [`followers`] writes their rows;
//!   [`digests`] combines notifications; [`contacts`] and [`directed_presence`] have the recipients of accounts'
//!   nodes that need no subscription.
//! - Cleanup: [`housekeeping`] does periodic work; [`departing`] forgets removed accounts.

mod absent;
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
mod inspection;
mod multicast;
mod notifying;
mod offices;
mod partner_search;
mod push_service;
mod relations;
mod replay;
mod restoring;
mod rooted;
mod service;
mod shortcuts;
mod slow;
mod turns;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::topic::Topics;
use crate::Merging;
use asked::Asked;
use closing::Closing;
use gathering::Answers;
use heronry_broker_engine::engine::{Effect, Gathering, Io, RefusalReason, SessionIndex, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_broker_engine::rows::Deadlines;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use notifying::Notifying;
use relations::Parked;
use slow::Slowest;

pub(crate) use digests::subscriber_in_digest;
pub use digests::subscriber_of_digest;
pub(crate) use followers::split_followed_key;
pub use restoring::node_of_leftover;
pub use service::PubsubService;
pub(crate) use service::PubsubTask;
pub use slow::SlowSubscriber;

/// The in-memory state of pubsub in a shard. The next leader rebuilds it from rows and repeated requests.
#[derive(Debug, Default)]
pub struct Pubsub {
    /// Routes and rights of the nodes that are MQTT topics.
    pub topics: Topics,
    /// Scans for events begin here, after the tombstones of those that this term has removed.
    last_removed_event: heronry_rows::Key,
    /// When items, leases and windows of nodes end.
    deadlines: Deadlines,
    /// When digests are sent.
    digest_deadlines: Deadlines,
    notifying: Notifying,
    /// For how long the oldest notification had waited at the last tick.
    pub behind: Duration,
    /// Until then a resource keeps its subscriptions, even if its account has only other sessions.
    awaits_resources_until: Duration,
    slowest: Slowest,
    /// Searches that wait for partners, by the id of the request to the partners. They count as gatherings.
    partner_searches: BTreeMap<String, partner_search::PartnerSearch>,
    /// Requests that wait for the reply to a relation query, by the number of the query.
    parked: HashMap<u64, Parked>,
    /// Services whose root collection has a subscriber, with the root's incarnation.
    rooted: BTreeMap<BareJid, u64>,
    /// Devices without a subscription that have sent directed presence to accounts here, by account. No set is empty.
    directed_presence: BTreeMap<BareJid, BTreeSet<Jid>>,
    /// Nodes that are being closed, or whose creation waits for a place in a quota.
    closing: BTreeMap<NodeAddress, Closing>,
    /// `None` until it has begun.
    office_check: Option<offices::OfficeCheck>,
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
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.session(sender) else {
            return;
        };
        let domain = session.is_domain().then(|| session.full.bare());
        let (session, settled, identity) = (session.id, session.inbound.settled, session.identity.clone());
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
            identity,
        };
        match self.destination_of(&mut forward) {
            Err(error) => self.engine.bounce(sender, frame, &stanza, error, io),
            Ok(Asked::Nothing) => self.engine.settle(sender, frame, None, io),
            Ok(Asked::Service(content)) => {
                let result = stanza.result(content.as_ref());
                self.engine.settle(sender, frame, Some(result), io);
            }
            Ok(Asked::Node(address)) => {
                let shard = self.engine.config().map.shard_of(address.slot());
                if self.has_room_for(sender, &forward, &[shard], io)
                    && let Some(from) = &stanza.from
                {
                    let mut transaction = Transaction::of(&from.to_bare());
                    transaction.cause(Effect::Forward(shard, forward));
                    self.engine.finish(transaction, io);
                }
            }
            Ok(Asked::All(question)) => {
                if self.engine.gatherings_of(gathering::KIND) >= self.engine.config().limits.pubsub.gatherings_max {
                    io.count_refusal(RefusalReason::GatheringsFull);
                    let error = StanzaError::resource_constraint();
                    return self.engine.bounce(sender, frame, &stanza, error, io);
                }
                let shards: Vec<ShardId> = (0..self.engine.config().map.shards()).map(ShardId).collect();
                if !self.has_room_for(sender, &forward, &shards, io) {
                    return;
                }
                forward.query = None;
                let merging = Merging::new(question, shards.len(), self.engine.config());
                let share = match merging.share_of(&stanza) {
                    Ok(share) => gathering::with_stanza(&forward, share),
                    Err(error) => return self.engine.bounce(sender, frame, &stanza, error, io),
                };
                let Some(from) = &stanza.from else { return };
                let (request, merging) = (forward, Ok(merging));
                let gathering = Gathering {
                    kind: gathering::KIND,
                    account: from.to_bare(),
                    collector: Box::new(Answers::Shards { request, merging }).into(),
                };
                let requests = shards.into_iter().map(|shard| (shard, share.clone()));
                self.engine.gather(gathering, requests.collect(), io);
            }
        }
    }

    /// Whether there is room for forwards to these shards; otherwise the stanza is bounced.
    fn has_room_for(&mut self, sender: SessionIndex, forward: &Forward, shards: &[ShardId], io: &mut Io<'_>) -> bool {
        let others = shards.iter().filter(|shard| **shard != self.engine.id()).count();
        let room = others == 0 || self.engine.peers().forwards() + others <= self.engine.config().limits.forwards_max;
        if !room {
            io.count_refusal(RefusalReason::ForwardsFull);
            let error = StanzaError::resource_constraint();
            self.engine.bounce(sender, forward.frame, &forward.stanza, error, io);
        }
        room
    }
}
