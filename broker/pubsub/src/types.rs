//! XEP-0462: PubSub Type Filtering: a service's list of nodes, of some types only or without some. A node's type is its
//! `pubsub#type`.

use crate::node_search;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{self, Form};
use heronry_xmpp::xml::Element;

/// The namespace of the document.
pub const NS: &str = "urn:xmpp:pubsub-filter:0";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0462",
    title: "PubSub Type Filtering",
    version: "0.1.1",
    host_features: &[],
    account_features: SERVICE_FEATURES,
};

/// The features that a service advertises (§3.1).
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS];

/// The requested types of nodes. The empty type stands for nodes without one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Types {
    /// All types.
    #[default]
    All,
    /// Only these types.
    Only(Vec<String>),
    /// All types but these.
    AllBut(Vec<String>),
}

impl Types {
    /// Reads the `<filter/>` in a query (§3.2).
    ///
    /// # Errors
    /// `bad-request` for one without a form, and for one that both includes and excludes.
    pub(crate) fn of(query: &Element) -> Result<Self, StanzaError> {
        let Some(filter) = query.child("filter", NS) else {
            return Ok(Self::All);
        };
        let form = filter.child("x", data_forms::NS).and_then(|x| Form::parse(x).ok());
        let form = form.ok_or_else(StanzaError::bad_request)?;
        let types = |var: &str| {
            let field = form.own_fields().find(|field| field.var == var)?;
            Some(field.values.clone())
        };
        match (types("included-types"), types("excluded-types")) {
            (Some(_), Some(_)) => Err(StanzaError::bad_request()),
            (Some(included), None) => Ok(Self::Only(included)),
            (None, Some(excluded)) => Ok(Self::AllBut(excluded)),
            (None, None) => Ok(Self::All),
        }
    }

    /// Whether a node with these search terms passes the filter.
    pub(crate) fn want(&self, terms: &[String]) -> bool {
        let is_listed = |types: &[String]| types.iter().any(|type_| node_search::is_of_type(terms, type_));
        match self {
            Self::All => true,
            Self::Only(types) => is_listed(types),
            Self::AllBut(types) => !is_listed(types),
        }
    }
}
