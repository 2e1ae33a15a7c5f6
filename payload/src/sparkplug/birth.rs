//! Births: the names, aliases and types of the metrics of an edge node or a device, and the commands that set them.

use std::collections::BTreeSet;

use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{NAME_BYTES_MAX, Payload, Topic, values, wire};

/// The metric by which a host application asks an edge node for all its births (§5.17).
pub const REBIRTH: &str = "Node Control/Rebirth";

/// What a birth has declared, without values. It is stored, as Protobuf or by serde.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Birth {
    /// [`Topic::of_commands`].
    #[prost(string, tag = "1")]
    pub topic: String,
    /// In the order of the birth. An instance of a template comes before its members.
    #[prost(message, repeated, tag = "2")]
    pub metrics: Vec<Declared>,
}

/// A metric in a [`Birth`].
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Declared {
    /// As in [`super::Metric::name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// What later messages may have in place of the name.
    #[prost(uint64, optional, tag = "2")]
    pub alias: Option<u64>,
    /// §6.4.16.
    #[prost(uint32, tag = "3")]
    pub datatype: u32,
    /// The property `engUnit`.
    #[prost(string, tag = "4")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub unit: String,
    /// It has the property `readOnly`, no simple type, or is a member of a template.
    #[prost(bool, tag = "5")]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
    /// The property `engLow`.
    #[prost(double, optional, tag = "6")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// The property `engHigh`.
    #[prost(double, optional, tag = "7")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// The edge node writes this integer of up to 32 bits into `long_value`, and may read only that field. Eclipse Tahu
    /// does so with UInt32. Older programs neither set nor read it.
    #[prost(bool, tag = "8")]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_long_value: bool,
}

/// Whether a metric is a part of the protocol, and no value of a device.
pub fn is_protocol(name: &str) -> bool {
    name == "bdSeq" || name.starts_with("Node Control/") || name.starts_with("Device Control/")
}

impl Birth {
    /// Reads an NBIRTH or a DBIRTH.
    pub fn of(topic: &Topic<'_>, payload: &Payload) -> Self {
        let sent = payload.metrics.iter().map(|(_, sent)| sent);
        let widened = sent.filter(|sent| {
            matches!(
                (sent.datatype, &sent.value),
                (1..=3 | 5..=7, Some(wire::Value::Long(_)))
            )
        });
        let widened_types = BTreeSet::from_iter(widened.map(|sent| sent.datatype));
        let all = payload.resolved(None).into_iter().zip(&payload.metrics);
        let metrics = all.filter_map(|(metric, (outer, sent))| {
            let bound = |name| {
                let property = sent.property(name)?;
                values::read(property.number().as_ref(), property.datatype, &mut 0)
                    .ok()?
                    .as_f64()
            };
            let unit = sent.property("engUnit").map(|unit| unit.text);
            let is_simple = outer.is_none() && (1..=15).contains(&metric.datatype);
            Some(Declared {
                name: metric.name?,
                alias: metric.alias,
                datatype: metric.datatype,
                unit: unit.filter(|unit| unit.len() <= NAME_BYTES_MAX).unwrap_or_default(),
                is_read_only: !is_simple || sent.property("readOnly").is_some_and(|flag| flag.boolean),
                min: bound("engLow"),
                max: bound("engHigh"),
                // A null metric has neither field, so it follows the others of its type.
                uses_long_value: widened_types.contains(&sent.datatype)
                    && !matches!(sent.value, Some(wire::Value::Int(_))),
            })
        });
        Self {
            topic: topic.of_commands(),
            metrics: metrics.collect(),
        }
    }
}

impl Declared {
    /// [`REBIRTH`], which every edge node has.
    pub fn rebirth() -> Self {
        Self {
            name: REBIRTH.to_owned(),
            datatype: 11,
            ..Self::default()
        }
    }

    /// The payload of the NCMD or DCMD that sets it at `time`, in milliseconds since 1970; and the value as
    /// [`super::Metric::value`] will have it.
    ///
    /// # Errors
    /// A clause about a value that is not of its type, or outside its range.
    pub fn command(&self, text: &str, time: u64) -> Result<(Vec<u8>, Json), String> {
        let value = values::write(text, self.datatype).ok_or("is no value of the metric's data type")?;
        let json = values::read(Some(&value), self.datatype, &mut 0)?;
        match (json.as_f64(), self.min, self.max) {
            // Some edge nodes have 0 and 0 for no range.
            (_, Some(min), Some(max)) if min >= max => {}
            (Some(number), Some(min), _) if number < min => return Err(format!("is below {min}")),
            (Some(number), _, Some(max)) if number > max => return Err(format!("is above {max}")),
            _ => {}
        }
        let value = match json.as_i64() {
            Some(whole) if self.uses_long_value => wire::Value::Long(whole.cast_unsigned()),
            _ => value,
        };
        // §6.4.6: an alias replaces the name. A rebirth is asked for by name (§5.17).
        let alias = self.alias.filter(|_| !is_protocol(&self.name));
        let metric = wire::Metric {
            name: alias.map_or_else(|| self.name.clone(), |_| String::new()),
            alias,
            timestamp: Some(time),
            datatype: self.datatype,
            value: Some(value),
            ..wire::Metric::default()
        };
        let payload = wire::Payload {
            timestamp: Some(time),
            metrics: vec![metric.encode_to_vec().into()],
            ..wire::Payload::default()
        };
        Ok((payload.encode_to_vec(), json))
    }
}
