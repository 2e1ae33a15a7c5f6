//! Owners of things in other shards: the things service announces each change of an owner or of its rules to all shards, and
//! those that need it keep a copy for the access rules (`docs/decisions/0047-rights-of-owners.md`).
//!
//! That begins when a domain's policy first names things: the domain is *shared* from then on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

pub use super::lending::LentOwners;
pub use super::wanting::{Waiter, not_known_yet};

use super::selling::RecentValues;
use super::wanting::Wanting;
use super::widening::Widenings;
use crate::engine::{Administered, Effect, Engine, Hooks, Io, Router, Transaction};
use crate::link::{Durable, ShardId};
use crate::policy::{HeldRoles, Kept, Need, OwnersEffect, ThingAccess};
use crate::rows::{EvaluationRows, for_each_row};
use crate::tables::{Table, account_key, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};

/// Bytes of one announcement to all shards together, which are rows of one batch.
pub const ANNOUNCED_BYTES_MAX: usize = 512 << 10;

/// A leader's state: nothing for each thing.
#[derive(Debug, Default)]
pub(crate) struct Sharing {
    /// The shared domains.
    pub(super) domains: BTreeMap<String, SharingRow>,
    /// The effects of the last slice. The next one waits for them.
    awaited: Vec<(ShardId, u64)>,
    /// Grows with each change of the copies.
    changes: u64,
    pub(super) recent: RecentValues,
    pub(super) wanting: Wanting,
    /// The accounts that this shard begins to follow, with the shards that have more of their things.
    pub(super) following: BTreeMap<String, BTreeSet<ShardId>>,
    pub(super) widenings: Widenings,
}

/// Work on copies that waits for a commit, or for other shards.
#[derive(Debug)]
pub enum SharingTask {
    /// Requests that wait for copies are evaluated again.
    Replay,
    /// All shards keep the things of this account from now on. `true`: one has not confirmed that in time.
    AllKeep(String, bool),
    /// All shards have a slice of this account's things. The key is where the next slice begins.
    Resent(String, Option<Key>),
    /// A shard has not confirmed such a slice in time.
    StopResending(String),
}

impl From<SharingTask> for Effect {
    fn from(task: SharingTask) -> Self {
        Self::Sharing(Box::new(task))
    }
}

impl From<OwnersEffect> for Durable {
    fn from(effect: OwnersEffect) -> Self {
        Self::Owners(Arc::new(effect))
    }
}

/// How far a shard has announced the things that it had before their domain was shared.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SharingRow {
    /// Where the things service goes on.
    #[prost(bytes = "bytes", tag = "1")]
    from: Bytes,
    #[prost(bool, tag = "2")]
    is_done: bool,
    /// The number of shards for which the pass that deletes copies has begun.
    #[prost(uint32, tag = "3")]
    pub(super) shards: u32,
}

/// The key of the last [`ThingAccess`] that a thing's shard has announced.
pub fn announced_key(thing: &str) -> Key {
    account_key(Table::ThingAccess, thing, &[])
}

impl Engine {
    /// Whether changes of a domain's things are announced.
    pub fn shares_owners_of(&self, domain: &str) -> bool {
        self.sharing.domains.contains_key(domain)
    }

    /// Whether those of any domain are.
    pub fn shares_owners(&self) -> bool {
        !self.sharing.domains.is_empty()
    }

    /// A number that grows whenever a copy changes.
    pub fn owner_changes(&self) -> u64 {
        self.sharing.changes
    }

    /// Something else than a copy has changed what the access rules read from rows.
    pub(crate) fn note_owner_change(&mut self) {
        self.sharing.changes += 1;
    }
}

/// The error for a change that some shard has not confirmed in time.
pub fn unconfirmed() -> StanzaError {
    StanzaError::recipient_unavailable().with_text("it is done, but not all shards know of it yet")
}

