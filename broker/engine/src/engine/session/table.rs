//! Session table of a shard: a slab, searched by id, by account and by edge.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, Hash};
use std::ops::Range;
use std::time::Duration;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};

use crate::engine::session::{Drain, Session};
use crate::engine::{Address, AllAwake, Awake};
use crate::link::{Conn, EdgeId, Origin, SessionId};
use heronry_xmpp::jid::Jid;

/// The index of a session in the slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionIndex(u32);

/// A slab of sessions: an idle one costs its record, its addresses and two hash table entries.
#[derive(Debug, Default)]
pub struct Sessions {
    slab: Vec<Place>,
    free: Vec<SessionIndex>,
    /// The hash tables hold no keys: those are in the records.
    by_id: HashTable<Entry>,
    /// Accounts with one session, which are nearly all.
    by_account: HashTable<Entry>,
    /// Accounts with more, oldest first.
    by_shared_account: HashMap<Box<str>, Vec<SessionIndex>>,
    hasher: DefaultHashBuilder,
    /// A bit for each index, which is set while that session may have deliveries of single stanzas in flight.
    busy: Vec<u64>,
    /// When detached sessions end.
    until: BTreeSet<(u64, SessionIndex)>,
    /// Sessions that remember their confirmed deliveries, each with the time of its next expiry check.
    remembering: VecDeque<(Duration, SessionId)>,
    /// Whether confirmed deliveries are remembered however old they are.
    keeps_given: bool,
    /// The changes of their numbers in this step.
    pub(crate) tally: crate::quotas::Tally,
    /// The sessions that have been looked up in this step, if the test kit checks it.
    #[cfg(feature = "testkit")]
    pub(in crate::engine) touched: Option<Box<crate::engine::probes::Touched>>,
}

/// A place in the slab.
#[derive(Debug, Default)]
struct Place {
    session: Option<Box<Session>>,
    /// The session may have changed since [`Sessions::take_changed`]. The flag is not in the record, so that a search reads none.
    is_changed: bool,
}

/// The period of the expiry check of remembered deliveries.
const LOOK_AT_GIVEN: Duration = Duration::from_secs(60);

/// The most sessions checked in one tick.
const LOOKED_AT: usize = 1024;

/// An entry of a hash table. It keeps its hash, so that the table grows without reading every record.
#[derive(Debug)]
struct Entry {
    hash: u32,
    index: SessionIndex,
}

impl Entry {
    fn insert(self, table: &mut HashTable<Self>) {
        table.insert_unique(widen(self.hash), self, |entry| widen(entry.hash));
    }

    fn remove(self, table: &mut HashTable<Self>) {
        if let Ok(entry) = table.find_entry(widen(self.hash), |entry| entry.index == self.index) {
            entry.remove();
        }
    }
}

/// The table uses the lowest and the highest bits of a hash.
fn widen(hash: u32) -> u64 {
    (u64::from(hash) << 32) | u64::from(hash)
}

impl Sessions {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The number of sessions without a socket.
    pub(crate) fn detached(&self) -> usize {
        self.until.len()
    }

    /// The sessions that may have a stanza of a device in flight, in the order of their indexes.
    pub(crate) fn busy(&self) -> impl Iterator<Item = (SessionIndex, &Session)> {
        let words = (0u32..).zip(&self.busy).filter(|(_, word)| **word != 0);
        let indexes = words.flat_map(|(at, word)| {
            let bits = (0..u64::BITS).filter(move |bit| (word >> bit) & 1 == 1);
            bits.map(move |bit| SessionIndex(at * u64::BITS + bit))
        });
        indexes.filter_map(|index| Some((index, self.slab.get(index.0 as usize)?.session.as_deref()?)))
    }

    /// Notes whether a session has deliveries in flight.
    #[inline]
    pub(crate) fn set_busy(&mut self, SessionIndex(index): SessionIndex, is_busy: bool) {
        if let Some(word) = self.busy.get_mut((index / u64::BITS) as usize) {
            let bit = index % u64::BITS;
            *word = (*word & !(1 << bit)) | (u64::from(is_busy) << bit);
        }
    }

    /// The sessions whose slab indexes are in this range ([`is_beyond`](Self::is_beyond) finds the end).
    pub(crate) fn numbered(&self, _: AllAwake, numbers: Range<u32>) -> impl Iterator<Item = &Session> {
        self.numbered_if_awake(numbers)
    }

