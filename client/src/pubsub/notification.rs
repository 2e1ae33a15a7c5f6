//! Notifications: what a pubsub service tells subscribers, read (XEP-0060 §7.1.2, §7.2.2, §8).

use heronry_xmpp::{
    jid::Jid,
    stanza::{Kind, MessageType, Stanza},
    xml::Element,
};

use super::{Change, EVENT, Item, NodeConfig, Position, SEQUENCE, form::form_of};

const HEADERS: &str = "http://jabber.org/protocol/shim";

/// What a pubsub service tells of a node at once. [`Node::follow`](super::Node::follow) makes more of these; they are
/// also read of an [`Event::Message`](crate::Event::Message), such as those that contacts' devices cause without
/// anybody subscribing (XEP-0163).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The node's id.
    pub node: String,
    /// The collection whose subscribers this is for, if it is not for the node's own (XEP-0248 §5.3). The root's id is
    /// empty.
    pub collection: Option<String>,
    /// Its number, on servers that number them.
    pub position: Option<Position>,
    /// What has happened, in order.
    pub changes: Vec<Change>,
}

impl Notification {
    /// Reads a message, which has one, several when the subscription wants digests
    /// ([`SubscribeOptions::digest`](super::SubscribeOptions::digest)), and otherwise none.
    pub fn read_all(message: &Stanza) -> Vec<Self> {
        let Kind::Message(type_) = message.kind else {
            return Vec::new();
        };
        let Ok(content) = message.root_element() else {
            return Vec::new();
        };
        if type_ == MessageType::Error {
            return Vec::new();
        }
        // Each event is followed by what belongs to it.
        let children: Vec<&Element> = content.children().collect();
        let told = children.chunk_by(|_, next| !next.is("event", EVENT));
        told.filter_map(|told| Self::read(told, message.to.as_ref())).collect()
    }

    fn read(told: &[&Element], to: Option<&Jid>) -> Option<Self> {
        let child = |name, ns| told.iter().find(|child| child.is(name, ns));
        let change = child("event", EVENT)?.children().next()?;
        let headers = child("headers", HEADERS)
            .into_iter()
            .flat_map(|headers| headers.children());
        let mut collections = headers.filter(|header| header.attr("name") == Some("Collection"));
        Some(Self {
            node: change.attr("node")?.to_owned(),
            collection: collections.next().map(Element::text),
            position: child("sequence", SEQUENCE).and_then(|sequence| Position::of(sequence)),
            changes: changes(change, to),
        })
    }
}

fn changes(told: &Element, to: Option<&Jid>) -> Vec<Change> {
    let related = |child: &Element| {
        let node = child.attr("node")?.to_owned();
        match child.name() {
            "associate" => Some(Change::ChildAdded(node)),
            "dissociate" => Some(Change::ChildRemoved(node)),
            _ => None,
        }
    };
    match told.name() {
        "items" => told.children().filter_map(change_of_item).collect(),
        "purge" => vec![Change::Purged],
        "create" => vec![Change::Created],
        "delete" => {
            let redirect = told.child("redirect", EVENT);
            let moved_to = redirect.and_then(|redirect| redirect.attr("uri"));
            vec![Change::Deleted {
                moved_to: moved_to.map(str::to_owned),
            }]
        }
        "configuration" => vec![Change::Configured(form_of(told).and_then(NodeConfig::read))],
        "collection" => told.children().filter_map(related).collect(),
        // Owners hear of the subscriptions of others, too.
        "subscription" if is_about(told, to) => match told.attr("subscription") {
            Some("none") => vec![Change::Unsubscribed],
            Some("subscribed") => vec![Change::Approved],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn is_about(subscription: &Element, to: Option<&Jid>) -> bool {
    let jid = subscription.attr("jid").and_then(|jid| Jid::parse(jid).ok());
    jid.zip(to).is_some_and(|(jid, to)| jid.bare_str() == to.bare_str())
}

fn change_of_item(child: &Element) -> Option<Change> {
    match child.name() {
        "item" => Some(Change::Published(Item::read(child))),
        "retract" => Some(Change::Retracted(child.attr("id")?.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::message;

    fn read(told: &str) -> Option<Notification> {
        let read = Notification::read_all(&message(&format!(
            "<message from='pubsub.example.org' to='a@b/c'><event xmlns='{EVENT}'>{told}</event></message>"
        )));
        read.into_iter().next()
    }

    #[test]
    fn every_event_says_what_has_changed() {
        let item = |id: &str| Item {
            id: id.to_owned(),
            payload: None,
            publisher: None,
            version: None,
        };
        for (told, expected) in [
            (
                "<items node='n'><item id='a'/><retract id='b'/><item id='c'/></items>",
                vec![
                    Change::Published(item("a")),
                    Change::Retracted("b".to_owned()),
                    Change::Published(item("c")),
                ],
            ),
            ("<purge node='n'/>", vec![Change::Purged]),
            ("<delete node='n'/>", vec![Change::Deleted { moved_to: None }]),
            (
                "<delete node='n'><redirect uri='xmpp:a?;node=b'/></delete>",
                vec![Change::Deleted {
                    moved_to: Some("xmpp:a?;node=b".to_owned()),
                }],
            ),
            ("<configuration node='n'/>", vec![Change::Configured(None)]),
            (
                "<subscription node='n' jid='a@b' subscription='none'/>",
                vec![Change::Unsubscribed],
            ),
            (
                "<subscription node='n' jid='a@b' subscription='subscribed'/>",
                vec![Change::Approved],
            ),
            ("<subscription node='n' jid='x@b' subscription='none'/>", vec![]),
            ("<create node='n'/>", vec![Change::Created]),
            (
                "<collection node='n'><associate node='a'/><dissociate node='b'/></collection>",
                vec![Change::ChildAdded("a".to_owned()), Change::ChildRemoved("b".to_owned())],
            ),
        ] {
            let notification = read(told).expect("a notification");
            assert_eq!((&*notification.node, notification.changes), ("n", expected), "{told}");
        }
    }

    #[test]
    fn a_digest_has_several_each_with_its_own_number_and_headers() {
        let event = |told: &str| format!("<event xmlns='{EVENT}'>{told}</event>");
        let number = |number: u8| format!("<sequence xmlns='{SEQUENCE}' number='{number}' epoch='e'/>");
        let header = format!(
            "<headers xmlns='{HEADERS}'><header name='SubID'>s</header><header name='Collection'>all</header></headers>"
        );
        let read = Notification::read_all(&message(&format!(
            "<message from='pubsub.example.org'><delay xmlns='urn:xmpp:delay'/>{}{}{}{}{header}{}</message>",
            event("<purge node='a'/>"),
            number(7),
            event("<purge node='b'/>"),
            number(3),
            event("<delete node='a'/>"),
        )));
        let told: Vec<_> = read
            .iter()
            .map(|told| {
                (
                    &*told.node,
                    told.collection.as_deref(),
                    told.position.as_ref().map(|at| at.number),
                )
            })
            .collect();
        assert_eq!(
            told,
            [("a", None, Some(7)), ("b", Some("all"), Some(3)), ("a", None, None)]
        );
    }

    #[test]
    fn other_messages_are_none() {
        assert_eq!(read(""), None);
        assert_eq!(read("<items/>"), None, "of no node");
        let error = format!(
            "<message type='error' from='pubsub.example.org'><event xmlns='{EVENT}'><purge node='n'/></event></message>"
        );
        assert_eq!(
            Notification::read_all(&message(&error)),
            [],
            "one of ours that came back"
        );
        assert_eq!(
            Notification::read_all(&message("<message><body>hi</body></message>")),
            []
        );
    }
}
