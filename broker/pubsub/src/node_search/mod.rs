//! XEP-0055: Jabber Search: pubsub nodes are found by fields of their configuration.
//!
//! A node has tags, features, a location, a payload namespace and a language. Each is a term in an index of its shard
//! ([`terms`]), in the order of node ids; a request is gathered from all shards. The query is a data form; [`FORM`] has
//! its fields, which are ours.

pub(crate) mod area;

use std::collections::BTreeSet;

use area::{Area, GeoPoint};

use crate::Config;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{self, Field, FieldType, Form, Kind};
use heronry_xmpp::xml::Element;

/// The namespace of the document.
pub const NS: &str = "jabber:iq:search";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0055",
    title: "Jabber Search",
    version: "1.3",
    host_features: &[],
    account_features: &[],
};

/// The features that a service advertises.
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS];

const AREA: &str = "heronry#area";

/// The field that extends a search to the services of partners.
pub(crate) const PARTNERS: &str = "heronry#partners";

/// The search fields: name, letter of the index terms, and label.
const FORM: [(&str, char, &str); 4] = [
    ("heronry#tags", 't', "Tags that nodes must have, a line each"),
    ("heronry#features", 'f', "Features that nodes must have, a line each"),
    ("pubsub#type", 'n', "The namespace of their payloads"),
    ("pubsub#language", 'l', "Their language"),
];

/// Values of one request. Beyond: `not-acceptable`.
const VALUES_MAX: usize = 32;

/// The criteria of a search, all of which must match.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Search {
    /// The index terms.
    pub(crate) terms: BTreeSet<String>,
    pub(crate) area: Option<Area>,
}

impl Search {
    /// Reads `<query/>` with a submitted form.
    ///
    /// # Errors
    /// `bad-request` without a form, `not-acceptable` for an invalid field.
    pub(crate) fn of(query: &Element) -> Result<Self, StanzaError> {
        let form = query.child("x", data_forms::NS).ok_or_else(StanzaError::bad_request)?;
        let form = Form::parse(form).map_err(|_| StanzaError::bad_request())?;
        let mut search = Self::default();
        for field in form.own_fields().filter(|field| field.var != PARTNERS) {
            let mut values = field.values.iter().filter(|value| !value.is_empty());
            if field.var == AREA {
                let area = values
                    .next()
                    .map(|uri| Area::parse(uri).ok_or_else(StanzaError::not_acceptable));
                search.area = area.transpose()?;
                continue;
            }
            let known = FORM.iter().find(|(var, ..)| *var == field.var);
            let (_, letter, _) = known.ok_or_else(|| {
                StanzaError::not_acceptable().with_text(format!("nodes are not found by {}", field.var))
            })?;
            search.terms.extend(values.map(|value| term(*letter, value)));
        }
        if search.terms.len() > VALUES_MAX {
            return Err(StanzaError::not_acceptable().with_text("too much is searched for at once"));
        }
        Ok(search)
    }
}

/// XEP-0055 §2.1: the search form.
pub(crate) fn form() -> Element {
    let multi = |letter| "tf".contains(letter);
    let fields = FORM.iter().map(|(var, letter, label)| {
        let type_ = if multi(*letter) {
            FieldType::TextMulti
        } else {
            FieldType::TextSingle
        };
        (*var, type_, *label)
    });
    let area = (
        AREA,
        FieldType::TextSingle,
        "Where they are: a place and a distance in metres, such as geo:48.2010,16.3695;u=500",
    );
    let form = fields
        .chain([area, (PARTNERS, FieldType::Boolean, "Search at partners too")])
        .fold(Form::new(Kind::Form, NS), |form, (var, type_, label)| {
            form.with(Field {
                label: Some(label),
                ..Field::of(type_, var, Vec::new())
            })
        });
    let instructions = Element::new("instructions", NS).with_text("Fill in what the nodes must be");
    Element::new("query", NS)
        .with_child(instructions)
        .with_child(form.to_element())
}

fn term(letter: char, value: &str) -> String {
    format!("{letter}{}", value.to_lowercase())
}

/// Whether a node with these terms has payloads of that namespace. An empty namespace matches a node that declares
/// none.
pub(crate) fn is_of_type(terms: &[String], type_: &str) -> bool {
    match type_ {
        "" => !terms.iter().any(|term| term.starts_with('n')),
        type_ => terms.contains(&term('n', type_)),
    }
}

/// The terms by which a node is found.
pub(crate) fn terms(config: &Config) -> BTreeSet<String> {
    let of = |letter: char, values: &[String]| values.iter().map(|value| term(letter, value)).collect::<Vec<_>>();
    let single = |letter, value: &String| (!value.is_empty()).then(|| term(letter, value));
    let location = GeoPoint::parse(&config.location).map(|point| term('g', &point.cell()));
    let mut terms: BTreeSet<String> = of('t', &config.tags).into_iter().collect();
    terms.extend(of('f', &config.features));
    terms.extend(single('n', &config.type_));
    terms.extend(single('l', &config.language));
    terms.extend(location);
    terms
}

/// The result item for a found node.
pub(crate) fn found(node: &str, title: &str, location: &str) -> Element {
    let field = |(var, value): (&str, &str)| {
        let value = Element::new("value", data_forms::NS).with_text(value);
        Element::new("field", data_forms::NS)
            .with_attr("var", var)
            .with_child(value)
    };
    let fields = [("node", node), ("pubsub#title", title), ("heronry#location", location)];
    Element::new("item", data_forms::NS).with_children(fields.map(field))
}

/// XEP-0055 §3: the result.
pub(crate) fn results(items: impl IntoIterator<Item = Element>) -> Element {
    results_with(&[], items)
}

/// The result with more columns, by their names and labels.
pub(crate) fn results_with(columns: &[(&str, &str)], items: impl IntoIterator<Item = Element>) -> Element {
    let reported = [
        ("node", "The node"),
        ("pubsub#title", "Its name"),
        ("heronry#location", "Where it is"),
    ];
    let reported = reported.iter().chain(columns).map(|&(var, label)| {
        Element::new("field", data_forms::NS)
            .with_attr("var", var)
            .with_attr("type", "text-single")
            .with_attr("label", label)
    });
    let form = Form::new(Kind::Result, NS)
        .to_element()
        .with_child(Element::new("reported", data_forms::NS).with_children(reported))
        .with_children(items);
    Element::new("query", NS).with_child(form)
}

/// The found nodes in an answer.
pub(crate) fn items_of(query: Element) -> Vec<(String, Element)> {
    let form = query.into_children().find(|child| child.is("x", data_forms::NS));
    let items = form.into_iter().flat_map(Element::into_children);
    let named = |item: Element| {
        let node = item.children().find(|field| field.attr("var") == Some("node"))?;
        let node = node.child("value", data_forms::NS)?.text();
        Some((node, item))
    };
    items
        .filter(|child| child.is("item", data_forms::NS))
        .filter_map(named)
        .collect()
}
