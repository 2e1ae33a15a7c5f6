//! Policies in a shard: a row for each domain, of which the shard's configuration has a copy.

use std::sync::Arc;

use prost::Message as _;

use crate::engine::hooks::Nodes as _;
use crate::engine::{Administered, Effect, Hooks, Io, Router, Transaction};
use crate::levels;
use crate::policy::{FIRST_SHARD, PolicyRequest, PolicyRow, RuleRow, SharedRoles};
use crate::rows::for_each_row;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError, Value};

impl<H: Hooks> Router<'_, H> {
    /// Loads the policies at the start of a term. That also drops one whose batch was not committed.
    ///
    /// # Errors
    /// When one cannot be read. A shard must not lead without it, since no rules means that everything is allowed.
    pub(crate) fn read_policies(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let mut rows = Vec::new();
        for_each_row(io.rows, &self.policy_key(""), |key, value| {
            let (domain, row) = decode(key, value)?;
            rows.push((domain.to_owned(), row));
            Some(())
        })?;
        if !(rows.is_empty() && self.engine.config.policies.is_empty()) {
            Arc::make_mut(&mut self.engine.config).policies.replace_all(&rows);
        }
        Ok(())
    }

    /// Answers with the version that the shard has after the request, once that is committed. Answers
    /// `Exists` if the domain has security labels of which a new policy says nothing.
    pub(crate) fn administer_policy(&mut self, ticket: u64, request: PolicyRequest, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let level = match request.policy.as_ref().map_or(&[][..], |policy| &policy.rules[..]) {
            _ if request.policy.iter().any(|policy| !policy.requests.is_empty()) => levels::REQUEST_RULES,
            _ if request.policy.iter().any(|policy| !policy.standing.is_empty()) => levels::STANDING,
            _ if request.policy.iter().any(|policy| policy.payloads.is_some()) => levels::PAYLOAD_FORMATS,
            _ if request.policy.as_ref().is_some_and(|policy| policy.catalogue.is_some()) => levels::LABELS,
            [] => levels::POLICIES,
            rules if rules.iter().any(RuleRow::names_things) => levels::EVERY_THING,
            _ => levels::RULES,
        };
        let changes = self.engine.config.policies.changes();
        let result = match self.engine.feature_level() >= level {
            true => self.answer_about_policy(&mut transaction, request, io),
            false => Administered::Unavailable,
        };
        if changes != self.engine.config.policies.changes() {
            self.nodes().policy_changes(io);
        }
        transaction.cause(Effect::Administered(ticket, result));
        self.finish(transaction, io);
        self.engine.prune_copies(io);
    }

    /// Restores a policy from a backup. The first shard's copy comes first, and replaces the policy of a cluster that was set
    /// up before, however new that is. Of the other copies the latest wins. `None`: the row is damaged.
    pub(crate) fn restore_policy(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &Io<'_>,
    ) -> Option<()> {
        let (domain, row) = decode(key, value)?;
        let is_first = OwnSlot::of_key(key).is_some_and(|slot| slot.shard() == FIRST_SHARD);
        if is_first || self.is_later_policy(domain, &row) {
            let held: Option<PolicyRow> = self.engine.row_or_log(&self.policy_key(domain), io);
            self.put_policy(transaction, domain, &row.restored_over(&held.unwrap_or_default()));
        }
        Some(())
    }

    /// Deletes the policy of a removed domain.
    pub(crate) fn drop_policy(&mut self, transaction: &mut Transaction, domain: &str) {
        transaction.delete(self.policy_key(domain));
        self.engine.unshare_owners(transaction, domain);
        transaction.delete(SharedRoles::key(self.engine.own_slot(), domain));
        Arc::make_mut(&mut self.engine.config).policies.remove(domain);
    }

    fn answer_about_policy(
        &mut self,
        transaction: &mut Transaction,
        request: PolicyRequest,
        io: &Io<'_>,
    ) -> Administered {
        let (domain, key) = (&request.domain, self.policy_key(&request.domain));
        let former = self.engine.config.policies.version_of(domain);
        let former_row = || self.engine.row_or_log::<PolicyRow>(&key, io);
        let mut text = String::new();
        if request.wants_text && former > 0 {
            let Some(row) = former_row() else {
                return Administered::Unavailable;
            };
            text = row.text;
        }
        let payloads = self.engine.config.policies.definitions_of(domain);
        let payloads = payloads.filter(|_| request.wants_payloads).cloned().unwrap_or_default();
        if let Some(mut row) = request.policy {
            if row.version == 0 {
                // An older file must not open all that is labelled.
                if row.catalogue.is_none() && self.engine.config.catalogue_at(domain).is_some() {
                    return Administered::Exists;
                }
                let is_same = former_row().is_some_and(|held| {
                    held.text == row.text
                        && held.topics == row.topics
                        && held.rules == row.rules
                        && held.requests == row.requests
                        && held.standing == row.standing
                        && held.catalogue == row.catalogue
                        && held.payloads == row.payloads
                });
                if !is_same && request.follows.is_some_and(|version| version != former) {
                    return Administered::Unknown;
                }
                row.version = match is_same {
                    true => former,
                    false => self.engine.stamp(io).0.max(former + 1),
                };
            }
            if row.is_provisional && self.bridge_over(domain, &mut row, io).is_none() {
                return Administered::Unavailable;
            }
            if self.is_later_policy(domain, &row) {
                self.put_policy(transaction, domain, &row);
            }
        }
        let version = self.engine.config.policies.version_of(domain);
        Administered::Policy {
            version,
            text,
            payloads,
        }
    }

    /// Fits a provisional policy to the one that it follows. Rules that follow final rules are final, since all shards
    /// have some. The last rules stay until all shards have closed their nodes. `None`: their row cannot be read.
    fn bridge_over(&self, domain: &str, row: &mut PolicyRow, io: &Io<'_>) -> Option<()> {
        let policies = &self.engine.config.policies;
        match (policies.rules_of(domain).is_some(), row.rules.is_empty()) {
            (true, true) => {
                let held = self.engine.row_or_log::<PolicyRow>(&self.policy_key(domain), io)?;
                row.ignores_denied_publish = held.ignores_denied_publish;
                row.rules = held.rules;
            }
            (true, false) => row.is_provisional = policies.is_provisional(domain),
            (false, true) => row.is_provisional = false,
            (false, false) => {}
        }
        Some(())
    }

    fn is_later_policy(&self, domain: &str, row: &PolicyRow) -> bool {
        let policies = &self.engine.config.policies;
        (row.version, !row.is_provisional) > (policies.version_of(domain), !policies.is_provisional(domain))
    }

    fn put_policy(&mut self, transaction: &mut Transaction, domain: &str, row: &PolicyRow) {
        transaction.put(self.policy_key(domain), row);
        if row.rules.iter().any(RuleRow::names_things) {
            self.engine.share_owners(transaction, domain);
        }
        Arc::make_mut(&mut self.engine.config).policies.replace(domain, row);
    }

    fn policy_key(&self, domain: &str) -> Key {
        shard_key(Table::Policy, self.engine.own_slot(), domain.as_bytes())
    }
}

/// The domain and the policy in a row.
fn decode<'k>(key: &'k Key, value: &Value) -> Option<(&'k str, PolicyRow)> {
    let domain = std::str::from_utf8(key.get(3..)?).ok()?;
    Some((domain, PolicyRow::decode(value.clone()).ok()?))
}
