//! Request payloads: parses the elements of XEP-0060's requests to a pubsub node.

use std::collections::BTreeSet;

use super::errors;
use super::rows::{Affiliation, place};
use crate::archive;
use crate::order_by::Order;
use heronry_broker_engine::config::pubsub::Limits;
use heronry_broker_engine::engine::account::disco;
use heronry_broker_engine::link::address::{ID_BYTES_MAX, NodeId};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, StanzaError};
use heronry_xmpp::xep::data_forms::{self, Form};
pub(crate) use heronry_xmpp::xep::pubsub::{NS, NS_OWNER, NS_SEQUENCE};
use heronry_xmpp::xep::rsm;
use heronry_xmpp::xep::security_labels::NS_CATALOG;
use heronry_xmpp::xml::{Element, Node, Verbatim};

/// The number of item ids in one request. Beyond: `not-acceptable`.
const IDS_MAX: usize = 1024;

/// A request to a node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// §8.1.
    Create { named: bool, configuration: Option<Form> },
    /// §6.1.
    Subscribe { jid: Jid, options: Option<Form> },
    /// §6.2.
    Unsubscribe { jid: Jid, subid: Option<String> },
    /// §6.3.2.
    Options { jid: Jid, subid: Option<String> },
    /// §6.3.5.
    SetOptions {
        jid: Jid,
        subid: Option<String>,
        form: Form,
    },
    /// §6.4.
    DefaultOptions,
    /// §6.5.
    Items(ItemsQuery),
    /// §7.1.
    Publish {
        items: Vec<NewItem>,
        preconditions: Option<Form>,
    },
    /// §7.2.
    Retract { ids: Vec<String>, notify: bool },
    /// §5.6, of one node.
    OwnSubscriptions,
    /// §5.7, of one node.
    OwnAffiliation,
    /// §8.2.1.
    Configuration,
    /// §8.2.4; without a form it is cancelled.
    Configure { form: Option<Form> },
    /// §8.4.
    Delete { redirect: Option<String> },
    /// §8.5.
    Purge,
    /// §8.8.1.
    Subscriptions { page: Option<rsm::Page> },
    /// §8.8.2.
    ModifySubscriptions(Vec<SubscriptionChange>),
    /// XEP-0248 §7.5, §7.6: nodes, and whether they are to be in the collection.
    Associate(Vec<(NodeId, bool)>),
    /// §8.9.1.
    Affiliations { page: Option<rsm::Page> },
    /// §8.9.2.
    ModifyAffiliations(Vec<(BareJid, Option<Affiliation>)>),
    /// XEP-0442.
    Archive(archive::Query),
    /// XEP-0314 §4.1, with its `<catalog/>`.
    Labels(Element),
    /// §5.3, §5.4.
    Info,
    /// §5.5.
    DiscoItems { page: Option<rsm::Page> },
}

/// The selection of items to retrieve.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ItemsQuery {
    pub(crate) subid: Option<String>,
    /// The items with these ids (§6.5.8); all when empty.
    pub(crate) ids: Vec<String>,
    /// The most recent ones (§6.5.7).
    pub(crate) max: Option<usize>,
    pub(crate) page: Option<rsm::Page>,
    /// The items that the requester has missed.
    pub(crate) since: Option<Since>,
    pub(crate) order: Option<Order>,
}

/// A range of missed items, by the sequence numbers of their notifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Since {
    /// The place after which the range begins.
    pub(crate) after: u64,
    /// The last sequence number of the range.
    pub(crate) until: Option<u64>,
}

/// An item that is to be published.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NewItem {
    pub(crate) id: Option<String>,
    pub(crate) payload: Option<Verbatim>,
}

/// An owner's change to a subscription.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SubscriptionChange {
    pub(crate) jid: Jid,
    pub(crate) subid: Option<String>,
    /// The new state; `None` keeps the current one.
    pub(crate) to: Option<SubscriptionState>,
}

/// A subscription's state (§4.2). `unconfigured` is missing, because no node requires options first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubscriptionState {
    None,
    Pending,
    Subscribed,
}

impl SubscriptionState {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Pending => "pending",
            Self::Subscribed => "subscribed",
        }
    }

    fn of(word: &str) -> Option<Self> {
        match word {
            "none" => Some(Self::None),
            "pending" => Some(Self::Pending),
            "subscribed" => Some(Self::Subscribed),
            _ => None,
        }
    }
}

