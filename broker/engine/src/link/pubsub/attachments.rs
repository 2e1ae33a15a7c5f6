//! Attachments (XEP-0470): the names of their nodes, and the effect between those.

use crate::engine::rights::{AccessModel, PublishModel};
use crate::link::address::{NodeAddress, NodeId};
use heronry_xmpp::jid::BareJid;

/// A durable effect between target, attachment and summary nodes. It arrives once and in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Attached {
    /// The models of the target node.
    #[prost(message, optional, tag = "1")]
    pub models: Option<Models>,
    /// For a summary node: the item whose attachments have changed. Empty when the target's models have changed.
    #[prost(string, tag = "2")]
    pub item: String,
    /// The change of the `noticed` count: 1, 0 or -1.
    #[prost(sint32, tag = "3")]
    pub noticed: i32,
    /// The reactions that count once more.
    #[prost(string, repeated, tag = "4")]
    pub added: Vec<String>,
    /// Those that count once less.
    #[prost(string, repeated, tag = "5")]
    pub removed: Vec<String>,
    /// All attachments of the item are gone.
    #[prost(bool, tag = "6")]
    pub cleared: bool,
    /// The last item whose attachment node has been sent the new models.
    #[prost(string, tag = "7")]
    pub told: String,
}

/// The access and publish models of a target node, which also apply to the attachments of its items (§4.3).
#[derive(Clone, PartialEq, prost::Message)]
pub struct Models {
    /// As in the node's configuration.
    #[prost(enumeration = "AccessModel", tag = "1")]
    pub access_model: i32,
    /// As in the node's configuration.
    #[prost(enumeration = "PublishModel", tag = "2")]
    pub publish_model: i32,
    /// As in the node's configuration.
    #[prost(string, repeated, tag = "3")]
    pub roster_groups_allowed: Vec<String>,
    /// Bare JIDs, the creator first.
    #[prost(string, repeated, tag = "4")]
    pub owners: Vec<String>,
}

impl Eq for Attached {}

/// The namespace of the document.
pub const NS: &str = "urn:xmpp:pubsub-attachments:1";

/// The namespace of summaries.
pub const NS_SUMMARY: &str = "urn:xmpp:pubsub-attachments:summary:1";

/// The item that attachments refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The node.
    pub node: NodeId,
    /// Its item.
    pub item: String,
}

impl Target {
    /// Parses the name of an attachment node (§4.1.1). Only one spelling is accepted, so that an item has one such
    /// node: everything but letters, digits and `-._~` is percent-encoded.
    pub fn of(address: &NodeAddress) -> Option<Self> {
        let uri = address.node.as_str().strip_prefix(NS)?.strip_prefix("/xmpp:")?;
        let (node, item) = uri
            .strip_prefix(address.service.as_str())?
            .strip_prefix("?;node=")?
            .split_once(";item=")?;
        let target = Self {
            node: NodeId::new(&decoded(node)?)?,
            item: decoded(item).filter(|item| !item.is_empty())?,
        };
        (target.attachments(&address.service)? == address.node).then_some(target)
    }

    /// The id of the attachment node; `None` if it would be too long.
    pub fn attachments(&self, service: &BareJid) -> Option<NodeId> {
        let (node, item) = (encoded(self.node.as_str()), encoded(&self.item));
        NodeId::new(&format!("{NS}/xmpp:{service}?;node={node};item={item}"))
    }
}

/// The id of the node that summarises the attachments of this node's items (§4.6); `None` if it would be too long.
pub fn summary_of(node: &NodeId) -> Option<NodeId> {
    NodeId::new(&format!("{NS_SUMMARY}/{node}"))
}

/// The node to whose items a node has the attachments or their summary.
pub fn target_of(node: &NodeAddress) -> Option<NodeId> {
    match node.node.as_str().strip_prefix(NS_SUMMARY) {
        Some(rest) => NodeId::new(rest.strip_prefix('/')?),
        None => Target::of(node).map(|target| target.node),
    }
}

/// Whether only the service may create this node (§4.4).
pub fn is_reserved(node: &NodeId) -> bool {
    let rest = |ns: &str| node.as_str().strip_prefix(ns).is_some_and(|rest| rest.starts_with('/'));
    rest(NS) || rest(NS_SUMMARY)
}

/// Whether a node is a summary node, to which clients cannot publish (§4.6).
pub fn is_summary(node: &NodeId) -> bool {
    is_reserved(node) && node.as_str().starts_with(NS_SUMMARY)
}

fn encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

fn decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, others)) = rest.split_first() {
        rest = others;
        if *first != b'%' {
            bytes.push(*first);
            continue;
        }
        let (digits, others) = rest.split_first_chunk::<2>()?;
        let digits = std::str::from_utf8(digits).ok()?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        rest = others;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(node: &str) -> NodeAddress {
        let service = BareJid::parse("juliet@capulet.lit").expect("an address");
        NodeAddress::new(service, NodeId::new(node).expect("an id"))
    }

    /// Example 1.
    const EXAMPLE: &str = "urn:xmpp:pubsub-attachments:1/xmpp:juliet@capulet.lit?;node=urn%3Axmpp%3Amicroblog%3A0;item=balcony-restoration-afd1";

    #[test]
    fn a_name_says_to_what_is_attached() {
        let target = Target::of(&at(EXAMPLE)).expect("a target");
        assert_eq!(
            (target.node.as_str(), &*target.item),
            ("urn:xmpp:microblog:0", "balcony-restoration-afd1")
        );
        let odd = Target {
            node: NodeId::new("a;item=b/%").expect("an id"),
            item: "ä?".to_owned(),
        };
        let service = at("n").service;
        let name = odd.attachments(&service).expect("short enough");
        assert_eq!(Target::of(&NodeAddress::new(service, name)), Some(odd));
    }

    #[test]
    fn there_is_one_name_for_each_item() {
        for other in [
            "urn:xmpp:pubsub-attachments:1/xmpp:romeo@montague.lit?;node=n;item=i",
            "urn:xmpp:pubsub-attachments:1/xmpp:juliet@capulet.lit?;node=urn:n;item=i",
            "urn:xmpp:pubsub-attachments:1/xmpp:juliet@capulet.lit?;node=%6e;item=i",
            "urn:xmpp:pubsub-attachments:1/xmpp:juliet@capulet.lit?;node=n;item=",
            "urn:xmpp:pubsub-attachments:1/xmpp:juliet@capulet.lit?;node=%f;item=i",
            "urn:xmpp:pubsub-attachments:1",
        ] {
            assert_eq!(Target::of(&at(other)), None, "{other}");
        }
    }

    #[test]
    fn only_the_service_makes_these() {
        assert!(is_reserved(&at(EXAMPLE).node) && !is_summary(&at(EXAMPLE).node));
        assert!(is_summary(&summary_of(&at("n").node).expect("short enough")));
        assert!(!is_reserved(&at("urn:xmpp:pubsub-attachments:10").node));
    }
}
