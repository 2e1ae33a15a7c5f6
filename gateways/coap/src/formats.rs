//! Content formats: CoAP's numbers for media types (RFC 7252 §12.3).

pub(crate) const TEXT: u32 = 0;
pub(crate) const LINKS: u32 = 40;
pub(crate) const OCTETS: u32 = 42;
pub(crate) const JSON: u32 = 50;

/// Followed by the number, for formats that are not in the table, so that other CoAP clients get the same number.
const UNNAMED: &str = "application/octet-stream; ct=";

const NAMES: [(u32, &str); 16] = [
    (TEXT, "text/plain"),
    (21, "image/gif"),
    (22, "image/jpeg"),
    (23, "image/png"),
    (LINKS, "application/link-format"),
    (41, "application/xml"),
    (OCTETS, "application/octet-stream"),
    (47, "application/exi"),
    (JSON, "application/json"),
    (60, "application/cbor"),
    (110, "application/senml+json"),
    (112, "application/senml+cbor"),
    (310, "application/senml+xml"),
    (11542, "application/vnd.oma.lwm2m+tlv"),
    (11543, "application/vnd.oma.lwm2m+json"),
    (11544, "application/vnd.oma.lwm2m+cbor"),
];

pub(crate) fn media_type(format: u32) -> String {
    let known = NAMES.iter().find(|(number, _)| *number == format);
    known.map_or_else(|| format!("{UNNAMED}{format}"), |(_, name)| (*name).to_owned())
}

/// The number of a media type; that of `application/octet-stream` if it has none.
pub(crate) fn number(media_type: &str) -> u32 {
    if let Some(number) = media_type.strip_prefix(UNNAMED) {
        return number.parse::<u16>().map_or(OCTETS, u32::from);
    }
    let essence = media_type.split(';').next().unwrap_or_default().trim();
    let known = NAMES.iter().find(|(_, name)| name.eq_ignore_ascii_case(essence));
    known.map_or(OCTETS, |(number, _)| *number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_survives_the_round_trip() {
        assert!((0..=0xffff).all(|format| number(&media_type(format)) == format));
        assert_eq!(number("Text/Plain; charset=utf-8"), TEXT);
        assert_eq!(number("video/mp4"), OCTETS);
    }
}
