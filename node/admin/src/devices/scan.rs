//! Scan of a search for devices: slices of one shard after another.
//!
//! The slots are a ring. A scan begins at the slot of the account that has exactly its text for a name, so that a whole
//! name is found at once. If a condition names the account, it reads no other slot.

use futures::future::try_join_all;
use heronry_broker::{
    devices::{
        Cell, Found, FoundDevice, NamePart, Protocol, Search,
        conditions::{Conditions, Field, Invalid},
    },
    identity,
    shard::{Administer, Administered, Inspect},
    tables::SHARD_SLOTS,
};
use heronry_node_clock::unix_micros;
use heronry_node_control::{ShardOfMap, patiently};
use heronry_node_runtime::incidents::split;
use heronry_proto::administer::IncidentQuery;
use heronry_xmpp::jid::{self, Jid};
use tonic::Status;

use super::DeviceSearch;
use crate::{Role, service::AdminService};

/// Bytes of the longest address.
const TEXT_BYTES_MAX: usize = 3071;

/// Fields whose values a list has.
const FIELDS_MAX: usize = 32;

/// Clients without a session that a search finds by their incidents.
const REMEMBERED_MAX: usize = 10;

/// A search while it goes through the shards.
#[derive(Clone)]
pub(super) struct Scan {
    admin: AdminService,
    /// Its `from` is empty before the first slice. The field by which it is sorted is the last of its `fields`.
    pub(super) search: Search,
    /// The slot at which it begins, and the one before which it ends.
    first: u16,
    end: u16,
    pub(super) is_over: bool,
    /// The devices that it has left out because their version cannot be compared.
    pub(super) incomparable: u64,
}

impl Scan {
    /// Checks a request and its caller. The cursor and the limit are not looked at.
    pub(super) fn new(admin: &AdminService, request: &DeviceSearch) -> Result<Self, Status> {
        let [text, domain] = [&request.search, &request.domain].map(|it| it.as_deref().unwrap_or_default());
        let domain = match domain.to_lowercase() {
            named if named.is_empty() => admin.caller().domain.clone(),
            named => Some(named),
        };
        admin.caller().require(Role::Reader, domain.as_deref())?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(Status::invalid_argument("no name is that long"));
        }
        if request.field.len() > FIELDS_MAX {
            return Err(Status::invalid_argument(format!(
                "a list has at most {FIELDS_MAX} fields"
            )));
        }
        let refused = |Invalid(sentence)| Status::invalid_argument(sentence);
        let conditions = Conditions::parse(&request.conditions).map_err(refused)?;
        let mut fields = request.field.clone();
        fields.extend(request.order().map(|(field, _)| field.to_owned()));
        fields
            .iter()
            .try_for_each(|name| name.parse::<Field>().map(drop))
            .map_err(refused)?;
        let domain = domain.map(|domain| admin.served_domain(&domain)).transpose()?;

