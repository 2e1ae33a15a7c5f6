//! Descriptions: what a device has said about its own fields and controls, in discovery messages or Sparkplug births.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::availability::Availability;
use super::discovery::Subject;
use super::former;
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::row::Row;
use crate::{Limits, Result};
use heronry_broker_engine::levels;
use heronry_broker_engine::profiles::mapping::{Mapping, Report};
use heronry_broker_engine::profiles::template::Bindings;
use heronry_broker_engine::profiles::{Command, Heard, Said, Sent, Validity};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::tables::Table;
use heronry_payload::sparkplug::Birth;
use heronry_payload::templates::Runner;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::Value;

/// Descriptions that read one message.
const READERS_MAX: usize = 1024;

/// A discovery message by its topic, a birth, or an availability.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DescriptionRow {
    /// All that programs below feature level 22 know of a discovery message. Here it counts while there are no `entities`.
    #[prost(message, required, tag = "1")]
    pub(super) former: Mapping,
    #[prost(message, required, tag = "2")]
    pub(super) birth: Birth,
    #[prost(message, repeated, tag = "3")]
    pub(super) entities: Vec<Entity>,
    /// When the birth came, in the shard's microseconds.
    #[prost(uint64, tag = "4")]
    pub(super) born: u64,
    /// The birth no longer names data.
    #[prost(bool, tag = "5")]
    pub(super) is_dead: bool,
    #[prost(message, optional, tag = "6")]
    pub(super) availability: Option<Availability>,
}

/// A sensor, a switch or another part of a device.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entity {
    #[prost(message, required, tag = "1")]
    pub(super) mapping: Mapping,
    /// That of its values.
    #[prost(message, required, tag = "2")]
    pub(super) validity: Validity,
    /// The names of its fields that cannot be read.
    #[prost(string, repeated, tag = "3")]
    pub(super) left_out: Vec<String>,
}

impl Row for DescriptionRow {
    const TABLE: Table = Table::ThingDescription;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        // An older program that replaces or deletes the row removes only these entries, and fails at any that is left.
        if self.former != Mapping::default() {
            let Mapping {
                node,
                reports,
                controls,
            } = &self.former;
            let topics = reports.iter().flat_map(|report| &report.topics);
            let names = controls.iter().map(|control| name_term(home, (node, &control.name)));
            return topics.map(|topic| report_term(home, topic)).chain(names).collect();
        }
        let names = self
            .entities
            .iter()
            .flat_map(Entity::names)
            .map(|name| name_term(home, name));
        self.indexed_topics()
            .iter()
            .map(|topic| report_term(home, topic))
            .chain(names)
            .collect()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("descriptions of one account", "", limits.nodes_max))
    }

    fn bytes_max(limits: &Limits) -> usize {
        limits.row_bytes_max.max(limits.twin_bytes_max / 3)
    }
}

impl DescriptionRow {
    /// Writes it, and while an older program may lead the shard, also what that can use of it.
    pub(super) fn put(mut self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        if cx.engine.feature_level() < levels::RUN_TEMPLATES {
            self.former = former::mapping(&self.entities);
            // It indexes the topics. No older program makes such a report, so each takes the next description for a
            // change, and leaves no outdated `entities`.
            let topics = self.indexed_topics().into_iter().collect();
            self.former.reports.push(Report {
                topics,
                ..Report::default()
            });
        }
        cx.put(key, &self)
    }

    fn indexed_topics(&self) -> BTreeSet<String> {
        let mappings = self.entities.iter().map(|entity| &entity.mapping);
        let mappings = mappings.chain(self.availability.iter().flat_map(|it| &it.mapping));
        let topics = mappings
            .flat_map(|mapping| &mapping.reports)
            .flat_map(|report| &report.topics);
        topics.map(|topic| indexed(topic, topic.contains("${any}"))).collect()
    }

    fn into_entities(mut self) -> Vec<Entity> {
        if self.entities.is_empty() {
            let readings = self.former.reports.iter_mut().flat_map(|report| &mut report.fields);
            readings
                .filter(|reading| reading.type_.is_empty())
                .for_each(|reading| reading.type_ = "json".to_owned());
            self.entities.push(Entity {
                mapping: self.former,
                ..Entity::default()
            });
        }
        self.entities
    }
}

impl Entity {
    /// The node and the name of each field and control.
    pub(super) fn names(&self) -> impl Iterator<Item = (&str, &str)> {
        let Mapping {
            node,
            reports,
            controls,
        } = &self.mapping;
        let fields = reports
            .iter()
            .flat_map(|report| &report.fields)
            .map(|field| &field.name);
        let names = fields
            .chain(controls.iter().map(|control| &control.name))
            .chain(&self.left_out);
        names.map(move |name| (node.as_str(), name.as_str()))
    }
}

