//! Routes for the things of the registry.

use std::collections::BTreeMap;

use heronry_broker::browse;
use heronry_xmpp::xep::iot::NodeRef;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Json, Operation, Page, Paging, Path, Problem, Query, Time, non_empty};
use crate::{Role::Reader, browsing::Wanted, service::AdminService, things::TagValue};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /things", "list_things", Reader, list, "List or search things")
            .grpc(&["ThingList"])
            .details("Whether they are public or not, in no particular order.")
            .checks_domain(),
        Operation::new("GET /things/{address}", "show_thing", Reader, show, "Show a thing")
            .grpc(&["ThingShow"])
            .details("A thing is an account, so the operations on accounts and devices apply to it.")
            .checks_domain(),
    ]
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ThingSearch {
    /// A part of an address, a node, an owner or the value of a tag, in any case.
    search: String,
    /// Only things that have a position.
    positioned: bool,
    /// Without it: all domains that the caller sees.
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ThingPath {
    /// The thing's account.
    #[schemars(example = &"lamp@example.org")]
    pub(super) address: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct NodeQuery {
    /// The id of a node behind a concentrator. Without it: the device itself.
    pub(super) node: String,
    /// That node's data source.
    pub(super) source: String,
    /// That node's partition.
    pub(super) partition: String,
}

/// A device, or a node behind one, that is in the registry.
#[derive(Serialize, JsonSchema)]
struct Thing {
    /// Its account.
    address: String,
    /// Its id behind a concentrator; null for the device itself.
    node: Option<String>,
    /// That node's data source.
    source: Option<String>,
    /// That node's partition.
    partition: Option<String>,
    /// The account that has claimed it.
    owner: Option<String>,
    /// Whether the searches of clients find it.
    public: bool,
    /// What it says about itself, such as `SN` and `MAN`. Its `KEY` is never among them.
    tags: BTreeMap<String, TagValue>,
    /// Whether tags and position are left out, because it has no `KEY` and they would be enough to claim it.
    tags_are_secret: bool,
    /// From its tags `LAT`, `LON` and `ALT`.
    position: Option<Position>,
}

/// A place on the earth.
#[derive(Serialize, JsonSchema)]
struct Position {
    /// Degrees north.
    latitude: f64,
    /// Degrees east.
    longitude: f64,
    /// Metres.
    altitude: Option<f64>,
}

/// A thing with its twin.
#[derive(Serialize, JsonSchema)]
struct ThingDetails {
    #[serde(flatten)]
    thing: Thing,
    /// Whether its account has a connection.
    connected: bool,
    /// The last value of each field, in the order of their names.
    twin: Vec<TwinField>,
}

/// A value that a thing has reported.
#[derive(Serialize, JsonSchema)]
struct TwinField {
    /// Such as `Temperature`.
    name: String,
    /// As the thing has written it.
    value: String,
    /// Such as `°C`.
    unit: Option<String>,
    /// Whether its owner can set it.
    writable: bool,
    /// When the broker got it.
    at: Time,
}

async fn list(admin: AdminService, Query(query): Query<ThingSearch>, paging: Paging) -> Result<Page<Thing>, Problem> {
    let wanted = Wanted {
        domain: query.domain,
        text: query.search,
        needs_position: query.positioned,
    };
    let from = paging.position()?;
    let (mut things, next) = admin.things(&wanted, from, paging.limit).await?;
    things.sort_by(|one, other| one.name.address.cmp(&other.name.address));
    Ok(Page::new(things, next).map(Thing::from))
}

async fn show(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<NodeQuery>,
) -> Result<Json<ThingDetails>, Problem> {
    let node = NodeRef {
        id: query.node,
        source: query.source,
        partition: query.partition,
    };
    let mut thing = admin.thing(&path.address, node).await?;
    let twin = std::mem::take(&mut thing.twin).into_iter().map(|field| TwinField {
        name: field.name,
        value: field.value,
        unit: non_empty(field.unit),
        writable: field.is_writable,
        at: Time(field.received),
    });
    Ok(Json(ThingDetails {
        twin: twin.collect(),
        connected: thing.is_connected,
        thing: thing.into(),
    }))
}

impl From<browse::Thing> for Thing {
    fn from(thing: browse::Thing) -> Self {
        let tags = thing.tags.into_iter().map(|tag| match tag.value.parse() {
            Ok(number) if tag.is_number => (tag.name, TagValue::Number(number)),
            _ => (tag.name, TagValue::Text(tag.value)),
        });
        let tags: BTreeMap<String, TagValue> = tags.collect();
        let number = |name: &str| match tags.get(name)? {
            TagValue::Number(number) => Some(*number),
            TagValue::Text(_) => None,
        };
        let position = number("LAT").zip(number("LON")).map(|(latitude, longitude)| Position {
            latitude,
            longitude,
            altitude: number("ALT"),
        });
        Self {
            address: thing.name.address,
            node: non_empty(thing.name.node.id),
            source: non_empty(thing.name.node.source),
            partition: non_empty(thing.name.node.partition),
            owner: non_empty(thing.owner),
            public: thing.is_public,
            tags,
            tags_are_secret: thing.are_tags_secret,
            position,
        }
    }
}
