//! Operators' requests about access rules in a shard: dry runs, and the way to explanations.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use heronry_payload::Readers;

use crate::engine::owners::Waiter;
use crate::engine::{Administer, Administered, Engine, Hooks, Io, Output, Router};
use crate::policy::{
    Action, Attempt, Catalogue, Refusal, RulesAnswer, RulesQuery, RulesRequest, StandingRule, Subject, Tally, Trial,
    Verdict,
};

/// A dry run ends when its command has not been heard for so long.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts of one dry run between two of its steps, and the characters of their examples.
const COUNTS_MAX: usize = 512;
const EXAMPLE_CHARS_MAX: usize = 128;

/// A dry run. A domain has one at a time, and the shard's configuration has its rules.
#[derive(Debug)]
pub(crate) struct DryRun {
    id: u64,
    pub(crate) domain: String,
    heard: Duration,
    attempts: Cell<u64>,
    /// The formats of its policy, and the number of payloads that they have checked.
    readers: Option<Arc<Readers>>,
    payloads: Cell<u64>,
    /// Its labels and its rules with `things`, and the number of attempts that they have decided. Without
    /// [`Trial::rights`] there are neither.
    pub(crate) catalogue: Option<Arc<Catalogue>>,
    standing: Option<Vec<StandingRule>>,
    checks: Cell<u64>,
    /// Whether those rules stand in for the ones in force, during one decision.
    is_deciding: Cell<bool>,
    tally: RefCell<Tally>,
}

impl Engine {
    /// Whether any domain has a dry run.
    #[inline]
    pub const fn has_dry_runs(&self) -> bool {
        !self.trials.is_empty()
    }

    /// Counts an attempt that the rules in force allow, and what the rules of each dry run would say.
    pub(crate) fn count_in_dry_runs(&self, subject: &Subject<'_>, attempt: Attempt<'_>) {
        for trial in &self.trials {
            trial.count(
                subject,
                attempt,
                self.config.verdict_on_trial(&trial.domain, subject, attempt),
            );
        }
    }

    /// Counts a request that only a rule in force admits, and what the rules of a dry run would say.
    pub(crate) fn count_request_in_dry_runs(&self, from: &Subject<'_>, to: &Subject<'_>) {
        for trial in self.trials.iter().filter(|trial| trial.domain == to.domain()) {
            let verdict = self.config.policies.verdict_on_request_on_trial(from, to);
            trial.count(from, Attempt::Message(*to), verdict);
        }
    }

    /// Counts a payload that a qualified topic takes now, and what the formats of a dry run would say.
    #[inline]
    pub fn count_payload_in_dry_runs(&self, publisher: &str, topic: &str, payload: &[u8], is_retained: bool) {
        for trial in &self.trials {
            if let Some((_, topic)) = self.config.split_topic(topic).filter(|it| it.0 == trial.domain) {
                trial.count_payload(publisher, &topic[1..], payload, is_retained);
            }
        }
    }

    /// The rules with `things` that decide in a domain: those in force, except within [`Self::count_standing_in_dry_run`].
    pub fn standing_in(&self, domain: &str) -> &[StandingRule] {
        let deciding = self
            .trials
            .iter()
            .find(|it| it.is_deciding.get() && it.domain == domain);
        let on_trial = deciding.and_then(|trial| trial.standing.as_deref());
        on_trial.unwrap_or_else(|| self.config.policies.standing_in(domain))
    }

    /// Counts a request to read or to control a thing that is allowed now. `is_allowed` decides it again, while the rules of a
    /// dry run [stand in](Self::standing_in).
    pub fn count_standing_in_dry_run(
        &self,
        caller: &str,
        thing: &str,
        controls: bool,
        is_allowed: impl FnOnce() -> bool,
    ) {
        let is_about = |trial: &&DryRun| trial.standing.is_some() && trial.domain == Subject::at(thing, None).domain();
        let Some(trial) = self.trials.iter().find(is_about) else {
            return;
        };
        trial.is_deciding.set(true);
        let is_allowed = is_allowed();
        trial.is_deciding.set(false);
        trial.checks.set(trial.checks.get() + 1);
        if !is_allowed {
            let action = if controls { Action::Publish } else { Action::Subscribe };
            let refusal = Refusal {
                is_of_thing: true,
                ..refusal(caller.to_owned(), action, thing)
            };
            trial.tally.borrow_mut().add(refusal, COUNTS_MAX);
        }
    }
}

impl DryRun {
    /// Counts an attempt with a security label, and the clause of its denial.
    pub(crate) fn count_label(&self, subject: &Subject<'_>, action: Action, target: &str, denial: Option<String>) {
        self.checks.set(self.checks.get() + 1);
        if let Some(label_denial) = denial {
            let refusal = Refusal {
                label_denial,
                ..refusal(subject.address(), action, target)
            };
            self.tally.borrow_mut().add(refusal, COUNTS_MAX);
        }
    }

