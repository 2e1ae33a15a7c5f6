//! Setup: what a cluster may have before a restore, mostly from `heronry apply`. It stays unless the backup has something of the
//! same name, and the restore reports each such conflict.

use std::collections::BTreeMap;

use heronry_broker::{
    admin_access::Credential,
    domains::{DomainRow, DomainState},
    link::streams::{Change, Changing, Consumer},
    policy::PolicyRow,
    tables::Table,
};
use heronry_cluster::Position;
use heronry_proto::admin::{BackupShardRequest, admin_client::AdminClient};
use prost::Message as _;

use super::{Transport, restore::Contents};

/// A first shard with more bytes is not that of a new cluster.
const BYTES_MAX: usize = 64 << 20;

const REPLACED: &str = "replaced by the backup's";

/// What the first shard of a cluster or of a backup has.
#[derive(Default)]
pub(super) struct Setup {
    /// These two by their domains.
    policies: BTreeMap<String, PolicyRow>,
    domains: BTreeMap<String, DomainRow>,
    /// By their owners.
    keys: BTreeMap<Vec<u8>, Credential>,
    /// The ids of streams, by their domains and names.
    streams: BTreeMap<(String, String), u64>,
    /// Those of sinks too, by their domains, streams and names.
    consumers: BTreeMap<(String, String, String), Consumer>,
}

/// A line for each thing that the restore of a checked backup is going to replace, remove or leave out.
pub async fn conflicts(admin: &mut AdminClient<impl Transport>, contents: &Contents) -> Vec<String> {
    let of_successor = |account| {
        format!(
            "left out, because it replaced another account during the backup: the things, affiliations, MQTT sessions and administrator's rights of {account}"
        )
    };
    let mut all = Vec::from_iter(contents.successors.iter().map(of_successor));
    // A domain is restored only where nothing of it is.
    if contents.only.is_none() {
        match Setup::of_cluster(admin).await {
            Some(own) => all.extend(own.conflicts_with(&contents.setup)),
            None => all.push(format!(
                "{REPLACED}: whatever this cluster had under the same names, which could not be read"
            )),
        }
    }
    all
}

/// A line for each thing that a cluster is going to lose as a standby. Its API keys stay.
pub async fn lost_as_standby(admin: &mut AdminClient<impl Transport>) -> Vec<String> {
    let own = Setup::of_cluster(admin).await;
    let all = own.map_or_else(
        || vec!["whatever this cluster had, which could not be read".to_owned()],
        |own| own.in_words(),
    );
    Vec::from_iter(
        all.iter()
            .map(|it| format!("removed, because a standby has only what its original has: {it}")),
    )
}

impl Setup {
    /// Notes a row of the first shard, if it is one of these.
    pub(super) fn take(&mut self, key: &[u8], row: &[u8]) -> Option<()> {
        let domain = || String::from_utf8(key.get(3..)?.split(|byte| *byte == 0).next()?.to_vec()).ok();
        match Table::of_key(key)? {
            Table::Policy => drop(self.policies.insert(domain()?, PolicyRow::decode(row).ok()?)),
            Table::Domain => drop(self.domains.insert(domain()?, DomainRow::decode(row).ok()?)),
            Table::ApiKey => {
                let key = Credential::decode(row).ok()?;
                self.keys.insert(key.proof.owner.clone(), key);
            }
            Table::StreamCatalog => match Changing::decode(row).ok()?.change? {
                Change::PutStream(stream) => {
                    self.streams.insert((domain()?, stream.name), stream.id);
                }
                Change::PutConsumer(it) => {
                    self.consumers
                        .insert((domain()?, it.stream.clone(), it.name.clone()), it);
                }
                _ => {}
            },
            _ => {}
        }
        Some(())
    }

