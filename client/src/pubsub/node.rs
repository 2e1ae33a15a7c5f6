//! A pubsub node: what everybody may ask of it who is let in. What only its owners may is in [`super::owner`].

use heronry_xmpp::{jid::Jid, xml::Element};

use super::{Item, ItemsQuery, NS, NodeConfig, Page, Service, SubscribeOptions, form::form_of, items::read_page};
use crate::{Request, RequestError};

const DISCO_INFO: &str = "http://jabber.org/protocol/disco#info";

/// A node of a pubsub service, by its id. Made by [`Service::node`]; cheap to clone.
#[derive(Clone, Debug)]
pub struct Node {
    pub(super) service: Service,
    pub(super) id: String,
}

/// How far a subscription is (§4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionState {
    /// There is none.
    None,
    /// An owner must approve it.
    Pending,
    /// The service wants its options first.
    Unconfigured,
    /// It is in force.
    Subscribed,
}

/// A subscription, as the service tells of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribed {
    /// Who is subscribed: an account or one of its devices.
    pub jid: Jid,
    /// Which of several subscriptions of that address, where the service tells them apart.
    pub subid: Option<String>,
    /// How far it is.
    pub state: SubscriptionState,
}

impl SubscriptionState {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Pending => "pending",
            Self::Unconfigured => "unconfigured",
            Self::Subscribed => "subscribed",
        }
    }

    pub(super) fn of(word: &str) -> Option<Self> {
        let all = [Self::None, Self::Pending, Self::Unconfigured, Self::Subscribed];
        all.into_iter().find(|state| state.word() == word)
    }
}

impl Subscribed {
    /// Reads `<subscription/>`. A service that does not say how far it is has done what was asked.
    pub(super) fn read(subscription: &Element) -> Option<Self> {
        let state = subscription.attr("subscription");
        Some(Self {
            jid: Jid::parse(subscription.attr("jid")?).ok()?,
            subid: subscription.attr("subid").map(str::to_owned),
            state: state.map_or(Some(SubscriptionState::Subscribed), SubscriptionState::of)?,
        })
    }
}

impl Node {
    /// Its id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Its service.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Makes the node (§8.1).
    ///
    /// # Errors
    /// See [`RequestError`]; `conflict` when it exists.
    pub async fn create(&self, config: &NodeConfig) -> Result<(), RequestError> {
        let create = self.named("create", NS);
        let request = [create].into_iter().chain(config.beside("configure", NS));
        self.service.set(NS, request).await.map(drop)
    }

