//! Approval and denial of subscriptions by owners (XEP-0060 §8.6, §8.7).

use super::evaluation::{Answer, Evaluation};
use super::event::AUTHORIZATION_FORM_TYPE;
use heronry_broker_engine::link::address::NodeId;
use heronry_broker_engine::policy::Action as Right;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::data_forms::{self, Form, Kind, boolean};
use heronry_xmpp::xml::CLIENT;

/// An owner's decision on a pending subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) node: NodeId,
    subscriber: Jid,
    subid: Option<String>,
    allow: bool,
}

impl Verdict {
    /// Parses a message to the service; `None` when it holds no decision. A cancelled form changes nothing.
    pub(crate) fn of(message: &Stanza) -> Option<Self> {
        let root = message.root_element().ok()?;
        if root.ns() != CLIENT {
            return None;
        }
        let form = Form::parse(root.child("x", data_forms::NS)?).ok()?;
        if form.kind != Kind::Submit || form.form_type() != Some(AUTHORIZATION_FORM_TYPE) {
            return None;
        }
        Some(Self {
            node: NodeId::new(form.value("pubsub#node")?)?,
            subscriber: Jid::parse(form.value("pubsub#subscriber_jid")?).ok()?,
            subid: form.value("pubsub#subid").map(str::to_owned),
            allow: boolean(form.value("pubsub#allow")?)?,
        })
    }
}

impl Verdict {
    /// Whether a message cancels the authorization form. The subscription then stays pending.
    pub(crate) fn is_cancelled(message: &Stanza) -> bool {
        let root = message.root_element().ok();
        let x = root.as_ref().and_then(|root| root.child("x", data_forms::NS));
        x.and_then(|x| Form::parse(x).ok())
            .is_some_and(|form| form.kind == Kind::Cancel && form.form_type() == Some(AUTHORIZATION_FORM_TYPE))
    }
}

impl Evaluation<'_> {
    /// §8.6. The first owner decides; later verdicts change nothing.
    pub(crate) fn judge(&mut self, verdict: &Verdict) -> Answer {
        self.needs(Right::Publish)?;
        let mut node = self.owned_node()?;
        let waiting = self
            .subscriptions_at(&node, &verdict.subscriber)?
            .into_iter()
            .find(|found| found.row.pending && verdict.subid.as_ref().is_none_or(|subid| *subid == found.subid));
        let Some(found) = waiting else { return Ok(None) };
        if verdict.allow {
            self.approve(&mut node, found)?;
        } else {
            self.deny(&mut node, &found)?;
        }
        self.put_state(&node);
        Ok(None)
    }

    /// §8.7.4: sends the requester the authorization forms of pending subscriptions again.
    pub(crate) fn ask_again(&mut self) -> Answer {
        self.needs(Right::Publish)?;
        let node = self.owned_node()?;
        let owner = Jid::from(self.origin.to_bare());
        for found in self.pending(&node, self.limits().page_entries_max)? {
            self.ask_owner(&owner, &found.jid, &found.subid);
        }
        Ok(None)
    }
}
