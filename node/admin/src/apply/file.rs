//! The file of `heronry apply`: TOML, with an entry for each thing that it declares (`docs/operate/apply.md`).

use std::collections::{BTreeSet, HashMap};

use heronry_broker::domains::{ADMINS_MAX, DOMAINS_MAX, Quotas};
use heronry_node_config::Config;
use heronry_node_runtime::quotas::written;
use heronry_payload::SchemaSource;
use toml::de::{DeTable, DeValue};

use super::streams::{self, DeclaredStreams};
use crate::{
    domains::{account_of, new_name, prepared},
    policy_file::{
        self, FILE_BYTES_MAX, InvalidPolicy, Problem, Value, document, line_at, nearest, shortened, tables, wrong,
    },
};

const FILE_KEYS: [&str; 1] = ["domain"];

const DOMAIN_KEYS: [&str; 9] = [
    "name", "admins", "isolated", "quotas", "policy", "schema", "stream", "consumer", "sink",
];

/// The keys of `quotas`, which are the names in JSON too.
pub(super) const QUOTA_KEYS: [&str; 4] = ["connections", "messages_per_second", "topics", "stored_bytes"];

/// Where the entries of a policy belong.
const POLICY_ADVICE: &str = "a domain's policy is a text, between `policy = '''` and `'''`";

/// What a file declares.
#[derive(Debug, Default)]
pub(super) struct Declared {
    pub(super) domains: Vec<DeclaredDomain>,
    /// One for each of them.
    pub(super) streams: Vec<DeclaredStreams>,
    /// Sentences about rules that probably miss what they mean.
    pub(super) warnings: Vec<String>,
}

/// An entry of `[[domain]]`. `None` is a key that it does not have.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DeclaredDomain {
    /// Prepared.
    pub(super) name: String,
    /// Bare JIDs.
    pub(super) admins: Option<BTreeSet<String>>,
    pub(super) isolated: Option<bool>,
    /// As in a change: see [`Quotas::UNLIMITED`].
    pub(super) quotas: Quotas,
    /// The text of a valid policy.
    pub(super) policy: Option<String>,
    pub(super) schemas: Vec<SchemaSource>,
}

/// What a text declares to a broker with this configuration.
///
/// # Errors
/// The first mistake, as a sentence that begins with its line.
pub(super) fn parse(text: &str, config: &Config) -> Result<Declared, String> {
    if text.len() > FILE_BYTES_MAX {
        return Err(format!("line 1: the file is longer than {FILE_BYTES_MAX} bytes"));
    }
    // A policy is stored as it is written, which must not depend on the editor.
    let text = text.replace("\r\n", "\n");
    declared(&text, config).map_err(|(at, problem)| format!("line {}: {problem}", line_at(&text, at)))
}

fn declared(text: &str, config: &Config) -> Result<Declared, Problem> {
    // A failed command before a pipe leaves an empty text.
    if text.trim().is_empty() {
        return Err((
            0,
            "the file is empty: one that declares nothing has a comment".to_owned(),
        ));
    }
    let file = document(text)?;
    only_keys(&file, &FILE_KEYS)?;
    let (mut declared, mut starts) = (Declared::default(), HashMap::new());
    for (start, table) in tables(&file, "domain")? {
        if starts.len() == DOMAINS_MAX {
            return Err((start, format!("a cluster has at most {DOMAINS_MAX} domains")));
        }
        let mut domain = settings(table, start, config)?;
        if let Some(first) = starts.insert(domain.name.clone(), start) {
            let (name, line) = (&domain.name, line_at(text, first));
            return Err((start, format!("the entry in line {line} declares {name} already")));
        }
        if let Some(value) = table.get("policy") {
            domain.policy = Some(policy(text, value, &domain.name, config, &mut declared.warnings)?);
        }
        for schema in &domain.schemas {
            let named = |doubt| format!("schema {} of {}, {doubt}", schema.name, domain.name);
            declared.warnings.extend(schema.warnings().into_iter().map(named));
        }
        declared.streams.push(DeclaredStreams::read(table, &domain.name)?);
        declared.domains.push(domain);
    }
    Ok(declared)
}

/// An entry without its policy.
fn settings(table: &DeTable<'_>, start: usize, config: &Config) -> Result<DeclaredDomain, Problem> {
    only_keys(table, &DOMAIN_KEYS)?;
    let named = table.get("name");
    let name = name(
        named.ok_or_else(|| (start, "this entry has no `name`".to_owned()))?,
        config,
    )?;
    Ok(DeclaredDomain {
        admins: table.get("admins").map(|value| admins(value, &name)).transpose()?,
        isolated: table.get("isolated").map(isolated).transpose()?,
        quotas: table.get("quotas").map(quotas).transpose()?.unwrap_or_default(),
        policy: None,
        schemas: super::schemas::read(table)?,
        name,
    })
}

