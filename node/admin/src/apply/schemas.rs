//! Schemas in `heronry apply`: their entries below a domain, and how those differ from the cluster's.

use heronry_payload::SchemaSource;
use serde::Deserialize;
use toml::de::DeTable;

use super::{Action, Change, Kind, file::DeclaredDomain, lines, streams::entries};
use crate::{policy::PolicyChange, policy_file::Problem};

/// An entry of `[[domain.schema]]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    text: String,
    #[serde(default)]
    message: String,
}

/// The schemas below the entry of a domain.
pub(super) fn read(domain: &DeTable<'_>) -> Result<Vec<SchemaSource>, Problem> {
    let compiled = |entry: &Entry| SchemaSource::new(&entry.name, &entry.text, &entry.message);
    let valid = entries(domain, "schema", |entry: &Entry| {
        compiled(entry).map(|schema| schema.name)
    })?;
    Ok(valid.iter().flat_map(compiled).collect())
}

/// The change that leads to a domain's declared schemas, and the same for people. With `prune` it removes the others.
pub(super) fn plan(domain: &DeclaredDomain, held: &[SchemaSource], prune: bool) -> (PolicyChange, Vec<Change>) {
    let (mut change, mut notes) = (PolicyChange::default(), Vec::new());
    let mut note = |action, name: &str, before: Option<&SchemaSource>, after: Option<&SchemaSource>| {
        let [before, after] = [before, after].map(|schema| schema.map(shown).unwrap_or_default());
        notes.push(Change {
            action,
            kind: Kind::Schema,
            domain: domain.name.clone(),
            name: Some(name.to_owned()),
            diff: lines::diff(&before, &after),
        });
    };
    for schema in &domain.schemas {
        let former = held.iter().find(|former| former.name == schema.name);
        if former.map(shown) != Some(shown(schema)) {
            note(
                former.map_or(Action::Add, |_| Action::Change),
                &schema.name,
                former,
                Some(schema),
            );
            change.schemas.push(schema.clone());
        }
    }
    for former in held
        .iter()
        .filter(|former| prune && domain.schemas.iter().all(|it| it.name != former.name))
    {
        note(Action::Remove, &former.name, Some(former), None);
        change.removed.push(former.name.clone());
    }
    (change, notes)
}

fn shown(schema: &SchemaSource) -> String {
    match schema.is_protobuf() {
        true => format!("message = {:?}\n{}", schema.message, schema.text.trim_end()),
        false => schema.text.trim_end().to_owned(),
    }
}