/// Whether an element's children are kept as they were written: payloads are the publisher's, and may be signed.
pub(crate) fn keeps_payload(element: &Element) -> bool {
    element.is("item", NS)
}

impl Since {
    fn parse(since: &Element) -> Option<Self> {
        let number: u64 = since.attr("number")?.parse().ok()?;
        // Without a position the range begins after all items of that notification.
        let position = since.attr("position").map_or(Ok(u16::MAX), str::parse).ok()?;
        let until = since.attr("until").map(str::parse).transpose().ok()?;
        Some(Self {
            // No notification ever has a greater number.
            after: place(number.min(u64::MAX >> 16), position.into()),
            until,
        })
    }

    /// The `<since/>` for the rest of the range, after the item at the place `last`.
    pub(crate) fn rest(self, last: u64) -> Element {
        let rest = Element::new("since", NS_SEQUENCE)
            .with_attr("number", (last >> 16).to_string())
            .with_attr("position", (last & 0xffff).to_string());
        match self.until {
            Some(until) => rest.with_attr("until", until.to_string()),
            None => rest,
        }
    }
}

/// The node a request names, without reading the rest of it: an attribute of the request's own element.
pub fn node_of(query: &Element) -> Option<&str> {
    let named = if query.ns() == NS || query.ns() == NS_OWNER {
        query.children().find(|child| child.ns() == query.ns())?
    } else {
        query
    };
    named.attr("node").filter(|node| !node.is_empty())
}

impl Action {
    /// Reads the child of an iq that names a node, or asks for one that the service names. It was read with
    /// [`keeps_payload`].
    ///
    /// # Errors
    /// The error that XEP-0060 defines for a malformed request; `bad-request` for an unknown one.
    pub(crate) fn parse(type_: IqType, query: &Element, limits: &Limits) -> Result<Self, StanzaError> {
        match (query.name(), query.ns()) {
            ("pubsub", NS) => pubsub(type_, query, limits),
            ("pubsub", NS_OWNER) => owner(type_, query),
            ("query", disco::NS_INFO) if type_ == IqType::Get => Ok(Self::Info),
            ("query", disco::NS_ITEMS) if type_ == IqType::Get => Ok(Self::DiscoItems {
                page: rsm::Page::of(query)?,
            }),
            ("catalog", NS_CATALOG) if type_ == IqType::Get => Ok(Self::Labels(query.clone())),
            ("query", archive::NS) if type_ == IqType::Set => archive::Query::of(query).map(Self::Archive),
            _ => Err(StanzaError::bad_request()),
        }
    }
}

fn pubsub(type_: IqType, query: &Element, limits: &Limits) -> Result<Action, StanzaError> {
    let mut children = query.children().filter(|child| child.ns() == NS);
    let request = children.next().ok_or_else(StanzaError::bad_request)?;
    let beside = children.next();
    if children.next().is_some() {
        return Err(StanzaError::bad_request());
    }
    let subid = || request.attr("subid").map(str::to_owned);
    let action = match (type_, request.name()) {
        (IqType::Set, "create") => {
            return Ok(Action::Create {
                named: request.attr("node").is_some_and(|node| !node.is_empty()),
                configuration: beside_with_form(beside, "configure")?,
            });
        }
        (IqType::Set, "subscribe") => {
            // §6.3.7: the accompanying `<options/>` has neither `node` nor `jid`.
            if beside.is_some_and(|beside| beside.attr("node").is_some() || beside.attr("jid").is_some()) {
                return Err(StanzaError::bad_request());
            }
            return Ok(Action::Subscribe {
                jid: jid(request).map_err(|_| errors::invalid_jid())?,
                options: beside_with_form(beside, "options")?,
            });
        }
        (IqType::Set, "publish") => {
            return Ok(Action::Publish {
                items: new_items(request, limits)?,
                preconditions: beside_with_form(beside, "publish-options")?,
            });
        }
        (IqType::Set, "unsubscribe") => Action::Unsubscribe {
            jid: jid(request)?,
            subid: subid(),
        },
        (IqType::Get, "options") => Action::Options {
            jid: jid(request)?,
            subid: subid(),
        },
        (IqType::Set, "options") => Action::SetOptions {
            jid: jid(request)?,
            subid: subid(),
            form: form_in(request)?.ok_or_else(errors::invalid_options)?,
        },
        (IqType::Get, "default") => Action::DefaultOptions,
        (IqType::Get, "items") => Action::Items(items_query(query, request)?),
        (IqType::Set, "retract") => Action::Retract {
            ids: retracted(request, limits)?,
            notify: request.attr("notify").and_then(data_forms::boolean).unwrap_or(false),
        },
        (IqType::Get, "subscriptions") => Action::OwnSubscriptions,
        (IqType::Get, "affiliations") => Action::OwnAffiliation,
        _ => return Err(StanzaError::bad_request()),
    };
    match beside {
        Some(_) => Err(StanzaError::bad_request()),
        None => Ok(action),
    }
}

