//! Descriptions: what a device has said about its own fields and controls, in discovery messages or Sparkplug births.

use super::sparkplug::{self, Birth};
use super::{Profile, discovery};
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::row::Row;
use crate::{Limits, Result};
use heronry_broker_engine::profiles::mapping::Mapping;
use heronry_broker_engine::profiles::template::Bindings;
use heronry_broker_engine::profiles::{Command, Heard};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::Value;

/// A discovery message by its topic, or a birth by [`birth_key`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DescriptionRow {
    #[prost(message, required, tag = "1")]
    mapping: Mapping,
    #[prost(message, required, tag = "2")]
    birth: Birth,
}

impl Row for DescriptionRow {
    const TABLE: Table = Table::ThingDescription;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        let Mapping {
            node,
            reports,
            controls,
        } = &self.mapping;
        let topics = reports.iter().flat_map(|report| &report.topics);
        let controls = controls.iter().map(|control| control_term(home, node, &control.name));
        topics.map(|topic| report_term(home, topic)).chain(controls).collect()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new("descriptions of one account", "", limits.nodes_max))
    }
}

/// Keeps a message that describes the thing, and reads one that it has described.
pub(super) fn read(
    cx: &mut Evaluation<'_>,
    (profile, name): (&Profile, &str),
    (topic, payload): (&str, &[u8]),
    heard: &mut Heard,
) -> Result<()> {
    if let Some(subject) = sparkplug::Subject::of(name, topic).filter(|_| profile.is_sparkplug) {
        let key = cx.key::<DescriptionRow>(birth_key(subject.device));
        let mut row: DescriptionRow = cx.get(&key)?.unwrap_or_default();
        if let Err(problem) = subject.read(&mut row.birth, payload, heard) {
            heard.unreadable(problem);
        }
        return replace(cx, &key, &row);
    }
    let Some(prefix) = &profile.discovery else {
        return Ok(());
    };
    let Some(subject) = discovery::Subject::of(prefix, topic) else {
        for mapping in found(cx, &report_term(&cx.home, topic), cx.limits.twin_fields_max)? {
            mapping.read(name, (topic, payload), heard);
        }
        return Ok(());
    };
    let mapping = heard.check_size(payload);
    match mapping.and_then(|()| subject.mapping(name, payload, &mut heard.problems)) {
        Ok(mapping) => {
            let birth = Birth::default();
            replace(cx, &cx.key::<DescriptionRow>(topic), &DescriptionRow { mapping, birth })?;
        }
        Err(problem) => heard.unreadable(problem),
    }
    Ok(())
}

/// As [`Mapping::command`], for a control that the thing has described.
pub(super) fn command(
    cx: &Evaluation<'_>,
    profile: &Profile,
    thing: Bindings<'_>,
    (name, value): (&str, &Value),
) -> Result<Option<std::result::Result<Command, String>>> {
    if profile.is_sparkplug
        && let Some(row) = cx.get::<DescriptionRow>(&cx.key::<DescriptionRow>(birth_key(thing.node)))?
    {
        return Ok(row.birth.command(name, value, cx.now));
    }
    if profile.discovery.is_none() {
        return Ok(None);
    }
    let mapping = found(cx, &control_term(&cx.home, thing.node, name), 1)?.pop();
    Ok(mapping.and_then(|mapping| mapping.command(thing, name, value)))
}

/// Whether the birth of an edge node, or of one of its devices, takes commands at this topic.
pub(super) fn is_born_at(cx: &Evaluation<'_>, device: &str, topic: &str) -> Result<bool> {
    let row = cx.get::<DescriptionRow>(&cx.key::<DescriptionRow>(birth_key(device)))?;
    Ok(row.is_some_and(|row| row.birth.topic == topic))
}

/// A description without content has no row.
fn replace(cx: &mut Evaluation<'_>, key: &heronry_rows::Key, row: &DescriptionRow) -> Result<()> {
    match row.mapping.reports.is_empty() && row.mapping.controls.is_empty() && row.birth == Birth::default() {
        true => cx.delete::<DescriptionRow>(key),
        false => cx.put(key, row),
    }
}

fn found(cx: &Evaluation<'_>, term: &IndexTerm, limit: usize) -> Result<Vec<Mapping>> {
    let keys = cx.find(term, &[], limit)?.into_iter();
    keys.map(|(_, key)| Ok(cx.existing::<DescriptionRow>(&key)?.mapping))
        .collect()
}

/// No topic has a `#`.
fn birth_key(device: &str) -> String {
    format!("#{device}")
}

fn report_term(home: &BareJid, topic: &str) -> IndexTerm {
    IndexTerm::new(By::Report).text(home.as_str()).text(topic)
}

fn control_term(home: &BareJid, node: &str, name: &str) -> IndexTerm {
    IndexTerm::new(By::Control).text(home.as_str()).text(node).text(name)
}