/// Keeps a message below `prefix` that describes the thing, and reads one that it has described. `fault` tells why
/// it does not fit the format or the schema of its topic.
pub(super) fn read(
    cx: &mut Evaluation<'_>,
    (prefix, name): (&str, &str),
    sent: &Sent<'_>,
    fault: &dyn Fn() -> Option<String>,
    heard: &mut Heard,
) -> Result<()> {
    if let Some(subject) = Subject::of(prefix, name, sent.topic) {
        match fault() {
            Some(problem) => heard.unreadable(problem),
            None => describe(cx, &subject, sent, heard)?,
        }
        return Ok(());
    }
    let mut keys = BTreeSet::new();
    for has_wildcard in [false, true] {
        let found = cx.find(
            &report_term(&cx.home, &indexed(sent.topic, has_wildcard)),
            &[],
            READERS_MAX + 1,
        )?;
        keys.extend(found.into_iter().map(|(_, key)| key));
    }
    let mut bytes = 0;
    for (before, key) in keys.iter().enumerate() {
        if before == READERS_MAX || bytes > cx.limits.twin_bytes_max {
            heard.unreadable("too many entities have this topic".to_owned());
            break;
        }
        let mut row: DescriptionRow = cx.get(key)?.unwrap_or_default();
        bytes += row.encoded_len();
        if let Some(availability) = row.availability.take() {
            read_availability(cx, availability, sent, fault)?;
        }
        for Entity { mapping, validity, .. } in row.into_entities() {
            heard.validity = Validity {
                source: heard.validity.source,
                ..validity
            };
            mapping.read(name, sent, heard);
        }
    }
    Ok(())
}

/// As [`Mapping::command`], for a control that the thing has described.
pub(super) fn command(
    cx: &Evaluation<'_>,
    thing: Bindings<'_>,
    (name, value): (&str, &Value),
    runner: &Runner,
) -> Result<Option<std::result::Result<Command, String>>> {
    let Some((_, key)) = cx.find(&name_term(&cx.home, (thing.node, name)), &[], 1)?.pop() else {
        return Ok(None);
    };
    let entities = cx.get::<DescriptionRow>(&key)?.unwrap_or_default().into_entities();
    Ok(entities
        .iter()
        .find_map(|entity| entity.mapping.command(thing, (name, value), runner)))
}

/// Replaces a description. Fields that only the former one has leave the twin.
fn describe(cx: &mut Evaluation<'_>, subject: &Subject<'_>, sent: &Sent<'_>, heard: &mut Heard) -> Result<()> {
    let key = cx.key::<DescriptionRow>(sent.topic);
    let is_taken = |name: (&str, &str)| {
        cx.find(&name_term(&cx.home, name), &[], 2)
            .is_ok_and(|found| found.iter().any(|(_, other)| *other != key))
    };
    let mut topics = BTreeMap::new();
    let entities = match subject.entities(
        sent,
        (&is_taken, DescriptionRow::bytes_max(cx.limits)),
        &mut topics,
        heard,
    ) {
        Ok(entities) => entities,
        Err(problem) => {
            heard.unreadable(problem);
            return Ok(());
        }
    };
    let old = cx.get::<DescriptionRow>(&key)?.unwrap_or_default().into_entities();
    let [had, has] = [&old, &entities].map(|all| BTreeSet::from_iter(all.iter().flat_map(Entity::names)));
    had.difference(&has)
        .for_each(|name| heard.mark(*name, Said::Gone, false));
    for id in BTreeSet::from_iter(old.iter().flat_map(|entity| &entity.validity.availabilities)) {
        if topics.remove(id).is_none() {
            Availability::release(cx, *id)?;
        }
    }
    for (id, mapping) in topics {
        Availability::hold(cx, id, mapping)?;
    }
    match has.is_empty() {
        true => cx.delete::<DescriptionRow>(&key),
        false => DescriptionRow {
            entities,
            ..DescriptionRow::default()
        }
        .put(cx, &key),
    }
}

/// As in Home Assistant, a valid payload that is neither of the two words says nothing.
fn read_availability(
    cx: &mut Evaluation<'_>,
    mut availability: Availability,
    sent: &Sent<'_>,
    fault: &dyn Fn() -> Option<String>,
) -> Result<()> {
    let (Some(mapping), mut heard) = (&availability.mapping, Heard::default()) else {
        return Ok(());
    };
    mapping.read("", sent, &mut heard);
    let is_invalid = !(heard.updates.is_empty() && heard.sweeps.is_empty()) && fault().is_some();
    let is_online = heard.updates.pop().and_then(|update| update.field.value.boolean());
    if is_online.is_none() && !is_invalid {
        return Ok(());
    }
    let id = Availability::id_of(mapping);
    (availability.is_offline, availability.is_invalid, availability.at) = (is_online != Some(true), is_invalid, cx.now);
    availability.note(cx, id)
}

/// A filter with wildcards is found by its last level.
fn indexed(topic: &str, has_wildcard: bool) -> String {
    match has_wildcard {
        true => format!("+\0{}", topic.rsplit('/').next().unwrap_or_default()),
        false => topic.to_owned(),
    }
}

fn report_term(home: &BareJid, indexed: &str) -> IndexTerm {
    IndexTerm::new(By::Report).text(home.as_str()).text(indexed)
}

fn name_term(home: &BareJid, (node, name): (&str, &str)) -> IndexTerm {
    IndexTerm::new(By::Control).text(home.as_str()).text(node).text(name)
}
