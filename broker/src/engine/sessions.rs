//! The sessions of a shard: a slab, found by id, by account and by edge.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, Hash};
use std::ops::Range;
use std::time::Duration;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};

use crate::engine::session::Session;
use crate::link::{Conn, EdgeId, Origin, SessionId};

/// Where a session stands in the slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SessionIndex(u32);

/// A slab of sessions: an idle one costs its record, its addresses and two index entries.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    slab: Vec<Option<Box<Session>>>,
    free: Vec<SessionIndex>,
    /// The indexes hold no keys: those are in the records.
    by_id: HashTable<Entry>,
    /// Accounts with one session, which are nearly all.
    by_account: HashTable<Entry>,
    /// Accounts with more, oldest first.
    by_shared_account: HashMap<Box<str>, Vec<SessionIndex>>,
    hasher: DefaultHashBuilder,
    /// When detached sessions end.
    until: BTreeSet<(u64, SessionIndex)>,
    /// Sessions that remember what their devices were given, and when that is looked at next.
    remembering: VecDeque<(Duration, SessionId)>,
    /// Those that have been looked up since the test kit counted them.
    #[cfg(test)]
    pub(crate) touched: std::cell::RefCell<hashbrown::HashSet<SessionIndex>>,
}

/// How often is looked at what devices were given.
const LOOK_AT_GIVEN: Duration = Duration::from_secs(60);

/// Sessions looked at in one tick.
const LOOKED_AT: usize = 1024;

/// An entry of an index. It keeps its hash, so that a table grows without reading every record.
#[derive(Debug)]
struct Entry {
    hash: u32,
    place: SessionIndex,
}

impl Entry {
    fn insert(self, index: &mut HashTable<Self>) {
        index.insert_unique(widen(self.hash), self, |entry| widen(entry.hash));
    }

    fn remove(self, index: &mut HashTable<Self>) {
        if let Ok(entry) = index.find_entry(widen(self.hash), |entry| entry.place == self.place) {
            entry.remove();
        }
    }
}

/// The table uses the lowest and the highest bits of a hash.
fn widen(hash: u32) -> u64 {
    (u64::from(hash) << 32) | u64::from(hash)
}

impl Sessions {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// How many have no socket.
    pub(super) fn detached(&self) -> usize {
        self.until.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionIndex, &Session)> {
        // A slab never holds more than u32::MAX sessions: see `insert`.
        self.slab
            .iter()
            .enumerate()
            .filter_map(|(n, session)| Some((SessionIndex(n as u32), session.as_deref()?)))
    }

    /// Those with these numbers, of all that there can be ([`is_beyond`](Self::is_beyond)).
    pub(crate) fn numbered(&self, numbers: Range<u32>) -> impl Iterator<Item = &Session> {
        let end = (numbers.end as usize).min(self.slab.len());
        let slab = self.slab.get(numbers.start as usize..end);
        slab.into_iter().flatten().filter_map(Option::as_deref)
    }

    /// Whether there may be sessions with this number or a greater one.
    pub(crate) fn is_beyond(&self, number: u32) -> bool {
        (number as usize) < self.slab.len()
    }

    pub(crate) fn get(&self, place: SessionIndex) -> Option<&Session> {
        #[cfg(test)]
        self.touched.borrow_mut().insert(place);
        self.slab.get(place.0 as usize)?.as_deref()
    }

    pub(crate) fn get_mut(&mut self, place: SessionIndex) -> Option<&mut Session> {
        #[cfg(test)]
        self.touched.get_mut().insert(place);
        self.slab.get_mut(place.0 as usize)?.as_deref_mut()
    }

    pub(crate) fn find(&self, id: SessionId) -> Option<SessionIndex> {
        self.look_up(&self.by_id, id, |session| session.id == id).copied()
    }

