//! Contracts: terms, the parties' signatures of them, and the provider's attestation of both.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AttestedIdentity, Document, Invalid, Jws, KeySet, Terms, Time, domain_of_id};

/// What a party signs. Other members, such as `iat`, are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Consent {
    /// The contract's id.
    pub contract: String,
    /// The [digest](Terms::digest) of its terms.
    pub terms: String,
    /// The party's role.
    pub role: String,
    /// The id of the identity whose key signs.
    pub identity: String,
}

impl Consent {
    /// The consent to these terms. The digest is computed here, so it is of what the signer has read.
    ///
    /// # Errors
    /// The terms are not canonical.
    pub fn to(terms: &Terms, role: &str, identity: &str) -> Result<Self, Invalid> {
        Ok(Self {
            contract: terms.id.clone(),
            terms: terms.digest()?,
            role: role.to_owned(),
            identity: identity.to_owned(),
        })
    }

    /// Checks a signature: by the key of this identity, of these terms, in a role that its account has.
    ///
    /// # Errors
    /// A sentence about the first that does not hold.
    pub fn verify(signature: &Jws, terms: &Terms, identity: &AttestedIdentity) -> Result<Self, Invalid> {
        let consent: Self = signature.verify(&identity.key)?;
        if consent != Self::to(terms, &consent.role, &identity.id)? {
            return Err(Invalid::new(
                "the signature is of other terms than those of this contract",
            ));
        }
        match terms.parties.get(&consent.role) == Some(&identity.account) {
            true => Ok(consent),
            false => Err(Invalid::new(format!(
                "{} is not the party {:?}",
                identity.account, consent.role
            ))),
        }
    }
}

/// What the provider signs after the last party. With the providers' keys it proves the whole contract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AttestedContract {
    /// What was agreed.
    pub terms: Terms,
    /// The signed [`Consent`] of each role.
    pub signatures: BTreeMap<String, Jws>,
    /// The [`AttestedIdentity`] of each role, signed by the provider of its domain.
    pub identities: BTreeMap<String, Jws>,
    /// When the last party has signed.
    pub signed: Time,
}

impl AttestedContract {
    /// Checks an attestation with all signatures and identities in it. `keys_of` gives the keys of a domain's provider.
    ///
    /// # Errors
    /// A sentence about the first that does not hold.
    pub fn verify<'k>(attestation: &Jws, keys_of: impl Fn(&str) -> Option<&'k KeySet>) -> Result<Self, Invalid> {
        let keys_for = |id: &str| {
            let domain = domain_of_id(id).ok_or_else(|| Invalid::new(format!("{id:?} is no id")))?;
            keys_of(domain).ok_or_else(|| Invalid::new(format!("the keys of the provider of {domain} are missing")))
        };
        let contract: Self = keys_for(&attestation.unverified::<Self>()?.terms.id)?.verify(attestation)?;
        for (role, account) in &contract.terms.parties {
            let missing = || Invalid::new(format!("the party {role:?} has not signed"));
            let (signature, identity) = contract
                .signatures
                .get(role)
                .zip(contract.identities.get(role))
                .ok_or_else(missing)?;
            let identity: AttestedIdentity =
                keys_for(&identity.unverified::<AttestedIdentity>()?.id)?.verify(identity)?;
            let is_of_own_provider = domain_of_id(&identity.id) == account.split_once('@').map(|(_, domain)| domain);
            if Consent::verify(signature, &contract.terms, &identity)?.role != *role || !is_of_own_provider {
                return Err(missing());
            }
        }
        Ok(contract)
    }
}

impl Document for Consent {
    const TYPE: &'static str = "consent";
}

impl Document for AttestedContract {
    const TYPE: &'static str = "contract";
}

/// The state of a contract. Only an active one gives rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum ContractStatus {
    /// Not all parties have signed.
    Proposed,
    /// All have, and its time has not come.
    Signed,
    /// It decides.
    Active,
    /// Its time is over, or it was not signed in time.
    Expired,
    /// Its last use was made.
    Exhausted,
    /// A party or an operator has ended it, an identity was compromised, or an account removed.
    Ended,
}

impl ContractStatus {
    /// The word for it in JSON.
    pub const fn name(self) -> &'static str {
        ["proposed", "signed", "active", "expired", "exhausted", "ended"][self as usize]
    }

    /// Whether it will never give a right again.
    pub const fn is_over(self) -> bool {
        matches!(self, Self::Expired | Self::Exhausted | Self::Ended)
    }
}

/// A contract, as its parties and operators see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Contract {
    /// What is agreed.
    pub terms: Terms,
    /// The [digest](Terms::digest) of the terms.
    pub digest: String,
    /// Its state.
    pub status: ContractStatus,
    /// When it has got its status.
    pub changed: Time,
    /// Why it is over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The bare JID that has proposed it, or the domain for an operator.
    pub proposer: String,
    /// The signed consent of each role that has signed.
    pub signatures: BTreeMap<String, Jws>,
    /// The attestation of the identity by which each of them has.
    pub identities: BTreeMap<String, Jws>,
    /// The provider's signature of all that, from the last signature on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attestation: Option<Jws>,
    /// The uses so far.
    pub used: u64,
}

/// A contract in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ContractSummary {
    /// Its id.
    pub id: String,
    /// The title of its terms.
    pub title: String,
    /// Its state.
    pub status: ContractStatus,
    /// The bare JID for each role.
    pub parties: BTreeMap<String, String>,
    /// The roles that have not signed.
    pub unsigned: Vec<String>,
    /// When the rights begin.
    pub from: Time,
    /// When they end.
    pub until: Time,
    /// The uses so far.
    pub used: u64,
    /// Its limit of uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u64>,
}
