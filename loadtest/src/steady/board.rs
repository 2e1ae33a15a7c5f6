//! Pubsub nodes that devices share: three devices publish to each, and are subscribed to it.

use heronry_client::{
    Client, RequestError,
    jid::BareJid,
    pubsub::{Item, ItemsQuery, Node, NodeConfig, PublishModel, SubscribeOptions},
    stanza::{Condition, Stanza},
    xml::Element,
};
use heronry_xmpp::xep::pubsub::{NS_EVENT, NS_SEQUENCE};

use crate::history::What;

/// Devices that share a node.
const MEMBERS: usize = 3;
/// Items that a node keeps: what a run confirms must still be there in the end.
const ITEMS: u32 = 10_000;
const PAYLOAD: &str = "urn:heronry:loadtest:reading";

/// The nodes that a device uses.
#[derive(Clone, Debug)]
pub(super) struct Board {
    /// The one that it may publish to.
    own: Node,
    /// One that refuses what it publishes, when there are so many devices.
    strange: Option<Node>,
}

impl Board {
    /// Makes the nodes of all devices, and subscribes them.
    ///
    /// # Errors
    /// When the service refuses.
    pub(super) async fn make(clients: &[Client]) -> Result<Vec<Self>, RequestError> {
        let node = |index: usize, client: &Client| {
            let domain = client.jid().domain().to_owned();
            let service = BareJid::parse(&format!("pubsub.{domain}")).map_err(|_| RequestError::Malformed)?;
            Ok::<_, RequestError>(client.pubsub(service).node(format!("steady/{}", index / MEMBERS)))
        };
        let config = NodeConfig::new()
            .publish_model(PublishModel::Subscribers)
            .max_items(ITEMS);
        let mut boards = Vec::with_capacity(clients.len());
        for (index, client) in clients.iter().enumerate() {
            let own = node(index, client)?;
            if is_first_member(index) {
                // Of an earlier run.
                match own.delete(None).await {
                    Err(RequestError::Refused(error)) if error.condition == Condition::ItemNotFound => {}
                    other => other?,
                }
                own.create(&config).await?;
            }
            own.subscribe(&SubscribeOptions::new()).await?;
            let strange = (index + MEMBERS) % clients.len();
            let is_strange = strange / MEMBERS != index / MEMBERS;
            boards.push(Self {
                strange: is_strange.then(|| node(strange, client)).transpose()?,
                own,
            });
        }
        Ok(boards)
    }

    /// Publishes an item, every fourth time where that is refused. Gives what there is to be written down before and
    /// after.
    pub(super) async fn publish(&self, round: u32, item: &str, saw: impl Fn(What)) {
        let node = match &self.strange {
            Some(strange) if round % 4 == 3 => strange,
            _ => &self.own,
        };
        saw(What::Publishing {
            node: node.id().to_owned(),
            item: item.to_owned(),
        });
        let payload = Element::new("reading", PAYLOAD).with_text(item);
        let answer = node.publish(&Item::named(item, payload)).await;
        if let Some(what) = outcome(item.to_owned(), answer) {
            saw(what);
        }
    }

    /// What the node has, page by page.
    ///
    /// # Errors
    /// When the service refuses.
    pub(super) async fn contents(&self) -> Result<What, RequestError> {
        let (mut items, mut query) = (Vec::new(), ItemsQuery::all());
        loop {
            let page = self.own.items(&query).await?;
            items.extend(page.entries.into_iter().map(|item| item.id));
            let Some(next) = page.next else { break };
            query = ItemsQuery::all().after(next);
        }
        Ok(What::Contents {
            node: self.own.id().to_owned(),
            items,
        })
    }
}

/// What the answer to a publish says about its item; `None` if the outcome is unknown.
fn outcome(item: String, answer: Result<(), RequestError>) -> Option<What> {
    let Err(error) = answer else {
        return Some(What::Confirmed { item });
    };
    match error.condition()? {
        // The broker has stopped waiting for the node's shard or server, which may still carry the publish out.
        Condition::RecipientUnavailable | Condition::RemoteServerTimeout => None,
        condition => Some(What::Denied {
            item,
            condition: condition.name().to_owned(),
        }),
    }
}

/// Whether the device writes down what its node has in the end.
pub(super) fn is_first_member(index: usize) -> bool {
    index.is_multiple_of(MEMBERS)
}

/// Reads a notification; `None` when a message is none, or has no number.
pub(super) fn notified(message: &Stanza, session: &str) -> Option<What> {
    let content = message.root_element().ok()?;
    let items = content.child("event", NS_EVENT)?.child("items", NS_EVENT)?;
    let number = content.child("sequence", NS_SEQUENCE)?.attr("number")?.parse().ok()?;
    let ids = items.children().filter_map(|item| item.attr("id").map(str::to_owned));
    Some(What::Notified {
        session: session.to_owned(),
        node: items.attr("node")?.to_owned(),
        number,
        items: ids.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(condition: Condition) -> Option<What> {
        outcome("i".to_owned(), Err(RequestError::Refused(Box::new(condition.into()))))
    }

    #[test]
    fn a_timeout_leaves_the_outcome_of_a_publish_unknown() {
        assert_eq!(refused(Condition::RecipientUnavailable), None);
        assert_eq!(refused(Condition::RemoteServerTimeout), None);
        assert_eq!(outcome("i".to_owned(), Err(RequestError::Timeout)), None);
    }

    #[test]
    fn other_errors_deny_the_item_also_under_overload() {
        for condition in [Condition::Forbidden, Condition::ResourceConstraint] {
            let denied = What::Denied {
                item: "i".to_owned(),
                condition: condition.name().to_owned(),
            };
            assert_eq!(refused(condition), Some(denied));
        }
    }
}