    /// The same at any time, for a walk whose work is also done for each session that wakes later.
    pub fn numbered_if_awake(&self, numbers: Range<u32>) -> impl Iterator<Item = &Session> {
        let end = (numbers.end as usize).min(self.slab.len());
        let slab = self.slab.get(numbers.start as usize..end);
        slab.into_iter().flatten().filter_map(|place| place.session.as_deref())
    }

    /// The index with this number, and whether its session may have changed since the last call.
    pub(crate) fn take_changed(&mut self, number: u32) -> Option<(SessionIndex, bool)> {
        let place = self.slab.get_mut(number as usize)?;
        Some((SessionIndex(number), std::mem::take(&mut place.is_changed)))
    }

    /// Whether there may be sessions with this number or a greater one.
    pub(crate) fn is_beyond(&self, number: u32) -> bool {
        (number as usize) < self.slab.len()
    }

    #[inline]
    pub fn get(&self, index: SessionIndex) -> Option<&Session> {
        #[cfg(feature = "testkit")]
        if let Some(touched) = &self.touched {
            touched.note(index);
        }
        self.slab.get(index.0 as usize)?.session.as_deref()
    }

    pub(crate) fn get_mut(&mut self, index: SessionIndex) -> Option<&mut Session> {
        #[cfg(feature = "testkit")]
        if let Some(touched) = &self.touched {
            touched.note(index);
        }
        let place = self.slab.get_mut(index.0 as usize)?;
        place.is_changed = true;
        place.session.as_deref_mut()
    }

    /// The drain of a session, if it has one.
    pub(crate) fn drain_mut(&mut self, index: SessionIndex) -> Option<&mut Drain> {
        self.get_mut(index)?.drain.as_deref_mut()
    }

    /// Whether the session exists and has a property.
    pub(crate) fn is(&self, index: SessionIndex, property: impl FnOnce(&Session) -> bool) -> bool {
        self.get(index).is_some_and(property)
    }

    pub fn find(&self, id: SessionId) -> Option<SessionIndex> {
        self.look_up(&self.by_id, id, |session| session.id == id).copied()
    }

