//! The plan of `heronry apply`: the steps from what a cluster has to what a file declares. It reads and changes nothing.

use std::collections::{BTreeSet, HashMap};

use bytesize::ByteSize;
use heronry_broker::{
    domains::{DomainChange, DomainRow, DomainState, Quotas},
    shard,
    upload::SigningKey,
};
use heronry_node_config::Config;
use heronry_payload::SchemaSource;

use super::{
    Action, Change, Kind,
    file::{Declared, DeclaredDomain, QUOTA_KEYS},
    lines, schemas,
};
use crate::{policy::PolicyChange, policy_file};

/// The policy that takes the place of a removed one.
const NO_POLICY: &str = "# removed by `heronry apply --prune`\n";

/// What a cluster has.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The domains that are added or have settings.
    pub(super) domains: Vec<DomainRow>,
    /// The texts of the policies that the file concerns, by domain.
    pub(super) policies: HashMap<String, String>,
    /// The domains without such a text in which a shard may still have a removed schema.
    pub(super) unfinished: BTreeSet<String>,
    /// The schemas of these domains.
    pub(super) schemas: HashMap<String, Vec<SchemaSource>>,
}

/// The steps, in the order of their fields. Only a domain that opens to more clients gets its policy first.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Domains that are as declared. A command that has failed may have left some shards without them.
    pub(super) same_domains: Vec<DomainRow>,
    pub(super) domains: Vec<DomainChange>,
    pub(super) policies: Vec<PolicyStep>,
    /// Domains that are removed.
    pub(super) removals: Vec<DomainRow>,
    /// The same for people, without what stays as it is.
    pub(super) changes: Vec<Change>,
}

/// The policy and schemas that all shards are to have.
#[derive(Debug)]
pub(super) struct PolicyStep {
    pub(super) domain: String,
    pub(super) change: PolicyChange,
}

impl Plan {
    /// The plan for a file. With `prune` it also removes what the file leaves out.
    ///
    /// # Errors
    /// The sentence with which the cluster would refuse one of the steps.
    pub(super) fn new(declared: &Declared, held: Held, config: &Config, prune: bool) -> Result<Self, String> {
        // Each change is tried on a copy of the first shard's settings, by the function that decides there.
        let mut shard = config.shard_config(&SigningKey::default())?;
        shard.tenants.replace_all(held.domains.iter().cloned());
        let mut plan = Self::default();
        for domain in &declared.domains {
            plan.add_settings(domain, &mut shard, config.domains.contains(&domain.name), prune)?;
        }
        for domain in &declared.domains {
            let (mut change, notes) =
                schemas::plan(domain, held.schemas.get(&domain.name).map_or(&[], Vec::as_slice), prune);
            plan.changes.extend(notes);
            plan.add_policy(
                &mut change,
                domain,
                held.policies.get(&domain.name).map(String::as_str),
                prune,
            );
            if change.text.is_some()
                || !domain.schemas.is_empty()
                || !change.removed.is_empty()
                || held.unfinished.contains(&domain.name)
            {
                plan.policies.push(PolicyStep {
                    domain: domain.name.clone(),
                    change,
                });
            }
        }
        let named = declared.domains.iter().map(|domain| &domain.name);
        let kept: BTreeSet<_> = named.chain(&config.domains).collect();
        for row in held.domains {
            if prune && row.state() != DomainState::NotAdded && !kept.contains(&row.name) {
                plan.note(Action::Remove, Kind::Domain, &row.name, lines::diff(&shown(&row), ""));
                plan.removals.push(row);
            }
        }
        Ok(plan)
    }

