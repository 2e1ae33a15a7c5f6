//! Rules, and when they are met (XEP-0079 §3.3).

use super::NS;
use heronry_rows::Timestamp;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::date_time::parse_date_time;
use heronry_xmpp::xml::Element;

/// What is done when a rule is met (§3.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The message goes no further, and its sender is notified.
    Alert,
    /// The message goes no further.
    Drop,
    /// The message goes no further, and comes back as an error.
    Error,
    /// The sender is notified, and the message goes on.
    Notify,
}

impl Action {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Alert => "alert",
            Self::Drop => "drop",
            Self::Error => "error",
            Self::Notify => "notify",
        }
    }

    fn of(name: &str) -> Option<Self> {
        [Self::Alert, Self::Drop, Self::Error, Self::Notify]
            .into_iter()
            .find(|action| action.as_str() == name)
    }
}

/// When a rule is met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Deliver(Way),
    ExpireAt(Timestamp),
    MatchResource(Match),
}

/// §3.3.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Direct,
    Stored,
    None,
    /// To another address, or through a gateway: that is never done here.
    Elsewhere,
}

/// §3.3.3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Match {
    Any,
    Exact,
    Other,
}

/// What would become of a message without its rules (§2.2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// Resources get it; `exact`: the one that it is addressed to.
    Direct { exact: bool },
    /// It is stored for the account.
    Stored,
    /// It is neither delivered nor stored.
    Nowhere,
}

/// The circumstances in which a message's rules are evaluated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) fate: Fate,
    /// Whether it is addressed to a resource.
    pub(crate) to_resource: bool,
    pub(crate) now: Timestamp,
}

/// A valid rule.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) action: Action,
    condition: Condition,
    /// The rule as the sender wrote it, which replies quote.
    pub(crate) element: Element,
}

/// The rules of a message, in their order. There are no more of them than an element may have children.
#[derive(Clone, Debug)]
pub(crate) struct Rules(Vec<Rule>);

impl Rules {
    /// The rules of a message that has been [accepted](super::accepted).
    pub(crate) fn of(stanza: &Stanza) -> Option<Self> {
        if !super::may_have_rules(stanza) {
            return None;
        }
        let message = stanza.root_element().ok()?;
        let rules = message.child("amp", NS)?.children().filter_map(|rule| read(rule).ok());
        Some(Self(rules.collect())).filter(|rules| !rules.0.is_empty())
    }

    /// The first rule that is met (§2.2.3).
    pub(crate) fn met(&self, moment: Moment) -> Option<&Rule> {
        self.0.iter().find(|rule| is_met(rule.condition, moment))
    }

    /// The first `expire-at` rule whose time has come.
    pub(crate) fn expired(&self, now: Timestamp) -> Option<&Rule> {
        let is_late = |rule: &&Rule| matches!(rule.condition, Condition::ExpireAt(at) if at <= now);
        self.0.iter().find(is_late)
    }

    /// Whether a message has a rule by which it is not delivered any more.
    pub(crate) fn has_expired(stanza: &Stanza, now: Timestamp) -> bool {
        Self::of(stanza).is_some_and(|rules| rules.expired(now).is_some_and(|rule| rule.action != Action::Notify))
    }

    /// The rules whose replies reveal something about the recipient (§9).
    pub(crate) fn telling(&self) -> impl Iterator<Item = &Element> {
        let reveals = |rule: &&Rule| rule.action != Action::Drop;
        self.0.iter().filter(reveals).map(|rule| &rule.element)
    }
}

