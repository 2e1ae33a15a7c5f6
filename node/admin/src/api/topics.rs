//! Routes for topics.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use futures::{TryStreamExt as _, stream};
use heronry_broker::{browse::Publication, link::mqtt::Message};
use heronry_mqtt::{Properties, Property};
use heronry_payload::Context;
use heronry_xmpp::xml::are_chars;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Events, Json, Operation, Page, Paging, Problem, Query, Time};
use crate::{
    Role::{Operator, Reader},
    browsing::Position,
    decoding::Decoder,
    service::AdminService,
    topics::{self, Subscriber},
};

/// Bytes of the body of a publish: a payload may have several MiB, and JSON makes it longer.
const PUBLISH_BYTES_MAX: usize = 16 << 20;

/// Bytes of a media type.
const MEDIA_TYPE_BYTES_MAX: usize = 255;

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let all = [
        Operation::new("GET /topics", "list_topics", Reader, list, "List one level of the tree of topics")
            .details("In the order of names, at most 200 in a page, with the first 256 bytes of each value."),
        Operation::new("DELETE /topics", "delete_topic", Operator, delete, "Delete a topic")
            .details("Its values, rights and XMPP subscriptions go. Topics below it and MQTT subscriptions stay."),
        Operation::new("GET /topics/details", "show_topic", Reader, show, "Show a topic")
            .details("With the first 256 KiB of each value."),
        Operation::new("GET /topics/subscribers", "list_topic_subscribers", Reader, subscribers, "List a topic's subscribers")
            .details("A topic may have subscribers before its first publish."),
        Operation::new("GET /topics/messages", "list_topic_messages", Reader, messages, "List a topic's history")
            .details("The newest first, with the first 16 KiB of each. Of QoS 0 only the last message is kept."),
        Operation::new("POST /topics/messages", "publish_message", Operator, publish, "Publish a message")
            .details("With an owner's rights, to subscribers of all protocols. The topic is created if there is none.")
            .body_bytes_max(PUBLISH_BYTES_MAX),
        Operation::new("DELETE /topics/messages", "clear_topic", Operator, clear, "Clear a topic")
            .details("Its history and its retained value go. MQTT subscribers are not told."),
        Operation::new("GET /topics/live", "watch_topics", Reader, watch, "Watch publishes as they happen")
            .grpc(&["PubsubWatch"])
            .details("Those of all protocols, whether they are stored or not, with the first 16 KiB of each."),
    ];
    all.map(Operation::checks_domain).into()
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct LevelQuery {
    /// The beginning of the names: nothing for the top, `plant/` for the level below `plant`, and `plant/7` for the
    /// names in that level that begin with `7`.
    prefix: String,
    /// Without it: the caller's own domain, or the first.
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
struct TopicQuery {
    /// The whole name.
    #[schemars(example = &"plant/7/state")]
    topic: String,
    /// Without it: the caller's own domain, or the first.
    #[serde(default)]
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
struct FilterQuery {
    /// A topic, or an MQTT filter. In a URL, `+` is `%2B` and `#` is `%23`.
    #[schemars(example = &"plant/#")]
    filter: String,
    /// Without it: the caller's own domain, or the first.
    #[serde(default)]
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    /// The whole name.
    #[schemars(example = &"plant/7/state")]
    topic: String,
    /// Without it: the caller's own domain, or the first.
    #[serde(default)]
    domain: String,
    /// The content. With `retain`, an empty one deletes the retained value.
    payload: String,
    /// How `payload` is written.
    #[serde(default)]
    encoding: Encoding,
    /// The highest QoS with which MQTT subscribers get it.
    #[serde(default)]
    #[schemars(range(max = 2))]
    qos: u8,
    /// Whether it becomes the retained value.
    #[serde(default)]
    retain: bool,
    /// The content type of MQTT 5, such as `application/json`.
    media_type: Option<String>,
    /// For how long it may be delivered.
    expiry_seconds: Option<u32>,
}

/// How bytes are written in JSON.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// They are UTF-8.
    #[default]
    Text,
    /// RFC 4648 §4.
    Base64,
}

/// A name in the tree: a topic, a branch above topics, or both.
#[derive(Serialize, JsonSchema)]
struct Topic {
    /// The whole name.
    #[serde(rename = "topic")]
    name: String,
    /// Whether it is a topic itself. One that stores nothing (`keep = 0`) is known only after a publish to its present
    /// leader.
    exists: bool,
    /// The `prefix` of the level below it; null if there is none.
    children: Option<String>,
    /// Its latest value.
    last: Option<TopicMessage>,
    /// Its retained value.
    retained: Option<TopicMessage>,
    /// Its subscriptions in all protocols, those by wildcard too.
    subscribers: u64,
    /// Whether they are too many to be counted, so that there are more.
    has_more_subscribers: bool,
    /// Its publishes in the last 5 to 10 seconds. They are counted from the first request on, which gets null, until 20
    /// seconds after the last.
    messages_per_second: Option<f64>,
    /// The same of all topics below it.
    messages_below_per_second: Option<f64>,
    /// What it stores; null if it has never stored anything.
    history: Option<TopicHistory>,
}

/// The stored part of a topic.
#[derive(Serialize, JsonSchema)]
struct TopicHistory {
    /// The messages that it has.
    messages: u64,
    /// The most that it keeps.
    messages_max: u64,
    /// The account that has made it, or the domain for an operator.
    creator: String,
    /// When that was.
    created: Time,
}

/// A message of a topic, with the bytes that an MQTT client gets.
#[derive(Serialize, JsonSchema)]
struct TopicMessage {
    /// The whole name of its topic.
    topic: String,
    /// The content, or its beginning.
    payload: String,
    /// How `payload` is written.
    encoding: Encoding,
    /// The content as the text of JSON, if its topic has the format `cbor`, `senml`, `protobuf` or `sparkplug`.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<String>,
    /// Why it does not have the present format of its topic, or does not fit the schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid: Option<String>,
    /// The length of the whole content.
    bytes: u64,
    /// Whether `payload` is only the beginning.
    truncated: bool,
    /// As its publisher has named it.
    media_type: Option<String>,
    /// Null in a history, and for other protocols than MQTT.
    qos: Option<u32>,
    /// Whether it was published to be retained.
    retain: bool,
    /// An account, with its client identifier or resource where that is known.
    publisher: String,
    /// When it was published.
    at: Time,
}

/// A subscription to a topic.
#[derive(Serialize, JsonSchema)]
struct TopicSubscriber {
    /// An account, with its client identifier or resource.
    address: String,
    /// `mqtt` or `xmpp`. Clients of gateways subscribe by XMPP.
    protocol: &'static str,
    /// Of MQTT: the filter as its client has written it.
    filter: Option<String>,
    /// Of MQTT: the highest QoS.
    qos: Option<u32>,
    /// Of MQTT: whether the client is connected.
    connected: Option<bool>,
}

/// What has been published since the event before.
#[derive(Serialize, JsonSchema)]
struct LiveMessages {
    /// In the order of time.
    messages: Vec<TopicMessage>,
    /// How many more came too fast to be shown.
    skipped: u64,
    /// Shards that do not answer or have a new leader: an unknown number of their messages is missing.
    interrupted_shards: Vec<u16>,
}

async fn list(admin: AdminService, Query(query): Query<LevelQuery>, paging: Paging) -> Result<Page<Topic>, Problem> {
    let (service, after) = (admin.topics_of(&query.domain, Reader)?, paging.position()?);
    let (topics, next) = admin.topic_level(&service, query.prefix, after, paging.limit).await?;
    let mut decoder = decoder(&admin, &query.domain).await?;
    Ok(Page::new(topics, next).map(|topic| Topic::new(topic, &mut decoder)))
}

async fn show(admin: AdminService, Query(query): Query<TopicQuery>) -> Result<Json<Topic>, Problem> {
    let service = admin.topics_of(&query.domain, Reader)?;
    let topic = admin.topic(&service, &query.topic).await?;
    Ok(Json(Topic::new(topic, &mut decoder(&admin, &query.domain).await?)))
}

async fn subscribers(
    admin: AdminService,
    Query(query): Query<TopicQuery>,
    paging: Paging,
) -> Result<Page<TopicSubscriber>, Problem> {
    let (admin, service, topic) = (&admin, &admin.topics_of(&query.domain, Reader)?, &query.topic);
    let fetch = |from: Option<Position>, limit: usize| async move {
        let part = admin.topic_subscribers(service, topic, from, limit).await;
        part.map_err(Problem::from)
    };
    Ok(paging.gather(fetch).await?.map(TopicSubscriber::from))
}

async fn messages(
    admin: AdminService,
    Query(query): Query<TopicQuery>,
    paging: Paging,
) -> Result<Page<TopicMessage>, Problem> {
    let (service, from) = (admin.topics_of(&query.domain, Reader)?, paging.position()?);
    let (items, next) = admin.topic_items(&service, &query.topic, from, paging.limit).await?;
    let mut decoder = decoder(&admin, &query.domain).await?;
    Ok(Page::new(items, next).map(|item| TopicMessage::new(item, &mut decoder)))
}

async fn watch(admin: AdminService, Query(query): Query<FilterQuery>) -> Result<Events<LiveMessages>, Problem> {
    let service = admin.topics_of(&query.domain, Reader)?;
    let polls = admin.watch_topics(&service, &query.filter).await?;
    let decoder = decoder(&admin, &query.domain).await?;
    let events = stream::try_unfold((polls, decoder), |(mut polls, mut decoder)| async move {
        while let Some(watched) = polls.try_next().await? {
            if watched.publications.is_empty() && watched.interrupted_shards.is_empty() {
                continue;
            }
            decoder.begin_answer().await;
            let news = LiveMessages {
                messages: watched
                    .publications
                    .into_iter()
                    .map(|it| TopicMessage::new(it, &mut decoder))
                    .collect(),
                skipped: watched.skipped,
                interrupted_shards: watched.interrupted_shards,
            };
            return Ok(Some((news, (polls, decoder))));
        }
        Ok::<_, tonic::Status>(None)
    });
    Ok(Events::new(events))
}

async fn decoder(admin: &AdminService, domain: &str) -> Result<Decoder, Problem> {
    Ok(Decoder::new(admin, admin.domain_for(domain, Reader)?).await)
}

async fn publish(admin: AdminService, Json(new): Json<NewMessage>) -> Result<(), Problem> {
    let service = admin.topics_of(&new.domain, Operator)?;
    if new.qos > 2 {
        return Err(Problem::malformed("qos: it is 0, 1 or 2"));
    }
    if (new.media_type.as_deref()).is_some_and(|name| name.len() > MEDIA_TYPE_BYTES_MAX || !are_chars(name)) {
        let detail = format!("a media type has at most {MEDIA_TYPE_BYTES_MAX} bytes, and no control character");
        return Err(Problem::invalid(detail));
    }
    let payload = match new.encoding {
        Encoding::Text => new.payload.into_bytes(),
        Encoding::Base64 => BASE64
            .decode(new.payload.split_ascii_whitespace().collect::<String>())
            .map_err(|error| Problem::invalid(format!("the payload is not base64: {error}")))?,
    };
    let properties = Properties::from_iter(new.media_type.map(|name| Property::ContentType(name.into())));
    let message = Message {
        topic: new.topic,
        payload: payload.into(),
        qos: new.qos.into(),
        retain: new.retain,
        properties: properties.bytes().clone(),
        expiry: new.expiry_seconds,
    };
    Ok(admin.publish_message(&service, message).await?)
}

async fn clear(admin: AdminService, Query(query): Query<TopicQuery>) -> Result<(), Problem> {
    let service = admin.topics_of(&query.domain, Operator)?;
    Ok(admin.clear_topic(&service, &query.topic).await?)
}

async fn delete(admin: AdminService, Query(query): Query<TopicQuery>) -> Result<(), Problem> {
    let service = admin.topics_of(&query.domain, Operator)?;
    Ok(admin.delete_topic(&service, &query.topic).await?)
}

impl Topic {
    fn new(topic: topics::Topic, decoder: &mut Decoder) -> Self {
        Self {
            children: topic.has_children.then(|| format!("{}/", topic.name)),
            name: topic.name,
            exists: topic.exists,
            last: topic.last.map(|it| TopicMessage::new(it, decoder)),
            retained: topic.retained.map(|it| TopicMessage::new(it, decoder)),
            subscribers: topic.subscribers,
            has_more_subscribers: topic.has_more_subscribers,
            messages_per_second: topic.rates.map(|(own, _)| own),
            messages_below_per_second: topic.rates.map(|(_, below)| below),
            history: topic.node.map(|node| TopicHistory {
                messages: node.items,
                messages_max: node.items_max,
                creator: node.creator,
                created: Time(node.created),
            }),
        }
    }
}

impl TopicMessage {
    fn new(value: Publication, decoder: &mut Decoder) -> Self {
        let truncated = value.bytes > value.payload.len() as u64;
        let (payload, encoding) = written(&value.payload, truncated);
        let context = Context {
            birth: None,
            at: Some(value.at),
        };
        let decoded = (!truncated).then(|| decoder.decode(&value.topic, (&value.payload, value.retain), context));
        let decoded = decoded.unwrap_or_default();
        Self {
            topic: value.topic,
            payload,
            encoding,
            decoded: decoded.json,
            invalid: decoded.invalid,
            bytes: value.bytes,
            truncated,
            media_type: value.media_type,
            qos: value.qos,
            retain: value.retain,
            publisher: value.publisher,
            at: Time(value.at),
        }
    }
}

impl From<Subscriber> for TopicSubscriber {
    fn from(subscriber: Subscriber) -> Self {
        match subscriber {
            Subscriber::Xmpp(address) => Self {
                address,
                protocol: "xmpp",
                filter: None,
                qos: None,
                connected: None,
            },
            Subscriber::Mqtt(subscription) => Self {
                address: subscription.client,
                protocol: "mqtt",
                filter: Some(subscription.filter),
                qos: Some(subscription.qos),
                connected: Some(subscription.connected),
            },
        }
    }
}

/// Bytes as text if they are UTF-8. Text that `is_cut` within a character ends before it.
pub(super) fn written(bytes: &[u8], is_cut: bool) -> (String, Encoding) {
    let text = match std::str::from_utf8(bytes) {
        Ok(_) => bytes,
        Err(error) if is_cut && error.error_len().is_none() => &bytes[..error.valid_up_to()],
        Err(_) => return (BASE64.encode(bytes), Encoding::Base64),
    };
    (String::from_utf8_lossy(text).into_owned(), Encoding::Text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_where_it_is_cut_and_other_bytes_become_base64() {
        let cut = &"21 €".as_bytes()[..5];
        assert_eq!(written(cut, true), ("21 ".to_owned(), Encoding::Text));
        assert_eq!(written(cut, false), ("MjEg4oI=".to_owned(), Encoding::Base64));
        assert_eq!(written(b"\xff\x00", true), ("/wA=".to_owned(), Encoding::Base64));
    }
}
