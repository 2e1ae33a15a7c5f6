//! Widening: all shards get the things that name an account, because its rights are asked outside of its own shard.
//!
//! That holds for a fleet, for an account that grants topics, and for one with many things that lists nodes. The account's
//! shard leads the [steps](Step). It has a row until they are complete, so a new leader begins them again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heronry_rows::{Key, Rows as _, Value};
use heronry_xmpp::jid::BareJid;
use prost::Message as _;

use super::owners::{ANNOUNCED_BYTES_MAX, SharingTask};
use crate::engine::{Engine, Io, Transaction};
use crate::link::ShardId;
use crate::policy::{Kept, Need, OwnersEffect, ThingAccess, WideRow, Widening, WideningStep as Step};

/// Accounts that one shard widens at a time. The others wait in their rows.
const LED_MAX: usize = 64;

/// Entries of the index of things that one tick looks at for an account.
const SLICE: usize = 512;

/// Accounts for which one tick announces a slice.
const SLICES: usize = 4;

/// The time after which a shard is asked again, since a new leader of it knows nothing of the request.
const REPEAT: Duration = Duration::from_secs(2);

/// A leader's unfinished widenings.
#[derive(Debug, Default)]
pub(super) struct Widenings {
    /// The accounts of this shard. `None` until all shards keep their things.
    led: BTreeMap<String, Option<Round>>,
    /// Whether `led` has all accounts that have a row.
    are_all_led: bool,
    /// The accounts whose things this shard announces again, with the cursor of a slice that is due.
    resending: BTreeMap<String, Option<Key>>,
}

/// The shards that have yet to announce an account's things.
#[derive(Debug)]
struct Round {
    awaited: BTreeSet<ShardId>,
    asked_at: Duration,
}

impl Engine {
    /// Has an account made wide in the background, unless this shard keeps its things already.
    pub fn widen(&mut self, transaction: &mut Transaction, account: &str, io: &mut Io<'_>) {
        if self.may_lack_copies() && self.has_own_shard(account) && self.wide_row(account, io).is_none() {
            self.tell_home(transaction, account, Step::Want, io);
        }
    }

    /// Sends a step to the account's shard.
    pub(super) fn tell_home(&mut self, transaction: &mut Transaction, account: &str, step: Step, io: &mut Io<'_>) {
        self.enqueue_effect(
            transaction,
            self.config.shard_of(account),
            effect(account, step).into(),
            io,
        );
    }

    /// Takes a step from a shard.
    pub(super) fn widening_arrives(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        widening: &Widening,
        whole: &OwnersEffect,
        io: &mut Io<'_>,
    ) {
        let (account, slot) = (&*widening.account, self.own_slot());
        let (key, row) = (Kept::Wide.key(slot, account), self.wide_row(account, io));
        let is_unnamed =
            |engine: &Self, io: &Io<'_>| matches!(engine.rows(io).row(&Kept::Named.key(slot, account)), Ok(None));
        match widening.step() {
            Step::Follow => self.answer_follower(transaction, from, widening, io),
            Step::Slice => {
                self.copy_owners(transaction, whole, io);
                self.slice_followed(transaction, from, widening, io);
            }
            Step::Lend if self.lend(transaction, from, widening, io) => {}
            Step::Lent => self.loan_arrives(transaction, widening, whole),
            // The asker is about to hear of it.
            Step::Want | Step::WantIfNamed | Step::Lend if row.is_some_and(|row| row.is_complete) => {}
            Step::Want | Step::WantIfNamed | Step::Lend if !self.is_own_account(account, io) => {
                self.enqueue_effect(transaction, from, effect(account, Step::Missing).into(), io);
            }
            Step::WantIfNamed if is_unnamed(self, io) => {
                self.enqueue_effect(transaction, from, effect(account, Step::Unnamed).into(), io);
            }
            Step::Want | Step::WantIfNamed | Step::Lend => {
                transaction.put_bytes(Kept::Widening.key(slot, account), Value::new());
                self.begin_widening(transaction, account, io);
            }
            Step::Missing => {
                // A follower has written its row for nothing.
                if self.sharing.following.contains_key(account) && whole.is_answer {
                    transaction.delete(key);
                }
                self.settle_account(transaction, account, true);
            }
            Step::Unnamed => {
                self.sharing.wanting.settle(Need::ThingsOf(account.to_owned()), true);
                self.sharing.wanting.wake(transaction);
            }
            Step::Keep => transaction.put(key, &row.unwrap_or_default()),
            Step::Resend if self.sharing.widenings.resending.contains_key(account) => {}
            Step::Resend => self.resend_slice(transaction, account, &[], io),
            Step::Resent => self.count_resent(transaction, from, account, io),
            // Without a row, the account has been removed.
            Step::Complete if row.is_none() => {}
            Step::Complete => {
                transaction.put(
                    key,
                    &WideRow {
                        is_complete: true,
                        is_followed: false,
                    },
                );
                self.settle_account(transaction, account, false);
            }
        }
    }

