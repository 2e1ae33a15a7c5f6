//! Browsing in the Admin service: how shards are asked, and the things and rooms of a domain or of all.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use heronry_broker::{
    browse::{Browse, Browsed, Browsing, Destruction, Occupant, PageOf, Room, Search, Thing, ThingName},
    shard::{Administer, Administered, Inspect},
};
use heronry_node_control::{ShardOfMap, Target, patiently};
use heronry_xmpp::{
    jid::{self, BareJid},
    xep::iot::NodeRef,
    xml::are_chars,
};
use tokio::time::Instant;
use tonic::Status;

use super::{
    Role,
    service::{AdminService, Replies},
};

/// How long a search goes on for one page, about. The page then has what is found so far.
const SEARCH_TIME: Duration = Duration::from_millis(200);

/// Where a page begins: a [`ShardOfMap`], and a place that only the shard understands.
pub(super) type Position = (u16, Vec<u8>);

/// A part of a list, and where the next one begins.
pub(super) type Part<T> = (Vec<T>, Option<Position>);

/// Which things or rooms are meant.
#[derive(Clone, Debug, Default)]
pub(super) struct Wanted {
    /// Empty: all that the caller sees.
    pub(super) domain: String,
    /// A part of an address, a name or a tag, in any case.
    pub(super) text: String,
    /// Only things that have a position.
    pub(super) needs_position: bool,
}

