//! XEP-0355: Namespace Delegation, in admin mode. A component answers requests to its host and to the bare JIDs there.

use std::sync::Arc;

use super::{Component, relay};
use crate::engine::Config;
use crate::engine::account::disco::{NS_INFO, NS_ITEMS};
use crate::feature::{Context, Target};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::pubsub;
use heronry_xmpp::xml::{Element, Limits};

/// The namespace of XEP-0355.
const NS: &str = "urn:xmpp:delegation:2";

/// Stands for disco#info of the nodes of bare JIDs (§7.2.4).
const BARE_INFO: &str = "urn:xmpp:delegation:2:bare:disco#info:*";

/// Stands for disco#items of bare JIDs (§7.2.5).
const BARE_ITEMS: &str = "urn:xmpp:delegation:2:bare:disco#items:*";

/// The entry in the list of extensions. Only a host that delegates advertises it.
pub static SPEC: Spec = Spec {
    document: "XEP-0355",
    title: "Namespace Delegation",
    version: "0.5",
    host_features: &[],
    account_features: &[],
};

/// A namespace whose requests a component answers (§4.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delegation {
    namespace: String,
    /// A request is delegated only if its payload has all of these attributes.
    attributes: Vec<String>,
}

impl Delegation {
    /// Reads a namespace and its filtering attributes, separated by spaces.
    ///
    /// # Errors
    /// A sentence that says that the namespace cannot be delegated (§8, rule 5).
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace().map(str::to_owned);
        let namespace = words.next().filter(|namespace| namespace != NS);
        Ok(Self {
            namespace: namespace.ok_or_else(|| format!("`{text}` cannot be delegated"))?,
            attributes: words.collect(),
        })
    }

    fn covers(&self, request: &Stanza, ns: &str) -> bool {
        let has = |attribute: &str| {
            request
                .payload_element()
                .is_ok_and(|payload| payload.attr(attribute).is_some())
        };
        let is_for_account = request.to.as_ref().is_none_or(|to| to.local().is_some());
        match self.namespace.as_str() {
            BARE_INFO => is_for_account && ns == NS_INFO && has("node"),
            BARE_ITEMS => is_for_account && ns == NS_ITEMS,
            namespace => namespace == ns && self.attributes.iter().all(|attribute| has(attribute)),
        }
    }

    /// The disco node at which the component lists what it adds to the host or to accounts (§7.2.1, §7.2.2).
    fn node(&self, target: Target) -> Option<String> {
        let separator = if target == Target::Host { "::" } else { ":bare:" };
        (!self.namespace.starts_with(NS)).then(|| [NS, separator, &self.namespace].concat())
    }

    /// Whether a child of the broker's own disco#info describes what is delegated.
    fn replaces(&self, child: &Element) -> bool {
        let rest = child
            .attr("var")
            .and_then(|feature| feature.strip_prefix(&self.namespace));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('#'))
            || (self.namespace == pubsub::NS && child.attr("category") == Some("pubsub"))
    }
}

/// `<delegation/>` for a component that has connected (§4.2); `None` when nothing is delegated to it.
pub(super) fn advertisement(component: &Component) -> Option<Element> {
    let delegated = component.delegations.iter().map(|delegation| {
        let attribute = |name| Element::new("attribute", NS).with_attr("name", name);
        Element::new("delegated", NS)
            .with_attr("namespace", &delegation.namespace)
            .with_children(delegation.attributes.iter().map(attribute))
    });
    (!component.delegations.is_empty()).then(|| Element::new("delegation", NS).with_children(delegated))
}

/// A request as the managing component gets it (§4.3); `None` when it is not delegated.
pub(crate) fn wrap(config: &Config, request: &Stanza) -> Option<Arc<Stanza>> {
    if config.components.is_empty() || !request.kind.is_request() || !request.to.as_ref().is_none_or(Jid::is_bare) {
        return None;
    }
    let (from, ns) = (request.from.as_ref()?, request.payload()?.ns);
    let mut components = config.components_of(request.to.as_ref().unwrap_or(from).domain());
    let covers = |delegation: &Delegation| delegation.covers(request, ns);
    let component = components.find(|component| component.delegations.iter().any(covers))?;
    // §4.3.1.
    if from.domain() == component.domain.as_str() || relay::is_for(config, component, request) {
        return None;
    }
    let payload = Element::new("delegation", NS).with_child(relay::forwarded(request));
    let wrapped = Stanza::iq(IqType::Set, relay::id(component, request, None), Some(&payload));
    Some(Arc::new(wrapped.with_from(&component.host).with_to(&component.domain)))
}

/// The answer to a delegated request, out of the component's. An error inside is passed on: clients depend on
/// `item-not-found` and the like.
pub(super) fn response(request: &Stanza, outer: &Stanza) -> Option<Stanza> {
    let own_account = request.from.as_ref().map(|from| Jid::from(from.to_bare()));
    let answers = |inner: &Stanza| {
        outer.kind == Kind::Iq(IqType::Result)
            && matches!(inner.kind, Kind::Iq(IqType::Result | IqType::Error))
            && (&inner.id, &inner.to) == (&request.id, &request.from)
            && (inner.from.is_none() || inner.from.as_ref() == request.to.as_ref().or(own_account.as_ref()))
    };
    let Some(mut inner) = relay::enclosed(outer).filter(answers) else {
        return request.error(&StanzaError::service_unavailable());
    };
    inner.from.clone_from(&request.to);
    Some(inner)
}

/// The disco nodes that a component is asked for when it has connected.
pub(super) fn nodes(component: &Component) -> impl Iterator<Item = String> {
    let both = |delegation: &Delegation| [Target::Host, Target::Own].map(|target| delegation.node(target));
    component.delegations.iter().flat_map(both).flatten()
}

/// The key of what a component has answered for one of those nodes.
pub(super) fn info_key(own: OwnSlot, component: &str, node: &str) -> Key {
    shard_key(Table::DelegatedInfo, own, [component, node].join("\0").as_bytes())
}

/// disco#info of `host` or of an account there, with what managing components offer in place of what the broker would
/// (§7.2).
pub(crate) fn nested(context: &Context<'_>, host: &str, target: Target, info: Element) -> Element {
    let own = context.config.own_slot_of(context.account.as_str());
    let mut children: Vec<Element> = info.into_children().collect();
    let mut added = Vec::new();
    for component in context.config.components_of(host) {
        for delegation in &component.delegations {
            children.retain(|child| !delegation.replaces(child));
            added.extend((target == Target::Host).then(|| Element::new("feature", NS_INFO).with_attr("var", NS)));
            let key = delegation
                .node(target)
                .map(|node| info_key(own, component.domain.as_str(), &node));
            let offered = key.and_then(|key| Element::parse(context.row(&key).ok()??, &Limits::trusted()).ok());
            added.extend(offered.into_iter().flat_map(Element::into_children));
        }
    }
    for child in added {
        if !children.contains(&child) {
            children.push(child);
        }
    }
    Element::new("query", NS_INFO).with_children(children)
}
