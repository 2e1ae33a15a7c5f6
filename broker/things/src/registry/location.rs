//! Location queries (XEP-0255), answered from the tags of a thing. For its owner's rules each tag is a field of that
//! name.

use super::RecordRow;
use crate::evaluation::{Evaluation, Reply};
use crate::index::{By, IndexTerm};
use crate::route::Request;
use crate::{Result, provisioning};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::at_most;
use heronry_rows::Key;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms;
use heronry_xmpp::xep::iot::{NodeRef, Tags};
use heronry_xmpp::xml::Element;

pub(crate) const NS: &str = "urn:xmpp:locationquery:0";
const NS_GEOLOC: &str = "http://jabber.org/protocol/geoloc";

/// Tags, and their elements in XEP-0080.
const PARTS: [(&str, &str); 10] = [
    ("ALT", "alt"),
    ("AREA", "area"),
    ("BLD", "building"),
    ("COUNTRY", "country"),
    ("LAT", "lat"),
    ("CITY", "locality"),
    ("LON", "lon"),
    ("REGION", "region"),
    ("ROOM", "room"),
    ("STREET", "street"),
];

/// A query to a twin: where its thing is.
pub(crate) fn of_thing(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let node = NodeRef::of(&request.payload);
    let query = provisioning::about_metadata(request, &node, &PARTS.map(|(tag, _)| tag));
    if provisioning::decide(cx, &query)?.is_none() {
        return Ok(Reply::Refused(provisioning::denied()));
    }
    let record = RecordRow::of(cx, &node)?.ok_or_else(StanzaError::item_not_found)?;
    geoloc(cx, request, &record)?
        .map(Reply::With)
        .ok_or_else(StanzaError::item_not_found)
}

/// A query to the service: what finds the things whose EUI-64 or MAC addresses are its references (§4).
pub(crate) fn references(request: &Request, config: &Config) -> Result<Vec<IndexTerm>> {
    if request
        .payload
        .child("publish", NS)
        .is_some_and(|publish| data_forms::boolean(&publish.text()) == Some(true))
    {
        return Err(StanzaError::feature_not_implemented().with_text("results are not published"));
    }
    let references = request.payload.children().filter(|child| child.is("reference", NS));
    let names = references.filter_map(|reference| Tags::eui64(reference.child("id", NS)?.text().trim()));
    let terms: Vec<IndexTerm> = names
        .map(|name| IndexTerm::new(By::Eui64).text(request.domain()).text(&name))
        .collect();
    at_most(config.limits.things.tags_max, "references", terms.len())?;
    Ok(terms)
}

/// The location of a reference. Its owner is not asked about every device that passes by.
pub(crate) fn of_reference(cx: &mut Evaluation<'_>, request: &Request, key: &Key) -> Result<Option<Element>> {
    cx.get(key)?.map_or(Ok(None), |record| geoloc(cx, request, &record))
}

fn geoloc(cx: &Evaluation<'_>, request: &Request, record: &RecordRow) -> Result<Option<Element>> {
    let query = provisioning::about_metadata(request, &record.node, &PARTS.map(|(tag, _)| tag));
    let Some(allowed) = provisioning::allowed(cx, &query)? else {
        return Ok(None);
    };
    let parts = PARTS.into_iter().filter(|(tag, _)| allowed.has_name(tag));
    let parts =
        parts.filter_map(|(tag, name)| Some(Element::new(name, NS_GEOLOC).with_text(record.tag(tag)?.to_string())));
    Ok(Some(Element::new("geoloc", NS_GEOLOC).with_children(parts)).filter(|geoloc| !geoloc.nodes().is_empty()))
}
