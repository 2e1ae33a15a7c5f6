//! Visits: the rooms that a client is in, shared by handles and the driver, which shows them what comes from those
//! rooms.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use heronry_xmpp::{
    jid::{BareJid, FullJid},
    stanza::{IqType, Kind, MessageType, Stanza},
    xep::{
        muc::{Role, UNARCHIVED},
        stanza_ids,
    },
};
use tokio::sync::oneshot;

use super::{
    JoinOptions, Occupant,
    catching_up::{Cursor, QUERY_ID, recovered},
};
use crate::{Options, RequestError, delivery::Courier, receiving::Duplicates};

type Entered = Result<Occupant, RequestError>;

#[derive(Debug, Default)]
pub(crate) struct Visits {
    rooms: Mutex<BTreeMap<BareJid, Visit>>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Visit {
    /// Our occupant JID.
    own: FullJid,
    options: JoinOptions,
    /// Our own presence has come in this session.
    is_inside: bool,
    /// The call that enters for the first time.
    joining: Option<oneshot::Sender<Entered>>,
    occupants: BTreeMap<FullJid, Occupant>,
    occupants_max: usize,
    cursor: Cursor,
    /// Messages that the application has had: apart, so that a long catch-up does not displace the live ones that it
    /// ends with.
    live: Duplicates,
    recovered: Duplicates,
}

/// What becomes of a message of a room that we are in.
pub(crate) enum Heard {
    /// The application gets it.
    New(Box<Stanza>, Seen),
    /// The application has had it, or has sent it.
    Known,
}

/// What is remembered of a message once the application has it: until then the server may send it again.
#[derive(Debug)]
pub(crate) struct Seen {
    visits: Arc<Visits>,
    room: BareJid,
    key: Option<u64>,
    archive_id: Option<String>,
    is_recovered: bool,
}

impl Seen {
    pub(crate) fn remember(self) {
        let mut rooms = self.visits.rooms();
        let Some(visit) = rooms.get_mut(&self.room) else { return };
        let memory = if self.is_recovered {
            &mut visit.recovered
        } else {
            &mut visit.live
        };
        if let Some(key) = self.key {
            memory.remember(key);
        }
        if self.archive_id.is_some() && !visit.cursor.is_behind {
            visit.cursor.last = self.archive_id;
        }
    }
}

impl Visits {
    pub(super) fn begin(&self, own: FullJid, options: &JoinOptions, client: &Options) -> oneshot::Receiver<Entered> {
        let (joining, entered) = oneshot::channel();
        let memory = || Duplicates::new(client.limits.remembered_max, client.duplicates_window);
        let visit = Visit {
            own,
            options: options.clone(),
            is_inside: false,
            joining: Some(joining),
            occupants: BTreeMap::new(),
            occupants_max: client.limits.contacts_max,
            cursor: Cursor::new(),
            live: memory(),
            recovered: memory(),
        };
        self.rooms().insert(visit.own.bare(), visit);
        entered
    }

    /// Returns our occupant JID, if there was a visit.
    pub(super) fn end(&self, room: &BareJid) -> Option<FullJid> {
        self.rooms().remove(room).map(|visit| visit.own)
    }

    pub(super) fn occupants(&self, room: &BareJid) -> Vec<Occupant> {
        self.rooms()
            .get(room)
            .iter()
            .flat_map(|visit| visit.occupants.values().cloned())
            .collect()
    }

    /// The client is closed.
    pub(crate) fn close(&self) {
        self.rooms().clear();
    }

    /// A session has replaced the one that was in the rooms. Returns the presences that enter them again.
    pub(crate) fn enter_again(&self) -> Vec<Stanza> {
        let again = |visit: &mut Visit| {
            visit.is_inside = false;
            visit.occupants.clear();
            visit.cursor.is_behind = visit.joining.is_none();
            visit.options.presence(
                &visit.own,
                if visit.cursor.is_behind {
                    0
                } else {
                    visit.options.history
                },
            )
        };
        self.rooms().values_mut().map(again).collect()
    }

