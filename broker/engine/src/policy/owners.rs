//! Owners of things as access rules know them: a shard has copies of who owns a thing, and whom its rules allow
//! (`docs/decisions/0047-rights-of-owners.md`).

use std::cell::RefCell;
use std::collections::BTreeSet;

use prost::Message;

use super::subject::Party;
use super::{HeldRoles, Need, Needs, Subject, Widening};
use crate::config::Config;
use crate::rows::{EvaluationRows, read_row};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::stanza::StanzaError;

/// Things whose names the row of an account has.
const LISTED_MAX: usize = 32;

/// What follows `thing:` in a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The thing's owner.
    Owner,
    /// The owner, and those whom its rules let read everything.
    Reader,
    /// The owner, and those whom its rules let control everything.
    Controller,
}

impl Relation {
    /// All of them, the narrowest first.
    pub const ALL: [Self; 3] = [Self::Owner, Self::Reader, Self::Controller];

    /// The word for it in a policy file.
    pub const fn name(self) -> &'static str {
        ["owner", "reader", "controller"][self as usize]
    }
}

/// All that access rules need to know of a thing. Its own shard keeps the last one that it has sent.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ThingAccess {
    /// The thing's bare JID.
    #[prost(string, tag = "1")]
    pub thing: String,
    /// A bare JID; empty when the thing has no owner any more.
    #[prost(string, tag = "2")]
    pub owner: String,
    /// Values from before this time are not the owner's. In microseconds of the thing's shard.
    #[prost(uint64, tag = "3")]
    pub since: u64,
    /// Its owner's rules.
    #[prost(message, repeated, tag = "4")]
    pub rules: Vec<OwnerRule>,
    /// The rules are left out, because a copy for each shard would not fit into a batch.
    #[prost(bool, tag = "5")]
    pub lacks_rules: bool,
}

/// An owner's rule about reading or controlling.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OwnerRule {
    /// Otherwise it is about reading.
    #[prost(bool, tag = "1")]
    pub is_for_control: bool,
    /// Its [`Callers`].
    #[prost(enumeration = "Callers", tag = "2")]
    pub callers: i32,
    /// The account, the role or the domain.
    #[prost(string, tag = "3")]
    pub name: String,
    /// Its [`Extent`].
    #[prost(enumeration = "Extent", tag = "4")]
    pub extent: i32,
    /// The id of the contract that it stands for, if it is no rule of the owner's own. Not below feature level 17.
    #[prost(string, tag = "5")]
    pub contract: String,
}

/// Whom an [`OwnerRule`] is for. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Callers {
    /// One account.
    Account = 0,
    /// The accounts of one domain.
    Domain = 1,
    /// Everybody.
    All = 2,
    /// The accounts of the thing's domain that have a role. Not below feature level 23.
    Role = 3,
}

/// How much an [`OwnerRule`] allows. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Extent {
    /// It forbids.
    Nothing = 0,
    /// Some fields or parameters.
    Part = 1,
    /// It is about one node, and keeps something of that back.
    LessAtNode = 2,
    /// All fields or parameters.
    Everything = 3,
}

/// The durable effect that brings changes of things to a shard.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OwnersEffect {
    /// Each as it is from now on.
    #[prost(message, repeated, tag = "1")]
    pub things: Vec<ThingAccess>,
    /// They have just been claimed from a former owner, so a shard may have to take `since` from its own clock.
    #[prost(bool, tag = "2")]
    pub are_taken_over: bool,
    /// Accounts whose shared roles have changed. Not below feature level 23.
    #[prost(message, repeated, tag = "3")]
    pub holders: Vec<HeldRoles>,
    /// Things of the receiving shard that the sender asks for. This and the following are not below feature level 31.
    #[prost(string, repeated, tag = "4")]
    pub wanted: Vec<String>,
    /// The receiver has asked for `things`, and so keeps them. To a follower it says that the account does not exist.
    #[prost(bool, tag = "5")]
    pub is_answer: bool,
    /// A step in giving shards the things of an account.
    #[prost(message, optional, tag = "6")]
    pub widening: Option<Widening>,
}

/// The kinds of rows in [`Table::ThingAccessCopy`]. The numbers are on disk.
#[derive(Clone, Copy)]
pub(crate) enum Kept {
    /// (thing): a [`CopyRow`].
    Copy = 0,
    /// (account): a [`NamedRow`].
    Named = 1,
    /// (domain): how far the shard has sent the things that it had before.
    Sharing = 2,
    /// (contract): it is in force. Its provider deletes this row itself, while the copies follow through the things.
    Contract = 3,
    /// (account): its [`HeldRoles`].
    Roles = 4,
    /// (domain, role, account): it has that role.
    Holder = 5,
    /// (account): a [`WideRow`](super::WideRow).
    Wide = 6,
    /// (account): it is of this shard, and is being made wide.
    Widening = 7,
}

