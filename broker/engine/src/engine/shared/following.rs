//! Following: one shard gets the things that name an account, because it decides in that account's name. It does so for the
//! reader of an aggregator, and for the sender of a command on another thing's topic.
//!
//! The shard first writes a row by which it keeps such things, and then asks all shards for theirs, a slice at a time. An
//! answer arrives in order with the changes of its things. After a failover, the next request that has the need begins again.

use heronry_rows::Key;

use super::widening::effect_at;
use crate::engine::{Engine, Io, Transaction};
use crate::levels;
use crate::link::ShardId;
use crate::policy::{Kept, Need, OwnersEffect, WideRow, Widening, WideningStep as Step};

impl Engine {
    /// What this shard needs in order to decide in an account's name from now on.
    pub fn need_to_follow(&self, account: &str) -> Need {
        match self.feature_level >= levels::FOLLOWED_OWNERS {
            true => Need::Followed(account.to_owned()),
            false => Need::Account(account.to_owned()),
        }
    }

    /// Has this shard keep the things of an account, and asks all shards for them.
    pub(super) fn begin_following(&mut self, account: &str, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let row = self.wide_row(account, io).unwrap_or_default();
        transaction.put(Kept::Wide.key(self.own_slot(), account), &row);
        let awaited = self.all_shards().collect();
        self.sharing.following.insert(account.to_owned(), awaited);
        self.tell_all(&mut transaction, effect_at(account, Step::Follow, Key::new()), io);
        self.finish(transaction, io);
    }

    /// Sends a follower a slice of this shard's things that name an account.
    pub(super) fn answer_follower(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        Widening { account, place, .. }: &Widening,
        io: &mut Io<'_>,
    ) {
        let is_missing = self.config.shard_of(account) == self.id && !self.is_own_account(account, io);
        let answer = match self.slice_naming(account, place, io).filter(|_| !is_missing) {
            Some((things, next)) => OwnersEffect {
                things,
                ..effect_at(account, Step::Slice, next.unwrap_or_default())
            },
            // If the rows cannot be read, that holds only for the requests which are waiting.
            None => OwnersEffect {
                is_answer: is_missing,
                ..effect_at(account, Step::Missing, Key::new())
            },
        };
        self.enqueue_effect(transaction, to, answer.into(), io);
    }

    /// Asks for the next slice of a shard, or notes that it has no more.
    pub(super) fn slice_followed(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        Widening { account, place, .. }: &Widening,
        io: &mut Io<'_>,
    ) {
        let Some(awaited) = self.sharing.following.get_mut(account) else {
            return;
        };
        if !place.is_empty() {
            let next = effect_at(account, Step::Follow, place.clone());
            self.enqueue_effect(transaction, from, next.into(), io);
        } else if awaited.remove(&from) && awaited.is_empty() {
            let row = WideRow {
                is_followed: true,
                ..self.wide_row(account, io).unwrap_or_default()
            };
            transaction.put(Kept::Wide.key(self.own_slot(), account), &row);
            self.sharing.following.remove(account);
            self.sharing.wanting.settle(Need::Followed(account.clone()), false);
            self.sharing.wanting.wake(transaction);
        }
    }
}
