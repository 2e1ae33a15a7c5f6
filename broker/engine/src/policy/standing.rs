//! Standing: the rules with `things`, and the copies of the roles that they and owners' rules name
//! (`docs/decisions/0047-rights-of-owners.md`). The things service decides by them. Not below feature level 23.

use bytes::Bytes;

use super::{Kept, PartyRow};
use crate::devices::conditions::Conditions;
use crate::identity::Identity;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;

/// An entry of `[[rule]]` that has `things`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StandingRow {
    /// The line of the file in which it begins.
    #[prost(uint32, tag = "1")]
    pub line: u32,
    /// It takes away what other such rules give.
    #[prost(bool, tag = "2")]
    pub denies: bool,
    /// Whether it names `read`.
    #[prost(bool, tag = "3")]
    pub reads: bool,
    /// Whether it names `control`.
    #[prost(bool, tag = "4")]
    pub controls: bool,
    /// The accounts for which it holds.
    #[prost(message, repeated, tag = "5")]
    pub who: Vec<PartyRow>,
    /// Those of them for which it does not.
    #[prost(message, repeated, tag = "6")]
    pub except_who: Vec<PartyRow>,
    /// The conditions that a thing has to meet; none for `*`.
    #[prost(string, repeated, tag = "7")]
    pub things: Vec<String>,
    /// It holds against the rules of a thing's owner.
    #[prost(bool, tag = "8")]
    pub despite_owner: bool,
}

/// A [`StandingRow`] with its conditions.
#[derive(Debug)]
pub struct StandingRule {
    /// As it is stored.
    pub row: StandingRow,
    /// `None` if this program cannot read them.
    pub conditions: Option<Conditions>,
}

/// The roles of a domain whose holders all shards know.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SharedRoles {
    /// Each says whether its holders are complete; only then may a rule name it.
    #[prost(btree_map = "string, bool", tag = "1")]
    pub roles: std::collections::BTreeMap<String, bool>,
}

/// The request to share roles. Each shard gets it until it has no `next`, and then once more with `is_complete`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RoleSharing {
    /// A served domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// They may be shared already.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// The `next` of the last answer.
    #[prost(bytes = "bytes", tag = "3")]
    pub from: Bytes,
    /// All shards have gone through their accounts.
    #[prost(bool, tag = "4")]
    pub is_complete: bool,
}

/// The shared roles of one account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeldRoles {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// Those of the account itself.
    #[prost(string, repeated, tag = "2")]
    pub own: Vec<String>,
    /// Those that its last outside login has given.
    #[prost(string, repeated, tag = "3")]
    pub given: Vec<String>,
}

impl SharedRoles {
    /// The key of a shard's row.
    pub fn key(slot: OwnSlot, domain: &str) -> Key {
        shard_key(Table::SharedRoles, slot, domain.as_bytes())
    }
}

impl HeldRoles {
    /// The key of a shard's copy.
    pub fn key(slot: OwnSlot, account: &str) -> Key {
        Kept::Roles.key(slot, account)
    }

    /// The key of an entry in the index of a role's holders; without an account, the prefix of all.
    pub fn holder_key(slot: OwnSlot, domain: &str, role: &str, account: &str) -> Key {
        Kept::Holder.key(slot, &[domain, role, account].join("\0"))
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &String> {
        self.own.iter().chain(&self.given)
    }

    /// Those of one session, which neither gains nor loses one by the login of another.
    pub fn of_session(mut self, identity: Option<&Identity>) -> Self {
        let roles = identity.into_iter().flat_map(|it| &it.roles);
        self.given = roles.filter(|role| !self.own.contains(role)).cloned().collect();
        self
    }
}
