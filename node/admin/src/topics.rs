//! Topics in the Admin service: their tree, their values and subscribers, live views, and changes.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, future, stream};
use heronry_broker::{
    browse::{self, Browse, Browsed, Level, Names, Publication, Publish, TopicNode, View},
    link::mqtt::Message,
    mqtt::is_topic,
    pubsub::address::{ID_BYTES_MAX, NodeAddress, NodeId},
    shard::{Inspect, SubscribersOf, Subscription},
    sizes::Bound,
};
use heronry_mqtt::topic::{is_filter, is_name};
use heronry_node_control::{ShardOfMap, Target};
use heronry_xmpp::{
    jid::{self, BareJid},
    xml::are_chars,
};
use tonic::{Code, Status};

use super::{
    Role,
    browsing::{Part, Position, number, page_of},
    service::{AdminService, Replies},
    stanzas::random,
};

/// Entries in one page of the tree.
const LEVEL_MAX: usize = 200;

/// Bytes of a value in the tree, and in the details of one topic.
const TREE_BYTES_MAX: u32 = 256;
const DETAILS_BYTES_MAX: u32 = 256 << 10;

/// How often shards are asked for the publishes of a live view, and how long they may take.
const POLL_EVERY: Duration = Duration::from_millis(200);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// Publishes that one poll brings from all shards together, and from each at least.
const POLLED_MAX: usize = 256;
const POLLED_PER_SHARD: usize = 32;

/// Stands for the topic's XMPP subscribers in the [`Position`] of a list of subscribers. They come first.
const OF_XMPP: u16 = u16::MAX;

/// A topic or a branch, with the parts of all shards.
#[derive(Debug, Default)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) exists: bool,
    pub(super) has_children: bool,
    pub(super) last: Option<Publication>,
    pub(super) retained: Option<Publication>,
    pub(super) subscribers: u64,
    pub(super) has_more_subscribers: bool,
    /// Publishes in a second to the topic, and to all below it; `None` unless all shards have counted for a moment.
    pub(super) rates: Option<(f64, f64)>,
    pub(super) node: Option<TopicNode>,
}

/// A subscription to a topic.
#[derive(Debug)]
pub(super) enum Subscriber {
    Xmpp(String),
    Mqtt(Subscription),
}

/// The publishes of a live view since the ones before.
#[derive(Debug, Default)]
pub(super) struct Watched {
    /// In the order of time.
    pub(super) publications: Vec<Publication>,
    /// How many more came too fast.
    pub(super) skipped: u64,
    /// Shards of which an unknown number is missing.
    pub(super) interrupted_shards: Vec<u16>,
}

impl AdminService {
    /// The pubsub service of a domain, as [`Self::domain_for`] finds that.
    pub(super) fn topics_of(&self, domain: &str, role: Role) -> Result<BareJid, Status> {
        let domain = self.domain_for(domain, role)?;
        self.pubsub_service(&format!("{}.{domain}", self.config().pubsub.service))
    }

