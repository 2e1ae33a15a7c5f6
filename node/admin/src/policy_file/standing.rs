//! The entries `[[rule]]` of a policy file that have `things`, and `roles_for_owners`.

use toml::de::DeTable;

use heronry_broker::devices::conditions::{Conditions, Field};
use heronry_broker::identity::Identity;
use heronry_broker::policy::{PartyKind, PartyRow, StandingRow};

use super::rules::{KEYS, list, party};
use super::{Problem, Value, only_keys, shortened, wrong};

/// Entries of `who` and `except_who` in all such rules together. Each request to a thing goes through them.
const PARTIES_MAX: usize = 256;

/// Adds the rule of an entry that begins at this offset and in this line.
pub(super) fn add(all: &mut Vec<StandingRow>, table: &DeTable<'_>, start: usize, line: u32) -> Result<(), Problem> {
    only_keys(table, &KEYS)?;
    let flag = |value: &Value<'_>| {
        value
            .get_ref()
            .as_bool()
            .ok_or_else(|| wrong(value, "`despite_owner` must be true or false, without quotes"))
    };
    let controls = [list(table, "allow", is_control)?, list(table, "deny", is_control)?].concat();
    let things = list(table, "things", condition)?;
    let row = StandingRow {
        line,
        denies: table.get("deny").is_some(),
        reads: controls.contains(&false),
        controls: controls.contains(&true),
        who: list(table, "who", party)?,
        except_who: list(table, "except_who", party)?,
        things: things.iter().flatten().cloned().collect(),
        despite_owner: table.get("despite_owner").map_or(Ok(false), flag)?,
    };
    Conditions::parse(&row.things).map_err(|error| (start, format!("in `things`, {error}")))?;
    let problem = match () {
        () if row.who.is_empty() => "has no `who`, such as `who = [\"role:backend\"]`",
        () if controls.is_empty() => "has neither `allow` nor `deny`",
        () if row.denies && table.get("allow").is_some() => "has both `allow` and `deny`: write a rule for each",
        () if ["topics", "except_topics", "to"]
            .iter()
            .any(|key| table.get(*key).is_some()) =>
        {
            "is about both `things` and topics or messages: write a rule for each"
        }
        () if things.len() > 1 && things.contains(&None) => "has \"*\" beside other entries in `things`",
        () if row.denies && row.despite_owner => "has `despite_owner`, which is only for `allow`",
        () if parties(&row).any(|it| matches!(it.kind(), PartyKind::Anonymous | PartyKind::Thing)) => {
            "has `things`, so it cannot name `anonymous` or `thing:`"
        }
        () if all.iter().chain([&row]).flat_map(parties).count() > PARTIES_MAX => {
            "names too many: rules with `things` have 256 entries in `who` and `except_who` together, and a role groups accounts"
        }
        () => {
            all.push(row);
            return Ok(());
        }
    };
    Err((start, format!("this rule {problem}")))
}

/// The roles that these rules or `roles_for_owners` name, sorted.
pub(super) fn roles(file: &DeTable<'_>, rules: &[StandingRow]) -> Result<Vec<String>, Problem> {
    let mut roles = list(file, "roles_for_owners", |entry| {
        let role = entry.strip_prefix("role:").unwrap_or(entry);
        Identity::check_role(role)
            .map(|()| role.to_owned())
            .map_err(|error| error.to_string())
    })?;
    let named = rules.iter().flat_map(parties).filter(|it| it.kind() == PartyKind::Role);
    roles.extend(named.map(|it| it.name.clone()));
    roles.sort_unstable();
    roles.dedup();
    Ok(roles)
}

fn parties(rule: &StandingRow) -> impl Iterator<Item = &PartyRow> {
    rule.who.iter().chain(&rule.except_who)
}

fn is_control(action: &str) -> Result<bool, String> {
    match action.trim() {
        "read" => Ok(false),
        "control" => Ok(true),
        other => Err(format!(
            "{:?} is no action for `things`: there are \"read\" and \"control\"",
            shortened(other)
        )),
    }
}

/// `None` for `*`. A right must not come and go with a connection or a reading.
fn condition(entry: &str) -> Result<Option<String>, String> {
    if entry.trim() == "*" {
        return Ok(None);
    }
    let conditions = Conditions::parse(&[entry]).map_err(|error| error.to_string())?;
    let lasts = |field: &&Field| {
        matches!(
            field,
            Field::Name | Field::Account | Field::Role | Field::Owner | Field::Attribute(_) | Field::Tag(_)
        )
    };
    match conditions.fields().find(|field| !lasts(field)) {
        Some(field) => Err(format!(
            "a right cannot depend on `{field}`, only on `name`, `account`, `role`, `owner`, attributes and tags"
        )),
        None => Ok(Some(entry.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use crate::policy_file::parse;

    const CLEAN: &str =
        "roles_for_owners = 'fitter'\n[[rule]]\nwho = 'role:backend'\nallow = ['control']\nthings = ['*']";

    #[test]
    fn a_rule_with_things_is_no_rule_about_topics() {
        let policy = parse(CLEAN, 1).unwrap();
        let rule = &policy.standing[0];
        assert_eq!(
            (policy.rules.len(), rule.line, rule.reads, rule.controls),
            (0, 2, false, true)
        );
        assert_eq!(policy.thing_roles, ["backend", "fitter"]);
    }

    #[test]
    fn a_mistake_is_named() {
        for (right, mistaken, sentence) in [
            ("things = ['*']", "topics = '#'", "needs `things`"),
            ("things", "thing", "did you mean `things`?"),
            ("things", "topics = '#'\nthings", "a rule for each"),
            ("control", "publish", "no action for `things`"),
            ("'*'", "", "`things` is empty"),
            ("'*'", "'*', 'name=a'", "beside other entries"),
            ("*", "atribute.site=a", "attribute.site"),
            ("*", "reported.battery<20", "cannot depend on `reported.battery`"),
            ("role:backend", "anonymous", "cannot name `anonymous`"),
            ("allow", "despite_owner = 'yes'\nallow", "true or false"),
            ("allow", "despite_owner = true\ndeny", "only for `allow`"),
            ("fitter", "a b", "is no role"),
        ] {
            let error = parse(&CLEAN.replacen(right, mistaken, 1), 1).unwrap_err().to_string();
            assert!(error.contains(sentence), "{error}, not {sentence}");
        }
    }
}