fn name(value: &Value<'_>, config: &Config) -> Result<String, Problem> {
    let Some(text) = value.get_ref().as_str() else {
        return Err(wrong(value, "`name` must be a domain in quotes"));
    };
    let configured = prepared(text).ok().filter(|name| config.domains.contains(name));
    configured.map_or_else(|| new_name(text).map_err(|problem| wrong(value, problem)), Ok)
}

fn admins(value: &Value<'_>, domain: &str) -> Result<BTreeSet<String>, Problem> {
    let no_list = |value: &Value<'_>| wrong(value, "`admins` must be a list of accounts, such as [\"alice\"]");
    let mut admins = BTreeSet::new();
    for admin in value.get_ref().as_array().ok_or_else(|| no_list(value))?.iter() {
        let name = admin.get_ref().as_str().ok_or_else(|| no_list(admin))?;
        admins.insert(account_of(name, domain).map_err(|problem| wrong(admin, problem))?);
        if admins.len() > ADMINS_MAX {
            return Err(wrong(
                admin,
                format!("a domain has at most {ADMINS_MAX} administrators"),
            ));
        }
    }
    Ok(admins)
}

fn isolated(value: &Value<'_>) -> Result<bool, Problem> {
    let problem = "`isolated` must be true or false, without quotes";
    value.get_ref().as_bool().ok_or_else(|| wrong(value, problem))
}

fn quotas(value: &Value<'_>) -> Result<Quotas, Problem> {
    let problem = "`quotas` must be a table, such as { connections = 1000 }";
    let table = value.get_ref().as_table().ok_or_else(|| wrong(value, problem))?;
    only_keys(table, &QUOTA_KEYS)?;
    let quota = |key: &str, read: fn(&str) -> Result<u64, String>| {
        let read = |value: &Value<'_>| {
            let text = match value.get_ref() {
                DeValue::Integer(number) => u64::from_str_radix(number.as_str(), number.radix())
                    .map(|number| number.to_string())
                    .unwrap_or_default(),
                other => other.as_str().unwrap_or_default().to_owned(),
            };
            read(&text).map_err(|expected| wrong(value, format!("`{key}`: {expected}")))
        };
        table.get(key).map(read).transpose()
    };
    let [connections, rate, topics, stored] = QUOTA_KEYS;
    Ok(Quotas {
        connections: quota(connections, written::number)?,
        messages_per_second: quota(rate, written::rate)?,
        topics: quota(topics, written::number)?,
        stored_bytes: quota(stored, written::size)?,
    })
}

/// The text of a domain's policy. Its warnings are added to the others.
fn policy(
    file: &str,
    value: &Value<'_>,
    domain: &str,
    config: &Config,
    warnings: &mut Vec<String>,
) -> Result<String, Problem> {
    let is_file_name = |text: &str| text.ends_with(".toml") && !text.contains('#');
    let text = value.get_ref().as_str().filter(|text| !is_file_name(text));
    let text = text.ok_or_else(|| wrong(value, POLICY_ADVICE))?;
    let in_file = |InvalidPolicy { line, problem }| {
        // A text with escapes has other lines than the file.
        let (span, before) = (value.span(), text.split_inclusive('\n').take(line.saturating_sub(1)));
        let offset = file[span.clone()]
            .find(text)
            .map(|at| at + before.map(str::len).sum::<usize>());
        let problem = format!("in line {line} of the policy of {domain}: {problem}");
        (span.start + offset.unwrap_or_default(), problem)
    };
    let policy = policy_file::parse(text, config.limits.pubsub.items_per_node_max).map_err(in_file)?;
    policy_file::check_domain(&policy, domain).map_err(in_file)?;
    let doubts = policy_file::warnings(&policy, |of| of != domain && config.may_be_local_name(of));
    warnings.extend(doubts.iter().map(|doubt| format!("policy of {domain}, {doubt}")));
    Ok(text.to_owned())
}

