//! Browsing of topics by operators: the tree, values and subscribers, live views, and publishing, clearing and deleting.
//!
//! The shard's memory is read in the step of the request, and its rows by a scan.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use super::level;
use super::screening::{Publishing, Things};
use crate::payload::NewItem;
use crate::rows::{order_prefix, read_order, subscriptions_prefix};
use crate::{Action, Evaluation, ItemRow, PubsubService, Refusal, SubscriptionRow, nodes_prefix};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::browse::{Browse, Browsed, Level, Names, PageOf, Publication, Topic, TopicNode};
use heronry_broker_engine::engine::browsing::PAGE_BYTES;
use heronry_broker_engine::engine::{Config, Engine, Io, OPERATOR_RESOURCE, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::rows::unreadable;
use heronry_rows::{Rows, Timestamp};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xml::Verbatim;

/// Topics whose rows are read in one slice.
const SLICE_TOPICS: usize = 16;

/// Subscriptions that one request counts in a shard, for all its topics together. Beyond: the answer says so.
const COUNTED_MAX: usize = 32_768;

/// Bytes of an item's payload in a page of items.
const ITEM_BYTES_MAX: usize = 16 << 10;

type Result<T> = std::result::Result<T, StanzaError>;

/// What an operator does to a topic.
#[derive(Clone, Copy)]
pub(super) enum Change<'a> {
    /// With what is known about the name in a topic of a shadow.
    Publish(&'a Message, &'a Things),
    Clear,
    Delete,
}

/// What an evaluation needs beside the shard's thread.
struct Reader {
    config: Arc<Config>,
    now: Timestamp,
    feature_level: u32,
}

impl Reader {
    fn new(engine: &mut Engine, io: &Io<'_>) -> Self {
        Self {
            now: engine.stamp(io),
            config: Arc::clone(engine.config()),
            feature_level: engine.feature_level(),
        }
    }

    fn read<T>(&self, topic: &str, rows: &dyn Rows, read: impl FnOnce(&Evaluation<'_>) -> Result<T>) -> Result<T> {
        let address = NodeAddress::of_entity(topic).ok_or_else(StanzaError::item_not_found)?;
        let (origin, relations) = (Jid::from(&address.service), HashMap::new());
        let mut evaluation = Evaluation::new(&origin, &address, self.now, &self.config, &relations, rows);
        evaluation.feature_level = self.feature_level;
        read(&evaluation)
    }
}

impl PubsubService<'_> {
    /// Answers a request about topics, and returns whether it was one. `subscribed` counts the subscriptions of this
    /// shard's MQTT sessions that match a topic, up to a bound.
    pub fn browse_topics(
        &mut self,
        ticket: u64,
        request: &Browse,
        subscribed: impl Fn(&str, usize) -> usize,
        io: &mut Io<'_>,
    ) -> bool {
        let was_watched = self.pubsub.topics.watches.is_active();
        match request {
            Browse::Level(level) => self.list_level(ticket, level.clone(), io),
            Browse::Topics(names) => self.describe_topics(ticket, names, subscribed, io),
            Browse::Items(page) => {
                if let Some(address) = NodeAddress::of_entity(&page.entity) {
                    self.store_last_message(&address, io);
                }
                self.list_of_topic(ticket, page.clone(), items, io);
            }
            Browse::Subscribers(page) => self.list_of_topic(ticket, page.clone(), subscribers, io),
            Browse::View(view) => {
                let full = || StanzaError::policy_violation().with_text("too many live views are open: close one");
                let found = self.pubsub.topics.watches.view(view, io.elapsed).ok_or_else(full);
                self.engine.answer_browse(Transaction::of_shard(), ticket, found, io);
            }
            Browse::Publish(publish) => {
                self.publish_screened(ticket, Publishing::Message(publish.clone()), Things::new(), io);
            }
            Browse::Bridged(bridged) => {
                self.publish_screened(ticket, Publishing::Bridged(bridged.clone()), Things::new(), io);
            }
            Browse::Clear(topic) => self.change_topic(ticket, topic, Change::Clear, io),
            Browse::Delete(topic) => self.change_topic(ticket, topic, Change::Delete, io),
            Browse::Erase(request) => return self.erase(ticket, request, io),
            _ => return false,
        }
        if !was_watched && self.pubsub.topics.watches.is_active() {
            self.announce_watch();
        }
        true
    }