    /// Goes on with an account of this shard, now that all shards keep its things or that one has not confirmed it in time.
    pub(super) fn all_keep(&mut self, account: &str, is_late: bool, io: &mut Io<'_>) {
        let (awaited, asked_at) = (self.all_shards().collect(), io.elapsed);
        let widenings = &mut self.sharing.widenings;
        if is_late {
            widenings.led.remove(account);
            widenings.are_all_led = false;
        } else if let Some(round) = widenings.led.get_mut(account) {
            *round = Some(Round { awaited, asked_at });
            let mut transaction = Transaction::of_shard();
            self.tell_all(&mut transaction, effect(account, Step::Resend), io);
            self.finish(transaction, io);
        }
    }

    /// Goes on after a slice that all shards have. `next` is where the following one begins, if there is one.
    pub(super) fn slice_resent(&mut self, account: String, next: Option<Key>, io: &mut Io<'_>) {
        if next.is_some() {
            self.sharing.widenings.resending.insert(account, next);
            return;
        }
        self.stop_resending(&account);
        let mut transaction = Transaction::of_shard();
        self.tell_home(&mut transaction, &account, Step::Resent, io);
        self.finish(transaction, io);
    }

    /// Forgets the slices of an account. Unless its shard has the answer, it asks again.
    pub(super) fn stop_resending(&mut self, account: &str) {
        self.sharing.widenings.resending.remove(account);
    }

    /// Begins the widenings that wait, repeats requests, and announces the slices that are due.
    pub(super) fn tick_widenings(&mut self, io: &mut Io<'_>) {
        let widenings = &self.sharing.widenings;
        let due = widenings.resending.iter();
        let due = due.filter_map(|(account, next)| Some((account.clone(), next.clone()?)));
        for (account, next) in Vec::from_iter(due.take(SLICES)) {
            let mut transaction = Transaction::of_shard();
            self.resend_slice(&mut transaction, &account, &next, io);
            self.finish(transaction, io);
        }
        let (mut transaction, mut again) = (Transaction::of_shard(), Vec::new());
        for (account, round) in &mut self.sharing.widenings.led {
            if let Some(round) = round.as_mut().filter(|round| round.asked_at + REPEAT <= io.elapsed) {
                round.asked_at = io.elapsed;
                again.extend(round.awaited.iter().map(|shard| (*shard, account.clone())));
            }
        }
        // The outbox of a shard that is away must not grow.
        again.retain(|(shard, _)| self.has_done(*shard, self.last_durable(*shard, io)));
        for (shard, account) in again {
            self.enqueue_effect(&mut transaction, shard, effect(&account, Step::Resend).into(), io);
        }
        if !self.sharing.widenings.are_all_led && self.sharing.widenings.led.len() < LED_MAX {
            self.begin_waiting_widenings(&mut transaction, io);
        }
        if !transaction.writes.is_empty() {
            self.finish(transaction, io);
        }
    }

    /// Deletes the rows of a removed account.
    pub(super) fn forget_widening(&mut self, transaction: &mut Transaction, account: &str, io: &Io<'_>) {
        for key in [Kept::Wide, Kept::Widening].map(|kept| kept.key(self.own_slot(), account)) {
            if !matches!(self.rows(io).row(&key), Ok(None)) {
                transaction.delete(key);
            }
        }
        self.sharing.widenings.led.remove(account);
        self.settle_account(transaction, account, false);
    }

    fn begin_waiting_widenings(&mut self, transaction: &mut Transaction, io: &mut Io<'_>) {
        let prefix = Kept::Widening.key(self.own_slot(), "");
        let Ok(page) = self.rows(io).scan(&prefix, &prefix, LED_MAX + 1) else {
            return;
        };
        self.sharing.widenings.are_all_led = page.len() <= LED_MAX;
        for (key, _) in page {
            let account = String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
            // A split has given the row to all successors.
            match self.is_own_account(&account, io) {
                true => self.begin_widening(transaction, &account, io),
                false => transaction.delete(key),
            }
        }
    }

