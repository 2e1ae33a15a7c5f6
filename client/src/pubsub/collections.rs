//! Collection nodes: nodes in nodes (XEP-0248). Who subscribes to a collection says by
//! [`SubscribeOptions::below`](super::SubscribeOptions::below) what it wants to hear of them.

use heronry_xmpp::xml::Element;

use super::{Node, OWNER, Page, Service};
use crate::RequestError;

impl Service {
    /// The collection that all nodes are in which everybody may see and no other collection has (§8.1). It can be
    /// followed.
    pub fn root(&self) -> Node {
        self.node("")
    }
}

impl Node {
    /// Ids of the nodes in this one, a collection (§5.2): the first page, or the one behind the node `after`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn children(&self, after: Option<&str>) -> Result<Page<String>, RequestError> {
        self.service.nodes_in(Some(&self.id), after).await
    }

    /// Puts a node of ours into this one, a collection (§7.5).
    ///
    /// # Errors
    /// See [`RequestError`]; `forbidden` when the node is not ours or the collection lets nobody in,
    /// [`Refusal::InvalidOptions`](super::Refusal::InvalidOptions) when the collection is in the node.
    pub async fn add_child(&self, node: &str) -> Result<(), RequestError> {
        self.relate("associate", node).await
    }

    /// Takes a node out of this one (§7.6). It stays where else it is.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn remove_child(&self, node: &str) -> Result<(), RequestError> {
        self.relate("dissociate", node).await
    }

    async fn relate(&self, how: &'static str, node: &str) -> Result<(), RequestError> {
        let child = Element::new(how, OWNER).with_attr("node", node);
        let collection = self.named("collection", OWNER).with_child(child);
        self.service.set(OWNER, [collection]).await.map(drop)
    }
}
