//! Documents that are implemented: a line each, from which disco#info, the table of extensions and the DOAP file are
//! computed.

/// What a feature is: its line in disco, in docs/reference/extensions.md and in the DOAP file.
#[derive(Debug)]
pub struct Spec {
    /// The document, such as `XEP-0199` or `RFC 6121`.
    pub document: &'static str,
    /// The document's title.
    pub title: &'static str,
    /// The version of the document that is implemented; empty for an RFC.
    pub version: &'static str,
    /// What the broker's domain advertises (XEP-0030).
    pub host_features: &'static [&'static str],
    /// What an account's bare JID advertises.
    pub account_features: &'static [&'static str],
}
