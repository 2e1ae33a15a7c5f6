//! The registry as operators see it: all things, whether they are public or not.

use std::collections::BTreeMap;

use heronry_broker::browse;
use heronry_xmpp::xep::iot::NodeRef;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{TagValue, ThingRef};
use crate::{
    api::{Page, Paging, Time, non_empty},
    browsing::Wanted,
    service::AdminService,
};

/// Which things are listed.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ThingSearch {
    /// A part of an address, a node, an owner or the value of a tag, in any case.
    pub search: String,
    /// Only things that have a position.
    pub positioned: bool,
    /// Without it: all domains that the caller sees.
    pub domain: String,
}

/// A device, or a node behind one, that is in the registry.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Thing {
    /// Its account.
    pub address: String,
    /// Its id behind a concentrator; null for the device itself.
    pub node: Option<String>,
    /// That node's data source.
    pub source: Option<String>,
    /// That node's partition.
    pub partition: Option<String>,
    /// The account that has claimed it.
    pub owner: Option<String>,
    /// Whether the searches of clients find it.
    pub public: bool,
    /// What it says about itself, such as `SN` and `MAN`. Its `KEY` is never among them.
    pub tags: BTreeMap<String, TagValue>,
    /// Whether tags and position are left out, because it has no `KEY` and they would be enough to claim it.
    tags_are_secret: bool,
    /// From its tags `LAT`, `LON` and `ALT`.
    position: Option<Position>,
}

/// A place on the earth.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Position {
    /// Degrees north.
    latitude: f64,
    /// Degrees east.
    longitude: f64,
    /// Metres.
    altitude: Option<f64>,
}

/// A thing with its twin.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ThingDetails {
    /// Its entry in the registry.
    #[serde(flatten)]
    pub thing: Thing,
    /// Whether its account has a connection.
    pub connected: bool,
    /// The last value of each field, in the order of their names.
    pub twin: Vec<TwinField>,
}

/// A value that a thing has reported.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TwinField {
    /// Such as `Temperature`.
    pub name: String,
    /// As the thing has written it.
    pub value: String,
    /// Such as `°C`.
    pub unit: Option<String>,
    /// Whether its owner can set it.
    pub writable: bool,
    /// Why its value, which is then empty, is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
    /// When the broker got it.
    pub at: Time,
}

impl AdminService {
    /// A page of things, without their twins.
    pub(crate) async fn list_things(&self, query: ThingSearch, paging: Paging) -> Result<Page<Thing>, Status> {
        let wanted = Wanted {
            domain: query.domain,
            text: query.search,
            needs_position: query.positioned,
        };
        let from = paging.position()?;
        let (mut things, next) = self.things(&wanted, from, paging.limit).await?;
        things.sort_by(|one, other| one.name.address.cmp(&other.name.address));
        Ok(Page::new(things, next).map(Thing::from))
    }

    /// A thing with its twin.
    pub(crate) async fn show_thing(&self, query: ThingRef) -> Result<ThingDetails, Status> {
        let node = NodeRef {
            id: query.node,
            source: query.source,
            partition: query.partition,
        };
        let mut thing = self.thing(&query.address, node).await?;
        let twin = std::mem::take(&mut thing.twin).into_iter().map(|field| TwinField {
            name: field.name,
            value: field.value,
            unit: non_empty(field.unit),
            writable: field.is_writable,
            unknown: field.unknown,
            at: Time(field.received),
        });
        Ok(ThingDetails {
            twin: twin.collect(),
            connected: thing.is_connected,
            thing: thing.into(),
        })
    }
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