impl Kept {
    pub(crate) fn key(self, slot: OwnSlot, name: &str) -> Key {
        let rest = [&[self as u8], name.as_bytes()].concat();
        shard_key(Table::ThingAccessCopy, slot, &rest)
    }
}

/// A shard's copy. Its times are that shard's.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyRow {
    #[prost(message, required, tag = "1")]
    pub(crate) access: ThingAccess,
    /// As [`ThingAccess::since`].
    #[prost(uint64, tag = "2")]
    pub(crate) since: u64,
    #[prost(uint64, tag = "3")]
    arrived: u64,
    /// While this is the number of shards, the shard keeps the copy even if it names none of its accounts.
    #[prost(uint32, tag = "4")]
    pub(crate) pin: u32,
}

impl CopyRow {
    /// Whether [`Self::since`] is a time of a sale that only this shard knows.
    pub(crate) const fn has_own_time(&self) -> bool {
        self.since != self.access.since
    }
}

/// Has a shard keep its copy of a thing, if it has one, for as long as the thing has an owner.
///
/// # Errors
/// The row cannot be read.
pub fn pin_copy(rows: &mut EvaluationRows<'_>, slot: OwnSlot, config: &Config, thing: &str) -> Result<(), StanzaError> {
    let (key, pin) = (Kept::Copy.key(slot, thing), config.map.shards().into());
    if let Some(copy) = rows.read::<CopyRow>(&key)?.filter(|copy| copy.pin != pin) {
        rows.put(key, &CopyRow { pin, ..copy });
    }
    Ok(())
}

/// An account to which copies give a right. They do so only if they are not older than this row, so deleting it takes
/// all rights of a removed account at once.
#[derive(Clone, PartialEq, Message)]
struct NamedRow {
    #[prost(uint64, tag = "1")]
    since: u64,
    /// The copies that rely on it.
    #[prost(uint64, tag = "2")]
    copies: u64,
    /// The things of those copies. Some are missing if there have been too many, or if an older program has written the row.
    #[prost(string, repeated, tag = "3")]
    things: Vec<String>,
}

/// The copies in the rows of one shard. A row that cannot be read gives no right.
pub struct Owners<'a> {
    pub(super) rows: &'a dyn Rows,
    pub(super) slot: OwnSlot,
    /// Whether contracts give rights.
    pub(super) has_contracts: bool,
    /// Gets a sentence about the last thing that a decision has looked at.
    pub(crate) finding: Option<&'a RefCell<String>>,
    /// Gets the things that have no copy here.
    pub(super) needs: Option<&'a Needs>,
}

impl std::fmt::Debug for Owners<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Owners({:?})", self.slot)
    }
}

impl<'a> Owners<'a> {
    /// The copies in a shard's own slot.
    #[inline]
    pub fn new(rows: &'a dyn Rows, slot: OwnSlot, config: &Config) -> Self {
        let (has_contracts, finding) = (config.trust.enabled, None);
        Self {
            rows,
            slot,
            has_contracts,
            finding,
            needs: None,
        }
    }

    /// The same for a decision that can wait for the copies which it misses.
    #[inline]
    #[must_use]
    pub const fn noting(mut self, needs: Option<&'a Needs>) -> Self {
        self.needs = needs;
        self
    }

    /// Whether an account has a relation to a thing, which the policy's rule in this line asks.
    pub(super) fn relate(&self, party: &Party<'_>, relation: Relation, thing: &str, line: u32) -> bool {
        let account = party.account;
        let copy = self.copy(thing).filter(|copy| self.counts(&copy.access.owner, copy));
        let rule = copy.as_ref().and_then(|copy| {
            let roles = self
                .roles_at(copy, account)
                .map(|it| it.of_session(party.identity))
                .unwrap_or_default();
            self.deciding(copy, (account, &roles), relation)
        });
        let access = copy.as_ref().map(|copy| &copy.access);
        if let Some(finding) = self.finding {
            let fact = access.map_or_else(
                || format!("{thing} has no owner"),
                |access| access.in_words(account, relation, rule),
            );
            finding.replace(format!("line {line} is for `thing:{}`, and {fact}", relation.name()));
        }
        access.is_some_and(|access| access.owner == account) || rule.is_some_and(OwnerRule::allows_everything)
    }

