//! Identities and contracts, at Heronry's trust providers `trust.DOMAIN` (`docs/access/trust.md`).
//!
//! ```no_run
//! use heronry_client::contracts::{self, requests::GetContract};
//!
//! # async fn example(client: &heronry_client::Client, id: String) -> Result<(), Box<dyn std::error::Error>> {
//! let (party, key) = (client.party(), contracts::read_key(&std::fs::read("office.key")?)?);
//! party.apply(&key, [("organisation".into(), "Traffic office".into())].into(), vec![]).await?;
//!
//! let contract = party.ask(&GetContract { id }).await?;
//! if contract.terms.price.is_none() {
//!     party.sign(&contract, &key).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A private key is only used here: a provider gets the public key and signatures.

mod attested;
mod notice;
mod routing;

use std::collections::BTreeMap;

use heronry_xmpp::{
    stanza::{Condition, IqType},
    xep::trust::{self, NS, domain_of_id, provider_of},
};
use rustls_pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};

use self::requests::{Apply, GetContracts, GetIdentities, GetKeys, GetTemplates, Sign};
use crate::{Client, Request, RequestError, connection::random};

pub use heronry_xmpp::xep::trust::{
    Application, AttestedContract, AttestedIdentity, AttestedProperties, Changed, Consent, Contract, ContractStatus,
    ContractSummary, Decimal, Grant, GrantedAction, GrantedNode, Identity, IdentityStatus, Invalid, Jwk, Jws, KeyPair,
    KeySet, Price, Proposal, ProviderKey, Rate, Statement, StatementLine, Template, Terms, Time, requests,
};

pub use self::{attested::Attested, notice::Notice, routing::PartyRequest};

/// Pages of a list that is read whole. More: [`Error::Invalid`].
const PAGES_MAX: usize = 10_000;

/// An account in its dealings with trust providers. Made by [`Client::party`].
#[derive(Clone, Debug)]
pub struct Party {
    client: Client,
}

/// Why a party has not got what it wanted. `Display` is a sentence for people; it may quote a peer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A provider has refused, or has not answered.
    #[error("the trust provider of {domain} {}", describe(error))]
    Request {
        /// The provider's domain.
        domain: String,
        /// Its refusal, or why there is no answer.
        error: RequestError,
    },
    /// A key, an id, a document or its signature is not what it has to be.
    #[error("{0}")]
    Invalid(String),
}

impl Client {
    /// Identities, contracts and statements of our account.
    pub fn party(&self) -> Party {
        Party { client: self.clone() }
    }
}

