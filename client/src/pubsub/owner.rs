//! Owner use cases: what only owners may ask of a node (XEP-0060 §8).

use heronry_xmpp::{jid::BareJid, xml::Element};

use super::{
    Node, NodeConfig, OWNER, Page, Subscribed, SubscriptionState,
    form::form_of,
    items::{behind, read_page},
};
use crate::RequestError;

/// What somebody is to a node (§4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affiliation {
    /// May do everything.
    Owner,
    /// May publish, and read.
    Publisher,
    /// May publish, and not read.
    PublishOnly,
    /// May read where only some may.
    Member,
    /// Nothing in particular.
    None,
    /// May do nothing.
    Outcast,
}

impl Affiliation {
    const fn word(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Publisher => "publisher",
            Self::PublishOnly => "publish-only",
            Self::Member => "member",
            Self::None => "none",
            Self::Outcast => "outcast",
        }
    }

    pub(super) fn of(word: &str) -> Option<Self> {
        let all = [
            Self::Owner,
            Self::Publisher,
            Self::PublishOnly,
            Self::Member,
            Self::None,
            Self::Outcast,
        ];
        all.into_iter().find(|affiliation| affiliation.word() == word)
    }
}

impl Node {
    /// How the node is configured (§8.2).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn configuration(&self) -> Result<NodeConfig, RequestError> {
        let answer = self.service.get(OWNER, [self.named("configure", OWNER)]).await?;
        let configure = answer.child("configure", OWNER);
        let config = configure.and_then(form_of).and_then(NodeConfig::read);
        config.ok_or(RequestError::Malformed)
    }

    /// Changes the configuration (§8.2.4). What `config` does not say stays.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn configure(&self, config: &NodeConfig) -> Result<(), RequestError> {
        let configure = self.named("configure", OWNER).with_child(config.submission());
        self.service.set(OWNER, [configure]).await.map(drop)
    }

    /// Deletes the node with all that is in it (§8.4). Subscribers are told, and where it is now, if somewhere:
    /// `moved_to` is an address such as `xmpp:pubsub.example.org?;node=sensors`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn delete(&self, moved_to: Option<&str>) -> Result<(), RequestError> {
        let redirect = moved_to.map(|uri| Element::new("redirect", OWNER).with_attr("uri", uri));
        let delete = self.named("delete", OWNER).with_children(redirect);
        self.service.set(OWNER, [delete]).await.map(drop)
    }

    /// Removes all items (§8.5).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn purge(&self) -> Result<(), RequestError> {
        self.service.set(OWNER, [self.named("purge", OWNER)]).await.map(drop)
    }

    /// Who is what to the node (§8.9): the first page, or the one behind `after`, [`Page::next`] of the page before.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn affiliations(&self, after: Option<&str>) -> Result<Page<(BareJid, Affiliation)>, RequestError> {
        self.list("affiliations", after, |entry| {
            let jid = BareJid::parse(entry.attr("jid")?).ok()?;
            Some((jid, Affiliation::of(entry.attr("affiliation")?)?))
        })
        .await
    }

    /// Makes somebody something else to the node (§8.9.2).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn affiliate(&self, who: &BareJid, affiliation: Affiliation) -> Result<(), RequestError> {
        let entry = Element::new("affiliation", OWNER)
            .with_attr("jid", who.as_str())
            .with_attr("affiliation", affiliation.word());
        let affiliations = self.named("affiliations", OWNER).with_child(entry);
        self.service.set(OWNER, [affiliations]).await.map(drop)
    }

    /// Everybody's subscriptions (§8.8): the first page, or the one behind `after`, [`Page::next`] of the page before.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn subscriptions(&self, after: Option<&str>) -> Result<Page<Subscribed>, RequestError> {
        self.list("subscriptions", after, Subscribed::read).await
    }

    /// Changes somebody's subscription (§8.8.2): approves, ends, or begins it.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn set_subscription(
        &self,
        subscription: &Subscribed,
        state: SubscriptionState,
    ) -> Result<(), RequestError> {
        let mut entry = Element::new("subscription", OWNER)
            .with_attr("jid", subscription.jid.as_str())
            .with_attr("subscription", state.word());
        if let Some(subid) = &subscription.subid {
            entry.set_attr("subid", &**subid);
        }
        let subscriptions = self.named("subscriptions", OWNER).with_child(entry);
        self.service.set(OWNER, [subscriptions]).await.map(drop)
    }

    async fn list<T>(
        &self,
        what: &'static str,
        after: Option<&str>,
        read: impl Fn(&Element) -> Option<T>,
    ) -> Result<Page<T>, RequestError> {
        let asked = [self.named(what, OWNER)].into_iter().chain(after.map(behind));
        let answer = self.service.get(OWNER, asked).await?;
        let list = answer.child(what, OWNER).ok_or(RequestError::Malformed)?;
        Ok(read_page(list.children().filter_map(read).collect(), &answer))
    }
}
