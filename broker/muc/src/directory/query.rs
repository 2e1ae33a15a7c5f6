//! Queries of the directory: the search form of XEP-0433 §4.2, its errors, and the order of results.

use super::NS;
use crate::config::{RoomConfig, choice, field};
use crate::routing::form_in;
use crate::{Limits, Result};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{ErrorType, StanzaError};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::rsm::{Page, Position};
use heronry_xmpp::xml::Element;

pub(crate) const NS_ERROR: &str = "urn:xmpp:channel-search:0:error";
const BY_ADDRESS: &str = "{urn:xmpp:channel-search:0:order}address";
const BY_OCCUPANTS: &str = "{urn:xmpp:channel-search:0:order}nusers";
pub(super) const SERVICE_TYPE: &str = "xep-0045";

/// Words of one search. Beyond: `invalid-search-terms`.
const TERMS_MAX: usize = 8;

/// The fields that say where words are looked for, with their labels.
const SCOPES: [(&str, &str); 3] = [
    ("sinaddress", "Search in addresses"),
    ("sinname", "Search in names"),
    ("sindescription", "Search in descriptions"),
];

/// Which rooms are wanted, and which page of them.
#[derive(Debug, Default)]
pub(crate) struct Query {
    /// XEP-0433, not disco#items.
    pub(super) is_search: bool,
    /// The client has used XEP-0059.
    pub(super) is_paged: bool,
    pub(super) max: usize,
    position: Position,
    /// In lower case. A room has all of them.
    terms: Vec<String>,
    /// As in [`SCOPES`].
    scopes: [bool; 3],
    occupants_min: u32,
    by_occupants: bool,
    /// It asks for other types of service only.
    excludes_rooms: bool,
}

/// §4.2.1.
pub(crate) fn form() -> Element {
    let mut form = Form::new(Kind::Form, "urn:xmpp:channel-search:0:search-params")
        .with(field(FieldType::TextSingle, "q", "Search for", [""]))
        .with(field(FieldType::Boolean, "all", "Return all rooms", [""]));
    form.fields
        .extend(SCOPES.map(|(var, label)| field(FieldType::Boolean, var, label, [true])));
    let types = field(FieldType::ListMulti, "types", "Types of service", [SERVICE_TYPE]);
    let form = form
        .with(field(FieldType::TextSingle, "min_users", "Fewest occupants", [""]))
        .with(Field {
            options: types.values.clone(),
            ..types
        })
        .with(choice("key", "Order", BY_ADDRESS, &[BY_ADDRESS, BY_OCCUPANTS]));
    Element::new("search", NS).with_child(form.to_element())
}

impl Query {
    /// Reads a `<search/>` with a form, or the `<query/>` of disco#items.
    pub(crate) fn parse(request: &Element, limits: &Limits) -> Result<Self> {
        let search = if request.ns() == NS {
            Self::search(&form_in(request)?, limits)?
        } else {
            Self::default()
        };
        let page = Page::of(request)?;
        let is_paged = page.is_some();
        let Page { max, position } = page.unwrap_or_default();
        Ok(Self {
            is_paged,
            max: max.unwrap_or(usize::MAX).min(limits.items_max),
            position,
            ..search
        })
    }

    /// §4.2.2.
    fn search(form: &Form, limits: &Limits) -> Result<Self> {
        let value = |var| form.value(var).filter(|value| !value.is_empty());
        let malformed = |var| StanzaError::bad_request().with_text(format!("{var} is malformed"));
        let switch =
            |var, default| value(var).map_or(Ok(default), |value| boolean(value).ok_or_else(|| malformed(var)));
        let by_occupants = match value("key") {
            None | Some(BY_ADDRESS) => false,
            Some(BY_OCCUPANTS) => true,
            Some(_) => {
                let error = StanzaError::feature_not_implemented().with_type(ErrorType::Modify);
                return Err(error.with_application(condition("invalid-sort-key")));
            }
        };
        let terms = match (value("q"), switch("all", false)?) {
            (Some(text), false) => terms(text, limits.name_bytes_max)?,
            (None, true) => Vec::new(),
            (Some(_), true) => {
                let fields = condition("conflicting-fields")
                    .with_children(["all", "q"].map(|var| condition("var").with_text(var)));
                return Err(StanzaError::bad_request()
                    .with_text("either search for words or return all rooms")
                    .with_application(fields));
            }
            (None, false) => {
                return Err(StanzaError::bad_request()
                    .with_type(ErrorType::Cancel)
                    .with_application(condition("no-search-conditions")));
            }
        };
        let [address, name, description] = SCOPES.map(|(var, _)| switch(var, true));
        let types = form
            .own_fields()
            .find(|field| field.var == "types" && !field.values.is_empty());
        Ok(Self {
            is_search: true,
            terms,
            scopes: [address?, name?, description?],
            occupants_min: value("min_users")
                .map_or(Ok(0), str::parse)
                .map_err(|_| malformed("min_users"))?,
            by_occupants,
            excludes_rooms: types.is_some_and(|types| types.values.iter().all(|type_| type_ != SERVICE_TYPE)),
            ..Self::default()
        })
    }

    pub(super) fn matches(&self, address: &BareJid, config: &RoomConfig, occupants: u32) -> bool {
        let texts = [address.as_str(), &config.name, &config.description]
            .into_iter()
            .zip(self.scopes);
        let texts: Vec<String> = texts
            .filter(|(_, searched)| *searched)
            .map(|(text, _)| text.to_lowercase())
            .collect();
        let has_terms = self
            .terms
            .iter()
            .all(|term| texts.iter().any(|text| text.contains(term)));
        has_terms && occupants >= self.occupants_min && !self.excludes_rooms
    }

    /// A text by which an item sorts; `None` if it is on the wrong side of where the page begins.
    pub(super) fn place_of(&self, item: &Element) -> Option<String> {
        let mut place = item.attr("address")?.to_owned();
        if self.by_occupants {
            let occupants: u32 = item.child("nusers", NS)?.text().parse().ok()?;
            place = format!("{:08x}{place}", !occupants);
        }
        match &self.position {
            Position::After(bound) if place <= *bound => None,
            Position::Before(bound) if place >= *bound => None,
            _ => Some(place),
        }
    }

    pub(super) fn is_backwards(&self) -> bool {
        matches!(self.position, Position::Before(_) | Position::Last)
    }

    /// Where reading begins, if the page is in the directory's own order: then reading also ends with the page.
    pub(super) fn address_before_page(&self) -> Option<&str> {
        match &self.position {
            Position::First if !self.by_occupants => Some(""),
            Position::After(address) if !self.by_occupants => Some(address),
            _ => None,
        }
    }
}

/// §4.2.2.3.
fn terms(text: &str, bytes_max: usize) -> Result<Vec<String>> {
    if text.len() > bytes_max || !(1..=TERMS_MAX).contains(&text.split_whitespace().count()) {
        let error = StanzaError::bad_request().with_text(format!(
            "a search has 1 to {TERMS_MAX} words and at most {bytes_max} bytes"
        ));
        return Err(error.with_application(condition("invalid-search-terms")));
    }
    Ok(text.split_whitespace().map(str::to_lowercase).collect())
}

fn condition(name: &'static str) -> Element {
    Element::new(name, NS_ERROR)
}
