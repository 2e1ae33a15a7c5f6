//! Routes for pubsub nodes: requests of XEP-0060 with an owner's rights.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use heronry_broker::mqtt::is_topic;
use heronry_node_control::ShardOfMap;
use heronry_proto::admin::{MqttSubscription, RetainedImportRequest, RetainedValue};
use heronry_xmpp::{
    xep::{
        payload::Payload,
        pubsub::NS_OWNER,
        rsm::{self, Position},
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Created, Json, Object, Operation, Page, Paging, Problem, Query, non_empty, page_of};
use crate::{
    Role::{Operator, Reader},
    node_requests::{self as requests, attribute, entries},
    service::AdminService,
};

/// The largest body with payloads. A node has its own, lower bound for each.
const PAYLOADS_BYTES_MAX: usize = 16 << 20;

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    [
        Operation::new("GET /pubsub/nodes", "list_pubsub_nodes", Reader, list, "List the nodes of a service")
            .grpc(&["PubsubList"]),
        Operation::new("DELETE /pubsub/nodes", "delete_pubsub_node", Operator, delete, "Delete a node with its items")
            .details("Its subscribers are notified."),
        Operation::new("GET /pubsub/configuration", "show_pubsub_node", Reader, show, "Show a node's configuration")
            .grpc(&["PubsubQuery"]),
        Operation::new("GET /pubsub/affiliations", "list_affiliations", Reader, affiliations, "List a node's affiliations"),
        Operation::new("GET /pubsub/subscriptions", "list_subscriptions", Reader, subscriptions, "List XMPP subscriptions"),
        Operation::new("GET /pubsub/mqtt-subscribers", "list_mqtt_subscribers", Reader, subscribers, "List MQTT subscribers")
            .grpc(&["PubsubSubscribers"])
            .details("These are the sessions whose filters match the node, which need not exist yet."),
        Operation::new("GET /pubsub/items", "list_items", Reader, items, "Read a node's newest items"),
        Operation::new("POST /pubsub/items", "publish_item", Operator, publish, "Publish an item")
            .details("The node is created if there is none. The body has exactly one of `text`, `base64`, `json` and `xml`.")
            .body_bytes_max(PAYLOADS_BYTES_MAX),
        Operation::new("POST /pubsub/retained-import", "import_retained", Operator, import, "Import retained values")
            .grpc(&["RetainedImport"])
            .details("This is for the values of another broker. A topic keeps a value that a client has set here.")
            .body_bytes_max(PAYLOADS_BYTES_MAX),
    ]
    .map(Operation::checks_domain)
    .into()
}

#[derive(Deserialize, JsonSchema)]
struct Service {
    /// The pubsub service, such as `pubsub.example.org`. The default is that of the caller's domain, or of the first.
    #[serde(default)]
    service: String,
}

#[derive(Deserialize, JsonSchema)]
struct Node {
    /// The id of the node, which is the name of its topic.
    node: String,
    /// The pubsub service, such as `pubsub.example.org`. The default is that of the caller's domain, or of the first.
    #[serde(default)]
    service: String,
}

#[derive(Deserialize, JsonSchema)]
struct Wanted {
    /// The most items; 10 unless it is given.
    last: Option<std::num::NonZeroU16>,
    /// Whether the retained value is wanted instead.
    #[serde(default)]
    retained: bool,
}

/// A pubsub node.
#[derive(Serialize, JsonSchema)]
struct PubsubNode {
    node: String,
    title: Option<String>,
}

/// The configuration of a node.
#[derive(Serialize, JsonSchema)]
struct NodeConfiguration {
    node: String,
    /// The fields of its form (XEP-0060 §8.2), such as `pubsub#access_model`.
    fields: BTreeMap<String, String>,
}

/// An address that a node knows.
#[derive(Serialize, JsonSchema)]
struct NodeMember {
    jid: String,
    /// Its affiliation, such as `owner`, or the state of its subscription, such as `subscribed`.
    state: String,
}

/// A subscription of an MQTT session.
#[derive(Serialize, JsonSchema)]
struct MqttSubscriber {
    /// The session.
    jid: String,
    filter: String,
    qos: u32,
    /// Whether the session has a connection.
    connected: bool,
}

