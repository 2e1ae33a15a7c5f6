//! XEP-0395: Atomically Compare-And-Publish PubSub Items: a publisher does not overwrite an item that it has not seen.
//!
//! The precondition works at every node, and its error carries the latest item's value. Contrary to §3.1, retrieved
//! items come with their values only at nodes with `heronry#item_values`: XEP-0060 has only items in `<items/>`, and
//! clients take each child for one.

use crate::{Evaluation, ItemRow, Node, errors};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{ErrorType, StanzaError};
use heronry_xmpp::xep::data_forms::Form;
use heronry_xmpp::xml::Element;

/// The namespace of the document.
pub const NS: &str = "urn:xmpp:pubsub:cap:0";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0395",
    title: "Atomically Compare-And-Publish PubSub Items",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The features that a service advertises (§2).
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS];

/// The precondition (§3.2).
pub(crate) const FIELD: &str = "pubsub#prev_item_cap_value";

/// The value of an item (§3.1): its place, which no other item of the node has ever had.
fn value(item: &ItemRow) -> String {
    format!("{:x}", item.place)
}

/// §3.1: the values of items that are retrieved.
pub(crate) fn values(items: &[&(String, ItemRow)]) -> Option<Element> {
    let entry = |(id, item): &&(String, ItemRow)| {
        Element::new("cap-value-map-entry", NS)
            .with_attr("item-id", &**id)
            .with_attr("cap-value", value(item))
    };
    (!items.is_empty()).then(|| Element::new("cap-v-map", NS).with_children(items.iter().map(entry)))
}

impl Evaluation<'_> {
    /// Checks that the node's latest item has the value that the publisher assumes. The value of an empty node is
    /// empty.
    ///
    /// # Errors
    /// `conflict`, with the value of the latest item (§3.3).
    pub(crate) fn compare(&self, node: &Node, preconditions: &Form) -> Result<(), StanzaError> {
        let Some(assumed) = preconditions.value(FIELD) else {
            return Ok(());
        };
        let latest = self
            .newest_item(node)?
            .map(|(_, item)| value(&item))
            .unwrap_or_default();
        if assumed == latest {
            return Ok(());
        }
        let failed = Element::new("compare-and-publish-failed", NS).with_attr("cap-id", latest);
        Err(errors::precondition_not_met()
            .with_type(ErrorType::Modify)
            .with_application(failed))
    }
}
