//! Settings and rules by example, and the index of rules against rules that are read one by one.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::*;
use crate::identity::Identity;
use crate::link::mqtt::ANONYMOUS;
use crate::testkit::written_rules;
use Action::{Message, Publish, Retain, Subscribe};
use Verdict::{Allowed, Denied, Ungoverned, Unmatched};

fn config(entries: &[(&str, Option<u32>, Option<u64>)]) -> Config {
    let topics = entries.iter().map(|&(filter, keep, expire_after_seconds)| TopicsRow {
        filter: filter.into(),
        keep,
        expire_after_seconds,
    });
    let mut config = Config::alone("example.org", 1);
    config.domains.push("example.net".into());
    config
        .policies
        .replace("example.org", &PolicyRow::new("", topics.collect()));
    config
}

#[test]
fn each_key_comes_from_the_most_specific_filter_that_has_it() {
    let mut entries = [
        ("#", Some(1), Some(9)),
        ("+/+/state", Some(2), None),
        ("a/#", Some(3), None),
        ("a", Some(4), None),
        ("a/+/log", Some(5), Some(0)),
        ("a/7/#", None, Some(2)),
    ];
    for _ in 0..entries.len() {
        entries.rotate_left(1);
        let config = config(&entries);
        for (topic, keep, seconds) in [
            ("b", Some(1), Some(9)),
            ("/b", Some(1), Some(9)),
            ("b/1/state", Some(2), Some(9)),
            ("a/1/state", Some(3), Some(9)),
            ("a", Some(4), Some(9)),
            ("a/1/log", Some(5), None),
            ("a/7/log", Some(5), Some(2)),
            ("$b", None, None),
        ] {
            let expire_after = seconds.map(Duration::from_secs);
            let settings = config.topic_settings(&format!("pubsub.example.org/{topic}"));
            assert_eq!(settings, TopicSettings { keep, expire_after }, "{topic}");
        }
        let policy = config.policies.of("example.org").unwrap();
        assert_eq!(policy.shortest_expiry(), Some(Duration::from_secs(2)));
    }
}

#[test]
fn a_policy_holds_neither_in_other_domains_nor_for_nodes_of_accounts() {
    let config = config(&[("#", Some(0), None)]);
    for topic in [
        "pubsub.example.net/a",
        "ann@example.org/a",
        "a.b@example.org/a",
        "a",
        "",
    ] {
        assert_eq!(config.topic_settings(topic), TopicSettings::default(), "{topic}");
    }
}

fn indexed(text: &str) -> Rules {
    Rules::new("example.org", &written_rules(text)).unwrap()
}

fn identity(name: &str, roles: &[&str], site: Option<&str>) -> Identity {
    Identity {
        name: name.to_owned(),
        roles: roles.iter().map(|role| (*role).to_owned()).collect(),
        attributes: BTreeMap::from_iter(site.map(|site| ("site".to_owned(), site.to_owned()))),
        claims: BTreeMap::new(),
    }
}

#[test]
fn a_placeholder_is_text_of_one_level_and_a_missing_one_fails_closed() {
    let rules = indexed(
        "allow publish who=*,*@partner.example topics=d/${account}/#,c/dev-${client},${client}/x,$${client}
         allow publish who=* topics=s/#
         deny publish who=* topics=s/${attribute.site}/admin",
    );
    let (north, odd) = (identity("AA:BB", &[], Some("north")), identity("", &[], Some("+")));
    for (jid, identity, topic, verdict) in [
        ("ann@example.org/1", None, "d/ann", Allowed(1)),
        ("ann@example.org/1", None, "d/bob/x", Unmatched(Publish)),
        ("ann@partner.example/1", None, "d/ann/x", Unmatched(Publish)),
        ("aa\\3abb@example.org", Some(&north), "d/AA:BB/x", Allowed(1)),
        ("ann@partner.example/1", None, "c/dev-1", Allowed(1)),
        ("ann@example.org/1/2", None, "c/dev-1/2", Unmatched(Publish)),
        ("ann@example.org/+", None, "+/x", Unmatched(Publish)),
        ("ann@example.org/$SYS", None, "$SYS/x", Unmatched(Publish)),
        ("ann@example.org/1", None, "${client}", Allowed(1)),
        ("ann@example.org", Some(&north), "s/north/admin", Denied(3)),
        ("ann@example.org", Some(&north), "s/south/admin", Allowed(2)),
        ("ann@example.org", Some(&odd), "s/south/admin", Denied(3)),
        ("ann@example.org", None, "s/south/lamp", Denied(3)),
    ] {
        assert_eq!(
            rules.decide(&Subject::at(jid, identity), Publish, topic),
            verdict,
            "{jid} {topic}"
        );
    }
}

