//! Stanzas of operators, and live traces: the calls behind `heronry send`, `publish`, `pubsub` and `trace`.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future, stream};
use heronry_broker::{
    pubsub::address::{NodeAddress, NodeId},
    shard::{Administer, Administered, OPERATOR_RESOURCE, ShardMap},
};
use heronry_node_control::{BrokerError, ShardOfMap, Target, by_one_map};
use heronry_proto::admin::{PubsubListReply, PubsubNode, PubsubQueryRequest, TraceReply, TraceStep};
use heronry_xmpp::{
    jid::{self, BareJid, Jid},
    stanza::{ErrorType, IqType, MessageType, Stanza},
    xep::rsm::{Page, Position},
    xml::{CLIENT, Element, Limits},
};
use tonic::Status;

use super::{
    Role,
    service::{AdminService, Replies},
    sessions::{NewMessage, SentMessage},
};

const NS_DISCO_ITEMS: &str = "http://jabber.org/protocol/disco#items";

/// Pubsub nodes asked of a shard at a time.
const PAGE: usize = 64;

/// How often shards are asked for the steps of a trace.
const POLL_EVERY: Duration = Duration::from_millis(200);

impl AdminService {
    /// Sends a chat message from the domain of its recipient, and gives its id.
    pub(super) async fn send_message(&self, request: NewMessage) -> Result<SentMessage, Status> {
        let (account, resource) = self.split_resource(&request.to);
        let account = self.known_account(account).await?;
        let to = address(&format!("{account}{resource}"))?;
        // Read again, so that the limits of a device's stanza hold.
        let body = Element::new("body", CLIENT).with_text(request.text);
        let body = element(&body.to_bytes(), &Limits::default())?;
        let id = format!("{:016x}", random()?);
        let message = Stanza::message(MessageType::Chat, [&body])
            .with_id(id.as_str())
            .with_from(address(account.domain())?)
            .with_to(to);
        self.audit("send-message", account.as_str());
        let shard = Target::Slot(jid::slot(account.as_str()));
        match self.ask_shard(shard, Administer::Send(Arc::new(message))).await? {
            Administered::Done => Ok(SentMessage { id }),
            Administered::Full => Err(Status::failed_precondition(format!(
                "{account} is offline and stores no more messages: see `heronry messages`"
            ))),
            _ => Err(BrokerError::NotFound(account).into()),
        }
    }

    /// Has a pubsub node answer a request as it would its owner's; gives the content of the result.
    pub(super) async fn query_node(&self, request: PubsubQueryRequest) -> Result<Option<Element>, Status> {
        if request.set {
            self.caller().require_role(Role::Operator)?;
        }
        let service = self.pubsub_service(&request.service)?;
        // The node judges the size of a payload, and names its bound.
        let limits = Limits {
            stanza_bytes_max: request.xml.len(),
            ..Limits::default()
        };
        let query = element(request.xml.as_bytes(), &limits)?;
        let node = heronry_broker::pubsub::node_of(&query).and_then(NodeId::new);
        let node = node.ok_or_else(|| Status::invalid_argument("the id of a pubsub node has 1 to 1023 bytes"))?;
        let node = NodeAddress::new(service.clone(), node);
        let (type_, act) = match request.set {
            true => (IqType::Set, "change-pubsub-node"),
            false => (IqType::Get, "read-pubsub-node"),
        };
        self.audit(act, node.entity());
        self.ask_pubsub(Target::Slot(node.slot()), &service, type_, &query)
            .await
    }

    /// The nodes of a service, shard by shard; a page is asked for when the one before has been sent.
    pub(super) fn node_pages(&self, service: &str) -> Result<Replies<PubsubListReply>, Status> {
        let (admin, service) = (self.clone(), self.pubsub_service(service)?);
        let first = Some(ShardOfMap::first(&self.shard_map()?));
        let pages = stream::try_unfold((first, Position::First), move |(shard, position)| {
            let (admin, service) = (admin.clone(), service.clone());
            async move {
                let Some(shard) = shard else { return Ok(None) };
                let nodes = admin.node_page(shard, &service, position).await?;
                let next = match nodes.last() {
                    Some(last) => (Some(shard), Position::After(last.node.clone())),
                    None => (shard.next(&admin.shard_map()?), Position::First),
                };
                Ok(Some((PubsubListReply { nodes }, next)))
            }
        });
        Ok(pages.boxed())
    }

    /// The steps of stanzas from and to an address, until the stream is dropped. With the first reply the trace has
    /// begun.
    pub(super) fn trace_steps(&self, jid: Jid) -> Result<Replies<TraceReply>, Status> {
        self.audit("trace", jid.as_str());
        let (admin, request) = (self.clone(), Administer::Trace { id: random()?, jid });
        let replies = stream::try_unfold(Duration::ZERO, move |pause| {
            let (admin, request) = (admin.clone(), request.clone());
            async move {
                tokio::time::sleep(pause).await;
                Ok(Some((admin.poll_trace(&request).await?, POLL_EVERY)))
            }
        });
        Ok(replies.boxed())
    }

