//! Facts: what a shard knows for every decision, and the mechanisms that reading and writing share.

use std::cell::{Cell, RefCell};

use super::denial::{Denial, RuleDenial};
use super::party::{Form, Party};
use super::verdict_cache::Asked;
use crate::config::Config;
use crate::engine::account::blocking;
use crate::engine::{Engine, Io};
use crate::policy::{Action, Attempt, Needs, Owners, Verdict};
use crate::rows::View;
use crate::tables::OwnSlot;
use heronry_rows::Rows;
use heronry_xmpp::jid::Jid;

/// A shard's configuration and rows. What cannot be read gives no right.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    pub(super) config: &'a Config,
    pub(super) source: Source<'a>,
    /// Whether dry runs count what is asked.
    pub(super) is_tried: bool,
    /// Gets what an explanation needs beyond the result.
    pub(super) findings: Option<&'a Findings>,
    /// Gets the things whose copies are missing, if the request can wait for them.
    pub(super) needs: Option<&'a Needs>,
}

#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Nothing,
    Rows(&'a dyn Rows, OwnSlot),
    Step(&'a Engine, View<'a>),
}

/// How access rules have come to their last verdict.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) verdict: Cell<Option<Verdict>>,
    /// What the owner of a thing has to do with it, as a clause.
    pub(super) owner_rule: RefCell<String>,
}

impl Engine {
    /// The facts of this step, for a question that leaves no trace.
    #[inline]
    pub fn facts<'a, 'r: 'a>(&'a self, io: &Io<'r>) -> Facts<'a> {
        Facts {
            source: Source::Step(self, self.rows(io)),
            ..Facts::without_rows(&self.config)
        }
    }
}

impl<'a> Facts<'a> {
    /// Those of an evaluation in the shard that has this own slot.
    #[inline]
    pub fn new(config: &'a Config, rows: &'a dyn Rows, slot: OwnSlot) -> Self {
        Self {
            source: Source::Rows(rows, slot),
            ..Self::without_rows(config)
        }
    }

    /// Those of the configuration alone: neither owners nor contracts give a right by an access rule.
    #[inline]
    pub const fn without_rows(config: &'a Config) -> Self {
        Self {
            config,
            source: Source::Nothing,
            is_tried: false,
            findings: None,
            needs: None,
        }
    }

    /// The same for a request that can wait for the copies of owners which are missing.
    #[inline]
    #[must_use]
    pub const fn noting(mut self, needs: Option<&'a Needs>) -> Self {
        self.needs = needs;
        self
    }

    /// Checks an attempt against the access rules in force.
    #[inline]
    pub(super) fn check_rules(&self, party: &Party<'_, '_>, attempt: Attempt<'_>) -> Result<(), Denial> {
        match self.config.policies.have_rules() {
            true => self.ask_cache(party, attempt),
            false => Ok(()),
        }
    }

    /// Whether any access list, isolation or block could stand in a party's way. Mostly none does.
    #[inline]
    pub(super) fn may_separate(&self, party: &Party<'_, '_>) -> bool {
        party.has_block_list || self.config.tenants.isolates_any() || self.config.access_lists.restrict_any()
    }

    /// Checks that the access lists of XEP-0133 do not cut a party off.
    #[inline]
    pub(super) fn check_bars(&self, party: &Party<'_, '_>) -> Result<(), Denial> {
        let is_barred = match party.form {
            Form::Jid(jid) => self.config.is_barred(jid),
            // A whitelist has all accounts of this broker.
            _ => self.config.access_lists.bar_any() && party.jid().is_none_or(|jid| self.config.is_barred(&jid)),
        };
        if is_barred { Err(Denial::Barred) } else { Ok(()) }
    }

    /// Checks that no isolation lies between a party and another address.
    #[inline]
    pub(super) fn check_isolation(&self, party: &Party<'_, '_>, other: &Jid) -> Result<(), Denial> {
        let separates = || party.jid().is_none_or(|jid| self.config.separates(&jid, other));
        match self.config.tenants.isolates_any() && separates() {
            true => Err(Denial::Isolated),
            false => Ok(()),
        }
    }

