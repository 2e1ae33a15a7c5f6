//! Requests to a provider, and their answers. A [`Proposal`] and a [`Template`] are requests, too.
//!
//! A request about an id goes to the provider of that id's domain. An *operator* is the admin port of that domain.

use serde::{Deserialize, Serialize};

use super::{
    Contract, ContractStatus, ContractSummary, Identity, IdentityStatus, Jws, KeySet, Proposal, Request, Statement,
    Template, Time,
};
use crate::stanza::IqType;

macro_rules! requests {
    ($($request:ident: $name:literal, $type_:ident -> $answer:ty;)*) => {
        $(impl Request for $request {
            const NAME: &'static str = $name;
            const TYPE: IqType = IqType::$type_;
            type Answer = $answer;
        })*
    };
}

requests! {
    GetKeys: "getKeys", Get -> KeySet;
    RotateKey: "rotateKey", Set -> KeySet;
    Apply: "apply", Set -> Identity;
    GetIdentity: "getIdentity", Get -> Identity;
    GetIdentities: "getIdentities", Get -> Identities;
    Approve: "approve", Set -> Identity;
    Reject: "reject", Set -> Identity;
    Obsolete: "obsolete", Set -> Identity;
    Compromised: "compromised", Set -> Identity;
    Show: "show", Set -> Identity;
    Verify: "verify", Get -> Verified;
    Template: "putTemplate", Set -> Template;
    DeleteTemplate: "deleteTemplate", Set -> Template;
    GetTemplates: "getTemplates", Get -> Templates;
    Proposal: "propose", Set -> Contract;
    Sign: "sign", Set -> Contract;
    End: "end", Set -> Contract;
    GetContract: "getContract", Get -> Contract;
    GetContracts: "getContracts", Get -> Contracts;
    GetStatement: "getStatement", Get -> SignedStatement;
}

/// Asks for the provider's public keys. Everybody may.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GetKeys {
    /// Only the key that was in use then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Time>,
}

/// Has the provider sign with a new key from now on. For operators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct RotateKey {}

/// Applies for an identity. For accounts of the provider's domain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "IdentityApplication"))]
pub struct Apply {
    /// The [`Application`](super::Application), signed by its own key.
    pub application: Jws,
    /// The accounts and domains that see the properties, or `*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visible_to: Vec<String>,
}

/// Asks for an identity. Everybody may who knows its id, once it has been approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GetIdentity {
    /// Its id.
    pub id: String,
    /// Whether the sender wants a message at each change of its status.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub watch: bool,
}

/// Lists the sender's identities; an operator gets those of all accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GetIdentities {
    /// Only those of this account, by name or bare JID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Only those in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<IdentityStatus>,
    /// `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The size of the page, up to the provider's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

/// A page of identities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Identities {
    /// In the order of their ids.
    pub identities: Vec<Identity>,
    /// Present if another page may have more, even when this one is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Approves an application. For operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Approve {
    /// The identity's id.
    pub id: String,
    /// When the attestation ends; absent for the provider's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// Refuses an application. For operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Reject {
    /// The identity's id.
    pub id: String,
    /// A sentence for the applicant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Makes an identity obsolete. For its holder and operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Obsolete {
    /// The identity's id.
    pub id: String,
    /// A sentence for those who rely on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Declares an identity compromised, which ends the contracts that it has signed. For its holder and operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Compromised {
    /// The identity's id.
    pub id: String,
    /// A sentence for those who rely on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Replaces the list of those who see the properties of an identity. For its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Show {
    /// The identity's id.
    pub id: String,
    /// Bare JIDs and domains, or `*`.
    pub visible_to: Vec<String>,
}

/// Checks a signature against an identity. Everybody may. A wrong signature is `not-acceptable`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Verify {
    /// The identity's id.
    pub identity: String,
    /// A JWS of any payload.
    pub signature: Jws,
}

/// The answer to a signature that the identity's key has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Verified {
    /// Whether the identity is approved now.
    pub valid: bool,
    /// The identity.
    pub identity: Identity,
}

/// Deletes a template. Contracts that were made from it stay. For operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DeleteTemplate {
    /// Its name.
    pub name: String,
}

/// Lists templates. For those who may propose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GetTemplates {
    /// `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A page of templates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Templates {
    /// In the order of their names.
    pub templates: Vec<Template>,
    /// Present if another page may have more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Signs a contract. For the party. After the last signature, the answer comes when the rights hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Sign {
    /// The [`Consent`](super::Consent), signed by the key of its identity.
    pub signature: Jws,
}

/// Ends a contract or declines a proposal. For parties and operators. The answer comes when the rights are gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct End {
    /// The contract's id.
    pub id: String,
    /// A sentence for the parties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Asks for a contract. For parties and operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GetContract {
    /// The contract's id.
    pub id: String,
}

/// Lists the contracts of which the sender is a party; an operator gets all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GetContracts {
    /// Only those of this party, by name or bare JID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub party: Option<String>,
    /// Only those in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<ContractStatus>,
    /// `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The size of the page, up to the provider's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

/// A page of contracts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Contracts {
    /// In the order of their ids.
    pub contracts: Vec<ContractSummary>,
    /// Present if another page may have more, even when this one is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Asks for a statement of a contract that all have signed. For parties and operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GetStatement {
    /// The contract's id.
    pub id: String,
    /// A year, a month or a day in UTC, such as `2027-01`; absent for the whole contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<String>,
}

/// A statement in its three forms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SignedStatement {
    /// As JSON.
    pub statement: Statement,
    /// The same, signed by the provider.
    pub signature: Jws,
    /// Its lines as CSV, whose digest is in the statement.
    pub csv: String,
}
