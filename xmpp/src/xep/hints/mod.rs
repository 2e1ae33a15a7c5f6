//! XEP-0334: Message Processing Hints. What the sender thinks should become of a message.

use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of XEP-0334.
pub const NS: &str = "urn:xmpp:hints";

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0334",
    title: "Message Processing Hints",
    version: "1.0.0",
    host_features: &[NS],
    account_features: &[],
};

/// What the hints of a message say about storing it. `<no-copy/>` (§4.3) is a matter of [`carbons`](super::carbons).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    /// §4.2: it is not to be kept, also not until somebody can take it.
    pub no_store: bool,
    /// §4.4: it is worth keeping, whatever it looks like.
    pub store: bool,
}

impl Hints {
    /// Those of `message`. An error has none (§5): what it repeats was somebody else's.
    pub fn of(message: &Element) -> Self {
        let has = |name: &str| message.child(name, NS).is_some() && message.attr("type") != Some("error");
        Self {
            no_store: has("no-store"),
            store: has("store"),
        }
    }

    /// §4.1: whether `message` may be kept until it is delivered, but not in an archive.
    pub fn forbid_archive(message: &Element) -> bool {
        message.child("no-permanent-store", NS).is_some()
    }
}