    /// Lists the names of nodes, and those of cached topics: under `keep = 0` a topic has no node.
    fn list_level(&mut self, ticket: u64, level: Level, io: &mut Io<'_>) {
        let (cache, scope) = (&self.pubsub.topics.cache, format!("{}/", level.service));
        let Ok(topics) = level::entries(&level, |from| {
            let name = cache.first_from(&format!("{scope}{from}"));
            let name = name.and_then(|name| name.strip_prefix(scope.as_str()));
            Ok::<_, Infallible>(name.filter(|name| name.starts_with(&level.prefix)).map(str::to_owned))
        });
        let found = Browsed {
            topics,
            ..Browsed::default()
        };
        let slot = self.engine.own_slot();
        self.engine.browse_in_slices(ticket, found, io, move |rows, found| {
            let nodes = nodes_prefix(slot, &BareJid::parse(&level.service).map_err(unreadable)?);
            let key = |name: &str| [&nodes[..], name.as_bytes()].concat();
            let stored = level::entries(&level, |from| {
                let first = rows.scan(&key(&level.prefix), &key(from), 1).map_err(unreadable)?;
                let name = first.first().map(|(key, _)| key[nodes.len()..].to_vec());
                name.map(String::from_utf8).transpose().map_err(unreadable)
            });
            found.topics.extend(stored?);
            Ok(true)
        });
    }

    fn describe_topics(
        &mut self,
        ticket: u64,
        request: &Names,
        subscribed: impl Fn(&str, usize) -> usize,
        io: &mut Io<'_>,
    ) {
        let (bytes_max, counted_max) = (
            request.payload_bytes_max as usize,
            COUNTED_MAX / request.names.len().max(1),
        );
        let (topics, mut found, mut own) = (&mut self.pubsub.topics, Browsed::default(), Vec::new());
        for (index, name) in request.names.iter().enumerate() {
            let entity = format!("{}/{name}", request.service);
            let mut subscribers = subscribed(&entity, counted_max);
            let mut topic = Topic {
                name: name.clone(),
                flow: topics.watches.flow(&entity, io.elapsed),
                ..Topic::default()
            };
            if !name.is_empty() && self.engine.config().shard_of(&entity) == self.engine.id() {
                subscribers += topics.routes.members(&entity).take(counted_max).count();
                topic.exists = topics.cache.access(&entity).is_some();
                topic.last = topics.cache.unstored(&entity).map(|(publish, at)| {
                    Publication::of_message(&publish.message, &publish.publisher, at.0).cut(bytes_max)
                });
                own.push((index, entity));
            }
            (topic.subscribers, topic.has_more_subscribers) = (subscribers as u64, subscribers >= counted_max);
            found.topics.push(topic);
        }
        let reader = Reader::new(self.engine, io);
        self.engine.browse_in_slices(ticket, found, io, move |rows, found| {
            for (index, entity) in own.split_off(own.len().saturating_sub(SLICE_TOPICS)) {
                reader.read(&entity, rows, |cx| describe(cx, &mut found.topics[index], bytes_max))?;
            }
            Ok(own.is_empty())
        });
    }

    fn list_of_topic(
        &mut self,
        ticket: u64,
        page: PageOf,
        list: fn(&Evaluation<'_>, &PageOf, &mut Browsed) -> Result<()>,
        io: &mut Io<'_>,
    ) {
        let reader = Reader::new(self.engine, io);
        self.engine
            .browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
                reader.read(&page.entity, rows, |cx| list(cx, &page, found))?;
                Ok(true)
            });
    }

    pub(super) fn change_topic(&mut self, ticket: u64, topic: &str, change: Change<'_>, io: &mut Io<'_>) {
        let (transaction, changed) = self.evaluate_change(topic, OPERATOR_RESOURCE, change, io);
        let found = changed.map(|()| Browsed::default());
        self.engine.answer_browse(transaction, ticket, found, io);
    }

    /// Has a topic evaluate a request of its domain's operator, who has this resource. The caller ends the transaction.
    pub(super) fn evaluate_change(
        &mut self,
        topic: &str,
        resource: &str,
        change: Change<'_>,
        io: &mut Io<'_>,
    ) -> (Transaction, Result<()>) {
        let address = NodeAddress::of_entity(topic).filter(|address| !self.pubsub.is_closing(address));
        let domain = address
            .as_ref()
            .and_then(|address| self.engine.config().domain_of(address.service.domain()));
        let operator = domain.and_then(|domain| Jid::parse(&format!("{domain}/{resource}")).ok());
        let Some((address, operator)) = address.zip(operator) else {
            return (Transaction::of_shard(), Err(StanzaError::resource_constraint()));
        };
        let (action, source) = match change {
            Change::Publish(message, _) => {
                let items = vec![NewItem {
                    id: None,
                    payload: Some(Verbatim::known(&message.to_xml())),
                }];
                let preconditions = None;
                (Action::Publish { items, preconditions }, Some(message.clone()))
            }
            Change::Clear => (Action::Purge, None),
            Change::Delete => (Action::Delete { redirect: None }, None),
        };
        self.store_last_message(&address, io);
        let cache = &self.pubsub.topics.cache;
        let has_no_node = source.is_none() && cache.access(topic).is_some_and(|access| access.is_unwritten);
        if has_no_node && matches!(action, Action::Delete { .. }) {
            self.forget_rights(topic, io);
        }
        let mut transaction = Transaction::of_node(&address);
        let answer = self.at_node(&mut transaction, &address, &operator, io, |evaluation| {
            evaluation.topic.source = source;
            if let Change::Publish(_, things) = change {
                evaluation.topic.things.clone_from(things);
            }
            match has_no_node && evaluation.node_if_any()?.is_none() {
                true => Ok(None),
                false => evaluation.request(action),
            }
        });
        let changed = answer.map(drop).map_err(|refusal| match refusal {
            Refusal::Error(error) => error,
            _ => StanzaError::resource_constraint(),
        });
        (transaction, changed)
    }
}

