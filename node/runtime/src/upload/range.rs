//! Range requests and conditional requests (RFC 9110 §13, §14).

use std::ops::Range;

use hyper::{HeaderMap, header};

/// What a request wants of a file.
#[derive(Debug)]
pub(super) enum Selection {
    Whole,
    /// Not empty, and within the file.
    Part(Range<u64>),
    Unsatisfiable,
    NotModified,
}

impl Selection {
    /// For a file of `size` bytes. A `Range` that is malformed or has several parts is ignored, as §14.2 allows.
    pub(super) fn of(headers: &HeaderMap, etag: &str, size: u64) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        if text(header::IF_NONE_MATCH).is_some_and(|known| known == "*" || known.contains(etag)) {
            return Self::NotModified;
        }
        let range = text(header::RANGE).filter(|_| text(header::IF_RANGE).is_none_or(|known| known == etag));
        match range.and_then(|range| parse(range, size)) {
            None => Self::Whole,
            Some(range) if range.is_empty() => Self::Unsatisfiable,
            Some(range) => Self::Part(range),
        }
    }
}

fn parse(range: &str, size: u64) -> Option<Range<u64>> {
    match range.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..size.min(last.saturating_add(1)))
        }
    }
}
