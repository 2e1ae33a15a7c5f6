//! Twins, Heronry's own elements: a thing accepts the bridge, and control waits for a thing that sleeps.
//!
//! The twin of `lamp@example.org` is `lamp@things.example.org`. It takes sensor data, event and control requests of any
//! generation.

use super::{Generation, NS_HERONRY};
use crate::jid::BareJid;
use crate::xml::Element;

/// The address of the things service of a domain.
pub fn service_of(domain: &str) -> Option<BareJid> {
    BareJid::new(None, &format!("things.{domain}")).ok()
}

/// The address of a thing's twin.
pub fn twin_of(thing: &BareJid) -> Option<BareJid> {
    BareJid::new(thing.local(), service_of(thing.domain())?.domain()).ok()
}

/// For an iq set from a registered thing to the service: the service may read and control it, in this generation, for
/// callers that its owner allows.
pub fn accept_bridge(generation: Generation) -> Element {
    Element::new("bridge", NS_HERONRY).with_attr("generation", generation.name())
}

/// A child of `<set/>` for a twin: the request waits so long for the thing. The result is `<queued id/>`, and a message
/// with `<outcome id/>` follows.
pub fn wait(seconds: u64) -> Element {
    Element::new("wait", NS_HERONRY).with_attr("seconds", seconds.to_string())
}