    /// A page of the names that begin with a prefix and have no further `/`, in their order; and the name after which
    /// the next page begins.
    pub(super) async fn topic_level(
        &self,
        service: &BareJid,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Result<(Vec<Topic>, Option<String>), Status> {
        let limit = limit.min(LEVEL_MAX);
        let request = Browse::Level(Level {
            service: service.to_string(),
            prefix,
            after,
            limit: number(limit),
        });
        let mut level = BTreeMap::<String, Topic>::new();
        for part in self.browse_all(request).await?.into_iter().flat_map(|part| part.topics) {
            let topic = level.entry(part.name).or_default();
            topic.exists |= part.exists;
            topic.has_children |= part.has_children;
        }
        let has_more = level.len() > limit;
        let named = level.into_iter().map(|(name, topic)| Topic { name, ..topic });
        let mut topics: Vec<Topic> = named.take(limit).collect();
        self.describe_topics(service, &mut topics, TREE_BYTES_MAX).await?;
        let next = topics.last().filter(|_| has_more).map(|last| last.name.clone());
        Ok((topics, next))
    }

    /// One topic, with longer values than a level has.
    pub(super) async fn topic(&self, service: &BareJid, name: &str) -> Result<Topic, Status> {
        address(service, name)?;
        let (below, _) = self.topic_level(service, format!("{name}/"), None, 1).await?;
        let mut topics = [Topic {
            name: name.to_owned(),
            has_children: !below.is_empty(),
            ..Topic::default()
        }];
        self.describe_topics(service, &mut topics, DETAILS_BYTES_MAX).await?;
        let [topic] = topics;
        topic.exists.then_some(topic).ok_or_else(|| no_topic(name))
    }

    /// A page of a topic's history, the newest first.
    pub(super) async fn topic_items(
        &self,
        service: &BareJid,
        name: &str,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Part<Publication>, Status> {
        let topic = address(service, name)?;
        let request = Browse::Items(page_of(topic.entity(), from, limit));
        let found = self.browse_patiently(Target::Slot(topic.slot()), request).await?;
        let found = found.unwrap_or_default();
        Ok((found.publications, found.next.map(|next| (0, next.to_vec()))))
    }

    /// Up to `limit` subscriptions to a topic, of XMPP or of one shard's MQTT sessions.
    pub(super) async fn topic_subscribers(
        &self,
        service: &BareJid,
        name: &str,
        from: Option<Position>,
        limit: usize,
    ) -> Result<Part<Subscriber>, Status> {
        let (topic, map) = (address(service, name)?, self.shard_map()?);
        let Some((shard, from)) = from.clone().filter(|(shard, _)| *shard != OF_XMPP) else {
            let request = Browse::Subscribers(page_of(topic.entity(), from, limit));
            let found = self.browse_patiently(Target::Slot(topic.slot()), request).await?;
            let found = found.unwrap_or_default();
            let next = found.next.map_or_else(
                || (ShardOfMap::first(&map).0, Vec::new()),
                |next| (OF_XMPP, next.to_vec()),
            );
            return Ok((
                found.subscribers.into_iter().map(Subscriber::Xmpp).collect(),
                Some(next),
            ));
        };
        let (topic, from) = (
            topic.entity().to_owned(),
            from.first_chunk().map_or(0, |from| u32::from_be_bytes(*from)),
        );
        let question = Inspect::Subscribers(SubscribersOf { topic, from });
        let found = self.inspect(ShardOfMap(shard), question).await?;
        let rest = (found.subscriptions.len() > limit).then(|| from.saturating_add(number(limit)));
        let next = rest.or(found.next).map(|next| (shard, next.to_be_bytes().to_vec()));
        let next = next.or_else(|| ShardOfMap(shard).next(&map).map(|next| (next.0, Vec::new())));
        let subscriptions = found.subscriptions.into_iter().take(limit);
        Ok((subscriptions.map(Subscriber::Mqtt).collect(), next))
    }

    /// The publishes that match a filter, until the stream is dropped. The view has begun when this returns.
    pub(super) async fn watch_topics(&self, service: &BareJid, filter: &str) -> Result<Replies<Watched>, Status> {
        let is_of_nodes = is_topic(&filter.replace(['+', '#'], "x"));
        if !is_filter(filter) || !is_of_nodes || filter.len() > ID_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "{filter:?} cannot be watched: write a topic or a filter such as plant/+/state or plant/#, \
                 outside $SYS, $share and $xmpp"
            )));
        }
        let qualified = format!("{service}/{filter}");
        self.audit("watch-topics", &qualified);
        let slot = is_name(filter).then(|| jid::slot(&qualified));
        let view = View {
            id: random()?,
            filter: qualified,
            publications_max: 0,
        };
        let first = self.poll_view(&view, slot, true).await?;
        let later = stream::try_unfold((self.clone(), view), move |(admin, view)| async move {
            tokio::time::sleep(POLL_EVERY).await;
            let watched = admin.poll_view(&view, slot, false).await?;
            Ok(Some((watched, (admin, view))))
        });
        Ok(stream::iter([Ok(first)]).chain(later).boxed())
    }

    /// Publishes a message with an owner's rights. It is durable when this returns, unless its QoS is 0.
    pub(super) async fn publish_message(&self, service: &BareJid, message: Message) -> Result<(), Status> {
        let topic = address(service, &message.topic)?;
        if !is_topic(&message.topic) {
            let sentence = format!("{:?} is no topic: it has a wildcard, or is reserved", message.topic);
            return Err(Status::invalid_argument(sentence));
        }
        let bytes_max = self.config().limits.payload_bytes_max;
        if message.payload.len() > bytes_max {
            return Err(Status::invalid_argument(Bound::payload(bytes_max).to_string()));
        }
        let request = |topic| Browse::Publish(Publish { topic, message });
        self.change_topic("publish", &topic, request).await
    }

    /// Removes a topic's history and its retained value.
    pub(super) async fn clear_topic(&self, service: &BareJid, name: &str) -> Result<(), Status> {
        let topic = address(service, name)?;
        self.change_topic("clear-topic", &topic, Browse::Clear).await
    }

    /// Deletes a topic with its values, its rights and its XMPP subscriptions.
    pub(super) async fn delete_topic(&self, service: &BareJid, name: &str) -> Result<(), Status> {
        let topic = address(service, name)?;
        self.change_topic("delete-topic", &topic, Browse::Delete).await
    }

    async fn change_topic(
        &self,
        act: &'static str,
        topic: &NodeAddress,
        request: impl FnOnce(String) -> Browse + Send,
    ) -> Result<(), Status> {
        self.audit(act, topic.entity());
        let request = request(topic.entity().to_owned());
        let found = self.browse(Target::Slot(topic.slot()), request).await?;
        found.map(drop).ok_or_else(|| no_topic(topic.node.as_str()))
    }

    /// Adds values, subscribers and rates to names.
    async fn describe_topics(&self, service: &BareJid, topics: &mut [Topic], bytes_max: u32) -> Result<(), Status> {
        if topics.is_empty() {
            return Ok(());
        }
        let request = Browse::Topics(Names {
            service: service.to_string(),
            names: topics.iter().map(|topic| topic.name.clone()).collect(),
            payload_bytes_max: bytes_max,
        });
        for topic in &mut *topics {
            topic.rates = Some((0.0, 0.0));
        }
        for found in self.browse_all(request).await? {
            for (topic, part) in topics.iter_mut().zip(found.topics) {
                topic.add(part);
            }
        }
        Ok(())
    }

    async fn browse_all(&self, request: Browse) -> Result<Vec<Browsed>, Status> {
        let ask = |shard: ShardOfMap| self.browse_patiently(shard.into(), request.clone());
        let found = self.on_all_shards(|all| future::try_join_all(all.into_iter().map(ask)));
        Ok(found.await?.into_iter().flatten().collect())
    }

    /// Asks the shard of a slot, or all shards.
    async fn poll_view(&self, view: &View, slot: Option<u16>, is_first: bool) -> Result<Watched, Status> {
        let map = self.shard_map()?;
        let one = |slot| vec![ShardOfMap::new(map.shard_of(slot), &map)];
        let shards = slot.map_or_else(|| ShardOfMap::all(&map), one);
        let view = View {
            publications_max: number(POLLED_PER_SHARD.max(POLLED_MAX / shards.len())),
            ..view.clone()
        };
        let poll = |shard: ShardOfMap| {
            tokio::time::timeout(POLL_TIMEOUT, self.browse(shard.into(), Browse::View(view.clone())))
        };
        let polled = future::join_all(shards.iter().copied().map(poll)).await;
        let mut watched = Watched::default();
        for (shard, polled) in shards.iter().zip(polled) {
            match polled {
                Ok(Ok(Some(found))) if is_first || !found.has_begun => {
                    watched.skipped += found.skipped;
                    watched.publications.extend(found.publications);
                }
                Ok(Err(refusal)) if refusal.code() == Code::FailedPrecondition => return Err(refusal),
                _ => watched.interrupted_shards.push(shard.shard().0),
            }
        }
        watched.publications.sort_by_key(|publication| publication.at);
        Ok(watched)
    }
}

impl Topic {
    /// Adds what one shard knows.
    fn add(&mut self, part: browse::Topic) {
        self.exists |= part.exists;
        self.last = self.last.take().or(part.last);
        self.retained = self.retained.take().or(part.retained);
        self.node = self.node.take().or(part.node);
        self.subscribers += part.subscribers;
        self.has_more_subscribers |= part.has_more_subscribers;
        self.rates = self.rates.zip(part.flow).map(|((own, below), flow)| {
            let seconds = Duration::from_micros(flow.micros).as_secs_f64();
            (own + flow.own as f64 / seconds, below + flow.below as f64 / seconds)
        });
    }
}

fn address(service: &BareJid, name: &str) -> Result<NodeAddress, Status> {
    let node = NodeId::new(name).filter(|_| are_chars(name));
    let unusable = || Status::invalid_argument("the name of a topic has 1 to 1023 bytes, and no control character");
    Ok(NodeAddress::new(service.clone(), node.ok_or_else(unusable)?))
}

fn no_topic(name: &str) -> Status {
    Status::not_found(format!("there is no topic {name:?}"))
}
