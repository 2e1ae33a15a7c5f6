//! An audience in memory: the members that a node, a room or a topic has in one shard, in slices by their keys.
//!
//! A slice is what the shard delivers in one step. A change drops the slice that it falls into, which is then built
//! again when a fan-out reaches it. So memory is never ahead of its source, and never needs more work than reading does.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::Changes;
use crate::actors::subscriber::Subscriber;
use crate::engine::SessionIndex;
use crate::link::mqtt::Options;
use crate::link::{Addressee, EdgeId, SessionId, rooms};
use heronry_rows::Key;
use heronry_xmpp::jid::Jid;

/// How many of the following slices a new one can take in. Slices that changes have left small are merged in that way.
const MERGED_MAX: usize = 8;

/// The slices that are in memory, by their first keys. They do not overlap.
#[derive(Debug, Default)]
pub(super) struct Audience {
    slices: BTreeMap<Key, Arc<Slice>>,
    bytes: usize,
}

/// All members in a range of keys. In an audience, those at one edge are adjacent.
#[derive(Clone, Debug)]
pub struct Slice {
    /// The first key of the range.
    pub from: Key,
    /// The first key after the range; `None` for the last slice.
    pub next: Option<Key>,
    /// In the order in which they are notified.
    pub members: Vec<Member>,
}

/// One recipient of a fan-out.
#[derive(Clone, Debug)]
pub enum Member {
    /// An address with all its subscriptions to a pubsub node, of which there is at least one.
    Subscriber(Vec<Subscriber>, Option<Shortcut>),
    /// A client in a room.
    Listener(Listener),
    /// An MQTT client: its subscriptions that match the topic, each with its key in the shard's index, and the edge that
    /// it had when the slice was built.
    Client(Arc<[(Box<str>, Options)]>, Option<EdgeId>),
}

/// The one session that gets a subscriber's notifications unchanged. The shard checks it before each use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortcut {
    /// The edge that holds the session.
    pub edge: EdgeId,
    /// Its place in the shard's table, which another session may have by now.
    pub index: SessionIndex,
    /// The session that has to be at that place.
    pub session: SessionId,
    /// The address that is subscribed.
    pub to: Addressee,
    /// Notifications up to this number precede the subscription.
    pub since: u64,
}

/// A client in a room.
#[derive(Clone, Debug)]
pub struct Listener {
    /// Its real JID.
    pub jid: Jid,
    /// `None`: a client of another domain.
    pub session: Option<SessionId>,
    /// The edge that its session had when the slice was built.
    pub edge: Option<EdgeId>,
    /// Its occupant.
    pub seat: rooms::Seat,
}

/// What the shard has found out while it delivered a slice.
#[derive(Debug)]
pub enum Update {
    /// The members of a [`Gap`].
    Slice(Slice),
    /// Shortcuts that have changed, by their positions in the slice with this first key.
    Shortcuts(Key, Vec<(usize, Option<Shortcut>)>),
}

/// A place in an audience at which no slice begins.
#[derive(Debug)]
pub struct Gap {
    /// The key at which the missing slice begins.
    pub from: Key,
    /// The first keys of the slices that follow.
    followers: Vec<Key>,
}

impl Gap {
    /// A gap without regard to the slices that follow.
    pub fn at(from: Key) -> Self {
        let followers = Vec::new();
        Self { from, followers }
    }

    /// The slice of the members that begin here, in the order of their keys; `next` is the key after them. It ends where
    /// a following slice begins if one does, so that those stay of use.
    pub fn fill(self, members: Vec<(Key, Member)>, next: Option<Key>) -> Slice {
        let next = next.map(|next| self.followers.into_iter().rfind(|first| *first <= next).unwrap_or(next));
        let is_within = |(key, _): &(Key, Member)| next.as_ref().is_none_or(|next| key < next);
        let members = members.into_iter().take_while(is_within);
        Slice {
            from: self.from,
            members: members.map(|(_, member)| member).collect(),
            next,
        }
    }
}

impl Member {
    /// Members are sorted by this. An edge expects the notification for an account before that for its resource.
    fn group(&self) -> (bool, Option<EdgeId>) {
        match self {
            Self::Subscriber(subscriptions, shortcut) => (
                subscriptions.iter().any(|subscription| !subscription.jid.is_bare()),
                shortcut.map(|shortcut| shortcut.edge),
            ),
            Self::Listener(listener) => (false, listener.edge),
            Self::Client(_, edge) => (false, *edge),
        }
    }

    fn bytes(&self) -> usize {
        let heap = match self {
            Self::Subscriber(subscriptions, _) => subscriptions.iter().map(Subscriber::bytes).sum(),
            Self::Listener(listener) => listener.jid.as_str().len() + listener.seat.nick.len(),
            Self::Client(subscriptions, _) => subscriptions.iter().map(|it| size_of_val(it) + it.0.len()).sum(),
        };
        size_of::<Self>() + heap
    }
}

impl Slice {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.members.iter().map(Member::bytes).sum::<usize>()
    }

    /// Whether a key is in its range.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.from[..] <= *key && self.next.as_ref().is_none_or(|next| *key < next[..])
    }

    fn ends_after(&self, key: &Key) -> bool {
        self.next.as_ref().is_none_or(|next| key < next)
    }
}

impl Audience {
    /// The memory that it holds, as an estimate.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The slice that begins at this key.
    pub(super) fn slice(&self, from: &Key) -> Option<&Arc<Slice>> {
        self.slices.get(from)
    }

