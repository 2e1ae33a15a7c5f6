//! Node search: nodes that are found by what their configuration says of them (XEP-0055 with fields of Heronry's).

use std::{fmt, str::FromStr};

use heronry_xmpp::{xep::data_forms, xml::Element};

use super::{
    Page, Service,
    form::{Fields, form_of},
    items::{behind, read_page},
};
use crate::{Request, RequestError};

const SEARCH: &str = "jabber:iq:search";

/// A point on the earth, in degrees (WGS-84). As text it is a `geo` URI (RFC 5870).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GeoPoint {
    /// North of the equator, or south of it when negative.
    pub latitude: f64,
    /// East of Greenwich, or west of it when negative.
    pub longitude: f64,
}

/// The former name of [`GeoPoint`].
pub type Place = GeoPoint;

/// A text that is no `geo` URI.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a place on the earth")]
pub struct NotAPlace;

impl fmt::Display for GeoPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "geo:{},{}", self.latitude, self.longitude)
    }
}

impl FromStr for GeoPoint {
    type Err = NotAPlace;

    /// An altitude and parameters are passed over.
    fn from_str(uri: &str) -> Result<Self, NotAPlace> {
        let coordinates = uri.strip_prefix("geo:").ok_or(NotAPlace)?;
        let coordinates = coordinates.split(';').next().unwrap_or_default();
        let mut degrees = coordinates
            .split(',')
            .map(|number| number.parse().map_err(|_| NotAPlace));
        let mut next = || degrees.next().ok_or(NotAPlace)?;
        Ok(Self {
            latitude: next()?,
            longitude: next()?,
        })
    }
}

/// What nodes are searched for: all of it must be so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Search(Fields);

/// A node that was found.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// Its id.
    pub node: String,
    /// Its name for people, if it has one.
    pub title: Option<String>,
    /// Where it is, if it says so.
    pub location: Option<GeoPoint>,
}

impl Search {
    /// Nothing said yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Nodes with all of these tags ([`NodeConfig::tags`](super::NodeConfig::tags)).
    #[must_use]
    pub fn tags(self, tags: &[&str]) -> Self {
        self.field("heronry#tags", tags.iter().copied())
    }

    /// Nodes with all of these features ([`NodeConfig::features`](super::NodeConfig::features)).
    #[must_use]
    pub fn features(self, namespaces: &[&str]) -> Self {
        self.field("heronry#features", namespaces.iter().copied())
    }

    /// Nodes whose payloads have this namespace.
    #[must_use]
    pub fn payload(self, namespace: &str) -> Self {
        self.field("pubsub#type", [namespace])
    }

    /// Nodes no farther than so many metres from a place.
    #[must_use]
    pub fn near(self, place: GeoPoint, metres: u32) -> Self {
        self.field("heronry#area", [format!("{place};u={metres}")])
    }

    /// Any field, by its name in the form.
    #[must_use]
    pub fn field<T: Into<String>>(mut self, var: &str, values: impl IntoIterator<Item = T>) -> Self {
        self.0.set(var, values.into_iter().map(Into::into).collect());
        self
    }
}

impl Found {
    fn read(item: &Element) -> Option<Self> {
        let value = |var: &str| {
            let mut fields = item.children().filter(|field| field.attr("var") == Some(var));
            let value = fields.next()?.child("value", data_forms::NS)?.text();
            (!value.is_empty()).then_some(value)
        };
        Some(Self {
            node: value("node")?,
            title: value("pubsub#title"),
            location: value("heronry#location").and_then(|uri| uri.parse().ok()),
        })
    }
}

impl Service {
    /// Nodes of the service that are as `search` says, in the order of their ids: the first page, or the one behind the
    /// node `after`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn search(&self, search: &Search, after: Option<&str>) -> Result<Page<Found>, RequestError> {
        let query = Element::new("query", SEARCH)
            .with_child(search.0.submission(SEARCH))
            .with_children(after.map(behind));
        let answer = self
            .client
            .request(Request::set(query).to(self.address.clone()))
            .await?;
        let answer = answer.ok_or(RequestError::Malformed)?;
        let form = form_of(&answer).ok_or(RequestError::Malformed)?;
        let found = form.children().filter(|item| item.is("item", data_forms::NS));
        Ok(read_page(found.filter_map(Found::read).collect(), &answer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_read_back() {
        let vienna = GeoPoint {
            latitude: 48.201,
            longitude: -16.3695,
        };
        assert_eq!(vienna.to_string(), "geo:48.201,-16.3695");
        assert_eq!(vienna.to_string().parse(), Ok(vienna));
        assert_eq!("geo:48.201,-16.3695,183;crs=wgs84".parse(), Ok(vienna));
        for text in ["", "48,16", "geo:48", "geo:a,b"] {
            assert_eq!(text.parse::<GeoPoint>(), Err(NotAPlace), "{text}");
        }
    }
}
