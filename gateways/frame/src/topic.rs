//! Topics: the pubsub nodes of an account's domain.

use std::{collections::BTreeSet, time::Duration};

use heronry_client::{
    jid::BareJid,
    pubsub::{Item, ItemsQuery, Node, NodeConfig, Service},
};
use heronry_xmpp::{xep::payload::TOPIC_FIELD, xml::are_chars};

use crate::{Error, ErrorKind, History, Payload, Session, Value, claims::ignore_conflict, is_wildcard, random_id};

pub(crate) const NAME_BYTES_MAX: usize = 1023;

/// Among how many of the newest items the time of one is looked for.
const TIMED_MAX: usize = 100;

/// A topic, whether it exists or not. Requests for a missing one fail with `NotFound`, except for publishing, which
/// creates it.
#[derive(Clone, Debug)]
pub struct Topic {
    pub(crate) session: Session,
    node: Node,
    expiry: Option<Duration>,
}

impl Session {
    /// The topic of a name.
    ///
    /// # Errors
    /// `BadRequest` for a name that is empty, too long, or has control characters or an MQTT wildcard as a level.
    pub fn topic(&self, name: &str) -> Result<Topic, Error> {
        check_name("a topic", name, NAME_BYTES_MAX)?;
        if is_wildcard(name) {
            return Err(Error::new(
                ErrorKind::BadRequest,
                "one topic is needed here, and no wildcard",
            ));
        }
        Ok(Topic {
            node: self.service()?.node(name),
            session: self.clone(),
            expiry: None,
        })
    }

    /// The first `max` topics that begin with `prefix` and that the account may see, in order.
    pub async fn topics(&self, prefix: &str, max: usize) -> Result<Vec<String>, Error> {
        self.topics_after(prefix, "", max).await
    }

    /// As [`topics`](Self::topics), behind the name `after`.
    pub async fn topics_after(&self, prefix: &str, after: &str, max: usize) -> Result<Vec<String>, Error> {
        let (service, mut names) = (self.service()?, BTreeSet::new());
        // The service lists nodes in order, behind any name.
        let mut cursor = Some(prefix.max(after).to_owned()).filter(|cursor| !cursor.is_empty());
        if let Some(cursor) = &cursor {
            check_name("a topic", cursor, NAME_BYTES_MAX)?;
        }
        if prefix > after && service.node(prefix).metadata().await.is_ok() {
            names.insert(prefix.to_owned());
        }
        loop {
            let page = service.nodes(cursor.as_deref()).await?;
            names.extend(page.entries.into_iter().filter(|name| name.starts_with(prefix)));
            cursor = page.next.filter(|last| last.starts_with(prefix));
            if cursor.is_none() || names.len() >= max {
                return Ok(names.into_iter().take(max).collect());
            }
        }
    }

    fn service(&self) -> Result<Service, Error> {
        let name = format!("{}.{}", self.gateway.0.config.pubsub_service, self.account().domain());
        let address = BareJid::new(None, &name)
            .map_err(|_| Error::new(ErrorKind::Unsupported, "the domain has no pubsub service"))?;
        Ok(self.client().pubsub(address))
    }
}

impl Topic {
    /// Its name.
    pub fn name(&self) -> &str {
        self.node.id()
    }

    /// Its pubsub node, for configuration and affiliations.
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// Values that are published through the result are gone for all readers after `expiry`, rounded up to seconds.
    #[must_use]
    pub fn expiring(self, expiry: Option<Duration>) -> Self {
        Self { expiry, ..self }
    }

    /// Publishes a value, and returns its id once it is quorum-durable. It is retained unless access rules forbid that.
    pub async fn publish(&self, payload: &Payload) -> Result<String, Error> {
        let id = random_id();
        self.publish_as(&id, payload).await?;
        Ok(id)
    }

    /// As [`publish`](Self::publish), replacing the item with this id.
    pub async fn publish_as(&self, id: &str, payload: &Payload) -> Result<(), Error> {
        match self.publish_with(id, payload, true).await {
            // Most protocols have no flag with which a client could do without.
            Err(error) if error.kind == ErrorKind::Forbidden && error.text.contains("do not allow `retain`") => {
                self.publish_with(id, payload, false).await
            }
            outcome => outcome,
        }
    }

    /// As [`publish_as`](Self::publish_as); `retain` says whether new MQTT subscribers get the value.
    pub async fn publish_with(&self, id: &str, payload: &Payload, retain: bool) -> Result<(), Error> {
        check_name("an id", id, NAME_BYTES_MAX)?;
        let item = Item::named(
            id,
            payload.to_element(retain, self.expiry, self.session.gateway.limits())?,
        );
        Ok(self.node.publish(&item).await?)
    }

    /// The value that was published last; `None` also if that has expired or was deleted, and none is retained.
    pub async fn latest(&self) -> Result<Option<Value>, Error> {
        self.one(&ItemsQuery::newest(1), 1).await
    }

    /// The value with this id. It has a time if it is among the newest hundred.
    pub async fn item(&self, id: &str) -> Result<Option<Value>, Error> {
        check_name("an id", id, NAME_BYTES_MAX)?;
        self.one(&ItemsQuery::ids([id]), TIMED_MAX).await
    }

    /// Removes a value.
    pub async fn retract(&self, id: &str) -> Result<(), Error> {
        check_name("an id", id, NAME_BYTES_MAX)?;
        Ok(self.node.retract([id]).await?)
    }

    /// Creates the topic as a publish would; `Conflict` if it exists.
    pub async fn create(&self, max_items: Option<u32>) -> Result<(), Error> {
        let config = NodeConfig::new().field(TOPIC_FIELD, ["1"]);
        Ok(self
            .node
            .create(&max_items.into_iter().fold(config, NodeConfig::max_items))
            .await?)
    }

    /// Creates the topic unless it exists, so that it can be subscribed before its first value.
    pub async fn ensure(&self) -> Result<(), Error> {
        match self.position().await {
            Err(error) if error.kind == ErrorKind::NotFound => ignore_conflict(self.create(None).await).map(drop),
            other => other.map(drop),
        }
    }

    /// Deletes the topic with its values.
    pub async fn delete(&self) -> Result<(), Error> {
        Ok(self.node.delete(None).await?)
    }

    /// Only the archive has times, and only a request for items gives values that are not stored.
    async fn one(&self, query: &ItemsQuery, among: usize) -> Result<Option<Value>, Error> {
        let newest = History {
            max: among,
            ..History::default()
        };
        let (items, archived) = tokio::join!(self.node.items(query), self.history(&newest));
        Ok(items?.entries.pop().map(|item| {
            let archived = archived.iter().flatten().find(|value| value.id == item.id);
            Value::of(self.name(), item, archived.and_then(|value| value.time))
        }))
    }
}

/// What XML cannot carry would end the session that all requests of the account share.
pub(crate) fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), Error> {
    if name.is_empty() || name.len() > bytes_max || name.contains(char::is_control) || !are_chars(name) {
        let text = format!("{what} has 1 to {bytes_max} bytes and no control characters");
        return Err(Error::new(ErrorKind::BadRequest, text));
    }
    Ok(())
}