    pub(super) fn gap(&self, from: Key) -> Gap {
        let followers = self.slices.range::<Key, _>((Bound::Excluded(&from), Bound::Unbounded));
        Gap {
            followers: followers.map(|(first, _)| first.clone()).take(MERGED_MAX).collect(),
            from,
        }
    }

    /// Groups a slice by edge, and keeps it in place of those that it overlaps if the audience stays within `bytes_max`.
    pub(super) fn keep(&mut self, mut slice: Slice, bytes_max: usize) -> Arc<Slice> {
        self.forget(&slice.from);
        while let Some((first, _)) = self.slices.range::<Key, _>(&slice.from..).next()
            && slice.ends_after(first)
        {
            self.forget(&first.clone());
        }
        slice.members.sort_by_cached_key(Member::group);
        let (bytes, slice) = (slice.bytes(), Arc::new(slice));
        if self.bytes + bytes <= bytes_max {
            self.bytes += bytes;
            self.slices.insert(slice.from.clone(), Arc::clone(&slice));
        }
        slice
    }

    pub(super) fn note(&mut self, update: Update, bytes_max: usize) {
        match update {
            Update::Slice(slice) => drop(self.keep(slice, bytes_max)),
            Update::Shortcuts(from, shortcuts) => {
                let Some(slice) = self.slices.get_mut(&from).map(Arc::make_mut) else {
                    return;
                };
                for (position, found) in shortcuts {
                    if let Some(Member::Subscriber(_, shortcut)) = slice.members.get_mut(position) {
                        *shortcut = found;
                    }
                }
                slice.members.sort_by_cached_key(Member::group);
            }
        }
    }

    pub(super) fn change(&mut self, changes: Changes) {
        match changes {
            Changes::Keys(keys) => keys.iter().for_each(|key| self.forget(key)),
            Changes::All => *self = Self::default(),
        }
    }

    /// Drops the slice that has this key.
    fn forget(&mut self, key: &Key) {
        let before = self.slices.range::<Key, _>(..=key).next_back();
        if let Some((first, slice)) = before.filter(|(_, slice)| slice.ends_after(key)) {
            self.bytes -= slice.bytes();
            self.slices.remove(&first.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::link::NodeId;
    use crate::testkit::Seed;

    const LIMIT: usize = 8;

    fn key(n: usize) -> Key {
        format!("d{n:04}@example.org").into_bytes().into()
    }

    fn listener(key: &Key) -> (Key, Member) {
        let listener = Listener {
            jid: Jid::parse(std::str::from_utf8(key).unwrap()).unwrap(),
            session: None,
            edge: Some(EdgeId {
                node: NodeId(u64::from(key[4] % 3)),
                start: 1,
            }),
            seat: rooms::Seat::default(),
        };
        (key.clone(), Member::Listener(listener))
    }

    /// A fan-out: whom it reaches, and how many slices it had to build.
    fn fan_out(audience: &mut Audience, source: &BTreeSet<Key>, bytes_max: usize) -> (Vec<Key>, usize) {
        let (mut reached, mut built, mut next) = (Vec::new(), 0, Some(Key::new()));
        while let Some(from) = next {
            let slice = audience.slice(&from).cloned().unwrap_or_else(|| {
                built += 1;
                let mut rest = source.range(from.clone()..);
                let members = rest.by_ref().take(LIMIT).map(listener).collect();
                let slice = audience.gap(from).fill(members, rest.next().cloned());
                audience.keep(slice, bytes_max)
            });
            assert!(slice.members.is_sorted_by_key(Member::group));
            for member in &slice.members {
                let Member::Listener(listener) = member else { panic!() };
                reached.push(Key::from(listener.jid.as_str().as_bytes().to_vec()));
            }
            next = slice.next.clone();
        }
        reached.sort();
        (reached, built)
    }

    #[test]
    fn a_changing_audience_stays_whole_and_a_change_costs_two_slices() {
        let (mut audience, mut seed) = (Audience::default(), Seed::new(1));
        let mut source: BTreeSet<_> = (0..100).map(|n| key(n * 4)).collect();
        assert_eq!(fan_out(&mut audience, &source, usize::MAX).1, 13);
        assert_eq!(fan_out(&mut audience, &source, usize::MAX).1, 0);
        for _ in 0..1000 {
            let changed = key(seed.below(400));
            if !source.remove(&changed) {
                source.insert(changed.clone());
            }
            audience.change(Changes::Keys(vec![changed]));
            let (reached, built) = fan_out(&mut audience, &source, usize::MAX);
            assert_eq!(reached, Vec::from_iter(source.clone()));
            assert!((1..=2).contains(&built), "{built}");
            assert!(audience.slices.len() <= source.len() / 2, "it falls apart");
        }
        let bytes: usize = audience.slices.values().map(|slice| slice.bytes()).sum();
        assert_eq!(audience.bytes(), bytes);
    }

    #[test]
    fn what_does_not_fit_is_built_for_each_fan_out() {
        let (mut audience, source) = (Audience::default(), (0..80).map(key).collect());
        fan_out(&mut audience, &source, usize::MAX);
        let half = audience.bytes() / 2;
        audience.change(Changes::All);
        for expected in [10, 5, 5] {
            let (reached, built) = fan_out(&mut audience, &source, half);
            assert_eq!((reached.len(), built, audience.bytes()), (80, expected, half));
        }
    }
}