    /// Whether an account owns a thing, or may read anything of it by the owner's rules or a contract.
    pub fn lets_read(&self, account: &str, thing: &str) -> bool {
        let copy = self.copy(thing).filter(|copy| self.counts(&copy.access.owner, copy));
        copy.is_some_and(|copy| {
            let roles = self.roles_at(&copy, account).unwrap_or_default();
            let rule = self.deciding(&copy, (account, &roles), Relation::Reader);
            copy.access.owner == account || rule.is_some_and(|rule| rule.extent() != Extent::Nothing)
        })
    }

    /// The roles of an account, if the rules of a copy ask for any.
    fn roles_at(&self, copy: &CopyRow, account: &str) -> Option<HeldRoles> {
        let matter = copy.access.rules.iter().any(|rule| rule.callers() == Callers::Role)
            && Subject::at(account, None).domain() == Subject::at(&copy.access.thing, None).domain();
        let held = matter.then(|| read_row(self.rows, &HeldRoles::key(self.slot, account)).ok()?);
        held.map(Option::unwrap_or_default)
    }

    /// The rule or contract of a copy that holds for an account.
    fn deciding<'c>(
        &self,
        copy: &'c CopyRow,
        (account, roles): (&str, &HeldRoles),
        relation: Relation,
    ) -> Option<&'c OwnerRule> {
        let is_in_force =
            |id: &str| self.has_contracts && matches!(self.rows.row(&Kept::Contract.key(self.slot, id)), Ok(Some(_)));
        let rule = copy.access.deciding((account, roles), relation, is_in_force);
        rule.filter(|rule| !rule.names_account() || self.counts(account, copy))
    }

    /// The time from which a thing's values are its owner's, by this shard's clock; `None` without a copy.
    pub fn owned_since(&self, thing: &str) -> Option<u64> {
        self.copy(thing).map(|copy| copy.since)
    }

    /// The same by the clock of the thing's shard, which holds for the values of all shards without a copy.
    pub(crate) fn announced_since(&self, thing: &str) -> Option<u64> {
        self.copy(thing).map(|copy| copy.access.since)
    }

    /// The bare JID of a thing's owner.
    pub fn owner_of(&self, thing: &str) -> Option<String> {
        self.copy(thing).map(|copy| copy.access.owner)
    }

    /// The things that give an account a right by its name; `None` if its row does not list them all.
    pub(crate) fn things_of(&self, account: &str) -> Option<Vec<ThingAccess>> {
        let named = read_row::<NamedRow>(self.rows, &Kept::Named.key(self.slot, account));
        let named = named.ok()?.unwrap_or_default();
        let copies = named.things.iter().filter_map(|thing| self.copy(thing));
        let in_force = copies.filter(|copy| self.counts(&copy.access.owner, copy));
        (named.things.len() as u64 == named.copies).then(|| in_force.map(|copy| copy.access).collect())
    }

    fn copy(&self, thing: &str) -> Option<CopyRow> {
        let copy = read_row(self.rows, &Kept::Copy.key(self.slot, thing)).ok()?;
        if let (None, Some(needs)) = (&copy, self.needs) {
            needs.note(Need::Thing(thing.to_owned()));
        }
        copy
    }

    /// Whether the account that a copy names has not been removed since.
    fn counts(&self, account: &str, copy: &CopyRow) -> bool {
        let named = read_row::<NamedRow>(self.rows, &Kept::Named.key(self.slot, account));
        matches!(named, Ok(Some(named)) if named.since <= copy.arrived)
    }
}

impl ThingAccess {
    /// That of a thing which has no owner.
    pub fn without_owner(thing: &str) -> Self {
        Self {
            thing: thing.to_owned(),
            ..Self::default()
        }
    }

    /// Replaces a shard's copy at the time `now`. It is deleted if there is no owner or no [`pin`](CopyRow::pin).
    ///
    /// # Errors
    /// A row cannot be read.
    pub(crate) fn copy_into(
        &self,
        rows: &mut EvaluationRows<'_>,
        slot: OwnSlot,
        (now, has_own_time): (u64, bool),
        pin: Option<u32>,
    ) -> Result<(), StanzaError> {
        let key = Kept::Copy.key(slot, &self.thing);
        // No value has the stamp `now`, so the next one does as well, and tells that the time is this shard's.
        let own = now + u64::from(now == self.since);
        let mut since = if has_own_time { own } else { self.since };
        if let Some(former) = rows.read::<CopyRow>(&key)? {
            for key in former.access.named(slot) {
                match rows.read::<NamedRow>(&key)?.filter(|row| row.since <= former.arrived) {
                    Some(NamedRow { copies: ..=1, .. }) => rows.delete(key),
                    Some(mut row) => {
                        row.copies -= 1;
                        row.things.retain(|thing| *thing != self.thing);
                        rows.put(key, &row);
                    }
                    None => {}
                }
            }
            if former.access.since == self.since {
                since = former.since;
            }
            rows.delete(key.clone());
        }
        let Some(pin) = pin.filter(|_| !self.owner.is_empty()) else {
            return Ok(());
        };
        for key in self.named(slot) {
            let mut row = rows.read(&key)?.unwrap_or_else(|| NamedRow {
                since: now,
                ..NamedRow::default()
            });
            row.copies += 1;
            if row.copies <= LISTED_MAX as u64 {
                row.things.push(self.thing.clone());
            } else {
                row.things.clear();
            }
            rows.put(key, &row);
        }
        let (access, arrived) = (self.clone(), now);
        rows.put(
            key,
            &CopyRow {
                access,
                since,
                arrived,
                pin,
            },
        );
        Ok(())
    }

