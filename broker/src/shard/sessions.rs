//! The sessions of a shard: a slab, found by id, by account and by edge.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use crate::link::{Conn, EdgeId, Origin, SessionId};
use crate::session::Session;

/// Where a session stands in the slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SessionIndex(u32);

/// A slab of sessions: an idle one costs its record, its addresses and two index entries.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    slab: Vec<Option<Session>>,
    free: Vec<SessionIndex>,
    by_id: HashMap<SessionId, SessionIndex>,
    /// The sessions of each account that has any, oldest first.
    by_account: HashMap<Box<str>, SessionIndexes>,
    /// When detached sessions end.
    until: BTreeSet<(u64, SessionIndex)>,
    /// Sessions that remember what their devices were given, and when that is looked at next.
    remembering: VecDeque<(Duration, SessionId)>,
}

/// How often is looked at what devices were given.
const LOOK_AT_GIVEN: Duration = Duration::from_secs(60);

/// Sessions looked at in one tick.
const LOOKED_AT: usize = 1024;

/// Nearly always one.
#[derive(Debug)]
enum SessionIndexes {
    One(SessionIndex),
    Many(Vec<SessionIndex>),
}

impl SessionIndexes {
    fn as_slice(&self) -> &[SessionIndex] {
        match self {
            Self::One(place) => std::slice::from_ref(place),
            Self::Many(places) => places,
        }
    }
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
            .filter_map(|(n, session)| Some((SessionIndex(n as u32), session.as_ref()?)))
    }

    /// Those with these numbers, of all that there can be ([`is_beyond`](Self::is_beyond)).
    pub(crate) fn numbered(&self, numbers: Range<u32>) -> impl Iterator<Item = &Session> {
        let end = (numbers.end as usize).min(self.slab.len());
        let slab = self.slab.get(numbers.start as usize..end);
        slab.into_iter().flatten().filter_map(Option::as_ref)
    }

    /// Whether there may be sessions with this number or a greater one.
    pub(crate) fn is_beyond(&self, number: u32) -> bool {
        (number as usize) < self.slab.len()
    }

    pub(crate) fn get(&self, place: SessionIndex) -> Option<&Session> {
        self.slab.get(place.0 as usize)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, place: SessionIndex) -> Option<&mut Session> {
        self.slab.get_mut(place.0 as usize)?.as_mut()
    }

    pub(crate) fn find(&self, id: SessionId) -> Option<SessionIndex> {
        self.by_id.get(&id).copied()
    }

    /// The session, if that connection of that edge holds it.
    pub(super) fn at(&self, id: SessionId, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let place = self.find(id)?;
        let session = self.get(place)?;
        (session.edge == edge && session.conn == conn && session.is_attached()).then_some(place)
    }

    /// The sessions of an account, oldest first.
    pub(crate) fn of_account(&self, bare: &str) -> &[SessionIndex] {
        self.by_account.get(bare).map_or(&[], SessionIndexes::as_slice)
    }

    /// The session of an account with this resource.
    pub(crate) fn of_resource(&self, bare: &str, resource: &str) -> Option<SessionIndex> {
        let mut places = self.of_account(bare).iter().copied();
        places.find(|place| {
            self.get(*place)
                .is_some_and(|session| session.full.resource() == resource)
        })
    }

    /// The sessions an edge holds.
    pub(super) fn of_edge(&self, edge: EdgeId) -> Vec<SessionIndex> {
        let held = self
            .iter()
            .filter(|(_, session)| session.edge == edge && session.is_attached());
        held.map(|(place, _)| place).collect()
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
        let (id, bare) = (session.id, Box::from(session.full.bare_str()));
        let place = self.free.pop().unwrap_or_else(|| {
            self.slab.push(None);
            SessionIndex(u32::try_from(self.slab.len() - 1).expect("a process cannot hold 2^32 sessions"))
        });
        if let Some(free) = self.slab.get_mut(place.0 as usize) {
            *free = Some(session);
        }
        self.by_id.insert(id, place);
        let mut places = match self.by_account.get(&bare) {
            Some(places) => places.as_slice().to_vec(),
            None => {
                self.by_account.insert(bare, SessionIndexes::One(place));
                return place;
            }
        };
        // A new leader hears first of those that are attached, however old they are.
        let is_younger = |other: &SessionIndex| self.get(*other).is_some_and(|other| other.id > id);
        let position = places.iter().position(is_younger).unwrap_or(places.len());
        places.insert(position, place);
        self.by_account.insert(bare, SessionIndexes::Many(places));
        place
    }

    pub(super) fn remove(&mut self, place: SessionIndex) -> Option<Session> {
        let session = self.slab.get_mut(place.0 as usize)?.take()?;
        self.free.push(place);
        self.by_id.remove(&session.id);
        let bare = session.full.bare_str();
        let left: Vec<SessionIndex> = self
            .of_account(bare)
            .iter()
            .copied()
            .filter(|other| *other != place)
            .collect();
        match left.as_slice() {
            [] => {
                self.by_account.remove(bare);
            }
            [one] => {
                self.by_account.insert(bare.into(), SessionIndexes::One(*one));
            }
            _ => {
                self.by_account.insert(bare.into(), SessionIndexes::Many(left));
            }
        }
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