    async fn poll_trace(&self, request: &Administer) -> Result<TraceReply, Status> {
        let polls = ShardOfMap::all(&self.shard_map()?)
            .into_iter()
            .map(|shard| self.ask_shard(shard, request.clone()));
        let mut reply = TraceReply::default();
        for (shard, polled) in (0..).zip(future::join_all(polls).await) {
            match polled {
                Ok(Administered::Traced { steps, dropped }) => {
                    reply.dropped += u64::from(dropped);
                    reply.steps.extend(steps.into_iter().map(|step| TraceStep {
                        at: step.at.0,
                        shard,
                        step: step.step,
                        stanza: step.stanza,
                    }));
                }
                Ok(_) => return Err(Status::failed_precondition("too many traces are running: end one")),
                Err(_) => reply.silent_shards.push(shard),
            }
        }
        reply.steps.sort_by_key(|step| step.at);
        Ok(reply)
    }

    /// The nodes of a service in one shard, from a position on.
    pub(super) async fn node_page(
        &self,
        shard: ShardOfMap,
        service: &BareJid,
        position: Position,
    ) -> Result<Vec<PubsubNode>, Status> {
        let page = Page {
            max: Some(PAGE),
            position,
        };
        let query = Element::new("query", NS_DISCO_ITEMS).with_child(page.to_element());
        let list = self.ask_pubsub(shard.into(), service, IqType::Get, &query).await?;
        let items = list.iter().flat_map(Element::children);
        let nodes = items.filter(|item| item.is("item", NS_DISCO_ITEMS)).filter_map(|item| {
            Some(PubsubNode {
                node: item.attr("node")?.to_owned(),
                title: item.attr("name").unwrap_or_default().to_owned(),
            })
        });
        Ok(nodes.collect())
    }

    pub(super) async fn ask_pubsub(
        &self,
        shard: Target,
        service: &BareJid,
        type_: IqType,
        query: &Element,
    ) -> Result<Option<Element>, Status> {
        let domain = self.config().domains.first().map_or("", String::as_str);
        let request = Stanza::iq(type_, OPERATOR_RESOURCE, Some(query))
            .with_from(address(&format!("{domain}/{OPERATOR_RESOURCE}"))?)
            .with_to(service.clone());
        let Administered::Reply(reply) = self.ask_shard(shard, Administer::Pubsub(Arc::new(request))).await? else {
            return Err(Status::internal(format!("{service} has not answered")));
        };
        let Some(error) = reply.stanza_error() else {
            return Ok(reply.payload_element().ok());
        };
        let text = error.text.as_ref().map(|text| format!(" ({text})")).unwrap_or_default();
        let sentence = format!("{service} answers {error}{text}");
        Err(match error.type_ {
            ErrorType::Wait => Status::unavailable(sentence),
            _ => Status::failed_precondition(sentence),
        })
    }

    /// The service at an address; the first one when that is empty.
    pub(super) fn pubsub_service(&self, named: &str) -> Result<BareJid, Status> {
        let services = self.config().pubsub_services();
        let label = format!("{}.", self.config().pubsub.service);
        if let Some(domain) = self.caller().domain.as_ref().filter(|_| !services.is_empty()) {
            let own = address(&format!("{label}{domain}"))?.to_bare();
            if !named.is_empty() && !BareJid::new(None, named).is_ok_and(|service| service == own) {
                self.caller().require(Role::Reader, None)?;
            }
            return Ok(own);
        }
        if let Ok(service) = BareJid::new(None, named)
            && let Some(domain) = service.as_str().strip_prefix(&label)
            && self.serves(domain)?
        {
            return Ok(service);
        }
        let found = services
            .iter()
            .find(|service| named.is_empty() || service.eq_ignore_ascii_case(named));
        match found {
            Some(service) => Ok(address(service)?.to_bare()),
            None if services.is_empty() => Err(Status::failed_precondition(
                "there is no pubsub service: set `pubsub.service`",
            )),
            None => Err(Status::invalid_argument(format!(
                "there is no pubsub service {named:?}, only {}",
                services.join(", ")
            ))),
        }
    }

    pub(super) async fn ask_shard(
        &self,
        shard: impl Into<Target> + Send,
        request: Administer,
    ) -> Result<Administered, Status> {
        Ok(self.broker().ask_shard(shard, request).await?)
    }

    pub(super) fn shard_map(&self) -> Result<ShardMap, Status> {
        Ok(self.broker().shard_map()?)
    }

    /// Runs an operation on all shards, as [`by_one_map`] does.
    pub(super) async fn on_all_shards<T, F>(&self, operation: impl FnMut(Vec<ShardOfMap>) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let first = self.shard_map()?;
        by_one_map(|| self.shard_map().unwrap_or_else(|_| first.clone()), operation).await
    }

    pub(super) fn shards(&self) -> Result<u16, Status> {
        Ok(self.shard_map()?.shards())
    }
}

fn address(text: &str) -> Result<Jid, Status> {
    Jid::parse(text).map_err(|_| Status::invalid_argument(format!("{text:?} is not an address")))
}

fn element(xml: &[u8], limits: &Limits) -> Result<Element, Status> {
    Element::parse(xml, limits).map_err(|error| Status::invalid_argument(format!("no stanza can carry that: {error}")))
}

pub(super) fn random() -> Result<u64, Status> {
    getrandom::u64().map_err(|error| Status::internal(format!("the system gives no random bytes: {error}")))
}
