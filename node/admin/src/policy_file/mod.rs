//! The policy file: TOML, checked and turned into a row.

mod effects;
mod formats;
mod labels;
mod rules;
mod standing;
mod warnings;

use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use heronry_broker::link::address::ID_BYTES_MAX;
use heronry_broker::mqtt::is_private;
use heronry_broker::policy::{PolicyRow, RuleRow, StandingRow, TopicsRow};
use heronry_gateway::units::duration;

pub use self::effects::{effects, opening};
pub use self::warnings::warnings;

/// The largest file, in bytes of UTF-8.
pub const FILE_BYTES_MAX: usize = 8 << 20;

/// The most entries of `[[topics]]`. A shard indexes them in one step.
const TOPICS_MAX: usize = 10_000;

/// The largest sum of the [sizes](rules::size) of all rules. A shard indexes them in one step.
const RULES_SIZE_MAX: usize = 2_000_000;

const FILE_KEYS: [&str; 5] = ["rule", "topics", "denied_publish", "label", "roles_for_owners"];

const TOPICS_KEYS: [&str; 8] = [
    "filter",
    "keep",
    "expire_after",
    "default_label",
    "clearance",
    "format",
    "schema",
    "invalid",
];

/// The reason why a text is no policy. It is displayed as a sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct InvalidPolicy {
    /// The line of the file, counted from 1.
    pub line: usize,
    /// What is wrong there.
    pub problem: String,
}

/// A problem at an offset in the text.
pub(crate) type Problem = (usize, String);

pub(crate) type Value<'a> = Spanned<DeValue<'a>>;

/// The policy that a file states. `keep_max` is `limits.pubsub.items_per_node_max`.
///
/// # Errors
/// The first problem of the text. A blank text is refused, because a failed command before a pipe leaves one.
pub fn parse(text: &str, keep_max: u32) -> Result<PolicyRow, InvalidPolicy> {
    policy(text, keep_max).map_err(|(at, problem)| InvalidPolicy {
        line: line_at(text, at),
        problem,
    })
}

/// Checks what depends on the domain that a policy is for.
///
/// # Errors
/// The first rule with a placeholder that none of its subjects has a value for.
pub fn check_domain(policy: &PolicyRow, domain: &str) -> Result<(), InvalidPolicy> {
    policy.rules.iter().chain(&policy.requests).try_for_each(|rule| {
        let Some(placeholder) = rules::placeholder_without_value(rule, domain) else {
            return Ok(());
        };
        Err(InvalidPolicy {
            line: rule.line as usize,
            problem: format!(
                "this rule can never match as it is written: `{placeholder}` has a value only for accounts of {domain}, and `who` names none"
            ),
        })
    })
}

fn policy(text: &str, keep_max: u32) -> Result<PolicyRow, Problem> {
    if text.len() > FILE_BYTES_MAX {
        return Err((FILE_BYTES_MAX, format!("a policy has at most {FILE_BYTES_MAX} bytes")));
    }
    if text.trim().is_empty() {
        let problem = "the policy is empty: to remove all settings, apply one that has only a comment";
        return Err((0, problem.to_owned()));
    }
    let file = &document(text)?;
    only_keys(file, &FILE_KEYS)?;
    let (rules, standing) = all_rules(text, file)?;
    let mut policy = PolicyRow {
        thing_roles: standing::roles(file, &standing)?,
        standing,
        ignores_denied_publish: file.get("denied_publish").map_or(Ok(false), ignores)?,
        ..PolicyRow::new(text, all_topics(text, file, keep_max)?)
    };
    rules.into_iter().for_each(|rule| policy.add_rule(rule));
    let catalogue = labels::catalogue(file)?;
    let payloads = formats::definitions(file)?;
    Ok(PolicyRow {
        catalogue,
        payloads,
        ..policy
    })
}

