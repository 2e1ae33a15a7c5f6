//! Search for devices: slices of one shard after another, for as long as a page may take.
//!
//! The slots are a ring. A search begins at the slot of the account that has exactly its text for a name, so that a
//! whole name is found at once.

use std::time::Duration;

use futures::future::try_join_all;
use heronry_broker::{
    devices::{self, Found, Search},
    identity,
    mqtt::link::client_id,
    shard::Inspect,
    tables::SHARD_SLOTS,
};
use heronry_node_control::ShardOfMap;
use heronry_node_runtime::incidents::split;
use heronry_proto::administer::IncidentQuery;
use heronry_xmpp::{
    hex,
    jid::{self, Jid},
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use tokio::time::Instant;
use tonic::Status;

use super::time;
use crate::{Role, Time, api::non_empty, service::AdminService};

/// After this time a page begins no further slice.
const PAGE_TIME: Duration = Duration::from_millis(200);

const LIMIT_DEFAULT: u32 = 50;
const LIMIT_MAX: u32 = 1000;

/// Bytes of the longest address.
const TEXT_BYTES_MAX: usize = 3071;

/// Clients without a session that a search finds by their incidents.
const REMEMBERED_MAX: usize = 10;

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
    /// The `next` of the page before, whose other parameters were the same.
    pub cursor: Option<String>,
    /// The most items in the page; 50 without it.
    #[schemars(range(min = 1, max = 1000))]
    #[serde(default, deserialize_with = "limit")]
    pub limit: Option<u32>,
}

/// A page of a search, in no particular order. It is no snapshot.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FoundDevices {
    /// The devices of this page.
    pub items: Vec<FoundDevice>,
    /// The `cursor` of the next page; null after the last.
    pub next: Option<String>,
    /// How much has been searched, from 0 to 1.
    pub progress: f64,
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
}