    /// Checks that a party may have to do with another address: no isolation lies between them, the access lists
    /// admit that one, and the party does not block it (XEP-0191).
    #[inline]
    pub(crate) fn check_contact(&self, party: &Party<'_, '_>, other: &Jid) -> Result<(), Denial> {
        self.check_isolation(party, other)?;
        self.check_bars(&Party::at(other, None))?;
        match party.has_block_list && self.blocks(party, other) {
            true => Err(Denial::Blocking),
            false => Ok(()),
        }
    }

    /// The copies of who owns the things.
    pub(super) fn owners(&self) -> Option<Owners<'_>> {
        let (rows, slot) = self.rows()?;
        let mut owners = Owners::new(rows, slot, self.config).noting(self.needs);
        owners.finding = self.findings.map(|findings| &findings.owner_rule);
        Some(owners)
    }

    fn rows(&self) -> Option<(&dyn Rows, OwnSlot)> {
        match &self.source {
            Source::Nothing => None,
            Source::Rows(rows, slot) => Some((*rows, *slot)),
            Source::Step(engine, rows) => Some((rows, engine.own_slot())),
        }
    }

    fn blocks(&self, party: &Party<'_, '_>, other: &Jid) -> bool {
        party.jid().zip(self.rows()).is_none_or(|(jid, (rows, _))| {
            blocking::matches(rows, &jid.to_bare(), other).unwrap_or_else(|error| {
                tracing::error!(%error, "a block list cannot be read");
                true
            })
        })
    }

    /// Only an MQTT client has its verdicts cached, and none while a dry run counts every attempt.
    fn ask_cache(&self, party: &Party<'_, '_>, attempt: Attempt<'_>) -> Result<(), Denial> {
        let policies = &self.config.policies;
        match (self.source, party.form, attempt) {
            (Source::Step(engine, _), Form::Client(identity), Attempt::Topic(action, topic))
                if !policies.have_trials() =>
            {
                let asked = Asked {
                    name: party.address,
                    identity,
                    action,
                    topic,
                    policies: policies.changes() + engine.owner_changes(),
                };
                engine.verdicts.check(&asked, || self.ask_rules(party, attempt))
            }
            _ => self.ask_rules(party, attempt),
        }
    }

    fn ask_rules(&self, party: &Party<'_, '_>, attempt: Attempt<'_>) -> Result<(), Denial> {
        let owners = self.owners();
        let verdict = party.as_subject(|subject| {
            let subject = owners.as_ref().map_or(*subject, |owners| subject.among(owners));
            let verdict = self.config.verdict_about(&subject, attempt);
            if let Source::Step(engine, _) = self.source
                && self.is_tried
                && verdict.permits()
            {
                engine.count_in_dry_runs(&subject, attempt);
            }
            verdict
        });
        if let Some(findings) = self.findings {
            findings.verdict.set(Some(verdict));
        }
        match verdict.permits() {
            true => Ok(()),
            false => Err(Denial::Rule(Box::new(RuleDenial::of(attempt, verdict)))),
        }
    }

    /// Checks that access rules still allow a message that has waited for a party. No queue has the identity of a sender,
    /// so the rules have to refuse it under every one.
    pub(super) fn check_waiting_message(&self, sender: &Jid, recipient: &Party<'_, '_>) -> Result<(), Denial> {
        let identity = match self.config.policies.rules_of(sender.domain()) {
            Some(rules) if rules.best_sender.is_none() => return Ok(()),
            rules => rules.and_then(|rules| rules.best_sender.as_ref()),
        };
        let verdict = recipient.as_subject(|to| self.check_rules(&Party::at(sender, identity), Attempt::Message(*to)));
        verdict.map_err(|_| Denial::Withdrawn("the access rules have stopped allowing the message while it waited"))
    }

    /// Whether a rule without `thing:` lets a party read a qualified topic, or there are no rules.
    pub(super) fn reads_whoever_owns(&self, party: &Party<'_, '_>, topic: &str) -> bool {
        party.as_subject(|subject| self.config.verdict(subject, Action::Subscribe, topic).permits())
    }
}