impl AdminService {
    /// A page of things, without their twins.
    pub(super) async fn things(
        &self,
        wanted: &Wanted,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Part<Thing>, Status> {
        let things = |found: Browsed| found.things;
        self.search_shards(wanted, from, limit, Browse::Things, things).await
    }

    /// A thing with its twin.
    pub(super) async fn thing(&self, address: &str, node: NodeRef) -> Result<Thing, Status> {
        let account = self.reachable(address, "", Role::Reader)?;
        let address = account.to_string();
        let found = self.read_at(&account, Browse::Thing(ThingName { address, node }));
        let thing = found.await?.and_then(|mut found| found.things.pop());
        thing.ok_or_else(|| Status::not_found(format!("{account} has registered no such thing")))
    }

    /// A page of rooms.
    pub(super) async fn rooms(
        &self,
        wanted: &Wanted,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Part<Room>, Status> {
        let rooms = |found: Browsed| found.rooms;
        self.search_shards(wanted, from, limit, Browse::Rooms, rooms).await
    }

    /// One room.
    pub(super) async fn room(&self, address: &str) -> Result<Room, Status> {
        let room = self.room_address(address, Role::Reader)?;
        let found = self.read_at(&room, Browse::Room(room.to_string())).await?;
        found
            .and_then(|mut found| found.rooms.pop())
            .ok_or_else(|| no_room(&room))
    }

    /// A page of a room's occupants.
    pub(super) async fn room_occupants_from(
        &self,
        address: &str,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Part<Occupant>, Status> {
        let room = self.room_address(address, Role::Reader)?;
        let request = Browse::Occupants(page_of(room.as_str(), from, limit));
        let found = self.read_at(&room, request).await?.ok_or_else(|| no_room(&room))?;
        Ok((found.occupants, found.next.map(|next| (0, next.to_vec()))))
    }

    /// Removes a room with its archive, and tells its occupants.
    pub(super) async fn destroy_room(&self, address: &str, reason: String) -> Result<(), Status> {
        let room = self.room_address(address, Role::Operator)?;
        if !are_chars(&reason) {
            return Err(Status::invalid_argument("the reason has a character that XML lacks"));
        }
        let domain = &room.domain()[self.config().muc.service.len() + 1..];
        self.audit_in(domain, "destroy-room", room.as_str());
        let request = Browse::Destroy(Destruction {
            room: room.to_string(),
            reason,
        });
        let found = self.browse(Target::Slot(jid::slot(room.as_str())), request).await?;
        found.map(drop).ok_or_else(|| no_room(&room))
    }

    /// The served domain of this name, if the caller has the role there. Without a name it is the caller's own, or else
    /// the first.
    pub(super) fn domain_for(&self, named: &str, role: Role) -> Result<String, Status> {
        let own = self.caller().domain.as_deref().filter(|_| named.is_empty());
        let named = own.unwrap_or(named);
        let prepared = BareJid::new(None, named).ok();
        self.caller().require(role, prepared.as_ref().map(BareJid::as_str))?;
        self.served_domain(named)
    }

    /// As [`Self::domain_for`] a reader, but without a name a caller for the whole cluster gets `None`: all domains.
    pub(super) fn domain_or_all(&self, named: &str) -> Result<Option<String>, Status> {
        let is_one = !named.is_empty() || self.caller().domain.is_some();
        is_one.then(|| self.domain_for(named, Role::Reader)).transpose()
    }

    /// Asks a shard once. `None`: it has no such topic, thing or room.
    pub(super) async fn browse(&self, shard: Target, request: Browse) -> Result<Option<Browsed>, Status> {
        browsed(self.ask_shard(shard, administer(request)).await?)
    }

    /// As [`Self::browse`], for a request that may be repeated while the shard has no leader.
    pub(super) async fn browse_patiently(&self, shard: Target, request: Browse) -> Result<Option<Browsed>, Status> {
        browsed(patiently(|| self.broker().ask_shard(shard, administer(request.clone()))).await?)
    }

    async fn read_at(&self, entity: &BareJid, request: Browse) -> Result<Option<Browsed>, Status> {
        let shard = Target::Slot(jid::slot(entity.as_str()));
        self.browse_patiently(shard, request).await
    }

    /// Asks shard after shard until the page is full or its time is over.
    pub(super) async fn search_shards<T>(
        &self,
        wanted: &Wanted,
        from: Option<Position>,
        limit: usize,
        request: fn(Search) -> Browse,
        items: fn(Browsed) -> Vec<T>,
    ) -> Result<Part<T>, Status> {
        let (domain, map) = (self.domain_or_all(&wanted.domain)?, self.shard_map()?);
        let (first, mut from) = from.unwrap_or_else(|| (ShardOfMap::first(&map).0, Vec::new()));
        let (mut next, mut page) = (Some(ShardOfMap(first)), Vec::new());
        let until = Instant::now() + SEARCH_TIME;
        while let Some(shard) = next {
            if page.len() >= limit || (Instant::now() >= until && !from.is_empty()) {
                return Ok((page, Some((shard.0, from))));
            }
            let search = Search {
                domain: domain.clone(),
                text: wanted.text.trim().to_lowercase(),
                needs_position: wanted.needs_position,
                from: from.into(),
                limit: number(limit - page.len()),
            };
            let found = self.browse_patiently(shard.into(), request(search)).await?;
            let found = found.unwrap_or_default();
            (next, from) =
                (found.next.as_ref()).map_or_else(|| (shard.next(&map), Vec::new()), |at| (Some(shard), at.to_vec()));
            page.extend(items(found));
        }
        Ok((page, None))
    }

    fn room_address(&self, text: &str, role: Role) -> Result<BareJid, Status> {
        self.reachable(text, &format!("{}.", self.config().muc.service), role)
    }

    /// An address whose domain is `label` and a domain at which the caller has the role. A name alone is one of the
    /// caller's own domain, or of the first.
    fn reachable(&self, text: &str, label: &str, role: Role) -> Result<BareJid, Status> {
        let whole = match text.contains('@') {
            true => text.to_owned(),
            false => format!("{text}@{label}{}", self.domain_for("", role)?),
        };
        let address = BareJid::parse(&whole).ok();
        let Some(address) = address.filter(|address| address.domain().starts_with(label)) else {
            let sentence = format!("{text:?} is not an address such as NAME@{label}DOMAIN");
            return Err(Status::invalid_argument(sentence));
        };
        self.domain_for(&address.domain()[label.len()..], role)?;
        Ok(address)
    }
}

/// All parts of a list; one is asked for when the one before has been sent.
pub(super) fn parts<T, F>(mut part: impl FnMut(Option<Position>) -> F + Send + 'static) -> Replies<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<Part<T>, Status>> + Send + 'static,
{
    let parts = stream::try_unfold(Some(None), move |from: Option<Option<Position>>| {
        let asked = from.map(&mut part);
        async move {
            let Some(asked) = asked else { return Ok(None) };
            let (items, next) = asked.await?;
            Ok(Some((items, next.map(Some))))
        }
    });
    parts.boxed()
}

/// Names a page of what a topic or a room has.
pub(super) fn page_of(entity: &str, from: Option<Position>, limit: usize) -> PageOf {
    PageOf {
        entity: entity.to_owned(),
        from: from.unwrap_or_default().1.into(),
        limit: number(limit),
    }
}

pub(super) fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn administer(request: Browse) -> Administer {
    Administer::Inspect(Inspect::Browse(Browsing { what: Some(request) }))
}

fn browsed(answer: Administered) -> Result<Option<Browsed>, Status> {
    let found = match answer {
        Administered::Unknown => return Ok(None),
        Administered::Findings(findings) => findings.browsed,
        _ => None,
    };
    match found {
        Some(Browsed {
            refusal: Some(sentence),
            ..
        }) => Err(Status::failed_precondition(sentence)),
        Some(found) => Ok(Some(found)),
        None => Err(Status::internal("a shard has not answered what it was asked")),
    }
}

fn no_room(room: &BareJid) -> Status {
    Status::not_found(format!("there is no room {room}"))
}