/// Refuses the first key that is not known, and says where it belongs.
fn only_keys(table: &DeTable<'_>, known: &[&str]) -> Result<(), Problem> {
    let unknown = table.keys().filter(|key| !known.contains(&key.get_ref().as_ref()));
    let Some(key) = unknown.min_by_key(|key| key.span().start) else {
        return Ok(());
    };
    let name = shortened(key.get_ref());
    let is_list = table.get(name.as_str()).is_some_and(|value| value.get_ref().is_array());
    let advice = match (name.as_str(), nearest(&name, known)) {
        ("rule" | "topics", _) if is_list => POLICY_ADVICE.to_owned(),
        (name, _) if name == "schema" || streams::KEYS.contains(&name) => {
            format!("write `[[domain.{name}]]` below its `[[domain]]`")
        }
        (name, _) if DOMAIN_KEYS.contains(&name) => "it belongs directly below `[[domain]]`".to_owned(),
        (name, _) if QUOTA_KEYS.contains(&name) => "it belongs into a domain's `quotas`".to_owned(),
        (_, Some(nearest)) => format!("did you mean `{nearest}`?"),
        (_, None) => format!("here the file has only `{}`", known.join("`, `")),
    };
    Err(wrong(key, format!("unknown key `{}`: {advice}", name.escape_debug())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = r#"[[domain]]
name = "Acme.example"
admins = ["ann", "ann@acme.example"]
isolated = true
quotas = { connections = 1_000, topics = "unlimited", stored_bytes = "1KiB" }
policy = '''
[[topics]]
filter = "a/#"
keep = 0
'''
"#;

    fn parse(text: &str) -> Result<Declared, String> {
        super::parse(text, &Config::default())
    }

    #[test]
    fn a_file_means_the_same_however_it_is_saved() {
        let expected = [DeclaredDomain {
            name: "acme.example".to_owned(),
            admins: Some(["ann@acme.example".to_owned()].into()),
            isolated: Some(true),
            schemas: Vec::new(),
            quotas: Quotas {
                connections: Some(1000),
                messages_per_second: None,
                topics: Some(Quotas::UNLIMITED),
                stored_bytes: Some(1024),
            },
            policy: Some("[[topics]]\nfilter = \"a/#\"\nkeep = 0\n".to_owned()),
        }];
        for text in [
            CLEAN,
            CLEAN.trim_end(),
            &CLEAN.replace('\n', "\r\n"),
            &format!("\u{feff}{CLEAN}"),
            &CLEAN.replace("\"1KiB\"", "1024"),
        ] {
            assert_eq!(parse(text).unwrap().domains, expected, "{text:?}");
        }
        assert_eq!(parse("# nothing\n").unwrap().domains, []);
        let pasted = parse(&CLEAN.replace("name =", "name\u{a0}=")).unwrap_err();
        assert!(pasted.ends_with("the blank there is U+00A0: type it again"), "{pasted}");
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        let many = format!("{:?}", Vec::from_iter((0..=ADMINS_MAX).map(|it| it.to_string())));
        for (right, mistaken, sentence) in [
            (CLEAN, " \n", "line 1: the file is empty"),
            (CLEAN, &"#".repeat(FILE_BYTES_MAX + 1), "line 1: the file is longer"),
            (CLEAN, &CLEAN.repeat(2), "line 11: the entry in line 1 declares acme"),
            (CLEAN, "[[rule]]", "line 1: unknown key `rule`: a domain's policy is"),
            ("[[domain]]", "[[domains]]", "line 1: unknown key `domains`: did you"),
            ("[[domain]]", "[domain]", "line 1: each entry begins with `[[domain]]`"),
            ("[[domain]]", "", "line 2: unknown key `name`: it belongs directly"),
            ("name =", "# =", "line 1: this entry has no `name`"),
            ("Acme.example", "a b", "line 2: \"a b\" is not a domain"),
            ("[\"ann\", \"ann@acme.example\"]", "\"ann\"", "line 3: `admins` must be"),
            (
                "[\"ann\", \"ann@acme.example\"]",
                &many,
                "line 3: a domain has at most 16",
            ),
            ("true", "\"yes\"", "line 4: `isolated` must be true or false"),
            ("isolated = true", "isolated true", "line 4: this is not TOML"),
            (
                "isolated = true",
                "topics = 5",
                "line 4: unknown key `topics`: it belongs",
            ),
            ("1_000", "-1", "line 5: `connections`: expected a whole number"),
            ("1_000", "1.5", "line 5: `connections`: expected a whole number"),
            ("connections = 1_000", "messages_per_second = 0", "line 5: `messages_"),
            (
                "connections",
                "max_connections",
                "line 5: unknown key `max_connections`: did",
            ),
            ("1KiB", "much", "line 5: `stored_bytes`: expected a size"),
            (
                "keep = 0",
                "keep = -1",
                "line 9: in line 3 of the policy of acme.example: `keep`",
            ),
            (
                "[[topics]]\nfilter = \"a/#\"\nkeep = 0\n",
                "acme.toml",
                "line 6: a domain's policy is a text",
            ),
        ] {
            let error = parse(&CLEAN.replace(right, mistaken)).unwrap_err();
            assert!(error.starts_with(sentence), "{error}, not {sentence}");
        }
    }
}
