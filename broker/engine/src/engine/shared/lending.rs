//! Lending: the shard of an account gives another shard the account's things for one list of pubsub nodes, and no row is kept.
//!
//! The question names the request, so the answer is never older than the request. An account with many things becomes
//! [wide](super::widening) instead.

use std::collections::BTreeMap;

use heronry_rows::{Key, Rows, RowsError, Value};
use prost::Message as _;

use super::widening::effect_at;
use crate::engine::{Engine, Io, Transaction};
use crate::levels;
use crate::link::{Forward, ShardId};
use crate::policy::{Kept, Need, Owners, OwnersEffect, Widening, WideningStep as Step};

/// Bytes of the things in one answer.
const LENT_BYTES_MAX: usize = 32 << 10;

/// The things of one account, as the rows that copies of them would be.
#[derive(Debug, Default)]
pub struct LentOwners {
    rows: BTreeMap<Key, Value>,
    /// The prefix of the keys of copies.
    copies: Key,
}

/// A shard's rows, with lent things in place of its own copies.
struct WithLent<'a>(&'a LentOwners, &'a dyn Rows);

impl LentOwners {
    /// Whether a decision by these things allows something. `rows` has the shard's roles and contracts.
    pub fn allow(&self, rows: &dyn Rows, decide: impl FnOnce(&dyn Rows) -> bool) -> bool {
        !self.rows.is_empty() && decide(&WithLent(self, rows))
    }
}

impl Rows for WithLent<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        match self.0.rows.get(key) {
            None if !key.starts_with(&self.0.copies) => self.1.row(key),
            lent => Ok(lent.cloned()),
        }
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.1.scan(prefix, from, limit)
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.1.scan_back(prefix, before, limit)
    }
}

impl Engine {
    /// The things of a request's account that this shard may have no copies of. `None`: the request has to
    /// [wait](Self::wait_for_copies).
    pub fn borrow_owners(&mut self, account: &str, request: &Forward, io: &Io<'_>) -> Option<LentOwners> {
        let session = request.session;
        let ticket = [
            session.term,
            session.counter.into(),
            session.shard.into(),
            request.frame,
        ];
        let need = match self.feature_level >= levels::LENT_OWNERS {
            true => Need::Loan(account.to_owned(), ticket.map(u64::to_be_bytes).concat().into()),
            false => Need::ThingsOf(account.to_owned()),
        };
        let lent = self.sharing.wanting.lent.remove(&need);
        lent.or_else(|| (!self.lacks(need, &self.rows(io))).then(LentOwners::default))
    }

    /// Sends a shard the things of an account of this one, and returns whether they were few enough.
    pub(super) fn lend(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        Widening { account, place, .. }: &Widening,
        io: &mut Io<'_>,
    ) -> bool {
        let things = Owners::new(&self.rows(io), self.own_slot(), &self.config).things_of(account);
        let answer = things.map(|things| OwnersEffect {
            things,
            ..effect_at(account, Step::Lent, place.clone())
        });
        let Some(answer) = answer.filter(|answer| answer.encoded_len() <= LENT_BYTES_MAX) else {
            return false;
        };
        self.enqueue_effect(transaction, to, answer.into(), io);
        true
    }

    /// Keeps the things in an answer until the waiting requests are evaluated.
    pub(super) fn loan_arrives(&mut self, transaction: &mut Transaction, loan: &Widening, effect: &OwnersEffect) {
        let (slot, things) = (self.own_slot(), effect.things.iter());
        let lent = LentOwners {
            rows: things
                .flat_map(|access| access.lent_rows(slot, &loan.account))
                .collect(),
            copies: Kept::Copy.key(slot, ""),
        };
        let need = Need::Loan(loan.account.clone(), loan.place.clone());
        self.sharing.wanting.take_loan(transaction, need, lent);
    }
}