impl AdminService {
    /// One page of a search.
    pub(crate) async fn search_devices(&self, request: DeviceSearch) -> Result<FoundDevices, Status> {
        let deadline = Instant::now() + PAGE_TIME;
        let mut search = self.checked_search(&request)?;
        let limit = search.limit as usize;
        let first = self.first_slot(&search);
        let mut devices = Vec::new();
        if search.from.is_empty() {
            search.from = first.to_be_bytes().to_vec();
            devices = self.remembered_clients(&search).await?;
        }
        loop {
            search.limit = u32::try_from(limit - devices.len()).unwrap_or(LIMIT_MAX);
            let found = self.next_slice(&mut search, first).await?;
            devices.extend(found.devices.into_iter().map(described));
            search.from = found.next;
            if search.from == SHARD_SLOTS.to_be_bytes() {
                search.from = vec![0, 0];
            }
            let is_over = search.from == first.to_be_bytes();
            // A position within a table names a row, which may be of another domain unless it was found.
            let is_late = Instant::now() >= deadline && search.from.len() <= NAMELESS_BYTES;
            if is_over || is_late || devices.len() >= limit {
                let slots = (Search::slot_of(&search.from).unwrap_or(first) + SHARD_SLOTS - first) % SHARD_SLOTS;
                let (next, progress) = match is_over {
                    true => (None, 1.0),
                    false => (
                        Some(hex::encode(&search.from)),
                        f64::from(slots) / f64::from(SHARD_SLOTS),
                    ),
                };
                return Ok(FoundDevices {
                    items: devices,
                    next,
                    progress,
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

    fn checked_search(&self, request: &DeviceSearch) -> Result<Search, Status> {
        let [text, domain, cursor] =
            [&request.search, &request.domain, &request.cursor].map(|it| it.as_deref().unwrap_or_default());
        let domain = match domain.to_lowercase() {
            named if named.is_empty() => self.caller().domain.clone(),
            named => Some(named),
        };
        self.caller().require(Role::Reader, domain.as_deref())?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(Status::invalid_argument("no name is that long"));
        }
        let is_position = |from: &Vec<u8>| from.is_empty() || Search::slot_of(from).is_some_and(|it| it < SHARD_SLOTS);
        let from = hex::decode(cursor).filter(is_position).ok_or_else(|| {
            Status::invalid_argument("the cursor is not one of this list: use the `next` of the page before")
        })?;
        let domain = domain.map(|domain| self.served_domain(&domain)).transpose()?;
        Ok(Search {
            part: text.trim().to_owned(),
            domain: domain.unwrap_or_default(),
            is_online: request.online,
            from,
            until: 0,
            limit: request.limit.map_or(LIMIT_DEFAULT, |limit| limit.min(LIMIT_MAX)),
        })
    }

    fn first_slot(&self, search: &Search) -> u16 {
        let domain = self.served_domain(&search.domain).unwrap_or_default();
        let account = identity::account_of(self.split_resource(&search.part).0, &domain);
        account.map_or(0, |account| jid::slot(account.as_str()))
    }

    /// Has a shard read on, at most up to a slot of another shard or to the `first` of the search.
    async fn next_slice(&self, search: &mut Search, first: u16) -> Result<Found, Status> {
        let slot = Search::slot_of(&search.from).unwrap_or(first);
        let from = &*search;
        let slice = |_: Vec<ShardOfMap>| async move {
            let map = self.shard_map()?;
            let shard = map.shard_of(slot);
            let end = map.slots_of(shard).end;
            let until = if (slot + 1..end).contains(&first) { first } else { end };
            let question = Inspect::Devices(Search {
                until: until.into(),
                ..from.clone()
            });
            Ok((
                shard,
                until,
                self.inspect(ShardOfMap::new(shard, &map), question).await?.found,
            ))
        };
        let (shard, until, found) = self.on_all_shards(slice).await?;
        search.until = until.into();
        // Whatever another node says, a search comes to its end.
        let goes_on = |found: &Found| found.next > search.from && found.next[..] <= until.to_be_bytes()[..];
        let found = found.filter(goes_on);
        found.ok_or_else(|| Status::internal(format!("shard {} has not searched", shard.0)))
    }

    /// Clients that no row names, because their logins fail or their sessions have ended with their connections.
    async fn remembered_clients(&self, search: &Search) -> Result<Vec<FoundDevice>, Status> {
        if search.part.is_empty() || search.is_online == Some(true) {
            return Ok(Vec::new());
        }
        let query = IncidentQuery {
            part: search.part.clone(),
            domain: search.domain.clone(),
            ..IncidentQuery::default()
        };
        let mut incidents = self.broker().incidents(query).await?.incidents;
        incidents.retain(|incident| incident.protocol != "gateway");
        incidents.sort_by(|one, other| (&one.device, other.last).cmp(&(&other.device, one.last)));
        incidents.dedup_by(|later, earlier| later.device == earlier.device);
        // A whole identifier is shorter than those that only contain it.
        incidents.sort_by_key(|incident| split(&incident.device).1.len());
        incidents.truncate(REMEMBERED_MAX.min(search.limit as usize / 2));
        let sessions = try_join_all(incidents.iter().map(|incident| self.sessions_at(&incident.device))).await?;
        let without_session = incidents
            .into_iter()
            .zip(sessions)
            .filter(|(_, sessions)| sessions.is_empty());
        let clients = without_session.map(|(incident, _)| FoundDevice {
            client: non_empty(client_id(split(&incident.device).1).into_owned()),
            account: split(&incident.device).0.to_owned(),
            device: incident.device,
            protocol: non_empty(incident.protocol),
            online: false,
            since: time(incident.last),
            disabled: false,
        });
        Ok(clients.collect())
    }
}

fn described(found: devices::FoundDevice) -> FoundDevice {
    let resource = split(&found.address).1;
    let (protocol, client) = match resource {
        _ if found.is_mqtt => ("mqtt", client_id(resource)),
        "" => ("", resource.into()),
        _ if resource.starts_with("gateway-") => ("gateway", resource.into()),
        _ => ("xmpp", resource.into()),
    };
    FoundDevice {
        client: non_empty(client.into_owned()),
        protocol: non_empty(protocol.to_owned()),
        account: split(&found.address).0.to_owned(),
        device: found.address,
        online: found.is_online,
        since: time(found.since),
        disabled: found.is_disabled,
    }
}

/// Reads a limit. One beyond its bounds is a mistake of form.
fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    match Option::<u32>::deserialize(deserializer)? {
        limit @ (None | Some(1..=LIMIT_MAX)) => Ok(limit),
        Some(_) => Err(D::Error::custom(format!("it is from 1 to {LIMIT_MAX}"))),
    }
}
