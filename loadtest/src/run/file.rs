//! Reading a scenario: the TOML, `--set`, and the sentence for a mistake in either.

use serde_path_to_error::Segment;
use toml::{Table, Value, de::DeTable};

use super::{
    Failure,
    plan::{Mistake, Part, Plan},
    scenario::Scenario,
};

/// Keys whose value after `--set` is text, also if it looks like a number or a table.
const TEXTS: [&str; 13] = [
    "name",
    "description",
    "ca",
    "domain",
    "user",
    "password",
    "mechanism",
    "pubsub",
    "server",
    "client_id",
    "topic",
    "to",
    "json",
];

/// Keys that exclude each other: `--set` of one removes the other.
const ALTERNATIVES: [[&str; 2]; 3] = [["rate", "interval"], ["size", "json"], ["topic", "to"]];

/// Reads and checks a scenario, with each `KEY=VALUE` of `sets` in place of what the text says.
///
/// # Errors
/// [`Failure::Usage`], which names the line of `file_name` or the `--set` that is wrong.
pub fn load(text: &str, file_name: &str, sets: &[String]) -> Result<Scenario, Failure> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut table: Table = toml::from_str(text).map_err(|error| {
        let line = line_at(text, error.span().map_or(0, |span| span.start));
        Failure::Usage(format!("{file_name}, line {line}: {}", error.message()))
    })?;
    for assignment in sets {
        let key = assignment.split('=').next().unwrap_or_default();
        set(&mut table, assignment).map_err(|problem| Failure::Usage(format!("--set {key}: {problem}")))?;
    }
    let checked = interpret(table).and_then(|scenario| Plan::new(&scenario, Part::WHOLE).map(|_| scenario));
    checked.map_err(|Mistake { key, problem }| {
        let is_set = |assignment: &String| {
            let set = assignment.split('=').next().unwrap_or_default().trim();
            set == key
                || set.starts_with(&format!("{key}.")) && line_of(text, &key).is_none_or(|(_, all)| !all)
                || key.starts_with(&format!("{set}."))
        };
        Failure::Usage(match line_of(text, &key) {
            _ if sets.iter().any(is_set) => format!("--set {key}: {problem}"),
            Some((line, _)) => format!("{file_name}, line {line}: {key}: {problem}"),
            None => format!("{file_name}: {key}: {problem}"),
        })
    })
}

/// The end of a sentence about a word that is none of the `known`: the nearest, or else all of them.
pub(super) fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    let likeness = |known: &str| strsim::normalized_damerau_levenshtein(&word.to_lowercase(), known);
    match known.iter().max_by(|a, b| likeness(a).total_cmp(&likeness(b))) {
        Some(best) if likeness(best) >= 0.5 => format!("did you mean `{best}`?"),
        Some(_) => format!("choose from {}", known.join(", ")),
        None => "there are none".to_owned(),
    }
}

fn interpret(table: Table) -> Result<Scenario, Mistake> {
    serde_path_to_error::deserialize(Value::Table(table)).map_err(|error| {
        let message = error.inner().message();
        let unknown = message.strip_prefix("unknown field `");
        let unknown = unknown.or_else(|| message.strip_prefix("unknown variant `"));
        let unknown = unknown.and_then(|rest| rest.rsplit_once("`, expected "));
        let names = error.path().iter().filter_map(|segment| match segment {
            Segment::Map { key } => Some(key.as_str()),
            // The path lacks the name of a figure that is misspelt.
            Segment::Unknown => unknown.map(|(word, _)| word),
            _ => None,
        });
        let key = names.collect::<Vec<_>>().join(".");
        let problem = match unknown {
            Some((word, known)) => format!(
                "`{word}` is unknown; {}",
                nearest(word, known.split('`').skip(1).step_by(2))
            ),
            None => in_plain_words(message),
        };
        Mistake { key, problem }
    })
}

