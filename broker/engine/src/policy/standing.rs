//! Standing: the rules with `things`, and the copies of the roles that they and owners' rules name
//! (`docs/decisions/0047-rights-of-owners.md`). The things service decides by them. Not below feature level 23.

use bytes::Bytes;
use heronry_xmpp::sasl::is_reserved;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::{Kept, PartyKind, PartyRow, Policies, Subject};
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
    /// Its [mark](Policies::reading_marks).
    mark: u32,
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
    /// Those that its last login has given.
    #[prost(string, repeated, tag = "3")]
    pub given: Vec<String>,
    /// Those that only some of its sessions had then. Where the session is not known, they give no right.
    #[prost(string, repeated, tag = "4")]
    pub disputed: Vec<String>,
}

impl StandingRow {
    /// Whether it is for a bare JID with these roles, as a rule of `domain`.
    pub fn includes(&self, account: &str, domain: &str, has_role: impl Fn(&str) -> bool) -> bool {
        self.includes_by(account, domain, |role, _| has_role(role))
    }

    /// As [`Self::includes`]. A disputed role counts where it takes a right away, and not where it gives one.
    pub fn includes_holder(&self, domain: &str, held: &HeldRoles) -> bool {
        self.includes_by(&held.account, domain, |role, is_exception| {
            match held.disputed.iter().any(|it| it == role) {
                true => self.denies != is_exception,
                false => held.has(role),
            }
        })
    }

    /// `has_role` is also told whether `except_who` names the role.
    fn includes_by(&self, account: &str, domain: &str, has_role: impl Fn(&str, bool) -> bool) -> bool {
        let (local, own) = account.split_once('@').unwrap_or(("", account));
        let is_local = own == domain && !local.is_empty();
        let names = |party: &PartyRow, is_exception| match party.kind() {
            PartyKind::Account if party.name.contains('@') => party.name == account,
            PartyKind::Account => is_local && party.name == local,
            PartyKind::Everybody => is_local,
            PartyKind::Role => has_role(&party.name, is_exception),
            PartyKind::Domain => party.name == own,
            PartyKind::Anonymous | PartyKind::Thing => false,
        };
        !is_reserved(local)
            && self.who.iter().any(|party| names(party, false))
            && !self.except_who.iter().any(|party| names(party, true))
    }
}

impl StandingRule {
    pub(crate) fn new(row: StandingRow) -> Self {
        let effect = StandingRow {
            things: row.things.clone(),
            despite_owner: row.despite_owner,
            ..StandingRow::default()
        };
        Self {
            conditions: Conditions::parse(&row.things).ok(),
            mark: mark(&effect.encode_to_vec(), row.denies),
            row,
        }
    }
}

impl Policies {
    /// A number for each rule about reading things that is for an account of its domain; that of a denial is odd. The
    /// numbers go with a message, because the reader's shard cannot tell which things meet a rule's conditions.
    pub fn reading_marks(&self, account: &str, has_role: impl Fn(&str) -> bool) -> Vec<u32> {
        let domain = Subject::at(account, None).domain();
        let rules = self.standing_in(domain).iter();
        let own = rules.filter(|rule| rule.row.reads && rule.row.includes(account, domain, &has_role));
        own.map(|rule| rule.mark).collect()
    }

    /// Whether a reader has lost no rule that allows, and got none that denies, since it had these [marks](Self::reading_marks).
    pub(crate) fn keeps_standing(&self, reader: &Subject<'_>, former: &[u32]) -> bool {
        let has_role = |role: &str| reader.identity.is_some_and(|it| it.roles.iter().any(|own| own == role));
        let present = self.reading_marks(reader.account, has_role);
        let roles = || reader.identity.into_iter().flat_map(|it| &it.roles);
        let (mut needed, is_denial) = (former.iter().filter(|mark| *mark % 2 == 0), |mark: &&u32| {
            *mark % 2 == 1
        });
        // A denial takes nothing from a reader whom only the owner allows.
        let is_by_standing = needed.clone().any(|mark| present.contains(mark));
        needed.all(|mark| present.contains(mark) || roles().any(|role| role_mark(role, true) == *mark))
            && (!is_by_standing || present.iter().filter(is_denial).all(|mark| former.contains(mark)))
            && roles().all(|role| !former.contains(&role_mark(role, false)))
    }
}

/// The [mark](Policies::reading_marks) which says that the reader's session must have a role, or must not.
pub fn role_mark(role: &str, is_needed: bool) -> u32 {
    mark(role.as_bytes(), !is_needed)
}

fn mark(of: &[u8], is_odd: bool) -> u32 {
    let number = Sha256::digest(of).first_chunk().copied().map_or(0, u32::from_be_bytes);
    (number << 1) | u32::from(is_odd)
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

    /// Whether a shard needs no copy.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none() && self.disputed.is_empty()
    }

    /// Whether this role is among them.
    pub fn has(&self, role: &str) -> bool {
        self.iter().any(|held| held == role)
    }

    /// Those of one session, which neither gains nor loses one by the login of another.
    pub fn of_session(mut self, identity: Option<&Identity>) -> Self {
        let roles = identity.into_iter().flat_map(|it| &it.roles);
        self.given = roles.filter(|role| !self.own.contains(role)).cloned().collect();
        self.disputed.clear();
        self
    }
}
