//! Origin patterns (RFC 6454): which web pages may open streams.

use hyper::Uri;

/// An entry of `edge.origins`, in the form in which browsers send origins: lower case, without the default port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OriginPattern {
    /// `*`
    Any,
    /// `https://app.example.org`
    Exact(String),
    /// `https://*.example.org`, as the text before and after the asterisk.
    Subdomains(String, String),
}

impl OriginPattern {
    /// `None` when `text` is none of the three forms.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Any);
        }
        let text = text.strip_suffix('/').unwrap_or(text).to_ascii_lowercase();
        text.parse::<Uri>().ok()?;
        let (scheme, host) = text.split_once("://")?;
        let host = match (scheme, host.rsplit_once(':')) {
            ("http", Some((host, "80"))) | ("https", Some((host, "443"))) => host,
            _ => host,
        };
        let parent = host.strip_prefix("*.");
        if parent.unwrap_or(host).contains(['/', '?', '#', '@', '*']) {
            return None;
        }
        Some(match parent {
            Some(parent) => Self::Subdomains(format!("{scheme}://"), format!(".{parent}")),
            None => Self::Exact(format!("{scheme}://{host}")),
        })
    }

    /// Whether it allows the value of an `Origin` header.
    pub fn matches(&self, origin: &[u8]) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(exact) => origin == exact.as_bytes(),
            Self::Subdomains(scheme, parent) => {
                origin.starts_with(scheme.as_bytes()) && origin.ends_with(parent.as_bytes())
            }
        }
    }
}