    fn add_settings(
        &mut self,
        domain: &DeclaredDomain,
        shard: &mut shard::Config,
        is_configured: bool,
        prune: bool,
    ) -> Result<(), String> {
        let former = shard.tenants.of(&domain.name).cloned().unwrap_or_else(|| DomainRow {
            name: domain.name.clone(),
            ..DomainRow::default()
        });
        let is_new = !is_configured && former.state() == DomainState::NotAdded;
        let change = DomainChange {
            state: is_new.then_some(DomainState::Added.into()),
            ..change(domain, &former, prune)
        };
        let row = shard.changed_domain(&former, &change)?;
        if row == former {
            self.same_domains.extend(Some(row).filter(|row| !row.is_blank()));
            return Ok(());
        }
        let action = if is_new { Action::Add } else { Action::Change };
        self.note(
            action,
            Kind::Domain,
            &row.name,
            lines::diff(&shown(&former), &shown(&row)),
        );
        self.domains.push(change);
        shard.tenants.replace(row);
        Ok(())
    }

    fn add_policy(&mut self, change: &mut PolicyChange, domain: &DeclaredDomain, held: Option<&str>, prune: bool) {
        let in_force = held.filter(|text| has_entries(text));
        let (action, text) = match (domain.policy.as_deref(), held) {
            (Some(text), Some(held)) if text.lines().eq(held.lines()) => (None, held),
            (Some(text), _) => (Some(in_force.map_or(Action::Add, |_| Action::Change)), text),
            (None, Some(_)) if prune && in_force.is_some() => (Some(Action::Remove), NO_POLICY),
            (None, Some(held)) if prune => (None, held),
            (None, _) => return,
        };
        if let Some(action) = action {
            let diff = lines::diff(held.unwrap_or_default(), domain.policy.as_deref().unwrap_or_default());
            self.note(action, Kind::Policy, &domain.name, diff);
        }
        (change.text, change.is_repeat) = (Some(text.to_owned()), action.is_none());
    }

    fn note(&mut self, action: Action, kind: Kind, domain: &str, diff: Vec<String>) {
        self.changes.push(Change {
            action,
            kind,
            domain: domain.to_owned(),
            name: None,
            diff,
        });
    }
}

/// The least change that gives a domain its declared settings, so that the audit log names only what differs.
fn change(domain: &DeclaredDomain, former: &DomainRow, prune: bool) -> DomainChange {
    let held = BTreeSet::from_iter(former.admins.iter().cloned());
    let admins = match &domain.admins {
        Some(admins) => admins,
        None if prune => &BTreeSet::new(),
        None => &held,
    };
    let quota = |of: fn(&Quotas) -> Option<u64>| {
        let wanted = of(&domain.quotas).or_else(|| prune.then_some(Quotas::UNLIMITED));
        wanted.filter(|max| *max != of(&former.quotas).unwrap_or(Quotas::UNLIMITED))
    };
    let isolated = domain.isolated.or_else(|| prune.then_some(false));
    DomainChange {
        name: domain.name.clone(),
        state: None,
        appointed: admins.difference(&held).cloned().collect(),
        dismissed: held.difference(admins).cloned().collect(),
        isolated: isolated.filter(|isolated| *isolated != former.isolated),
        quotas: Quotas {
            connections: quota(|quotas| quotas.connections),
            messages_per_second: quota(|quotas| quotas.messages_per_second),
            topics: quota(|quotas| quotas.topics),
            stored_bytes: quota(|quotas| quotas.stored_bytes),
        },
    }
}

/// Whether a stored policy says anything.
fn has_entries(text: &str) -> bool {
    policy_file::document(text).ok().is_none_or(|table| !table.is_empty())
}

/// A domain's settings as a file has them, without those that it has by default.
fn shown(row: &DomainRow) -> String {
    let mut lines = Vec::new();
    if !row.admins.is_empty() {
        lines.push(format!("admins = {}", toml::Value::from(row.admins.clone())));
    }
    if row.isolated {
        lines.push("isolated = true".to_owned());
    }
    let counts = [
        row.quotas.connections,
        row.quotas.messages_per_second,
        row.quotas.topics,
    ];
    let values = counts.into_iter().map(|max| max.map(|max| max.to_string()));
    for (key, value) in QUOTA_KEYS
        .into_iter()
        .zip(values.chain([row.quotas.stored_bytes.map(size)]))
    {
        lines.extend(value.map(|value| format!("quotas.{key} = {value}")));
    }
    lines.join("\n")
}