impl Engine {
    /// Reads the shared domains at the start of a term.
    pub(crate) fn load_owners(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let last_stamp = self.clock.max(io.now.0);
        let (prefix, sharing) = (Kept::Sharing.key(self.own_slot(), ""), &mut self.sharing);
        *sharing = Sharing {
            changes: sharing.changes + 1,
            ..Sharing::default()
        };
        sharing.recent.complete_after = last_stamp;
        for_each_row(io.rows, &prefix, |key, value| {
            let domain = std::str::from_utf8(key.get(prefix.len()..)?).ok()?;
            let row = SharingRow::decode(value.clone()).ok()?;
            sharing.domains.insert(domain.to_owned(), row);
            Some(())
        })?;
        Ok(())
    }

    /// Shares a domain, unless it is.
    pub(crate) fn share_owners(&mut self, transaction: &mut Transaction, domain: &str) {
        if !self.shares_owners_of(domain) {
            let recent = &mut self.sharing.recent;
            recent.complete_after = recent.complete_after.max(self.clock);
            self.change_sharing(transaction, domain, |_| {});
        }
    }

    /// Goes through all things of the shared domains again, after a restore has brought some.
    pub(crate) fn share_owners_anew(&mut self, transaction: &mut Transaction) {
        for domain in std::mem::take(&mut self.sharing.domains).keys() {
            self.share_owners(transaction, domain);
        }
    }

    /// Forgets a removed domain.
    pub(crate) fn unshare_owners(&mut self, transaction: &mut Transaction, domain: &str) {
        if self.sharing.domains.remove(domain).is_some() {
            transaction.delete(Kept::Sharing.key(self.own_slot(), domain));
        }
    }

    /// Shares a domain for an operator. The answer is `Done` once all shards have this one's things, and `Unknown` while it
    /// still has some to announce.
    pub(crate) fn share_owners_for_operator(&mut self, ticket: u64, domain: &str, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let answer = |result| Effect::Administered(ticket, result);
        if self.feature_level() < crate::levels::EVERY_THING {
            return self.defer(answer(Administered::Unavailable));
        }
        self.share_owners(&mut transaction, domain);
        if self.sharing.domains.get(domain).is_some_and(|row| row.is_done) {
            let late = answer(Administered::Unavailable);
            self.answer_after_all_effects(&mut transaction, answer(Administered::Done), late, io);
        } else {
            transaction.cause(answer(Administered::Unknown));
        }
        self.finish(transaction, io);
    }

    /// A domain with things that this shard has yet to announce, and where it goes on. `None` too while a slice is under way.
    pub fn next_slice_of_owners(&self) -> Option<(String, Bytes)> {
        let (domain, row) = self.sharing.domains.iter().find(|(_, row)| !row.is_done)?;
        let mut awaited = self.sharing.awaited.iter();
        // Shards that are still marking would keep all of them.
        let is_ready = !self.restoring && (self.is_marked() || !self.may_lack_copies());
        let may_go_on = is_ready && awaited.all(|(shard, number)| self.has_done(*shard, *number));
        may_go_on.then(|| (domain.clone(), row.from.clone()))
    }

    /// Announces a slice of things. `next` is where the following one begins, if there is one.
    pub fn announce_slice_of_owners(
        &mut self,
        domain: &str,
        things: Vec<ThingAccess>,
        next: Option<Bytes>,
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of_shard();
        if !things.is_empty() {
            let effect = OwnersEffect {
                things,
                ..OwnersEffect::default()
            };
            self.announce_owners(&mut transaction, effect, io);
            let last = self.all_shards().map(|shard| (shard, self.last_durable(shard, io)));
            self.sharing.awaited = last.collect();
        }
        self.change_sharing(&mut transaction, domain, |row| {
            (row.is_done, row.from) = (next.is_none(), next.unwrap_or_default());
        });
        self.finish(transaction, io);
    }

