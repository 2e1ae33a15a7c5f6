//! One device as JSON.

use std::collections::BTreeMap;

use heronry_broker::mqtt::link::client_id;
use heronry_node_runtime::incidents::split;
use heronry_proto::admin as proto;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DeviceCertificate, all, time};
use crate::api::{NodeName, Time};

/// The device that is meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceName {
    /// An account such as `fleet@example.org`, one of its clients such as `fleet@example.org/pump-7`, or a client
    /// identifier alone, which is slower.
    pub device: String,
}

/// An account, or one of its clients.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Device {
    /// Its address.
    pub device: String,
    /// Whether one of its sessions has a connection.
    online: bool,
    /// Null when there is none.
    account: Option<DeviceAccount>,
    /// Whether it logs in without an account.
    anonymous: bool,
    /// Twenty at most, the connected ones first.
    sessions: Vec<DeviceSession>,
    /// Whether the account has further sessions, which a search for `ACCOUNT/` lists.
    has_more_sessions: bool,
    /// Its subscriptions by XMPP or a gateway to topics of its domain. Those of MQTT are in its sessions.
    subscriptions: Vec<DeviceSubscription>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceAccount {
    /// Its address.
    account: String,
    /// Its user name as it was registered.
    name: String,
    created: Time,
    /// Null when it has never logged in.
    last_login: Option<Time>,
    /// When one of its connections has last begun or ended; null likewise.
    last_contact: Option<Time>,
    /// `mqtt`, `xmpp` or `gateway`, of its last login.
    last_protocol: Option<String>,
    /// The IP address of its last login.
    last_address: Option<String>,
    /// That of its last login.
    certificate: Option<DeviceCertificate>,
    /// Whether its logins are refused.
    disabled: bool,
    has_password: bool,
    roles: Vec<String>,
    attributes: BTreeMap<String, String>,
    /// Messages that wait for a session.
    stored_messages: u64,
    /// Acknowledged messages that it and its former sessions have lost, by cause.
    lost: BTreeMap<String, u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceSession {
    /// Its address.
    device: String,
    /// The MQTT client identifier or the XMPP resource.
    client: String,
    /// `mqtt`, `xmpp` or `gateway`.
    protocol: String,
    /// Whether it has a connection.
    online: bool,
    /// When its connection began or, while it has none, ended.
    since: Option<Time>,
    /// The cluster node that has its connection, or had it last.
    edge: NodeName,
    /// The client's IP address; null without a connection.
    remote_address: Option<String>,
    /// `tcp`, `tls`, `websocket` or `bosh`; null without a connection.
    transport: Option<String>,
    /// Whether its connection to the edge has TLS; null without a connection, and behind a gateway.
    tls: Option<bool>,
    /// `3.1`, `3.1.1` or `5.0`; null without a connection of MQTT.
    version: Option<String>,
    /// The keep-alive of that connection; 0 for none.
    keep_alive_seconds: Option<u32>,
    /// Null without a connection.
    counters: Option<DeviceCounters>,
    /// That of its last connection.
    certificate: Option<DeviceCertificate>,
    /// Whether the session outlives its connection.
    persistent: bool,
    /// For how many seconds an MQTT session does.
    expiry_seconds: Option<u32>,
    /// Those of its account, and those that its login has given.
    roles: Vec<String>,
    /// Its MQTT subscriptions.
    filters: Vec<DeviceFilter>,
    will: Option<DeviceWill>,
    /// Messages in the queue of an MQTT session, those in flight included.
    queued_messages: Option<u64>,
    /// Bytes that wait for it on the disk.
    queued_bytes: u64,
    /// Messages that are sent and not confirmed.
    unconfirmed: u32,
    /// Acknowledged messages that it has lost, by cause.
    lost: BTreeMap<String, u64>,
}

/// The messages of one connection, modulo 2^32.
#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceCounters {
    /// From the device.
    received: u32,
    /// To the device.
    sent: u32,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceFilter {
    filter: String,
    qos: u32,
}

/// A will, without its payload.
#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceWill {
    topic: String,
    qos: u32,
    retain: bool,
    /// The size of its payload.
    bytes: u64,
    delay_seconds: u32,
}

/// A subscription, in any protocol.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceSubscription {
    /// The address that gets the messages.
    pub device: String,
    /// As an MQTT client wrote it, with wildcards and `$share/GROUP/`; otherwise the topic.
    pub filter: String,
    /// Null unless it is of MQTT.
    pub qos: Option<u32>,
    /// Whether its MQTT session has a connection; null for others.
    pub online: Option<bool>,
}

impl From<proto::Device> for Device {
    fn from(device: proto::Device) -> Self {
        let account = device.account.map(|details| DeviceAccount {
            account: split(&device.address).0.to_owned(),
            name: details.name,
            created: Time(details.created),
            last_login: time(details.last_login),
            last_contact: time(details.last_contact),
            last_protocol: details.last_protocol,
            last_address: details.last_address,
            certificate: details.certificate.map(Into::into),
            disabled: details.disabled,
            has_password: details.has_password,
            roles: details.roles,
            attributes: details.attributes,
            stored_messages: details.stored_messages,
            lost: details.lost,
        });
        Self {
            device: device.address,
            online: device.sessions.iter().any(|session| session.detached_since.is_none()),
            account,
            anonymous: device.anonymous,
            sessions: all(device.sessions),
            has_more_sessions: device.has_more_sessions,
            subscriptions: all(device.subscriptions),
        }
    }
}

impl From<proto::Session> for DeviceSession {
    fn from(session: proto::Session) -> Self {
        let (details, resource) = (session.details.unwrap_or_default(), split(&session.jid).1);
        let client = match &*session.protocol {
            "mqtt" => client_id(resource).into_owned(),
            _ => resource.to_owned(),
        };
        let filter = |proto::MqttSubscription { filter, qos, .. }| DeviceFilter { filter, qos };
        let bound_at = Time::of_seconds(session.bound_at.into()).0;
        Self {
            device: session.jid,
            client,
            protocol: session.protocol,
            online: session.detached_since.is_none(),
            since: time(session.detached_since.unwrap_or(bound_at)),
            edge: session.node_id.into(),
            remote_address: details.address,
            transport: details.transport,
            tls: details.tls,
            version: details.version,
            keep_alive_seconds: details.keep_alive,
            counters: details
                .received
                .zip(details.sent)
                .map(|(received, sent)| DeviceCounters { received, sent }),
            certificate: details.certificate.map(Into::into),
            persistent: session.resumable,
            expiry_seconds: details.expiry,
            roles: details.roles,
            filters: details.subscriptions.into_iter().map(filter).collect(),
            will: details.will.map(|will| DeviceWill {
                topic: will.topic,
                qos: will.qos,
                retain: will.retain,
                bytes: will.bytes,
                delay_seconds: will.delay,
            }),
            queued_messages: details.queued_messages,
            queued_bytes: session.queued_bytes,
            unconfirmed: session.unconfirmed,
            lost: details.lost,
        }
    }
}

impl From<proto::TopicSubscriber> for DeviceSubscription {
    fn from(subscriber: proto::TopicSubscriber) -> Self {
        Self {
            device: subscriber.address,
            filter: subscriber.filter,
            qos: subscriber.qos,
            online: subscriber.online,
        }
    }
}
