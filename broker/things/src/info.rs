//! Information about the service that needs no rows: its documents, its features, its clock.

use super::Result;
use super::evaluation::{Evaluation, Reply};
use super::registry::location;
use super::route::Request;
use heronry_broker_engine::engine::account::ping;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::disco;
use heronry_xmpp::xep::iot::{Interface, NS_HERONRY, sox};

/// The documents. Their features are the service's and the twins', not the domain's.
pub(crate) static SPECS: [Spec; 6] = [
    spec("XEP-0255", "Location Query", "0.6.1"),
    spec("XEP-0323", "Internet of Things - Sensor Data", "0.6"),
    spec("XEP-0324", "Internet of Things - Provisioning", "0.5.1"),
    spec("XEP-0325", "Internet of Things - Control", "0.5.1"),
    spec("XEP-0326", "Internet of Things - Concentrators", "0.4"),
    spec("XEP-0347", "Internet of Things - Discovery", "0.5.1"),
];

const fn spec(document: &'static str, title: &'static str, version: &'static str) -> Spec {
    Spec {
        document,
        title,
        version,
        host_features: &[],
        account_features: &[],
    }
}

/// XEP-0030. Things are not listed, and all twins look alike: neither says which things there are.
pub(super) fn describe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    use Interface::{
        Clock, Concentrator, Control, Decisions, Events, Geo, Registry, Rules, SensorData, Tokens, Updates,
    };
    if request.payload.attr("node").is_some() {
        return Err(StanzaError::item_not_found());
    }
    if request.payload.ns() == disco::NS_ITEMS {
        return Ok(Reply::With(request.element("query")));
    }
    let (name, own, interfaces) = match request.to.local() {
        Some(_) => ("Twin", sox::NS, &[SensorData, Events, Control, Concentrator][..]),
        None => (
            "Things",
            disco::NS_ITEMS,
            &[Registry, Decisions, Rules, Tokens, Updates, Clock, Geo][..],
        ),
    };
    let mut features = std::collections::BTreeSet::from([disco::NS_INFO, location::NS, NS_HERONRY, own]);
    features.extend(request.to.local().is_none().then_some(ping::NS));
    for generation in &cx.engine.config().things.generations {
        let namespaces = interfaces.iter().map(|interface| generation.ns(*interface));
        features.extend(namespaces.filter(|ns| !ns.is_empty()));
    }
    let identity = request
        .element("identity")
        .with_attr("category", "component")
        .with_attr("type", "generic");
    let features = features
        .into_iter()
        .map(|feature| request.element("feature").with_attr("var", feature));
    let query = request.element("query").with_child(identity.with_attr("name", name));
    Ok(Reply::With(query.with_children(features)))
}

/// The time to the microsecond, and its source. A high-frequency counter belongs to one machine, so a cluster gives
/// none.
pub(super) fn clock(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let seconds = date_time(cx.now);
    Ok(Reply::With(match request.payload.name() {
        "req" => {
            request
                .element("resp")
                .with_text(format!("{}.{:06}Z", seconds.trim_end_matches('Z'), cx.now % 1_000_000))
        }
        _ => request.element("sourceResp").with_text(request.to.bare_str()),
    }))
}