    /// Publishes an item (§7.1). Publishing it again, when no answer came, does no harm: it replaces itself. Most
    /// services make a node that does not exist.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn publish(&self, item: &Item) -> Result<(), RequestError> {
        self.publish_all([item]).await
    }

    /// Publishes several items, all or none (§12.11). Subscribers get them in one notification.
    ///
    /// # Errors
    /// See [`RequestError`]; `not-allowed` when there are more than the service takes at once.
    pub async fn publish_all<'a>(&self, items: impl IntoIterator<Item = &'a Item>) -> Result<(), RequestError> {
        self.service.set(NS, [self.publication(items)]).await.map(drop)
    }

    /// Publishes items if the node is configured like this; a node that does not exist is made so (§7.1.5).
    ///
    /// # Errors
    /// See [`RequestError`]; `conflict` when the node is configured otherwise.
    pub async fn publish_if<'a>(
        &self,
        config: &NodeConfig,
        items: impl IntoIterator<Item = &'a Item>,
    ) -> Result<(), RequestError> {
        let request = [self.publication(items), config.preconditions()];
        self.service.set(NS, request).await.map(drop)
    }

    /// Publishes an item if the latest one is still the one with this [`version`](Item::version), so that nobody
    /// overwrites what it has not seen (XEP-0395). An empty version means that there is none yet.
    ///
    /// # Errors
    /// See [`RequestError`]; [`Refusal::Outdated`](super::Refusal::Outdated) says which version is the latest.
    pub async fn publish_after(&self, version: &str, item: &Item) -> Result<(), RequestError> {
        let condition = NodeConfig::new().field("pubsub#prev_item_cap_value", [version]);
        self.publish_if(&condition, [item]).await
    }

    /// Removes items, all or none, and tells subscribers (§7.2).
    ///
    /// # Errors
    /// See [`RequestError`]; `item-not-found` when one is not there.
    pub async fn retract<T: Into<String>>(&self, ids: impl IntoIterator<Item = T>) -> Result<(), RequestError> {
        let items = ids.into_iter().map(|id| Element::new("item", NS).with_attr("id", id));
        let retract = self
            .named("retract", NS)
            .with_attr("notify", "true")
            .with_children(items);
        self.service.set(NS, [retract]).await.map(drop)
    }

    /// Items of the node (§6.5), the oldest first.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn items(&self, query: &ItemsQuery) -> Result<Page<Item>, RequestError> {
        let answer = self.service.get(NS, query.to_elements(&self.id)).await?;
        let items = answer.child("items", NS).ok_or(RequestError::Malformed)?;
        Ok(read_page(Item::read_all(items), &answer))
    }

    /// What the node says about itself to everybody who may know of it (§5.4): title, tags, who may subscribe, and so
    /// on.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn metadata(&self) -> Result<NodeConfig, RequestError> {
        let query = self.named("query", DISCO_INFO);
        let request = Request::get(query).to(self.service.address.clone());
        let answer = self
            .service
            .client
            .request(request)
            .await?
            .ok_or(RequestError::Malformed)?;
        // A node may say nothing.
        let said = form_of(&answer).and_then(NodeConfig::read);
        Ok(said.unwrap_or_default())
    }

    /// Subscribes (§6.1). Notifications come as [`Event::Message`](crate::Event::Message); [`follow`](Self::follow)
    /// makes more of them.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn subscribe(&self, options: &SubscribeOptions) -> Result<Subscribed, RequestError> {
        let subscribe = self
            .named("subscribe", NS)
            .with_attr("jid", self.subscriber(options).as_str());
        let request = [subscribe].into_iter().chain(options.beside());
        let answer = self.service.set(NS, request).await?;
        let subscription = answer.as_ref().and_then(|pubsub| pubsub.child("subscription", NS));
        subscription.and_then(Subscribed::read).ok_or(RequestError::Malformed)
    }

    /// Ends a subscription (§6.2).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn unsubscribe(&self, subscription: &Subscribed) -> Result<(), RequestError> {
        let unsubscribe = self.about("unsubscribe", subscription);
        self.service.set(NS, [unsubscribe]).await.map(drop)
    }

    /// The options of a subscription (§6.3.2).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn options(&self, subscription: &Subscribed) -> Result<SubscribeOptions, RequestError> {
        let answer = self.service.get(NS, [self.about("options", subscription)]).await?;
        let options = answer.child("options", NS).and_then(form_of);
        options.and_then(SubscribeOptions::read).ok_or(RequestError::Malformed)
    }

    /// Changes the options of a subscription (§6.3.5). What `options` does not say stays.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn set_options(&self, subscription: &Subscribed, options: &SubscribeOptions) -> Result<(), RequestError> {
        let options = self.about("options", subscription).with_child(options.submission());
        self.service.set(NS, [options]).await.map(drop)
    }

    /// Our account's subscriptions to the node, its devices' included (§5.6).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn own_subscriptions(&self) -> Result<Vec<Subscribed>, RequestError> {
        let answer = self.service.get(NS, [self.named("subscriptions", NS)]).await?;
        let list = answer.child("subscriptions", NS).ok_or(RequestError::Malformed)?;
        Ok(list.children().filter_map(Subscribed::read).collect())
    }

    /// Who subscribes with such options.
    pub(super) fn subscriber(&self, options: &SubscribeOptions) -> Jid {
        let own = self.service.client.jid();
        match options.this_device {
            true => own.into(),
            false => own.bare().into(),
        }
    }

    fn publication<'a>(&self, items: impl IntoIterator<Item = &'a Item>) -> Element {
        self.named("publish", NS)
            .with_children(items.into_iter().map(Item::to_element))
    }

    /// An element that names the node. The root collection has no id.
    pub(super) fn named(&self, name: &'static str, ns: &'static str) -> Element {
        let named = Element::new(name, ns);
        match &*self.id {
            "" => named,
            id => named.with_attr("node", id),
        }
    }

    /// An element that names a subscription to the node.
    fn about(&self, name: &'static str, subscription: &Subscribed) -> Element {
        let about = self.named(name, NS).with_attr("jid", subscription.jid.as_str());
        match &subscription.subid {
            Some(subid) => about.with_attr("subid", &**subid),
            None => about,
        }
    }
}