    fn look_up<'i>(
        &self,
        table: &'i HashTable<Entry>,
        key: impl Hash,
        has_key: impl Fn(&Session) -> bool,
    ) -> Option<&'i SessionIndex> {
        let hash = self.hasher.hash_one(key) as u32;
        let matches = |entry: &Entry| entry.hash == hash && self.get(entry.index).is_some_and(&has_key);
        table.find(widen(hash), matches).map(|entry| &entry.index)
    }

    fn entry(&self, key: impl Hash, index: SessionIndex) -> Entry {
        let hash = self.hasher.hash_one(key) as u32;
        Entry { hash, index }
    }

    /// The session, if that connection of that edge holds it.
    pub(crate) fn at(&self, id: SessionId, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let index = self.find(id)?;
        let session = self.get(index)?;
        (session.edge == edge && session.conn == conn && session.is_attached()).then_some(index)
    }

    /// The sessions of an account, oldest first.
    #[inline]
    pub fn of_account(&self, address: &Awake<impl Address>) -> &[SessionIndex] {
        self.of_account_if_awake(address.account())
    }

    /// The same for any account. One that sleeps seems to have no session.
    pub fn of_account_if_awake(&self, bare: &str) -> &[SessionIndex] {
        match self.look_up(&self.by_account, bare, |session| session.full.bare_str() == bare) {
            Some(index) => std::slice::from_ref(index),
            None => self.by_shared_account.get(bare).map_or(&[], Vec::as_slice),
        }
    }

    /// Replaces the list of an account's sessions.
    fn set_account(&mut self, bare: &str, indexes: Vec<SessionIndex>) {
        match *self.of_account_if_awake(bare) {
            [] => {}
            [only] => self.entry(bare, only).remove(&mut self.by_account),
            _ => drop(self.by_shared_account.remove(bare)),
        }
        match indexes[..] {
            [] => {}
            [only] => self.entry(bare, only).insert(&mut self.by_account),
            _ => drop(self.by_shared_account.insert(bare.into(), indexes)),
        }
    }

    /// Whether an account has more than one session. That is cheaper to know than its sessions.
    #[inline]
    pub(crate) fn has_several(&self, bare: &str) -> bool {
        !self.by_shared_account.is_empty() && self.by_shared_account.contains_key(bare)
    }

    /// The session of an account with this resource.
    pub fn of_resource(&self, account: &Awake<impl Address>, resource: &str) -> Option<SessionIndex> {
        let mut indexes = self.of_account(account).iter().copied();
        indexes.find(|index| self.is(*index, |session| session.full.resource() == resource))
    }

    /// The session that has this address, which a bare JID never is.
    #[inline]
    pub fn addressed(&self, address: Awake<&Jid>) -> Option<SessionIndex> {
        self.of_resource(&address, address.resource()?)
    }

    /// Remembers deliveries that the session's device has confirmed.
    pub(crate) fn note_given(
        &mut self,
        index: SessionIndex,
        origins: impl IntoIterator<Item = Origin>,
        elapsed: Duration,
    ) {
        let keeps = self.keeps_given;
        let Some(session) = self.get_mut(index) else { return };
        let began = session.given.is_none();
        if keeps && let Some(given) = &mut session.given {
            given.prolong(elapsed);
        }
        session.note_given(origins, elapsed);
        if began && session.given.is_some() {
            let id = session.id;
            self.remembering.push_back((elapsed + LOOK_AT_GIVEN, id));
        }
    }

    /// Forgets confirmed deliveries that are too old to be repeated. None is while the shard `has_long_waits`.
    pub(crate) fn forget_given(&mut self, elapsed: Duration, has_long_waits: bool) {
        self.keeps_given = has_long_waits;
        if has_long_waits {
            return;
        }
        for _ in 0..LOOKED_AT {
            let Some((_, id)) = self.remembering.pop_front_if(|(due, _)| *due <= elapsed) else {
                return;
            };
            let session = self.find(id).and_then(|index| self.get_mut(index));
            if session.is_some_and(|session| session.forget_given(elapsed)) {
                self.remembering.push_back((elapsed + LOOK_AT_GIVEN, id));
            }
        }
    }

    pub(crate) fn insert(&mut self, session: Session, elapsed: Duration) -> SessionIndex {
        if session.given.is_some() {
            self.remembering.push_back((elapsed + LOOK_AT_GIVEN, session.id));
        }
        let (id, full, is_busy) = (session.id, session.full.clone(), session.outbound.bytes() > 0);
        self.tally.count_session(full.as_str(), true, 1);
        let index = self.free.pop().unwrap_or_else(|| {
            self.slab.push(Place::default());
            SessionIndex(u32::try_from(self.slab.len() - 1).expect("a process cannot hold 2^32 sessions"))
        });
        if let Some(free) = self.slab.get_mut(index.0 as usize) {
            (free.session, free.is_changed) = (Some(Box::new(session)), true);
        }
        self.busy.resize(self.slab.len().div_ceil(u64::BITS as usize), 0);
        self.set_busy(index, is_busy);
        if let Some(former) = self.find(id) {
            self.entry(id, former).remove(&mut self.by_id);
        }
        self.entry(id, index).insert(&mut self.by_id);
        let mut indexes = self.of_account_if_awake(full.bare_str()).to_vec();
        // A session that is adopted is inserted again.
        let is_younger = |other: &SessionIndex| self.get(*other).is_some_and(|other| other.id > id);
        let position = indexes.iter().position(is_younger).unwrap_or(indexes.len());
        indexes.insert(position, index);
        self.set_account(full.bare_str(), indexes);
        index
    }

    pub(crate) fn remove(&mut self, index: SessionIndex) -> Option<Session> {
        let full = self.get(index)?.full.clone();
        let others = self
            .of_account_if_awake(full.bare_str())
            .iter()
            .filter(|other| **other != index);
        self.set_account(full.bare_str(), others.copied().collect());
        let session = *self.slab.get_mut(index.0 as usize)?.session.take()?;
        self.free.push(index);
        self.entry(session.id, index).remove(&mut self.by_id);
        let was_detached = session
            .detached_until()
            .is_some_and(|until| self.until.remove(&(until, index)));
        self.tally.count_session(full.as_str(), !was_detached, -1);
        Some(session)
    }

    /// Notes when a detached session ends.
    pub(crate) fn ends_at(&mut self, index: SessionIndex, until: u64) {
        if self.until.insert((until, index)) {
            self.count_as(index, false);
        }
    }

    /// A detached session is attached again.
    pub(crate) fn goes_on(&mut self, index: SessionIndex, until: u64) {
        if self.until.remove(&(until, index)) {
            self.count_as(index, true);
        }
    }

    fn count_as(&mut self, index: SessionIndex, is_connected: bool) {
        if let Some(session) = self.slab.get(index.0 as usize).and_then(|place| place.session.as_ref()) {
            self.tally.count_session(session.full.as_str(), !is_connected, -1);
            self.tally.count_session(session.full.as_str(), is_connected, 1);
        }
    }

    /// A detached session whose time is over.
    pub(crate) fn overdue(&self, now: u64) -> Option<SessionIndex> {
        let (until, index) = *self.until.first()?;
        (until <= now).then_some(index)
    }
}