impl Party {
    /// Asks the provider that the request [is for](PartyRequest::domain), or else that of our own domain.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask<R: PartyRequest>(&self, request: &R) -> Result<R::Answer, Error> {
        let domain = request.domain()?;
        self.ask_at(domain.as_deref().unwrap_or_else(|| self.own_domain()), request)
            .await
    }

    /// Asks the provider of a domain: for its keys, its templates, or the contracts that it has with us.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask_at<R: trust::Request>(&self, domain: &str, request: &R) -> Result<R::Answer, Error> {
        let provider = provider_of(domain).ok_or_else(|| Error::Invalid(format!("{domain:?} is no domain")))?;
        let iq = match R::TYPE {
            IqType::Get => Request::get(request.to_element()),
            _ => Request::set(request.to_element()),
        };
        let answer = self.client.request(iq.to(provider)).await.and_then(|result| {
            let result = result.filter(|result| result.is(R::NAME, NS));
            let content = result.and_then(|result| trust::content(&result).ok());
            content.ok_or(RequestError::Malformed)
        });
        answer.map_err(|error| Error::Request {
            domain: domain.to_owned(),
            error,
        })
    }

    /// Applies to our own provider for an identity with this key. `visible_to` has the accounts and domains that see the
    /// properties, or `*`. The identity is approved at once if a rule says so, and otherwise waits for an operator.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn apply(
        &self,
        key: &KeyPair,
        properties: BTreeMap<String, String>,
        visible_to: Vec<String>,
    ) -> Result<Identity, Error> {
        let application = key.sign(&Application {
            account: self.account().to_owned(),
            key: key.public(),
            properties,
        })?;
        self.ask(&Apply {
            application,
            visible_to,
        })
        .await
    }

    /// All our identities.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn identities(&self) -> Result<Vec<Identity>, Error> {
        let request = |after| GetIdentities {
            after,
            ..GetIdentities::default()
        };
        self.pages(None, request, |page| (page.identities, page.next)).await
    }

    /// All our contracts at the provider of a domain, or of our own.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn contracts(&self, domain: Option<&str>) -> Result<Vec<ContractSummary>, Error> {
        let request = |after| GetContracts {
            after,
            ..GetContracts::default()
        };
        self.pages(domain, request, |page| (page.contracts, page.next)).await
    }

    /// All templates of the provider of a domain, or of our own.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn templates(&self, domain: Option<&str>) -> Result<Vec<Template>, Error> {
        let request = |after| GetTemplates { after };
        self.pages(domain, request, |page| (page.templates, page.next)).await
    }

    /// Our approved identity with this key; of several, the one that lasts longest.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is none.
    pub async fn identity_of(&self, key: &Jwk) -> Result<Identity, Error> {
        let found = self.identities().await?.into_iter().filter(|it| it.key == *key);
        let is_approved = |identity: &Identity| identity.status == IdentityStatus::Approved;
        let best = found.max_by_key(|it| (is_approved(it), it.until));
        Err(Error::Invalid(match best {
            Some(identity) if is_approved(&identity) => return Ok(identity),
            Some(it) => format!(
                "the identity {} with this key is {}, not approved",
                it.id,
                it.status.name()
            ),
            None => format!("{} has no identity with this key: apply for one", self.account()),
        }))
    }

    /// Signs the terms that the caller has read, in each of our roles that has not, by the [identity](Self::identity_of)
    /// of the key. The signature is of these very terms, whatever `digest` says. After the last one the rights hold.
    /// To sign again changes nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if we have no role or no identity; else as the provider refuses.
    pub async fn sign(&self, contract: &Contract, key: &KeyPair) -> Result<Contract, Error> {
        let (account, terms) = (self.account(), &contract.terms);
        let identity = self.identity_of(&key.public()).await?;
        let (done, open): (Vec<_>, _) = (terms.roles_of(account)).partition(|it| contract.signatures.contains_key(*it));
        let mut signed = None;
        for role in if open.is_empty() { done } else { open } {
            let signature = key.sign(&Consent::to(terms, role, &identity.id)?)?;
            signed = Some(self.ask(&Sign { signature }).await?);
        }
        signed.ok_or_else(|| Error::Invalid(format!("{account} is no party of the contract {}", terms.id)))
    }

    /// [Verifies](Attested::verify) a document with the keys that its providers give now.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is not what they have signed.
    pub async fn verify(&self, document: &Jws) -> Result<Attested, Error> {
        let mut keys = BTreeMap::new();
        for domain in Attested::domains(document)? {
            let of_domain = self.ask_at(&domain, &GetKeys::default()).await?;
            keys.insert(domain, of_domain);
        }
        Attested::verify(document, &keys)
    }

    async fn pages<R: trust::Request, T>(
        &self,
        domain: Option<&str>,
        request: impl Fn(Option<String>) -> R,
        open: impl Fn(R::Answer) -> (Vec<T>, Option<String>),
    ) -> Result<Vec<T>, Error> {
        let (domain, mut all, mut after) = (domain.unwrap_or_else(|| self.own_domain()), Vec::new(), None);
        for _ in 0..PAGES_MAX {
            let (items, next) = open(self.ask_at(domain, &request(after)).await?);
            all.extend(items);
            if next.is_none() {
                return Ok(all);
            }
            after = next;
        }
        Err(Error::Invalid(format!("the list has more than {PAGES_MAX} pages")))
    }

    fn account(&self) -> &str {
        self.client.options().account.as_str()
    }

    fn own_domain(&self) -> &str {
        self.client.options().account.domain()
    }
}

impl From<Invalid> for Error {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid.to_string())
    }
}

/// A new Ed25519 key as a PKCS #8 document, which the application keeps for [`KeyPair::from_pkcs8`].
pub fn new_key() -> Vec<u8> {
    KeyPair::generate(&mut random)
}

/// Reads a key of Ed25519 or P-256 in PEM, as `heronry party key` and `openssl genpkey` write it.
///
/// # Errors
/// [`Error::Invalid`] if the text has none.
pub fn read_key(pem: &[u8]) -> Result<KeyPair, Error> {
    let none = |_| Error::Invalid("there is no PEM block \"PRIVATE KEY\" (PKCS #8, not encrypted)".to_owned());
    let der = PrivatePkcs8KeyDer::from_pem_slice(pem).map_err(none)?;
    Ok(KeyPair::from_pkcs8(der.secret_pkcs8_der())?)
}

/// The rest of a sentence about a provider.
fn describe(error: &RequestError) -> String {
    let RequestError::Refused(refusal) = error else {
        return format!("has not answered: {error}");
    };
    match (&refusal.text, refusal.condition) {
        (None, Condition::RemoteServerTimeout) => format!("does not answer ({refusal})"),
        (None, Condition::RemoteServerNotFound) => format!("is off, or cannot be reached ({refusal})"),
        // Either our own server says so of the provider, or the provider of its partner.
        (Some(text), Condition::RemoteServerTimeout | Condition::RemoteServerNotFound) => {
            format!("cannot answer: {text} ({refusal})")
        }
        (Some(text), _) => format!("refuses: {text} ({refusal})"),
        (None, _) => format!("refuses ({refusal})"),
    }
}

/// The domain whose provider keeps an id.
fn keeper(id: &str) -> Result<String, Error> {
    let wrong = || {
        Error::Invalid(format!(
            "{id:?} is no id: that is 32 hexadecimal digits, @ and a domain"
        ))
    };
    domain_of_id(id).map(str::to_owned).ok_or_else(wrong)
}
