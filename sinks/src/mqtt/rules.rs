//! Rules of a bridge: which topics cross it in which direction, written as the `topic` lines of mosquitto.conf(5).

use std::str::FromStr;

use heronry_mqtt::{QoS, topic};

use crate::Settings;

const RULES_MAX: usize = 100;
const RULE_BYTES_MAX: usize = 1024;

/// The rules of one bridge. The first that matches a topic counts.
#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    is_in: bool,
    is_out: bool,
    /// 0 or 1: a sink repeats after a failure, so QoS 2 would promise too much.
    qos: QoS,
    local: Side,
    remote: Side,
}

/// The topics of a rule in one of the two brokers.
#[derive(Debug)]
struct Side {
    prefix: String,
    /// With the prefix.
    filter: String,
}

impl Rules {
    /// The error is a sentence about the settings.
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let lines = &settings.bridge;
        if lines.len() > RULES_MAX || lines.iter().any(|line| line.len() > RULE_BYTES_MAX) {
            return Err(format!(
                "`bridge` has at most {RULES_MAX} lines of {RULE_BYTES_MAX} bytes"
            ));
        }
        let lines = lines.iter().map(String::as_str).chain(lines.is_empty().then_some("#"));
        let rule = |line: &str| {
            line.parse::<Rule>()
                .map_err(|why| format!("the bridge's {line:?} {why}"))
        };
        lines.map(rule).collect::<Result<_, _>>().map(Self)
    }

    /// The name of a local topic in the other broker and its highest QoS, if it goes there.
    pub(super) fn outward(&self, name: &str) -> Option<(String, QoS)> {
        let mut rules = self.0.iter().filter(|rule| rule.is_out);
        rules.find_map(|rule| Some((rule.local.rename(name, &rule.remote)?, rule.qos)))
    }

    /// The local name of the other broker's topic, if it comes here.
    pub(super) fn inward(&self, name: &str) -> Option<String> {
        let mut rules = self.0.iter().filter(|rule| rule.is_in);
        rules.find_map(|rule| rule.remote.rename(name, &rule.local))
    }

    /// What the bridge subscribes to.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = (&str, QoS)> {
        let rules = self.0.iter().filter(|rule| rule.is_in);
        rules.map(|rule| (rule.remote.filter.as_str(), rule.qos))
    }
}

/// The local filters of the rules that send out.
pub(crate) fn outward_filters(settings: &Settings) -> Vec<String> {
    let rules = Rules::of(settings).into_iter().flat_map(|rules| rules.0);
    rules.filter(|rule| rule.is_out).map(|rule| rule.local.filter).collect()
}

impl Side {
    fn new(prefix: &str, pattern: &str) -> Option<Self> {
        let (prefix, filter) = (prefix.to_owned(), format!("{prefix}{pattern}"));
        let is_valid = topic::is_filter(&filter) && topic::shared(&filter).is_none();
        (is_valid && !prefix.contains(['+', '#']) && !filter.contains(char::is_control))
            .then_some(Self { prefix, filter })
    }

    fn rename(&self, name: &str, other: &Self) -> Option<String> {
        topic::matches(&self.filter, name).then(|| match name.strip_prefix(self.prefix.as_str()) {
            Some(rest) => format!("{}{rest}", other.prefix),
            // §4.7.1.2: `a/#` also matches `a`.
            None => other.prefix.trim_end_matches('/').to_owned(),
        })
    }
}

impl FromStr for Rule {
    type Err = &'static str;

    fn from_str(line: &str) -> Result<Self, Self::Err> {
        let words = words(line).ok_or("has a quote that is not closed")?;
        let words = match &words[..] {
            ["topic", pattern, ..] if !matches!(*pattern, "in" | "out" | "both") => &words[1..],
            all => all,
        };
        if !(1..=5).contains(&words.len()) {
            return Err("is not PATTERN in|out|both QOS LOCAL-PREFIX REMOTE-PREFIX");
        }
        let word = |index: usize, usual| words.get(index).copied().unwrap_or(usual);
        let (is_in, is_out) = match &*word(1, "out").to_ascii_lowercase() {
            "in" => (true, false),
            "out" => (false, true),
            "both" => (true, true),
            _ => return Err("needs in, out or both as its second word"),
        };
        let qos = match word(2, "1") {
            "0" => QoS::AtMostOnce,
            "1" | "2" => QoS::AtLeastOnce,
            _ => return Err("needs 0, 1 or 2 as its third word"),
        };
        let side = |index| Side::new(word(index, ""), words[0]).ok_or("makes no topic filter of prefix and pattern");
        Ok(Self {
            is_in,
            is_out,
            qos,
            local: side(3)?,
            remote: side(4)?,
        })
    }
}

/// The words of a line. One in double quotes may be empty or have blanks.
fn words(line: &str) -> Option<Vec<&str>> {
    let (mut rest, mut words) = (line.trim(), Vec::new());
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
        };
        words.push(word);
        rest = after.trim_start();
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(line: &str) -> Result<Rules, String> {
        Rules::of(&Settings {
            bridge: vec![line.to_owned()],
            ..Settings::default()
        })
    }

    #[test]
    fn prefixes_are_exchanged_in_both_directions() {
        for (line, local, remote) in [
            ("# both", "a/b", "a/b"),
            (r#"topic air/+ both 2 "" site7/"#, "air/1", "site7/air/1"),
            ("# both 0 here/ there/", "here", "there"),
            (r#""" both 1 "a b" c"#, "a b", "c"),
            ("topic both", "topic", "topic"),
        ] {
            let rules = rules(line).unwrap();
            assert_eq!(rules.outward(local).unwrap().0, remote);
            assert_eq!(rules.inward(remote).unwrap(), local);
        }
    }

    #[test]
    fn a_rule_holds_for_its_direction_and_its_topics() {
        let (out, inward) = (rules("a/#").unwrap(), rules("a/# in").unwrap());
        assert_eq!(out.outward("a/1"), Some(("a/1".to_owned(), QoS::AtLeastOnce)));
        assert_eq!((out.outward("b"), out.inward("a/1")), (None, None));
        assert_eq!((inward.outward("a/1"), inward.inward("b")), (None, None));
    }

    #[test]
    fn a_wrong_line_is_refused() {
        for line in [
            "",
            "# up",
            "# in 3",
            "# in 1 a",
            "a in 1 +/ b/",
            "\"a",
            "\"\" in",
            "a in 1 b/ c/ d/",
        ] {
            assert!(rules(line).unwrap_err().starts_with("the bridge's"), "{line}");
        }
    }
}
