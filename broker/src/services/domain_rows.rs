//! The rows of one domain among those of a backup.

use std::collections::HashSet;

use prost::Message as _;

use crate::mqtt::payload_in;
use crate::pubsub::shard::{node_of_leftover, subscriber_of_digest};
use heronry_broker_engine::admin_access::domain_id;
use heronry_broker_engine::engine::account::gateway_store::service_record;
use heronry_broker_engine::engine::streams::{digests, rows};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::streams::{Change, Changing};
use heronry_broker_engine::tables::{OnRestore, Table};
use heronry_rows::Value;

/// Picks them. Some rows name only a stream or a payload, so it has to have been asked about each row once before it is right.
#[derive(Clone, Debug)]
pub struct DomainRows {
    domain: String,
    /// The other domains of the backup, of which some may be below this one.
    others: HashSet<String>,
    streams: HashSet<u64>,
    payloads: HashSet<u64>,
}

impl DomainRows {
    /// For one of `all` the domains of a backup.
    pub fn new(domain: &str, all: impl IntoIterator<Item = String>) -> Self {
        Self {
            domain: domain.to_owned(),
            others: all.into_iter().filter(|other| other != domain).collect(),
            streams: HashSet::new(),
            payloads: HashSet::new(),
        }
    }

    /// The domain.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Whether a row that has a [place](super::place::place_of) comes back with the domain.
    pub fn takes(&mut self, key: &[u8], row: &Value) -> bool {
        self.decide(key, row).unwrap_or(false)
    }

    /// Whether an address, a node or a qualified topic is of the domain or of one of its services.
    fn has(&self, name: &str) -> bool {
        let bare = name.split_once('/').map_or(name, |(bare, _)| bare);
        let host = bare.split_once('@').map_or(bare, |(_, host)| host);
        let above = std::iter::successors(Some(host), |host| Some(host.split_once('.')?.1));
        above
            .take_while(|host| !self.others.contains(*host))
            .any(|host| host == self.domain)
    }

    fn decide(&mut self, key: &[u8], row: &Value) -> Option<bool> {
        if let Some(account) = account_behind(key, row) {
            return Some(self.has(&account));
        }
        Some(match Table::of_key(key)? {
            // These only take rights away, and do not say whose.
            Table::Exclusion | Table::RevokedCertificate => true,
            Table::AccessList | Table::Notice | Table::Audit | Table::FederationQueue => false,
            Table::ApiKey => key[3..].starts_with(&domain_id(&self.domain)),
            Table::PubsubLeftover => self.has(node_of_leftover(row)?.entity()),
            Table::PubsubDigest => self.has(subscriber_of_digest(key)?.as_str()),
            Table::Outbox => match Durable::pubsub_in(row) {
                Some(effect) => self.has(PubsubEffect::decode(effect)?.address().entity()),
                None => match Durable::decode(row.clone())? {
                    Durable::Stanza(stanza) => self.has(stanza.to.as_ref()?.as_str()),
                    _ => false,
                },
            },
            Table::MqttPayload => {
                let (id, holders) = payload_in(key, row)?;
                if holders.iter().any(|client| self.has(client)) {
                    self.payloads.insert(id);
                }
                self.payloads.contains(&id)
            }
            Table::StreamCatalog if self.has(rows::domain_in(key)?) => {
                if let Change::PutStream(stream) = Changing::decode(row.clone()).ok()?.change? {
                    self.streams.insert(stream.id);
                }
                true
            }
            Table::StreamDigest => self.streams.contains(&digests::place_in(&key[3..])?.0),
            table if table.on_restore() == OnRestore::WithPart => self.streams.contains(&rows::part_in(key)?.stream),
            _ => self.has(std::str::from_utf8(key[3..].split(|byte| *byte == 0).next()?).ok()?),
        })
    }
}

/// The account that a row of the gateways' own leads to: the claim of its job, or its PSK identity.
fn account_behind(key: &[u8], row: &[u8]) -> Option<String> {
    let (name, value) = service_record(key, row)?;
    match name.split_once('\0')? {
        ("claims", job) => job.split('/').find(|part| part.contains('@')).map(str::to_owned),
        ("psk", _) => Some(
            serde_json::from_slice::<serde_json::Value>(&value).ok()?["account"]
                .as_str()?
                .to_owned(),
        ),
        _ => None,
    }
}
