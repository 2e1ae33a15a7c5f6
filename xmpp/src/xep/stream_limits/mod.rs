//! XEP-0478: Stream Limits Advertisement.

use std::time::Duration;

use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of XEP-0478.
pub const NS: &str = "urn:xmpp:stream-limits:0";

/// XEP-0478.
pub static SPEC: Spec = Spec {
    document: "XEP-0478",
    title: "Stream Limits Advertisement",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The stream feature (§3.1): the size of the largest top-level element, and the silence after which the peer is
/// checked, if it ever is.
pub fn feature(bytes_max: usize, idle: Option<Duration>) -> Element {
    let idle = idle.map(|idle| Element::new("idle-seconds", NS).with_text(idle.as_secs().max(1).to_string()));
    Element::new("limits", NS)
        .with_child(Element::new("max-bytes", NS).with_text(bytes_max.to_string()))
        .with_children(idle)
}

/// The size of the largest top-level element that `<stream:features/>` advertises (§3.1).
pub fn bytes_max(features: &Element) -> Option<usize> {
    let limit = features.child("limits", NS)?.child("max-bytes", NS)?;
    limit.text().trim().parse().ok()
}
