//! Subscriptions that wait for an owner (XEP-0060 §8.6, §8.7).

use heronry_xmpp::{jid::Jid, stanza::Stanza, xep::data_forms::Form, xml::Element};

use super::{Service, Subscribed, SubscriptionState, form::form_of};
use crate::{Client, Request, RequestError};

const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#subscribe_authorization";
const COMMANDS: &str = "http://jabber.org/protocol/commands";
const GET_PENDING: &str = "http://jabber.org/protocol/pubsub#get-pending";

/// Somebody wants to subscribe to a node of ours ([`AccessModel::Authorize`](super::AccessModel::Authorize)). Services
/// send it to owners as a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionRequest {
    /// Which service asks.
    pub service: Jid,
    /// The node's id.
    pub node: String,
    /// Who, and which of their subscriptions.
    pub subscription: Subscribed,
}

impl SubscriptionRequest {
    /// Reads an [`Event::Message`](crate::Event::Message); `None` when it is something else.
    pub fn read(message: &Stanza) -> Option<Self> {
        let content = message.root_element().ok()?;
        let form = Form::parse(form_of(&content)?).ok()?;
        if form.form_type() != Some(FORM_TYPE) {
            return None;
        }
        Some(Self {
            service: message.from.clone()?,
            node: form.value("pubsub#node")?.to_owned(),
            subscription: Subscribed {
                jid: Jid::parse(form.value("pubsub#subscriber_jid")?).ok()?,
                subid: form.value("pubsub#subid").map(str::to_owned),
                state: SubscriptionState::Pending,
            },
        })
    }

    /// Lets them subscribe, or not.
    ///
    /// # Errors
    /// See [`RequestError`]; `forbidden` when the node is not ours.
    pub async fn answer(&self, client: &Client, allow: bool) -> Result<(), RequestError> {
        let state = match allow {
            true => SubscriptionState::Subscribed,
            false => SubscriptionState::None,
        };
        let node = client.pubsub(self.service.clone()).node(&*self.node);
        node.set_subscription(&self.subscription, state).await
    }
}

impl Service {
    /// Ids of our nodes where somebody waits for us (§8.7). Who it is:
    /// [`Node::subscriptions`](super::Node::subscriptions).
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn nodes_with_requests(&self) -> Result<Vec<String>, RequestError> {
        let command = Element::new("command", COMMANDS)
            .with_attr("node", GET_PENDING)
            .with_attr("action", "execute");
        let answer = self
            .client
            .request(Request::set(command).to(self.address.clone()))
            .await?;
        let Some(x) = answer.as_ref().and_then(form_of) else {
            // Nothing waits, so there is nothing to choose.
            return Ok(Vec::new());
        };
        let mut fields = x.children().filter(|field| field.attr("var") == Some("pubsub#node"));
        let options = fields.next().into_iter().flat_map(Element::children);
        let options = options.filter(|option| option.name() == "option");
        Ok(options
            .map(|option| option.children().map(Element::text).collect())
            .collect())
    }
}