/// A message of serde without the names of Rust's types.
fn in_plain_words(message: &str) -> String {
    let Some((_, expected)) = message.rsplit_once(", expected ") else {
        return message.replace("missing field", "this needs");
    };
    let expected = match expected {
        "u8" => "0, 1 or 2",
        "u16" => "a whole number up to 65535",
        "u32" => "a whole number up to 4294967295",
        "u64" => "a whole number",
        "f64" => "a number",
        "a boolean" => "true or false",
        "a sequence" => "a list in brackets",
        "a string" | "string or table" | "string only" => "text in quotes",
        table if table.starts_with("struct ") || table == "a map" => "a table of keys",
        other => other,
    };
    format!("this has to be {expected}")
}

fn set(table: &mut Table, assignment: &str) -> Result<(), String> {
    let (key, text) = assignment.split_once('=').ok_or("write KEY=VALUE")?;
    let names: Vec<&str> = key.trim().split('.').collect();
    let (last, parents) = names.split_last().ok_or("write KEY=VALUE")?;
    let mut table = table;
    for (depth, name) in parents.iter().enumerate() {
        // A misspelt name would otherwise add a group or a server unnoticed.
        if depth == 1 && ["groups", "servers"].contains(&names[0]) && !table.contains_key(*name) {
            return Err(format!(
                "`{name}` is unknown; {}",
                nearest(name, table.keys().map(String::as_str))
            ));
        }
        let inner = table.entry(*name).or_insert_with(|| Value::Table(Table::new()));
        table = inner.as_table_mut().ok_or_else(|| format!("`{name}` has no keys"))?;
    }
    for other in ALTERNATIVES.iter().filter(|pair| pair.contains(last)).flatten() {
        table.remove(*other);
    }
    let value = text.parse::<Value>().ok();
    let value = value.filter(|value| value.is_str() || !TEXTS.contains(last));
    table.insert((*last).to_owned(), value.unwrap_or_else(|| text.into()));
    Ok(())
}

/// The line of a dotted key, or of the innermost table on the way to it; and whether it is that of the key itself.
fn line_of(text: &str, key: &str) -> Option<(usize, bool)> {
    let root = DeTable::parse(text).ok()?;
    let (mut table, mut line) = (Some(root.get_ref()), None);
    for name in key.split('.') {
        let entry = table.and_then(|table| table.iter().find(|(key, _)| key.get_ref().as_ref() as &str == name));
        let Some((key, value)) = entry else {
            return line.map(|line| (line, false));
        };
        (table, line) = (value.get_ref().as_table(), Some(line_at(text, key.span().start)));
    }
    line.map(|line| (line, true))
}

fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PAIRS: &str = "duration = '10s'
[servers.broker]
protocol = 'mqtt'
[groups.sensors]
count = 100
[groups.sensors.publish]
topic = 'sensors/{n}'
rate = 500
[thresholds]
delivery_p99 = '< 50ms'
";

    fn with(sets: &[&str]) -> Result<Scenario, Failure> {
        load(
            PAIRS,
            "a.toml",
            &sets.iter().map(|set| (*set).to_owned()).collect::<Vec<_>>(),
        )
    }

    fn complaint(old: &str, new: &str) -> String {
        load(&PAIRS.replacen(old, new, 1), "a.toml", &[])
            .expect_err(new)
            .to_string()
    }

    #[test]
    fn a_file_from_windows_is_read() {
        let text = format!("\u{feff}{}", PAIRS.replace('\n', "\r\n"));
        assert_eq!(load(&text, "a.toml", &[]).unwrap().duration.0, Duration::from_secs(10));
        let complaint = load(&text.replace("rate", "rat"), "a.toml", &[]).unwrap_err();
        assert!(complaint.to_string().starts_with("a.toml, line 8: "), "{complaint}");
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        let cases = [
            (
                "count",
                "cuont",
                "5: groups.sensors.cuont: `cuont` is unknown; did you mean `count`?",
            ),
            (
                "'mqtt'",
                "'mqt'",
                "3: servers.broker.protocol: `mqt` is unknown; did you mean `mqtt`?",
            ),
            (
                "'mqtt'",
                "'http'",
                "3: servers.broker.protocol: `http` is unknown; choose from mqtt, mqtt5, xmpp",
            ),
            (
                "delivery_p99",
                "delivry_p99",
                "10: thresholds.delivry_p99: `delivry_p99` is unknown; did you mean `delivery_p99`?",
            ),
            (
                "100",
                "-1",
                "5: groups.sensors.count: this has to be a whole number up to 4294967295",
            ),
            ("100", "0", "5: groups.sensors.count: this has to be at least 1"),
            ("'10s'", "10", "1: duration: 10 is not a duration such as \"30s\""),
            (
                "'< 50ms'",
                "50",
                "10: thresholds.delivery_p99: the limit of a latency is a duration, such as \"< 50ms\"",
            ),
            (
                "500",
                "nan",
                "8: groups.sensors.publish.rate: this has to be above 0, and at most 10000000",
            ),
            (
                "500",
                "500\ninterval = '1s'",
                "8: groups.sensors.publish.rate: give either this or `interval`",
            ),
            (
                "{n}'",
                "#'",
                "7: groups.sensors.publish.topic: `sensors/#` is not the name of a topic",
            ),
            (
                "topic = 'sensors/{n}'",
                "",
                "6: groups.sensors.publish: this needs `topic`",
            ),
            (
                "rate = 500",
                "json = '[1]'",
                "8: groups.sensors.publish.json: this has to be a JSON object",
            ),
            (
                "count = 100",
                "count = 2\nclient_id = 'x'",
                "6: groups.sensors.client_id: two devices are called `x`: use {n}",
            ),
            (
                "count = 100",
                "server = 'brokr'",
                "5: groups.sensors.server: `brokr` is unknown; did you mean `broker`?",
            ),
            (
                "'mqtt'",
                "'xmpp'",
                "2: servers.broker: XMPP needs `user` and `password`",
            ),
        ];
        let found = cases.map(|(old, new, _)| complaint(old, new));
        assert_eq!(found, cases.map(|(.., expected)| format!("a.toml, line {expected}")));
        assert!(complaint("count = 100", "count 100").starts_with("a.toml, line 5: "));
    }

    #[test]
    fn set_replaces_a_key_and_its_alternative_and_leaves_text_as_it_is() {
        let scenario = with(&[
            "groups.sensors.publish.interval=2s",
            "groups.sensors.count=7",
            "servers.broker.user=u",
            "servers.broker.password=0x10",
            "name=a=b",
        ])
        .unwrap();
        let group = &scenario.groups["sensors"];
        let publish = group.publish.as_ref().unwrap();
        assert_eq!((group.count, publish.rate), (Some(7), None));
        assert_eq!(publish.interval.unwrap().0, Duration::from_secs(2));
        assert_eq!(scenario.servers["broker"].password, "0x10".to_owned().try_into().ok());
        assert_eq!(scenario.name, "a=b");
    }

    #[test]
    fn a_mistake_in_set_is_blamed_on_it() {
        let cases = [
            (
                "groups.sensor.count=1",
                "groups.sensor.count: `sensor` is unknown; did you mean `sensors`?",
            ),
            ("duraton=1s", "duraton: `duraton` is unknown; did you mean `duration`?"),
            (
                "groups.sensors.publsh.qos=1",
                "groups.sensors.publsh: `publsh` is unknown; did you mean `publish`?",
            ),
            (
                "groups.sensors.publish.qos=3",
                "groups.sensors.publish.qos: this has to be 0, 1 or 2",
            ),
            ("duration.x=1", "duration.x: `duration` has no keys"),
            ("duration", "duration: write KEY=VALUE"),
        ];
        let found = cases.map(|(set, _)| with(&[set]).expect_err(set).to_string());
        assert_eq!(found, cases.map(|(_, expected)| format!("--set {expected}")));
    }
}