    fn count(&self, subject: &Subject<'_>, attempt: Attempt<'_>, verdict: Verdict) {
        self.attempts
            .set(self.attempts.get() + u64::from(verdict != Verdict::Ungoverned));
        if !verdict.permits() {
            let refusal = Refusal {
                line: verdict.line(),
                ..refusal(
                    subject.address(),
                    verdict.action_for(attempt.action()),
                    attempt.target(),
                )
            };
            self.tally.borrow_mut().add(refusal, COUNTS_MAX);
        }
    }

    fn count_payload(&self, publisher: &str, topic: &str, payload: &[u8], is_retained: bool) {
        let Some(reader) = self.readers.as_ref().map(|it| it.of(topic)).filter(|it| it.refuses()) else {
            return;
        };
        self.payloads.set(self.payloads.get() + 1);
        if let Some(invalid) = reader.fault_of_publish(payload, is_retained) {
            let refusal = Refusal {
                invalid: invalid.to_string().chars().take(EXAMPLE_CHARS_MAX).collect(),
                ..refusal(publisher.to_owned(), Action::Publish, topic)
            };
            self.tally.borrow_mut().add(refusal, COUNTS_MAX);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Answers an explanation or a step of a dry run. Nothing is written, so only a missing copy of an owner delays that.
    pub(crate) fn administer_rules(&mut self, ticket: u64, request: RulesRequest, io: &mut Io<'_>) {
        let result = match request.query {
            Some(RulesQuery::Explain(ref question)) => {
                let explanation = self.explain(&request.domain, question, io);
                if self.engine.lacks_copies(&self.engine.rows(io)) {
                    let again = Box::new(Administer::Rules(Box::new(request)));
                    return self.engine.wait_for_copies(Waiter::Operator(ticket, again), io);
                }
                explanation
            }
            Some(RulesQuery::Trial(step)) => self.go_on_with_trial(request.domain, &step, io),
            Some(RulesQuery::ShareOwners(())) => {
                return self.engine.share_owners_for_operator(ticket, &request.domain, io);
            }
            None => Administered::Unavailable,
        };
        io.out.push(Output::Administered { ticket, result });
    }

    /// Ends the dry runs whose commands are gone.
    pub(crate) fn end_forgotten_trials(&mut self, elapsed: Duration) {
        let is_forgotten = |trial: &DryRun| elapsed >= trial.heard + STEP_TIMEOUT;
        while let Some(at) = self.engine.trials.iter().position(is_forgotten) {
            self.end_trial(at);
        }
    }

    /// Answers `Unknown` if it needs the rules, and `Full` if the domain has another dry run.
    fn go_on_with_trial(&mut self, domain: String, step: &Trial, io: &Io<'_>) -> Administered {
        let Some(at) = self.engine.trials.iter().position(|trial| trial.domain == domain) else {
            if step.rules.is_empty() && step.payloads.is_none() && step.rights.is_none() {
                return Administered::Unknown;
            }
            let policies = &mut Arc::make_mut(&mut self.engine.config).policies;
            policies.put_on_trial(&domain, &step.rules);
            let readers = step.payloads.as_ref().and_then(|it| policies.readers_for(it));
            let rights = step.rights.as_ref();
            let catalogue = rights.and_then(|it| Catalogue::new(&domain, it.catalogue.as_ref()?));
            self.engine.trials.push(DryRun {
                id: step.id,
                domain,
                heard: io.elapsed,
                attempts: Cell::default(),
                readers,
                payloads: Cell::default(),
                catalogue,
                standing: rights.map(|it| it.standing.iter().cloned().map(StandingRule::new).collect()),
                checks: Cell::default(),
                is_deciding: Cell::default(),
                tally: RefCell::default(),
            });
            return Administered::Rules(Box::default());
        };
        let trial = &mut self.engine.trials[at];
        if trial.id != step.id {
            return Administered::Full;
        }
        trial.heard = io.elapsed;
        let answer = RulesAnswer {
            explanation: None,
            refusals: trial.tally.get_mut().take(),
            attempts: trial.attempts.take(),
            payloads: trial.readers.is_some().then(|| trial.payloads.take()),
            checks: trial.standing.is_some().then(|| trial.checks.take()),
        };
        if step.ends {
            self.end_trial(at);
        }
        Administered::Rules(Box::new(answer))
    }

    fn end_trial(&mut self, at: usize) {
        let trial = self.engine.trials.remove(at);
        let policies = &mut Arc::make_mut(&mut self.engine.config).policies;
        policies.put_on_trial(&trial.domain, &[]);
    }
}

/// One refused attempt, without its reason.
fn refusal(client: String, action: Action, target: &str) -> Refusal {
    Refusal {
        action: action.into(),
        client,
        count: 1,
        example: target.chars().take(EXAMPLE_CHARS_MAX).collect(),
        ..Refusal::default()
    }
}
