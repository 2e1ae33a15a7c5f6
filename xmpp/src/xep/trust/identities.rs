//! Identities: a provider's word that a key belongs to an account, and to somebody with certain properties.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Document, Jwk, Jws, Time};

/// What an applicant signs, which proves that it has the key. Other members, such as `iat`, are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Application {
    /// Its bare JID.
    pub account: String,
    /// Its public key.
    pub key: Jwk,
    /// What it says of itself, such as `name`, `organisation`, `country` and `serialNumber`.
    #[serde(default)]
    pub properties: BTreeMap<String, String>,
}

/// What a provider signs when it approves an application. Everybody may have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AttestedIdentity {
    /// The identity's id.
    pub id: String,
    /// The holder's bare JID.
    pub account: String,
    /// The holder's public key.
    pub key: Jwk,
    /// When it was approved.
    pub from: Time,
    /// When it ends.
    pub until: Time,
}

/// What a provider signs beside an [`AttestedIdentity`]. The holder decides who gets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AttestedProperties {
    /// The identity's id.
    pub identity: String,
    /// Those of the application.
    pub properties: BTreeMap<String, String>,
}

impl Document for Application {
    const TYPE: &'static str = "application";
}

impl Document for AttestedIdentity {
    const TYPE: &'static str = "identity";
}

impl Document for AttestedProperties {
    const TYPE: &'static str = "properties";
}

/// The state of an identity. Only an approved one signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum IdentityStatus {
    /// It waits for an operator.
    Applied,
    /// The provider attests it.
    Approved,
    /// An operator has refused it, or none has looked at it in time.
    Rejected,
    /// Its attestation has ended. What it has signed holds.
    Expired,
    /// It is no longer used. What it has signed holds.
    Obsolete,
    /// Others may have its key. The contracts that it has signed have ended.
    Compromised,
    /// Its account was removed. The contracts that it has signed have ended.
    Removed,
}

impl IdentityStatus {
    /// The word for it in JSON.
    pub const fn name(self) -> &'static str {
        [
            "applied",
            "approved",
            "rejected",
            "expired",
            "obsolete",
            "compromised",
            "removed",
        ][self as usize]
    }

    /// Whether what the identity has signed no longer holds.
    pub const fn ends_contracts(self) -> bool {
        matches!(self, Self::Compromised | Self::Removed)
    }
}

/// An identity, as far as the one who asks may know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "TrustIdentity"))]
pub struct Identity {
    /// 32 hexadecimal digits, `@` and the domain.
    pub id: String,
    /// The holder's bare JID.
    pub account: String,
    /// The holder's public key.
    pub key: Jwk,
    /// Its state.
    pub status: IdentityStatus,
    /// When the holder has applied.
    pub applied: Time,
    /// When it has got its status.
    pub changed: Time,
    /// What an operator or the holder has said about that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// When its attestation ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// The provider's signature of the identity, once it is approved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attestation: Option<Jws>,
    /// Absent unless the holder shows them to the one who asks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub properties: Option<BTreeMap<String, String>>,
    /// The provider's signature of those properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attested_properties: Option<Jws>,
    /// The accounts and domains that see the properties, or `*`. Only for the holder and operators.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visible_to: Vec<String>,
}
