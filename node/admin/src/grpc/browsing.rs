//! Replies of gRPC about live views, things and rooms.

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_broker::browse;
use heronry_proto::browse::{
    Occupant, Occupants, Publish, Room, Rooms, SearchRequest, Thing, ThingRequest, Things, WatchReply, WatchRequest,
};
use heronry_xmpp::xep::iot::NodeRef;
use tonic::Status;

use crate::{
    Role,
    browsing::{Wanted, parts},
    service::{AdminService, Replies},
    topics::Watched,
};

/// Entries in one reply.
const PAGE: usize = 256;

pub(super) async fn watch(admin: &AdminService, request: WatchRequest) -> Result<Replies<WatchReply>, Status> {
    let label = format!("{}.", admin.config().pubsub.service);
    let service = admin.topics_of(request.service.trim_start_matches(label.as_str()), Role::Reader)?;
    let polls = admin.watch_topics(&service, &request.filter).await?;
    Ok(polls.map_ok(watch_reply).boxed())
}

pub(super) fn things(admin: AdminService, request: SearchRequest) -> Replies<Things> {
    let wanted = wanted(request);
    let pages = parts(move |from| {
        let (admin, wanted) = (admin.clone(), wanted.clone());
        async move { admin.things(&wanted, from, PAGE).await }
    });
    let reply = |things: Vec<browse::Thing>| Things {
        things: things.into_iter().map(thing).collect(),
    };
    pages.map_ok(reply).boxed()
}

pub(super) async fn one_thing(admin: &AdminService, request: ThingRequest) -> Result<Thing, Status> {
    let node = NodeRef {
        id: request.node,
        source: request.source,
        partition: request.partition,
    };
    admin.thing(&request.address, node).await.map(thing)
}

pub(super) fn rooms(admin: AdminService, request: SearchRequest) -> Replies<Rooms> {
    let wanted = wanted(request);
    let pages = parts(move |from| {
        let (admin, wanted) = (admin.clone(), wanted.clone());
        async move { admin.rooms(&wanted, from, PAGE).await }
    });
    let reply = |rooms: Vec<browse::Room>| Rooms {
        rooms: rooms.into_iter().map(room).collect(),
    };
    pages.map_ok(reply).boxed()
}

pub(super) fn occupants(admin: AdminService, address: String) -> Replies<Occupants> {
    let pages = parts(move |from| {
        let (admin, address) = (admin.clone(), address.clone());
        async move { admin.room_occupants_from(&address, from, PAGE).await }
    });
    let reply = |occupants: Vec<browse::Occupant>| Occupants {
        occupants: occupants.into_iter().map(occupant).collect(),
    };
    pages.map_ok(reply).boxed()
}

pub(super) fn room(room: browse::Room) -> Room {
    Room {
        address: room.address,
        name: room.name,
        subject: room.subject,
        occupants: room.occupants,
        features: room.features,
    }
}

fn wanted(SearchRequest { domain, text }: SearchRequest) -> Wanted {
    Wanted {
        domain,
        text,
        ..Wanted::default()
    }
}

fn watch_reply(watched: Watched) -> WatchReply {
    let publishes = watched.publications.into_iter().map(|value| Publish {
        topic: value.topic,
        payload: value.payload,
        bytes: value.bytes,
        qos: value.qos,
        retain: value.retain,
        publisher: value.publisher,
        at: value.at,
    });
    WatchReply {
        publishes: publishes.collect(),
        skipped: watched.skipped,
        interrupted_shards: watched.interrupted_shards.into_iter().map(u32::from).collect(),
    }
}

fn thing(thing: browse::Thing) -> Thing {
    let twin = thing.twin.into_iter().map(|field| {
        let value = format!("{} {}", field.value, field.unit);
        (field.name, value.trim_end().to_owned())
    });
    Thing {
        name: Some(ThingRequest {
            address: thing.name.address,
            node: thing.name.node.id,
            source: thing.name.node.source,
            partition: thing.name.node.partition,
        }),
        owner: thing.owner,
        public: thing.is_public,
        tags: thing.tags.into_iter().map(|tag| (tag.name, tag.value)).collect(),
        twin: twin.collect(),
    }
}

fn occupant(occupant: browse::Occupant) -> Occupant {
    Occupant {
        nickname: occupant.nickname,
        address: occupant.address,
        role: occupant.role,
        affiliation: occupant.affiliation,
    }
}
