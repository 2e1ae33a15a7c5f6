//! Service discovery: information about a service and about a node (XEP-0060 §5.1, §5.3, §5.4).

use super::config::NodeType;
use super::evaluation::{Answer, Evaluation, Node};
use super::features;
use super::rows::{Affiliation, AffiliationRow, affiliations_prefix};
use crate::{
    archive, attachments, collection_nodes, compare_and_publish, form_discovery, node_search, order_by, since,
    social_feed, types,
};
use heronry_broker_engine::rows::decode;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::disco::NS_INFO;
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::Element;

/// The type of the form with a node's metadata.
const METADATA_FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#meta-data";

/// §5.1: the identities and features of the service.
pub(crate) fn service_info(of_labels: impl Iterator<Item = &'static str>) -> Element {
    let identity = Element::new("identity", NS_INFO)
        .with_attr("category", "pubsub")
        .with_attr("type", "service")
        .with_attr("name", "Heronry");
    let of_forms = Element::new("identity", NS_INFO)
        .with_attr("category", "pubsub")
        .with_attr("type", form_discovery::IDENTITY_TYPE);
    let extensions = [
        collection_nodes::SERVICE_FEATURES,
        compare_and_publish::SERVICE_FEATURES,
        node_search::SERVICE_FEATURES,
        order_by::SERVICE_FEATURES,
        archive::SERVICE_FEATURES,
        since::SERVICE_FEATURES,
        types::SERVICE_FEATURES,
        attachments::SERVICE_FEATURES,
        social_feed::SERVICE_FEATURES,
    ];
    let features = features::OF_NODES
        .iter()
        .chain(features::OF_SERVICES)
        .chain(extensions.into_iter().flatten())
        .copied()
        .chain(of_labels)
        .map(feature);
    Element::new("query", NS_INFO)
        .with_child(identity)
        .with_child(of_forms)
        .with_children(features)
}

fn feature(var: &str) -> Element {
    Element::new("feature", NS_INFO).with_attr("var", var)
}

impl Evaluation<'_> {
    /// §5.3, §5.4.
    pub(crate) fn info(&self) -> Answer {
        let node = self.node()?;
        if self.asks_as(&node)? == Affiliation::Outcast {
            return Err(StanzaError::forbidden().into());
        }
        let type_ = match node.config.node_type() {
            NodeType::Leaf => "leaf",
            NodeType::Collection => "collection",
        };
        let identity = Element::new("identity", NS_INFO)
            .with_attr("category", "pubsub")
            .with_attr("type", type_);
        let identity = match &*node.config.title {
            "" => identity,
            title => identity.with_attr("name", title),
        };
        let own = [
            (FieldType::JidSingle, "pubsub#creator", vec![node.row.creator.clone()]),
            (
                FieldType::TextSingle,
                "pubsub#creation_date",
                vec![date_time(node.incarnation())],
            ),
            (FieldType::JidMulti, "pubsub#owner", node.owners_in_effect()),
            (
                FieldType::TextSingle,
                "pubsub#num_subscribers",
                vec![node.state.subscriptions.to_string()],
            ),
            (
                FieldType::TextSingle,
                "pubsub#num_items",
                vec![node.state.items.to_string()],
            ),
        ];
        let publishers = self.publishers(&node)?;
        let publishers = (!publishers.is_empty()).then_some((FieldType::JidMulti, "pubsub#publisher", publishers));
        let own = own
            .into_iter()
            .chain(publishers)
            .map(|(type_, var, values)| Field::of(type_, var, values));
        let mut form = node
            .config
            .metadata()
            .chain(own)
            .chain(node.row.chain.iter().flat_map(|chain| chain.metadata()))
            .fold(Form::new(Kind::Result, METADATA_FORM_TYPE), Form::with);
        self.show_keep(&node, &mut form);
        let query = Element::new("query", NS_INFO)
            .with_attr("node", self.address.node.as_str())
            .with_child(identity)
            .with_child(feature(NS))
            .with_children(self.config.label_features(self.address.service.domain()).map(feature))
            .with_child(form.to_element());
        Ok(Some(query))
    }

    /// The publishers among the first page of affiliations.
    fn publishers(&self, node: &Node) -> Result<Vec<String>, StanzaError> {
        let mut publishers = Vec::new();
        // Most nodes have no affiliations but those of their owners.
        if node.state.affiliations > node.row.owners.len() as u64 {
            let prefix = affiliations_prefix(self.address, node.incarnation());
            for (key, row) in self.rows.scan(&prefix, &prefix, self.limits().page_entries_max)? {
                let row: AffiliationRow = decode(row)?;
                let jid = key.get(prefix.len()..).and_then(|jid| std::str::from_utf8(jid).ok());
                publishers.extend(
                    jid.filter(|_| row.affiliation() == Affiliation::Publisher)
                        .map(str::to_owned),
                );
            }
        }
        Ok(publishers)
    }
}
