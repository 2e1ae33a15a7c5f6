//! Request routing: a stanza for a pubsub service goes to the service itself, to one of its nodes, or to all of them.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::{
    Evaluation, PubsubService, Question, Verdict, archive, chaining, is_get_pending, keeps_payload, node_of,
    node_search, pending_node,
};
use heronry_broker_engine::engine::account::{disco, ping};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::{NodeAddress, NodeId, node_of_notification};
use heronry_broker_engine::link::{Forward, SessionId};
use heronry_broker_engine::policy::{Level, Subject};
use heronry_xmpp::hex;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::pubsub::{NS, NS_OWNER};
use heronry_xmpp::xep::security_labels::NS_CATALOG;
use heronry_xmpp::xml::Element;

/// The destination of a stanza.
pub(super) enum Asked {
    /// None: the stanza needs no answer.
    Nothing,
    /// The service itself: this is the content of its answer.
    Service(Option<Element>),
    /// A node.
    Node(NodeAddress),
    /// All nodes.
    All(Question),
}

impl PubsubService<'_> {
    /// As [`Self::asked`], for the sender's shard. It leaves a publish unread if it can: the node's shard may refuse
    /// it, or be in another process.
    pub(super) fn destination_of(&self, forward: &mut Forward) -> Result<Asked, StanzaError> {
        match published_to(&forward.stanza) {
            Some(address) if self.engine.feature_level() >= levels::PUBSUB => Ok(Asked::Node(address)),
            _ => self.asked(forward),
        }
    }

    /// The destination of a stanza for a pubsub service. Every shard finds the same; the parsed query is cached in
    /// `forward`.
    pub(super) fn asked(&self, forward: &mut Forward) -> Result<Asked, StanzaError> {
        let stanza = &forward.stanza;
        let to = stanza.to.as_ref().ok_or_else(StanzaError::bad_request)?;
        let service = to.to_bare();
        if self.engine.feature_level() < levels::PUBSUB {
            return match stanza.kind {
                Kind::Presence(_) => Ok(Asked::Nothing),
                // A cluster node that has just started does not know the feature level yet.
                _ if self.engine.feature_level() == 0 => Err(StanzaError::resource_constraint()),
                _ => Err(StanzaError::service_unavailable()),
            };
        }
        match stanza.kind {
            Kind::Presence(_) | Kind::Iq(IqType::Result | IqType::Error) => Ok(Asked::Nothing),
            Kind::Message(_) => match chaining::subscriber(self.engine.config(), stanza) {
                Some(node) => Ok(Asked::Node(node)),
                None => message(&service, stanza),
            },
            Kind::Iq(type_) => self.request(&service, type_, forward),
        }
    }

    fn request(&self, service: &BareJid, type_: IqType, forward: &mut Forward) -> Result<Asked, StanzaError> {
        let query = query_of(forward)?;
        if is_get_pending(&query) {
            return match (type_, pending_node(&query)) {
                (IqType::Set, Some(node)) => Ok(Asked::Node(NodeAddress::new(service.clone(), node))),
                (IqType::Set, None) => Ok(Asked::All(Question::Pending)),
                _ => Err(StanzaError::bad_request()),
            };
        }
        if type_ == IqType::Set && chaining::is_command(&query) {
            return Ok(match chaining::step(&query)? {
                chaining::Step::Answered(answer) => Asked::Service(Some(answer)),
                chaining::Step::Submitted(node) => Asked::Node(NodeAddress::new(service.clone(), node)),
            });
        }
        let known = [
            NS,
            NS_OWNER,
            disco::NS_INFO,
            disco::NS_ITEMS,
            archive::NS,
            node_search::NS,
            NS_CATALOG,
        ];
        if !known.contains(&query.ns()) {
            return match query.is("ping", ping::NS) && type_ == IqType::Get {
                true => Ok(Asked::Service(None)),
                false => Err(StanzaError::service_unavailable()),
            };
        }
        if query.ns() == archive::NS && type_ == IqType::Get {
            return Ok(Asked::Service(Some(archive::filters())));
        }
        if query.ns() == node_search::NS && type_ == IqType::Get {
            return Ok(Asked::Service(Some(node_search::form())));
        }
        if let Some(described) = crate::described_command(&query, service) {
            return Ok(Asked::Service(Some(described)));
        }
        if let Some(node) = node_of(&query) {
            let too_long = || StanzaError::not_acceptable().with_text("the id of the node is too long");
            let node = NodeId::new(node).ok_or_else(too_long)?;
            return Ok(Asked::Node(NodeAddress::new(service.clone(), node)));
        }
        if let Some(question) = Question::parse(type_, &query)? {
            return Ok(Asked::All(question));
        }
        let asked = query.children().next().map(Element::name);
        match (type_, query.ns(), asked) {
            // XEP-0248 §8.1, and XEP-0060 §6.3.4.1: without a node it is the root.
            (_, NS, Some("subscribe" | "unsubscribe" | "options")) if service.local().is_none() => {
                Ok(Asked::Node(NodeAddress::new(service.clone(), NodeId::root())))
            }
            // XEP-0248 §7.4.3.1.
            (IqType::Set, NS_OWNER, Some("delete")) => Err(StanzaError::not_allowed()),
            (IqType::Get, disco::NS_INFO, _) => {
                let of_labels = self.engine.config().label_features(service.domain());
                Ok(Asked::Service(Some(crate::service_info(of_labels))))
            }
            (IqType::Get, NS_CATALOG, _) => {
                let catalogue = self.engine.config().catalogue_at(service.domain());
                let catalogue = catalogue.ok_or_else(StanzaError::service_unavailable)?;
                let from = forward.stanza.from.as_ref().ok_or_else(StanzaError::bad_request)?;
                let clearance = catalogue.clearance(&Subject::at(from.as_str(), forward.identity.as_deref()));
                Ok(Asked::Service(Some(catalogue.offer(
                    &query,
                    &clearance,
                    &Level::LOWEST,
                ))))
            }
            (IqType::Set, NS, Some("create")) => {
                let node = instant_node(forward.session, forward.frame);
                Ok(Asked::Node(NodeAddress::new(service.clone(), node)))
            }
            (IqType::Get, NS, Some("default")) => Ok(Asked::Service(Some(Evaluation::service_options()))),
            (IqType::Get, NS_OWNER, Some("default")) => {
                let config = crate::default_config(service, &self.engine.config().limits.pubsub);
                let type_ = query.children().next().and_then(|default| default.attr("type"));
                Evaluation::default_configuration(&config, type_).map(|content| Asked::Service(Some(content)))
            }
            (_, NS | NS_OWNER, Some(_)) => Err(crate::nodeid_required()),
            _ => Err(StanzaError::bad_request()),
        }
    }
}

