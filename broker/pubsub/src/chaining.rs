//! XEP-0253: PubSub Chaining. A node subscribes to a node of another domain and repeats its items.
//!
//! It subscribes as `SERVICE/NODE`, so notifications and responses find it by their address. Each repetition adds an
//! `ofrom` address to those that it came with, which ends cycles.

use super::errors;
use super::payload::NewItem;
use super::{Affiliation, Answer, Evaluation, Node};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::policy::Action as Right;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::commands::{self, Action, Request, Status};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::pubsub::{NS, NS_EVENT};
use heronry_xmpp::xml::{self, CLIENT, Element, Limits, StreamPrefixes};

const NS_ADDRESS: &str = "http://jabber.org/protocol/address";

/// The node of the command, and the type of its form.
pub(crate) const COMMAND: &str = "http://jabber.org/protocol/pubsub#chaining";

/// The command keeps nothing between its two steps.
const SESSION: &str = "chaining";

/// The number of nodes that an item may have passed. Beyond: it is not repeated.
const HOPS_MAX: usize = 8;

/// The size of those nodes' addresses in bytes. Beyond: the item is not repeated.
const PROVENANCE_BYTES_MAX: usize = 16 << 10;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0253",
    title: "PubSub Chaining",
    version: "0.2",
    host_features: &[],
    account_features: &[],
};

/// The remote node that a node repeats.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ChainRow {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    node: String,
    /// The remote node is a collection (XEP-0248), and the items of all nodes in it are repeated.
    #[prost(bool, tag = "3")]
    collection: bool,
    /// The id of the subscription request.
    #[prost(string, tag = "4")]
    request: String,
}

impl ChainRow {
    /// The fields of a node's metadata that name it.
    pub(super) fn metadata(&self) -> [Field; 2] {
        [
            Field::of(
                FieldType::JidSingle,
                "heronry#chained_service",
                vec![self.service.clone()],
            ),
            Field::of(FieldType::TextSingle, "heronry#chained_node", vec![self.node.clone()]),
        ]
    }
}

/// A step of the command.
pub(crate) enum Step {
    /// The service answers with this element.
    Answered(Element),
    /// The form was submitted for this node.
    Submitted(NodeId),
}

/// Whether the payload of a request is the command.
pub(crate) fn is_command(query: &Element) -> bool {
    query.is("command", commands::NS) && query.attr("node") == Some(COMMAND)
}

/// Reads the command (§2).
pub(crate) fn step(command: &Element) -> Result<Step, StanzaError> {
    let request = Request::parse(command)?;
    if request.action == Action::Cancel {
        return Ok(Step::Answered(commands::answer(COMMAND, SESSION, Status::Canceled)));
    }
    if let Some(form) = request.form {
        let node = form.value("local-node").and_then(NodeId::new);
        return node
            .map(Step::Submitted)
            .ok_or_else(|| commands::refused("bad-payload"));
    }
    let fields = [
        (FieldType::TextSingle, "local-node", "The node that repeats"),
        (
            FieldType::JidSingle,
            "remote-service",
            "The remote service; empty ends the chain",
        ),
        (
            FieldType::TextSingle,
            "remote-node",
            "The remote node; empty ends the chain",
        ),
        (
            FieldType::Boolean,
            "heronry#collection",
            "The remote node is a collection",
        ),
    ];
    let form = fields
        .into_iter()
        .fold(Form::new(Kind::Form, COMMAND), |form, (type_, var, label)| {
            form.with(Field {
                label: Some(label),
                required: var == "local-node",
                ..Field::of(type_, var, Vec::new())
            })
        });
    Ok(Step::Answered(commands::only_stage(
        commands::answer(COMMAND, SESSION, Status::Executing),
        &form,
    )))
}

/// The node that a foreign service addresses as its subscriber.
pub(crate) fn subscriber(config: &Config, stanza: &Stanza) -> Option<NodeAddress> {
    let to = stanza.to.as_ref().filter(|to| to.local().is_none())?;
    let node = NodeId::new(to.resource()?)?;
    config
        .is_foreign(stanza.from.as_ref()?)
        .then(|| NodeAddress::new(to.to_bare(), node))
}

