//! Quotas as operators write them, in options and in files. An error says what was expected.

use bytesize::ByteSize;
use heronry_broker::domains::Quotas;

/// The value that takes a quota away.
const UNLIMITED: &str = "unlimited";

/// A quota of connections or topics.
pub fn number(text: &str) -> Result<u64, String> {
    quota(text, |text| text.parse().ok(), "a whole number")
}

/// A quota of messages in a second.
pub fn rate(text: &str) -> Result<u64, String> {
    quota(
        text,
        |text| text.parse().ok().filter(|rate| *rate > 0),
        "a whole number from 1",
    )
}

/// A quota of bytes.
pub fn size(text: &str) -> Result<u64, String> {
    quota(
        text,
        |text| text.parse().ok().map(|size: ByteSize| size.as_u64()),
        "a size such as 10GiB",
    )
}

fn quota(text: &str, parse: impl FnOnce(&str) -> Option<u64>, expected: &str) -> Result<u64, String> {
    match text.trim() {
        text if text.eq_ignore_ascii_case(UNLIMITED) => Ok(Quotas::UNLIMITED),
        text => parse(text).ok_or_else(|| format!("expected {expected}, or `{UNLIMITED}`")),
    }
}
