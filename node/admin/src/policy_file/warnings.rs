//! Warnings about rules that are valid and probably miss what they mean. They are no mistakes, because topics can have
//! any of these texts, and a migrated ACL file may name them.

use heronry_broker::policy::{Part, PartyKind, PolicyRow, parts};

use super::{nearest, shortened};

/// Placeholders as other brokers and shells spell them, and ours.
const MISSPELLED: [(&str, &str); 10] = [
    ("%u", "${account}"),
    ("$account", "${account}"),
    ("$username", "${account}"),
    ("{account}", "${account}"),
    ("{username}", "${account}"),
    ("%c", "${client}"),
    ("$clientid", "${client}"),
    ("$client", "${client}"),
    ("{client}", "${client}"),
    ("{clientid}", "${client}"),
];

/// One sentence for each doubt, with its line. `is_doubtful` says whether an address of a domain may mean a local name.
pub fn warnings(policy: &PolicyRow, is_doubtful: impl Fn(&str) -> bool) -> Vec<String> {
    let mut all = Vec::new();
    for rule in &policy.rules {
        let mut warn = |doubt: String| all.push(format!("line {}: {doubt}", rule.line));
        for filter in rule.topics.iter().chain(&rule.except_topics) {
            if let Some(doubt) = misspelled(filter) {
                warn(doubt);
            }
            if filter.split('/').any(|level| level == "*") {
                let filter = shortened(filter);
                warn(format!(
                    "`*` in {filter:?} is plain text: the wildcards are `+` and `#`"
                ));
            }
        }
        for party in rule.who.iter().chain(&rule.except_who).chain(&rule.to) {
            if let Some(doubt) = misspelled(&party.name) {
                warn(doubt);
            }
            if party.kind() == PartyKind::Account
                && let Some(doubt) = misspelled_prefix(&party.name)
            {
                warn(doubt);
            }
            if party.kind() == PartyKind::Account
                && let Some((_, domain)) = party.name.split_once('@')
                && is_doubtful(domain)
            {
                let name = &party.name;
                warn(format!(
                    "\"{name}\" is an account of the domain {domain}: the local name is written \"account:{name}\""
                ));
            }
        }
    }
    all
}

/// A local name may have a colon, which is escaped here (XEP-0106), so a mistyped `role:` names an account.
fn misspelled_prefix(account: &str) -> Option<String> {
    let (written, rest) = account.split_once("\\3a").filter(|_| !account.contains('@'))?;
    let meant = match written {
        "group" => "role",
        "user" => "account",
        _ => nearest(written, &["role", "account", "thing"]).filter(|meant| *meant != written)?,
    };
    let name = shortened(&format!("{written}:{rest}"));
    Some(format!("{name:?} names an account: did you mean `{meant}:`?"))
}

fn misspelled(template: &str) -> Option<String> {
    for part in parts(template).unwrap_or_default() {
        if let Part::Text(text) = part
            && let Some((written, meant)) = MISSPELLED.into_iter().find(|(written, _)| text.contains(*written))
        {
            let template = shortened(template);
            return Some(format!(
                "`{written}` in {template:?} is plain text: the placeholder is `{meant}`"
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::warnings;
    use crate::policy_file::parse;

    #[test]
    fn a_rule_that_probably_misses_gets_a_warning_with_the_right_spelling() {
        for (who, topic, advice) in [
            ("*", "d/%u/#", Some("`${account}`")),
            ("*", "d/{account}", Some("`${account}`")),
            ("*", "d/$client", Some("`${client}`")),
            ("*", "d/*/config", Some("`+` and `#`")),
            ("alice@acme.com", "d", Some("\"account:alice@acme.com\"")),
            ("rol:backend", "d", Some("`role:`?")),
            ("Group:backend", "d", Some("`role:`?")),
            ("acount:pump7", "d", Some("`account:`?")),
            ("role:backend", "d", None),
            ("AC:CC:8E:00:00:01", "d", None),
            ("rol:backend@example.org", "d", None),
            ("account:alice@acme.com", "d/${account}/${client}/a*", None),
            ("alice@example.org", "d/$${account}", None),
        ] {
            let text = format!("\n[[rule]]\nwho = '{who}'\ndeny = 'publish'\ntopics = '{topic}'");
            let all = warnings(&parse(&text, 1000).unwrap(), |domain| domain != "example.org");
            assert_eq!(all.len(), usize::from(advice.is_some()), "{text}: {all:?}");
            for warning in all {
                assert!(
                    warning.starts_with("line 2: ") && warning.ends_with(advice.unwrap()),
                    "{warning}"
                );
            }
        }
    }
}