impl Evaluation<'_> {
    /// The value that an item of a node is.
    pub(super) fn publication_of(&self, item: &ItemRow) -> Publication {
        let payload = Payload::from_xml(&item.payload);
        Publication::of_payload(self.address.node.as_str(), payload, &item.publisher, item.at)
    }
}

/// Adds what the rows of a topic say.
fn describe(cx: &Evaluation<'_>, topic: &mut Topic, bytes_max: usize) -> Result<()> {
    // A node that has moved is none.
    let Ok(Some(node)) = cx.node_if_any() else {
        return Ok(());
    };
    topic.exists = true;
    topic.subscribers += node.state.subscriptions;
    topic.node = Some(TopicNode {
        creator: node.row.creator.clone(),
        created: node.incarnation(),
        items: node.state.items,
        items_max: cx.items_max(&node),
    });
    if topic.last.is_none() {
        let latest = cx.latest_item(&node)?;
        topic.last = latest.map(|(_, item)| cx.publication_of(&item).cut(bytes_max));
    }
    if let Some(row) = cx.retained_row()?
        && let Some(message) = cx.retained_message(&node, &row)
    {
        topic.retained = Some(Publication {
            qos: row.message.is_some().then_some(message.qos),
            ..Publication::of_message(&message, &row.item.publisher, row.item.at).cut(bytes_max)
        });
    }
    Ok(())
}

fn items(cx: &Evaluation<'_>, page: &PageOf, found: &mut Browsed) -> Result<()> {
    let Some(node) = cx.node_if_any()? else { return Ok(()) };
    let prefix = order_prefix(cx.address, node.incarnation(), node.state.generation);
    let before: &[u8] = if page.from.is_empty() { &[0xff; 8] } else { &page.from };
    let (limit, mut bytes, mut last) = (page.limit as usize, 0, None);
    let order = cx.rows.scan_back(&prefix, &[&prefix[..], before].concat(), limit + 1)?;
    for (index, (key, value)) in order.into_iter().enumerate() {
        if index == limit || bytes >= PAGE_BYTES {
            found.next = last;
            break;
        }
        let (id, _) = read_order(&value).ok_or_else(|| unreadable("an entry of the order of items names none"))?;
        let item = cx.item(&node, &id)?;
        (bytes, last) = (
            bytes + item.as_ref().map_or(0, |item| item.payload.len()),
            Some(key.slice(prefix.len()..)),
        );
        let item = item.filter(|item| !cx.is_void(item));
        found
            .publications
            .extend(item.map(|item| cx.publication_of(&item).cut(ITEM_BYTES_MAX)));
    }
    Ok(())
}

fn subscribers(cx: &Evaluation<'_>, page: &PageOf, found: &mut Browsed) -> Result<()> {
    let Some(node) = cx.node_if_any()? else { return Ok(()) };
    let (prefix, limit) = (
        subscriptions_prefix(cx.address, node.incarnation()),
        page.limit as usize,
    );
    let rows = cx.rows.page::<SubscriptionRow>(&prefix, &page.from, limit)?;
    found.next = rows
        .last()
        .filter(|_| rows.len() == limit)
        .map(|(rest, _)| rest.clone());
    let in_force = rows.iter().filter(|(_, row)| !row.pending);
    let addresses = in_force.filter_map(|(rest, _)| subscriber_of(rest));
    found.subscribers.extend(addresses.map(|(jid, _)| jid.to_string()));
    Ok(())
}
