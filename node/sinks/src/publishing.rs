//! Publishing of the messages that a bridge brings in. They are published as an operator's are, in their topic's shard.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use heronry_broker::{
    browse::{BRIDGED_MAX, Bridged, Browse, Browsed, Browsing, Publish},
    link::mqtt::Message,
    mqtt::is_topic,
    pubsub::address::{NodeAddress, NodeId},
    shard::{Administer, Administered, Inspect},
    sizes::Bound,
};
use heronry_mqtt::{Properties, Property};
use heronry_node_config::Config;
use heronry_node_control::{BrokerError, DynBroker, ShardOfMap, patiently};
use heronry_payload::sparkplug::{Kind, Topic};
use heronry_xmpp::{jid::BareJid, xml::are_chars};
use prost::Message as _;

/// Bytes after which a request to a shard takes no further message.
const REQUEST_BYTES: usize = 128 << 10;

/// Bytes of the properties of one message at most.
const PROPERTIES_BYTES_MAX: usize = 16 << 10;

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

/// Publishes the messages of a sink, those of one shard in order, and returns why each is refused: nothing for one that
/// is not.
pub(super) async fn publish(
    broker: &dyn DynBroker,
    config: &Config,
    sink: (&str, &str),
    messages: Vec<Message>,
) -> Result<Vec<String>, BrokerError> {
    // Sparkplug's data is named by the last birth before it, which has another topic, and so may have another shard.
    let stage =
        |it: &Message| Topic::parse(&it.topic).and_then(|it| (it.kind == Kind::Birth).then_some(it.device.is_empty()));
    let mut refusals = Vec::new();
    for run in Vec::from_iter(messages.chunk_by(|one, next| stage(one) == stage(next))) {
        refusals.extend(publish_at_once(broker, config, sink, run.to_vec()).await?);
    }
    Ok(refusals)
}

async fn publish_at_once(
    broker: &dyn DynBroker,
    config: &Config,
    (domain, sink): (&str, &str),
    messages: Vec<Message>,
) -> Result<Vec<String>, BrokerError> {
    let service = BareJid::new(None, &format!("{}.{domain}", config.pubsub.service));
    let service = service.map_err(|_| BrokerError::Refused(format!("{domain:?} has no topics")))?;
    let (map, mut refusals) = (broker.shard_map()?, vec![String::new(); messages.len()]);
    let mut shards = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (index, message) in messages.into_iter().enumerate() {
        match node_of(&message, config) {
            Ok(node) => {
                let node = NodeAddress::new(service.clone(), node);
                let (indexes, publishes) = shards.entry(map.shard_of(node.slot())).or_default();
                let topic = node.entity().to_owned();
                indexes.push(index);
                publishes.push(Publish { topic, message });
            }
            Err(refusal) => refusals[index] = refusal,
        }
    }
    let mut work = Vec::new();
    for (shard, (_, publishes)) in &shards {
        work.push(in_order(broker, ShardOfMap::new(*shard, &map), sink, publishes));
    }
    let outcomes = try_join_all(work).await?.into_iter().flatten();
    for (index, outcome) in shards.into_values().flat_map(|(indexes, _)| indexes).zip(outcomes) {
        refusals[index] = outcome;
    }
    Ok(refusals)
}

/// The node of a message's topic, or why the message is refused.
fn node_of(message: &Message, config: &Config) -> Result<NodeId, String> {
    if message.properties.len() > PROPERTIES_BYTES_MAX {
        return Err(format!("its properties have more than {PROPERTIES_BYTES_MAX} bytes"));
    }
    if message.payload.len() > config.limits.payload_bytes_max {
        return Err(Bound::payload(config.limits.payload_bytes_max).to_string());
    }
    let node = NodeId::new(&message.topic).filter(|_| is_topic(&message.topic) && are_chars(&message.topic));
    node.ok_or_else(|| "the topic is reserved, longer than 1023 bytes, or has a character that XML lacks".to_owned())
}

/// Gives a shard its messages, as many at a time as it takes. A message that has to wait is offered again for a while.
async fn in_order(
    broker: &dyn DynBroker,
    shard: ShardOfMap,
    sink: &str,
    publishes: &[Publish],
) -> Result<Vec<String>, BrokerError> {
    let mut outcomes = Vec::new();
    while outcomes.len() < publishes.len() {
        let rest = &publishes[outcomes.len()..];
        outcomes.extend(patiently(|| offer(broker, shard, sink, rest)).await?);
    }
    Ok(outcomes)
}

/// The outcomes of the first messages, of one at least.
async fn offer(
    broker: &dyn DynBroker,
    shard: ShardOfMap,
    sink: &str,
    publishes: &[Publish],
) -> Result<Vec<String>, BrokerError> {
    let mut bytes = 0;
    let fitting = publishes.iter().take(BRIDGED_MAX).take_while(|publish| {
        let has_room = bytes < REQUEST_BYTES;
        bytes += publish.encoded_len();
        has_room
    });
    let (sink, publishes) = (sink.to_owned(), fitting.cloned().collect());
    let what = Some(Browse::Bridged(Bridged { sink, publishes }));
    let request = Administer::Inspect(Inspect::Browse(Browsing { what }));
    let found = match broker.ask_shard(shard, request).await? {
        Administered::Findings(findings) => findings.browsed.unwrap_or_default(),
        _ => Browsed::default(),
    };
    if found.outcomes.is_empty() {
        let why = found.refusal.unwrap_or_default();
        return Err(BrokerError::Unavailable(format!(
            "messages of the other broker have to wait: {why}"
        )));
    }
    Ok(found.outcomes)
}