    fn look_up<'i>(
        &self,
        index: &'i HashTable<Entry>,
        key: impl Hash,
        has_key: impl Fn(&Session) -> bool,
    ) -> Option<&'i SessionIndex> {
        let hash = self.hasher.hash_one(key) as u32;
        let matches = |entry: &Entry| entry.hash == hash && self.get(entry.place).is_some_and(&has_key);
        index.find(widen(hash), matches).map(|entry| &entry.place)
    }

    fn entry(&self, key: impl Hash, place: SessionIndex) -> Entry {
        let hash = self.hasher.hash_one(key) as u32;
        Entry { hash, place }
    }

    /// The session, if that connection of that edge holds it.
    pub(super) fn at(&self, id: SessionId, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let place = self.find(id)?;
        let session = self.get(place)?;
        (session.edge == edge && session.conn == conn && session.is_attached()).then_some(place)
    }

    /// The sessions of an account, oldest first.
    pub(crate) fn of_account(&self, bare: &str) -> &[SessionIndex] {
        match self.look_up(&self.by_account, bare, |session| session.full.bare_str() == bare) {
            Some(place) => std::slice::from_ref(place),
            None => self.by_shared_account.get(bare).map_or(&[], Vec::as_slice),
        }
    }

    /// Replaces the list of an account's sessions.
    fn set_account(&mut self, bare: &str, places: Vec<SessionIndex>) {
        match *self.of_account(bare) {
            [] => {}
            [only] => self.entry(bare, only).remove(&mut self.by_account),
            _ => drop(self.by_shared_account.remove(bare)),
        }
        match places[..] {
            [] => {}
            [only] => self.entry(bare, only).insert(&mut self.by_account),
            _ => drop(self.by_shared_account.insert(bare.into(), places)),
        }
    }

    /// The session of an account with this resource.
    pub(crate) fn of_resource(&self, bare: &str, resource: &str) -> Option<SessionIndex> {
        let mut places = self.of_account(bare).iter().copied();
        places.find(|place| {
            self.get(*place)
                .is_some_and(|session| session.full.resource() == resource)
        })
    }

    /// The sessions an edge holds, with their connections.
    pub(super) fn of_edge(&self, edge: EdgeId) -> Vec<(SessionId, Conn)> {
        let held = self
            .iter()
            .filter(|(_, session)| session.edge == edge && session.is_attached());
        held.map(|(_, session)| (session.id, session.conn)).collect()
    }

    /// The session's device has been given these, and has confirmed it.
    pub(super) fn note_given(
        &mut self,
        place: SessionIndex,
        origins: impl IntoIterator<Item = Origin>,
        elapsed: Duration,
    ) {
        let Some(session) = self.get_mut(place) else { return };
        let began = session.given.is_none();
        session.note_given(origins, elapsed);
        if began && session.given.is_some() {
            let id = session.id;
            self.remembering.push_back((elapsed + LOOK_AT_GIVEN, id));
        }
    }

    /// Forgets what devices were given so long ago that nobody will send it again.
    pub(super) fn forget_given(&mut self, elapsed: Duration) {
        for _ in 0..LOOKED_AT {
            let Some((_, id)) = self.remembering.pop_front_if(|(due, _)| *due <= elapsed) else {
                return;
            };
            let session = self.find(id).and_then(|place| self.get_mut(place));
            if session.is_some_and(|session| session.forget_given(elapsed)) {
                self.remembering.push_back((elapsed + LOOK_AT_GIVEN, id));
            }
        }
    }

    pub(super) fn insert(&mut self, session: Session, elapsed: Duration) -> SessionIndex {
        if session.given.is_some() {
            self.remembering.push_back((elapsed + LOOK_AT_GIVEN, session.id));
        }
        let (id, full) = (session.id, session.full.clone());
        let place = self.free.pop().unwrap_or_else(|| {
            self.slab.push(None);
            SessionIndex(u32::try_from(self.slab.len() - 1).expect("a process cannot hold 2^32 sessions"))
        });
        if let Some(free) = self.slab.get_mut(place.0 as usize) {
            *free = Some(Box::new(session));
        }
        if let Some(former) = self.find(id) {
            self.entry(id, former).remove(&mut self.by_id);
        }
        self.entry(id, place).insert(&mut self.by_id);
        let mut places = self.of_account(full.bare_str()).to_vec();
        // A new leader hears first of those that are attached, however old they are.
        let is_younger = |other: &SessionIndex| self.get(*other).is_some_and(|other| other.id > id);
        let position = places.iter().position(is_younger).unwrap_or(places.len());
        places.insert(position, place);
        self.set_account(full.bare_str(), places);
        place
    }

    pub(super) fn remove(&mut self, place: SessionIndex) -> Option<Session> {
        let full = self.get(place)?.full.clone();
        let others = self.of_account(full.bare_str()).iter().filter(|other| **other != place);
        self.set_account(full.bare_str(), others.copied().collect());
        let session = *self.slab.get_mut(place.0 as usize)?.take()?;
        self.free.push(place);
        self.entry(session.id, place).remove(&mut self.by_id);
        if let Some(until) = session.detached_until() {
            self.until.remove(&(until, place));
        }
        Some(session)
    }

    /// Notes when a detached session ends.
    pub(super) fn ends_at(&mut self, place: SessionIndex, until: u64) {
        self.until.insert((until, place));
    }

    /// A detached session is attached again.
    pub(super) fn goes_on(&mut self, place: SessionIndex, until: u64) {
        self.until.remove(&(until, place));
    }

    /// A detached session whose time is over.
    pub(super) fn overdue(&self, now: u64) -> Option<SessionIndex> {
        self.until
            .first()
            .filter(|(until, _)| *until <= now)
            .map(|(_, place)| *place)
    }
}