/// The node of a publish that begins as most clients write it (XEP-0060 §7.1.1). `None`: the stanza has to be parsed.
fn published_to(stanza: &Stanza) -> Option<NodeAddress> {
    let (ns, rest) = literal_value(stanza.content().0.strip_prefix(b"<pubsub xmlns=")?)?;
    let (node, rest) = literal_value(rest.strip_prefix(b"><publish node=")?)?;
    if stanza.kind != Kind::Iq(IqType::Set) || ns != NS || !rest.starts_with(b">") {
        return None;
    }
    Some(NodeAddress::new(stanza.to.as_ref()?.to_bare(), NodeId::new(node)?))
}

/// Splits off a quoted value that is not empty and needs no normalization (XML 1.0 §3.3.3).
fn literal_value(xml: &[u8]) -> Option<(&str, &[u8])> {
    let [quote @ (b'\'' | b'"'), rest @ ..] = xml else {
        return None;
    };
    let end = rest
        .iter()
        .position(|byte| byte == quote || *byte == b'&' || byte.is_ascii_control())?;
    let value = std::str::from_utf8(&rest[..end])
        .ok()
        .filter(|value| !value.is_empty())?;
    Some((value, rest[end..].strip_prefix(&[*quote])?))
}

/// The payload of a request, parsed once in a process.
fn query_of(forward: &mut Forward) -> Result<Arc<Element>, StanzaError> {
    if let Some(query) = &forward.query {
        return Ok(Arc::clone(query));
    }
    let query = forward.stanza.payload_keeping(keeps_payload);
    let query = Arc::new(query.map_err(|_| StanzaError::bad_request())?);
    forward.query = Some(Arc::clone(&query));
    Ok(query)
}

/// The destination of an owner's verdict on a subscription, or of a bounced notification.
fn message(service: &BareJid, message: &Stanza) -> Result<Asked, StanzaError> {
    let node = if message.kind.is_error() {
        match message.id.as_deref().and_then(node_of_notification) {
            Some(node) => node,
            None => return Ok(Asked::Nothing),
        }
    } else {
        match Verdict::of(message) {
            Some(verdict) => verdict.node,
            None if Verdict::is_cancelled(message) => return Ok(Asked::Nothing),
            None => return Err(StanzaError::service_unavailable()),
        }
    };
    Ok(Asked::Node(NodeAddress::new(service.clone(), node)))
}

/// The id of a node whose creator has chosen none (XEP-0060 §8.1.1). The same when the frame is sent again, so there is
/// one node.
fn instant_node(session: SessionId, frame: u64) -> NodeId {
    let hash = Sha256::new()
        .chain_update(session.to_bytes())
        .chain_update(frame.to_be_bytes())
        .finalize();
    NodeId::new(&hex::encode(&hash[..20])).expect("40 characters are an id")
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::testing::stanza;

    #[test]
    fn a_node_is_found_without_parsing_only_where_the_parser_finds_the_same() {
        for (attributes, is_found) in [
            ("node='a/b ü>'", true),
            ("node=\"it's\"", true),
            ("node='a&amp;b'", false),
            ("node='a\tb'", false),
            ("node= 'a'", false),
            ("node=''", false),
            ("node='a' xmlns='urn:example'", false),
        ] {
            let publish = format!("<pubsub xmlns='{NS}'><publish {attributes}><item/></publish></pubsub>");
            let request = stanza(&format!("<iq type='set' id='1' to='pubsub.example.org'>{publish}</iq>"));
            let parsed = node_of(&request.payload_element().unwrap()).and_then(NodeId::new);
            let found = published_to(&request).map(|address| address.node);
            assert_eq!(found, is_found.then(|| parsed.unwrap()), "{attributes}");
        }
    }
}