    async fn of_cluster(admin: &mut AdminClient<impl Transport>) -> Option<Self> {
        let replies = admin.backup_shard(BackupShardRequest::default()).await;
        let (mut replies, mut chunks, mut bytes) = (replies.ok()?.into_inner(), Vec::new(), 0);
        while let Some(reply) = replies.message().await.ok()? {
            bytes += reply.chunks.iter().map(|chunk| chunk.len()).sum::<usize>();
            if bytes > BYTES_MAX {
                return None;
            }
            chunks.extend(reply.chunks);
        }
        let (mut reader, _) = Position::of(Box::new(chunks.into_iter().map(Ok))).ok()?;
        let mut setup = Self::default();
        while let Some(rows) = reader.rows().ok()? {
            for row in rows {
                setup.take(&row.key, &row.value);
            }
        }
        Some(setup)
    }

    /// All but the API keys.
    fn in_words(&self) -> Vec<String> {
        let mut all = Vec::new();
        for (domain, row) in self.domains.iter().filter(|(_, row)| !row.is_blank()) {
            all.push(match row.state() {
                DomainState::NotAdded => format!("the settings of {domain}"),
                DomainState::Added | DomainState::Removing => format!("the domain {domain}"),
            });
        }
        for (domain, row) in &self.policies {
            all.extend((!row.text.is_empty()).then(|| format!("the policy of {domain}")));
            let schemas = row.payloads.iter().flat_map(|it| &it.schemas);
            all.extend(schemas.map(|it| format!("the schema {} of {domain}", it.name)));
        }
        all.extend(
            self.streams
                .keys()
                .map(|(domain, name)| format!("the stream {name} of {domain}")),
        );
        for ((domain, _, name), consumer) in &self.consumers {
            let kind = if consumer.is_sink { "sink" } else { "consumer" };
            all.push(format!("the {kind} {name} of {domain}"));
        }
        all
    }

    fn conflicts_with(&self, backup: &Self) -> Vec<String> {
        let mut all = Vec::new();
        for (domain, own) in &self.policies {
            all.extend(of_policy(domain, own, backup.policies.get(domain)));
        }
        let settings = |row: &DomainRow| DomainRow {
            version: 0,
            state: 0,
            ..row.clone()
        };
        for (domain, own) in self.domains.iter().filter(|(_, own)| !settings(own).is_blank()) {
            let restored = backup.domains.get(domain).filter(|it| !it.is_blank());
            if restored.is_some_and(|it| settings(it) != settings(own)) {
                all.push(format!("{REPLACED}: the settings of {domain}"));
            }
        }
        let is_replaced = |stream: &(String, String)| {
            let id = backup.streams.get(stream);
            id.is_some() && id != self.streams.get(stream)
        };
        for (domain, name) in self.streams.keys().filter(|stream| is_replaced(stream)) {
            all.push(format!("{REPLACED}: the stream {name} of {domain}"));
        }
        for (place @ (domain, stream, name), own) in &self.consumers {
            if is_replaced(&(domain.clone(), stream.clone())) && !backup.consumers.contains_key(place) {
                let kind = if own.is_sink { "sink" } else { "consumer" };
                all.push(format!("removed with its stream: the {kind} {name} of {domain}"));
            }
        }
        for (owner, own) in &self.keys {
            if backup.keys.get(owner).is_some_and(|it| it.proof != own.proof) {
                let name = &own.name;
                all.push(format!(
                    "left out, because this cluster has one of that name: the API key {name}"
                ));
            }
        }
        all
    }
}

/// What becomes of a cluster's own policy and schemas.
fn of_policy(domain: &str, own: &PolicyRow, backup: Option<&PolicyRow>) -> Vec<String> {
    let restored = backup.map_or_else(|| own.clone(), |backup| backup.restored_over(own));
    let mut all = Vec::new();
    if !own.text.is_empty() && restored.text != own.text {
        all.push(format!("{REPLACED}: the policy of {domain}"));
    } else if !own.text.is_empty() && backup.is_none_or(|it| it.text.is_empty()) {
        all.push(format!(
            "still in force, because the backup has none: the policy of {domain}"
        ));
    }
    let kept = restored.payloads.unwrap_or_default().schemas;
    for schema in own
        .payloads
        .iter()
        .flat_map(|it| &it.schemas)
        .filter(|it| !kept.contains(it))
    {
        all.push(format!("{REPLACED}: the schema {} of {domain}", schema.name));
    }
    all
}