/// An item of a node.
#[derive(Serialize, JsonSchema)]
struct Item {
    id: String,
    /// The bytes that an MQTT client gets, if they are text.
    text: Option<String>,
    /// Those bytes, if they are not.
    base64: Option<String>,
    media_type: Option<String>,
    /// The payload as an XMPP client gets it.
    xml: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewItem {
    /// The id of the node, which is the name of its topic.
    #[schemars(example = &"meters/7/power")]
    node: String,
    /// The pubsub service. The default is that of the caller's domain, or of the first.
    #[serde(default)]
    service: String,
    /// An item with the same id is replaced. The default is a new one.
    id: Option<String>,
    /// A payload that arrives as it is in every protocol.
    #[schemars(example = &"21.5")]
    text: Option<String>,
    /// The same for any bytes.
    base64: Option<String>,
    /// A payload that XMPP clients get as JSON (XEP-0335).
    json: Option<serde_json::Value>,
    /// A payload that is one XML element.
    xml: Option<String>,
    /// The media type of `text` or `base64`.
    media_type: Option<String>,
    /// Whether `text` or `base64` becomes the retained value. An empty one deletes that.
    #[serde(default)]
    retain: bool,
}

/// An item that has been published.
#[derive(Serialize, JsonSchema)]
struct PublishedItem {
    node: String,
    id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RetainedValues {
    /// The default is the caller's domain, or the first.
    #[serde(default)]
    domain: String,
    /// 256 at most.
    values: Vec<Object<ForeignValue>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ForeignValue {
    topic: String,
    /// The payload.
    base64: String,
    #[serde(default)]
    qos: u8,
}

/// What has become of retained values.
#[derive(Serialize, JsonSchema)]
struct RetainedImport {
    stored: u64,
    /// Topics that have this value already, or one of a client.
    kept: u64,
    /// The reasons by topic.
    refusals: BTreeMap<String, String>,
}

impl Node {
    /// The `<pubsub/>` of the node's result.
    async fn ask(
        &self,
        admin: &AdminService,
        set: bool,
        action: Element,
        page: Option<rsm::Page>,
    ) -> Result<Element, Problem> {
        let request = requests::query(&self.service, &self.node, set, action, page);
        match admin.query_node(request).await {
            Ok(answer) => Ok(answer.unwrap_or_else(|| Element::new("pubsub", NS_OWNER))),
            Err(status) if status.message().contains("answers item-not-found") => {
                Err(Problem::not_found(format!("there is no node {:?}", self.node)))
            }
            Err(status) => Err(status.into()),
        }
    }

    /// A page of one of the node's lists, whose entries have their state in an attribute of this name.
    async fn members(
        &self,
        admin: &AdminService,
        paging: Paging,
        [list, state]: [&'static str; 2],
    ) -> Result<Page<NodeMember>, Problem> {
        let page = rsm::Page {
            max: Some(paging.limit),
            position: paging.position()?.map_or(Position::First, Position::After),
        };
        let answer = self.ask(admin, false, Element::new(list, NS_OWNER), Some(page)).await?;
        let members = entries(&answer).map(|entry| NodeMember {
            jid: attribute(entry, "jid"),
            state: attribute(entry, state),
        });
        Ok(Page::new(members.collect(), requests::last(&answer)))
    }
}

async fn list(admin: AdminService, Query(at): Query<Service>, paging: Paging) -> Result<Page<PubsubNode>, Problem> {
    let (admin, service, map) = (&admin, &admin.pubsub_service(&at.service)?, &admin.shard_map()?);
    let fetch = |position: Option<(u16, Option<String>)>, count: usize| async move {
        let (shard, after) = position.unwrap_or_else(|| (ShardOfMap::first(map).0, None));
        let (shard, position) = (ShardOfMap(shard), after.map_or(Position::First, Position::After));
        let mut nodes = admin.node_page(shard, service, position).await?;
        nodes.truncate(count);
        let next = nodes.last().map(|last| (shard.0, Some(last.node.clone())));
        Ok((nodes, next.or_else(|| shard.next(map).map(|next| (next.0, None)))))
    };
    Ok(paging.gather(fetch).await?.map(|node| PubsubNode {
        node: node.node,
        title: non_empty(node.title),
    }))
}

async fn delete(admin: AdminService, Query(node): Query<Node>) -> Result<(), Problem> {
    node.ask(&admin, true, Element::new("delete", NS_OWNER), None)
        .await
        .map(drop)
}

async fn show(admin: AdminService, Query(node): Query<Node>) -> Result<Json<NodeConfiguration>, Problem> {
    let form = node
        .ask(&admin, false, Element::new("configure", NS_OWNER), None)
        .await?;
    Ok(Json(NodeConfiguration {
        node: node.node,
        fields: requests::fields(&form).collect(),
    }))
}

async fn affiliations(
    admin: AdminService,
    Query(node): Query<Node>,
    paging: Paging,
) -> Result<Page<NodeMember>, Problem> {
    node.members(&admin, paging, ["affiliations", "affiliation"]).await
}

async fn subscriptions(
    admin: AdminService,
    Query(node): Query<Node>,
    paging: Paging,
) -> Result<Page<NodeMember>, Problem> {
    node.members(&admin, paging, ["subscriptions", "subscription"]).await
}

async fn subscribers(
    admin: AdminService,
    Query(node): Query<Node>,
    paging: Paging,
) -> Result<Page<MqttSubscriber>, Problem> {
    let topic = &format!("{}/{}", admin.pubsub_service(&node.service)?, node.node);
    let (admin, first) = (&admin, ShardOfMap::first(&admin.shard_map()?).0);
    let fetch = |position: Option<((u16, u32), String)>, count: usize| async move {
        let ((shard, from), after) = position.unwrap_or(((first, 0), String::new()));
        let (found, next) = admin.subscriber_page(topic.clone(), shard, from).await?;
        let key = |one: &MqttSubscription| format!("{}\0{}", one.jid, one.filter);
        Ok(page_of(found, key, ((shard, from), after), next, count))
    };
    Ok(paging.gather(fetch).await?.map(|one| MqttSubscriber {
        jid: one.jid,
        filter: one.filter,
        qos: one.qos,
        connected: one.connected,
    }))
}

async fn items(
    admin: AdminService,
    Query(node): Query<Node>,
    Query(wanted): Query<Wanted>,
) -> Result<Page<Item>, Problem> {
    let action = requests::items(wanted.retained, wanted.last.map_or(10, |last| last.get().into()));
    let answer = node.ask(&admin, false, action, None).await?;
    let items = entries(&answer).map(|item| {
        let payload = item.children().next().map(Payload::from_element).unwrap_or_default();
        let text = payload.text().map(str::to_owned);
        Item {
            id: attribute(item, "id"),
            base64: text.is_none().then(|| STANDARD.encode(&payload.bytes)),
            text,
            media_type: payload.media_type,
            xml: item.children().map(requests::xml).collect(),
        }
    });
    Ok(Page::new(items.collect(), None::<()>))
}

async fn publish(admin: AdminService, Json(new): Json<NewItem>) -> Result<Created<PublishedItem>, Problem> {
    let action = requests::publish(new.payload()?, new.id);
    let (node, service) = (new.node, new.service);
    let node = Node { node, service };
    let answer = node.ask(&admin, true, action, None).await?;
    let id = entries(&answer)
        .find_map(|item| item.attr("id"))
        .unwrap_or_default()
        .to_owned();
    Ok(Created(PublishedItem { node: node.node, id }))
}

impl NewItem {
    fn payload(&self) -> Result<Element, Problem> {
        let bytes = match (&self.text, &self.base64, &self.json, &self.xml) {
            (Some(text), None, None, None) => text.clone().into_bytes(),
            (None, Some(encoded), None, None) => decoded(encoded)?,
            (None, None, _, _) if self.retain || self.media_type.is_some() => {
                return Err(Problem::invalid("`retain` and `media_type` need `text` or `base64`"));
            }
            (None, None, Some(json), None) => return requests::payload_of(&json.to_string()).map_err(Problem::invalid),
            (None, None, None, Some(xml)) if xml.trim_start().starts_with('<') => {
                return requests::payload_of(xml).map_err(Problem::invalid);
            }
            (None, None, None, Some(_)) => return Err(Problem::invalid("the payload is not one XML element")),
            _ => {
                return Err(Problem::invalid(
                    "give exactly one of `text`, `base64`, `json` and `xml`",
                ));
            }
        };
        if !is_topic(&self.node) {
            return Err(Problem::invalid(format!(
                "{:?} is no topic: it has a wildcard, or is reserved",
                self.node
            )));
        }
        let payload = Payload {
            retain: self.retain,
            ..Payload::new(bytes, self.media_type.as_deref())
        };
        Ok(payload.to_element())
    }
}

async fn import(admin: AdminService, Json(all): Json<RetainedValues>) -> Result<Json<RetainedImport>, Problem> {
    let values = all.values.into_iter().map(|Object(value)| {
        Ok(RetainedValue {
            payload: decoded(&value.base64)?.into(),
            topic: value.topic,
            qos: value.qos.into(),
            ..RetainedValue::default()
        })
    });
    let (domain, values) = (all.domain, values.collect::<Result<_, Problem>>()?);
    let reply = admin.import_retained(RetainedImportRequest { domain, values }).await?;
    Ok(Json(RetainedImport {
        stored: reply.stored,
        kept: reply.kept,
        refusals: reply.refusals.into_iter().map(|one| (one.topic, one.reason)).collect(),
    }))
}

fn decoded(base64: &str) -> Result<Vec<u8>, Problem> {
    STANDARD
        .decode(base64)
        .map_err(|error| Problem::invalid(format!("`base64` cannot be decoded: {error}")))
}
