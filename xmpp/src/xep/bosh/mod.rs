//! BOSH (XEP-0124, XEP-0206): the `<body/>` of requests and responses.

mod request;
mod response;

pub use request::{Request, session_id};
pub use response::{Condition, Response, Terms};

use crate::spec::Spec;

/// The namespace of `<body/>`.
pub const NS: &str = "http://jabber.org/protocol/httpbind";

/// The namespace of the attributes that XEP-0206 adds.
pub const NS_XMPP: &str = "urn:xmpp:xbosh";

/// The version of the protocol, major and minor.
pub const VERSION: (u32, u32) = (1, 11);

/// XEP-0124.
pub static SPEC: Spec = Spec {
    document: "XEP-0124",
    title: "Bidirectional-streams Over Synchronous HTTP (BOSH)",
    version: "1.11.2",
    host_features: &[],
    account_features: &[],
};

/// XEP-0206.
pub static SPEC_XMPP: Spec = Spec {
    document: "XEP-0206",
    title: "XMPP Over BOSH",
    version: "1.4",
    host_features: &[],
    account_features: &[],
};
