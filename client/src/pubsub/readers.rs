//! Notification readers. Who reads the notifications of which node: shared by the driver, which has them, and
//! [`Following`](super::Following).

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use heronry_xmpp::{jid::Jid, stanza::Stanza};
use tokio::sync::mpsc;

use super::notification::Notification;
use crate::feed::Feed;

/// What a reader hears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Heard {
    /// Something happened to the node, or to one in it. Several come together in a digest.
    Notifications(Vec<Notification>),
    /// Something may have happened that was not heard: a session began, or more came than was taken.
    LookAgain,
}

#[derive(Debug)]
pub(crate) struct Readers {
    /// By service, then by node.
    services: Mutex<Services>,
    changes_max: usize,
}

type Services = HashMap<Jid, HashMap<String, Feed<Heard>>>;

impl Readers {
    pub(crate) fn new(changes_max: usize) -> Self {
        Self {
            services: Mutex::default(),
            changes_max,
        }
    }

    /// Another reader of a node.
    pub(super) fn read(&self, service: &Jid, node: &str) -> mpsc::Receiver<Heard> {
        let mut services = self.services();
        for nodes in services.values_mut() {
            nodes.retain(|_, feed| feed.is_read());
        }
        services.retain(|_, nodes| !nodes.is_empty());
        let nodes = services.entry(service.clone()).or_default();
        let feed = nodes.entry(node.to_owned());
        let feed = feed.or_insert_with(|| Feed::new(self.changes_max, || Heard::LookAgain));
        feed.subscribe()
    }

    /// Takes a message that is for readers; false when something in it is for others.
    pub(crate) fn take(&self, message: &Stanza) -> bool {
        let services = self.services();
        let Some(nodes) = message.from.as_ref().and_then(|from| services.get(from)) else {
            return false;
        };
        let notifications = Notification::read_all(message);
        let mut is_taken = !notifications.is_empty();
        let mut heard: HashMap<&str, Vec<Notification>> = HashMap::new();
        for notification in notifications {
            // What comes through a collection is for its readers first.
            let names = notification.collection.iter().chain([&notification.node]);
            let read = names.filter_map(|name| nodes.get_key_value(name).filter(|(_, feed)| feed.is_read()));
            let reader = read.map(|(name, _)| name).next();
            match reader {
                Some(name) => heard.entry(name).or_default().push(notification),
                None => is_taken = false,
            }
        }
        for (name, notifications) in heard {
            nodes[name].tell(&Heard::Notifications(notifications));
        }
        is_taken
    }

    /// A new session has begun: what came before it is not known.
    pub(crate) fn begin_session(&self) {
        for feed in self.services().values().flat_map(HashMap::values) {
            feed.tell(&Heard::LookAgain);
        }
    }

    /// The client is closed.
    pub(crate) fn close(&self) {
        for feed in self.services().values().flat_map(HashMap::values) {
            feed.close();
        }
    }

    fn services(&self) -> MutexGuard<'_, Services> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::message;

    fn notification(from: &str, node: &str) -> Stanza {
        message(&format!(
            "<message from='{from}'><event xmlns='http://jabber.org/protocol/pubsub#event'><purge node='{node}'/></event></message>"
        ))
    }

    #[test]
    fn a_notification_is_for_those_who_read_its_node() {
        let readers = Readers::new(8);
        let service = Jid::parse("pubsub.example.org").expect("address");
        let mut heard = readers.read(&service, "n");
        assert!(!readers.take(&notification("pubsub.example.org", "other")));
        assert!(!readers.take(&notification("tybalt@capulet.example/x", "n")), "forged");
        assert!(readers.take(&notification("pubsub.example.org", "n")));
        assert!(matches!(heard.try_recv(), Ok(Heard::Notifications(_))));
        assert!(heard.try_recv().is_err());
        drop(heard);
        assert!(!readers.take(&notification("pubsub.example.org", "n")), "nobody reads");
    }

    #[test]
    fn what_comes_through_a_collection_is_for_its_readers() {
        let readers = Readers::new(8);
        let service = Jid::parse("pubsub.example.org").expect("address");
        let mut heard = ["all", "n"].map(|node| readers.read(&service, node));
        let through = |collection: &str| {
            message(&format!(
                "<message from='pubsub.example.org'><event xmlns='http://jabber.org/protocol/pubsub#event'><purge node='n'/></event>\
                 <headers xmlns='http://jabber.org/protocol/shim'><header name='Collection'>{collection}</header></headers></message>"
            ))
        };
        for (collection, reader) in [("all", 0), ("unread", 1)] {
            assert!(readers.take(&through(collection)));
            assert!(heard[reader].try_recv().is_ok() && heard[1 - reader].try_recv().is_err());
        }
    }

    #[test]
    fn nodes_that_nobody_reads_are_forgotten() {
        let readers = Readers::new(8);
        let service = Jid::parse("pubsub.example.org").expect("address");
        drop(readers.read(&service, "a"));
        let _heard = readers.read(&service, "b");
        assert_eq!(readers.services()[&service].len(), 1);
    }
}
