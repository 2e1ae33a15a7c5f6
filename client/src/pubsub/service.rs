//! A pubsub service: which nodes it has, and what we are to them.

use heronry_xmpp::{jid::Jid, xml::Element};

use super::{
    Affiliation, NS, Node, NodeConfig, Page, Subscribed,
    items::{behind, read_page},
};
use crate::{Client, Request, RequestError};

const DISCO_ITEMS: &str = "http://jabber.org/protocol/disco#items";

/// A pubsub service, by its address. Made by [`Client::pubsub`]; cheap to clone.
#[derive(Clone, Debug)]
pub struct Service {
    pub(super) client: Client,
    pub(super) address: Jid,
}

impl Client {
    /// The pubsub service at an address: `pubsub.DOMAIN` on most servers. An account is one too (XEP-0163), on servers
    /// that know that.
    pub fn pubsub(&self, service: impl Into<Jid>) -> Service {
        Service {
            client: self.clone(),
            address: service.into(),
        }
    }
}

impl Service {
    /// Its address.
    pub fn address(&self) -> &Jid {
        &self.address
    }

    /// A node of the service, whether it exists or not.
    pub fn node(&self, id: impl Into<String>) -> Node {
        Node {
            service: self.clone(),
            id: id.into(),
        }
    }

    /// Makes a node whose id the service chooses (§8.1.3, `instant-nodes`).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn create_instant(&self, config: &NodeConfig) -> Result<Node, RequestError> {
        let create = Element::new("create", NS);
        let answer = self
            .set(NS, [create].into_iter().chain(config.beside("configure", NS)))
            .await?;
        let made = answer.as_ref().and_then(|pubsub| pubsub.child("create", NS));
        let id = made.and_then(|create| create.attr("node"));
        Ok(self.node(id.ok_or(RequestError::Malformed)?))
    }

    /// The ids of nodes that we may know of (§5.2): the first page, or the one behind the node `after`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn nodes(&self, after: Option<&str>) -> Result<Page<String>, RequestError> {
        self.nodes_in(None, after).await
    }

    /// The ids of the nodes in a collection, or of those that are in none.
    pub(super) async fn nodes_in(
        &self,
        collection: Option<&str>,
        after: Option<&str>,
    ) -> Result<Page<String>, RequestError> {
        let mut query = Element::new("query", DISCO_ITEMS).with_children(after.map(behind));
        if let Some(collection) = collection.filter(|id| !id.is_empty()) {
            query.set_attr("node", collection);
        }
        let answer = self
            .client
            .request(Request::get(query).to(self.address.clone()))
            .await?;
        let answer = answer.ok_or(RequestError::Malformed)?;
        let items = answer.children().filter(|item| item.is("item", DISCO_ITEMS));
        let nodes = items.filter_map(|item| item.attr("node").map(str::to_owned));
        Ok(read_page(nodes.collect(), &answer))
    }

    /// Our subscriptions to nodes of the service (§5.6), each with its node's id: the first page, or the one behind the
    /// node `after`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn subscriptions(&self, after: Option<&str>) -> Result<Page<(String, Subscribed)>, RequestError> {
        self.of_all("subscriptions", after, |entry| {
            // The root collection has no id (XEP-0248 §8.1).
            let node = entry.attr("node").unwrap_or_default();
            Some((node.to_owned(), Subscribed::read(entry)?))
        })
        .await
    }

    /// What we are to nodes of the service (§5.7): the first page, or the one behind the node `after`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn affiliations(&self, after: Option<&str>) -> Result<Page<(String, Affiliation)>, RequestError> {
        self.of_all("affiliations", after, |entry| {
            Some((
                entry.attr("node")?.to_owned(),
                Affiliation::of(entry.attr("affiliation")?)?,
            ))
        })
        .await
    }

    async fn of_all<T>(
        &self,
        what: &'static str,
        after: Option<&str>,
        read: impl Fn(&Element) -> Option<T>,
    ) -> Result<Page<T>, RequestError> {
        let asked = [Element::new(what, NS)].into_iter().chain(after.map(behind));
        let answer = self.get(NS, asked).await?;
        let list = answer.child(what, NS).ok_or(RequestError::Malformed)?;
        Ok(read_page(list.children().filter_map(read).collect(), &answer))
    }

    /// Asks for something in `<pubsub/>` of a namespace. There must be an answer.
    pub(super) async fn get(
        &self,
        ns: &'static str,
        children: impl IntoIterator<Item = Element>,
    ) -> Result<Element, RequestError> {
        let request = Request::get(Element::new("pubsub", ns).with_children(children));
        let answer = self.client.request(request.to(self.address.clone())).await?;
        answer
            .filter(|answer| answer.is("pubsub", ns))
            .ok_or(RequestError::Malformed)
    }

    /// Changes something by `<pubsub/>` of a namespace.
    pub(super) async fn set(
        &self,
        ns: &'static str,
        children: impl IntoIterator<Item = Element>,
    ) -> Result<Option<Element>, RequestError> {
        let request = Request::set(Element::new("pubsub", ns).with_children(children));
        self.client.request(request.to(self.address.clone())).await
    }
}