/// The top table of a TOML text.
pub(crate) fn document(text: &str) -> Result<DeTable<'_>, Problem> {
    DeTable::parse(text).map(Spanned::into_inner).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let line = text.lines().nth(line_at(text, at) - 1);
        let hint = line
            .and_then(heronry_node_config::text_file::lookalike)
            .unwrap_or_default();
        (at, format!("this is not TOML: {}{hint}", error.message()))
    })
}

/// The entries of `[[key]]`, each with its offset.
pub(crate) fn tables<'f, 't>(file: &'f DeTable<'t>, key: &str) -> Result<Vec<(usize, &'f DeTable<'t>)>, Problem> {
    let Some(all) = file.get(key) else {
        return Ok(Vec::new());
    };
    let no_entry = |value: &Value<'_>| wrong(value, format!("each entry begins with `[[{key}]]`, in double brackets"));
    let mut tables = Vec::new();
    for value in all.get_ref().as_array().ok_or_else(|| no_entry(all))?.iter() {
        tables.push((
            value.span().start,
            value.get_ref().as_table().ok_or_else(|| no_entry(value))?,
        ));
    }
    Ok(tables)
}

fn all_rules(text: &str, file: &DeTable<'_>) -> Result<(Vec<RuleRow>, Vec<StandingRow>), Problem> {
    let mut of_things = Vec::new();
    let (mut all, mut size, mut offset, mut line) = (Vec::new(), 0, 0, 1);
    for (start, table) in tables(file, "rule")? {
        line += line_at(&text[offset..], start - offset) - 1;
        offset = start;
        if table.get("things").is_some() {
            standing::add(&mut of_things, table, start, line as u32)?;
            continue;
        }
        let rule = rules::rule(table, start, line as u32)?;
        size += rules::size(&rule);
        if size > RULES_SIZE_MAX {
            let advice = "name a role in place of many accounts, or a placeholder in place of many topics";
            return Err((start, format!("with this rule the policy is too large: {advice}")));
        }
        all.push(rule);
    }
    Ok((all, of_things))
}

fn ignores(value: &Value<'_>) -> Result<bool, Problem> {
    match value.get_ref().as_str() {
        Some("disconnect") => Ok(false),
        Some("ignore") => Ok(true),
        _ => Err(wrong(value, "`denied_publish` must be \"disconnect\" or \"ignore\"")),
    }
}

