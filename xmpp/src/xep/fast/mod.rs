//! XEP-0484: Fast Authentication Streamlining Tokens. The elements are here; tokens are made, verified and forgotten by
//! the account's shard, so that none leaves it but for the client it belongs to.

use super::date_time::{date_time, parse_date_time};
use super::sasl2::UserAgent;
use crate::jid::BareJid;
use crate::sasl::{BindingType, Mechanism, TokenAnswer, TokenProof};
use crate::spec::Spec;
use crate::xml::Element;

/// The namespace of every element here, and of the inline feature.
pub const NS: &str = "urn:xmpp:fast:0";

/// Stream-level: offered within the feature of XEP-0388, not in disco.
pub static SPEC: Spec = Spec {
    document: "XEP-0484",
    title: "Fast Authentication Streamlining Tokens",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// What one client wants to do with its tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRequest {
    /// Whose tokens.
    pub account: BareJid,
    /// Which of its clients.
    pub agent: UserAgent,
    /// How the client authenticates.
    pub by: Authenticated,
    /// It wants a token, for the mechanism with this channel binding (§3.2).
    pub wants: Option<Option<BindingType>>,
}

/// How somebody who wants something about a token has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authenticated {
    /// With another mechanism, against this version of the account's credentials.
    Already {
        /// The version.
        version: u64,
    },
    /// With this, if it is right (§3.4).
    Token {
        /// The proof of having the token.
        proof: TokenProof,
        /// Grows with every use of the token: what is not greater than the last one was sent before.
        count: Option<u32>,
        /// The token shall not be good any more (§3.6).
        invalidate: bool,
    },
}

/// What came of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    /// The version of the account's credentials.
    pub version: u64,
    /// For who has proven that it has a token.
    pub answer: Option<TokenAnswer>,
    /// A token for the client.
    pub token: Option<Token>,
}

/// A token on its way to its client.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The secret.
    pub secret: Box<str>,
    /// Until when it is good, in microseconds since the Unix epoch.
    pub expires: u64,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token")
            .field("expires", &self.expires)
            .finish_non_exhaustive()
    }
}

impl Token {
    /// `<token/>` (§3.3)
    pub(crate) fn to_element(&self) -> Element {
        Element::new("token", NS)
            .with_attr("expiry", date_time(self.expires))
            .with_attr("token", &*self.secret)
    }

    /// Reads `<token/>`.
    pub(crate) fn parse(element: &Element) -> Option<Self> {
        Some(Self {
            secret: element.attr("token")?.into(),
            expires: parse_date_time(element.attr("expiry")?)?,
        })
    }
}

/// `<fast/>` and `<request-token/>` as a client sends them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fast {
    /// It authenticates with a token.
    pub(crate) uses: bool,
    pub(crate) count: Option<u32>,
    pub(crate) invalidate: bool,
    /// It wants one, for the mechanism with this channel binding.
    pub(crate) wants: Option<Option<BindingType>>,
}

impl Fast {
    /// Those in an `<authenticate/>`.
    pub(crate) fn of(authenticate: &Element) -> Self {
        let fast = authenticate.child("fast", NS);
        let request = authenticate.child("request-token", NS);
        let mechanism = request
            .and_then(|request| request.attr("mechanism"))
            .and_then(Mechanism::from_name);
        Self {
            uses: fast.is_some(),
            count: fast.and_then(|fast| fast.attr("count")?.parse().ok()),
            invalidate: fast.is_some_and(|fast| matches!(fast.attr("invalidate"), Some("1" | "true"))),
            wants: match mechanism {
                Some(Mechanism::Token { binding }) => Some(binding),
                _ => None,
            },
        }
    }
}

/// The inline feature (§3.1).
pub(crate) fn feature(mechanisms: impl Iterator<Item = Mechanism>) -> Element {
    let mechanism = |mechanism: Mechanism| Element::new("mechanism", NS).with_text(mechanism.name());
    Element::new("fast", NS).with_children(mechanisms.map(mechanism))
}

/// The names of the mechanisms in it.
pub(crate) fn mechanisms(fast: &Element) -> Vec<String> {
    let mechanisms = fast.children().filter(|child| child.is("mechanism", NS));
    mechanisms.map(Element::text).collect()
}
