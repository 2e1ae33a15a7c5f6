//! Facts about a running node and its cluster, read from the admin port without changing anything.

use std::collections::BTreeMap;

use heronry_broker::policy::PolicyRow;
use heronry_node_admin::{
    backup::continuous::{BackupRole, ContinuousBackup},
    calls, policy_file,
    streams::Call,
};
use heronry_node_config::{Config, keys, without_secrets};
use heronry_proto::admin::{
    ApiKeyListRequest, ClusterNode, ClusterNodeState, ConfigurationRequest, DomainListRequest, PolicyShowReply,
    PolicyShowRequest, StatusReply, StatusRequest, StreamJson,
};
use serde::Deserialize;
use serde_json::json;
use tonic::Status;

use crate::{
    Failure,
    client::{self, Client},
    cluster, failure, probe,
};

/// A fact, or the reason why the broker has not told it.
pub(super) type Answer<T> = Result<T, String>;

/// All that the checklist looks at.
pub(super) struct Facts {
    pub(super) status: StatusReply,
    /// The keys that the running node has changed from their defaults, each with TOML or a mark for a hidden value.
    pub(super) keys: BTreeMap<String, String>,
    /// The same as a configuration, in which hidden values have their defaults.
    pub(super) config: Config,
    /// Whether the command has the node's configuration, with a `gateway.secret`. The admin port does not tell of that key.
    pub(super) has_gateway_secret: bool,
    /// Whether a start could use the files that the node's configuration names; `None` if the command has another one.
    pub(super) files: Option<Answer<()>>,
    /// The page `/metrics`.
    pub(super) metrics: Answer<String>,
    /// The nodes that have neither left nor been evicted.
    pub(super) members: Answer<Vec<ClusterNode>>,
    pub(super) domains: Answer<Vec<Domain>>,
    pub(super) streams: Answer<Vec<Stream>>,
    /// The number of valid API keys; `None` if the caller's role may not list them.
    pub(super) api_keys: Answer<Option<usize>>,
    pub(super) backup: Answer<ContinuousBackup>,
}

/// A domain that the cluster serves.
pub(super) struct Domain {
    pub(super) name: String,
    pub(super) has_certificate: bool,
    pub(super) policy: PolicyRow,
    /// The shards that still have an earlier policy.
    pub(super) shards_behind: u64,
}

/// A stream's retention, as the API writes it.
#[derive(Deserialize)]
pub(super) struct Stream {
    pub(super) domain: String,
    pub(super) name: String,
    pub(super) max_age: serde_json::Value,
    pub(super) max_bytes: serde_json::Value,
}

impl Facts {
    /// Asks the node that `local` describes. Fails only if that tells neither its status nor its configuration.
    pub(super) fn ask(local: &Config) -> Result<Self, Failure> {
        let sentence = |failure: Failure| failure.sentence;
        let status = client::call(local, Client::status, StatusRequest {})?;
        let keys = BTreeMap::from_iter(client::call(local, Client::configuration, ConfigurationRequest {})?.keys);
        let is_own = without_secrets(local) == keys;
        let read_files = || {
            crate::config::certificates(local)
                .map(drop)
                .map_err(|error| error.to_string())
        };
        let backup = client::operate(local, calls::show_continuous_backup()).map_err(sentence);
        let has_policies = !is_standby(&backup);
        Ok(Self {
            files: is_own.then(read_files),
            status,
            config: configuration(&keys)?,
            has_gateway_secret: local.gateway.secret.is_some() && is_own,
            keys,
            metrics: probe::get("/metrics", local).map_err(sentence),
            members: client::ask(local, members).map_err(sentence),
            domains: client::ask(local, async |admin| domains(admin, has_policies).await).map_err(sentence),
            streams: client::ask(local, streams).map_err(sentence),
            api_keys: match client::ask(local, api_keys) {
                Err(refusal) if refusal.code == failure::TOKEN => Ok(None),
                answer => answer.map(Some).map_err(sentence),
            },
            backup,
        })
    }

    /// Whether the cluster is a standby, which shows neither policies nor streams.
    pub(super) fn is_standby(&self) -> bool {
        is_standby(&self.backup)
    }

    /// Whether the node has a value other than the default for a key, even a hidden one.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.keys.contains_key(key)
    }

    /// The value of a series, which is named with its labels.
    pub(super) fn metric(&self, series: &str) -> Answer<f64> {
        let mut lines = self.metrics.as_ref()?.lines();
        let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
        value.ok_or_else(|| format!("/metrics lacks {series}"))
    }
}

/// A configuration from a node's changed keys, without those that are hidden or of a later version.
pub(super) fn configuration(changed: &BTreeMap<String, String>) -> Result<Config, Failure> {
    let known = keys::all()
        .keys
        .iter()
        .filter_map(|key| changed.get_key_value(&key.name));
    crate::config::from_keys(known).map_err(|sentence| Failure::new(1, sentence))
}

fn is_standby(backup: &Answer<ContinuousBackup>) -> bool {
    backup
        .as_ref()
        .is_ok_and(|it| matches!(it.role, BackupRole::Standby | BackupRole::Promoting))
}

async fn members(admin: &mut Client) -> Result<Vec<ClusterNode>, Status> {
    let mut nodes = cluster::ask(admin).await?.nodes;
    nodes.retain(|node| {
        !matches!(
            node.state(),
            ClusterNodeState::ClusterNodeLeft | ClusterNodeState::ClusterNodeEvicted
        )
    });
    Ok(nodes)
}

async fn domains(admin: &mut Client, has_policies: bool) -> Result<Vec<Domain>, Status> {
    let listed = admin.domain_list(DomainListRequest {}).await?.into_inner().domains;
    let mut domains = Vec::new();
    for domain in listed.into_iter().filter(|domain| !domain.removing) {
        let shown = match has_policies {
            true => admin
                .policy_show(PolicyShowRequest { domain: domain.name })
                .await?
                .into_inner(),
            false => PolicyShowReply {
                domain: domain.name,
                ..PolicyShowReply::default()
            },
        };
        domains.push(Domain {
            name: shown.domain,
            has_certificate: domain.has_certificate,
            policy: match shown.text.as_str() {
                "" => PolicyRow::default(),
                text => policy_file::parse(text, u32::MAX).map_err(unusable)?,
            },
            shards_behind: shown.shards_behind,
        });
    }
    Ok(domains)
}

async fn streams(admin: &mut Client) -> Result<Vec<Stream>, Status> {
    #[derive(Deserialize)]
    struct Survey {
        streams: Vec<Stream>,
    }
    let all = Call::Survey {
        domain: String::new(),
        stream: String::new(),
    };
    let json = json!(all).to_string();
    let reply = admin.stream_call(StreamJson { json }).await?.into_inner();
    Ok(serde_json::from_str::<Survey>(&reply.json).map_err(unusable)?.streams)
}

async fn api_keys(admin: &mut Client) -> Result<usize, Status> {
    let keys = admin
        .api_key_list(ApiKeyListRequest::default())
        .await?
        .into_inner()
        .keys;
    let now = heronry_node_clock::unix_micros();
    Ok(keys
        .iter()
        .filter(|key| key.expires.is_none_or(|end| end > now))
        .count())
}

fn unusable(error: impl std::fmt::Display) -> Status {
    Status::unknown(format!("the broker's answer is of another version: {error}"))
}
