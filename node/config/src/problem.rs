//! Problems of a configuration: what a check reports, and the forms that most checks have.

/// A key, and what is wrong with its value as the rest of a sentence.
pub(super) type Problem = (&'static str, String);

/// The key is refused with this problem unless the condition holds.
pub(super) fn require(holds: bool, key: &'static str, problem: &str) -> Result<(), Problem> {
    if holds { Ok(()) } else { Err((key, problem.to_owned())) }
}

/// The first entry of a list that is not valid is refused by name; `verdict` follows "which is".
pub(super) fn require_each(
    key: &'static str,
    entries: &[String],
    is_valid: impl Fn(&str) -> bool,
    verdict: &str,
) -> Result<(), Problem> {
    let wrong = entries.iter().find(|entry| !is_valid(entry));
    wrong.map_or(Ok(()), |entry| {
        Err((key, format!("names `{entry}`, which is {verdict}")))
    })
}
