//! XEP-0480: SASL Upgrade Tasks. An account that was imported with keys for one hash function gets the others from a
//! client that knows its password. The elements are here; the negotiation of a stream exchanges them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use zeroize::Zeroizing;

use super::sasl2;
use crate::sasl::{ScramHash, ScramKeys};
use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of the feature, and of the wish.
pub const NS: &str = "urn:xmpp:sasl:upgrade:0";

/// The namespace of what a task for SCRAM exchanges (§3).
pub const NS_SCRAM: &str = "urn:xmpp:scram-upgrade:0";

/// Stream-level: offered within the feature of XEP-0388, not in disco.
pub static SPEC: Spec = Spec {
    document: "XEP-0480",
    title: "SASL Upgrade Tasks",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The name of the task that gives an account keys for this hash function (§2.1).
const fn task(hash: ScramHash) -> &'static str {
    match hash {
        ScramHash::Sha1 => "UPGR-SCRAM-SHA-1",
        ScramHash::Sha256 => "UPGR-SCRAM-SHA-256",
        ScramHash::Sha512 => "UPGR-SCRAM-SHA-512",
    }
}

/// An element of the feature, or of the wish, for this hash function.
pub(crate) fn upgrade(hash: ScramHash) -> Element {
    Element::new("upgrade", NS).with_text(task(hash))
}

/// The hash functions for which a client offers keys in its `<authenticate/>` (§2.2).
pub(crate) fn offered(authenticate: &Element) -> Vec<ScramHash> {
    let names: Vec<String> = authenticate
        .children()
        .filter(|child| child.is("upgrade", NS))
        .map(Element::text)
        .collect();
    let is_named = |hash: &ScramHash| names.iter().any(|name| name.trim() == task(*hash));
    ScramHash::ALL.into_iter().filter(is_named).collect()
}

/// `<continue/>`: the client is asked for keys for this hash function.
pub(crate) fn ask(additional: Option<Element>, hash: ScramHash) -> Element {
    let task = Element::new("task", sasl2::NS).with_text(task(hash));
    Element::new("continue", sasl2::NS)
        .with_children(additional)
        .with_child(Element::new("tasks", sasl2::NS).with_child(task))
}

/// Whether a `<next/>` begins the task for this hash function.
pub(crate) fn begins(next: &Element, hash: ScramHash) -> bool {
    next.attr("task") == Some(task(hash))
}

/// What the client needs to know (§3).
pub(crate) fn salt(salt: &[u8], iterations: u32) -> Element {
    let salt = Element::new("salt", NS_SCRAM)
        .with_attr("iterations", iterations.to_string())
        .with_text(BASE64.encode(salt));
    Element::new("task-data", sasl2::NS).with_child(salt)
}

/// The keys that the client sends: `None` when they are none.
pub(crate) fn keys(task_data: &Element, hash: ScramHash, salt: &[u8], iterations: u32) -> Option<ScramKeys> {
    let text = Zeroizing::new(task_data.child("hash", NS_SCRAM)?.text());
    let salted = Zeroizing::new(BASE64.decode(text.trim()).ok()?);
    ScramKeys::of_salted_password(hash, salt, iterations, &salted).ok()
}