#[test]
fn publishing_includes_retaining_until_a_rule_allows_that_by_name() {
    let ann = Subject::at("ann@example.org", None);
    let open = "allow publish who=* topics=a,b\ndeny retain who=* topics=b";
    let verdicts = |text: &str| ["a", "b", "c"].map(|topic| indexed(text).decide(&ann, Retain, topic));
    assert_eq!(verdicts(open), [Allowed(1), Denied(2), Unmatched(Publish)]);
    let by_name = verdicts(&format!("{open}\nallow retain who=* topics=c"));
    assert_eq!(by_name, [Unmatched(Retain), Denied(2), Unmatched(Publish)]);
}

#[test]
fn messages_are_governed_once_a_rule_names_them() {
    let (owned, operator) = (identity("Dev", &[], Some("AA:BB")), identity("", &["ops"], None));
    let from = Subject::at("dev@example.org/1", Some(&owned));
    assert_eq!(
        indexed("deny publish who=* topics=#").decide(&from, Message, "a@b"),
        Ungoverned
    );
    let rules = indexed(
        "allow message who=* to=role:ops,${attribute.site},${account}-twin,*@partner.example
         deny message who=dev to=eve@partner.example",
    );
    for (to, identity, verdict) in [
        ("ann@example.org", Some(&operator), Allowed(1)),
        ("ann@example.org", None, Unmatched(Message)),
        ("ann@example.net", Some(&operator), Unmatched(Message)),
        ("aa\\3abb@example.org", None, Allowed(1)),
        ("dev-twin@example.org", None, Allowed(1)),
        ("dev-twin@example.net", None, Unmatched(Message)),
        ("ann@partner.example", None, Allowed(1)),
        ("eve@partner.example", None, Denied(2)),
    ] {
        assert_eq!(rules.decide_message(&from, &Subject::at(to, identity)), verdict, "{to}");
    }
}

/// A subject as the reference sees it.
#[derive(Clone, Debug)]
struct Someone {
    jid: String,
    identity: Identity,
}

impl Someone {
    fn subject(&self) -> Subject<'_> {
        Subject::at(&self.jid, Some(&self.identity))
    }

    fn is_in(&self, entries: &[PartyRow]) -> bool {
        let (local, domain) = self.subject().account.split_once('@').unwrap();
        let is_own = domain == "example.org";
        entries.iter().any(|entry| match entry.kind() {
            PartyKind::Account => is_own && local == entry.name,
            PartyKind::Everybody => is_own && local != ANONYMOUS,
            PartyKind::Anonymous => local == ANONYMOUS,
            PartyKind::Role => is_own && self.identity.roles.contains(&entry.name),
            PartyKind::Domain => domain == entry.name,
            PartyKind::Thing => false,
        })
    }

    fn matches(&self, template: &str, topic: &str, fails_closed: bool) -> bool {
        let (subject, mut filter) = (self.subject(), template.to_owned());
        let is_own = subject.domain() == "example.org";
        let name = subject
            .account
            .split('@')
            .next()
            .filter(|name| is_own && *name != ANONYMOUS);
        let site = self
            .identity
            .attributes
            .get("site")
            .filter(|_| is_own)
            .map(String::as_str);
        for (placeholder, value) in [
            ("${account}", name),
            ("${client}", subject.client),
            ("${attribute.site}", site),
        ] {
            if let Some(value) = value.filter(|value| !value.contains(['/', '+', '#'])) {
                filter = filter.replace(placeholder, value);
            }
        }
        if !filter.contains("${") {
            return heronry_mqtt::topic::matches(&filter, topic)
                && !(template.starts_with("${") && topic.starts_with('$'));
        }
        let fixed = template.split('/').take_while(|level| !level.contains("${"));
        fails_closed && heronry_mqtt::topic::matches(&Vec::from_iter(fixed.chain(["+", "#"])).join("/"), topic)
    }

    /// The lines of the rules that allow reading a topic, and of those that deny it.
    fn matching(&self, rules: &[RuleRow], topic: &str) -> [Vec<u32>; 2] {
        let holds = |rule: &&RuleRow| {
            self.is_in(&rule.who)
                && !self.is_in(&rule.except_who)
                && rule
                    .topics
                    .iter()
                    .any(|filter| self.matches(filter, topic, rule.denies))
                && !rule
                    .except_topics
                    .iter()
                    .any(|filter| self.matches(filter, topic, !rule.denies))
        };
        let (denying, allowing): (Vec<_>, Vec<_>) = rules.iter().filter(holds).partition(|rule| rule.denies);
        [allowing, denying].map(|rules| rules.iter().map(|rule| rule.line).collect())
    }
}

