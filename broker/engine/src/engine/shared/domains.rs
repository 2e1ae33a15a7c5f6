//! Domains in a shard: a row for each, of which the shard's configuration has a copy, and the purge of a removed one.

use std::sync::Arc;

use prost::Message as _;

use crate::domains::{DomainAnswer, DomainChange, DomainRequest, DomainRow, DomainState, DomainStep, Purge};
use crate::engine::{Administered, Effect, Hooks, Io, Router, Service, Transaction};
use crate::levels;
use crate::policy::FIRST_SHARD;
use crate::rows::for_each_row;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows as _, RowsError, Value};
use heronry_xmpp::jid::BareJid;

/// Rows in one page of a list.
const PAGE: usize = 128;

/// Entities that are deleted, and slots that are looked at, in one step of a purge.
const PURGED: usize = 64;

impl<H: Hooks> Router<'_, H> {
    /// Loads the domains before anything else of a term. That also drops a change whose batch was not committed.
    pub(crate) fn read_domains(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let mut rows = Vec::new();
        for_each_row(io.rows, &self.domain_key(""), |_, value| {
            rows.push(DomainRow::decode(&value[..]).ok()?);
            Some(())
        })?;
        if !rows.is_empty() || !self.engine.config.tenants.is_empty() {
            Arc::make_mut(&mut self.engine.config).tenants.replace_all(rows);
        }
        Ok(())
    }

    /// Answers once all that the request has written or read is committed.
    pub(crate) fn administer_domain(&mut self, ticket: u64, request: DomainRequest, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let answer = match request.step.filter(|_| self.engine.feature_level() >= levels::TENANTS) {
            Some(DomainStep::List(after)) => self.list_domains(&after, io),
            Some(DomainStep::Change(change)) => self.change_domain(&mut transaction, &change, io),
            Some(DomainStep::Put(row)) => self.stored_domain(&row.name, io).map(|former| {
                if row.version > former.version {
                    self.put_domain(&mut transaction, row);
                }
                DomainAnswer::default()
            }),
            Some(DomainStep::Purge(purge)) => self.purge_domain(&purge, io),
            None => None,
        };
        let result = answer.map_or(Administered::Unavailable, Administered::Domains);
        transaction.cause(Effect::Administered(ticket, result));
        self.finish(transaction, io);
    }

    /// Restores a domain's settings from the first shard's copy, which is the latest. They replace those that the
    /// domain has here, whose version stays if it is higher. The restore has added the domain before its first row, so
    /// one that was removed has no part in it. `None`: the row is damaged.
    pub(crate) fn restore_domain(&mut self, transaction: &mut Transaction, key: &Key, value: &Value) -> Option<()> {
        let mut row = DomainRow::decode(value.clone()).ok()?;
        if !row.is_blank() && OwnSlot::of_key(key).is_some_and(|slot| slot.shard() == FIRST_SHARD) {
            let held = self.engine.config.tenants.of(&row.name);
            row.version = row.version.max(held.map_or(0, |held| held.version));
            if self.engine.restores_domain() || row.state() == DomainState::NotAdded {
                // It may be configured in one cluster, and added in the other.
                row.state = held.map_or(0, |held| held.state);
            }
            self.put_domain(transaction, row);
        }
        Some(())
    }

    /// Takes a removed account off its domain's administrators, so that a new account with its address is not one.
    /// Every shard does that by itself, so the version stays.
    pub(crate) fn dismiss_domain_admin(&mut self, transaction: &mut Transaction, account: &BareJid) {
        let row = self.engine.config.tenants.of(account.domain());
        let row = row.filter(|row| row.admins.iter().any(|admin| admin == account.as_str()));
        if let Some(mut row) = row.cloned() {
            row.admins.retain(|admin| admin != account.as_str());
            self.put_domain(transaction, row);
        }
    }

    fn list_domains(&self, after: &str, io: &Io<'_>) -> Option<DomainAnswer> {
        let (prefix, from) = (self.domain_key(""), self.domain_key(&format!("{after}\0")));
        let page = self.engine.rows(io).scan(&prefix, &from, PAGE).ok()?;
        let rows = page.iter().map(|(_, value)| DomainRow::decode(value.clone()).ok());
        Some(DomainAnswer {
            rows: rows.collect::<Option<_>>()?,
            has_more: page.len() == PAGE,
            ..DomainAnswer::default()
        })
    }

    fn change_domain(
        &mut self,
        transaction: &mut Transaction,
        change: &DomainChange,
        io: &Io<'_>,
    ) -> Option<DomainAnswer> {
        let (former, mut answer) = (self.stored_domain(&change.name, io)?, DomainAnswer::default());
        match self.engine.config.changed_domain(&former, change) {
            Ok(row) => {
                if former.state() == DomainState::Removing && row.state() != DomainState::Removing {
                    self.forget_access_to(&row.name, transaction, io);
                }
                if row != former {
                    self.put_domain(transaction, row.clone());
                }
                answer.rows.push(row);
            }
            Err(sentence) => answer.refusal = Some(sentence),
        }
        Some(answer)
    }

    /// Has the services delete what they keep for a domain, slot by slot, as far as one step may.
    fn purge_domain(&mut self, purge: &Purge, io: &mut Io<'_>) -> Option<DomainAnswer> {
        let config = Arc::clone(&self.engine.config);
        let (mut answer, mut budget) = (DomainAnswer::default(), PURGED);
        if config.admits(&purge.name) {
            answer.refusal = Some(format!("{} is not being removed", purge.name));
            return Some(answer);
        }
        if self.engine.restoring || self.forget_restore_of(&purge.name, io).ok()? {
            return None;
        }
        let slots = config.map.slots_of(self.engine.id);
        for slot in slots.filter(|slot| u32::from(*slot) >= purge.slot) {
            if budget == 0
                || !self
                    .services()
                    .domain_removed(&purge.name, slot, &mut budget, io)
                    .ok()?
            {
                (answer.has_more, answer.next_slot) = (true, slot.into());
                break;
            }
            budget = budget.saturating_sub(1);
        }
        Some(answer)
    }

    /// A domain that never had a row has version 0. `None`: the row cannot be read.
    fn stored_domain(&self, name: &str, io: &Io<'_>) -> Option<DomainRow> {
        let stored = self.engine.rows(io).row(&self.domain_key(name)).ok()?;
        let mut row = DomainRow::decode(stored.unwrap_or_default()).ok()?;
        name.clone_into(&mut row.name);
        Some(row)
    }

    fn put_domain(&mut self, transaction: &mut Transaction, row: DomainRow) {
        let is_removing = |row: &DomainRow| row.state() == DomainState::Removing;
        if self.engine.config.tenants.of(&row.name).is_some_and(is_removing) && !is_removing(&row) {
            self.drop_policy(transaction, &row.name);
        }
        transaction.put(self.domain_key(&row.name), &row);
        Arc::make_mut(&mut self.engine.config).tenants.replace(row);
    }

    fn domain_key(&self, name: &str) -> Key {
        shard_key(Table::Domain, self.engine.own_slot(), name.as_bytes())
    }
}
