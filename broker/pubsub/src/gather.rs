//! Service-wide queries: each shard answers for its own nodes ([`super::listing`]), and the answers are merged in the
//! order of node ids ([`super::merging`]). The result is not a snapshot.

use std::collections::BTreeMap;

use super::event::AUTHORIZATION_FORM_TYPE;
use crate::node_search;
use crate::node_search::Search;
use crate::types::Types;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::engine::account::{commands, disco};
use heronry_broker_engine::link::address::NodeId;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, StanzaError};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0050.
pub(crate) const NS_COMMANDS: &str = "http://jabber.org/protocol/commands";

/// The command that lists pending subscriptions (§8.7).
pub(crate) const GET_PENDING: &str = "http://jabber.org/protocol/pubsub#get-pending";

/// A query about all nodes of a service.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Question {
    /// The nodes of these types (§5.2).
    Nodes(Types, Option<Page>),
    /// The requester's subscriptions (§5.6).
    Subscriptions(Option<Page>),
    /// The requester's affiliations (§5.7).
    Affiliations(Option<Page>),
    /// The nodes with subscriptions that wait for the requester's approval (§8.7).
    Pending,
    /// The nodes that match a search (XEP-0055).
    Search(Search, Option<Page>),
}

/// The elements of an answer, by node id. A node without elements has no entry.
pub(super) type Entries = BTreeMap<String, Vec<Element>>;

impl Question {
    /// Parses a request that names no node; `None` when it is not a service-wide query.
    pub(crate) fn parse(type_: IqType, query: &Element) -> Result<Option<Self>, StanzaError> {
        let action = query.children().find(|child| child.ns() == NS).map(Element::name);
        Ok(match (type_, query.name(), query.ns(), action) {
            (IqType::Get, "query", disco::NS_ITEMS, _) => Some(Self::Nodes(Types::of(query)?, Page::of(query)?)),
            (IqType::Get, "pubsub", NS, Some("subscriptions")) => Some(Self::Subscriptions(Page::of(query)?)),
            (IqType::Get, "pubsub", NS, Some("affiliations")) => Some(Self::Affiliations(Page::of(query)?)),
            (IqType::Set, "command", NS_COMMANDS, _) if is_get_pending(query) && pending_node(query).is_none() => {
                Some(Self::Pending)
            }
            (IqType::Set, "query", node_search::NS, _) => Some(Self::Search(Search::of(query)?, Page::of(query)?)),
            _ => None,
        })
    }

    /// The requested page; `None` when the request does not use paging.
    pub(super) fn page(&self) -> Option<&Page> {
        match self {
            Self::Nodes(_, page) | Self::Subscriptions(page) | Self::Affiliations(page) | Self::Search(_, page) => {
                page.as_ref()
            }
            Self::Pending => None,
        }
    }

    /// The maximum number of nodes on the page.
    pub(super) fn page_max(&self, config: &Config) -> usize {
        let most = config.limits.pubsub.page_entries_max;
        self.page().and_then(|page| page.max).unwrap_or(most).min(most)
    }

    /// Whether the page is the one before a node, or the last.
    pub(super) fn is_backwards(&self) -> bool {
        let position = self.page().map(|page| &page.position);
        matches!(position, Some(Position::Before(_) | Position::Last))
    }

    /// The answer with these entries.
    pub(super) fn answer(&self, entries: Entries, count: Option<usize>, paged: bool) -> Element {
        let at_first = self.page().is_none_or(|page| page.position == Position::First);
        let given = Given {
            first: entries
                .first_key_value()
                .map(|(node, _)| (node.clone(), at_first.then_some(0))),
            last: entries.last_key_value().map(|(node, _)| node.clone()),
            count,
        };
        let elements = entries.into_values().flatten();
        let answer = match self {
            Self::Nodes(..) => Element::new("query", disco::NS_ITEMS).with_children(elements),
            Self::Subscriptions(_) => {
                Element::new("pubsub", NS).with_child(Element::new("subscriptions", NS).with_children(elements))
            }
            Self::Affiliations(_) => {
                Element::new("pubsub", NS).with_child(Element::new("affiliations", NS).with_children(elements))
            }
            Self::Search(..) => node_search::results(elements),
            Self::Pending => {
                return pending_command(elements.filter_map(|option| option.attr("node").map(str::to_owned)));
            }
        };
        if paged {
            answer.with_child(given.to_element())
        } else {
            answer
        }
    }