    /// Notes a presence. If it is part of entering a room, and no event, returns the request that follows from it, if
    /// any.
    pub(crate) fn take_presence(&self, presence: &Stanza) -> Option<Option<Stanza>> {
        let (room, mut rooms) = (presence.from.as_ref()?.to_bare(), self.rooms());
        let visit = rooms.get_mut(&room)?;
        if let Some(error) = presence.stanza_error().filter(|_| !visit.is_inside) {
            // An error means that the call does not wait any more.
            let _ = rooms
                .remove(&room)?
                .joining?
                .send(Err(RequestError::Refused(Box::new(error))));
            return Some(None);
        }
        let occupant = Occupant::read(presence)?;
        let is_present = occupant.role != Role::None;
        visit.occupants.remove(&occupant.address);
        if is_present && visit.occupants.len() < visit.occupants_max {
            visit.occupants.insert(occupant.address.clone(), occupant.clone());
        }
        if occupant.is_own && is_present {
            visit.own = occupant.address.clone();
        }
        if !visit.is_inside {
            return Some(if occupant.is_own && is_present {
                visit.entered(occupant)
            } else {
                None
            });
        }
        if occupant.is_own && !is_present && occupant.new_nick.is_none() {
            rooms.remove(&room);
        }
        None
    }

    /// Takes the answer to a query of ours, and returns the next query.
    pub(crate) fn take_answer(&self, answer: &Stanza) -> Option<Stanza> {
        let room = answer
            .from
            .as_ref()
            .filter(|from| from.is_bare() && answer.id.as_deref() == Some(QUERY_ID))?
            .to_bare();
        let mut rooms = self.rooms();
        let cursor = &mut rooms.get_mut(&room)?.cursor;
        (cursor.is_behind && cursor.page_ended(answer)).then(|| cursor.query(&room))
    }

    /// `None`: it was not said in a room that we are in.
    pub(crate) fn take_message(self: &Arc<Self>, stanza: &Stanza, courier: Option<&Courier>) -> Option<Heard> {
        let (room, mut rooms) = (stanza.from.as_ref()?.to_bare(), self.rooms());
        let visit = rooms.get_mut(&room)?;
        let is_recovered = stanza.kind != Kind::Message(MessageType::Groupchat);
        let message = match is_recovered {
            true if stanza.from.as_ref()?.is_bare() => recovered(&stanza.root_element().ok()?, &room)?,
            true => return None,
            false => stanza.clone(),
        };
        let (content, author) = (message.root_element().ok()?, message.from.as_ref()?);
        let id_in = |name, by| {
            content
                .children()
                .find(|child| child.is(name, stanza_ids::NS) && child.attr("by") == by)?
                .attr("id")
        };
        let stanza_id = id_in("stanza-id", Some(room.as_str()));
        let key = id_in("origin-id", None)
            .or(stanza_id)
            .map(|id| self.hasher.hash_one((author.as_str(), id)));
        let is_repeat = key.is_some_and(|key| visit.live.contains(key) || visit.recovered.contains(key));
        let is_own = author.as_str() == visit.own.as_str();
        drop(rooms);
        let is_reflection = is_own
            && courier
                .zip(message.id.as_deref())
                .is_some_and(|(courier, id)| courier.received(id, author));
        let archive_id = stanza_id.filter(|id| !id.starts_with(UNARCHIVED)).map(str::to_owned);
        let seen = Seen {
            visits: Arc::clone(self),
            room,
            key,
            archive_id,
            is_recovered,
        };
        if is_repeat || is_reflection {
            seen.remember();
            return Some(Heard::Known);
        }
        Some(Heard::New(Box::new(message), seen))
    }

    fn rooms(&self) -> MutexGuard<'_, BTreeMap<BareJid, Visit>> {
        self.rooms.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Visit {
    /// Our own presence has come. Returns what a session asks for that has entered by itself.
    fn entered(&mut self, own: Occupant) -> Option<Stanza> {
        self.is_inside = true;
        let (room, is_new) = (own.address.bare(), own.has_created_room);
        if self.joining.take().is_some_and(|joining| joining.send(Ok(own)).is_ok()) {
            return None;
        }
        if is_new {
            self.cursor = Cursor::new();
            return Some(Stanza::iq(IqType::Set, "configure", Some(&self.options.config.to_query())).with_to(room));
        }
        self.cursor.is_behind.then(|| self.cursor.query(&room))
    }
}
