//! Rules that allow `request`: they let senders reach devices that do not share their presence with them.
//!
//! They only add to what RFC 6121 §8.5.3.1 delivers, and only the recipient's domain has a say. They are kept apart from
//! other rules, because the first of those closes all topics.

use super::{Action, Policies, PolicyRow, RuleRow, Rules, Subject, Verdict};

impl RuleRow {
    /// Whether it is one of [`PolicyRow::requests`].
    pub fn is_about_requests(&self) -> bool {
        self.actions.contains(&Action::Request.into())
    }
}

impl PolicyRow {
    /// Adds a rule. One that names `request` and other actions becomes two with the same line.
    pub fn add_rule(&mut self, mut rule: RuleRow) {
        if rule.is_about_requests() {
            self.requests.push(RuleRow {
                actions: vec![Action::Request.into()],
                topics: Vec::new(),
                except_topics: Vec::new(),
                ..rule.clone()
            });
            rule.actions.retain(|action| *action != i32::from(Action::Request));
        }
        if !rule.actions.is_empty() {
            self.rules.push(rule);
        }
    }

    /// The same with both kinds of rules in one list, as a [`Trial`](super::Trial) carries them.
    #[must_use]
    pub fn for_dry_run(mut self) -> Self {
        self.rules.append(&mut self.requests);
        self
    }
}

impl Policies {
    /// The verdict of the rules in force about a request: a rule allows it, or none does.
    pub(crate) fn verdict_on_request(&self, from: &Subject<'_>, to: &Subject<'_>) -> Verdict {
        decide(
            self.of(to.domain()).and_then(|policy| policy.requests.as_deref()),
            from,
            to,
        )
    }

    /// The same by the rules that the recipient's domain has in a dry run.
    pub(crate) fn verdict_on_request_on_trial(&self, from: &Subject<'_>, to: &Subject<'_>) -> Verdict {
        decide(self.requests_on_trial.get(to.domain()).map(|rules| &**rules), from, to)
    }
}

fn decide(rules: Option<&Rules>, from: &Subject<'_>, to: &Subject<'_>) -> Verdict {
    rules.map_or(Verdict::Unmatched(Action::Request), |rules| {
        rules.decide_between(Action::Request, from, to)
    })
}
