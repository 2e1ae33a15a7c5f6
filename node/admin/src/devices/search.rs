//! Search for devices in pages: as a scan finds them, or the first ones in an order.

use std::{collections::BTreeMap, time::Duration};

use heronry_broker::{
    devices::{
        self, Protocol, Search,
        conditions::{Field, Value},
    },
    mqtt::link::client_id,
    tables::SHARD_SLOTS,
};
use heronry_node_runtime::incidents::split;
use heronry_xmpp::{hex, jid::Jid};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use tonic::Status;

use super::{scan::Scan, time};
use crate::{Time, api::non_empty, service::AdminService};

/// After this time a page without an order begins no further slice.
const PAGE_TIME: Duration = Duration::from_millis(200);

const LIMIT_DEFAULT: u32 = 50;

/// Devices in a page.
pub const LIMIT_MAX: u32 = 1000;

/// Bytes of the devices that are held to be sorted, about. Full: the last ones are left for another scan.
const SORTED_BYTES_MAX: usize = 32 << 20;

/// Pages in which a client identifier is looked for.
const PAGES_FOR_CLIENT: usize = 50;

/// The bytes of a position before those of a row's name: a slot and a table.
const NAMELESS_BYTES: usize = 3;

/// Which devices are wanted, and which page of them.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeviceSearch {
    /// A part of an account's name, an MQTT client identifier or an XMPP resource, in any letter case.
    pub search: Option<String>,
    /// Only devices of this domain.
    pub domain: Option<String>,
    /// Only devices with a connection, or only those without.
    pub online: Option<bool>,
    /// Conditions that all hold, such as `offline_for>1d`, `reported.battery<20` or `tag.FIRMWARE<1.10.0`.
    #[serde(default, rename = "where")]
    pub conditions: Vec<String>,
    /// Find the devices that are left out because their version cannot be compared, in place of those that match.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomparable: bool,
    /// The field by which they are sorted, such as `name`; descending with `-` before it. Missing values are last.
    pub sort: Option<String>,
    /// Fields whose values are wanted, such as `tag.FIRMWARE`; 32 at most.
    #[serde(default)]
    pub field: Vec<String>,
    /// The `next` of the page before, whose other parameters were the same.
    pub cursor: Option<String>,
    /// The most items in the page; 50 without it.
    #[schemars(range(min = 1, max = 1000))]
    #[serde(default, deserialize_with = "limit")]
    pub limit: Option<u32>,
}

/// A page of a search. It is no snapshot.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FoundDevices {
    /// The devices of this page.
    pub items: Vec<FoundDevice>,
    /// The `cursor` of the next page; null after the last.
    pub next: Option<String>,
    /// How much has been searched, from 0 to 1.
    pub progress: f64,
    /// The devices of all pages; null unless they are sorted.
    pub total: Option<u64>,
    /// The devices that this page leaves out because their version cannot be compared; if they are sorted, those of all pages.
    #[serde(default)]
    pub incomparable: u64,
}

/// A session, an account that has none, or a client of which only incidents are known.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FoundDevice {
    /// The `device` of the other operations.
    pub device: String,
    /// Its account.
    pub account: String,
    /// The MQTT client identifier or the XMPP resource; null for an account.
    pub client: Option<String>,
    /// `mqtt`, `xmpp` or `gateway`; null when that is not known.
    pub protocol: Option<String>,
    /// Whether it has a connection.
    pub online: bool,
    /// When it last connected, disconnected or tried to; null when it never has.
    pub since: Option<Time>,
    /// Whether it is an account without sessions that is disabled.
    pub disabled: bool,
    /// The IP address of its last login.
    pub address: Option<String>,
    /// The value of each `field`; null if it is missing. A duration is its seconds, and roles have blanks between them.
    #[serde(default)]
    pub values: BTreeMap<String, Json>,
}

/// The first devices in an order, behind some place in it.
#[derive(Default)]
pub(super) struct Sorted {
    /// By their places.
    pub(super) devices: BTreeMap<Vec<u8>, devices::FoundDevice>,
    /// The place of the last one, if others follow.
    pub(super) next: Option<Vec<u8>>,
    total: u64,
    incomparable: u64,
}

impl DeviceSearch {
    /// The field by which it is sorted, and whether descending.
    pub(super) fn order(&self) -> Option<(&str, bool)> {
        let sort = self.sort.as_deref().filter(|sort| !sort.is_empty())?;
        Some(sort.strip_prefix('-').map_or((sort, false), |field| (field, true)))
    }
}

impl AdminService {
    /// One page of a search.
    pub(crate) async fn search_devices(&self, request: DeviceSearch) -> Result<FoundDevices, Status> {
        let (mut scan, deadline) = (Scan::new(self, &request)?, Instant::now() + PAGE_TIME);
        let limit = request.limit.map_or(LIMIT_DEFAULT, |limit| limit.min(LIMIT_MAX)) as usize;
        let foreign =
            || Status::invalid_argument("the cursor is not one of this list: use the `next` of the page before");
        let mut cursor = hex::decode(request.cursor.as_deref().unwrap_or_default()).ok_or_else(foreign)?;
        if let Some((_, is_descending)) = request.order() {
            // Durations keep their places from page to page, since all count from the time of the first.
            if cursor.is_empty() {
                cursor.extend(scan.search.now.to_be_bytes());
            }
            let (now, after) = cursor.split_first_chunk().ok_or_else(foreign)?;
            scan.search.now = u64::from_be_bytes(*now);
            let sorted = Sorted::of(scan, is_descending, after, limit).await?;
            return Ok(FoundDevices {
                items: sorted
                    .devices
                    .into_values()
                    .map(|it| described(it, &request.field))
                    .collect(),
                next: sorted.next.map(|last| hex::encode(&[&now[..], &last].concat())),
                progress: 1.0,
                total: Some(sorted.total),
                incomparable: sorted.incomparable,
            });
        }
        if !cursor.is_empty() && Search::slot_of(&cursor).is_none_or(|slot| slot >= SHARD_SLOTS) {
            return Err(foreign());
        }
        scan.search.from = cursor;
        let mut items = Vec::new();
        loop {
            let found = scan.read(limit - items.len()).await?;
            items.extend(found.into_iter().map(|it| described(it, &request.field)));
            // A position within a table names a row, which may be of another domain unless it was found.
            let is_late = Instant::now() >= deadline && scan.search.from.len() <= NAMELESS_BYTES;
            if scan.is_over || is_late || items.len() >= limit {
                let next = (!scan.is_over).then(|| hex::encode(&scan.search.from));
                return Ok(FoundDevices {
                    items,
                    next,
                    progress: scan.progress(),
                    total: None,
                    incomparable: scan.incomparable,
                });
            }
        }
    }