    /// Sends changes of this shard's things to all shards.
    pub fn announce_owners(&mut self, transaction: &mut Transaction, effect: OwnersEffect, io: &mut Io<'_>) {
        for access in &effect.things {
            match access.owner.is_empty() {
                true => transaction.delete(announced_key(&access.thing)),
                false => transaction.put(announced_key(&access.thing), access),
            }
        }
        self.tell_all(transaction, effect, io);
    }

    /// What this shard has last announced of one of its things, without the accounts that have been removed since.
    pub(super) fn announced(&self, thing: &str, io: &Io<'_>) -> ThingAccess {
        let access = self.row_or_log::<ThingAccess>(&announced_key(thing), io);
        let access = access.filter(|access| !self.is_departing(thing) && !self.is_departing(&access.owner));
        let mut access = access.unwrap_or_else(|| ThingAccess::without_owner(thing));
        access.rules.retain(|rule| !self.is_departing(&rule.name));
        access
    }

    pub(super) fn tell_all(&mut self, transaction: &mut Transaction, effect: OwnersEffect, io: &mut Io<'_>) {
        let effect = Durable::from(effect);
        let row = effect.encode();
        for shard in self.all_shards() {
            self.enqueue_durable(transaction, shard, effect.clone(), row.clone(), io);
        }
    }

    /// Takes an effect of a shard.
    pub(crate) fn owners_arrive(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        effect: &OwnersEffect,
        io: &mut Io<'_>,
    ) {
        match &effect.widening {
            Some(widening) => self.widening_arrives(transaction, from, widening, effect, io),
            None if effect.wanted.is_empty() => self.copy_owners(transaction, effect, io),
            None => self.answer_wanted(transaction, from, &effect.wanted, io),
        }
    }

    /// Does the periodic work on copies.
    pub(crate) fn tick_owners(&mut self, io: &mut Io<'_>) {
        self.prune_copies(io);
        self.tick_wanting(io);
        self.tick_widenings(io);
    }

    /// Takes the changes that a shard has announced.
    pub(super) fn copy_owners(&mut self, transaction: &mut Transaction, effect: &OwnersEffect, io: &Io<'_>) {
        self.sharing.changes += 1;
        for access in &effect.things {
            let (need, is_void) = (
                Need::Thing(access.thing.clone()),
                effect.is_answer && access.owner.is_empty(),
            );
            self.sharing.wanting.settle(need, is_void);
        }
        if effect.is_answer {
            self.sharing.wanting.wake(transaction);
        }
        let has_own_time = effect.are_taken_over && !effect.things.iter().all(|it| self.adopt_time_of_sale(it, io));
        let (now, slot) = (self.stamp(io).0, self.own_slot());
        let before = self.rows(io);
        let mut rows = EvaluationRows::new(&before);
        for access in &effect.things {
            let pin = self.pin_for(&rows, access, effect.is_answer, has_own_time);
            if pin
                .and_then(|pin| access.copy_into(&mut rows, slot, (now, has_own_time), pin))
                .is_err()
            {
                // The former copy must not go on giving rights.
                rows.delete(Kept::Copy.key(slot, &access.thing));
            }
        }
        transaction.writes.extend(rows.into_last_writes());
        for held in &effect.holders {
            self.copy_roles(transaction, held, io);
        }
    }

    /// Ends the rights to a removed account as a thing, and all that it has or has given as an owner or a caller. The shards
    /// of its things announce the same later, one by one.
    pub(crate) fn forget_owner(&mut self, transaction: &mut Transaction, account: &BareJid, io: &Io<'_>) {
        let [copy, named] = [Kept::Copy, Kept::Named].map(|kept| kept.key(self.own_slot(), account.as_str()));
        let [has_copy, is_named] = [&copy, &named].map(|key| !matches!(self.rows(io).row(key), Ok(None)));
        if has_copy {
            self.copy_owners(transaction, &of_one(ThingAccess::without_owner(account.as_str())), io);
        }
        self.forget_widening(transaction, account.as_str(), io);
        let without_roles = HeldRoles {
            account: account.to_string(),
            ..HeldRoles::default()
        };
        self.copy_roles(transaction, &without_roles, io);
        if is_named {
            self.sharing.changes += 1;
            transaction.delete(named);
        }
    }