    fn begin_widening(&mut self, transaction: &mut Transaction, account: &str, io: &mut Io<'_>) {
        let widenings = &mut self.sharing.widenings;
        if widenings.led.contains_key(account) {
            return;
        }
        if widenings.led.len() >= LED_MAX {
            widenings.are_all_led = false;
            return;
        }
        widenings.led.insert(account.to_owned(), None);
        self.tell_all(transaction, effect(account, Step::Keep), io);
        let [kept, late] = [false, true].map(|is_late| SharingTask::AllKeep(account.to_owned(), is_late).into());
        self.answer_after_all_effects(transaction, kept, late, io);
    }

    fn count_resent(&mut self, transaction: &mut Transaction, from: ShardId, account: &str, io: &mut Io<'_>) {
        let Some(Some(round)) = self.sharing.widenings.led.get_mut(account) else {
            return;
        };
        round.awaited.remove(&from);
        if round.awaited.is_empty() {
            self.sharing.widenings.led.remove(account);
            transaction.delete(Kept::Widening.key(self.own_slot(), account));
            self.tell_all(transaction, effect(account, Step::Complete), io);
        }
    }

    /// A slice of the things that name an account, and where the next one begins. `None`: the rows cannot be read.
    pub(super) fn slice_naming(
        &self,
        account: &str,
        from: &[u8],
        io: &Io<'_>,
    ) -> Option<(Vec<ThingAccess>, Option<Key>)> {
        let found = (self.services.things_naming)(&self.rows(io), self.own_slot(), account, from, SLICE + 1);
        let entries = found.ok()?;
        let is_here = from.is_empty() && self.config.shard_of(account) == self.id;
        let mut things = Vec::from_iter(is_here.then(|| self.announced(account, io)));
        let room = ANNOUNCED_BYTES_MAX / usize::from(self.config.map.shards()) / 2;
        let (mut bytes, mut next) = (things.iter().map(|it| it.encoded_len()).sum::<usize>(), None);
        for (number, (place, thing)) in entries.into_iter().enumerate() {
            let access = self.announced(thing.as_str(), io);
            bytes += access.encoded_len();
            if number == SLICE || (bytes > room && !things.is_empty()) {
                next = Some(place);
                break;
            }
            things.push(access);
        }
        things.retain(|access| !access.owner.is_empty());
        things.dedup();
        Some((things, next))
    }

    /// Announces the things that name an account again, from a place in the index of things on.
    fn resend_slice(&mut self, transaction: &mut Transaction, account: &str, from: &[u8], io: &mut Io<'_>) {
        let Some((things, next)) = self.slice_naming(account, from, io) else {
            return self.stop_resending(account);
        };
        if things.is_empty() && next.is_none() {
            self.stop_resending(account);
            return self.tell_home(transaction, account, Step::Resent, io);
        }
        self.sharing.widenings.resending.insert(account.to_owned(), None);
        let effect = OwnersEffect {
            things,
            ..OwnersEffect::default()
        };
        self.tell_all(transaction, effect, io);
        let late = SharingTask::StopResending(account.to_owned());
        self.answer_after_all_effects(
            transaction,
            SharingTask::Resent(account.to_owned(), next).into(),
            late.into(),
            io,
        );
    }

    fn settle_account(&mut self, transaction: &mut Transaction, account: &str, is_void: bool) {
        self.sharing.following.remove(account);
        self.sharing.wanting.forget_loans(account);
        for need in [Need::Account, Need::ThingsOf, Need::Followed] {
            self.sharing.wanting.settle(need(account.to_owned()), is_void);
        }
        self.sharing.wanting.wake(transaction);
    }

    pub(super) fn is_own_account(&self, account: &str, io: &Io<'_>) -> bool {
        self.config.shard_of(account) == self.id && BareJid::parse(account).is_ok_and(|it| self.account_exists(&it, io))
    }

    pub(super) fn wide_row(&self, account: &str, io: &Io<'_>) -> Option<WideRow> {
        self.row_or_log(&Kept::Wide.key(self.own_slot(), account), io)
    }
}

fn effect(account: &str, step: Step) -> OwnersEffect {
    effect_at(account, step, Key::new())
}

/// The effect of a step that has a [place](Widening::place).
pub(super) fn effect_at(account: &str, step: Step, place: Key) -> OwnersEffect {
    let (account, step) = (account.to_owned(), step.into());
    OwnersEffect {
        widening: Some(Widening { account, step, place }),
        ..OwnersEffect::default()
    }
}