/// A size with a unit if that is exact, so that two sizes never look alike.
fn size(bytes: u64) -> String {
    let short = ByteSize(bytes).display().iec().to_string();
    match short.parse() == Ok(ByteSize(bytes)) {
        true => format!("\"{}\"", short.replace(".0 ", "").replace(' ', "")),
        false => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::apply::file;

    const POLICY: &str = "[[topics]]\r\nfilter = 'a'\r\nkeep = 1\r\n";

    /// `localhost` and `acme.example` have settings and a policy, and `old.example` is being removed.
    fn planned(text: &str, prune: bool) -> String {
        let row = |name: &str, state: DomainState| DomainRow {
            name: name.to_owned(),
            version: 1,
            state: state.into(),
            admins: vec![format!("ann@{name}")],
            isolated: true,
            quotas: Quotas {
                topics: Some(5),
                ..Quotas::default()
            },
        };
        let held = Held {
            schemas: HashMap::new(),
            unfinished: BTreeSet::new(),
            domains: vec![
                row("acme.example", DomainState::Added),
                row("localhost", DomainState::NotAdded),
                row("old.example", DomainState::Removing),
            ],
            policies: ["acme.example", "localhost"]
                .map(|it| (it.to_owned(), POLICY.to_owned()))
                .into(),
        };
        let config = Config::default();
        let plan = Plan::new(&file::parse(text, &config).unwrap(), held, &config, prune);
        let line = |it: &Change| format!("{:?} {:?} {}: {}\n", it.action, it.kind, it.domain, it.diff.join(" | "));
        plan.map_or_else(|refusal| refusal, |plan| plan.changes.iter().map(line).collect())
    }

    #[test]
    fn what_a_file_leaves_out_stays() {
        assert_eq!(planned("# nothing", false), "");
        assert_eq!(planned("[[domain]]\nname = 'acme.example'", false), "");
        let same = "admins = ['ann']\nisolated = true\nquotas = { topics = 5, connections = 'unlimited' }";
        let same = format!("[[domain]]\nname = 'localhost'\n{same}\npolicy = \"\"\"\n{POLICY}\"\"\"");
        assert_eq!(planned(&same, false), "");
    }

    #[test]
    fn what_a_file_names_becomes_as_it_says() {
        let text = r#"
            [[domain]]
            name = "acme.example"
            admins = ["bob"]
            quotas = { stored_bytes = "10GiB" }
            policy = "[[topics]]\nfilter = 'a'\nkeep = 2"
            [[domain]]
            name = "new.example"
            quotas.stored_bytes = 1025
        "#;
        expect![[r#"
            Change Domain acme.example: - admins = ["ann@acme.example"] | + admins = ["bob@acme.example"] |   isolated = true |   quotas.topics = 5 | + quotas.stored_bytes = "10GiB"
            Add Domain new.example: + quotas.stored_bytes = 1025
            Change Policy acme.example:   [[topics]] |   filter = 'a' | - keep = 1 | + keep = 2
        "#]]
        .assert_eq(&planned(text, false));
    }

    #[test]
    fn pruning_leaves_a_configured_domain_that_is_not_named() {
        expect![[r#"
            Change Domain acme.example: - admins = ["ann@acme.example"] | - isolated = true | - quotas.topics = 5
            Remove Policy acme.example: - [[topics]] | - filter = 'a' | - keep = 1
            Remove Domain old.example: - admins = ["ann@old.example"] | - isolated = true | - quotas.topics = 5
        "#]]
        .assert_eq(&planned("[[domain]]\nname = 'acme.example'", true));
    }

    #[test]
    fn a_step_that_the_cluster_would_refuse_refuses_the_plan() {
        for (entries, refusal) in [
            ("{ name = 'old.example' }", "is being removed"),
            ("{ name = 'a.example' }, { name = 'pubsub.a.example' }", "a service"),
            ("{ name = 'a.example', admins = ['ann@localhost'] }", "no account of"),
        ] {
            let said = planned(&format!("domain = [{entries}]"), false);
            assert!(said.contains(refusal), "{said}");
        }
    }
}
