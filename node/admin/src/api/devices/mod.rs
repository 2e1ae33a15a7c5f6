//! Routes for devices: the search, one device, "why not?" and the live trace.

mod details;
mod why_not;

use futures::TryStreamExt as _;
use heronry_proto::admin::{self as proto, DeviceSearchRequest, WhyNotRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::{details::Device, why_not::WhyNot};
use super::{Events, Json, Operation, Problem, Query, Time, non_empty};
use crate::{
    Role::{Operator, Reader},
    service::AdminService,
};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /devices", "search_devices", Reader, search, "Search for devices")
            .grpc(&["DeviceSearch"])
            .details("A page takes about 0.2 s at most, so among many devices it may be empty and have a next one.")
            .checks_domain(),
        Operation::new("GET /devices/details", "show_device", Reader, show, "Show a device")
            .grpc(&["DeviceShow"])
            .checks_domain(),
        Operation::new(
            "GET /devices/why-not",
            "why_not",
            Reader,
            why_not,
            "Tell what keeps messages from a device",
        )
        .grpc(&["WhyNot"])
        .details("The device need not exist. Nothing has to be traced beforehand.")
        .checks_domain(),
        Operation::new(
            "GET /devices/trace",
            "trace_device",
            Operator,
            trace,
            "Follow the messages of a device",
        )
        .grpc(&["Trace"])
        .details("With the first event the trace has begun. The cluster runs eight traces at most.")
        .checks_domain(),
    ]
}

/// A reply of the Admin service as the routes here answer it, for commands that print JSON.
pub trait AsJson {
    /// The JSON of the route.
    fn into_json(self) -> serde_json::Value;
}

macro_rules! as_json {
    ($($Reply:ty => $Json:ty),*) => {$(
        impl AsJson for $Reply {
            fn into_json(self) -> serde_json::Value {
                serde_json::to_value(<$Json>::from(self)).unwrap_or_default()
            }
        }
    )*};
}

as_json!(proto::FoundDevice => FoundDevice, proto::Device => Device, proto::WhyNotReply => WhyNot);

#[derive(Deserialize, JsonSchema)]
struct Searched {
    /// A part of an account's name, an MQTT client identifier or an XMPP resource, in any letter case.
    search: Option<String>,
    /// Only devices of this domain.
    domain: Option<String>,
    /// Only devices with a connection, or only those without.
    online: Option<bool>,
    /// The `next` of the page before, whose other parameters were the same.
    cursor: Option<String>,
    /// The most items in the page; 50 without it.
    #[schemars(range(min = 1, max = 1000))]
    limit: Option<u32>,
}

#[derive(Deserialize, JsonSchema)]
struct Named {
    /// An account such as `fleet@example.org`, one of its clients such as `fleet@example.org/pump-7`, or a client
    /// identifier alone, which is slower.
    device: String,
}

#[derive(Deserialize, JsonSchema)]
struct Asked {
    /// An account such as `fleet@example.org`, one of its clients such as `fleet@example.org/pump-7`, or a client
    /// identifier alone, which is slower.
    device: String,
    /// A topic of the device's domain, without wildcards.
    topic: Option<String>,
    /// An IP address whose refused connections are added. It needs rights for the whole cluster.
    remote_address: Option<String>,
}

/// A page of a search, in no particular order. It is no snapshot.
#[derive(Serialize, JsonSchema)]
struct FoundDevices {
    items: Vec<FoundDevice>,
    /// The `cursor` of the next page; null after the last.
    next: Option<String>,
    /// How much has been searched, from 0 to 1.
    progress: f64,
}

/// A session, an account that has none, or a client of which only incidents are known.
#[derive(Serialize, JsonSchema)]
struct FoundDevice {
    /// The `device` of the other operations.
    device: String,
    /// Its account.
    account: String,
    /// The MQTT client identifier or the XMPP resource; null for an account.
    client: Option<String>,
    /// `mqtt`, `xmpp` or `gateway`; null when that is not known.
    protocol: Option<String>,
    /// Whether it has a connection.
    online: bool,
    /// When it last connected, disconnected or tried to; null when it never has.
    since: Option<Time>,
    /// Whether it is an account without sessions that is disabled.
    disabled: bool,
}