impl Evaluation<'_> {
    /// §2: an owner chains the node to a remote one, or to none.
    pub(crate) fn chain(&mut self, command: &Element) -> Answer {
        self.needs(Right::Publish)?;
        let mut node = self.owned_node()?;
        if self.feature_level < heronry_broker_engine::levels::FOREIGN || self.address.is_of_account() {
            return Err(StanzaError::service_unavailable().into());
        }
        if self.config.is_remote(self.origin) || !(self.config.owners_chain || self.is_admin()) {
            return Err(commands::forbidden().into());
        }
        let form = Request::parse(command)?.form.ok_or_else(StanzaError::bad_request)?;
        let value = |var| form.value(var).filter(|value| !value.is_empty());
        let chain = match (
            value("remote-service").map(BareJid::parse),
            value("remote-node").map(NodeId::new),
        ) {
            (None, None) => None,
            (Some(Ok(service)), Some(Some(remote))) => {
                self.may_chain(&node, &Jid::from(&service))?;
                Some(ChainRow {
                    service: service.to_string(),
                    node: remote.to_string(),
                    collection: value("heronry#collection").and_then(boolean) == Some(true),
                    request: format!("chain-{:x}", self.now.0),
                })
            }
            _ => return Err(commands::refused("bad-payload").into()),
        };
        self.unchain(&mut node);
        if let Some(chain) = &chain {
            self.ask_remote(chain, "subscribe", &chain.request, chain.collection.then(all_items));
        }
        node.row.chain = chain;
        self.put_node(&node);
        Ok(Some(commands::answer(COMMAND, SESSION, Status::Completed)))
    }

    fn may_chain(&self, node: &Node, service: &Jid) -> Result<(), StanzaError> {
        let problem = if node.config.takes_children() {
            "the local node must be a leaf"
        } else if self.subscriber_address().is_none() {
            "the id of the local node cannot be a resource"
        } else if !self.config.is_foreign(service) {
            "the remote service must be at another domain"
        } else if !self.config.reaches(service) {
            return Err(StanzaError::remote_server_not_found());
        } else {
            return Ok(());
        };
        Err(StanzaError::not_acceptable().with_text(problem))
    }

    fn subscriber_address(&self) -> Option<Jid> {
        let entity = self.address.entity();
        Jid::parse(entity).ok().filter(|jid| jid.as_str() == entity)
    }

    /// Ends the node's subscription, if it has one.
    pub(super) fn unchain(&mut self, node: &mut Node) {
        if let Some(chain) = node.row.chain.take() {
            self.ask_remote(&chain, "unsubscribe", "unchain", None);
        }
    }

    fn ask_remote(&mut self, chain: &ChainRow, action: &'static str, id: &str, options: Option<Element>) {
        let Some((from, to)) = self.subscriber_address().zip(Jid::parse(&chain.service).ok()) else {
            return;
        };
        let action = Element::new(action, NS)
            .with_attr("node", &chain.node)
            .with_attr("jid", from.as_str());
        let pubsub = Element::new("pubsub", NS).with_child(action).with_children(options);
        self.send(Stanza::iq(IqType::Set, id, Some(&pubsub)).with_from(from).with_to(to));
    }

    /// The node and its chain, if the sender is the chained service. The error has that service end the subscription
    /// (XEP-0060 §12.4).
    fn chained(&self) -> Result<(Node, ChainRow), StanzaError> {
        let node = self.node()?;
        let chain = node
            .row
            .chain
            .clone()
            .filter(|chain| chain.service == self.origin.as_str());
        Ok((node, chain.ok_or_else(StanzaError::item_not_found)?))
    }

    /// An iq error has come for the node: if it answers the subscription request, the chain ends.
    pub(crate) fn chain_refused(&mut self, response: &Stanza) -> Answer {
        let (mut node, chain) = self.chained()?;
        if let Some(error) = response
            .stanza_error()
            .filter(|_| response.id.as_deref() == Some(&chain.request))
        {
            self.break_chain(&mut node, error.condition.name());
        }
        Ok(None)
    }

    /// Removes a chain that the remote side has ended, and sends the reason to the owners.
    fn break_chain(&mut self, node: &mut Node, reason: &str) {
        let Some(ChainRow {
            service, node: remote, ..
        }) = node.row.chain.take()
        else {
            return;
        };
        self.put_node(node);
        let text = format!("{} does not repeat {remote} of {service}: {reason}", self.address.node);
        let message = Stanza::message(MessageType::Normal, [&Element::new("body", CLIENT).with_text(text)]);
        for owner in node.row.owners.iter().filter_map(|owner| Jid::parse(owner).ok()) {
            self.send(message.clone().with_from(&self.address.service).with_to(owner));
        }
    }

    /// §3: a notification of the chained service.
    pub(crate) fn repeat(&mut self, notification: &Stanza) -> Answer {
        let (mut node, chain) = self.chained()?;
        // The chained service is a publisher like any other.
        self.needs(Right::Publish)?;
        self.screen()?;
        let mut xml = Vec::with_capacity(notification.size());
        notification.write(&mut xml);
        let is_item = |element: &Element| element.is("item", NS_EVENT);
        let message = Element::parse_keeping(&xml, &Limits::trusted(), &StreamPrefixes::client(), is_item)
            .map_err(|_| StanzaError::bad_request())?;
        let event = message
            .child("event", NS_EVENT)
            .and_then(|event| event.children().next());
        let Some((event, source)) = event.and_then(|event| Some((event, event.attr("node")?))) else {
            return Ok(None);
        };
        self.provenance = self
            .provenance_after(&message, source)
            .filter(|addresses| addresses.to_bytes().len() <= PROVENANCE_BYTES_MAX);
        match (event.name(), source == chain.node) {
            _ if self.provenance.is_none() => return Ok(None),
            ("items", true) => self.repeat_items(&mut node, event, "")?,
            // Nodes of a collection may use the same ids.
            ("items", false) if chain.collection => self.repeat_items(&mut node, event, &format!("{source}/"))?,
            ("purge", true) => self.purge_node(&mut node)?,
            ("delete", true) => self.break_chain(&mut node, "the node was deleted"),
            ("subscription", true) if event.attr("subscription") == Some("none") => {
                self.break_chain(&mut node, "the subscription was denied or ended");
            }
            _ => return Ok(None),
        }
        self.put_state(&node);
        Ok(None)
    }

    /// The `ofrom` addresses of a repetition; `None` when the notification has passed this node before, or too many.
    fn provenance_after(&self, message: &Element, source: &str) -> Option<Element> {
        let addresses = message
            .child("addresses", NS_ADDRESS)
            .into_iter()
            .flat_map(Element::children);
        let passed: Vec<&Element> = addresses
            .filter(|address| address.attr("type") == Some("ofrom"))
            .collect();
        let is_this = |address: &&Element| {
            address.attr("jid") == Some(self.address.service.as_str())
                && address
                    .attr("node")
                    .is_none_or(|node| node == self.address.node.as_str())
        };
        if passed.len() >= HOPS_MAX || passed.iter().any(is_this) {
            return None;
        }
        let last = Element::new("address", NS_ADDRESS)
            .with_attr("type", "ofrom")
            .with_attr("jid", self.origin.as_str())
            .with_attr("node", source);
        Some(
            Element::new("addresses", NS_ADDRESS)
                .with_children(passed.into_iter().cloned())
                .with_child(last),
        )
    }

    /// Publishes and retracts the entries of `<items/>`, as one batch.
    fn repeat_items(&mut self, node: &mut Node, items: &Element, prefix: &str) -> Result<(), StanzaError> {
        if items.children().count() > self.limits().batch_items_max {
            return Err(errors::max_items_exceeded());
        }
        let (mut published, mut retracted) = (Vec::new(), Vec::new());
        for entry in items.children() {
            let id = entry.attr("id").map(|id| format!("{prefix}{id}"));
            if id.as_ref().is_some_and(|id| id.is_empty() || id.len() > ID_BYTES_MAX) {
                return Err(StanzaError::not_acceptable());
            }
            if entry.name() == "item" {
                let payload = entry.nodes().iter().find_map(|child| match child {
                    xml::Node::Verbatim(payload) => Some(payload.clone()),
                    _ => None,
                });
                published.push(NewItem { id, payload });
            } else if let Some(id) = id.filter(|_| entry.name() == "retract")
                && let Some(item) = self.item(node, &id)?
            {
                self.drop_item(node, &id, &item);
                retracted.push(id);
            }
        }
        self.notify_retracted(node, &retracted);
        if !published.is_empty() {
            self.fits(node, &published)?;
            self.check_payloads(&published)?;
            self.put_items(node, Affiliation::Publisher, &published)?;
        }
        Ok(())
    }
}

/// The options that subscribe to the items of all nodes in a collection (XEP-0248 §6.1).
fn all_items() -> Element {
    let form = Form::new(Kind::Submit, "http://jabber.org/protocol/pubsub#subscribe_options")
        .with(Field::new("pubsub#subscription_type", "items"))
        .with(Field::new("pubsub#subscription_depth", "all"));
    Element::new("options", NS).with_child(form.to_element())
}