fn all_topics(text: &str, file: &DeTable<'_>, keep_max: u32) -> Result<Vec<TopicsRow>, Problem> {
    let (mut entries, mut starts) = (Vec::new(), BTreeMap::new());
    for (start, table) in tables(file, "topics")? {
        let entry = entry(table, start, keep_max)?;
        if let Some(first) = starts.insert(entry.filter.clone(), start) {
            let (filter, line) = (&entry.filter, line_at(text, first));
            return Err((
                start,
                format!("the entry in line {line} has the filter {filter:?} already"),
            ));
        }
        if entries.len() == TOPICS_MAX {
            return Err((
                start,
                format!("a policy has at most {TOPICS_MAX} entries of `[[topics]]`"),
            ));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn entry(table: &DeTable<'_>, start: usize, keep_max: u32) -> Result<TopicsRow, Problem> {
    only_keys(table, &TOPICS_KEYS)?;
    let [named, kept, expiry, ..] = TOPICS_KEYS.map(|key| table.get(key));
    let entry = TopicsRow {
        filter: filter(named.ok_or_else(|| (start, "this entry has no `filter`".to_owned()))?)?,
        keep: kept.map(|value| keep(value, keep_max)).transpose()?,
        expire_after_seconds: expiry.map(expire_after).transpose()?,
    };
    if table.len() == 1 {
        return Err((
            start,
            "this entry sets neither `keep` nor `expire_after`, nor a label or a `format`".to_owned(),
        ));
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
    filter_problem(filter, filter).map_or_else(|| Ok(filter.to_owned()), |problem| Err(wrong(value, problem)))
}

/// Why a text is no filter. The sentence has it as it is `written`.
fn filter_problem(filter: &str, written: &str) -> Option<String> {
    let problem = match filter {
        _ if filter.len() > ID_BYTES_MAX => return Some(format!("a filter has at most {ID_BYTES_MAX} bytes")),
        "" => "is empty: \"#\" matches all topics",
        _ if is_private(filter) => "matches no topic: `$share` and `$xmpp` are not names of topics",
        _ if !heronry_mqtt::topic::is_filter(filter) => "is invalid: `+` and `#` are whole levels, and `#` is the last",
        _ if filter.contains(char::is_control) => "has a control character",
        _ if filter.trim() != filter => "begins or ends with a blank",
        _ => return None,
    };
    Some(format!("the filter {written:?} {problem}"))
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
    let name = shortened(key.get_ref());
    let advice = match nearest(&name, known) {
        _ if name == "isolated" => "write `heronry domain change DOMAIN --isolated` instead".to_owned(),
        _ if name == "admins" || name == "admin" => {
            "write `heronry domain change DOMAIN --admin ACCOUNT` instead".to_owned()
        }
        _ if name == "quotas" || name == "quota" => {
            "quotas are options of `heronry domain change DOMAIN`, such as `--max-connections`".to_owned()
        }
        _ if name == "domain" => "a file with `[[domain]]` is for `heronry apply`".to_owned(),
        _ if name == "label" && known == TOPICS_KEYS => "did you mean `default_label`?".to_owned(),
        _ if matches!(&*name, "denied_publish" | "label" | "roles_for_owners") => {
            "it belongs at the top, before the first entry".to_owned()
        }
        _ if TOPICS_KEYS.contains(&name.as_str()) => "it belongs below `[[topics]]`".to_owned(),
        _ if rules::KEYS.contains(&name.as_str()) => "it belongs below `[[rule]]`".to_owned(),
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("here a policy has only `{}`", known.join("`, `")),
    };
    Err(wrong(key, format!("unknown key `{}`: {advice}", name.escape_debug())))
}

/// The known word that is most like this one, unless none is much like it.
pub(crate) fn nearest<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    let likeness = |known: &str| strsim::normalized_damerau_levenshtein(&word.to_lowercase(), known);
    let nearest = known.iter().copied().max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
    nearest.filter(|nearest| likeness(nearest) >= 0.5)
}

/// As much of a word as a sentence repeats.
pub(crate) fn shortened(word: &str) -> String {
    word.chars().take(64).collect()
}

pub(crate) fn wrong<T>(what: &Spanned<T>, problem: impl Into<String>) -> Problem {
    (what.span().start, problem.into())
}

pub(crate) fn line_at(text: &str, offset: usize) -> usize {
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
                "[[acl]]",
                "line 2: unknown key `acl`: here a policy has only `rule`, `topics`",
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
            ("keep = 0", "format = 'xml'", "line 4: a format is one of json, cbor"),
            (
                "keep = 0",
                "schema = 'a'",
                "line 4: `schema` and `invalid` need a `format`",
            ),
            (
                "keep = 0",
                "format = 'protobuf'",
                "line 4: the format protobuf needs a `schema`",
            ),
            (
                "keep = 0",
                "format = 'json'\ninvalid = 'drop'",
                "line 5: `invalid` must be",
            ),
            ("keep = 0", "format = 'json'\nschema = ''", "line 5: `schema` must be"),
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
                "line 1: a policy has at most 8388608 bytes",
            ),
        ] {
            let error = parse(&CLEAN.replace(right, mistaken)).unwrap_err();
            assert!(error.starts_with(sentence), "{error}, not {sentence}");
        }
    }

    #[test]
    fn a_setting_of_the_domain_is_referred_to_its_command() {
        for setting in ["isolated = true\n", "admins = ['ann']\n", "[quotas]\ntopics = 9\n"] {
            for text in [[setting, CLEAN].concat(), [CLEAN, setting].concat()] {
                let error = parse(&text).unwrap_err();
                assert!(error.contains("`heronry domain change DOMAIN"), "{error}");
            }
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