/// What has happened since the event before. No step has the content of a message.
#[derive(Serialize, JsonSchema)]
struct DeviceTrace {
    steps: Vec<DeviceTraceStep>,
    /// Steps that came too fast to be kept.
    dropped: u64,
    /// Shards that do not answer, whose steps are missing.
    silent_shards: Vec<u32>,
}

#[derive(Serialize, JsonSchema)]
struct DeviceTraceStep {
    /// By the clock of the shard's leader.
    at: Time,
    shard: u32,
    /// What has happened, such as `delivered to edge …` or `refused (no rule allows it)`.
    step: String,
    /// The packet or stanza in words, such as `publish topic=plant/7 qos=1 …`.
    message: String,
}

async fn search(admin: AdminService, Query(asked): Query<Searched>) -> Result<Json<FoundDevices>, Problem> {
    if asked.limit.is_some_and(|limit| !(1..=1000).contains(&limit)) {
        return Err(Problem::malformed("limit: it is from 1 to 1000"));
    }
    let request = DeviceSearchRequest {
        text: asked.search.unwrap_or_default(),
        domain: asked.domain.unwrap_or_default(),
        online: asked.online,
        cursor: asked.cursor.unwrap_or_default(),
        limit: asked.limit.unwrap_or_default(),
    };
    let page = admin.search_devices(request).await?;
    Ok(Json(FoundDevices {
        items: all(page.devices),
        next: non_empty(page.next),
        progress: page.progress,
    }))
}

async fn show(admin: AdminService, Query(named): Query<Named>) -> Result<Json<Device>, Problem> {
    Ok(Json(admin.show_device(&named.device).await?.into()))
}

async fn why_not(admin: AdminService, Query(asked): Query<Asked>) -> Result<Json<WhyNot>, Problem> {
    let request = WhyNotRequest {
        device: asked.device,
        topic: asked.topic.unwrap_or_default(),
        remote_address: asked.remote_address.unwrap_or_default(),
    };
    Ok(Json(admin.explain_device(request).await?.into()))
}

async fn trace(admin: AdminService, Query(named): Query<Named>) -> Result<Events<DeviceTrace>, Problem> {
    let mut silent_before = None;
    let news = admin.trace_device(&named.device).await?.try_filter(move |reply| {
        let has_changed = silent_before.replace(reply.silent_shards.clone()).as_ref() != Some(&reply.silent_shards);
        std::future::ready(has_changed || !reply.steps.is_empty() || reply.dropped > 0)
    });
    Ok(Events::new(news.map_ok(|reply| DeviceTrace {
        steps: all(reply.steps),
        dropped: reply.dropped,
        silent_shards: reply.silent_shards,
    })))
}

impl From<proto::FoundDevice> for FoundDevice {
    fn from(found: proto::FoundDevice) -> Self {
        Self {
            account: heronry_node_runtime::incidents::split(&found.address).0.to_owned(),
            device: found.address,
            client: non_empty(found.client),
            protocol: non_empty(found.protocol),
            online: found.online,
            since: time(found.since),
            disabled: found.disabled,
        }
    }
}

impl From<proto::TraceStep> for DeviceTraceStep {
    fn from(step: proto::TraceStep) -> Self {
        Self {
            at: Time(step.at),
            shard: step.shard,
            step: step.step,
            message: step.stanza,
        }
    }
}

fn all<T, U: From<T>>(items: Vec<T>) -> Vec<U> {
    items.into_iter().map(U::from).collect()
}

/// A time of protobuf, in which 0 means none.
fn time(micros: u64) -> Option<Time> {
    (micros > 0).then_some(Time(micros))
}
