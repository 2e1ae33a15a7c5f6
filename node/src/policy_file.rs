//! The policy file: TOML, checked and turned into a row.

use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use heronry_broker::link::address::ID_BYTES_MAX;
use heronry_broker::mqtt::is_private;
use heronry_broker::policy::{PolicyRow, TopicsRow};
use heronry_gateway::units::duration;

/// The largest file, in bytes of UTF-8.
pub(crate) const FILE_BYTES_MAX: usize = 2 << 20;

/// The most entries of `[[topics]]`. A shard indexes them in one step.
const TOPICS_MAX: usize = 10_000;

const TOPICS_KEYS: [&str; 3] = ["filter", "keep", "expire_after"];

/// The reason why a text is no policy. It is displayed as a sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub(crate) struct InvalidPolicy {
    line: usize,
    problem: String,
}

/// A problem at an offset in the text.
type Problem = (usize, String);

type Value<'a> = Spanned<DeValue<'a>>;

/// The policy that a file states. `keep_max` is `limits.pubsub.items_per_node_max`.
///
/// # Errors
/// The first problem of the text. A blank text is refused, because a failed command before a pipe leaves one.
pub(crate) fn parse(text: &str, keep_max: u32) -> Result<PolicyRow, InvalidPolicy> {
    let topics = entries(text, keep_max).map_err(|(at, problem)| InvalidPolicy {
        line: line_at(text, at),
        problem,
    })?;
    Ok(PolicyRow::new(text, topics))
}

