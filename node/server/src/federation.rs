//! Federation of a node: its start, its policy from the configuration file, and what operators ask about it.

use std::sync::Arc;
use std::time::Duration;

use heronry_broker::federation::{Pair, stream::Settings};
use heronry_broker::shard::{Administer, Administered};
use heronry_cluster::member::Member;
use heronry_node_config::{Config, Loaded, Sources};
use heronry_node_control::{BrokerError, ShardOfMap, by_one_map};
use heronry_node_runtime::{
    edge::federation::Federation,
    wire::federation::{failure_of, status_of},
};
use heronry_proto::federation::{StatusReply, TestReply, test_reply::Line};
use heronry_xmpp::{jid::BareJid, xep::dialback::Secret};

use super::{LocalBroker, Node, secret};

/// How often the configuration file is read. A change counts when it was seen twice, so that a file is not taken while
/// it is written.
const READ_EVERY: Duration = Duration::from_millis(200);

/// Lets an edge open streams for these domains as soon as the cluster has its secret.
pub(super) fn open(
    federation: &Arc<Federation>,
    member: &Member,
    domains: Vec<BareJid>,
    added_domains: heronry_xmpp::stream::AddedDomains,
    config: &Config,
) {
    let (federation, maps, config) = (Arc::downgrade(federation), member.map(), config.clone());
    tokio::spawn(async move {
        let secret = secret::agreed(maps).await?;
        let limits = &config.limits;
        federation.upgrade()?.open(Settings {
            domains,
            added_domains,
            secret: Secret::new(&[b"dialback ", &secret[..]].concat()),
            tls_required: config.federation.tls_required.unwrap_or(config.tls.required),
            bidirectional: config.federation.bidirectional,
            xml_before_auth: limits.before_auth.xml(),
            xml: limits.xml(),
            edge: limits.edge_limits(),
            pairs_max: limits.federation.stream_pairs_max.into(),
            negotiation_timeout: limits.federation.negotiation_timeout,
            acknowledge_timeout: limits.federation.queue_timeout,
            idle_timeout: limits.federation.idle_timeout,
        });
        Some(())
    });
}

impl Node {
    /// Applies changes of the federation policy in the configuration file until the node ends. To be called on a
    /// runtime.
    pub fn follow_federation_policy(&self, sources: Sources) {
        let Some((federation, file)) = self.broker.registry.federation().zip(sources.path()) else {
            return;
        };
        let federation = Arc::downgrade(&federation);
        tokio::spawn(async move {
            let (mut seen, mut applied) = (None, None);
            while let Some(federation) = federation.upgrade() {
                let content = tokio::fs::read(&file).await.ok();
                if content == seen && content != applied {
                    applied.clone_from(&content);
                    let sources = sources.clone();
                    let _ = tokio::task::spawn_blocking(move || reload(&federation, &sources)).await;
                } else {
                    drop(federation);
                }
                seen = content;
                tokio::time::sleep(READ_EVERY).await;
            }
        });
    }
}

fn reload(federation: &Federation, sources: &Sources) {
    match Loaded::load(sources).map(|loaded| federation.set_policy(loaded.config.federation.policy())) {
        Ok(true) => tracing::info!("the federation policy has changed"),
        Ok(false) => {}
        Err(error) => tracing::error!(%error, "the changed configuration is not used; the federation policy stays"),
    }
}

impl LocalBroker {
    /// The pairs of all shards.
    pub(super) async fn federated_pairs(&self) -> Result<StatusReply, BrokerError> {
        if self.router.feature_level() < heronry_broker::levels::FEDERATION {
            return Err(BrokerError::Refused(
                "federation needs a higher feature level: run `heronry cluster upgrade`".to_owned(),
            ));
        }
        let ask = |shard: ShardOfMap| self.accounts.administer(shard, Administer::Federation);
        let ask_all = |all: Vec<ShardOfMap>| futures::future::try_join_all(all.into_iter().map(ask));
        let mut pairs = Vec::new();
        for answer in by_one_map(|| self.accounts.map(), ask_all).await? {
            if let Administered::Federation(of_shard) = answer {
                pairs.extend(of_shard);
            }
        }
        pairs.sort_by(|a, b| a.pair.cmp(&b.pair));
        Ok(status_of(&pairs))
    }

    /// A dry run from this node's edge.
    pub(super) async fn test_pair(&self, pair: Pair) -> Result<TestReply, BrokerError> {
        let Some(federation) = self.registry.federation() else {
            let sentence = match self.has_edge {
                true => "federation is off: set federation.enabled = true",
                false => "this node has no edge: ask one that has",
            };
            return Err(BrokerError::Refused(sentence.to_owned()));
        };
        let (transcript, result) = federation.test(pair).await;
        let lines = transcript.into_iter().map(|(step, text)| Line {
            step: step.name().to_owned(),
            text,
        });
        Ok(TestReply {
            transcript: lines.collect(),
            failure: result.err().as_ref().map(failure_of),
        })
    }
}
