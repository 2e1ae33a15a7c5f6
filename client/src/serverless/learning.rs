//! Learning while there is a server: the device publishes its certificate in a node of its account (XEP-0163), reads
//! those of its peers, and as a thing asks the service what they may do.

use std::time::Duration;

use heronry_xmpp::{
    backoff::Backoff,
    jid::BareJid,
    xep::iot::{
        Generation, Selection,
        provisioning::{Action, Query},
    },
};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::{Link, NS, keyring::Device, keys::Certificate};
use crate::{
    RequestError,
    pubsub::{AccessModel, Following, Item, ItemsQuery, Node, NodeConfig, SubscribeOptions},
    things::{self, access::Decision},
};

/// Devices of one account. Full: the certificate that was published longest ago goes.
const DEVICES_MAX: u32 = 8;

/// Waits after a failure, and for a peer that has published nothing yet.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// The least time between two rounds of questions about a peer, however often it publishes.
const PAUSE: Duration = Duration::from_millis(500);

impl Link {
    /// Publishes the certificate, at the start and after each outage.
    pub(super) async fn publish(self) {
        let node = self.node_of(&self.state.address.bare());
        let config = NodeConfig::new()
            .access(AccessModel::Open)
            .max_items(DEVICES_MAX)
            .notify_retract(true);
        let item = Item::named(self.state.address.resource(), self.state.key.certificate.to_element());
        let mut retry = RETRY;
        loop {
            self.state.until_connected().await;
            match self.client.unless_away(node.publish_if(&config, [&item])).await {
                Some(Ok(())) => {
                    retry = RETRY;
                    self.state.until_away().await;
                }
                Some(Err(error)) => {
                    warn!(%error, "the certificate for serverless messaging is not published");
                    sleep(retry.next_delay()).await;
                }
                None => {}
            }
        }
    }

    /// Keeps what is known about an account up to date, for as long as it is a peer.
    pub(super) fn learn(&self, account: BareJid) {
        let Some(handles) = self.state.keyring().handles(account.as_str()) else {
            return;
        };
        let link = self.clone();
        self.spawn(async move {
            let mut following = None;
            let learning = link.keep_learning(&account, &mut following);
            handles.removed.run_until_cancelled(learning).await;
            if let Some(following) = following {
                // At worst the application gets notifications as events.
                let _ = link.client.unless_away(following.unsubscribe()).await;
            }
        });
    }

    async fn keep_learning(&self, account: &BareJid, following: &mut Option<Following>) {
        let (mut again, mut retry) = (self.state.learn_again.subscribe(), RETRY);
        // A resource of the server's choice would leave a subscription behind with each session.
        let subscription = match self.client.options().resource {
            Some(_) => SubscribeOptions::new().for_this_device(),
            None => SubscribeOptions::new(),
        };
        let refresh = self.state.keyring().refresh_interval();
        loop {
            self.state.until_connected().await;
            again.mark_unchanged();
            let round = async {
                if following.is_none() {
                    *following = self.node_of(account).follow(&subscription).await.ok();
                }
                let learned = self.learn_once(account).await;
                learned.inspect_err(|error| debug!(%account, %error, "nothing is learned about a peer"))
            };
            let wait = match (self.client.unless_away(round).await, &following) {
                (Some(Ok(())), Some(_)) => {
                    retry = RETRY;
                    refresh
                }
                _ => retry.next_delay().min(refresh),
            };
            sleep(PAUSE).await;
            // All are cancel safe.
            tokio::select! {
                _ = again.changed() => {}
                () = sleep(wait) => {}
                () = next_change(following) => {}
            }
        }
    }

    async fn learn_once(&self, account: &BareJid) -> Result<(), RequestError> {
        let devices = self.devices_of(account).await?;
        let has_devices = !devices.is_empty();
        self.state.change_keyring(|keyring| keyring.confirm(account, devices));
        if !has_devices {
            return Ok(());
        }
        let clearings = self.state.keyring().clearings;
        let rights = self.rights_of(account).await?;
        self.state.change_keyring(|keyring| {
            // Otherwise a rule has changed meanwhile, and another round follows.
            if keyring.clearings == clearings
                && let Some(entry) = keyring.entries.get_mut(account)
            {
                entry.rights = rights;
            }
        });
        Ok(())
    }

    async fn devices_of(&self, account: &BareJid) -> Result<Vec<Device>, RequestError> {
        let items = match self.node_of(account).items(&ItemsQuery::newest(DEVICES_MAX)).await {
            // The node or its account is gone, or we may not read it.
            Err(error) if !error.is_transient() => Vec::new(),
            page => page?.entries,
        };
        let device = |item: Item| {
            Some(Device {
                address: account.with_resource(&item.id).ok()?,
                certificate: Certificate::parse(&item.payload?, account)?,
            })
        };
        let devices = items.into_iter().take(DEVICES_MAX as usize).filter_map(device);
        Ok(devices.filter(|device| device.address != self.state.address).collect())
    }

    /// Asks about everything at each node. `ahead` says that no caller waits, so that no use is counted.
    async fn rights_of(&self, account: &BareJid) -> Result<Vec<Query>, RequestError> {
        let mut rights = Vec::new();
        let Ok(service) = things::service_of(self.client.options()) else {
            return Ok(rights);
        };
        for node in &self.state.settings.nodes {
            for action in [Action::Read, Action::Control] {
                let mut query = Query {
                    action,
                    caller: account.clone(),
                    selection: Selection::default(),
                };
                query.selection.nodes.extend((!node.is_device()).then(|| node.clone()));
                let ahead = query.to_element(Generation::Xep).with_attr("ahead", "true");
                let decision = match Decision::ask(&self.client, &service, ahead).await {
                    Err(error) if !error.is_transient() => continue,
                    decision => decision?,
                };
                if let Some(allowed) = decision
                    .allowed
                    .filter(|_| !decision.is_once && !decision.is_by_contract)
                {
                    (query.selection.names, query.selection.types) = (allowed.names, allowed.types);
                    rights.push(query);
                }
            }
        }
        Ok(rights)
    }

    fn node_of(&self, account: &BareJid) -> Node {
        self.client.pubsub(account).node(NS)
    }
}

/// Returns when the node has changed, or is not followed any more; never if it was not.
async fn next_change(following: &mut Option<Following>) {
    let Some(changes) = following else {
        return std::future::pending().await;
    };
    if changes.next().await.is_none() {
        *following = None;
    }
}
