//! The entries `[[rule]]` of a policy file.

use toml::de::DeTable;

use heronry_broker::identity::{self, Identity};
use heronry_broker::policy::{
    Action, InvalidTemplate, Part, PartyKind, PartyRow, Placeholder, Relation, RuleRow, names_one_thing, parts,
};
use heronry_xmpp::jid::BareJid;

use super::{Problem, Value, filter_problem, nearest, only_keys, shortened, wrong};

pub(super) const KEYS: [&str; 9] = [
    "who",
    "allow",
    "deny",
    "topics",
    "to",
    "except_who",
    "except_topics",
    "things",
    "despite_owner",
];

const PLACEHOLDERS: &str = "there are `${account}`, `${client}`, `${thing}`, `${attribute.NAME}` and `${claim.NAME}`";

/// The rule of an entry that begins at this offset and in this line.
pub(super) fn rule(table: &DeTable<'_>, start: usize, line: u32) -> Result<RuleRow, Problem> {
    only_keys(table, &KEYS)?;
    let mut row = RuleRow {
        line,
        denies: table.get("deny").is_some(),
        actions: [list(table, "allow", action)?, list(table, "deny", action)?].concat(),
        who: list(table, "who", party)?,
        except_who: list(table, "except_who", party)?,
        topics: list(table, "topics", filter)?,
        except_topics: list(table, "except_topics", filter)?,
        to: list(table, "to", recipient)?,
    };
    row.actions.sort_unstable();
    row.actions.dedup();
    let has_message = row.actions().any(Action::has_recipient);
    let has_others = row.actions().any(|action| !action.has_recipient());
    let has_request = row.is_about_requests();
    let problem = match () {
        () if row.who.is_empty() => "has no `who`: `who = [\"*\"]` is every account of the domain",
        () if row.actions.is_empty() => "has neither `allow` nor `deny`",
        () if row.denies && table.get("allow").is_some() => "has both `allow` and `deny`: write a rule for each",
        () if table.get("despite_owner").is_some() => "has `despite_owner`, which is only for a rule with `things`",
        () if has_request && row.denies => {
            "denies `request`, which can only be allowed: narrow that rule with `except_who`"
        }
        () if has_request && row.names_things() => "has `thing:`, which `request` does not take: name a role",
        () if has_request && row.to.is_empty() => "names `request` and has no `to`, which lists the recipients",
        () if has_request && !has_others && !row.topics.is_empty() => "has topics, and `request` has none",
        () if has_message && row.to.is_empty() => "names `message` and has no `to`, which lists the recipients",
        () if has_others && row.topics.is_empty() => "has no `topics`: `topics = [\"#\"]` is all of them",
        () if !has_message && !row.to.is_empty() => "has `to`, which is only for `message` and `request`",
        () if !has_others && row.topics.len() + row.except_topics.len() > 0 => "has topics, and `message` has none",
        () if is_within(&row.who, &row.except_who, |who| (who.kind, &who.name)) => {
            "can never match: `except_who` has all of `who`"
        }
        () if !has_message && is_within(&row.topics, &row.except_topics, |filter| (0, filter)) => {
            "can never match: `except_topics` has all of `topics`"
        }
        () => match misuse_of_things(&row) {
            Some(problem) => problem,
            None => return Ok(row),
        },
    };
    Err((start, format!("this rule {problem}")))
}

/// What is wrong with a rule's use of `thing:` and `${thing}`.
fn misuse_of_things(rule: &RuleRow) -> Option<&'static str> {
    let is_relation = |party: &PartyRow| party.kind() == PartyKind::Thing;
    let has_thing = |template: &String| parts(template).is_ok_and(|it| it.contains(&Part::Value(Placeholder::Thing)));
    let is_the_thing = |to: &PartyRow| to.kind() == PartyKind::Account && to.name == "${thing}";
    let recipients = rule.to.iter().map(|to| &to.name);
    let mut templates = rule.topics.iter().chain(&rule.except_topics).chain(recipients);
    Some(match () {
        () if rule.except_who.iter().any(is_relation) || (rule.denies && rule.names_things()) => {
            "has `thing:` in a deny or in `except_who`: it only allows, and what no rule allows is refused"
        }
        () if !rule.who.iter().any(is_relation) => match templates.any(has_thing) {
            true => "has `${thing}`, which needs \"thing:owner\", \"thing:reader\" or \"thing:controller\" in `who`",
            false => return None,
        },
        () if !rule.who.iter().all(is_relation) => {
            "has `thing:` and other entries in `who`: give those a rule of their own, with `+` in the place of `${thing}`"
        }
        () if !rule.topics.iter().all(|filter| names_one_thing(filter)) => {
            "has `thing:` in `who`, so each of its `topics` needs `${thing}` once, in a level without another placeholder"
        }
        () if !rule.to.iter().all(is_the_thing) => "has `thing:` in `who`, so its `to` must be `[\"${thing}\"]`",
        () => return None,
    })
}

