//! Attested documents: what providers sign, and its verification, which needs their keys and no connection.

use std::collections::BTreeMap;

use heronry_xmpp::xep::trust::Document;

use super::{AttestedContract, AttestedIdentity, AttestedProperties, Error, Jws, KeySet, Statement, keeper};

/// A document that the provider of its [id](Self::id) has signed. An identity or a contract may have ended since: its
/// provider knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attested {
    /// A key belongs to an account.
    Identity(AttestedIdentity),
    /// The holder of an identity has these properties.
    Properties(AttestedProperties),
    /// All parties have signed these terms.
    Contract(Box<AttestedContract>),
    /// A contract was used so often.
    Statement(Statement),
}

impl Attested {
    /// Checks a document with the keys of providers, by their domain. Of a contract it also checks the signature and the
    /// identity of each party.
    ///
    /// # Errors
    /// [`Error::Invalid`] if keys are missing, or any byte is not as it was signed.
    pub fn verify(document: &Jws, keys: &BTreeMap<String, KeySet>) -> Result<Self, Error> {
        let claimed = Self::unverified(document)?;
        let domain = keeper(claimed.id())?;
        let missing = || Error::Invalid(format!("the keys of the provider of {domain} are missing"));
        let own = keys.get(&domain).ok_or_else(missing)?;
        Ok(match claimed {
            Self::Identity(identity) if identity.account.split_once('@').is_none_or(|it| it.1 != domain) => {
                let sentence = format!("the provider of {domain} cannot attest {:?}", identity.account);
                return Err(Error::Invalid(sentence));
            }
            Self::Identity(_) => Self::Identity(own.verify(document)?),
            Self::Properties(_) => Self::Properties(own.verify(document)?),
            Self::Contract(_) => Self::Contract(AttestedContract::verify(document, |domain| keys.get(domain))?.into()),
            Self::Statement(_) => Self::Statement(own.verify(document)?),
        })
    }

    /// The id of the identity or the contract that it is about.
    pub fn id(&self) -> &str {
        match self {
            Self::Identity(identity) => &identity.id,
            Self::Properties(properties) => &properties.identity,
            Self::Contract(contract) => &contract.terms.id,
            Self::Statement(statement) => &statement.contract,
        }
    }

    /// The domains whose keys a document needs, each once.
    pub(super) fn domains(document: &Jws) -> Result<Vec<String>, Error> {
        let claimed = Self::unverified(document)?;
        let mut domains = vec![keeper(claimed.id())?];
        if let Self::Contract(contract) = claimed {
            for identity in contract.identities.values() {
                domains.push(keeper(&identity.unverified::<AttestedIdentity>()?.id)?);
            }
        }
        domains.sort_unstable();
        domains.dedup();
        Ok(domains)
    }

    fn unverified(document: &Jws) -> Result<Self, Error> {
        Ok(match document.unverified_json()?["type"].as_str() {
            Some(AttestedIdentity::TYPE) => Self::Identity(document.unverified()?),
            Some(AttestedProperties::TYPE) => Self::Properties(document.unverified()?),
            Some(AttestedContract::TYPE) => Self::Contract(Box::new(document.unverified()?)),
            Some(Statement::TYPE) => Self::Statement(document.unverified()?),
            _ => {
                let sentence = "the signed text is no identity, properties, contract or statement";
                return Err(Error::Invalid(sentence.to_owned()));
            }
        })
    }
}
