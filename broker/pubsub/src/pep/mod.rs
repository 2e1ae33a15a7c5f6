//! XEP-0163: Personal Eventing Protocol. Every account is a pubsub service: its nodes are evaluated as those of
//! [`pubsub`](crate) are, in the account's shard and in its name.
//!
//! This module has the differences: the default configuration, the recipients without a subscription ([`contacts`]),
//! the last item for new recipients ([`gaining`]), and which stanzas to an account are for its nodes.

pub mod avatars;
mod blocked;
mod contacts;
mod gaining;
mod reading;

pub use heronry_broker_engine::engine::account::{vcard_temp, vcard4};
pub(crate) use reading::address;
pub use reading::{has_node, payload};

use crate::{AccessModel, Config, Limits, SendLast, Verdict, is_get_pending};
use crate::{attachments, compare_and_publish, features, order_by, social_feed};
use heronry_broker_engine::engine::account::{commands, disco};
use heronry_broker_engine::link::address::node_of_notification;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza};
use heronry_xmpp::xep::data_forms;
use heronry_xmpp::xep::offline;
use heronry_xmpp::xep::pubsub::{NS, NS_OWNER};

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0163",
    title: "Personal Eventing Protocol",
    version: "1.2.2",
    host_features: &[],
    account_features: FEATURES,
};

/// The features of an account's nodes (§6.1) besides those of all nodes.
static FEATURES: &[&str] = &[
    "http://jabber.org/protocol/pubsub#auto-subscribe",
    "http://jabber.org/protocol/pubsub#filtered-notifications",
    "http://jabber.org/protocol/pubsub#last-published",
    "http://jabber.org/protocol/pubsub#presence-subscribe",
    "http://jabber.org/protocol/pubsub#pubsub-on-a-jid",
];

/// All disco features of an account's nodes (§6.1).
pub static NODE_FEATURES: &[&[&str]] = &[
    features::OF_NODES,
    FEATURES,
    compare_and_publish::SERVICE_FEATURES,
    order_by::SERVICE_FEATURES,
    attachments::SERVICE_FEATURES,
    social_feed::SERVICE_FEATURES,
];

/// The default configuration of an account's node (§5): contacts see the last published item.
pub(crate) fn default_config(limits: &Limits) -> Config {
    Config {
        access_model: AccessModel::Presence as i32,
        max_items: 1,
        send_last_published_item: SendLast::OnSubAndPresence as i32,
        ..Config::of_service(limits)
    }
}

/// Whether a stanza to an account is for its nodes: requests of XEP-0060, owners' verdicts on subscriptions, and
/// bounced notifications.
pub fn is_for_nodes(stanza: &Stanza) -> bool {
    let Some(payload) = stanza.payload() else { return false };
    match stanza.kind {
        Kind::Iq(IqType::Get | IqType::Set) => match payload.ns {
            NS | NS_OWNER => true,
            disco::NS_ITEMS | disco::NS_INFO => {
                let query = stanza.payload_element().ok();
                match query.as_ref().and_then(|query| query.attr("node")) {
                    Some(node) if !node.is_empty() => !commands::is_node(node) && node != offline::NS,
                    _ => payload.ns == disco::NS_ITEMS,
                }
            }
            crate::NS_COMMANDS => stanza.payload_element().is_ok_and(|command| is_get_pending(&command)),
            _ => false,
        },
        Kind::Message(_) if stanza.kind.is_error() => stanza.id.as_deref().and_then(node_of_notification).is_some(),
        Kind::Message(_) => payload.ns == data_forms::NS && Verdict::of(stanza).is_some(),
        Kind::Iq(IqType::Result | IqType::Error) | Kind::Presence(_) => false,
    }
}
