//! XEP-0312: PubSub Since: a returning client states how long it was away, and gets the items that it has missed.
//!
//! This applies to nodes that send their last item on presence (`pubsub#send_last_published_item` is
//! `on_sub_and_presence`): instead of the last item they send those of that period.

use std::time::Duration;

use crate::{Evaluation, Node};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// The namespace of the document.
pub const NS: &str = "urn:xmpp:ago:0";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0312",
    title: "PubSub Since",
    version: "0.3",
    host_features: &[],
    account_features: &[],
};

/// The features that a service advertises (§3).
pub(crate) static SERVICE_FEATURES: &[&str] = &["http://jabber.org/protocol/pubsub#since"];

/// The allowance for clock skew and latency (§2, rule 4): items that are older by this much are sent, too.
const SKEW: Duration = Duration::from_secs(60);

/// The number of items that one node sends. Beyond: only the latest are sent (§2, rule 5).
const ITEMS_MAX: usize = 32;

/// The time since which a newly available resource was away, according to its presence.
pub(crate) fn away_since(presence: &Stanza, now: Timestamp) -> Option<Timestamp> {
    let root = presence.root_element().ok()?;
    let seconds: u64 = root.child("ago", NS)?.attr("secs")?.parse().ok()?;
    let before = Duration::from_secs(seconds).saturating_add(SKEW).as_micros();
    Some(Timestamp(now.0.saturating_sub(u64::try_from(before).ok()?).max(1)))
}

impl Evaluation<'_> {
    /// Sends a subscriber the stored items that were published since `since`, the oldest first.
    pub(crate) fn send_missed_items(&mut self, node: &Node, to: &Jid, since: Timestamp) -> Result<(), StanzaError> {
        for (id, item) in self.newest_items(node, ITEMS_MAX)? {
            if item.at >= since.0 && !self.is_void(&item) {
                self.send_last_item_of_node(node, to, &id, &item);
            }
        }
        Ok(())
    }
}
