//! Incidents across the cluster: each node has a record of its own, so a question goes to all of them.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use heronry_broker::{levels, policy::FIRST_SHARD};
use heronry_cluster::{NodeId, member::Member};
use heronry_node_control::{BrokerError, Recorded};
use heronry_node_runtime::wire::administer::{Answer, Ask};
use heronry_proto::{admin::Incident, administer::IncidentQuery};

use super::accounts::Accounts;

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Tells the other nodes of the accounts that this one removes, until it ends.
pub(super) fn tell_removals(accounts: &Arc<Accounts>) {
    let incidents = Arc::clone(accounts.router.registry().incidents());
    let accounts = Arc::downgrade(accounts);
    tokio::spawn(async move {
        loop {
            let query = IncidentQuery {
                removed: incidents.untold().await,
                ..IncidentQuery::default()
            };
            let Some(accounts) = accounts.upgrade() else { return };
            // What a node keeps that has missed this is not shown, for it is older than any account of that name.
            let _ = accounts.incidents(query).await;
        }
    });
}

impl Accounts {
    /// Asks all members, this one too.
    pub(super) async fn incidents(&self, query: IncidentQuery) -> Result<Recorded, BrokerError> {
        self.require_level(levels::DEVICES, "the record of incidents", FIRST_SHARD)?;
        let member = self.member()?;
        let map = member.map().borrow().clone();
        let nodes: Vec<_> = map.iter().flat_map(|map| map.members()).map(|(node, _)| node).collect();
        let answers = join_all(nodes.iter().map(|node| self.incidents_at(&member, *node, &query))).await;
        let mut recorded = Recorded::default();
        for (node, answer) in nodes.into_iter().zip(answers) {
            match answer {
                Some(incidents) => recorded.incidents.extend(incidents),
                None => recorded.silent_nodes.push(node.0),
            }
        }
        Ok(recorded)
    }

    pub(super) fn incidents_here(&self, query: &IncidentQuery) -> Vec<Incident> {
        let registry = self.router.registry();
        registry.incidents().answer(query, registry.id().node.0)
    }

    async fn incidents_at(&self, member: &Member, node: NodeId, query: &IncidentQuery) -> Option<Vec<Incident>> {
        if node == member.id().node {
            return Some(self.incidents_here(query));
        }
        if !member.is_alive(node) {
            return None;
        }
        let ask = Ask::Incidents(query.clone()).encode();
        match Answer::decode(member.ask(node, ask, ANSWER_TIMEOUT).await.ok()?) {
            Ok(Answer::Incidents(incidents)) => Some(incidents),
            _ => None,
        }
    }
}
