//! Places on the earth (RFC 5870), and the cells of an index of them.
//!
//! A cell's name is a text of hexadecimal digits. Each digit cuts latitude and longitude into four, so a cell's name
//! begins with the names of all cells that it is in, and an area is a few ranges of names.

use std::collections::BTreeSet;

/// Digits of the cell that a place is in: a cell of some metres.
const DIGITS: u32 = 12;

/// Metres of a degree of latitude.
const METRES_PER_DEGREE: f64 = 111_320.0;

/// The mean radius of the earth in metres.
const EARTH: f64 = 6_371_009.0;

/// A place, in degrees (WGS-84).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct GeoPoint {
    latitude: f64,
    longitude: f64,
}

/// The points within a distance of a centre.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Area {
    centre: GeoPoint,
    /// In metres.
    radius: f64,
}

impl GeoPoint {
    /// Parses a `geo` URI; an altitude and parameters are ignored.
    pub(crate) fn parse(uri: &str) -> Option<Self> {
        let (coordinates, _) = uri.split_once(';').unwrap_or((uri, ""));
        let mut numbers = coordinates.strip_prefix("geo:")?.split(',').map(str::parse::<f64>);
        let point = Self {
            latitude: numbers.next()?.ok()?,
            longitude: numbers.next()?.ok()?,
        };
        let is_on_earth = point.latitude.abs() <= 90.0 && point.longitude.abs() <= 180.0;
        (is_on_earth && numbers.all(|altitude| altitude.is_ok())).then_some(point)
    }

    /// The cell that contains the point.
    pub(crate) fn cell(self) -> String {
        self.cell_of(DIGITS)
    }

    fn cell_of(self, digits: u32) -> String {
        let parts = f64::from(1u32 << (2 * DIGITS));
        // A float that is too big for an integer is the biggest one.
        let cut = |share: f64| ((share * parts) as u32).min((1 << (2 * DIGITS)) - 1);
        let (north, east) = (
            cut((self.latitude + 90.0) / 180.0),
            cut((self.longitude + 180.0) / 360.0),
        );
        let digit = |at: u32| {
            let shift = 2 * (DIGITS - 1 - at);
            char::from_digit((north >> shift & 3) << 2 | (east >> shift & 3), 16)
        };
        (0..digits).filter_map(digit).collect()
    }

    /// The distance along the surface, in metres.
    fn distance(self, other: Self) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let east = (other.longitude - self.longitude).to_radians();
        let half = ((to - from) / 2.0).sin().powi(2) + from.cos() * to.cos() * (east / 2.0).sin().powi(2);
        2.0 * EARTH * half.sqrt().min(1.0).asin()
    }
}

impl Area {
    /// Reads a `geo` URI whose uncertainty (RFC 5870 §3.4.3) is the distance in metres: `geo:48.2010,16.3695;u=500`.
    pub(crate) fn parse(uri: &str) -> Option<Self> {
        let parameters = uri.split(';').skip(1);
        let radius = parameters.filter_map(|parameter| parameter.strip_prefix("u=")).next()?;
        let radius = radius.parse::<f64>().ok().filter(|radius| *radius >= 0.0)?;
        Some(Self {
            centre: GeoPoint::parse(uri)?,
            radius,
        })
    }

    /// Whether a point is in the area.
    pub(crate) fn contains(&self, point: GeoPoint) -> bool {
        self.centre.distance(point) <= self.radius
    }

    /// Up to four cells that cover the area.
    pub(crate) fn cells(&self) -> BTreeSet<String> {
        let north = self.radius / METRES_PER_DEGREE;
        // Nearest to the pole a degree of longitude is shortest.
        let nearest = (self.centre.latitude.abs() + north).min(90.0);
        let east = north / nearest.to_radians().cos().max(1e-9);
        let fits = |digits: &u32| {
            let cells = f64::from(1u32 << (2 * digits));
            180.0 / cells >= 2.0 * north && 360.0 / cells >= 2.0 * east
        };
        let digits = (0..=DIGITS).rev().find(fits).unwrap_or(0);
        let corner = |up: f64, right: f64| {
            let longitude = self.centre.longitude + right * east;
            GeoPoint {
                latitude: (self.centre.latitude + up * north).clamp(-90.0, 90.0),
                longitude: (longitude + 540.0).rem_euclid(360.0) - 180.0,
            }
        };
        let corners = [
            corner(1.0, 1.0),
            corner(1.0, -1.0),
            corner(-1.0, 1.0),
            corner(-1.0, -1.0),
        ];
        corners.into_iter().map(|corner| corner.cell_of(digits)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read() {
        for uri in [
            "geo:48.2010,16.3695",
            "geo:48.2010,16.3695,183;crs=wgs84",
            "geo:-90,180",
        ] {
            assert!(GeoPoint::parse(uri).is_some(), "{uri}");
        }
        for uri in [
            "48.2,16.3",
            "geo:48.2",
            "geo:91,0",
            "geo:0,181",
            "geo:a,b",
            "geo:NaN,0",
            "geo:1,2,x",
        ] {
            assert_eq!(GeoPoint::parse(uri), None, "{uri}");
        }
        assert_eq!(Area::parse("geo:48.2,16.3"), None);
    }

    #[test]
    fn what_is_in_an_area_is_in_its_cells() {
        // Vienna, the date line, the equator at Greenwich, a pole, everywhere.
        for uri in [
            "geo:48.2010,16.3695;u=500",
            "geo:-17,179.999;u=1000",
            "geo:0,0;u=50",
            "geo:89.9999,20;u=200",
            "geo:10,10;u=30000000",
        ] {
            let area = Area::parse(uri).expect("an area");
            let cells = area.cells();
            assert!(!cells.is_empty() && cells.len() <= 4, "{cells:?}");
            let mut within = 0;
            for step in 0..4000u32 {
                let (up, right) = (f64::from(step % 63) / 31.0 - 1.0, f64::from(step / 63) / 31.0 - 1.0);
                let north = area.radius / METRES_PER_DEGREE;
                let longitude = area.centre.longitude + right * (north * 3.0).min(180.0);
                let place = GeoPoint {
                    latitude: (area.centre.latitude + up * north).clamp(-90.0, 90.0),
                    longitude: (longitude + 540.0).rem_euclid(360.0) - 180.0,
                };
                if area.contains(place) {
                    within += 1;
                    let cell = place.cell();
                    assert!(cells.iter().any(|known| cell.starts_with(known)), "{uri} {place:?}");
                }
            }
            assert!(within > 100, "{uri}: {within}");
        }
    }
}