    /// The rows by which it would give an account its rights in a shard.
    pub(crate) fn lent_rows(&self, slot: OwnSlot, account: &str) -> [(Key, Value); 3] {
        let copy = CopyRow {
            access: self.clone(),
            since: self.since,
            ..CopyRow::default()
        };
        [
            (Kept::Copy.key(slot, &self.thing), copy.encode_to_vec().into()),
            (Kept::Named.key(slot, &self.owner), Value::new()),
            (Kept::Named.key(slot, account), Value::new()),
        ]
    }

    /// The keys of the accounts to which it gives a right by name.
    fn named(&self, slot: OwnSlot) -> BTreeSet<Key> {
        let callers = self.rules.iter().filter(|rule| rule.names_account());
        let names = callers.map(|rule| &rule.name).chain([&self.owner]);
        names.map(|name| Kept::Named.key(slot, name)).collect()
    }

    /// A contract, or else the rule with the narrowest callers. One that restricts a node goes before one for the whole thing, whose topics
    /// have the values of all nodes.
    fn deciding(
        &self,
        (account, roles): (&str, &HeldRoles),
        relation: Relation,
        is_in_force: impl Fn(&str) -> bool,
    ) -> Option<&OwnerRule> {
        let applies = |rule: &&OwnerRule| {
            let is_for_caller = match rule.callers() {
                Callers::Account => rule.name == account,
                Callers::Domain => rule.name == Subject::at(account, None).domain(),
                Callers::All => true,
                Callers::Role => roles.has(&rule.name),
            };
            is_for_caller && relation != Relation::Owner && rule.is_for_control == (relation == Relation::Controller)
        };
        let applying = self.rules.iter().filter(applies);
        let applying = applying.filter(|rule| rule.contract.is_empty() || is_in_force(&rule.contract));
        let order = [Callers::Account, Callers::Role, Callers::Domain, Callers::All];
        let breadth = |rule: &OwnerRule| order.iter().position(|it| *it == rule.callers());
        let leniency = |rule: &OwnerRule| {
            (
                rule.allows_everything(),
                rule.callers() == Callers::Role && rule.extent() != Extent::Nothing,
            )
        };
        applying.min_by_key(|rule| (rule.contract.is_empty(), breadth(rule), leniency(rule)))
    }

    fn in_words(&self, account: &str, relation: Relation, rule: Option<&OwnerRule>) -> String {
        let (thing, owner) = (&self.thing, &self.owner);
        let verb = match relation {
            _ if owner == account => return format!("{owner} owns {thing}"),
            Relation::Owner => return format!("{thing} belongs to {owner}"),
            Relation::Reader => "read",
            Relation::Controller => "control",
        };
        let Some(rule) = rule else {
            return match self.lacks_rules {
                true => format!("{owner} has too many rules for {thing}, so none of them counts for topics"),
                false => format!("no rule of the owner {owner} lets {account} {verb} {thing}"),
            };
        };
        let whom = match rule.callers() {
            Callers::Account => rule.name.clone(),
            Callers::Domain => format!("the domain {}", rule.name),
            Callers::All => "everybody".to_owned(),
            Callers::Role => format!("the role {}", rule.name),
        };
        let effect = match rule.extent() {
            Extent::Nothing => format!("forbids {whom} to {verb} {thing}"),
            Extent::Part => format!("lets {whom} {verb} only some fields of {thing}"),
            Extent::LessAtNode => format!("does not let {whom} {verb} all of a node of {thing}"),
            Extent::Everything => format!("lets {whom} {verb} {thing}"),
        };
        match rule.contract.is_empty() {
            true => format!("a rule of the owner {owner} {effect}"),
            false => format!("the contract {} of the owner {owner} {effect}", rule.contract),
        }
    }
}

impl OwnerRule {
    fn allows_everything(&self) -> bool {
        self.extent() == Extent::Everything
    }

    /// Whether it gives a right to one account.
    fn names_account(&self) -> bool {
        self.callers() == Callers::Account && self.allows_everything()
    }
}
