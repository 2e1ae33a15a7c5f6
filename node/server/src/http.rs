//! Wiring of the HTTP listeners: their settings, the file store, and its way to the accounts' shards.

use std::{sync::Arc, time::Duration};

use heronry_broker::shard::{Administer, Administered};
use heronry_cluster::TimeOfDay;
use heronry_node_config::{Config, Role, StartError};
use heronry_node_runtime::{
    edge::http::Http,
    upload::{FileStore, IsActive, Uploads},
};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::BareJid;

use super::{accounts::Accounts, edge_part::EdgePart, routing::Routing};

/// The pause before a shard without a leader is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// How often it is looked whether the time of day is agreed.
const TIME_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Prepares the edge for its HTTP listeners.
///
/// # Errors
/// The file store cannot be opened.
pub(super) fn start(
    config: &Config,
    routing: &Routing,
    edge: &EdgePart,
    accounts: &Arc<Accounts>,
) -> Result<(), StartError> {
    let serves_files = config.roles.contains(&Role::Edge) && !config.upload.listen.is_empty();
    let uploads = serves_files
        .then(|| uploads(config, routing, Arc::clone(accounts)))
        .transpose()?;
    if let Some(uploads) = &uploads {
        edge.threads.handle()?.spawn(sweep(Arc::clone(uploads)));
    }
    edge.edge.serve_http(Http::new(config.http(), uploads));
    Ok(())
}

/// Deletes expired files once the cores have confirmed the time. A node that starts with a wrong clock gets no link, but
/// reaches the files of all.
async fn sweep(uploads: Arc<Uploads>) {
    while !TimeOfDay::of_process().is_agreed() {
        tokio::time::sleep(TIME_LOOK_EVERY).await;
    }
    uploads.sweep().await;
}

fn uploads(config: &Config, routing: &Routing, accounts: Arc<Accounts>) -> Result<Arc<Uploads>, StartError> {
    if config.upload.store.is_none() && config.peer.listen.is_some() {
        tracing::warn!(
            "upload.store is not set: other edges cannot serve this node's files, and they are lost with it"
        );
    }
    // A request waits for a new leader as long as a stream does.
    let patience = config.limits.edge_limits().orphan_timeout;
    let is_active: IsActive = Box::new(move |account, since| {
        let asked = tokio::time::timeout(patience, is_active(Arc::clone(&accounts), account, since));
        Box::pin(async { asked.await.ok() })
    });
    let (store, key) = (FileStore::open(config)?, routing.upload_key.clone());
    Ok(Arc::new(Uploads::new(config, store, key, is_active, routing.clock)))
}

/// Asks the account's shard until it answers.
async fn is_active(accounts: Arc<Accounts>, account: BareJid, since: Timestamp) -> bool {
    let shard = super::accounts::home_of(&account);
    let request = Administer::IsActive { account, since };
    loop {
        match accounts.administer(shard, request.clone()).await {
            Ok(answer) => return answer == Administered::Done,
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
        }
    }
}
