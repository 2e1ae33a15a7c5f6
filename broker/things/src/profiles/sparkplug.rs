//! Sparkplug B: the service is a host application for the edge node that is the thing. Births name its metrics and those
//! of its devices, data messages have their values, and NCMD and DCMD set them. Sections cited are those of Sparkplug 3.0.

use serde_json::Value as Json;

use super::availability::{Availability, OFFLINE};
use super::commands;
use super::descriptions::DescriptionRow;
use crate::Result;
use crate::evaluation::Evaluation;
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::levels;
use heronry_broker_engine::profiles::values::Form;
use heronry_broker_engine::profiles::{Command, Heard, Said, Sent, Sweep};
use heronry_payload::sparkplug::{Birth, Declared, Kind, Payload, Topic, is_protocol, type_name};
use heronry_rows::Key;
use heronry_xmpp::xep::date_time::{date_time, parse_date_time};
use heronry_xmpp::xep::iot::{FieldTypes, Value, ValueType};

/// The field that births set and deaths clear.
const ONLINE: &str = "Online";

/// The id of the [`Availability`] that is the session of the edge node.
const SESSION: u64 = 0;

/// The year 10000, in milliseconds.
const TIME_MAX: u64 = 253_402_300_800_000;

/// Reads a message of the edge node with this name, in any group.
pub(super) fn read(cx: &mut Evaluation<'_>, name: &str, sent: &Sent<'_>, heard: &mut Heard) -> Result<()> {
    let Some(topic) = Topic::parse(sent.topic).filter(|topic| topic.edge == name && topic.kind != Kind::Command) else {
        return Ok(());
    };
    let payload = sent
        .payload
        .clone()
        .and_then(Payload::decode)
        .map_err(|problem| heard.unreadable(problem))
        .ok();
    let mut session = Availability::load(cx, SESSION)?;
    if !follow(&mut session, &topic, payload.as_ref(), cx.now, heard) {
        return Ok(());
    }
    heard.validity.availabilities = vec![SESSION];
    let key = key(cx, topic.device);
    let mut row: DescriptionRow = cx.get(&key)?.unwrap_or_default();
    let is_alive =
        !row.is_dead && !session.is_offline && row.born >= session.born && row.birth.topic == topic.of_commands();
    let mut sweep = |sweep| heard.sweeps.push((topic.device.to_owned(), sweep));
    let is_understood = match (topic.kind, &payload) {
        (Kind::Birth, Some(payload)) => {
            // §5.16: it has all metrics that there are.
            sweep(Sweep::Gone);
            (row.birth, row.born, row.is_dead) = (Birth::of(&topic, payload), cx.now, false);
            cx.put(&key, &row)?;
            add_metrics(topic.device, payload, &row.birth, heard);
            !session.is_offline
        }
        (Kind::Data, Some(payload)) if is_alive => add_metrics(topic.device, payload, &row.birth, heard),
        (Kind::Data, _) => {
            sweep(Sweep::Unknown("a later message could not be read"));
            if payload.is_some() {
                heard.unreadable("no birth has named its metrics".to_owned());
            }
            false
        }
        // §5.5, §5.7: a death makes all metrics stale. After a birth that cannot be read, an alias may be another metric's.
        (kind, _) => {
            sweep(Sweep::Unknown(if kind == Kind::Death {
                OFFLINE
            } else {
                "its birth could not be read"
            }));
            // An older program would not take that back at the next birth.
            if !row.birth.topic.is_empty() && cx.engine.feature_level() >= levels::RUN_TEMPLATES {
                cx.put(&key, &DescriptionRow { is_dead: true, ..row })?;
            }
            true
        }
    };
    if topic.kind != Kind::Data {
        heard.validity.is_presence = true;
        heard.add(
            (topic.device, ONLINE),
            Ok(Some((topic.kind != Kind::Death).into())),
            "",
            false,
        );
    }
    if topic.kind != Kind::Death && (!is_understood || session.missed > 0) {
        ask_for_rebirth(cx, &mut session, topic)?;
    }
    session.note(cx, SESSION)
}

/// The last birth of a device, or of the edge node itself; empty if there was none.
pub(super) fn birth(cx: &Evaluation<'_>, device: &str) -> Result<Birth> {
    Ok(cx.get::<DescriptionRow>(&key(cx, device))?.unwrap_or_default().birth)
}

/// Whether that birth takes commands at this topic.
pub(super) fn is_born_at(cx: &Evaluation<'_>, device: &str, topic: &str) -> Result<bool> {
    Ok(birth(cx, device)?.topic == topic)
}

/// The command that sets a metric, if there is such a one. The error is a clause about the value.
pub(super) fn command(
    birth: &Birth,
    (name, value): (&str, &Value),
    now: u64,
) -> Option<std::result::Result<Command, String>> {
    let declared = birth
        .metrics
        .iter()
        .find(|declared| field_name(declared) == name && !declared.is_read_only)?;
    Some(declared.command(&value.text, now / 1000).map(|(payload, set)| {
        Command {
            topic: birth.topic.clone(),
            payload: payload.into(),
            qos: 0,
            awaited: value_of(&set, declared.datatype)
                .ok()
                .flatten()
                .filter(|_| !is_protocol(name)),
            tolerance: 0.0,
        }
    }))
}

