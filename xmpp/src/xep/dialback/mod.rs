//! Server dialback (XEP-0220): its elements, and its keys (XEP-0185).

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::hex;
use crate::jid::BareJid;
use crate::signer::Signer;
use crate::spec::Spec;
use crate::stanza::{Condition, StanzaError};
use crate::stream::StreamError;
use crate::xml::{CLIENT, Element, escape_attr, escape_text};

/// The documents.
pub static SPECS: [Spec; 3] = [
    spec("XEP-0220", "Server Dialback", "1.1.1"),
    spec("XEP-0185", "Dialback Key Generation and Validation", "1.0"),
    spec("XEP-0344", "Impact of TLS and DNSSEC on Dialback", "0.4"),
];

/// The namespace of the elements. Stream headers bind the prefix `db` to it.
pub const NS: &str = "jabber:server:dialback";

const NS_FEATURE: &str = "urn:xmpp:features:dialback";

/// `<db:result/>` or `<db:verify/>`, as a request or an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dialback {
    /// The domain that sends the element.
    pub from: BareJid,
    /// The domain that receives it.
    pub to: BareJid,
    /// The id of the stream that a `<db:verify/>` is about; `None` for `<db:result/>`.
    pub verifies: Option<Box<str>>,
    /// The request or answer.
    pub content: Content,
}

/// The content of a dialback element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A request to check this key.
    Key(Box<str>),
    /// The key is right.
    Valid,
    /// The key is wrong.
    Invalid,
    /// The key was not checked (§2.5).
    Error(Condition),
}

/// The secret from which all servers of a domain make their keys.
#[derive(Clone)]
pub struct Secret(Signer);

/// The stream feature, with support for dialback errors (§2.4.2).
pub fn feature() -> Element {
    Element::new("dialback", NS_FEATURE).with_child(Element::new("errors", NS_FEATURE))
}

/// Whether `<stream:features/>` has the feature.
pub fn is_offered(features: &Element) -> bool {
    features.child("dialback", NS_FEATURE).is_some()
}

impl Dialback {
    /// Reads an element of the namespace [`NS`].
    ///
    /// # Errors
    /// The stream error for an unknown name or type, and for missing attributes.
    pub fn parse(element: &Element) -> Result<Self, StreamError> {
        let domain = |name| {
            let domain = element.attr(name).and_then(|domain| BareJid::new(None, domain).ok());
            domain.ok_or_else(StreamError::improper_addressing)
        };
        let verifies = match element.name() {
            "result" => None,
            "verify" => Some(element.attr("id").ok_or_else(StreamError::invalid_xml)?.into()),
            _ => return Err(StreamError::unsupported_stanza_type()),
        };
        let content = match element.attr("type") {
            None => Content::Key(element.text().trim().into()),
            Some("valid") => Content::Valid,
            Some("invalid") => Content::Invalid,
            Some("error") => {
                let error = element.children().next().map(StanzaError::from_element);
                Content::Error(error.map_or(Condition::UndefinedCondition, |error| error.condition))
            }
            Some(_) => return Err(StreamError::invalid_xml()),
        };
        Ok(Self {
            from: domain("from")?,
            to: domain("to")?,
            verifies,
            content,
        })
    }

    /// The answer to this request.
    #[must_use]
    pub fn answer(&self, content: Content) -> Self {
        Self {
            from: self.to.clone(),
            to: self.from.clone(),
            verifies: self.verifies.clone(),
            content,
        }
    }

    /// Whether name, domains and id are those of an answer to `request` (§3.1).
    pub fn answers(&self, request: &Self) -> bool {
        (&self.from, &self.to, &self.verifies) == (&request.to, &request.from, &request.verifies)
    }

    /// Appends the element with the prefix `db`, which some servers require (§2).
    pub fn write(&self, out: &mut Vec<u8>) {
        let name = if self.verifies.is_some() { "verify" } else { "result" };
        let mut content = String::new();
        let type_ = match &self.content {
            Content::Key(key) => {
                escape_text(key, &mut content);
                None
            }
            Content::Valid => Some("valid"),
            Content::Invalid => Some("invalid"),
            Content::Error(condition) => {
                StanzaError::from(*condition)
                    .to_element()
                    .write_str(&mut content, CLIENT);
                Some("error")
            }
        };
        let mut tag = format!("<db:{name}");
        let (from, to, id) = (
            Some(self.from.as_str()),
            Some(self.to.as_str()),
            self.verifies.as_deref(),
        );
        for (attribute, value) in [(" from='", from), (" to='", to), (" id='", id), (" type='", type_)] {
            let Some(value) = value else { continue };
            tag.push_str(attribute);
            escape_attr(value, &mut tag);
            tag.push('\'');
        }
        out.extend_from_slice(format!("{tag}>{content}</db:{name}>").as_bytes());
    }
}

impl Secret {
    /// A secret of these random bytes.
    pub fn new(secret: &[u8]) -> Self {
        let hashed = hex::encode(&Sha256::digest(secret));
        Self(Signer::new(hashed.as_bytes()))
    }

    /// The key of a stream from `originating` to `receiving` (XEP-0185 §2).
    pub fn key(&self, receiving: &BareJid, originating: &BareJid, stream_id: &str) -> Box<str> {
        let signed = format!("{receiving} {originating} {stream_id}");
        hex::encode(&self.0.sign(signed.as_bytes())).into()
    }

    /// Whether a `<db:verify/>` request has a key of this secret. Compares in constant time.
    pub fn verifies(&self, request: &Dialback) -> bool {
        let (Some(stream_id), Content::Key(key)) = (&request.verifies, &request.content) else {
            return false;
        };
        let expected = self.key(&request.from, &request.to, stream_id);
        expected.as_bytes().ct_eq(key.as_bytes()).into()
    }
}

const fn spec(document: &'static str, title: &'static str, version: &'static str) -> Spec {
    Spec {
        document,
        title,
        version,
        host_features: &[],
        account_features: &[],
    }
}
