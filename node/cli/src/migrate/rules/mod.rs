//! Translation of ACL files into access rules with the same decisions.
//!
//! mosquitto takes the first answer of these: a user's own `deny`, its own grants, the `deny` patterns, the other
//! patterns. Here a rule that denies always wins. So only a user's own `deny` becomes one, and the `deny` patterns
//! become exceptions from the other patterns.

mod roles;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use heronry_broker::{link::address::ID_BYTES_MAX, mqtt::is_private, policy::literal};

use super::{
    acl::{Access, Acl, Entry, overlap},
    report::Omissions,
    users::{Realm, User, Users},
};

const ANONYMOUS: &str = "anonymous";
const ACCOUNT: &str = "${account}";

/// The only topics below `$SYS` that clients may write, in both brokers.
const BRIDGE_STATE: &str = "$SYS/broker/connection/+/state";

/// Lists that are longer are written with one entry in each line, in characters.
const LINE_MAX: usize = 100;

/// An entry `[[rule]]`.
#[derive(Debug)]
pub(super) struct Rule {
    comment: String,
    who: Who,
    access: Access,
    topics: Vec<String>,
    except_topics: Vec<String>,
}

#[derive(Clone, Debug, Default)]
struct Who {
    names: Vec<String>,
    except: Vec<String>,
}

/// Filters by what a line grants.
type Filters = BTreeMap<Access, Vec<String>>;

/// The users of one realm, by their entries in `who`.
struct Members<'a> {
    own: Vec<(String, &'a User)>,
    /// All accounts of the realm, also those that are made later.
    all: Who,
    has_anonymous: bool,
}

/// The rules for all users. There is at least one, since a policy without rules allows everything.
pub(super) fn translate(users: &Users, omissions: &mut Omissions) -> Vec<Rule> {
    let mut rules = Vec::new();
    for (index, realm) in users.realms.iter().enumerate() {
        let members = Members::of(users, index, realm);
        match (&realm.acl, &realm.dynamic) {
            (_, Some(file)) => rules.extend(roles::rules(file, &members, omissions)),
            (Some(acl), None) => {
                acl.entries().for_each(|entry| report(entry, omissions));
                rules.extend(own_rules(acl, &members));
                rules.extend(pattern_rules(acl, &members, omissions));
            }
            (None, None) => rules.extend(open_rules(&members)),
        }
    }
    for Rule {
        topics, except_topics, ..
    } in &mut rules
    {
        topics.retain(|topic| !except_topics.contains(topic));
    }
    // A policy takes no rule that can never match.
    let has_other = |all: &[String], except: &[String]| all.iter().any(|one| !except.contains(one));
    rules.retain(|rule| has_other(&rule.who.names, &rule.who.except) && has_other(&rule.topics, &rule.except_topics));
    if rules.is_empty() {
        let comment = "The ACL grants nothing. Remove this rule when you add another.";
        rules.push(Rule::new(
            comment,
            Who::of(["*", ANONYMOUS]),
            Access::Deny,
            vec!["#".to_owned()],
        ));
    }
    rules
}

impl<'a> Members<'a> {
    fn of(users: &'a Users, index: usize, realm: &Realm) -> Self {
        let entries = users.accounts.values().map(|user| (entry_for(&user.name), user));
        let (mut own, others): (Vec<_>, Vec<_>) = entries.partition(|(_, user)| user.realm == index);
        own.sort_by_key(|(_, user)| user.place.line);
        let names = |users: &[(String, &User)]| users.iter().map(|(name, _)| name.clone()).collect();
        let all = match realm.has_rest {
            true => Who {
                except: names(&others),
                ..Who::of(["*"])
            },
            false => Who {
                names: names(&own),
                except: Vec::new(),
            },
        };
        Self {
            own,
            all,
            has_anonymous: realm.has_anonymous,
        }
    }
}

/// The rules of a mosquitto without an ACL file.
fn open_rules(members: &Members<'_>) -> [Rule; 2] {
    let mut who = members.all.clone();
    who.names.extend(members.has_anonymous.then(|| ANONYMOUS.to_owned()));
    let comment = "There was no ACL file. `#` matches no topic that begins with `$`: add those that your clients use.";
    let [both, read] =
        [["#", BRIDGE_STATE], ["$SYS/#", "$sparkplug/#"]].map(|filters| filters.map(str::to_owned).into());
    [
        Rule::new(comment, who.clone(), Access::ReadWrite, both),
        Rule::new("What the broker publishes itself.", who, Access::Read, read),
    ]
}

