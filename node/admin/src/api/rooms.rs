//! Routes for rooms.

use heronry_broker::browse;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Json, Operation, Page, Paging, Path, Problem, Query, non_empty};
use crate::{
    Role::{Operator, Reader},
    browsing::Wanted,
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let all = [
        Operation::new("GET /rooms", "list_rooms", Reader, list, "List or search rooms")
            .grpc(&["RoomList"])
            .details("Whether they are public or not, in no particular order."),
        Operation::new("GET /rooms/{address}", "show_room", Reader, show, "Show a room").grpc(&["RoomShow"]),
        Operation::new("DELETE /rooms/{address}", "destroy_room", Operator, destroy, "Destroy a room")
            .grpc(&["RoomDestroy"])
            .details("Its archive goes with it, and its occupants are told."),
        Operation::new("GET /rooms/{address}/occupants", "list_occupants", Reader, occupants, "List a room's occupants")
            .grpc(&["RoomOccupants"])
            .details("Moderators come first."),
    ];
    all.map(Operation::checks_domain).into()
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct RoomSearch {
    /// A part of an address, a name or a description, in any case.
    search: String,
    /// A served domain such as `example.org`. Without it: all domains that the caller sees.
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
struct RoomPath {
    /// The room's address.
    #[schemars(example = &"hall@conference.example.org")]
    address: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Destruction {
    /// What the occupants are told.
    reason: String,
}

/// A chat room (XEP-0045).
#[derive(Serialize, JsonSchema)]
struct Room {
    /// Such as `hall@conference.example.org`.
    address: String,
    /// Its name, or the first part of its address.
    name: String,
    /// What its owner says about it.
    description: Option<String>,
    /// What is being talked about.
    subject: Option<String>,
    /// The account that has made it.
    creator: Option<String>,
    /// The number of its occupants.
    occupants: u32,
    /// Those that hold of `persistent`, `public`, `members_only`, `moderated`, `password_protected`, `non_anonymous`,
    /// `archived`, and `locked` (it waits for its first configuration).
    features: Vec<String>,
}

/// A user in a room.
#[derive(Serialize, JsonSchema)]
struct Occupant {
    /// Its name in the room.
    nickname: String,
    /// The real address of its newest client.
    address: String,
    /// `moderator`, `participant` or `visitor`.
    role: String,
    /// `owner`, `admin`, `member` or `none`.
    affiliation: String,
}

async fn list(admin: AdminService, Query(query): Query<RoomSearch>, paging: Paging) -> Result<Page<Room>, Problem> {
    let wanted = Wanted {
        domain: query.domain,
        text: query.search,
        ..Wanted::default()
    };
    let from = paging.position()?;
    let (mut rooms, next) = admin.rooms(&wanted, from, paging.limit).await?;
    rooms.sort_by(|one, other| one.address.cmp(&other.address));
    Ok(Page::new(rooms, next).map(Room::from))
}

async fn show(admin: AdminService, Path(path): Path<RoomPath>) -> Result<Json<Room>, Problem> {
    Ok(Json(admin.room(&path.address).await?.into()))
}

async fn occupants(admin: AdminService, Path(path): Path<RoomPath>, paging: Paging) -> Result<Page<Occupant>, Problem> {
    let from = paging.position()?;
    let (occupants, next) = admin.room_occupants_from(&path.address, from, paging.limit).await?;
    Ok(Page::new(occupants, next).map(|occupant| Occupant {
        nickname: occupant.nickname,
        address: occupant.address,
        role: occupant.role,
        affiliation: occupant.affiliation,
    }))
}

async fn destroy(
    admin: AdminService,
    Path(path): Path<RoomPath>,
    Query(query): Query<Destruction>,
) -> Result<(), Problem> {
    Ok(admin.destroy_room(&path.address, query.reason).await?)
}

impl From<browse::Room> for Room {
    fn from(room: browse::Room) -> Self {
        Self {
            address: room.address,
            name: room.name,
            description: non_empty(room.description),
            subject: non_empty(room.subject),
            creator: non_empty(room.creator),
            occupants: room.occupants,
            features: room.features,
        }
    }
}
