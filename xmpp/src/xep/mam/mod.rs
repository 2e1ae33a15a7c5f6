//! XEP-0313: Message Archive Management. Queries and their results.

pub mod preferences;

use crate::jid::Jid;
use crate::stanza::{MessageType, Stanza, StanzaError};
use crate::xep::carbons::NS_FORWARD;
use crate::xep::data_forms::{self, Field, FieldType, Form, Kind};
use crate::xep::date_time::{date_time_micros, parse_date_time};
use crate::xep::delay;
use crate::xep::rsm::{Given, Page};
use crate::xml::{CLIENT, Element, Verbatim};

/// The namespace of XEP-0313.
pub const NS: &str = "urn:xmpp:mam:2";
/// The feature for filters by id, flipped pages and metadata (§7).
pub const NS_EXTENDED: &str = "urn:xmpp:mam:2#extended";

/// A query of an archive (§4). Times are microseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// Repeated in each result.
    pub id: Option<String>,
    /// Only messages to or from this address (§4.1.1).
    pub with: Option<Jid>,
    /// Only messages of this time or later (§4.1.2).
    pub start: Option<u64>,
    /// Only messages of this time or earlier.
    pub end: Option<u64>,
    /// Only messages after this one (§4.1.3).
    pub after_id: Option<String>,
    /// Only messages before this one.
    pub before_id: Option<String>,
    /// Only these messages, unless it is empty.
    pub ids: Vec<String>,
    /// Which page of them (§4.3).
    pub page: Page,
    /// The page is sent newest first (§4.3.4).
    pub flip_page: bool,
}

impl Query {
    /// Reads `<query/>`. A field that is left empty is no filter.
    ///
    /// # Errors
    /// `bad-request` for a malformed form, date or address; `feature-not-implemented` for an unknown field (§4.1.5).
    pub fn parse(query: &Element) -> Result<Self, StanzaError> {
        let mut parsed = Self {
            id: query.attr("queryid").map(str::to_owned),
            page: Page::of(query)?.unwrap_or_default(),
            flip_page: query.child("flip-page", NS).is_some(),
            ..Self::default()
        };
        let Some(form) = query.child("x", data_forms::NS) else {
            return Ok(parsed);
        };
        let form = Form::parse(form)
            .ok()
            .filter(|form| form.form_type().is_none_or(|type_| type_ == NS));
        let form = form.ok_or_else(|| StanzaError::bad_request().with_text("the form is not an archive query"))?;
        let id = |id: &str| Some(id.to_owned());
        for field in form.own_fields() {
            match &*field.var {
                "with" => parsed.with = single(field, "address", |jid| Jid::parse(jid).ok())?,
                "start" => parsed.start = single(field, "date and time (XEP-0082)", parse_date_time)?,
                "end" => parsed.end = single(field, "date and time (XEP-0082)", parse_date_time)?,
                "after-id" => parsed.after_id = single(field, "id", id)?,
                "before-id" => parsed.before_id = single(field, "id", id)?,
                "ids" => parsed.ids = values(field).map(str::to_owned).collect(),
                _ => return Err(StanzaError::feature_not_implemented().with_text("the query has an unknown field")),
            }
        }
        Ok(parsed)
    }

    /// The message that carries an archived one, byte for byte (§4.2). It has the archived message's `id` as its own.
    pub fn result(&self, id: &str, at: u64, message: &Stanza) -> Stanza {
        let mut result = Element::new("result", NS)
            .with_attr("id", id)
            .with_child(forwarded(message, at));
        if let Some(query_id) = &self.id {
            result.set_attr("queryid", &**query_id);
        }
        Stanza::message(MessageType::Normal, [&result]).with_id(id)
    }
}

/// The `<forwarded/>` (XEP-0297) with a message byte for byte, and its time in microseconds since the Unix epoch.
pub fn forwarded(message: &Stanza, at: u64) -> Element {
    let mut xml = Vec::with_capacity(message.size());
    message.write(&mut xml);
    let xml = String::from_utf8_lossy(&xml);
    // The forwarded stanza keeps its own namespace (XEP-0297 §3.2).
    let (name, rest) = xml.split_at(1 + message.kind.name().len());
    let delay = Element::new("delay", delay::NS).with_attr("stamp", date_time_micros(at));
    let mut forwarded = Element::new("forwarded", NS_FORWARD).with_child(delay);
    forwarded.push_verbatim(Verbatim::known(&format!("{name} xmlns='{CLIENT}'{rest}")));
    forwarded
}

/// Whether a stanza carries a result of a query.
pub fn is_result(stanza: &Stanza) -> bool {
    stanza.is_payload("result", NS)
}

/// The end of a page (§4.3.2).
pub fn fin(page: &Given, is_complete: bool) -> Element {
    let mut fin = Element::new("fin", NS).with_child(page.to_element());
    if is_complete {
        fin.set_attr("complete", "true");
    }
    fin
}

/// The form with the fields that [`Query::parse`] reads (§4.1.5).
pub fn fields() -> Element {
    let field = |type_, var| Field::of(type_, var, Vec::new());
    let mut form = Form::new(Kind::Form, NS).with(field(FieldType::JidSingle, "with"));
    let texts = ["start", "end", "before-id", "after-id"];
    form.fields.extend(texts.map(|var| field(FieldType::TextSingle, var)));
    let ids = Field {
        is_open: true,
        ..field(FieldType::ListMulti, "ids")
    };
    Element::new("query", NS).with_child(form.with(ids).to_element())
}

/// The metadata of an archive (§5), from id and time of its first and its last message.
pub fn metadata(first: Option<(String, u64)>, last: Option<(String, u64)>) -> Element {
    let ends = [("start", first), ("end", last)].into_iter().filter_map(|(name, end)| {
        let (id, at) = end?;
        Some(
            Element::new(name, NS)
                .with_attr("id", id)
                .with_attr("timestamp", date_time_micros(at)),
        )
    });
    Element::new("metadata", NS).with_children(ends)
}

fn values(field: &Field) -> impl Iterator<Item = &str> {
    field
        .values
        .iter()
        .map(|value| value.trim())
        .filter(|value| !value.is_empty())
}

fn single<T>(field: &Field, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, StanzaError> {
    let mut parsed = values(field).map(parse);
    match (parsed.next(), parsed.next()) {
        (None, _) => Ok(None),
        (Some(Some(value)), None) => Ok(Some(value)),
        _ => Err(StanzaError::bad_request().with_text(format!("{} must be one {expected}", field.var))),
    }
}
