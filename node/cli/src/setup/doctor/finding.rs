//! Findings: the verdict on a point of the checklist, its reason, and what to do.

use super::facts::Answer;

/// The names in one finding; the others are counted.
const NAMES_MAX: usize = 5;

/// The result of a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Ok,
    /// A risk that an operator may have chosen.
    Warn,
    /// The only verdict that changes the exit code.
    Fail,
    /// The admin port cannot tell, so the operator has to look.
    Unchecked,
}

/// The state of a point.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) verdict: Verdict,
    pub(super) fact: String,
    /// What to do; `None` if the point is met.
    pub(super) advice: Option<&'static str>,
}

impl Verdict {
    /// The word that scripts read.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "fail",
            Self::Unchecked => "unchecked",
        }
    }
}

/// Names for one line; `None` if there are none.
pub(super) fn listed(names: impl IntoIterator<Item: ToString>) -> Option<String> {
    let names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
    match names.len() {
        0 => None,
        1..=NAMES_MAX => Some(names.join(", ")),
        count => Some(format!(
            "{} and {} more",
            names[..NAMES_MAX].join(", "),
            count - NAMES_MAX
        )),
    }
}

/// The point is met.
pub(super) fn ok(fact: impl Into<String>) -> Answer<Finding> {
    found(Verdict::Ok, fact.into(), None)
}

/// The point has a risk that may be intended.
pub(super) fn warn(fact: impl Into<String>, advice: &'static str) -> Answer<Finding> {
    found(Verdict::Warn, fact.into(), Some(advice))
}

/// The point is not met.
pub(super) fn fail(fact: impl Into<String>, advice: &'static str) -> Answer<Finding> {
    found(Verdict::Fail, fact.into(), Some(advice))
}

/// The point is left to the operator.
pub(super) fn unchecked(fact: &str, advice: &'static str) -> Answer<Finding> {
    found(Verdict::Unchecked, fact.into(), Some(advice))
}

fn found(verdict: Verdict, fact: String, advice: Option<&'static str>) -> Answer<Finding> {
    Ok(Finding { verdict, fact, advice })
}