    /// Parses the entries out of an element made by [`Self::answer`].
    pub(super) fn entries_of(&self, answer: Element) -> Entries {
        let mut entries = Entries::new();
        if let Self::Search(..) = self {
            for (node, element) in node_search::items_of(answer) {
                entries.entry(node).or_default().push(element);
            }
            return entries;
        }
        let elements: Vec<Element> = match self {
            Self::Nodes(..) => answer
                .into_children()
                .filter(|child| child.ns() == disco::NS_ITEMS)
                .collect(),
            Self::Subscriptions(_) | Self::Affiliations(_) => {
                let list = answer.into_children().find(|child| child.ns() == NS);
                list.into_iter().flat_map(Element::into_children).collect()
            }
            Self::Search(..) => Vec::new(),
            Self::Pending => pending_nodes(&answer)
                .into_iter()
                .map(|node| Element::new("node", NS).with_attr("node", node))
                .collect(),
        };
        for element in elements {
            let node = element.attr("node").unwrap_or_default().to_owned();
            entries.entry(node).or_default().push(element);
        }
        entries
    }
}

/// Whether a command is the one of §8.7.
pub(crate) fn is_get_pending(command: &Element) -> bool {
    command.is("command", NS_COMMANDS) && command.attr("node") == Some(GET_PENDING)
}

/// The service discovery result for a command, or for the node of all commands (XEP-0050 §2.2). `None` for any other
/// query, and at an account, which has commands of its own.
pub(crate) fn described_command(query: &Element, service: &BareJid) -> Option<Element> {
    let is_discovery = query.is("query", disco::NS_INFO) || query.is("query", disco::NS_ITEMS);
    let node = query
        .attr("node")
        .filter(|_| is_discovery && service.local().is_none())?;
    let commands = [
        (GET_PENDING.to_owned(), "Subscriptions that wait for approval"),
        (super::chaining::COMMAND.to_owned(), "Repeat a node of another domain"),
    ];
    commands::described(query, node, service.as_str(), &commands)
}

/// The node that a submitted command is about (§8.7.4).
pub(crate) fn pending_node(command: &Element) -> Option<NodeId> {
    let form = Form::parse(command.child("x", heronry_xmpp::xep::data_forms::NS)?).ok()?;
    NodeId::new(form.value("pubsub#node")?)
}

/// The answer to the first step of the command (§8.7.2).
fn pending_command(nodes: impl Iterator<Item = String>) -> Element {
    let field = Field::of(FieldType::ListSingle, "pubsub#node", Vec::new());
    let form = Form::new(Kind::Form, AUTHORIZATION_FORM_TYPE).with(Field {
        options: nodes.collect(),
        ..field
    });
    command("executing").with_child(form.to_element())
}

/// The answer to the second step (§8.7.4).
pub(crate) fn pending_asked() -> Element {
    command("completed")
}

fn command(status: &'static str) -> Element {
    Element::new("command", NS_COMMANDS)
        .with_attr("node", GET_PENDING)
        .with_attr("sessionid", "get-pending")
        .with_attr("status", status)
}

/// The nodes in the answer of a shard.
fn pending_nodes(command: &Element) -> Vec<String> {
    let ns = heronry_xmpp::xep::data_forms::NS;
    let fields = command.child("x", ns).into_iter().flat_map(Element::children);
    let options = fields
        .flat_map(Element::children)
        .filter(|child| child.is("option", ns));
    options
        .filter_map(|option| Some(option.child("value", ns)?.text()))
        .collect()
}