fn someone() -> impl Strategy<Value = Someone> {
    let account = select(vec!["a@example.org", "b@example.org", "a@partner.example", "anonymous"]);
    let (client, site) = (
        select(vec!["", "/a", "/b", "/a/b", "/$s"]),
        select(vec![None, Some("a"), Some("#")]),
    );
    (account, client, subsequence(vec!["r", "s"], 0..=2), site).prop_map(|(account, client, roles, site)| Someone {
        jid: account.replace("anonymous", &format!("{ANONYMOUS}@example.org")) + client,
        identity: identity("", &roles, site),
    })
}

/// Up to two of these levels, with or without `#`.
fn filter(levels: Vec<&'static str>) -> impl Strategy<Value = String> {
    (prop::collection::vec(select(levels), 0..=2), any::<bool>()).prop_map(|(mut levels, is_open)| {
        if is_open || levels.is_empty() {
            levels.push("#");
        }
        levels.join("/")
    })
}

fn rules() -> impl Strategy<Value = Vec<RuleRow>> {
    let who = |most| {
        subsequence(
            vec!["*", "anonymous", "a", "role:r", "role:s", "*@partner.example"],
            most,
        )
    };
    let levels = vec![
        "a",
        "b",
        "+",
        "+",
        "$s",
        "${account}",
        "${client}",
        "a${client}",
        "${attribute.site}b",
    ];
    let filters = |most| prop::collection::vec(filter(levels.clone()), most);
    let rule = (
        select(vec!["allow", "allow", "deny"]),
        who(1..=4),
        who(0..=1),
        filters(1..=2),
        filters(0..=1),
    );
    let line = rule.prop_map(|(kind, who, except_who, topics, except_topics)| {
        let [who, except_who] = [who, except_who].map(|list| list.join(","));
        let [topics, except_topics] = [topics, except_topics].map(|list| list.join(","));
        format!("{kind} subscribe who={who} except_who={except_who} topics={topics} except_topics={except_topics}")
    });
    prop::collection::vec(line, 1..6).prop_map(|lines| written_rules(&lines.join("\n")))
}

/// All topics that rules can tell apart: they name at most two levels, and none names `z`.
fn topics() -> Vec<String> {
    let levels = ["a", "b", "aa", "ab", "$s", "a$s", "z"];
    let pairs = levels
        .iter()
        .flat_map(|first| levels.map(|second| format!("{first}/{second}")));
    let longer = pairs.flat_map(|pair| [format!("{pair}/z"), pair]);
    levels.map(str::to_owned).into_iter().chain(longer).collect()
}

proptest! {
    #[test]
    fn the_index_decides_as_reading_every_rule_does(
        rows in rules(),
        someone in someone(),
        filters in prop::collection::vec(filter(vec!["a", "b", "+", "+", "$s"]), 8),
    ) {
        let (rules, mut readable) = (Rules::new("example.org", &rows).unwrap(), Vec::new());
        for topic in topics() {
            let [allowing, denying] = someone.matching(&rows, &topic);
            match rules.decide(&someone.subject(), Subscribe, &topic) {
                Denied(line) => prop_assert!(denying.contains(&line), "{}", topic),
                Allowed(line) => prop_assert!(denying.is_empty() && allowing.contains(&line), "{}", topic),
                _ => prop_assert!(denying.is_empty() && allowing.is_empty(), "{}", topic),
            }
            readable.extend((denying.is_empty() && !allowing.is_empty()).then_some(topic));
        }
        for filter in filters {
            let gets_any = readable.iter().any(|topic| heronry_mqtt::topic::matches(&filter, topic));
            prop_assert_eq!(rules.decide_filter(&someone.subject(), &filter).permits(), gets_any, "{}", filter);
        }
    }
}