    /// Makes this shard's copy of what a backup has in a thing's slot. `None`: the row is damaged.
    pub(crate) fn restore_owner(&mut self, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let access = ThingAccess::decode(value.clone()).ok()?;
        // A batch of its own, since the next thing may have the same owner.
        let mut transaction = Transaction::of_shard();
        if self.config.shard_of(&access.thing) == self.id {
            transaction.put(announced_key(&access.thing), &access);
        }
        self.copy_owners(&mut transaction, &of_one(access), io);
        self.finish(transaction, io);
        Some(())
    }

    /// Sends an iq result durably, once all shards have done this one's effects so far. It waits in a row, because its
    /// request was accepted long before and nobody would repeat that.
    pub fn send_result_when_known(&mut self, transaction: &mut Transaction, result: &Stanza, io: &Io<'_>) {
        let stamp = self.stamp(io).0;
        let key = shard_key(Table::HeldResult, self.own_slot(), &stamp.to_be_bytes());
        transaction.put_bytes(key.clone(), result.encode());
        self.hold_result(transaction, key, io);
    }

    /// Has the results of a former term wait again.
    pub(crate) fn hold_results_again(&mut self, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let prefix = shard_key(Table::HeldResult, self.own_slot(), &[]);
        let read = for_each_row(io.rows, &prefix, |key, _| {
            self.hold_result(&mut transaction, key.clone(), io);
            Some(())
        });
        if let Err(error) = read {
            tracing::error!(%error, "held results cannot be read");
        }
        self.finish(transaction, io);
    }

    /// Sends a held result, or an error in its place if it `is_late`.
    pub(crate) fn release_result(&mut self, key: Key, is_late: bool, io: &mut Io<'_>) {
        let held = self.rows(io).row(&key).ok().flatten();
        let result = held.and_then(|row| Stanza::decode(row).ok());
        let error_for = |result: Stanza| {
            let request = Stanza::iq(IqType::Set, result.id.as_deref()?, None);
            let request = request.with_from(result.to.clone()?).with_to(result.from.clone()?);
            request.error(&unconfirmed())
        };
        let mut transaction = Transaction::of_shard();
        transaction.delete(key);
        if let Some(answer) = if is_late { result.and_then(error_for) } else { result } {
            self.durably(&mut transaction, Arc::new(answer), io);
        }
        self.finish(transaction, io);
    }

    fn hold_result(&self, transaction: &mut Transaction, key: Key, io: &Io<'_>) {
        let [answer, late] = [false, true].map(|is_late| Effect::ReleaseResult(key.clone(), is_late));
        self.answer_after_all_effects(transaction, answer, late, io);
    }

    pub(super) fn change_sharing(
        &mut self,
        transaction: &mut Transaction,
        domain: &str,
        change: impl FnOnce(&mut SharingRow),
    ) {
        let key = Kept::Sharing.key(self.own_slot(), domain);
        let row = self.sharing.domains.entry(domain.to_owned()).or_default();
        change(row);
        transaction.put(key, row);
    }

    pub(super) fn all_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.config.map.shards()).map(ShardId)
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Performs a task.
    pub(crate) fn perform_sharing(&mut self, task: SharingTask, io: &mut Io<'_>) {
        match task {
            SharingTask::Replay => self.replay_waiting(io),
            SharingTask::AllKeep(account, is_late) => self.engine.all_keep(&account, is_late, io),
            SharingTask::Resent(account, next) => self.engine.slice_resent(account, next, io),
            SharingTask::StopResending(account) => self.engine.stop_resending(&account),
        }
    }
}

fn of_one(access: ThingAccess) -> OwnersEffect {
    OwnersEffect {
        things: vec![access],
        ..OwnersEffect::default()
    }
}