fn entries(text: &str, keep_max: u32) -> Result<Vec<TopicsRow>, Problem> {
    if text.len() > FILE_BYTES_MAX {
        return Err((FILE_BYTES_MAX, format!("a policy has at most {FILE_BYTES_MAX} bytes")));
    }
    if text.trim().is_empty() {
        let problem = "the policy is empty: to remove all settings, apply one that has only a comment";
        return Err((0, problem.to_owned()));
    }
    let file = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        (at, format!("this is not TOML: {}", error.message()))
    })?;
    let file = file.get_ref();
    only_keys(file, &["topics"])?;
    let Some(topics) = file.get("topics") else {
        return Ok(Vec::new());
    };
    let no_entry = |value: &Value<'_>| wrong(value, "each entry begins with `[[topics]]`, in double brackets");
    let (mut entries, mut starts) = (Vec::new(), BTreeMap::new());
    for value in topics.get_ref().as_array().ok_or_else(|| no_entry(topics))?.iter() {
        let table = value.get_ref().as_table().ok_or_else(|| no_entry(value))?;
        let entry = entry(table, value.span().start, keep_max)?;
        if let Some(first) = starts.insert(entry.filter.clone(), value.span().start) {
            let (filter, line) = (&entry.filter, line_at(text, first));
            return Err(wrong(
                value,
                format!("the entry in line {line} has the filter {filter:?} already"),
            ));
        }
        if entries.len() == TOPICS_MAX {
            return Err(wrong(
                value,
                format!("a policy has at most {TOPICS_MAX} entries of `[[topics]]`"),
            ));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn entry(table: &DeTable<'_>, start: usize, keep_max: u32) -> Result<TopicsRow, Problem> {
    only_keys(table, &TOPICS_KEYS)?;
    let [named, kept, expiry] = TOPICS_KEYS.map(|key| table.get(key));
    let entry = TopicsRow {
        filter: filter(named.ok_or_else(|| (start, "this entry has no `filter`".to_owned()))?)?,
        keep: kept.map(|value| keep(value, keep_max)).transpose()?,
        expire_after_seconds: expiry.map(expire_after).transpose()?,
    };
    if kept.is_none() && expiry.is_none() {
        return Err((start, "this entry sets neither `keep` nor `expire_after`".to_owned()));
    }
    Ok(entry)
}

fn filter(value: &Value<'_>) -> Result<String, Problem> {
    let Some(filter) = value.get_ref().as_str() else {
        return Err(wrong(
            value,
            "`filter` must be one topic filter in quotes, such as \"devices/#\"",
        ));
    };
    let problem = match filter {
        _ if filter.len() > ID_BYTES_MAX => {
            return Err(wrong(value, format!("a filter has at most {ID_BYTES_MAX} bytes")));
        }
        "" => "is empty: \"#\" matches all topics",
        _ if is_private(filter) => "matches no topic: `$share` and `$xmpp` are not names of topics",
        _ if !heronry_mqtt::topic::is_filter(filter) => "is invalid: `+` and `#` are whole levels, and `#` is the last",
        _ if filter.contains(char::is_control) => "has a control character",
        _ if filter.trim() != filter => "begins or ends with a blank",
        _ => return Ok(filter.to_owned()),
    };
    Err(wrong(value, format!("the filter {filter:?} {problem}")))
}

fn keep(value: &Value<'_>, max: u32) -> Result<u32, Problem> {
    let number = value.get_ref().as_integer();
    let number = number.and_then(|number| u32::from_str_radix(number.as_str(), number.radix()).ok());
    number.filter(|number| *number <= max).ok_or_else(|| {
        let problem =
            format!("`keep` must be a number from 0 to {max} (limits.pubsub.items_per_node_max), without quotes");
        wrong(value, problem)
    })
}

fn expire_after(value: &Value<'_>) -> Result<u64, Problem> {
    let seconds = match value.get_ref().as_str() {
        Some("never") => return Ok(0),
        text => text.and_then(duration::parse).map(|time| time.as_secs()),
    };
    let problem = "`expire_after` must be a duration from \"1s\" to \"100y\", such as \"30d\", or \"never\"";
    let century = 36_525 * 24 * 3600;
    let seconds = seconds.filter(|seconds| (1..=century).contains(seconds));
    seconds.ok_or_else(|| wrong(value, problem))
}

/// Refuses the first key that is not known, and names the nearest one that is.
fn only_keys(table: &DeTable<'_>, known: &[&str]) -> Result<(), Problem> {
    let unknown = table.keys().filter(|key| !known.contains(&key.get_ref().as_ref()));
    let Some(key) = unknown.min_by_key(|key| key.span().start) else {
        return Ok(());
    };
    let name: String = key.get_ref().chars().take(64).collect();
    let likeness = |known: &str| strsim::normalized_damerau_levenshtein(&name.to_lowercase(), known);
    let nearest = known.iter().max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
    let advice = match nearest.filter(|nearest| likeness(nearest) >= 0.5) {
        _ if TOPICS_KEYS.contains(&name.as_str()) => "it belongs below `[[topics]]`".to_owned(),
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("here a policy has only `{}`", known.join("`, `")),
    };
    Err(wrong(key, format!("unknown key `{}`: {advice}", name.escape_debug())))
}

fn wrong<T>(what: &Spanned<T>, problem: impl Into<String>) -> Problem {
    (what.span().start, problem.into())
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "# ours\n[[topics]]\nfilter = \"devices/#\"\nkeep = 0\nexpire_after = \"30d\"\n";

    fn parse(text: &str) -> Result<Vec<TopicsRow>, String> {
        let row = super::parse(text, 1000).map_err(|error| error.to_string())?;
        assert_eq!(row.text, text);
        Ok(row.topics)
    }

    #[test]
    fn a_file_means_the_same_however_it_is_saved() {
        let expected = TopicsRow {
            filter: "devices/#".to_owned(),
            keep: Some(0),
            expire_after_seconds: Some(30 * 24 * 3600),
        };
        for text in [
            CLEAN,
            CLEAN.trim_end(),
            &CLEAN.replace('\n', "\r\n"),
            &CLEAN.replace('\n', " \t\n\n  "),
            &format!("\u{feff}{CLEAN}"),
            "topics = [{ filter = 'devices/#', keep = 0, expire_after = '30 days' }]",
        ] {
            assert_eq!(parse(text), Ok(vec![expected.clone()]), "{text:?}");
        }
        assert_eq!(parse("# nothing\n"), Ok(Vec::new()));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (right, mistaken, sentence) in [
            (CLEAN, " \n", "line 1: the policy is empty"),
            ("keep = 0", "keep 0", "line 4: this is not TOML"),
            ("keep = 0", "keep = 0\nkeep = 1", "line 5: this is not TOML"),
            (
                "[[topics]]",
                "[[topic]]",
                "line 2: unknown key `topic`: did you mean `topics`?",
            ),
            (
                "[[topics]]",
                "[[rule]]",
                "line 2: unknown key `rule`: here a policy has only `topics`",
            ),
            ("[[topics]]", "[topics]", "line 2: each entry begins with `[[topics]]`"),
            (
                "[[topics]]",
                "",
                "line 3: unknown key `filter`: it belongs below `[[topics]]`",
            ),
            (
                "expire_after",
                "expires",
                "line 5: unknown key `expires`: did you mean `expire_after`?",
            ),
            ("filter = \"devices/#\"", "", "line 2: this entry has no `filter`"),
            ("\"devices/#\"", "[\"a\"]", "line 3: `filter` must be one topic filter"),
            ("devices/#", "", "line 3: the filter \"\" is empty"),
            ("devices/#", "a/#/b", "line 3: the filter \"a/#/b\" is invalid"),
            ("devices/#", "a+", "line 3: the filter \"a+\" is invalid"),
            (
                "devices/#",
                "a ",
                "line 3: the filter \"a \" begins or ends with a blank",
            ),
            (
                "devices/#",
                "a\\u0000",
                "line 3: the filter \"a\\0\" has a control character",
            ),
            (
                "devices/#",
                "$share/g/a",
                "line 3: the filter \"$share/g/a\" matches no topic",
            ),
            (
                "devices/#",
                &"a".repeat(1024),
                "line 3: a filter has at most 1023 bytes",
            ),
            ("= 0", "= -1", "line 4: `keep` must be a number from 0 to 1000"),
            ("= 0", "= 1001", "line 4: `keep` must be"),
            ("= 0", "= 4294967296", "line 4: `keep` must be"),
            ("= 0", "= \"0\"", "line 4: `keep` must be"),
            ("= 0", "= 1.5", "line 4: `keep` must be"),
            ("\"30d\"", "30", "line 5: `expire_after` must be"),
            ("30d", "30", "line 5: `expire_after` must be"),
            ("30d", "0s", "line 5: `expire_after` must be"),
            ("30d", "101y", "line 5: `expire_after` must be"),
            (
                "keep = 0\nexpire_after = \"30d\"",
                "",
                "line 2: this entry sets neither",
            ),
            (
                CLEAN,
                &CLEAN.repeat(2),
                "line 7: the entry in line 2 has the filter \"devices/#\" already",
            ),
            (
                "ours",
                &"s".repeat(FILE_BYTES_MAX),
                "line 1: a policy has at most 2097152 bytes",
            ),
        ] {
            let error = parse(&CLEAN.replace(right, mistaken)).unwrap_err();
            assert!(error.starts_with(sentence), "{error}, not {sentence}");
        }
    }

    #[test]
    fn the_number_of_entries_has_a_bound() {
        let entries = |count| (0..count).map(|number| format!("[[topics]]\nfilter = '{number}'\nkeep = 1\n"));
        assert!(parse(&String::from_iter(entries(TOPICS_MAX))).is_ok());
        let error = parse(&String::from_iter(entries(TOPICS_MAX + 1))).unwrap_err();
        assert!(error.starts_with("line 30001: a policy has at most 10000"), "{error}");
    }
}