/// The steps that a shard's index takes for a rule, at most.
pub(super) fn size(rule: &RuleRow) -> usize {
    let steps = |template: &String| 1 + template.matches('/').count() + 4 * template.matches("${").count();
    let targets = rule.topics.iter().chain(rule.to.iter().map(|to| &to.name));
    let exceptions = rule.except_who.len() + rule.except_topics.iter().map(steps).sum::<usize>();
    rule.who.len() * rule.actions.len() * targets.map(steps).sum::<usize>() + exceptions
}

/// A placeholder of a rule that has a value for none of its subjects, in the policy of this domain.
pub(super) fn placeholder_without_value(rule: &RuleRow, domain: &str) -> Option<String> {
    let is_own = |who: &PartyRow| match who.kind() {
        PartyKind::Everybody | PartyKind::Role | PartyKind::Thing => true,
        PartyKind::Anonymous => false,
        PartyKind::Domain => who.name == domain,
        PartyKind::Account => who.name.split_once('@').is_none_or(|(_, of)| of == domain),
    };
    if rule.who.iter().any(is_own) {
        return None;
    }
    let templates = rule.topics.iter().chain(&rule.except_topics);
    let templates = templates.chain(rule.to.iter().map(|to| &to.name));
    let mut all = templates.flat_map(|template| parts(template).unwrap_or_default());
    all.find_map(|part| match part {
        Part::Value(Placeholder::Account) => Some("${account}".to_owned()),
        Part::Value(Placeholder::Attribute(name)) => Some(format!("${{attribute.{name}}}")),
        Part::Value(Placeholder::Claim(name)) => Some(format!("${{claim.{name}}}")),
        Part::Value(Placeholder::Client | Placeholder::Thing) | Part::Text(_) => None,
    })
}

fn is_within<T>(some: &[T], others: &[T], key: fn(&T) -> (i32, &String)) -> bool {
    let others: std::collections::BTreeSet<_> = others.iter().map(key).collect();
    some.iter().all(|one| others.contains(&key(one)))
}

/// The entries of a key, which has a list of texts or a single one. There are none if the key is missing.
pub(super) fn list<T>(table: &DeTable<'_>, key: &str, read: fn(&str) -> Result<T, String>) -> Result<Vec<T>, Problem> {
    let Some(value) = table.get(key) else {
        return Ok(Vec::new());
    };
    let entry = |value: &Value<'_>| {
        let text = value.get_ref().as_str();
        let text = text.ok_or_else(|| wrong(value, format!("`{key}` must be a list of texts in quotes")))?;
        read(text).map_err(|problem| wrong(value, format!("in `{key}`, {problem}")))
    };
    match value.get_ref().as_array() {
        Some(values) if !values.is_empty() => values.iter().map(entry).collect(),
        Some(_) if key.starts_with("except_") || key == "roles_for_owners" => Ok(Vec::new()),
        Some(_) => Err(wrong(value, format!("`{key}` is empty, so the rule can never match"))),
        None => Ok(vec![entry(value)?]),
    }
}

fn action(word: &str) -> Result<i32, String> {
    if let Some(action) = Action::ALL.into_iter().find(|action| action.name() == word.trim()) {
        return Ok(action.into());
    }
    let (word, names) = (shortened(word), Action::ALL.map(Action::name));
    // mosquitto's words are near in meaning only.
    let meant = match word.as_str() {
        "read" => return Err("\"read\" needs `things`; for topics, did you mean \"subscribe\"?".to_owned()),
        "control" => return Err("\"control\" needs `things`: `things = [\"*\"]` is all of them".to_owned()),
        "write" => Some("publish"),
        _ => nearest(&word, &names),
    };
    Err(match meant {
        Some(meant) => format!("{word:?} is no action: did you mean \"{meant}\"?"),
        None => format!("{word:?} is no action: there are \"{}\"", names.join("\", \"")),
    })
}

fn filter(template: &str) -> Result<String, String> {
    match filter_problem(&sample(template)?, template) {
        Some(problem) => Err(problem),
        None => Ok(template.to_owned()),
    }
}

