//! Import of retained values in the Admin service: each is checked here, and then offered to the shard of its topic.

use std::time::Duration;

use futures::future::try_join_all;
use heronry_broker::{
    link::mqtt::{ImportedValue, Message},
    mqtt::is_topic,
    pubsub::address::{NodeAddress, NodeId},
    shard::{Administer, Administered},
    sizes::Bound,
};
use heronry_mqtt::{Properties, Property, QoS};
use heronry_node_control::{Target, patience::patiently_until};
use heronry_proto::admin::{RetainedImportReply, RetainedImportRequest, RetainedRefusal, RetainedValue};
use heronry_xmpp::{jid::BareJid, xml::are_chars};
use tokio::time::Instant;
use tonic::Status;

use super::service::AdminService;

/// The most values in one request. They are offered at the same time, and so share commits.
pub const VALUES_MAX: usize = 256;

/// How long a shard that is busy or has no leader is asked again.
const PATIENCE: Duration = Duration::from_secs(20);

/// Whether the topic has taken the value, or the reason why it cannot have it.
type Offered = Result<bool, String>;

impl AdminService {
    /// Sets the retained values of topics that have none of their own.
    pub(super) async fn import_retained(&self, request: RetainedImportRequest) -> Result<RetainedImportReply, Status> {
        if request.values.len() > VALUES_MAX {
            return Err(Status::invalid_argument(format!(
                "a request has at most {VALUES_MAX} values"
            )));
        }
        let domain = self.served_domain(&request.domain)?;
        let service = self.pubsub_service(&format!("{}.{domain}", self.config().pubsub.service))?;
        self.audit("import-retained", &domain);
        let offers = request.values.iter().map(|value| self.offer(&domain, &service, value));
        let mut reply = RetainedImportReply::default();
        for (value, offered) in request.values.iter().zip(try_join_all(offers).await?) {
            match offered {
                Ok(true) => reply.stored += 1,
                Ok(false) => reply.kept += 1,
                Err(reason) => reply.refusals.push(RetainedRefusal {
                    topic: value.topic.clone(),
                    reason,
                }),
            }
        }
        Ok(reply)
    }

    async fn offer(&self, domain: &str, service: &BareJid, value: &RetainedValue) -> Result<Offered, Status> {
        let (node, message) = match checked(value, self.config().limits.payload_bytes_max) {
            Ok((node, message)) => (NodeAddress::new(service.clone(), node), message),
            Err(reason) => return Ok(Err(reason)),
        };
        let request = Administer::Retain(Box::new(ImportedValue {
            domain: domain.to_owned(),
            node: node.entity().to_owned(),
            message,
        }));
        let (shard, until) = (Target::Slot(node.slot()), Instant::now() + PATIENCE);
        match patiently_until(until, || self.ask_shard(shard, request.clone())).await? {
            Administered::Reply(reply) => {
                let error = reply.stanza_error();
                let reason = error.map(|error| {
                    error
                        .text
                        .as_ref()
                        .map_or_else(|| error.to_string(), ToString::to_string)
                });
                Ok(Err(format!("the topic refuses it: {}", reason.unwrap_or_default())))
            }
            answer => Ok(Ok(answer == Administered::Done)),
        }
    }
}

/// The node and the message of a value that an MQTT client could have retained.
fn checked(value: &RetainedValue, payload_bytes_max: usize) -> Result<(NodeId, Message), String> {
    let node = NodeId::new(&value.topic).filter(|_| is_topic(&value.topic) && are_chars(&value.topic));
    let node = node.ok_or("the name is reserved, longer than 1023 bytes, or has a character that XML lacks")?;
    if value.payload.len() > payload_bytes_max {
        return Err(Bound::payload(payload_bytes_max).to_string());
    }
    if value.payload.is_empty() || value.qos > QoS::ExactlyOnce as u32 {
        return Err("a retained value has a payload, and a QoS from 0 to 2".to_owned());
    }
    let (mut forwarded, mut expiry) = (Vec::new(), None);
    for property in Properties::new(value.properties.clone())
        .map_err(|error| error.to_string())?
        .iter()
    {
        match property {
            Property::MessageExpiry(seconds) => expiry = Some(seconds),
            Property::PayloadIsUtf8(_)
            | Property::ContentType(_)
            | Property::ResponseTopic(_)
            | Property::CorrelationData(_)
            | Property::User(..) => forwarded.push(property),
            _ => {}
        }
    }
    let message = Message {
        topic: value.topic.clone(),
        payload: value.payload.clone(),
        qos: value.qos,
        retain: true,
        properties: Properties::from_iter(forwarded).bytes().clone(),
        expiry,
    };
    Ok((node, message))
}