/// Takes a message into the session of its edge node. Returns whether it belongs to that.
fn follow(
    session: &mut Availability,
    topic: &Topic<'_>,
    payload: Option<&Payload>,
    now: u64,
    heard: &mut Heard,
) -> bool {
    let (seq, bd_seq) = (payload.and_then(|it| it.seq), payload.and_then(Payload::bd_seq));
    match (topic.kind, topic.device) {
        (Kind::Birth, "") => {
            (session.is_offline, session.at, session.born, session.missed) = (false, now, now, 0);
            (session.group, session.bd_seq) = (topic.group.to_owned(), bd_seq);
        }
        _ if session.born > 0 && session.group != topic.group => {
            heard.unreadable(format!("the edge node was born in the group `{}`", session.group));
            return false;
        }
        // §5.5: the will of a former connection. When pysparkplug leaves, it already has the number of its next one.
        (Kind::Death, "")
            if bd_seq
                .zip(session.bd_seq)
                .is_some_and(|(died, born)| died.wrapping_sub(born) % 256 > 1) =>
        {
            return false;
        }
        (Kind::Death, "") => (session.is_offline, session.at) = (true, now),
        // §5.9. A publisher's messages keep their order here, so there is nothing to wait for.
        _ => {
            if let Some((seq, last)) = seq
                .zip(session.seq)
                .filter(|(seq, last)| seq.wrapping_sub(*last) % 256 > 1)
            {
                heard.unreadable(format!("the message {seq} follows the message {last}"));
                (session.missed, session.at) = (now, session.at.max(1));
            }
        }
    }
    session.seq = seq;
    true
}

/// §5.17, once in `limits.things.answer_timeout`.
fn ask_for_rebirth(cx: &mut Evaluation<'_>, session: &mut Availability, topic: Topic<'_>) -> Result<()> {
    let node = Birth {
        topic: Topic { device: "", ..topic }.of_commands(),
        metrics: vec![Declared::rebirth()],
    };
    if session.asked_until <= cx.now
        && cx.engine.feature_level() >= levels::RUN_TEMPLATES
        && cx.listens(&node.topic)
        && let Some(Ok(command)) = command(&node, (&node.metrics[0].name, &true.into()), cx.now)
    {
        session.asked_until = cx.after(cx.limits.answer_timeout);
        cx.count(Activity::Profile("rebirth"));
        commands::send(cx, &command)?;
    }
    Ok(())
}

/// Returns whether the birth has named all of them.
fn add_metrics(device: &str, payload: &Payload, birth: &Birth, heard: &mut Heard) -> bool {
    let mut are_named = true;
    for metric in payload.metrics(Some(birth)) {
        let Some(declared) = metric.declared.and_then(|at| birth.metrics.get(at)) else {
            let name = metric
                .name
                .unwrap_or_else(|| metric.alias.unwrap_or_default().to_string());
            heard.unreadable(format!("no birth has named the metric `{name}`"));
            // If the birth has the alias twice, either metric may have changed.
            for declared in birth
                .metrics
                .iter()
                .take_while(|_| are_named)
                .filter(|it| it.alias.is_some() && it.alias == metric.alias)
            {
                heard.mark(
                    (device, field_name(declared)),
                    Said::Unknown("another metric has its alias".to_owned()),
                    false,
                );
            }
            are_named = false;
            continue;
        };
        if is_protocol(&declared.name) {
            continue;
        }
        let value = metric.value.and_then(|json| value_of(&json, metric.datatype));
        let Some(update) = heard.add(
            (device, field_name(declared)),
            value,
            &declared.unit,
            !declared.is_read_only,
        ) else {
            continue;
        };
        match metric.bad_quality {
            Some(code) => update.said = Said::Unknown(format!("its quality is {code}")),
            None if update.said == Said::Nothing => update.said = Said::Unknown("it is null".to_owned()),
            None => {}
        }
        if let Some(at) = metric.time.filter(|at| *at < TIME_MAX) {
            update.field.timestamp = date_time(at * 1000);
        }
        // A twin does not keep it, but a stream of reports does.
        if metric.is_historical {
            update.field.types = FieldTypes::HISTORICAL;
        }
    }
    are_named
}

fn field_name(declared: &Declared) -> &str {
    if declared.name == ONLINE {
        "Metrics/Online"
    } else {
        &declared.name
    }
}

fn value_of(json: &Json, datatype: u32) -> std::result::Result<Option<Value>, String> {
    Ok(match (type_name(datatype), json) {
        (Some("DateTime"), Json::String(time)) => {
            parse_date_time(time).map(|at| Value::new(ValueType::DateTime, date_time(at)))
        }
        (Some("Int8" | "Int16" | "Int32"), _) if json.is_i64() => Some(Value::new(ValueType::Int, json)),
        _ if json.is_i64() => json.as_i64().map(Value::from),
        // A larger one keeps its exponent, and does not pass for an integer.
        _ if json.as_f64().is_some_and(|number| number.abs() < 1e15) => json.as_f64().map(Value::from),
        _ => Form {
            type_: "json",
            ..Form::default()
        }
        .read(json)?,
    })
}

/// No topic has a `#`.
fn key(cx: &Evaluation<'_>, device: &str) -> Key {
    cx.key::<DescriptionRow>(format!("#{device}"))
}