fn is_met(condition: Condition, moment: Moment) -> bool {
    let Moment { fate, to_resource, now } = moment;
    match condition {
        Condition::Deliver(way) => match way {
            Way::Direct => matches!(fate, Fate::Direct { .. }),
            Way::Stored => fate == Fate::Stored,
            Way::None => fate == Fate::Nowhere,
            Way::Elsewhere => false,
        },
        Condition::ExpireAt(at) => at <= now && fate != Fate::Nowhere,
        Condition::MatchResource(wanted) => match (wanted, fate) {
            (_, Fate::Nowhere) => false,
            (Match::Any, fate) => fate != Fate::Stored,
            // An address without a resource is matched by the store, which has none.
            (Match::Exact, Fate::Direct { exact }) => to_resource && exact,
            (Match::Exact, Fate::Stored) => !to_resource,
            (Match::Other, Fate::Direct { exact }) => !(to_resource && exact),
            (Match::Other, Fate::Stored) => to_resource,
        },
    }
}

/// What is wrong with a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Problem {
    Action,
    Condition,
    Rule,
}

fn read(rule: &Element) -> Result<Rule, Problem> {
    if !rule.is("rule", NS) {
        return Err(Problem::Rule);
    }
    let attribute = |name| rule.attr(name).ok_or(Problem::Rule);
    let (action, condition, value) = (attribute("action")?, attribute("condition")?, attribute("value")?);
    let action = Action::of(action).ok_or(Problem::Action)?;
    let condition = match (condition, value) {
        ("deliver", "direct") => Condition::Deliver(Way::Direct),
        ("deliver", "stored") => Condition::Deliver(Way::Stored),
        ("deliver", "none") => Condition::Deliver(Way::None),
        ("deliver", "forward" | "gateway") => Condition::Deliver(Way::Elsewhere),
        // §3.3.2: in UTC.
        ("expire-at", at) if at.ends_with('Z') => {
            Condition::ExpireAt(parse_date_time(at).map(Timestamp).ok_or(Problem::Rule)?)
        }
        ("match-resource", "any") => Condition::MatchResource(Match::Any),
        ("match-resource", "exact") => Condition::MatchResource(Match::Exact),
        ("match-resource", "other") => Condition::MatchResource(Match::Other),
        ("deliver" | "expire-at" | "match-resource", _) => return Err(Problem::Rule),
        _ => return Err(Problem::Condition),
    };
    Ok(Rule {
        action,
        condition,
        element: rule.clone(),
    })
}

