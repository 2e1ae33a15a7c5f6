//! Bidirectional server-to-server connections (XEP-0288): one stream carries stanzas both ways.

use crate::spec::Spec;
use crate::xml::Element;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0288",
    title: "Bidirectional Server-to-Server Connections",
    version: "1.0.1",
    host_features: &[],
    account_features: &[],
};

/// The namespace of the request.
pub const NS: &str = "urn:xmpp:bidi";

const NS_FEATURE: &str = "urn:xmpp:features:bidi";

/// The stream feature (§2.1).
pub fn feature() -> Element {
    Element::new("bidi", NS_FEATURE)
}

/// Whether `<stream:features/>` has the feature.
pub fn is_offered(features: &Element) -> bool {
    features.child("bidi", NS_FEATURE).is_some()
}

/// The request of the initiating server, which has no answer (§2.2).
pub fn request() -> Element {
    Element::new("bidi", NS)
}
