//! Subscription management by owners (XEP-0060 §8.8).

use super::access::Found;
use super::evaluation::{Answer, Evaluation, Node, Refusal};
use super::payload::{SubscriptionChange, SubscriptionState};
use super::rows::{Affiliation, SubscriptionRow, pending_key, pending_prefix, subscription_key, subscriptions_prefix};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::link::pubsub::options::Options;
use heronry_broker_engine::rows::decode;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::NS_OWNER;
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

/// The number of rows scanned for pending subscriptions at a node where some are older than their index.
const UNINDEXED_ROWS: usize = 100_000;

impl Evaluation<'_> {
    /// §8.8.1: the subscriptions in force, in the order of their addresses.
    pub(crate) fn subscriptions(&self, page: Option<Page>) -> Answer {
        let node = self.owned_node()?;
        let prefix = subscriptions_prefix(self.address, node.incarnation());
        let page = page.unwrap_or_default();
        let most = self.limits().page_entries_max;
        let max = page.max.unwrap_or(most).min(most);
        // Pending subscriptions are skipped; they are few.
        let limit = max.saturating_add(usize::try_from(node.state.pending).unwrap_or(usize::MAX));
        let from = |name: &str| -> Key {
            // A resource may have spaces, a SubID has none.
            let (jid, subid) = name.rsplit_once(' ').unwrap_or((name, ""));
            [&prefix[..], jid.as_bytes(), &[0], subid.as_bytes()].concat().into()
        };
        let (rows, backwards) = match &page.position {
            Position::First => (self.rows.scan(&prefix, &prefix, limit)?, false),
            Position::After(name) => (
                self.rows.scan(&prefix, &[&from(name)[..], &[0]].concat(), limit)?,
                false,
            ),
            Position::Before(name) => (self.rows.scan_back(&prefix, &from(name), limit)?, true),
            Position::Last => (
                self.rows.scan_back(&prefix, &[&prefix[..], &[0xff]].concat(), limit)?,
                true,
            ),
        };
        let mut found = self.found(&prefix, rows)?;
        found.retain(|found| !found.row.pending);
        found.truncate(max);
        if backwards {
            found.reverse();
        }
        let name = |found: &Found| format!("{} {}", found.jid, found.subid);
        let given = Given {
            first: found
                .first()
                .map(|first| (name(first), (page.position == Position::First).then_some(0))),
            last: found.last().map(name),
            count: usize::try_from(node.state.subscriptions).ok(),
        };
        let all = page == Page::default() && found.len() as u64 == node.state.subscriptions;
        let elements = found.iter().map(|found| element(found, SubscriptionState::Subscribed));
        let list = Element::new("subscriptions", NS_OWNER)
            .with_attr("node", self.address.node.as_str())
            .with_children(elements);
        let pubsub = Element::new("pubsub", NS_OWNER).with_child(list);
        Ok(Some(if all {
            pubsub
        } else {
            pubsub.with_child(given.to_element())
        }))
    }

    pub(super) fn found(&self, prefix: &Key, rows: Vec<(Key, Value)>) -> Result<Vec<Found>, StanzaError> {
        let read = |(key, value): (Key, Value)| {
            let subscriber = key.get(prefix.len()..).and_then(subscriber_of);
            let (jid, subid) = subscriber.ok_or_else(StanzaError::internal_server_error)?;
            let row = decode(value)?;
            Ok(Found { jid, subid, row })
        };
        rows.into_iter().map(read).collect()
    }

    /// Up to `max` subscriptions that wait for approval.
    pub(crate) fn pending(&self, node: &Node, max: usize) -> Result<Vec<Found>, StanzaError> {
        if node.state.pending == 0 {
            return Ok(Vec::new());
        }
        if !node.state.pending_indexed {
            let prefix = subscriptions_prefix(self.address, node.incarnation());
            let mut found = self.found(&prefix, self.rows.scan(&prefix, &prefix, UNINDEXED_ROWS)?)?;
            found.retain(|found| found.row.pending);
            found.truncate(max);
            return Ok(found);
        }
        let prefix = pending_prefix(self.address, node.incarnation());
        let mut found = Vec::new();
        for (key, _) in self.rows.scan(&prefix, &prefix, max)? {
            let subscriber = key.get(prefix.len()..).and_then(subscriber_of);
            let (jid, subid) = subscriber.ok_or_else(StanzaError::internal_server_error)?;
            let waiting = self.subscription_at(node, &jid, &subid)?;
            found.extend(waiting.filter(|found| found.row.pending));
        }
        Ok(found)
    }

    /// Counts and indexes a new pending subscription.
    pub(crate) fn begin_waiting(&mut self, node: &mut Node, found: &Found) {
        node.state.pending_indexed |= node.state.pending == 0;
        node.state.pending += 1;
        let key = pending_key(self.address, node.incarnation(), &found.jid, &found.subid);
        self.rows.put_bytes(key, bytes::Bytes::new());
    }

    /// Removes a subscription from the count and the index of pending ones.
    pub(crate) fn end_waiting(&mut self, node: &mut Node, found: &Found) {
        node.state.pending = node.state.pending.saturating_sub(1);
        self.rows
            .delete(pending_key(self.address, node.incarnation(), &found.jid, &found.subid));
    }

    /// §8.8.2: applies the permitted changes and reports the others (§8.8.2.4).
    pub(crate) fn modify_subscriptions(&mut self, changes: Vec<SubscriptionChange>) -> Answer {
        let mut node = self.owned_node()?;
        self.screen_management()?;
        let mut undone = Vec::new();
        for change in changes {
            let Some(to) = change.to else { continue };
            if !self.modify_subscription(&mut node, &change, to)? {
                let found = self.subscriptions_at(&node, &change.jid)?;
                let named = |found: &&Found| change.subid.as_ref().is_none_or(|subid| *subid == found.subid);
                undone.push(match found.iter().find(named) {
                    Some(found) => element(found, found.state()),
                    None => Element::new("subscription", NS_OWNER)
                        .with_attr("jid", change.jid.as_str())
                        .with_attr("subscription", SubscriptionState::None.word()),
                });
            }
        }
        self.put_state(&node);
        if undone.is_empty() {
            return Ok(None);
        }
        let list = Element::new("subscriptions", NS_OWNER)
            .with_attr("node", self.address.node.as_str())
            .with_children(undone);
        let content = Element::new("pubsub", NS_OWNER).with_child(list);
        Err(Refusal::Partly(StanzaError::not_acceptable(), Box::new(content)))
    }

    /// Applies one change. Returns whether that was possible.
    fn modify_subscription(
        &mut self,
        node: &mut Node,
        change: &SubscriptionChange,
        to: SubscriptionState,
    ) -> Result<bool, StanzaError> {
        let existing = self.subscriptions_at(node, &change.jid)?;
        let mut named = existing
            .into_iter()
            .filter(|found| change.subid.as_ref().is_none_or(|subid| *subid == found.subid));
        let (found, another) = (named.next(), named.next());
        match (to, found) {
            // No subscription can be made pending, and one of several has to be named by its SubID.
            (SubscriptionState::Pending, found) => Ok(found.is_some_and(|found| found.row.pending)),
            (_, Some(_)) if another.is_some() => Ok(false),
            (SubscriptionState::None, None) => Ok(false),
            (SubscriptionState::None, Some(found)) => {
                match self.subscriptions_at(node, &found.jid)?.len() {
                    1 => self.expel(node, &found)?,
                    _ => self.deny(node, &found)?,
                }
                Ok(true)
            }
            (SubscriptionState::Subscribed, Some(found)) if found.row.pending => {
                self.approve(node, found)?;
                Ok(true)
            }
            (SubscriptionState::Subscribed, Some(mut found))
                if (found.row.is_by_office || found.row.is_by_rules)
                    && found.jid.bare_str() != self.origin.bare_str() =>
            {
                self.clear_office(node, &mut found).map(|()| true)
            }
            (SubscriptionState::Subscribed, Some(_)) => Ok(true),
            (SubscriptionState::Subscribed, None) => self.subscribe_for(node, &change.jid),
        }
    }

    /// Subscribes an address at an owner's request.
    fn subscribe_for(&mut self, node: &mut Node, jid: &Jid) -> Result<bool, StanzaError> {
        let affiliation = self.affiliation(node, &jid.to_bare())?;
        // An address at another server subscribes itself, or any owner could flood it.
        let reachable = self.config.is_account(jid) || self.config.component(jid.domain()).is_some();
        let barred = matches!(affiliation, Affiliation::Outcast | Affiliation::PublishOnly);
        if !reachable || barred || node.state.subscriptions >= self.limits().subscriptions_per_node_max {
            return Ok(false);
        }
        let found = Found {
            jid: jid.clone(),
            subid: format!("{:x}", self.now.0),
            row: SubscriptionRow {
                options: Some(Options {
                    temporary: node.config.tempsub,
                    ..Options::by_default()
                }),
                pending: false,
                since: node.state.sequence,
                ..SubscriptionRow::default()
            },
        };
        self.rows.put_bytes(
            super::index::entity_key(self.own_slot(), self.address, node.incarnation(), &jid.to_bare()),
            bytes::Bytes::new(),
        );
        self.begin_subscription(node, &found)?;
        self.notify_subscription(jid, jid, &found.subid, SubscriptionState::Subscribed);
        Ok(true)
    }

    /// Puts a pending subscription in force and notifies its subscriber (§8.6).
    pub(crate) fn approve(&mut self, node: &mut Node, mut found: Found) -> Result<(), StanzaError> {
        self.end_waiting(node, &found);
        found.row.pending = false;
        found.row.since = node.state.sequence;
        self.notify_subscription(&found.jid, &found.jid, &found.subid, SubscriptionState::Subscribed);
        self.begin_subscription(node, &found)
    }

    /// Ends a subscription, pending or in force, and notifies its subscriber.
    pub(crate) fn deny(&mut self, node: &mut Node, found: &Found) -> Result<(), StanzaError> {
        self.end_subscription(node, found)?;
        self.notify_subscription(&found.jid, &found.jid, &found.subid, SubscriptionState::None);
        Ok(())
    }

    /// The subscription of a node with exactly this key.
    pub(crate) fn subscription_at(&self, node: &Node, jid: &Jid, subid: &str) -> Result<Option<Found>, StanzaError> {
        let key = subscription_key(self.address, node.incarnation(), jid.as_str(), subid);
        let row: Option<SubscriptionRow> = self.rows.read(&key)?;
        Ok(row.map(|row| Found {
            jid: jid.clone(),
            subid: subid.to_owned(),
            row,
        }))
    }
}

/// `<subscription/>` as owners see it.
fn element(found: &Found, state: SubscriptionState) -> Element {
    Element::new("subscription", NS_OWNER)
        .with_attr("jid", found.jid.as_str())
        .with_attr("subid", &*found.subid)
        .with_attr("subscription", state.word())
}
