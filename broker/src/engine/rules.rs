//! Access rules in a shard: verdicts that are counted and traced, dry runs, and explanations for operators.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use super::{Administered, Engine, Hooks, Io, Output, RefusalReason, Router, labels, owners};
use crate::policy::{
    Action, Attempt, Explanation, Owners, Question, Refusal, Rules, RulesAnswer, RulesQuery, RulesRequest, Subject,
    Tally, Trial, Verdict,
};
use heronry_xmpp::jid::BareJid;

/// A dry run ends when its command has not been heard for so long.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts of one dry run between two of its steps, and the characters of their examples.
const COUNTS_MAX: usize = 512;
const EXAMPLE_CHARS_MAX: usize = 128;

/// A dry run. A domain has one at a time, and the shard's configuration has its rules.
#[derive(Debug)]
pub(super) struct DryRun {
    id: u64,
    domain: String,
    heard: Duration,
    attempts: Cell<u64>,
    tally: RefCell<Tally>,
}

impl Engine {
    /// Whether access rules let a subject act on a qualified topic, or send a message to a JID. A refusal is counted and
    /// traced, and so is what a dry run would refuse. Nodes of accounts and the requests of operators always pass.
    ///
    /// The recipient of a message has no roles here: see [`permits_message`].
    #[inline]
    pub(crate) fn permits(&self, subject: &Subject<'_>, action: Action, target: &str, io: &mut Io<'_>) -> bool {
        !self.config.policies.have_rules() || permits(self, subject, Attempt::of(action, target), io)
    }
}

/// As [`Engine::permits`], for a message to a recipient whose identity is known, which `role:` in `to` needs.
pub(crate) fn permits_message(engine: &Engine, from: &Subject<'_>, to: &Subject<'_>, io: &mut Io<'_>) -> bool {
    !engine.config.policies.have_rules() || permits(engine, from, Attempt::Message(*to), io)
}

/// As [`Engine::permits`]: whether a subscription to a qualified filter, with its wildcards, could ever get anything.
pub(crate) fn permits_filter(engine: &Engine, subject: &Subject<'_>, filter: &str, io: &mut Io<'_>) -> bool {
    !engine.config.policies.have_rules() || permits(engine, subject, Attempt::Filter(filter), io)
}

/// The verdict of the rules in force. Nothing is counted.
pub(crate) fn verdict(engine: &Engine, subject: &Subject<'_>, attempt: Attempt<'_>, io: &Io<'_>) -> Verdict {
    let rows = engine.rows(io);
    let owners = Owners::new(&rows, engine.own_slot(), &engine.config);
    engine.config.verdict_about(&subject.among(&owners), attempt)
}

fn permits(engine: &Engine, subject: &Subject<'_>, attempt: Attempt<'_>, io: &mut Io<'_>) -> bool {
    let rows = engine.rows(io);
    let owners = Owners::new(&rows, engine.own_slot(), &engine.config);
    let subject = &subject.among(&owners);
    let verdict = engine.config.verdict_about(subject, attempt);
    if verdict.permits() {
        for trial in &engine.trials {
            trial.count(
                subject,
                attempt,
                engine.config.verdict_on_trial(&trial.domain, subject, attempt),
            );
        }
        return true;
    }
    io.count_refusal(match attempt.action() {
        Action::Publish => RefusalReason::RulePublish,
        Action::Retain => RefusalReason::RuleRetain,
        Action::Subscribe => RefusalReason::RuleSubscribe,
        Action::Message => RefusalReason::RuleMessage,
    });
    io.report_denial(subject, attempt, verdict);
    for trace in &engine.traces {
        trace.rules_refuse(subject, attempt, verdict);
    }
    false
}

impl DryRun {
    fn count(&self, subject: &Subject<'_>, attempt: Attempt<'_>, verdict: Verdict) {
        self.attempts
            .set(self.attempts.get() + u64::from(verdict != Verdict::Ungoverned));
        if !verdict.permits() {
            let refusal = Refusal {
                line: verdict.line(),
                action: action_of(verdict, attempt).into(),
                client: subject.address(),
                count: 1,
                example: attempt.target().chars().take(EXAMPLE_CHARS_MAX).collect(),
            };
            self.tally.borrow_mut().add(refusal, COUNTS_MAX);
        }
    }
}

