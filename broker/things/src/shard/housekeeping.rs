//! Housekeeping of things: deadlines, things that wake, accounts that are removed, rows that are restored.

use crate::bridge::{json, state};
use crate::calls::Purpose;
use crate::commands::line::LineRow;
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::row::{KINDS, Kind, home_of};
use crate::{Result, ThingsService, calls, has_profile, notices};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::mqtt::things::Subscribed;
use heronry_broker_engine::tables::{Table, account_key, shard_key};
use heronry_broker_pubsub::topic::things::THINGS;
use heronry_rows::{Key, Rows, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// Rows that expire, or forget an account, in one step.
const ROWS: usize = 64;

/// As how many of them the turn of a rollout counts.
const TURN: usize = 16;

impl ThingsService<'_> {
    /// Meets deadlines that have come. Reads nothing before the next one.
    pub(crate) fn tick_things(&mut self, io: &mut Io<'_>) {
        if self.engine.restores_any() || !self.engine.config().things.enabled {
            return;
        }
        let prefix = IndexTerm::new(By::Deadline).prefix(self.engine.own_slot());
        let now = io.now.0.max(self.engine.clock());
        // One at a time: a row that expires may delete the deadlines of others, or add some that are due.
        let mut spent = 0;
        while spent < ROWS {
            let rows = self.engine.rows(io);
            let Some(due) = self.things.deadlines.due(&prefix, &rows, now, 1).pop() else {
                return;
            };
            if home_of(&due.value).is_ok_and(|home| !self.engine.wake_account(home.as_str(), io)) {
                return;
            }
            let is_turn = Table::of_key(&due.value) == Some(Table::Rollout);
            spent += if is_turn { TURN } else { 1 };
            self.maintain(&due.key, &due.value, io, |kind, cx| (kind.expire)(cx, &due.value));
        }
    }

    /// A resource of the account has become available, or has resumed its session: it gets the notices, commands and
    /// subscriptions that wait for it.
    pub(crate) fn thing_wakes(&mut self, account: &BareJid, io: &mut Io<'_>) {
        if !self.engine.config().things.enabled || !self.has_things(io) || self.engine.is_departing(account.as_str()) {
            return;
        }
        let subscriptions = self.transact_at_home(account, io, |cx| {
            if cx.device()?.resource.is_empty() || cx.speaks_json()? || cx.has_profile()? {
                cx.caused.stirs = LineRow::of(cx)?.is_some();
                return Ok(None);
            }
            notices::deliver(cx)?;
            calls::with_purpose(cx, Purpose::Events).map(Some)
        });
        if let Ok(Some(subscriptions)) = subscriptions {
            self.thing_returns(account, (Some(""), None), io);
            for call in subscriptions {
                self.transact_at_home(account, io, |cx| calls::subscribe_again(cx, call))
                    .unwrap_or_else(log_unsent);
            }
        }
    }

    /// As [`Self::thing_wakes`], for an MQTT client that has subscribed to events or to a delta, or has a profile.
    pub(super) fn thing_subscribes(&mut self, Subscribed { account, filter }: &Subscribed, io: &mut Io<'_>) {
        let (Ok(account), filter) = (BareJid::parse(account), filter.as_str()) else {
            return;
        };
        if !self.engine.config().things.enabled || self.engine.is_departing(account.as_str()) {
            return;
        }
        if has_profile(self.engine, account.as_str(), io) == Some(true) {
            self.thing_returns(&account, (Some(filter), None), io);
        } else if let Ok(Some(takes_control)) = self.transact_at_home(&account, io, |cx| json::subscribed(cx, filter)) {
            let of_shadow = Some(filter).filter(|filter| !filter.starts_with(THINGS));
            self.thing_returns(&account, (takes_control.then_some(filter), of_shadow), io);
        }
    }

    /// [Advances](Self::advance) a thing's commands, and then [sends](state::remind) its deltas, each with its filter.
    fn thing_returns(
        &mut self,
        account: &BareJid,
        (returned, of_shadow): (Option<&str>, Option<&str>),
        io: &mut Io<'_>,
    ) {
        let nodes = self.transact_at_home(account, io, |cx| state::desiring(cx));
        self.resume_jobs(account, io);
        self.advance(account, returned, io);
        for node in nodes.unwrap_or_default() {
            self.transact_at_home(account, io, |cx| state::remind(cx, &node, of_shadow))
                .unwrap_or_else(log_unsent);
        }
    }

    /// Forgets a slice of the rows that belong to or mention a removed account; returns whether nothing is left.
    pub(crate) fn forget_account(&mut self, account: &BareJid, io: &mut Io<'_>) -> bool {
        let is_home = self.engine.config().shard_of(account.as_str()) == self.engine.id();
        let own = KINDS
            .iter()
            .filter(|_| is_home)
            .map(|kind| account_key(kind.table, account.as_str(), &[]));
        let mut left = ROWS;
        for prefix in own.chain([IndexTerm::mention(account.as_str()).prefix(self.engine.own_slot())]) {
            let Ok(rows) = self.engine.rows(io).scan(&prefix, &prefix, left) else {
                return false;
            };
            left -= rows.len();
            for (found, value) in &rows {
                let key = if Table::of_key(found) == Some(Table::ThingIndex) {
                    value
                } else {
                    found
                };
                self.maintain(found, key, io, |kind, cx| (kind.forget)(cx, key, account));
            }
            if left == 0 {
                return false;
            }
        }
        true
    }

    /// Takes a row of a backup and makes its index entries. `None`: it cannot be read.
    pub(crate) fn restore_thing(&mut self, key: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let terms = (Kind::of(key)?.terms)(value.clone(), &home_of(key).ok()?).ok()?;
        let entries = terms
            .into_iter()
            .map(|term| Write::Put(term.entry(self.engine.own_slot(), key), key.clone()));
        // A batch of its own: with their entries, the rows of a step would not fit into one.
        let mut transaction = Transaction::of_shard();
        transaction
            .writes
            .extend(entries.chain([Write::Put(key.clone(), value.clone())]));
        self.things.deadlines.note(0);
        if Table::of_key(key) == Some(Table::CommandLine) {
            self.listeners.commands_change(None);
        }
        self.things.in_use = Some(true);
        self.engine.inherit_things();
        self.engine.finish(transaction, io);
        Some(())
    }

    /// Does something to the row that `found` has led to. When that fails `found` is deleted: it would hold up all rows
    /// behind it.
    fn maintain(
        &mut self,
        found: &Key,
        key: &Key,
        io: &mut Io<'_>,
        work: impl FnOnce(&Kind, &mut Evaluation<'_>) -> Result<()>,
    ) {
        let row = Kind::of(key).zip(home_of(key).ok());
        if row.is_none_or(|(kind, home)| self.transact_at_home(&home, io, |cx| work(kind, cx)).is_err()) {
            tracing::error!(key = %key.escape_ascii(), "a row of the things service cannot be cleaned up");
            let mut transaction = Transaction::of_shard();
            transaction.delete(found.clone());
            self.engine.finish(transaction, io);
        }
    }

    fn has_things(&mut self, io: &Io<'_>) -> bool {
        *self.things.in_use.get_or_insert_with(|| {
            let prefix = shard_key(Table::ThingIndex, self.engine.own_slot(), &[]);
            !io.rows
                .scan(&prefix, &prefix, 1)
                .is_ok_and(|entries| entries.is_empty())
        })
    }
}

pub(super) fn log_unsent(error: StanzaError) {
    tracing::error!(%error, "a request that waits for a device cannot be sent");
}
