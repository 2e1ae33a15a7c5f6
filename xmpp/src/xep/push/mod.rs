//! XEP-0357: Push Notifications.

use crate::jid::Jid;
use crate::stanza::{Stanza, StanzaError};
use crate::xep::data_forms::{self, Field, Form, Kind};
use crate::xep::pubsub;
use crate::xml::{Element, Verbatim};

/// The namespace of XEP-0357.
pub const NS: &str = "urn:xmpp:push:0";
/// The namespace of `<summary detail='…'/>` in `<enable/>`, by which a client chooses a [`Detail`]. It is Heronry's
/// own.
pub const NS_DETAIL: &str = "urn:heronry:push:0";

const FORM_SUMMARY: &str = "urn:xmpp:push:summary";

/// How much a notification tells the push service (§9). Each includes those before it. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// That something waits.
    None = 0,
    /// How many messages.
    Count = 1,
    /// The sender of the last one.
    Sender = 2,
    /// Its body.
    Body = 3,
}

/// What `<enable/>` (§5) or `<disable/>` (§6) says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The push service of the app server.
    pub service: Jid,
    /// The node at it.
    pub node: Option<String>,
    /// The publish options for each notification: a form, as XML.
    pub options: Option<String>,
    /// What the client wants in summaries.
    pub detail: Option<Detail>,
}

/// The summary of a notification (§7).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary<'a> {
    /// `message-count`.
    pub count: Option<u32>,
    /// `last-message-sender`.
    pub sender: Option<&'a str>,
    /// `last-message-body`.
    pub body: Option<&'a str>,
}

impl Registration {
    /// Reads `<enable/>` or `<disable/>`.
    ///
    /// # Errors
    /// `bad-request` without a service, with a malformed form or an unknown detail; `jid-malformed`.
    pub fn parse(request: &Element) -> Result<Self, StanzaError> {
        let bad = |text: &str| StanzaError::bad_request().with_text(text);
        let service = request
            .attr("jid")
            .ok_or_else(|| bad("jid must name the push service"))?;
        let options = request.child("x", data_forms::NS).map(|form| {
            // The examples of §7 have forms without a type.
            let form = form.clone().with_attr("type", "submit");
            let is_form = Form::parse(&form).map_err(|_| bad("the publish options are not a form"));
            is_form.map(|_| String::from_utf8_lossy(&form.to_bytes()).into_owned())
        });
        let detail = request
            .child("summary", NS_DETAIL)
            .map(|summary| match summary.attr("detail") {
                Some("none") => Ok(Detail::None),
                Some("count") => Ok(Detail::Count),
                Some("sender") => Ok(Detail::Sender),
                Some("body") => Ok(Detail::Body),
                _ => Err(bad("detail must be none, count, sender or body")),
            });
        Ok(Self {
            service: Jid::parse(service).map_err(|_| StanzaError::jid_malformed())?,
            node: request.attr("node").filter(|node| !node.is_empty()).map(str::to_owned),
            options: options.transpose()?,
            detail: detail.transpose()?,
        })
    }
}

/// The content of the iq that publishes a notification (§7). `node` and `options` are those of a [`Registration`].
pub fn publish(node: Option<&str>, options: Option<&str>, summary: &Summary<'_>) -> Element {
    let mut form = Form::new(Kind::Submit, FORM_SUMMARY);
    form.fields.extend(
        summary
            .count
            .map(|count| Field::new("message-count", count.to_string())),
    );
    form.fields
        .extend(summary.sender.map(|sender| Field::new("last-message-sender", sender)));
    form.fields
        .extend(summary.body.map(|body| Field::new("last-message-body", body)));
    let form = (*summary != Summary::default()).then(|| form.to_element());
    let item = Element::new("item", pubsub::NS).with_child(Element::new("notification", NS).with_children(form));
    let mut publish = Element::new("publish", pubsub::NS).with_child(item);
    if let Some(node) = node {
        publish.set_attr("node", node);
    }
    let options = options.map(|form| {
        let mut options = Element::new("publish-options", pubsub::NS);
        options.push_verbatim(Verbatim::known(form));
        options
    });
    Element::new("pubsub", pubsub::NS)
        .with_child(publish)
        .with_children(options)
}

/// The node at which a push service takes no more notifications, if its message says so (§8).
pub fn disabled_node(message: &Stanza) -> Option<String> {
    if !message.is_payload("pubsub", pubsub::NS) {
        return None;
    }
    let notice = message.payload_element().ok()?;
    let affiliation = notice.child("affiliation", pubsub::NS)?.attr("affiliation")?;
    notice.attr("node").filter(|_| affiliation == "none").map(str::to_owned)
}