/// The rules for the lines `topic`. Users whose lines differ only in their own names share one.
fn own_rules(acl: &Acl, members: &Members<'_>) -> Vec<Rule> {
    let mut rules = Vec::new();
    for (access, topics) in filters(&acl.anonymous, literal)
        .into_iter()
        .filter(|_| members.has_anonymous)
    {
        let comment = "Clients without a user name: the lines before the first `user`.";
        rules.push(Rule::new(comment, Who::of([ANONYMOUS]), access, topics));
    }
    let mut shared = BTreeMap::new();
    for (name, user) in &members.own {
        let Some(section) = acl.users.get(&user.name) else {
            continue;
        };
        for (access, topics) in filters(&section.entries, literal) {
            let general = Vec::from_iter(topics.iter().map(|topic| with_placeholder(topic, &user.name)));
            let index = *shared.entry((access, general.clone())).or_insert(rules.len());
            match rules.get_mut(index) {
                Some(rule) => {
                    rule.who.names.push(name.clone());
                    rule.topics = general;
                    rule.comment = "Users with the same lines `topic`.".to_owned();
                }
                None => {
                    let comment = format!("The `user` in line {} of the ACL file.", section.place.line);
                    rules.push(Rule::new(&comment, Who::of([name.as_str()]), access, topics));
                }
            }
        }
    }
    rules
}

/// The rules for the lines `pattern`.
fn pattern_rules(acl: &Acl, members: &Members<'_>, omissions: &mut Omissions) -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut add = |comment: &str, who: Who, mut filters: Filters| {
        let denied = filters.remove(&Access::Deny).unwrap_or_default();
        let remark = if denied.is_empty() {
            ""
        } else {
            "\n# `pattern deny` takes nothing from a user's own lines."
        };
        rules.extend(filters.into_iter().map(|(access, topics)| Rule {
            except_topics: denied.clone(),
            ..Rule::new(&format!("{comment}{remark}"), who.clone(), access, topics)
        }));
    };
    let mut patterns = acl.patterns.clone();
    // A template has no way to write `$` before a placeholder.
    let is_awkward = |text: &str| text.contains("$%u") || text.contains("$%c");
    for entry in patterns.iter_mut().filter(|entry| is_awkward(&entry.filter)) {
        omissions.at(
            &entry.place,
            "a rule cannot have `$` before `%u` or `%c`, so less is allowed than in mosquitto",
        );
        let levels = entry
            .filter
            .split('/')
            .map(|level| if is_awkward(level) { "+" } else { level });
        entry.filter = if entry.access == Access::Deny {
            Vec::from_iter(levels).join("/")
        } else {
            String::new()
        };
    }
    let is_partial = |level: &str| level.len() > 2 && (level.contains("%u") || level.contains("%c"));
    for entry in patterns.iter().filter(|entry| entry.filter.split('/').any(is_partial)) {
        let sentence = "`%u` and `%c` stand for a name within a level too, as before mosquitto 2.1";
        omissions.at(&entry.place, sentence);
    }
    if let Some(entry) = patterns.iter().find(|entry| entry.filter.contains("%c")) {
        omissions.at(
            &entry.place,
            "`%c` grants nothing to a client whose identifier has a `/`",
        );
    }

    let special = Vec::from_iter(members.own.iter().filter(|(_, user)| !is_plain(&user.name)));
    let plain = members.all.without(&special.iter().map(|(name, _)| name).collect());
    add(
        "The lines `pattern`.",
        plain,
        filters(&patterns, |pattern| template(pattern, ACCOUNT)),
    );
    // mosquitto applies no pattern to a name with a wildcard.
    for (name, user) in special.into_iter().filter(|(_, user)| !user.name.contains(['+', '#'])) {
        let comment = "The lines `pattern`, for a name that `${account}` does not stand for.";
        add(
            comment,
            Who::of([name.as_str()]),
            filters(&patterns, |pattern| template(pattern, &literal(&user.name))),
        );
    }
    if members.has_anonymous {
        patterns.retain(|entry| !entry.filter.contains("%u"));
        let comment = "The lines `pattern` without `%u`, for clients without a user name.";
        add(
            comment,
            Who::of([ANONYMOUS]),
            filters(&patterns, |pattern| template(pattern, ACCOUNT)),
        );
    }
    rules
}