/// The error for invalid rules, if there are any (§6.1). It lists all rules with the most serious kind of problem.
pub(super) fn problem(amp: &Element) -> Option<StanzaError> {
    let problems: Vec<(Problem, &Element)> = amp
        .children()
        .filter_map(|rule| Some((read(rule).err()?, rule)))
        .collect();
    if amp.children().next().is_none() {
        return Some(StanzaError::bad_request().with_text("no rules"));
    }
    let kinds = [
        (Problem::Action, "unsupported-actions", StanzaError::bad_request()),
        (Problem::Condition, "unsupported-conditions", StanzaError::bad_request()),
        (Problem::Rule, "invalid-rules", StanzaError::not_acceptable()),
    ];
    kinds.into_iter().find_map(|(kind, name, error)| {
        let mut rules = problems.iter().filter(|(problem, _)| *problem == kind).peekable();
        rules.peek()?;
        let rules = rules.map(|(_, rule)| (*rule).clone());
        Some(error.with_application(Element::new(name, NS).with_children(rules)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::testing::stanza;

    const NOW: Timestamp = Timestamp(1_700_000_000_000_000);

    fn rules(rules: &str) -> Rules {
        let xml = format!("<message><amp xmlns='{NS}'>{rules}</amp></message>");
        Rules::of(&stanza(&xml)).expect("rules")
    }

    fn is_met(condition: &str, value: &str, to_resource: bool, fate: Fate) -> bool {
        let rule = format!("<rule action='drop' condition='{condition}' value='{value}'/>");
        let now = NOW;
        rules(&rule).met(Moment { fate, to_resource, now }).is_some()
    }

    /// §3.3: whether each condition is met. For a full JID: when that resource gets the message, when another does,
    /// when it is stored, and when it is not delivered. For a bare JID: when a resource gets it, when it is stored, and
    /// when it is not delivered.
    #[test]
    fn when_a_rule_is_met() {
        let table = [
            ("deliver", "direct", [true, true, false, false], [true, false, false]),
            ("deliver", "stored", [false, false, true, false], [false, true, false]),
            ("deliver", "none", [false, false, false, true], [false, false, true]),
            ("deliver", "forward", [false; 4], [false; 3]),
            ("deliver", "gateway", [false; 4], [false; 3]),
            (
                "expire-at",
                "2023-11-14T22:13:20Z",
                [true, true, true, false],
                [true, true, false],
            ),
            ("expire-at", "2023-11-14T22:13:21Z", [false; 4], [false; 3]),
            (
                "match-resource",
                "any",
                [true, true, false, false],
                [true, false, false],
            ),
            (
                "match-resource",
                "exact",
                [true, false, false, false],
                [false, true, false],
            ),
            (
                "match-resource",
                "other",
                [false, true, true, false],
                [true, false, false],
            ),
        ];
        let (exact, other) = (Fate::Direct { exact: true }, Fate::Direct { exact: false });
        for (condition, value, resource, account) in table {
            let to_resource =
                [exact, other, Fate::Stored, Fate::Nowhere].map(|fate| is_met(condition, value, true, fate));
            let to_account = [other, Fate::Stored, Fate::Nowhere].map(|fate| is_met(condition, value, false, fate));
            assert_eq!((to_resource, to_account), (resource, account), "{condition} {value}");
        }
    }

    #[test]
    fn the_first_rule_that_is_met_counts() {
        let rules = rules(
            "<rule action='alert' condition='deliver' value='none'/>\
             <rule action='notify' condition='deliver' value='stored'/>\
             <rule action='drop' condition='expire-at' value='2023-11-14T22:13:20Z'/>",
        );
        let moment = Moment {
            fate: Fate::Stored,
            to_resource: false,
            now: NOW,
        };
        assert_eq!(rules.met(moment).map(|rule| rule.action), Some(Action::Notify));
        assert_eq!(rules.expired(NOW).map(|rule| rule.action), Some(Action::Drop));
        assert!(rules.expired(Timestamp(NOW.0 - 1)).is_none());
        assert_eq!(rules.telling().count(), 2);
    }

    /// §6.1.
    #[test]
    fn rules_that_make_no_sense_are_named() {
        const GOOD: &str = "<rule action='drop' condition='deliver' value='stored'/>";
        let problem_of = |rules: &str| {
            let xml = format!("<amp xmlns='{NS}'>{GOOD}{rules}</amp>");
            let amp = Element::parse(xml, &heronry_xmpp::xml::Limits::trusted()).expect("an element");
            problem(&amp).map(|error| (error.condition.name(), error.application[0].clone()))
        };
        assert!(problem_of("").is_none());
        for (rule, condition, name) in [
            (
                "<rule action='sing' condition='deliver' value='stored'/>",
                "bad-request",
                "unsupported-actions",
            ),
            (
                "<rule action='drop' condition='mood' value='sad'/>",
                "bad-request",
                "unsupported-conditions",
            ),
            (
                "<rule action='drop' condition='deliver' value='pigeon'/>",
                "not-acceptable",
                "invalid-rules",
            ),
            (
                "<rule action='drop' condition='expire-at' value='soon'/>",
                "not-acceptable",
                "invalid-rules",
            ),
            (
                "<rule action='drop' condition='expire-at' value='2023-11-14T23:13:20+01:00'/>",
                "not-acceptable",
                "invalid-rules",
            ),
            (
                "<rule action='drop' condition='deliver'/>",
                "not-acceptable",
                "invalid-rules",
            ),
        ] {
            let (actual, about) = problem_of(rule).expect(rule);
            assert_eq!(
                (actual, about.name(), about.children().count()),
                (condition, name, 1),
                "{rule}"
            );
        }
    }
}
