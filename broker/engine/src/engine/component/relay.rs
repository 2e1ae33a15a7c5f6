//! Relayed requests: an iq that the broker sends on in another's place (XEP-0355 §4.3, XEP-0356 §6.3).
//!
//! Nothing is stored for one. Its id ([`RelayId`]) holds the original request's addresses and id, signed with the
//! component's secret, so any shard under any leader can turn the response into the one that is awaited.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use prost::Message;

use super::{Component, delegation, privilege};
use crate::engine::{Config, Engine};
use heronry_xmpp::signer::Signer;
use heronry_xmpp::stanza::{Parsed, Stanza};
use heronry_xmpp::xep::carbons::NS_FORWARD;
use heronry_xmpp::xep::component::NS as NS_COMPONENT;
use heronry_xmpp::xml::{CLIENT, Element, Limits, Node, StreamPrefixes, Verbatim};

/// The prefix of a relayed request's id.
const PREFIX: &str = "relay-";

/// Bytes of the signature in a relay id.
const SIGNATURE_BYTES: usize = 16;

/// Bytes of the original id that a relay id can hold. A request with a longer one gets `service-unavailable`, without
/// an id.
const ID_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, PartialEq, prost::Message)]
struct RelayId {
    /// The component whose secret signs it.
    #[prost(string, tag = "1")]
    component: String,
    /// The request that waits, without its payload, as [`Stanza::encode`] writes it.
    #[prost(bytes = "bytes", tag = "2")]
    request: Bytes,
    /// Of a privileged request: the id that the component gave the iq inside.
    #[prost(string, optional, tag = "3")]
    inner_id: Option<String>,
}

impl RelayId {
    /// Decodes a stanza's id, if its signature is valid.
    fn of(config: &Config, stanza: &Stanza) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD
            .decode(stanza.id.as_deref()?.strip_prefix(PREFIX)?)
            .ok()?;
        let (signature, signed) = bytes.split_first_chunk::<SIGNATURE_BYTES>()?;
        let relay_id = Self::decode(signed).ok()?;
        let signer = Signer::new(config.component(&relay_id.component)?.secret().as_bytes());
        signer.verifies(signed, signature).then_some(relay_id)
    }
}

impl Engine {
    /// The stanza to route in place of one that a session sends: the response that it stands for, or a delegated
    /// request as its component gets it. A request to another account is delegated in that account, which may block the
    /// sender.
    pub(crate) fn relayed(&self, stanza: &Stanza) -> Option<Arc<Stanza>> {
        if self.config.components.is_empty() || !stanza.kind.is_iq() || self.feature_level < crate::levels::FOREIGN {
            return None;
        }
        if !stanza.kind.is_request() {
            return resolve(&self.config, stanza);
        }
        let from = stanza.from.as_ref()?;
        let is_for_other = stanza
            .to
            .as_ref()
            .is_some_and(|to| to.local().is_some() && to.as_str() != from.bare_str());
        (!is_for_other).then(|| delegation::wrap(&self.config, stanza))?
    }
}

/// The id of an iq whose response answers `request`.
pub(super) fn id(component: &Component, request: &Stanza, inner_id: Option<&str>) -> String {
    let mut head = Stanza::new(request.kind, []);
    (head.from, head.to, head.id) = (request.from.clone(), request.to.clone(), request.id.clone());
    head.id.take_if(|id| id.len() > ID_BYTES_MAX);
    let relay_id = RelayId {
        component: component.domain.to_string(),
        request: head.encode(),
        inner_id: inner_id.map(str::to_owned),
    }
    .encode_to_vec();
    let signature = Signer::new(component.secret().as_bytes()).sign(&relay_id);
    PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode([&signature[..SIGNATURE_BYTES], &relay_id].concat())
}

/// Whether a request is relayed for this component.
pub(super) fn is_for(config: &Config, component: &Component, request: &Stanza) -> bool {
    RelayId::of(config, request).is_some_and(|relay_id| relay_id.component == component.domain.as_str())
}

/// The response that a response to a relayed request stands for; `None` for any other stanza.
pub(crate) fn resolve(config: &Config, response: &Stanza) -> Option<Arc<Stanza>> {
    if config.components.is_empty() || !response.kind.is_iq() || response.kind.is_request() {
        return None;
    }
    let relay_id = RelayId::of(config, response)?;
    let request = Stanza::decode(relay_id.request).ok()?;
    let awaited = match relay_id.inner_id {
        Some(id) => privilege::response(&request, &response.clone().with_id(id)),
        None if response.from.as_ref()?.domain() == relay_id.component => delegation::response(&request, response)?,
        None => return None,
    };
    // One component's privileged request may have been delegated to another. The recursion ends because each id is
    // shorter than the one that holds it.
    resolve(config, &awaited).or_else(|| Some(Arc::new(awaited)))
}

/// `<forwarded/>` with a stanza, byte for byte (XEP-0297 §3.2).
pub(super) fn forwarded(stanza: &Stanza) -> Element {
    let mut xml = Vec::with_capacity(stanza.size());
    stanza.write(&mut xml);
    let mut xml = String::from_utf8_lossy(&xml).into_owned();
    xml.insert_str(1 + stanza.kind.name().len(), &format!(" xmlns='{CLIENT}'"));
    let mut forwarded = Element::new("forwarded", NS_FORWARD);
    forwarded.push_verbatim(Verbatim::known(&xml));
    forwarded
}

/// The stanza in jabber:client that the payload of `outer` encloses, itself or in a `<forwarded/>`.
pub(super) fn enclosed(outer: &Stanza) -> Option<Stanza> {
    let encloses =
        |element: &Element| element.is("forwarded", NS_FORWARD) || element.is("privileged_iq", privilege::NS);
    let payload = outer.payload_keeping(encloses).ok()?;
    let parent = payload.child("forwarded", NS_FORWARD).unwrap_or(&payload);
    parent.nodes().iter().find_map(|node| {
        let Node::Verbatim(child) = node else { return None };
        let xml = match child.xml().split_once('>') {
            // slixmpp leaves a forwarded stanza in the namespace of its stream.
            Some((tag, rest)) if parent.name() == "forwarded" => {
                format!("{}>{rest}", tag.replace(NS_COMPONENT, CLIENT))
            }
            _ => child.xml().to_owned(),
        };
        match Stanza::parse(xml.into(), &Limits::trusted(), &StreamPrefixes::client()) {
            Ok(Parsed::Stanza(stanza)) => Some(stanza),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::jid::BareJid;
    use heronry_xmpp::stanza::testing::stanza;

    #[test]
    fn a_ticket_counts_only_with_the_signature_of_its_component() {
        let name = |name| BareJid::parse(name).unwrap();
        let component = |secret| Component::new(name("pep.example.org"), name("example.org"), secret);
        let config = Config {
            components: vec![component("right")],
            ..Config::alone("example.org", 1)
        };
        let request =
            stanza("<iq type='get' id='1' from='juliet@example.org/balcony'><query xmlns='urn:example'/></iq>");
        for (secret, from, counts) in [
            ("right", "pep.example.org", true),
            ("wrong", "pep.example.org", false),
            ("right", "tybalt@example.org/sword", false),
        ] {
            let id = id(&component(secret), &request, None);
            let response = stanza(&format!("<iq type='result' id='{id}' from='{from}'/>"));
            assert_eq!(resolve(&config, &response).is_some(), counts, "{secret}, {from}");
        }
    }
}
