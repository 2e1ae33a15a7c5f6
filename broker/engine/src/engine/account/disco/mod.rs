//! XEP-0030: Service Discovery, of the broker's domain and of accounts. Features are computed from the
//! [`Spec`]s of everything that is registered, so they cannot drift.

pub mod capabilities;

use std::collections::BTreeSet;

use super::avatars;
use crate::component::delegation;
use crate::engine::Config;
use crate::engine::account::stored_retrieval::StoredRetrieval;
use crate::engine::account::{amp, blocking_reports, commands, multicast};
use crate::feature::MESSAGES;
use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::data_policy::DataPolicy;
use heronry_xmpp::xep::{caps, offline, signed_forms};
use heronry_xmpp::xml::Element;

pub use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};

/// Answers disco#info and disco#items.
#[derive(Debug)]
pub struct Disco;

impl Feature for Disco {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0030",
            title: "Service Discovery",
            version: "2.5.0",
            host_features: &[NS_INFO, NS_ITEMS],
            account_features: &[NS_INFO, NS_ITEMS],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("query", NS_INFO), Payload::new("query", NS_ITEMS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::bad_request());
        }
        let query = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let node = query.attr("node");
        if node == Some(offline::NS) {
            return StoredRetrieval.iq(context, target, request);
        }
        if target == Target::Other && !context.is_seen_by_origin() {
            return match no_items(request) {
                Some(none) => Ok(Some(none)),
                None => Err(StanzaError::service_unavailable()),
            };
        }
        if target == Target::Host && query.ns() == NS_INFO && node == Some(amp::NS) {
            return Ok(Some(with_node(info(amp::NODE_FEATURES.iter()), node)));
        }
        let own = |node: &str| {
            target == Target::Host && query.ns() == NS_INFO && capabilities::own_node(node, context.config)
        };
        if let Some(node) = node.filter(|node| !node.is_empty() && !own(node)) {
            return match target {
                Target::Other => Err(StanzaError::item_not_found()),
                Target::Host | Target::Own => commands::discovered(context, request, &query, node).map(Some),
            };
        }
        let host = request.to.as_ref().unwrap_or(context.origin).domain();
        if query.ns() == NS_ITEMS {
            return Ok(Some(items(context, target, request, node)));
        }
        let info = match target {
            // Capabilities are the same for all domains, and do not change with a policy.
            Target::Host if node.is_some_and(own) => host_info(context.config),
            Target::Host => {
                let feature = |var| Element::new("feature", NS_INFO).with_attr("var", var);
                host_info(context.config).with_children(context.config.label_features(host).map(feature))
            }
            Target::Own | Target::Other => account_info(context),
        };
        Ok(Some(with_node(delegation::nested(context, host, target, info), node)))
    }
}

/// The answer for an unknown account, and for a sender that may not know whether an account exists: no items (§8), and
/// no services (RFC 6121 §8.5.1). `None` when `request` is a response itself.
pub(crate) fn answer_for_unknown_account(request: &Stanza) -> Option<Stanza> {
    match no_items(request) {
        Some(none) => Some(request.result(Some(&none))),
        None => request.error(&StanzaError::service_unavailable()),
    }
}

/// The empty result set for a request for items; `None`: it asks for something else.
fn no_items(request: &Stanza) -> Option<Element> {
    let asks = request.kind == Kind::Iq(IqType::Get) && request.is_payload("query", NS_ITEMS);
    let query = request.payload_element().ok().filter(|_| asks)?;
    Some(with_node(Element::new("query", NS_ITEMS), query.attr("node")))
}

/// §4: the items of a domain are its services and components.
fn items(context: &Context<'_>, target: Target, request: &Stanza, node: Option<&str>) -> Element {
    let query = with_node(Element::new("query", NS_ITEMS), node);
    let domain = request.to.as_ref().filter(|_| target == Target::Host).map(Jid::domain);
    let services = domain
        .into_iter()
        .flat_map(|domain| context.config.services_of(domain))
        .filter(|service| !context.config.serves(service));
    let components = domain
        .into_iter()
        .flat_map(|domain| context.config.components_of(domain));
    let services = services.chain(components.map(|component| component.domain.as_str().into()));
    query.with_children(services.map(|service| Element::new("item", NS_ITEMS).with_attr("jid", &*service)))
}

/// The disco#info of the broker, which is the same for every domain.
pub(crate) fn host_info(config: &Config) -> Element {
    info(specs(config, |_| true).flat_map(|spec| spec.host_features))
        .with_children(config.data_policy.as_ref().map(DataPolicy::form))
        // Last: slixmpp shows only the last form as `info["form"]`.
        .with_children(config.contact_addresses.form())
}

/// The broker with these features.
fn info(features: impl Iterator<Item = &'static &'static str>) -> Element {
    let identity = identity("server", "im").with_attr("name", "Heronry");
    Element::new("query", NS_INFO)
        .with_child(identity)
        .with_children(feature_elements(features))
}

/// The disco#info of an account, with the features of its nodes (XEP-0163 §6).
fn account_info(context: &Context<'_>) -> Element {
    // XEP-0175 §5.
    let kind = if is_anonymous(context.account) {
        "anonymous"
    } else {
        "registered"
    };
    let has_nodes = context.feature_level >= crate::levels::PEP && !is_anonymous(context.account);
    let pubsub = has_nodes.then(|| identity("pubsub", "pep"));
    let of_nodes = context
        .services
        .node_features
        .iter()
        .copied()
        .flatten()
        .filter(|_| has_nodes);
    let features = specs(context.config, |feature| feature.is_offered(context))
        .flat_map(|spec| spec.account_features)
        .chain(of_nodes);
    Element::new("query", NS_INFO)
        .with_child(identity("account", kind))
        .with_children(pubsub)
        .with_children(feature_elements(features))
}

/// An identity without a name.
pub(super) fn identity(category: &'static str, type_: &'static str) -> Element {
    Element::new("identity", NS_INFO)
        .with_attr("category", category)
        .with_attr("type", type_)
}

/// The specifications that are enabled, without those that concern only streams.
fn specs(config: &Config, is_offered: impl Fn(&dyn Feature) -> bool) -> impl Iterator<Item = &'static Spec> {
    let features = config.features.iter();
    let features = features.filter(move |feature| feature.is_on(config) && is_offered(**feature));
    [
        &caps::SPEC,
        &caps::SPEC_2,
        &blocking_reports::SPEC,
        &multicast::SPEC,
        &avatars::SPEC,
    ]
    .into_iter()
    .chain(config.registration_keys.signed.then_some(&signed_forms::SPEC))
    .chain(MESSAGES.iter().copied())
    .chain(features.map(|feature| feature.spec()))
}

/// The `<feature/>` elements, sorted and without duplicates.
fn feature_elements(features: impl Iterator<Item = &'static &'static str>) -> impl Iterator<Item = Element> {
    let features: BTreeSet<&str> = features.copied().collect();
    features
        .into_iter()
        .map(|feature| Element::new("feature", NS_INFO).with_attr("var", feature))
}

fn with_node(query: Element, node: Option<&str>) -> Element {
    match node {
        Some(node) => query.with_attr("node", node),
        None => query,
    }
}