/// An entry of `who`.
pub(super) fn party(entry: &str) -> Result<PartyRow, String> {
    let entry = entry.trim();
    let invalid = |problem: &dyn std::fmt::Display| format!("{:?} names nobody: {problem}", shortened(entry));
    // The name of a local account as it stands, whatever else it would mean here.
    if let Some(name) = entry.strip_prefix("account:") {
        let account = identity::local_account(name, "domain.invalid").map_err(|error| invalid(&error))?;
        return Ok(PartyRow::new(PartyKind::Account, account.local().unwrap_or_default()));
    }
    if entry.contains("${") {
        return Err(invalid(&"placeholders belong into `topics` and `to`"));
    }
    if let Some(role) = entry.strip_prefix("role:") {
        Identity::check_role(role).map_err(|error| error.to_string())?;
        return Ok(PartyRow::new(PartyKind::Role, role));
    }
    if entry.to_lowercase().starts_with("thing:") && !entry.contains('@') {
        let is_it = |relation: &Relation| entry.strip_prefix("thing:") == Some(relation.name());
        let relation = Relation::ALL.into_iter().find(is_it).ok_or_else(|| {
            invalid(&"there are `thing:owner`, `thing:reader` and `thing:controller`, and an account of such a name follows `account:`")
        })?;
        return Ok(PartyRow::new(PartyKind::Thing, relation.name()));
    }
    if let Some(domain) = entry.strip_prefix("*@") {
        let domain = BareJid::new(None, domain).ok().filter(|_| !domain.contains('*'));
        let domain = domain.ok_or_else(|| invalid(&"the name of one domain has to follow `*@`"))?;
        return Ok(PartyRow::new(PartyKind::Domain, domain.domain()));
    }
    let (is_address, lower) = (entry.contains('@'), entry.to_lowercase());
    match entry {
        "*" => Ok(PartyRow::new(PartyKind::Everybody, "")),
        "anonymous" => Ok(PartyRow::new(PartyKind::Anonymous, "")),
        _ if !is_address && (lower == "anonymous" || lower.starts_with("role:")) => Err(invalid(
            &"`anonymous` and `role:` are in lower case, and an account of such a name is written with its domain",
        )),
        _ if !is_address && entry.contains('*') => Err(invalid(
            &"`*` stands alone, and a role groups accounts. An account of such a name is written with its domain",
        )),
        _ => {
            let account = identity::account_of(entry, "domain.invalid").map_err(|error| invalid(&error))?;
            let name = account
                .local()
                .filter(|_| !is_address)
                .unwrap_or_else(|| account.as_str());
            Ok(PartyRow::new(PartyKind::Account, name))
        }
    }
}

/// An entry of `to`.
fn recipient(entry: &str) -> Result<PartyRow, String> {
    let entry = entry.trim();
    let sample = sample(entry)?;
    let row = party(&sample)?;
    if sample == entry {
        return Ok(row);
    }
    // The text around placeholders is compared as it is written.
    match sample.strip_suffix(&row.name) {
        Some(form @ ("" | "account:" | "role:" | "*@")) => Ok(PartyRow::new(row.kind(), &entry[form.len()..])),
        _ => Err(format!(
            "{:?} has a placeholder, so it has to be spelled like {:?}",
            shortened(entry),
            row.name
        )),
    }
}

/// A template with `0` for each placeholder.
fn sample(template: &str) -> Result<String, String> {
    let parts = parts(template).map_err(|error| match error {
        InvalidTemplate::Unclosed => format!(
            "{:?} has a `${{` without `}}`: the text `${{` is written `$${{`",
            shortened(template)
        ),
        InvalidTemplate::Unknown(name) => unknown_placeholder(&shortened(name)),
    })?;
    let text = |part| match part {
        Part::Text(text) => Ok(text),
        Part::Value(Placeholder::Attribute(name) | Placeholder::Claim(name)) => {
            Identity::check_attribute(name, "").map(|()| "0")
        }
        Part::Value(_) => Ok("0"),
    };
    let sample: Result<String, _> = parts.into_iter().map(text).collect();
    sample.map_err(|error| error.to_string())
}

