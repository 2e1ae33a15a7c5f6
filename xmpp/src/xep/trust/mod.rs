//! Trust provider (`urn:heronry:trust:0`): identities, contracts and statements (`docs/access/trust.md`).
//!
//! The provider of a domain is `trust.DOMAIN`. A [`Request`] is an iq whose element has the request's name, and JSON as its
//! text. What somebody vouches for is a [`Document`]: canonical JSON (RFC 8785), signed as a JWS (RFC 7515).

mod contracts;
mod identities;
pub mod jose;
pub mod requests;
mod statements;
mod terms;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::date_time::{date_time, parse_date_time};
use crate::jid::BareJid;
use crate::stanza::{IqType, StanzaError};
use crate::xml::Element;

pub use contracts::{AttestedContract, Consent, Contract, ContractStatus, ContractSummary};
pub use identities::{Application, AttestedIdentity, AttestedProperties, Identity, IdentityStatus};
pub use jose::{Document, Invalid, Jwk, Jws, KeyPair, KeySet, ProviderKey};
pub use statements::{Statement, StatementLine};
pub use terms::{Decimal, Grant, GrantedAction, GrantedNode, Price, Proposal, Rate, Template, Terms};

/// The namespace of requests, answers and notifications.
pub const NS: &str = "urn:heronry:trust:0";

/// What the address of a provider has before its domain.
pub const LABEL: &str = "trust.";

/// The provider of a domain; `None` if that is no domain.
pub fn provider_of(domain: &str) -> Option<BareJid> {
    BareJid::new(None, &format!("{LABEL}{domain}")).ok()
}

/// The domain whose provider keeps an identity or a contract. An id is 32 hexadecimal digits, `@` and that domain.
pub fn domain_of_id(id: &str) -> Option<&str> {
    let (digits, domain) = id.split_once('@')?;
    let is_hex = digits.len() == 32 && digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    (is_hex && BareJid::parse(domain).is_ok_and(|parsed| parsed.domain() == domain)).then_some(domain)
}

/// A request to a provider.
pub trait Request: Serialize + DeserializeOwned {
    /// The name of its element, and of that in the result.
    const NAME: &'static str;
    /// The type of its iq.
    const TYPE: IqType;
    /// The content of the result.
    type Answer: Serialize + DeserializeOwned;

    /// The payload of the iq.
    fn to_element(&self) -> Element {
        element(Self::NAME, self)
    }
}

/// An element of [`NS`] with a value as its text.
pub fn element(name: &str, value: &impl Serialize) -> Element {
    let json = serde_json::to_string(value).expect("the keys of all maps are strings");
    // JSON escapes the other characters that XML lacks.
    let json = json.replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff");
    Element::new(name.to_owned(), NS).with_text(json)
}

/// The value in such an element. One without text is an empty object.
///
/// # Errors
/// `bad-request`, with what is wrong.
pub fn content<T: DeserializeOwned>(element: &Element) -> Result<T, StanzaError> {
    let text = element.text();
    let json = Some(text.trim_start_matches('\u{feff}').trim()).filter(|text| !text.is_empty());
    serde_json::from_str(json.unwrap_or("{}")).map_err(|error| {
        let error: String = error
            .to_string()
            .chars()
            .filter(|it| *it < '\u{fffe}' && !it.is_control())
            .take(400)
            .collect();
        StanzaError::bad_request().with_text(format!("<{}/> cannot be read: {error}", element.name()))
    })
}

/// The content of `<changed/>`, the message by which a provider tells those who rely on something of its new status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase")]
pub enum Changed {
    /// An identity, for its holder, its watchers, and the other parties of the contracts that it has signed.
    Identity {
        /// Its id.
        id: String,
        /// Its status now.
        status: IdentityStatus,
    },
    /// A contract, for its parties. Each signature is a change, too.
    Contract {
        /// Its id.
        id: String,
        /// Its status now.
        status: ContractStatus,
    },
}

impl Changed {
    /// The name of the element.
    pub const NAME: &'static str = "changed";
}

/// A time, in seconds since the Unix epoch. It is written as in RFC 3339, in UTC; a date alone is read as its beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(with = "String", inline))]
#[serde(into = "String", try_from = "String")]
pub struct Time(pub u64);

impl Time {
    /// Seconds of a day.
    pub const DAY: u64 = 86_400;

    /// The second that has a time in microseconds.
    pub const fn of_micros(micros: u64) -> Self {
        Self(micros / 1_000_000)
    }

    /// In microseconds.
    pub const fn micros(self) -> u64 {
        self.0.saturating_mul(1_000_000)
    }

    /// The time that is so many seconds later, or the last of the year 9999.
    #[must_use]
    pub fn plus(self, seconds: u64) -> Self {
        Self(self.0.saturating_add(seconds).min(253_402_300_799))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&date_time(self.micros()))
    }
}

impl std::str::FromStr for Time {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let micros = parse_date_time(text).or_else(|| parse_date_time(&format!("{text}T00:00:00Z")));
        let wrong = || {
            Invalid::new(format!(
                "{text:?} is no time such as 2027-01-31T12:00:00Z or 2027-01-31"
            ))
        };
        micros.map(|micros| Self::of_micros(micros).plus(0)).ok_or_else(wrong)
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        time.to_string()
    }
}

impl TryFrom<String> for Time {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse()
    }
}
