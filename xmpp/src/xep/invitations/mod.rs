//! Invitations: the token that authorizes a registration (XEP-0445) or a subscription (XEP-0379).

use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of `<preauth/>`.
pub const NS: &str = "urn:xmpp:pars:0";

/// The namespace of the stream feature (XEP-0445 §3).
pub const NS_FEATURE: &str = "urn:xmpp:ibr-token:0";

/// The namespace of that feature in early versions of XEP-0401, which deployed clients look for.
pub const NS_LEGACY_FEATURE: &str = "urn:xmpp:invite";

/// XEP-0401.
pub static SPEC: Spec = Spec {
    document: "XEP-0401",
    title: "Ad-hoc Account Invitation Generation",
    version: "0.6.0",
    host_features: &[],
    account_features: &[],
};

/// XEP-0445.
pub static SPEC_REGISTRATION: Spec = Spec {
    document: "XEP-0445",
    title: "Pre-Authenticated In-Band Registration",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The element that presents a token.
pub fn preauth(token: &str) -> Element {
    Element::new("preauth", NS).with_attr("token", token)
}

/// The token that a stanza presents.
pub fn token(stanza: &Element) -> Option<&str> {
    stanza.child("preauth", NS)?.attr("token")
}