fn unknown_placeholder(name: &str) -> String {
    let (word, key) = name.split_once('.').unwrap_or((name, ""));
    let key = if key.is_empty() { "NAME" } else { key };
    // The words of other brokers are near in meaning only.
    let meant = match word {
        "username" | "user" => Some("account"),
        "attr" | "client_attrs" => Some("attribute"),
        _ => nearest(word, &["account", "client", "thing", "attribute", "claim"]),
    };
    let advice = match meant {
        Some(word @ ("account" | "client" | "thing")) => format!("did you mean `${{{word}}}`?"),
        Some(word) => format!("did you mean `${{{word}.{}}}`?", key.escape_debug()),
        None => PLACEHOLDERS.to_owned(),
    };
    format!("`${{{}}}` is no placeholder: {advice}", name.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::super::{check_domain, parse};
    use super::*;

    const CLEAN: &str = "# ours\n[[rule]]\nwho = [\"*\"]\nallow = [\"publish\"]\ntopics = [\"d/${account}/#\"]\n";

    fn rules(text: &str) -> Result<Vec<RuleRow>, String> {
        let row = parse(text, 1000).and_then(|row| check_domain(&row, "example.org").map(|()| row));
        row.map(|row| row.rules).map_err(|error| error.to_string())
    }

    #[test]
    fn a_rule_means_the_same_however_it_is_saved() {
        let expected = rules(CLEAN).unwrap();
        assert_eq!((expected[0].line, &*expected[0].topics[0]), (2, "d/${account}/#"));
        for text in [
            CLEAN.replace('\n', "\r\n"),
            CLEAN.replace('\n', " \t\n  "),
            format!("\u{feff}{}", CLEAN.trim_end()),
            CLEAN.replace("[\"", "\"").replace("\"]", "\""),
            CLEAN.replace("\"*\"", "\" * \","),
            CLEAN.replace("\"publish\"", "'publish', 'publish'") + "except_who = []",
        ] {
            assert_eq!(rules(&text).as_ref(), Ok(&expected), "{text:?}");
        }
    }

    #[test]
    fn names_are_prepared_as_those_of_logins_are() {
        for (entry, kind, name) in [
            ("Backend", PartyKind::Account, "backend"),
            ("AA:BB", PartyKind::Account, "aa\\3abb"),
            (
                "a@acme.com@Example.org",
                PartyKind::Account,
                "a\\40acme.com@example.org",
            ),
            ("anonymous@example.org", PartyKind::Account, "anonymous@example.org"),
            ("role:Ops", PartyKind::Role, "Ops"),
            ("*@Partner.example", PartyKind::Domain, "partner.example"),
            ("thing:reader", PartyKind::Thing, "reader"),
            ("account:thing:reader", PartyKind::Account, "thing\\3areader"),
        ] {
            assert_eq!(party(entry), Ok(PartyRow::new(kind, name)));
            assert_eq!(recipient(entry), party(entry));
        }
        let by_site = PartyRow::new(PartyKind::Role, "${attribute.Site}-ops");
        assert_eq!(recipient("role:${attribute.Site}-ops"), Ok(by_site));
    }

    #[test]
    fn a_mistake_in_a_rule_is_named_with_its_line() {
        let topics = "topics = [\"d/${account}/#\"]";
        for (right, mistaken, line, sentence) in [
            ("[[rule]]", "[[rules]]", 2, "did you mean `rule`?"),
            ("[[rule]]", "[rule]", 2, "begins with `[[rule]]`"),
            ("[[rule]]", "", 3, "`who`: it belongs below `[[rule]]`"),
            ("topics", "topic", 5, "did you mean `topics`?"),
            ("who = [\"*\"]", "", 2, "has no `who`"),
            ("[\"*\"]", "[]", 3, "`who` is empty"),
            ("\"*\"", "7", 3, "must be a list of texts"),
            ("\"*\"", "\"a\",\n\"dev-*\"", 4, "`*` stands alone"),
            ("*", "", 3, "the name is empty"),
            ("*", "#", 3, "wildcard"),
            ("*", "role:", 3, "is no role"),
            ("*", "Role:a", 3, "in lower case"),
            ("*", "*@*.example", 3, "one domain"),
            ("*", "${account}", 3, "placeholders belong"),
            ("*", "anonymous", 2, "`${account}` has a value only"),
            (
                "\"*\"",
                "'*@partner.example', 'a@example.net'",
                2,
                "only for accounts of example.org",
            ),
            ("allow = [\"publish\"]", "", 2, "neither `allow` nor `deny`"),
            ("allow", "deny = 'retain'\nallow", 2, "both `allow` and `deny`"),
            ("publish", "pubilsh", 4, "did you mean \"publish\"?"),
            ("publish", "read", 4, "did you mean \"subscribe\"?"),
            ("publish", "all", 4, "there are \"publish\", "),
            ("publish", "message", 2, "has no `to`"),
            ("\"publish\"]", "'message']\nto = 'a'", 2, "`message` has none"),
            ("\"publish\"]", "'message']\nto = 'Gw-${client}'", 5, "like \"gw-0\""),
            ("topics", "to = 'a'\ntopics", 2, "only for `message`"),
            (topics, "", 2, "has no `topics`"),
            ("topics", "except_who = '*'\ntopics", 2, "`except_who` has all"),
            (
                topics,
                "topics = 'a'\nexcept_topics = 'a'",
                2,
                "`except_topics` has all",
            ),
            ("account", "acount", 5, "did you mean `${account}`?"),
            ("account", "clientid", 5, "did you mean `${client}`?"),
            ("account", "attr.site", 5, "did you mean `${attribute.site}`?"),
            ("account", "claim", 5, "did you mean `${claim.NAME}`?"),
            ("account", "", 5, "there are `${account}`"),
            ("account", "attribute.a b", 5, "no name of an attribute"),
            ("account}", "account", 5, "without `}`"),
            ("}/#", "}#", 5, "\"d/${account}#\" is invalid"),
            ("d/", "$share/g/", 5, "matches no topic"),
            (
                "# ours",
                "denied_publish = 'drop'",
                1,
                "must be \"disconnect\" or \"ignore\"",
            ),
            ("topics", "denied_publish = 'ignore'\ntopics", 5, "belongs at the top"),
        ] {
            let error = rules(&CLEAN.replacen(right, mistaken, 1)).unwrap_err();
            let is_named = error.starts_with(&format!("line {line}: ")) && error.contains(sentence);
            assert!(is_named, "{error}, not {line}: {sentence}");
        }
    }

    #[test]
    fn a_rule_about_requests_is_kept_apart_and_only_allows() {
        let right = "[[rule]]\nwho = 'acs'\nallow = ['request']\nto = 'role:router'";
        let counts = |text: &str| {
            parse(text, 1000)
                .map(|it| (it.rules.len(), it.requests.len(), it.rule_count()))
                .unwrap()
        };
        assert_eq!(counts(right), (0, 1, 1));
        assert_eq!(counts(&right.replace("']", "', 'message']")), (1, 1, 1));
        for (part, mistaken, sentence) in [
            ("allow", "deny", "can only be allowed"),
            ("role:router", "thing:owner", "`request` does not take"),
            ("to = 'role:router'", "", "has no `to`"),
            ("to =", "topics = '#'\nto =", "`request` has none"),
        ] {
            let error = rules(&right.replacen(part, mistaken, 1)).unwrap_err();
            assert!(error.contains(sentence), "{error}, not {sentence}");
        }
    }

    #[test]
    fn a_misuse_of_things_is_named() {
        let right = "[[rule]]\nwho = ['thing:owner']\nallow = ['publish', 'message']\ntopics = 'd/x-${thing}/#'\nto = '${thing}'";
        assert!(rules(right).unwrap()[0].names_things());
        for (part, mistaken, sentence) in [
            ("owner", "ownr", "there are `thing:owner`, "),
            ("thing:", "Thing:", "there are `thing:owner`, "),
            ("allow", "deny", "it only allows"),
            ("allow", "except_who = 'thing:reader'\nallow", "it only allows"),
            ("thing:owner", "*", "has `${thing}`, which needs"),
            ("'thing:owner'", "'thing:owner', 'role:ops'", "a rule of their own"),
            ("x-${thing}", "+", "needs `${thing}` once"),
            ("x-", "${thing}/", "needs `${thing}` once"),
            ("x-", "${client}", "needs `${thing}` once"),
            ("x-${thing}", "${things}", "did you mean `${thing}`?"),
            ("'${thing}'", "'*'", "`to` must be"),
            ("'${thing}'", "'${thing}-twin'", "`to` must be"),
        ] {
            let error = rules(&right.replacen(part, mistaken, 1)).unwrap_err();
            assert!(error.contains(sentence), "{error}, not {sentence}");
        }
    }

    #[test]
    fn a_policy_has_room_for_a_rule_for_each_of_many_users_and_has_a_bound() {
        let of_user = |n| format!("[[rule]]\nwho = ['d{n}']\nallow = ['publish', 'subscribe']\ntopics = ['a/{n}/#']\n");
        let many = rules(&String::from_iter((0..20_000).map(of_user))).unwrap();
        assert_eq!(many.last().map(|rule| rule.line), Some(79_997));
        let names = Vec::from_iter((0..1500).map(|n| format!("n{n}")));
        let error = rules(&format!(
            "\n[[rule]]\nwho = {names:?}\ndeny = 'publish'\ntopics = {names:?}"
        ))
        .unwrap_err();
        assert!(
            error.starts_with("line 2: with this rule the policy is too large"),
            "{error}"
        );
    }
}
