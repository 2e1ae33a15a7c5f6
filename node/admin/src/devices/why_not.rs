//! "Why not?": collects all that can keep a message from a device.

use std::{cmp::Reverse, net::IpAddr};

use futures::TryStreamExt as _;
use heronry_broker::{
    devices::Cause,
    mqtt::{is_topic, link::client_id},
    policy::Action,
};
use heronry_mqtt::topic;
use heronry_node_control::{Recorded, Target};
use heronry_node_runtime::incidents::{ANSWER_MAX, split};
use heronry_proto::{
    admin::{
        Device, Incident, PolicyExplainReply, PolicyExplainRequest, PubsubSubscribersRequest, TopicSubscriber,
        WhyNotReply, incident::Kind,
    },
    administer::IncidentQuery,
};
use heronry_xmpp::{
    jid::Jid,
    stanza::IqType,
    xep::rsm::{Page, Position},
    xml::Element,
};
use tonic::{Code, Status};

use super::{
    WhyNot, WhyNotQuestion,
    verdict::{is_of_device, merge_answers, verdict},
};
use crate::{Role, service::AdminService};

const NS_OWNER: &str = "http://jabber.org/protocol/pubsub#owner";

/// Subscribers of a topic that are shown.
const SUBSCRIBERS_MAX: usize = 50;

/// IP addresses of a device whose refused connections are asked for.
const ADDRESSES_MAX: usize = 8;

impl AdminService {
    /// The state and the incidents of a device, what rules say and who subscribes if there is a topic, and the verdict.
    pub(crate) async fn why_not(&self, question: WhyNotQuestion) -> Result<WhyNot, Status> {
        self.explain_device(question).await.map(WhyNot::from)
    }

    /// All that is found for that answer, of which gRPC tells more than the API.
    pub(crate) async fn explain_device(&self, request: WhyNotQuestion) -> Result<WhyNotReply, Status> {
        let topic = &request.topic.unwrap_or_default();
        if !topic.is_empty() && !topic::is_name(topic) {
            return Err(Status::invalid_argument(format!(
                "{topic:?} is no topic: name one without wildcards"
            )));
        }
        let remote = self.remote_address(&request.remote_address.unwrap_or_default())?;
        let address = self.find_device(&request.device).await?;
        let (device, mut recorded) = tokio::try_join!(self.device_at(&address), self.incidents_of(&address, remote))?;
        fit_to_account(&mut recorded.incidents, &device);
        merge_answers(&mut recorded.incidents);
        let mut reply = WhyNotReply {
            incidents: recorded.incidents,
            silent_nodes: recorded.silent_nodes,
            topic: topic.clone(),
            ..WhyNotReply::default()
        };
        if !topic.is_empty() {
            reply.subscribe = Some(self.rule_for(&address, &device, Action::Subscribe, topic).await?);
            if is_topic(topic) {
                reply.publish = Some(self.rule_for(&address, &device, Action::Publish, topic).await?);
            }
            let others = self.some_subscribers(address.domain(), topic).await?;
            (reply.subscribers, reply.has_more_subscribers) = with_own_first(others, &device, topic);
        }
        reply.device = Some(device);
        let now = heronry_node_clock::unix_time();
        let (outcome, sentence) = verdict(&reply, u64::try_from(now.as_micros()).unwrap_or(u64::MAX));
        reply.set_outcome(outcome);
        reply.verdict = sentence;
        self.note_commands(&mut reply, &address.to_bare(), now).await;
        self.note_stall(&mut reply, &address).await?;
        Ok(reply)
    }

    /// An IP address as records name it. Any domain's devices may be behind it.
    fn remote_address(&self, text: &str) -> Result<Option<String>, Status> {
        if text.is_empty() {
            return Ok(None);
        }
        self.caller().require(Role::Reader, None)?;
        let address = text.parse::<IpAddr>();
        let address = address.map_err(|_| Status::invalid_argument(format!("{text:?} is no IP address")))?;
        Ok(Some(address.to_canonical().to_string()))
    }

    /// The newest incidents of a device and its account, and of the IP addresses from which it has come.
    async fn incidents_of(&self, address: &Jid, remote: Option<String>) -> Result<Recorded, Status> {
        let account = address.bare_str();
        let mut query = IncidentQuery::default();
        query.addresses.push(account.to_owned());
        match address.resource() {
            // Access rules and logins name a client by its identifier, and shards by its resource.
            Some(resource) => query
                .addresses
                .extend([address.to_string(), format!("{account}/{}", client_id(resource))]),
            None => account.clone_into(&mut query.account),
        }
        query.addresses.dedup();
        let mut recorded = self.broker().incidents(query).await?;
        recorded.incidents.sort_by_key(|incident| Reverse(incident.last));
        let mut query = IncidentQuery {
            addresses: Vec::from_iter(remote),
            ..IncidentQuery::default()
        };
        for known in recorded.incidents.iter().map(|incident| &incident.remote_address) {
            if !known.is_empty() && !query.addresses.contains(known) && query.addresses.len() < ADDRESSES_MAX {
                query.addresses.push(known.clone());
            }
        }
        recorded.incidents.truncate(ANSWER_MAX);
        if !query.addresses.is_empty() {
            recorded
                .incidents
                .extend(self.broker().incidents(query).await?.incidents);
            recorded.incidents.sort_by_key(|incident| Reverse(incident.last));
        }
        Ok(recorded)
    }

