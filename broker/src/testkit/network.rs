//! Messages under way: in order between any two, and lost when one of them dies.

use std::collections::{BTreeMap, VecDeque};

use heronry_broker_engine::link::{EdgeId, ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard};

/// Somebody who sends or receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Party {
    /// A device, by its place.
    Device(usize),
    /// One life of an edge.
    Edge(EdgeId),
    /// A shard, wherever it is evaluated.
    Shard(ShardId),
    /// A follower of a shard, which may have led, as the process it is in.
    Former(EdgeId),
}

/// What is under way.
#[derive(Debug)]
pub(super) enum Parcel {
    /// Bytes of a stream, of the device's n-th socket.
    Bytes(u32, Vec<u8>),
    /// The end of that socket.
    End(u32),
    ToShard(Term, ToShard),
    ToEdge(Term, ToEdge),
    /// An edge hears that the shard takes nothing more in that term.
    Paused(Term),
    /// The sender's term, and the one in which it knows the receiver.
    ToPeer(Term, Term, ToPeer),
    PeerLeads(Term),
    /// From the replica in that process.
    ToReplica(EdgeId, Term, ToReplica),
    /// A shard hears that an edge is dead.
    Died(EdgeId),
}

/// All links between all parties.
#[derive(Debug, Default)]
pub(super) struct Network {
    /// Each parcel has its number among all.
    links: BTreeMap<(Party, Party), VecDeque<(u64, Parcel)>>,
    sent: u64,
    /// How many parcels were neither from a device nor for one.
    pub(super) between_nodes: usize,
    /// A shard gets the parcels of all shards in the order in which they were sent, as within one process.
    pub(super) has_one_inbox: bool,
}

impl Network {
    pub(super) fn send(&mut self, from: Party, to: Party, parcel: Parcel) {
        self.sent += 1;
        self.between_nodes += usize::from(!matches!((from, to), (Party::Device(_), _) | (_, Party::Device(_))));
        self.links.entry((from, to)).or_default().push_back((self.sent, parcel));
    }

    /// The links on which something is under way.
    pub(super) fn busy(&self) -> impl Iterator<Item = (Party, Party)> + '_ {
        let fronts = || {
            self.links
                .iter()
                .filter_map(|(link, parcels)| Some((*link, parcels.front()?.0)))
        };
        let inbox = |link: (Party, Party)| {
            matches!(link, (Party::Shard(_), Party::Shard(_)))
                .then_some(link.1)
                .filter(|_| self.has_one_inbox)
        };
        let is_next = move |(link, number): &(_, u64)| {
            inbox(*link).is_none()
                || !fronts().any(|(other, earlier)| inbox(other) == inbox(*link) && earlier < *number)
        };
        fronts().filter(is_next).map(|(link, _)| link)
    }

    pub(super) fn receive(&mut self, link: (Party, Party)) -> Option<Parcel> {
        Some(self.links.get_mut(&link)?.pop_front()?.1)
    }

    /// Nothing reaches this party any more; what it has sent arrives only if `keep`.
    pub(super) fn dies(&mut self, party: Party, keep: bool) {
        self.links
            .retain(|(from, to), _| *to != party && (keep || *from != party));
    }

    /// What is under way on a link is lost.
    pub(super) fn forget(&mut self, link: (Party, Party)) {
        self.links.remove(&link);
    }

    /// What `from` has sent is lost.
    pub(super) fn forget_from(&mut self, party: Party) {
        self.links.retain(|(from, _), _| *from != party);
    }
}
