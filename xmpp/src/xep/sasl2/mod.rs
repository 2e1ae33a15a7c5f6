//! XEP-0388: Extensible SASL Profile. Its elements are here; what they do is done by the negotiation of a stream
//! ([`crate::stream`]).

use sha2::{Digest as _, Sha256};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of every element here, and of the stream feature.
pub const NS: &str = "urn:xmpp:sasl:2";

/// Stream-level: offered as a stream feature, not in disco.
pub static SPEC: Spec = Spec {
    document: "XEP-0388",
    title: "Extensible SASL Profile",
    version: "1.0.4",
    host_features: &[],
    account_features: &[],
};

/// The longest `id` of a `<user-agent/>` in bytes. It should be a UUID; some clients have other names for themselves.
const ID_BYTES_MAX: usize = 256;

/// One installation of a client, by what it says of itself (§2.3). Nobody else is to learn that, so it is known here by
/// a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserAgent(pub [u8; 16]);

impl UserAgent {
    /// The one with this `id`; `None` when that is empty or too long to be one.
    pub fn new(id: &str) -> Option<Self> {
        let hash = Sha256::digest(id.as_bytes());
        let proper = (1..=ID_BYTES_MAX).contains(&id.len());
        hash.first_chunk().copied().map(Self).filter(|_| proper)
    }

    /// The one that sent this `<authenticate/>`, if it says who it is.
    pub(crate) fn of(authenticate: &Element) -> Option<Self> {
        authenticate.child("user-agent", NS)?.attr("id").and_then(Self::new)
    }
}

impl fmt::Display for UserAgent {
    /// As operators name it: 32 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl FromStr for UserAgent {
    type Err = ParseIntError;

    /// Reads what an operator was shown.
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u128::from_str_radix(text, 16).map(|number| Self(number.to_be_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_known_by_its_id_and_by_nothing_else() {
        let id = "d4565fa7-4d72-4749-b3d3-740edbf87770";
        let agent = |id: &str| {
            let agent = Element::new("user-agent", NS).with_attr("id", id);
            let software = Element::new("software", NS).with_text("AwesomeXMPP");
            UserAgent::of(&Element::new("authenticate", NS).with_child(agent.with_child(software)))
        };
        assert_eq!(agent(id), UserAgent::new(id));
        assert_ne!(agent(id), agent("other"));
        let named = UserAgent::new("x").unwrap();
        assert_eq!(named.to_string().parse(), Ok(named));
        assert_eq!(agent(""), None);
        assert_eq!(agent(&"x".repeat(257)), None);
        assert_eq!(UserAgent::of(&Element::new("authenticate", NS)), None);
    }
}
