//! Publishing of the messages that a bridge brings in. They are published as an operator's are, in their topic's shard.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::{
    browse::{Browse, Browsing, Publish},
    link::mqtt::Message,
    mqtt::is_topic,
    pubsub::address::{NodeAddress, NodeId},
    shard::{Administer, Administered, Inspect},
    sizes::Bound,
};
use heronry_mqtt::{Properties, Property};
use heronry_xmpp::{jid::BareJid, xml::are_chars};

use crate::{
    admin::{Broker, BrokerError},
    config::Config,
};

/// Topics that are published to at the same time, and so share commits.
const TOPICS_AT_ONCE: usize = 32;

/// A packet of another broker as shards take it.
pub(super) fn message(publish: heronry_mqtt::Publish) -> Message {
    let (mut forwarded, mut expiry) = (Vec::new(), None);
    for property in publish.properties.iter() {
        match property {
            Property::MessageExpiry(seconds) => expiry = Some(seconds),
            Property::TopicAlias(_) | Property::SubscriptionId(_) => {}
            _ => forwarded.push(property),
        }
    }
    Message {
        topic: publish.topic.as_str().to_owned(),
        payload: publish.payload,
        qos: publish.qos as u32,
        retain: publish.retain,
        properties: Properties::from_iter(forwarded).bytes().clone(),
        expiry,
    }
}

/// Publishes messages, those of one topic in order, and returns why each is refused: nothing for one that is not.
pub(super) async fn publish<B: Broker>(
    broker: &B,
    config: &Config,
    domain: &str,
    messages: Vec<Message>,
) -> Result<Vec<String>, BrokerError> {
    let service = BareJid::new(None, &format!("{}.{domain}", config.pubsub.service));
    let service = service.map_err(|_| BrokerError::Refused(format!("{domain:?} has no topics")))?;
    let (mut refusals, mut topics) = (vec![String::new(); messages.len()], BTreeMap::<_, Vec<_>>::new());
    for (index, message) in messages.into_iter().enumerate() {
        topics.entry(message.topic.clone()).or_default().push((index, message));
    }
    let mut work = Vec::new();
    for messages in topics.into_values() {
        work.push(in_order(broker, config, &service, messages));
    }
    let done: Vec<_> = stream::iter(work).buffer_unordered(TOPICS_AT_ONCE).try_collect().await?;
    for (index, refusal) in done.into_iter().flatten() {
        refusals[index] = refusal;
    }
    Ok(refusals)
}

async fn in_order<B: Broker>(
    broker: &B,
    config: &Config,
    service: &BareJid,
    messages: Vec<(usize, Message)>,
) -> Result<Vec<(usize, String)>, BrokerError> {
    let mut refusals = Vec::new();
    for (index, message) in messages {
        let node = NodeId::new(&message.topic).filter(|_| is_topic(&message.topic) && are_chars(&message.topic));
        let refusal = match node {
            None => Some("the topic is reserved, longer than 1023 bytes, or has a character that XML lacks".to_owned()),
            Some(_) if message.payload.len() > config.limits.payload_bytes_max => {
                Some(Bound::payload(config.limits.payload_bytes_max).to_string())
            }
            Some(node) => offer(broker, NodeAddress::new(service.clone(), node), message).await?,
        };
        refusals.extend(refusal.map(|refusal| (index, refusal)));
    }
    Ok(refusals)
}

async fn offer<B: Broker>(broker: &B, node: NodeAddress, message: Message) -> Result<Option<String>, BrokerError> {
    let (shard, topic) = (broker.shard_map()?.shard_of(node.slot()), node.entity().to_owned());
    let what = Some(Browse::Publish(Publish { topic, message }));
    let request = Administer::Inspect(Inspect::Browse(Browsing { what }));
    Ok(match broker.ask_shard(shard, request).await? {
        Administered::Findings(findings) => findings.browsed.and_then(|found| found.refusal),
        _ => Some("the topic does not exist and cannot be made".to_owned()),
    })
}