/// The action that a verdict is about.
fn action_of(verdict: Verdict, attempt: Attempt<'_>) -> Action {
    match verdict {
        Verdict::Unmatched(action) => action,
        _ => attempt.action(),
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Answers an explanation or a step of a dry run at once, because nothing is written.
    pub(crate) fn administer_rules(&mut self, ticket: u64, request: RulesRequest, io: &mut Io<'_>) {
        let result = match request.query {
            Some(RulesQuery::Explain(question)) => self.explain(&request.domain, &question, io),
            Some(RulesQuery::Trial(step)) => self.go_on_with_trial(request.domain, &step, io),
            Some(RulesQuery::ShareOwners(())) => return owners::administer(self.engine, ticket, &request.domain, io),
            None => Administered::Unavailable,
        };
        io.out.push(Output::Administered { ticket, result });
    }

    /// Ends the dry runs whose commands are gone.
    pub(super) fn end_forgotten_trials(&mut self, elapsed: Duration) {
        let is_forgotten = |trial: &DryRun| elapsed >= trial.heard + STEP_TIMEOUT;
        while let Some(at) = self.engine.trials.iter().position(is_forgotten) {
            self.end_trial(at);
        }
    }

    /// Answers `Unknown` if it needs the rules, and `Full` if the domain has another dry run.
    fn go_on_with_trial(&mut self, domain: String, step: &Trial, io: &Io<'_>) -> Administered {
        let Some(at) = self.engine.trials.iter().position(|trial| trial.domain == domain) else {
            let Some(rules) = Rules::new(&domain, &step.rules) else {
                return Administered::Unknown;
            };
            let policies = &mut Arc::make_mut(&mut self.engine.config).policies;
            policies.put_on_trial(&domain, Some(rules));
            self.engine.trials.push(DryRun {
                id: step.id,
                domain,
                heard: io.elapsed,
                attempts: Cell::default(),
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
        };
        if step.ends {
            self.end_trial(at);
        }
        Administered::Rules(Box::new(answer))
    }

    fn end_trial(&mut self, at: usize) {
        let trial = self.engine.trials.remove(at);
        let policies = &mut Arc::make_mut(&mut self.engine.config).policies;
        policies.put_on_trial(&trial.domain, None);
    }

    fn explain(&self, domain: &str, question: &Question, io: &Io<'_>) -> Administered {
        let (config, mut subject) = (&self.engine.config, Subject::at(&question.subject, None));
        let Ok(account) = BareJid::parse(subject.account) else {
            return Administered::Unknown;
        };
        let Ok(row) = self.engine.account(&account, io) else {
            return Administered::Unavailable;
        };
        let identity = match &row {
            Some(row) => row.identity.clone().unwrap_or_default().with(&question.given),
            None => question.given.clone(),
        };
        subject.identity = Some(&identity);
        let (rows, finding) = (self.engine.rows(io), RefCell::default());
        let mut owners = Owners::new(&rows, self.engine.own_slot(), config);
        owners.finding = Some(&finding);
        let subject = subject.among(&owners);
        let topic = format!("pubsub.{domain}/{}", question.target);
        let attempt = match question.action() {
            Action::Message => Attempt::Message(Subject::at(&question.target, question.recipient.as_ref())),
            Action::Subscribe => Attempt::Filter(&topic),
            action => Attempt::Topic(action, &topic),
        };
        let verdict = config.verdict_about(&subject, attempt);
        let domain = match attempt {
            Attempt::Message(to) => {
                let of_sender = config.policies.rules_of(subject.domain());
                let has_decided = of_sender.is_some_and(|rules| rules.decide_message(&subject, &to) == verdict);
                if has_decided { subject.domain() } else { to.domain() }
            }
            _ => domain,
        };
        let label_denial = labels::explain(config, domain, &subject, question);
        let explanation = Explanation {
            label_denial: label_denial.map(|denial| denial.clause()).unwrap_or_default(),
            permits: verdict.permits(),
            line: verdict.line(),
            action: action_of(verdict, attempt).into(),
            exists: row.is_some(),
            domain: domain.to_owned(),
            owner_rule: finding.take(),
            identity,
        };
        Administered::Rules(Box::new(RulesAnswer {
            explanation: Some(explanation),
            ..RulesAnswer::default()
        }))
    }
}
