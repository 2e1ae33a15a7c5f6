//! Positions and bounding boxes, and their index terms.
//!
//! A position is indexed by latitude, and by longitude within its degree of latitude. A subscribed box is indexed in
//! the finest of [`LEVELS`] grids whose cells are as large as it is: it touches four cells at most, and a position is
//! in one cell of each grid.

use std::ops::Range;

use crate::Result;
use crate::index::{By, IndexTerm};
use heronry_xmpp::xep::iot;
use heronry_xmpp::xml::Element;

/// Cells are 360° wide at level 0, and half as wide at each next one: about 5 km at the last.
pub(super) const LEVELS: u8 = 14;

/// A box that spans more degrees of latitude is searched by latitude alone.
const BANDS_MAX: f64 = 16.0;

/// Degrees of WGS 84, and metres.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Position {
    #[prost(double, tag = "1")]
    pub(crate) lat: f64,
    #[prost(double, tag = "2")]
    pub(crate) lon: f64,
    #[prost(double, optional, tag = "3")]
    pub(crate) alt: Option<f64>,
}

impl Position {
    /// Reads the attributes of these names. Some clients end the name of a longitude with `g`.
    pub(super) fn parse(element: &Element, [lat, lon, alt]: [&str; 3]) -> Result<Self> {
        let degrees =
            |name: &str, max: f64| match iot::number(element, name)?.or(iot::number(element, &format!("{name}g"))?) {
                Some(degrees) if degrees.abs() <= max => Ok(degrees),
                Some(_) => Err(iot::malformed(format!("{name} is not between -{max} and {max}"))),
                None => Err(iot::missing(element, name)),
            };
        Ok(Self {
            lat: degrees(lat, 90.0)?,
            lon: degrees(lon, 180.0)?,
            alt: iot::number(element, alt)?,
        })
    }

    pub(super) fn onto(self, mut element: Element) -> Element {
        if let Some(alt) = self.alt {
            element.set_attr("alt", alt.to_string());
        }
        element
            .with_attr("lat", self.lat.to_string())
            .with_attr("lon", self.lon.to_string())
    }

    pub(crate) fn terms(self, domain: &str) -> [IndexTerm; 2] {
        [
            IndexTerm::new(By::Latitude).text(domain).number(self.lat),
            IndexTerm::new(By::Band)
                .text(domain)
                .number(self.lat.floor())
                .number(self.lon),
        ]
    }

    pub(super) fn cell(self, domain: &str, level: u8) -> IndexTerm {
        let [column, row] =
            [self.lon + 180.0, self.lat + 90.0].map(|degrees| (degrees / cell_size(level)) as u16 % (1 << level));
        IndexTerm::new(By::Cell)
            .text(domain)
            .bytes(&[level])
            .bytes(&column.to_be_bytes())
            .bytes(&row.to_be_bytes())
    }
}

/// A bounding box with its edges. It crosses the antimeridian when its minimum longitude is the greater one.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Area {
    #[prost(message, required, tag = "1")]
    min: Position,
    #[prost(message, required, tag = "2")]
    max: Position,
}

impl Area {
    pub(super) fn parse(element: &Element) -> Result<Self> {
        let min = Position::parse(element, ["minLat", "minLon", "minAlt"])?;
        let max = Position::parse(element, ["maxLat", "maxLon", "maxAlt"])?;
        if min.lat > max.lat || min.alt.zip(max.alt).is_some_and(|(min, max)| min > max) {
            return Err(iot::malformed("a minimum latitude or altitude is above its maximum"));
        }
        Ok(Self { min, max })
    }

    /// A position without altitude is at every altitude.
    pub(super) fn contains(&self, position: Position) -> bool {
        let altitudes = self.min.alt.unwrap_or(f64::MIN)..=self.max.alt.unwrap_or(f64::MAX);
        (self.min.lat..=self.max.lat).contains(&position.lat)
            && self
                .longitudes()
                .iter()
                .any(|(west, east)| (*west..=*east).contains(&position.lon))
            && position.alt.is_none_or(|alt| altitudes.contains(&alt))
    }

    /// Ranges of the index that hold all positions in it, in one or two ways.
    pub(super) fn sources(&self, domain: &str) -> Vec<Vec<Range<IndexTerm>>> {
        let between = |term: IndexTerm, (low, high)| term.clone().number(low)..term.number(high).end();
        let by_latitude = vec![between(
            IndexTerm::new(By::Latitude).text(domain),
            (self.min.lat, self.max.lat),
        )];
        if self.max.lat - self.min.lat > BANDS_MAX {
            return vec![by_latitude];
        }
        let by_band = (self.min.lat.floor() as i32..=self.max.lat.floor() as i32).flat_map(|band| {
            self.longitudes()
                .into_iter()
                .map(move |span| between(IndexTerm::new(By::Band).text(domain).number(band.into()), span))
        });
        vec![by_band.collect(), by_latitude]
    }

    /// The cells of its corners, which are all that it touches.
    pub(super) fn cells(&self, domain: &str) -> [IndexTerm; 4] {
        let width: f64 = self.longitudes().iter().map(|(west, east)| east - west).sum();
        // With a margin for rounding.
        let extent = width.max(self.max.lat - self.min.lat) * 1.001;
        let level = (0..LEVELS).rfind(|level| cell_size(*level) >= extent).unwrap_or(0);
        let Self { min, max } = *self;
        [
            min,
            max,
            Position { lat: max.lat, ..min },
            Position { lat: min.lat, ..max },
        ]
        .map(|corner| corner.cell(domain, level))
    }

    fn longitudes(&self) -> Vec<(f64, f64)> {
        match self.min.lon <= self.max.lon {
            true => vec![(self.min.lon, self.max.lon)],
            false => vec![(self.min.lon, 180.0), (-180.0, self.max.lon)],
        }
    }
}

fn cell_size(level: u8) -> f64 {
    360.0 / f64::from(1u32 << level)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_indexes_find_a_position_within_a_box(
            (south, west) in (-90.0..89.0, prop_oneof![-180.0..180.0, 179.0..180.0]),
            (scale, x, y) in (0..16, 0.01..0.99, 0.01..0.99),
        ) {
            let size = 359.0 / f64::from(1 << scale);
            let at = |x: f64, y: f64| Position { lat: f64::min(south + y * size, 90.0), lon: (west + x * size + 180.0) % 360.0 - 180.0, alt: None };
            let (area, position) = (Area { min: at(0.0, 0.0), max: at(1.0, 1.0) }, at(x, y));
            prop_assert!(area.contains(position) && !area.contains(at(1.001, y)));
            prop_assert_eq!((0..LEVELS).filter(|level| area.cells("d").contains(&position.cell("d", *level))).count(), 1);
            for source in area.sources("d") {
                prop_assert_eq!(source.iter().filter(|range| position.terms("d").iter().any(|term| range.contains(term))).count(), 1);
            }
        }
    }
}