fn owner(type_: IqType, query: &Element) -> Result<Action, StanzaError> {
    let mut children = query.children().filter(|child| child.ns() == NS_OWNER);
    let (Some(request), None) = (children.next(), children.next()) else {
        return Err(StanzaError::bad_request());
    };
    Ok(match (type_, request.name()) {
        (IqType::Get, "configure") => Action::Configuration,
        (IqType::Set, "configure") => {
            let form = form_in(request)?.ok_or_else(StanzaError::bad_request)?;
            Action::Configure {
                form: match form.kind {
                    data_forms::Kind::Cancel => None,
                    _ => Some(form),
                },
            }
        }
        (IqType::Set, "delete") => {
            let redirect = request.child("redirect", NS_OWNER);
            let redirect = redirect.and_then(|redirect| redirect.attr("uri")).map(str::to_owned);
            if redirect.as_ref().is_some_and(|uri| uri.len() > ID_BYTES_MAX) {
                return Err(StanzaError::not_acceptable().with_text("the address to go to is too long"));
            }
            Action::Delete { redirect }
        }
        (IqType::Set, "purge") => Action::Purge,
        (IqType::Get, "subscriptions") => Action::Subscriptions {
            page: rsm::Page::of(query)?,
        },
        (IqType::Set, "subscriptions") => Action::ModifySubscriptions(subscription_changes(request)?),
        (IqType::Set, "collection") => Action::Associate(associated(request)?),
        (IqType::Get, "affiliations") => Action::Affiliations {
            page: rsm::Page::of(query)?,
        },
        (IqType::Set, "affiliations") => Action::ModifyAffiliations(affiliation_changes(request)?),
        _ => return Err(StanzaError::bad_request()),
    })
}

/// The address in an element that must have one (§6.3.4.3).
fn jid(element: &Element) -> Result<Jid, StanzaError> {
    let jid = element.attr("jid").ok_or_else(errors::jid_required)?;
    Jid::parse(jid).map_err(|_| StanzaError::jid_malformed())
}

/// The form in an element, if there is one.
fn form_in(element: &Element) -> Result<Option<Form>, StanzaError> {
    match element.child("x", data_forms::NS) {
        Some(x) => Form::parse(x).map(Some).map_err(|_| StanzaError::bad_request()),
        None => Ok(None),
    }
}

/// The form in the second child of a request, which must have this name.
fn beside_with_form(beside: Option<&Element>, name: &str) -> Result<Option<Form>, StanzaError> {
    match beside {
        None => Ok(None),
        Some(beside) if beside.name() == name && beside.attr("node").is_none() => form_in(beside),
        Some(_) => Err(StanzaError::bad_request()),
    }
}

fn new_items(publish: &Element, limits: &Limits) -> Result<Vec<NewItem>, StanzaError> {
    let mut ids = BTreeSet::new();
    let mut items = Vec::new();
    for item in publish.children().filter(|child| child.is("item", NS)) {
        if items.len() >= limits.batch_items_max {
            return Err(errors::max_items_exceeded());
        }
        let id = item.attr("id").filter(|id| !id.is_empty());
        if let Some(id) = id {
            proper_item_id(id)?;
            if !ids.insert(id) {
                return Err(StanzaError::bad_request().with_text("an item is in the batch twice"));
            }
        }
        let mut payloads = item.nodes().iter().filter_map(|node| match node {
            Node::Verbatim(payload) => Some(payload),
            Node::Element(_) | Node::Text(_) => None,
        });
        let payload = payloads.next().cloned();
        if payloads.next().is_some() {
            return Err(errors::invalid_payload());
        }
        items.push(NewItem {
            id: id.map(str::to_owned),
            payload,
        });
    }
    Ok(items)
}

