//! Access rules as lines of text.

use crate::policy::{Action, PartyKind, PartyRow, RuleRow};

/// A rule for each line, such as `allow publish,retain who=*,role:a topics=a/# except_who=bob`.
pub fn written_rules(text: &str) -> Vec<RuleRow> {
    let party = |entry: &str| match (entry, entry.strip_prefix("role:"), entry.strip_prefix("*@")) {
        ("*", ..) => PartyRow::new(PartyKind::Everybody, ""),
        ("anonymous", ..) => PartyRow::new(PartyKind::Anonymous, ""),
        _ if entry.starts_with("thing:") => PartyRow::new(PartyKind::Thing, &entry["thing:".len()..]),
        (_, Some(role), _) => PartyRow::new(PartyKind::Role, role),
        (_, _, Some(domain)) => PartyRow::new(PartyKind::Domain, domain),
        _ => PartyRow::new(PartyKind::Account, entry),
    };
    let rule = |(line, text): (u32, &str)| {
        let words = Vec::from_iter(text.split_whitespace());
        let list = |key: &str| {
            let value = words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
            Vec::from_iter(value.unwrap_or_default().split(',').filter(|entry| !entry.is_empty()))
        };
        let actions = Action::ALL
            .into_iter()
            .filter(|action| words[1].contains(action.name()));
        RuleRow {
            line,
            denies: words[0] == "deny",
            actions: actions.map(i32::from).collect(),
            who: list("who").into_iter().map(party).collect(),
            except_who: list("except_who").into_iter().map(party).collect(),
            topics: list("topics").into_iter().map(str::to_owned).collect(),
            except_topics: list("except_topics").into_iter().map(str::to_owned).collect(),
            to: list("to").into_iter().map(party).collect(),
        }
    };
    (1..).zip(text.lines()).map(rule).collect()
}