        let implied = admin
            .served_domain(domain.as_deref().unwrap_or_default())
            .unwrap_or_default();
        let is_one_domain =
            domain.is_some() || (admin.implied_domains().len() == 1 && admin.broker().added_domains().is_empty());
        let name = conditions.required_text(&Field::Name).filter(|_| is_one_domain);
        let named = name
            .and_then(|name| jid::local_account(name, &implied).ok())
            .map(|it| jid::slot(it.as_str()));
        let only = conditions.required_text(&Field::Account).map(jid::slot).or(named);
        let likely = identity::account_of(admin.split_resource(text.trim()).0, &implied);
        let first = only.unwrap_or_else(|| likely.map_or(0, |account| jid::slot(account.as_str())));
        Ok(Self {
            admin: admin.clone(),
            search: Search {
                part: text.trim().to_owned(),
                tests_secret_tags: admin.caller().may(Role::Operator, domain.as_deref()),
                domain: domain.unwrap_or_default(),
                is_online: request.online,
                conditions: request.conditions.clone(),
                finds_incomparable: request.incomparable,
                fields,
                now: unix_micros(),
                ..Search::default()
            },
            first,
            end: (first + u16::from(only.is_some())) % SHARD_SLOTS,
            is_over: false,
            incomparable: 0,
        })
    }

    /// The devices of the next slice, `limit` at most.
    pub(super) async fn read(&mut self, limit: usize) -> Result<Vec<FoundDevice>, Status> {
        self.search.limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let mut devices = Vec::new();
        if self.search.from.is_empty() {
            self.search.from = self.first.to_be_bytes().to_vec();
            devices = self.remembered_clients().await?;
            self.search.limit -= devices.len() as u32;
        }
        let found = self.slice().await?;
        devices.extend(found.devices);
        self.incomparable += found.incomparable;
        self.search.from = if found.next == SHARD_SLOTS.to_be_bytes() {
            vec![0, 0]
        } else {
            found.next
        };
        self.is_over = self.search.from == self.end.to_be_bytes();
        Ok(devices)
    }

    /// How much is read, from 0 to 1.
    pub(super) fn progress(&self) -> f64 {
        match self.is_over {
            true => 1.0,
            false => f64::from((self.slot() + SHARD_SLOTS - self.first) % SHARD_SLOTS) / f64::from(SHARD_SLOTS),
        }
    }

    fn slot(&self) -> u16 {
        Search::slot_of(&self.search.from).unwrap_or(self.first)
    }

    /// Has a shard read on, at most up to a slot of another shard or to the end of the scan. It waits for a new leader.
    async fn slice(&self) -> Result<Found, Status> {
        let slot = self.slot();
        let slice = |_: Vec<ShardOfMap>| async move {
            let map = self.admin.shard_map()?;
            let shard = map.shard_of(slot);
            let end = map.slots_of(shard).end;
            let until = if (slot + 1..end).contains(&self.end) {
                self.end
            } else {
                end
            };
            let ask = || {
                let question = Inspect::Devices(Search {
                    until: until.into(),
                    ..self.search.clone()
                });
                self.admin
                    .broker()
                    .ask_shard(ShardOfMap::new(shard, &map), Administer::Inspect(question))
            };
            let found = match patiently(ask).await? {
                Administered::Findings(findings) => findings.found,
                _ => None,
            };
            // Whatever another node says, a search comes to its end.
            let goes_on = |found: &Found| found.next > self.search.from && found.next[..] <= until.to_be_bytes()[..];
            found
                .filter(goes_on)
                .ok_or_else(|| Status::internal(format!("shard {} has not searched", shard.0)))
        };
        self.admin.on_all_shards(slice).await
    }

    /// Clients that no row names, because their logins fail or their sessions have ended with their connections.
    async fn remembered_clients(&self) -> Result<Vec<FoundDevice>, Status> {
        let search = &self.search;
        if search.part.is_empty() || search.is_online == Some(true) || !search.conditions.is_empty() {
            return Ok(Vec::new());
        }
        let query = IncidentQuery {
            part: search.part.clone(),
            domain: search.domain.clone(),
            ..IncidentQuery::default()
        };
        let mut incidents = self.admin.broker().incidents(query).await?.incidents;
        incidents.retain(|incident| incident.protocol != "gateway");
        incidents.sort_by(|one, other| (&one.device, other.last).cmp(&(&other.device, one.last)));
        incidents.dedup_by(|later, earlier| later.device == earlier.device);
        // A whole identifier is shorter than those that only contain it.
        incidents.sort_by_key(|incident| split(&incident.device).1.len());
        incidents.truncate(REMEMBERED_MAX.min(search.limit as usize / 2));
        let in_rows = try_join_all(incidents.iter().map(|incident| self.finds(&incident.device))).await?;
        let others = incidents.into_iter().zip(in_rows).filter(|(_, is_found)| !is_found);
        let clients = others.map(|(incident, _)| FoundDevice {
            address: incident.device,
            protocol: i32::from(match &*incident.protocol {
                "mqtt" => Protocol::Mqtt,
                "xmpp" => Protocol::Xmpp,
                _ => Protocol::Unknown,
            }),
            since: incident.last,
            values: vec![Cell::default(); search.fields.len()],
            ..FoundDevice::default()
        });
        Ok(clients.collect())
    }

    /// Whether a slice will have a client: as its session, or as its account if that has none.
    async fn finds(&self, client: &str) -> Result<bool, Status> {
        let account = Jid::parse(split(client).0).ok();
        if let Some(account) = account.filter(|it| NamePart::new(&self.search.part).is_in(it.as_str(), ""))
            && self.admin.facts_of(&account.to_bare()).await?.account.is_some()
            && let (sessions, None) = self.admin.session_page(Some(&account), None).await?
            && sessions.is_empty()
        {
            return Ok(true);
        }
        Ok(!self.admin.sessions_at(client).await?.is_empty())
    }
}