fn retracted(retract: &Element, limits: &Limits) -> Result<Vec<String>, StanzaError> {
    let mut ids = Vec::new();
    for item in retract.children().filter(|child| child.is("item", NS)) {
        let id = item.attr("id").filter(|id| !id.is_empty());
        let id = id.ok_or_else(errors::item_required)?;
        if ids.len() >= limits.batch_items_max {
            return Err(errors::max_items_exceeded());
        }
        if !ids.iter().any(|known| known == id) {
            ids.push(id.to_owned());
        }
    }
    if ids.is_empty() {
        return Err(errors::item_required());
    }
    Ok(ids)
}

fn proper_item_id(id: &str) -> Result<(), StanzaError> {
    if id.len() > ID_BYTES_MAX {
        return Err(StanzaError::not_acceptable().with_text("the id of an item is too long"));
    }
    Ok(())
}

fn items_query(query: &Element, request: &Element) -> Result<ItemsQuery, StanzaError> {
    let mut ids = Vec::new();
    for item in request.children().filter(|child| child.is("item", NS)) {
        let id = item.attr("id").ok_or_else(StanzaError::bad_request)?;
        if ids.len() >= IDS_MAX {
            return Err(StanzaError::not_acceptable().with_text("too many items are asked for at once"));
        }
        ids.push(id.to_owned());
    }
    let max = match request.attr("max_items") {
        Some(max) => Some(max.parse().map_err(|_| StanzaError::bad_request())?),
        None => None,
    };
    let since = match query.child("since", NS_SEQUENCE) {
        Some(since) => Some(Since::parse(since).ok_or_else(StanzaError::bad_request)?),
        None => None,
    };
    Ok(ItemsQuery {
        subid: request.attr("subid").map(str::to_owned),
        ids,
        max,
        page: rsm::Page::of(query)?,
        since,
        order: Order::of(query)?,
    })
}

fn associated(collection: &Element) -> Result<Vec<(NodeId, bool)>, StanzaError> {
    let children = collection.children().map(|child| {
        let wanted = match child.name() {
            "associate" => true,
            "dissociate" => false,
            _ => return Err(StanzaError::bad_request()),
        };
        let node = child.attr("node").and_then(NodeId::new);
        Ok((node.ok_or_else(errors::nodeid_required)?, wanted))
    });
    let children: Vec<_> = children.collect::<Result<_, _>>()?;
    if children.is_empty() {
        return Err(StanzaError::bad_request());
    }
    Ok(children)
}

fn subscription_changes(request: &Element) -> Result<Vec<SubscriptionChange>, StanzaError> {
    let mut changes: Vec<SubscriptionChange> = Vec::new();
    for child in request.children().filter(|child| child.is("subscription", NS_OWNER)) {
        let to = match child.attr("subscription") {
            // Nothing here is ever `unconfigured`.
            Some(word) => Some(SubscriptionState::of(word).ok_or_else(StanzaError::bad_request)?),
            None => None,
        };
        let change = SubscriptionChange {
            jid: jid(child)?,
            subid: child.attr("subid").map(str::to_owned),
            to,
        };
        let same = |other: &SubscriptionChange| other.jid == change.jid && other.subid == change.subid;
        if changes.iter().any(same) {
            return Err(StanzaError::bad_request());
        }
        changes.push(change);
    }
    if changes.is_empty() {
        return Err(StanzaError::bad_request());
    }
    Ok(changes)
}

fn affiliation_changes(request: &Element) -> Result<Vec<(BareJid, Option<Affiliation>)>, StanzaError> {
    let mut changes: Vec<(BareJid, Option<Affiliation>)> = Vec::new();
    for child in request.children().filter(|child| child.is("affiliation", NS_OWNER)) {
        let to = match child.attr("affiliation") {
            Some(word) => Some(Affiliation::of(word).ok_or_else(StanzaError::bad_request)?),
            None => None,
        };
        let jid = jid(child)?.to_bare();
        // §8.9.2.4.
        if changes.iter().any(|(known, _)| *known == jid) {
            return Err(StanzaError::bad_request());
        }
        changes.push((jid, to));
    }
    if changes.is_empty() {
        return Err(StanzaError::bad_request());
    }
    Ok(changes)
}