/// The filters of lines as `write` spells them, without repeats and without what no topic can match.
fn filters(entries: &[Entry], write: impl Fn(&str) -> String) -> Filters {
    let mut filters = Filters::new();
    for entry in entries.iter().filter(|entry| obstacle(&entry.filter).is_none()) {
        let is_read_only = entry.filter.starts_with("$SYS") && !overlap(&entry.filter, BRIDGE_STATE);
        let access = match entry.access {
            _ if entry.filter.is_empty() || entry.filter.starts_with("$share") => continue,
            Access::Write if is_read_only => continue,
            Access::ReadWrite if is_read_only => Access::Read,
            access => access,
        };
        filters.entry(access).or_default().push(write(&entry.filter));
    }
    for topics in filters.values_mut() {
        topics.sort_unstable();
        topics.dedup();
    }
    filters
}

/// The reason why no topic here matches a filter that some of mosquitto's do.
pub(super) fn obstacle(filter: &str) -> Option<&'static str> {
    match filter {
        _ if filter.len() > ID_BYTES_MAX => Some("a topic has at most 1023 bytes"),
        _ if filter.contains(char::is_control) => Some("the filter has a control character"),
        _ if is_private(filter) && !filter.starts_with("$share") => Some("`$xmpp` is reserved"),
        _ => None,
    }
}

fn report(entry: &Entry, omissions: &mut Omissions) {
    if let Some(obstacle) = obstacle(&entry.filter) {
        omissions.at(&entry.place, obstacle);
    }
}

/// A pattern as a template, with `user` for `%u`.
fn template(pattern: &str, user: &str) -> String {
    let parts = pattern.split("%u").map(|part| literal(part).replace("%c", "${client}"));
    Vec::from_iter(parts).join(user)
}

/// A template with `${account}` for each level that is this name.
fn with_placeholder(template: &str, name: &str) -> String {
    let levels = template.split('/').map(|level| {
        if level == name && is_plain(name) {
            ACCOUNT
        } else {
            level
        }
    });
    Vec::from_iter(levels).join("/")
}

/// Whether `${account}` stands for this name wherever `%u` does.
fn is_plain(name: &str) -> bool {
    !name.contains(['/', '+', '#']) && !name.starts_with('$')
}

/// The entry in `who` for a user name, which is marked if it would mean something else there.
fn entry_for(name: &str) -> String {
    let lower = name.to_lowercase();
    let is_word = lower == ANONYMOUS || lower.starts_with("role:") || lower.starts_with("account:");
    match is_word || name.contains(['@', '*', '$']) {
        true => format!("account:{name}"),
        false => name.to_owned(),
    }
}

impl Who {
    fn of<const N: usize>(names: [&str; N]) -> Self {
        Self {
            names: names.map(str::to_owned).into(),
            except: Vec::new(),
        }
    }

    fn without(&self, others: &BTreeSet<&String>) -> Self {
        let mut rest = self.clone();
        rest.names.retain(|name| !others.contains(name));
        if rest.names == ["*"] {
            rest.except.extend(others.iter().copied().cloned());
        }
        rest
    }
}

impl Rule {
    fn new(comment: &str, who: Who, access: Access, topics: Vec<String>) -> Self {
        Self {
            comment: comment.to_owned(),
            who,
            access,
            topics,
            except_topics: Vec::new(),
        }
    }
}

/// As in a policy file.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# {}\n[[rule]]", self.comment)?;
        write_list(f, "who", &self.who.names)?;
        write_list(f, "except_who", &self.who.except)?;
        f.write_str(match self.access {
            Access::Deny => "deny = [\"publish\", \"subscribe\"]\n",
            Access::ReadWrite => "allow = [\"publish\", \"subscribe\"]\n",
            Access::Write => "allow = [\"publish\"]\n",
            Access::Read => "allow = [\"subscribe\"]\n",
        })?;
        write_list(f, "topics", &self.topics)?;
        write_list(f, "except_topics", &self.except_topics)
    }
}

fn write_list(f: &mut fmt::Formatter<'_>, key: &str, texts: &[String]) -> fmt::Result {
    let quoted = Vec::from_iter(texts.iter().map(|text| toml::Value::from(text.as_str()).to_string()));
    match quoted.join(", ") {
        line if line.is_empty() => Ok(()),
        line if line.len() <= LINE_MAX => writeln!(f, "{key} = [{line}]"),
        _ => writeln!(f, "{key} = [\n  {},\n]", quoted.join(",\n  ")),
    }
}