    /// The only client with exactly this identifier or resource.
    pub(super) async fn client_named(&self, client: &str) -> Result<Option<Jid>, Status> {
        let mut request = DeviceSearch {
            search: Some(client.to_owned()),
            limit: Some(LIMIT_MAX),
            ..DeviceSearch::default()
        };
        let mut found = Vec::new();
        for _ in 0..PAGES_FOR_CLIENT {
            let page = self.search_devices(request.clone()).await?;
            let named = page
                .items
                .into_iter()
                .filter(|device| device.client.as_deref() == Some(client));
            found.extend(named.map(|found| found.device));
            request.cursor = page.next;
            if request.cursor.is_none() || found.len() > 1 {
                break;
            }
        }
        match &found[..] {
            [one, other, ..] => Err(Status::invalid_argument(format!(
                "several devices are called {client:?}, such as {one} and {other}: name one of them"
            ))),
            found => Ok(found.first().and_then(|address| Jid::parse(address).ok())),
        }
    }
}

impl Sorted {
    /// Reads a whole scan, and keeps `limit` devices at most.
    pub(super) async fn of(mut scan: Scan, is_descending: bool, after: &[u8], limit: usize) -> Result<Self, Status> {
        let size = |place: &[u8], device: &devices::FoundDevice| {
            place.len() + size_of_val(device) + prost::Message::encoded_len(device)
        };
        let (mut sorted, mut bytes, mut first_left_out) = (Self::default(), 0, None);
        let field: Option<Field> = scan.search.fields.last().and_then(|name| name.parse().ok());
        while !scan.is_over {
            for device in scan.read(LIMIT_MAX as usize).await? {
                sorted.total += 1;
                let place = place(&device, field.as_ref(), is_descending);
                if &place[..] > after && first_left_out.as_ref().is_none_or(|end| place < *end) {
                    bytes += size(&place, &device);
                    sorted.devices.insert(place, device);
                }
                while (sorted.devices.len() > limit || bytes > SORTED_BYTES_MAX)
                    && let Some((last, device)) = sorted.devices.pop_last()
                {
                    bytes -= size(&last, &device);
                    first_left_out = Some(last);
                }
            }
        }
        sorted.incomparable = scan.incomparable;
        sorted.next = first_left_out.and_then(|_| sorted.devices.keys().next_back().cloned());
        Ok(sorted)
    }
}

/// Bytes that are in the order of the devices' last values, and differ for any two devices.
fn place(device: &devices::FoundDevice, field: Option<&Field>, is_descending: bool) -> Vec<u8> {
    let value = device.values.last().and_then(|cell| cell.value.as_ref());
    let mut place = match field.zip(value).map(|(field, value)| field.sort_key(value)) {
        Some(key) if is_descending => key.into_iter().map(|byte| !byte).collect(),
        Some(key) => key,
        None => vec![u8::MAX],
    };
    place.extend_from_slice(device.address.as_bytes());
    place.extend([0, u8::from(device.is_mqtt)]);
    place
}

pub(super) fn described(found: devices::FoundDevice, fields: &[String]) -> FoundDevice {
    let (account, resource) = split(&found.address);
    let protocol = match found.protocol() {
        // An older program does not name it.
        Protocol::Unknown if found.is_mqtt => Protocol::Mqtt,
        Protocol::Unknown if !resource.is_empty() => Protocol::of_resource(resource),
        named => named,
    };
    let client = if protocol == Protocol::Mqtt {
        client_id(resource)
    } else {
        resource.into()
    };
    let values = found.values.into_iter().map(|cell| as_json(cell.value));
    FoundDevice {
        client: non_empty(client.into_owned()),
        protocol: protocol.name().map(str::to_owned),
        account: account.to_owned(),
        device: found.address,
        online: found.is_online,
        since: time(found.since),
        disabled: found.is_disabled,
        address: found.remote.and_then(|remote| Some(remote.address()?.to_string())),
        values: fields.iter().cloned().zip(values).collect(),
    }
}

pub(super) fn as_json(value: Option<Value>) -> Json {
    match value {
        None => Json::Null,
        Some(Value::Text(text)) => text.into(),
        Some(Value::Number(number)) if number.fract() == 0.0 && number.abs() < 1e18 => (number as i64).into(),
        Some(Value::Number(number)) => number.into(),
        Some(Value::Time(time)) => json!(Time(time)),
    }
}

/// Reads a limit. One beyond its bounds is a mistake of form.
fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    match Option::<u32>::deserialize(deserializer)? {
        limit @ (None | Some(1..=LIMIT_MAX)) => Ok(limit),
        Some(_) => Err(D::Error::custom(format!("it is from 1 to {LIMIT_MAX}"))),
    }
}