    /// What rules say of a device, with all that the login of its first session has given.
    async fn rule_for(
        &self,
        address: &Jid,
        device: &Device,
        action: Action,
        topic: &str,
    ) -> Result<PolicyExplainReply, Status> {
        let session = device.sessions.first();
        let resource = session
            .map(|session| split(&session.jid).1)
            .or_else(|| address.resource());
        let details = session.and_then(|session| session.details.clone()).unwrap_or_default();
        let request = PolicyExplainRequest {
            domain: address.domain().to_owned(),
            account: address.bare_str().to_owned(),
            action: action.name().to_owned(),
            target: topic.to_owned(),
            client: resource.map(|resource| client_id(resource).into_owned()),
            roles: details.roles,
            attributes: details.attributes,
            claims: details.claims,
            label: String::new(),
        };
        self.explain_rules(request).await
    }

    /// The subscribers of a topic in both protocols, or more of them than are shown.
    async fn some_subscribers(&self, domain: &str, topic: &str) -> Result<Vec<TopicSubscriber>, Status> {
        let request = PubsubSubscribersRequest {
            service: format!("{}.{domain}", self.config().pubsub.service),
            node: topic.to_owned(),
        };
        let mut found = self.xmpp_subscribers(&request).await?;
        let mut pages = self.subscriber_pages(&request)?;
        while found.len() <= SUBSCRIBERS_MAX
            && let Some(page) = pages.try_next().await?
        {
            found.extend(page.subscriptions.into_iter().map(|subscription| TopicSubscriber {
                address: subscription.jid,
                filter: subscription.filter,
                qos: Some(subscription.qos),
                online: Some(subscription.connected),
            }));
        }
        Ok(found)
    }

    async fn xmpp_subscribers(&self, of: &PubsubSubscribersRequest) -> Result<Vec<TopicSubscriber>, Status> {
        let service = self.pubsub_service(&of.service)?;
        let shard = Target::Slot(heronry_xmpp::jid::slot(&format!("{service}/{}", of.node)));
        let page = Page {
            max: Some(SUBSCRIBERS_MAX + 1),
            position: Position::First,
        };
        let query = Element::new("pubsub", NS_OWNER)
            .with_child(Element::new("subscriptions", NS_OWNER).with_attr("node", of.node.as_str()))
            .with_child(page.to_element());
        let answer = match self.ask_pubsub(shard, &service, IqType::Get, &query).await {
            // The topic has no node.
            Err(refusal) if refusal.code() == Code::FailedPrecondition => None,
            answer => answer?,
        };
        let list = answer
            .iter()
            .filter_map(|answer| answer.child("subscriptions", NS_OWNER));
        let in_force = |entry: &&Element| entry.attr("subscription") == Some("subscribed");
        let subscribers = list
            .flat_map(Element::children)
            .filter(in_force)
            .map(|entry| TopicSubscriber {
                address: entry.attr("jid").unwrap_or_default().to_owned(),
                filter: of.node.clone(),
                ..TopicSubscriber::default()
            });
        Ok(subscribers.collect())
    }
}

/// Leaves out what a removed account of the same name has left, and names the cause of logins that an edge could not tell.
fn fit_to_account(incidents: &mut Vec<Incident>, device: &Device) {
    let (created, cause) = match &device.account {
        Some(account) => (account.created, account.disabled.then_some(Cause::Disabled)),
        None if device.anonymous => (0, None),
        None => (u64::MAX, Some(Cause::UnknownAccount)),
    };
    incidents.retain(|incident| incident.kind() == Kind::Login || incident.last >= created);
    for incident in incidents.iter_mut().filter(|it| it.cause == Cause::NoPassword.name()) {
        if let Some(cause) = if incident.last < created {
            Some(Cause::UnknownAccount)
        } else {
            cause
        } {
            (incident.cause, incident.reason) = (cause.name().to_owned(), cause.words().to_owned());
        }
    }
}

/// A device's own subscriptions that match a topic, then those of others; and whether some are left out.
fn with_own_first(mut others: Vec<TopicSubscriber>, device: &Device, name: &str) -> (Vec<TopicSubscriber>, bool) {
    let mut all = Vec::from_iter(device.subscriptions.iter().filter(|it| it.filter == name).cloned());
    for session in &device.sessions {
        let subscriptions = session.details.iter().flat_map(|details| &details.subscriptions);
        let matches = |filter: &str| topic::matches(topic::shared(filter).map_or(filter, |(_, filter)| filter), name);
        all.extend(
            subscriptions
                .filter(|it| matches(&it.filter))
                .map(|it| TopicSubscriber {
                    address: session.jid.clone(),
                    filter: it.filter.clone(),
                    qos: Some(it.qos),
                    online: Some(session.detached_since.is_none()),
                }),
        );
    }
    others.retain(|other| {
        !all.iter()
            .any(|own| (&own.address, &own.filter) == (&other.address, &other.filter))
    });
    others.sort_by_key(|other| !is_of_device(other, device));
    all.extend(others);
    let has_more = all.len() > SUBSCRIBERS_MAX;
    all.truncate(SUBSCRIBERS_MAX);
    (all, has_more)
}
