//! XEP-0346: Form Discovery and Publishing: forms to fill in are items of nodes `fdp/template/…`, completed ones of
//! `fdp/submitted/…`.
//!
//! All of it is plain pubsub; a service only advertises that it may be used so.

use heronry_xmpp::spec::Spec;

/// The type of a service's additional identity (§3).
pub const IDENTITY_TYPE: &str = "urn:xmpp:fdp:0";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0346",
    title: "Form Discovery and Publishing",
    version: "0.2",
    host_features: &[],
    account_features: &[],
};
