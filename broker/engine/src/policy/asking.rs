//! Attempts: what a subject tries, and the domains whose rules have a say in it.
//!
//! The functions here only give verdicts. `engine::rights` combines them with the other mechanisms.

use super::{Action, Rules, Subject, Verdict};
use crate::config::Config;
use crate::devices::events::{is_event_topic, level};

/// What a subject tries.
#[derive(Clone, Copy, Debug)]
pub enum Attempt<'a> {
    /// An action other than a message, on a qualified topic.
    Topic(Action, &'a str),
    /// A subscription to a qualified filter.
    Filter(&'a str),
    /// A 1:1 message to this recipient.
    Message(Subject<'a>),
}

impl<'a> Attempt<'a> {
    /// An action on a qualified topic, or a message to a JID without roles.
    pub fn of(action: Action, target: &'a str) -> Self {
        match action {
            Action::Message => Self::Message(Subject::at(target, None)),
            _ => Self::Topic(action, target),
        }
    }

    pub(crate) const fn action(self) -> Action {
        match self {
            Self::Topic(action, _) => action,
            Self::Filter(_) => Action::Subscribe,
            Self::Message(_) => Action::Message,
        }
    }

    /// The qualified topic or filter, or the recipient's bare JID.
    pub(crate) const fn address(self) -> &'a str {
        match self {
            Self::Topic(_, name) | Self::Filter(name) => name,
            Self::Message(to) => to.account,
        }
    }

    /// As [`Self::address`], without a qualifier.
    pub(crate) fn target(self) -> &'a str {
        let address = self.address();
        address.split_once('/').map_or(address, |(_, name)| name)
    }
}

impl Config {
    /// Whether a qualified topic is in a domain that has access rules, in force or in a dry run.
    #[inline]
    pub fn has_rules_for(&self, qualified_topic: &str) -> bool {
        let domain = || self.split_topic(qualified_topic).map(|(domain, _)| domain);
        self.policies.have_rules() && domain().is_some_and(|domain| self.policies.has_rules(domain))
    }

    /// The verdict of the rules in force about a qualified topic, or about a message to a JID without roles. Nothing is
    /// counted.
    pub fn verdict(&self, subject: &Subject<'_>, action: Action, target: &str) -> Verdict {
        self.verdict_about(subject, Attempt::of(action, target))
    }

    /// The verdict of the rules in force.
    pub(crate) fn verdict_about(&self, subject: &Subject<'_>, attempt: Attempt<'_>) -> Verdict {
        self.verdict_by(subject, attempt, &|domain| self.policies.rules_of(domain))
    }

    /// The verdict of the rules that one domain has in a dry run.
    pub fn verdict_on_trial(&self, domain: &str, subject: &Subject<'_>, attempt: Attempt<'_>) -> Verdict {
        let rules = self.policies.on_trial.get(domain).map(|rules| &**rules);
        self.verdict_by(subject, attempt, &|asked| rules.filter(|_| asked == domain))
    }

    /// A topic is governed by its own domain, and a message by those of its sender and of its recipient.
    fn verdict_by<'r>(
        &self,
        subject: &Subject<'_>,
        attempt: Attempt<'_>,
        rules_of: &dyn Fn(&str) -> Option<&'r Rules>,
    ) -> Verdict {
        let governing = |name| {
            let (domain, topic) = self.split_topic(name)?;
            Some((rules_of(domain)?, &topic[1..]))
        };
        let verdict = match attempt {
            Attempt::Topic(action, name) => governing(name)
                .map(|(rules, name)| as_named_in(name, subject, |subject| rules.decide(subject, action, name))),
            Attempt::Filter(name) => governing(name)
                .map(|(rules, filter)| as_named_in(filter, subject, |subject| rules.decide_filter(subject, filter))),
            // An account may always write to itself.
            Attempt::Message(to) if to.account == subject.account => None,
            Attempt::Message(to) => {
                let domains = [subject.domain(), to.domain()];
                let domains = &domains[usize::from(domains[0] == domains[1])..];
                let rules = domains.iter().filter_map(|domain| rules_of(domain));
                let verdicts = rules.map(|rules| rules.decide_message(subject, &to));
                verdicts.min_by_key(|verdict| (verdict.permits(), *verdict == Verdict::Ungoverned))
            }
        };
        match verdict {
            None => Verdict::Ungoverned,
            Some(verdict) if verdict.permits() => verdict,
            // A served domain itself is the sender of notices, and of the requests of operators.
            Some(_) if self.serves(subject.account) => Verdict::Ungoverned,
            Some(unmatched @ Verdict::Unmatched(Action::Subscribe)) if self.policies.granted_levels != 0 => {
                let (levels, is_filter) = (self.policies.granted_levels, matches!(attempt, Attempt::Filter(_)));
                let granted = |(rules, name): (&Rules, &str)| rules.granted(subject, levels, name, is_filter);
                governing(attempt.address()).and_then(granted).unwrap_or(unmatched)
            }
            Some(refusal) => refusal,
        }
    }
}

/// Decides about a subject as a topic would name it. Those of connection events encode some characters of names, and so
/// do `${account}` and `${client}` there.
#[inline]
fn as_named_in(topic: &str, subject: &Subject<'_>, decide: impl FnOnce(&Subject<'_>) -> Verdict) -> Verdict {
    if !is_event_topic(topic) {
        return decide(subject);
    }
    let mut identity = subject.identity.cloned().unwrap_or_default();
    identity.name = level(subject.name()).into_owned();
    let client = subject.client.map(level);
    decide(&Subject {
        client: client.as_deref(),
        identity: Some(&identity),
        ..*subject
    })
}
