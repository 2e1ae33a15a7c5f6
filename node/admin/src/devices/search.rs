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
use heronry_proto::{
    admin::{DeviceSearchReply, DeviceSearchRequest, FoundDevice},
    administer::IncidentQuery,
};
use heronry_xmpp::{
    hex,
    jid::{self, Jid},
};
use tokio::time::Instant;
use tonic::Status;

use crate::{Role, service::AdminService};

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

impl AdminService {
    /// One page of a search.
    pub(crate) async fn search_devices(&self, request: DeviceSearchRequest) -> Result<DeviceSearchReply, Status> {
        let deadline = Instant::now() + PAGE_TIME;
        let mut search = self.checked_search(&request)?;
        let limit = search.limit as usize;
        let first = self.first_slot(&search);
        let mut devices = Vec::new();
        if request.cursor.is_empty() {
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
                    true => (String::new(), 1.0),
                    false => (hex::encode(&search.from), f64::from(slots) / f64::from(SHARD_SLOTS)),
                };
                return Ok(DeviceSearchReply {
                    devices,
                    next,
                    progress,
                });
            }
        }
    }

    /// The only client with exactly this identifier or resource.
    pub(super) async fn client_named(&self, client: &str) -> Result<Option<Jid>, Status> {
        let mut request = DeviceSearchRequest {
            text: client.to_owned(),
            limit: LIMIT_MAX,
            ..DeviceSearchRequest::default()
        };
        let mut found = Vec::new();
        for _ in 0..PAGES_FOR_CLIENT {
            let page = self.search_devices(request.clone()).await?;
            let named = page.devices.into_iter().filter(|device| device.client == client);
            found.extend(named.map(|device| device.address));
            request.cursor = page.next;
            if request.cursor.is_empty() || found.len() > 1 {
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

    fn checked_search(&self, request: &DeviceSearchRequest) -> Result<Search, Status> {
        let domain = match request.domain.to_lowercase() {
            named if named.is_empty() => self.caller().domain.clone(),
            named => Some(named),
        };
        self.caller().require(Role::Reader, domain.as_deref())?;
        if request.text.len() > TEXT_BYTES_MAX {
            return Err(Status::invalid_argument("no name is that long"));
        }
        let is_position = |from: &Vec<u8>| from.is_empty() || Search::slot_of(from).is_some_and(|it| it < SHARD_SLOTS);
        let from = hex::decode(&request.cursor).filter(is_position).ok_or_else(|| {
            Status::invalid_argument("the cursor is not one of this list: use the `next` of the page before")
        })?;
        let domain = domain.map(|domain| self.served_domain(&domain)).transpose()?;
        Ok(Search {
            part: request.text.trim().to_owned(),
            domain: domain.unwrap_or_default(),
            is_online: request.online,
            from,
            until: 0,
            limit: match request.limit {
                0 => LIMIT_DEFAULT,
                limit => limit.min(LIMIT_MAX),
            },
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
            client: client_id(split(&incident.device).1).into_owned(),
            address: incident.device,
            protocol: incident.protocol,
            since: incident.last,
            ..FoundDevice::default()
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
    let (protocol, client) = (protocol.to_owned(), client.into_owned());
    FoundDevice {
        address: found.address,
        client,
        protocol,
        online: found.is_online,
        since: found.since,
        disabled: found.is_disabled,
    }
}
