//! Sparkplug B: its topics, its payloads, and the births that give later messages their names and types. Sections cited
//! are those of Sparkplug 3.0.
//!
//! [`Payload::decode`] reads a message. That of a birth makes a [`Birth`], which the caller keeps for
//! [`Payload::metrics`]. Errors are clauses, such as "the payload is no Sparkplug B".

mod birth;
#[cfg(test)]
mod tests;
mod topic;
mod values;
mod wire;

pub use birth::{Birth, Declared, REBIRTH, is_protocol};
pub use topic::{Kind, Topic};
pub use values::type_name;

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use flate2::bufread::{GzDecoder, ZlibDecoder};
use serde_json::{Value as Json, json};

use wire::Value;

/// Bytes to which a compressed payload may unpack.
pub const UNPACKED_BYTES_MAX: usize = 1 << 20;
/// Metrics of a payload, with the members of templates.
pub const METRICS_MAX: usize = 20_000;
/// Elements of all arrays and data sets of a payload.
const ELEMENTS_MAX: usize = 100_000;
/// Bytes of a unit, and of a metric's name with those of the templates around it.
const NAME_BYTES_MAX: usize = 512;
/// Templates inside each other.
const DEPTH_MAX: usize = 16;

/// The `uuid` by which Eclipse Tahu and Ignition mark a payload whose `body` is another, compressed.
const COMPRESSED: &str = "SPBV1.0_COMPRESSED";

/// A message (§6.4.5), unpacked.
#[derive(Clone, Debug)]
pub struct Payload {
    /// Milliseconds since 1970, by the clock of the edge node.
    pub time: Option<u64>,
    /// The number of the message among those of its edge node, from 0 to 255.
    pub seq: Option<u64>,
    /// The members of a template follow it, and have its index.
    metrics: Vec<(Option<usize>, wire::Metric)>,
}

/// A value in a message (§6.4.6).
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// `None` for an alias that the birth does not have. A member of a template is `INSTANCE/MEMBER`.
    pub name: Option<String>,
    /// The alias in the message.
    pub alias: Option<u64>,
    /// Its index in [`Birth::metrics`].
    pub declared: Option<usize>,
    /// Milliseconds since 1970: its own, or else those of the payload.
    pub time: Option<u64>,
    /// §6.4.16, or 0 if neither the message nor the birth has it. See [`type_name`].
    pub datatype: u32,
    /// `null` also for NaN and infinity. A time is RFC 3339, bytes are Base64, and a data set has `columns` and `rows`.
    /// The error is a clause about the value.
    pub value: Result<Json, String>,
    /// It is a value of the past, which has been stored and forwarded.
    pub is_historical: bool,
    /// It is of no interest to a historian.
    pub is_transient: bool,
    /// The property `Quality`, unless that is missing or good: 0 is bad, and 500 stale (§6.4.9).
    pub bad_quality: Option<i32>,
}

impl Payload {
    /// Reads a payload, also one that is compressed with DEFLATE or GZIP.
    ///
    /// # Errors
    /// It is malformed, or beyond [`UNPACKED_BYTES_MAX`] or [`METRICS_MAX`].
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut sent: wire::Payload = wire::decode(&Bytes::copy_from_slice(bytes))?;
        let (time, seq) = (sent.timestamp, sent.seq);
        if sent.uuid == COMPRESSED {
            sent = wire::decode(&unpack(&sent)?)?;
        }
        if sent.uuid == COMPRESSED {
            return Err("the payload is compressed twice".to_owned());
        }
        let mut payload = Self {
            time: sent.timestamp.or(time),
            seq: sent.seq.or(seq),
            metrics: Vec::new(),
        };
        payload.add(&sent.metrics, None, 0)?;
        Ok(payload)
    }

    /// The metric `bdSeq`, which ties the death of an edge node to its birth (§5.4).
    pub fn bd_seq(&self) -> Option<u64> {
        let mut metrics = self.metrics.iter();
        let (_, metric) = metrics.find(|(outer, metric)| outer.is_none() && metric.name == "bdSeq")?;
        match metric.value {
            Some(Value::Int(number) | Value::Long(number)) => Some(number),
            _ => None,
        }
    }

    /// Its metrics, in their order. The last birth of the same edge node or device supplies names and types; a birth
    /// itself needs none. Definitions of templates are left out.
    pub fn metrics(&self, birth: Option<&Birth>) -> Vec<Metric> {
        let all = self.resolved(birth).into_iter().zip(&self.metrics);
        let values = all.filter(|(_, (_, sent))| !matches!(sent.value, Some(Value::Template(_))));
        values.map(|(metric, _)| metric).collect()
    }

    /// An object with `time`, `seq` and `metrics`, each as [`Metric::to_json`] writes it.
    pub fn to_json(&self, birth: Option<&Birth>) -> Json {
        let metrics = Json::from_iter(self.metrics(birth).into_iter().map(|metric| metric.to_json(birth)));
        let time = self.time.and_then(values::time);
        Json::from_iter([("time", time.into()), ("seq", self.seq.into()), ("metrics", metrics)])
    }

    fn add(&mut self, metrics: &[Bytes], outer: Option<usize>, depth: usize) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(format!("the payload has templates more than {DEPTH_MAX} deep"));
        }
        for bytes in metrics {
            let metric: wire::Metric = wire::decode(bytes)?;
            if self.metrics.len() == METRICS_MAX {
                return Err(format!("the payload has more than {METRICS_MAX} metrics"));
            }
            let Some(Value::Template(template)) = &metric.value else {
                self.metrics.push((outer, metric));
                continue;
            };
            let template: wire::Template = wire::decode(template)?;
            if !template.is_definition {
                self.metrics.push((outer, metric));
                self.add(&template.metrics, Some(self.metrics.len() - 1), depth + 1)?;
            }
        }
        Ok(())
    }

    /// One for each of `self.metrics`.
    fn resolved(&self, birth: Option<&Birth>) -> Vec<Metric> {
        let known = birth.map_or(&[][..], |birth| &birth.metrics);
        let names = std::cell::LazyCell::new(|| index(known, |declared| Some(declared.name.as_str())));
        let aliases = std::cell::LazyCell::new(|| index(known, |declared| declared.alias));
        let (mut all, mut elements) = (Vec::<Metric>::new(), ELEMENTS_MAX);
        for (outer, sent) in &self.metrics {
            let outer = outer.map(|at| &all[at]);
            let name = match (sent.name.as_str(), outer) {
                ("", _) => None,
                (name, None) => Some(name.to_owned()),
                (name, Some(outer)) => outer.name.as_ref().map(|outer| format!("{outer}/{name}")),
            };
            let name = name.filter(|name| name.len() <= NAME_BYTES_MAX);
            let declared = match &name {
                Some(name) => names.get(name.as_str()).copied().flatten(),
                None => sent.alias.and_then(|alias| *aliases.get(&alias)?),
            };
            let datatype = match (sent.datatype, declared) {
                (0, Some(at)) => known[at].datatype,
                (datatype, _) => datatype,
            };
            let quality = sent
                .property("Quality")
                .and_then(|quality| quality.int.or(quality.long));
            let metric = Metric {
                name: name.or_else(|| Some(known[declared?].name.clone())),
                alias: sent.alias,
                declared,
                time: sent.timestamp.or_else(|| outer?.time).or(self.time),
                datatype,
                value: values::read(sent.value.as_ref().filter(|_| !sent.is_null), datatype, &mut elements),
                is_historical: sent.is_historical || outer.is_some_and(|outer| outer.is_historical),
                is_transient: sent.is_transient || outer.is_some_and(|outer| outer.is_transient),
                bad_quality: (quality.map(|code| code as i32).filter(|code| *code != 192))
                    .or_else(|| outer?.bad_quality),
            };
            all.push(metric);
        }
        all
    }
}

impl Metric {
    /// An object with `name`, `time` (RFC 3339), `type` and `value`, which may be `null`. It has `alias`, `unit`,
    /// `quality`, `historical` and `transient` where they apply, and `problem` if the value cannot be read.
    pub fn to_json(&self, birth: Option<&Birth>) -> Json {
        let mut json = json!({
            "name": self.name,
            "time": self.time.and_then(values::time),
            "type": type_name(self.datatype),
            "value": self.value.as_ref().ok(),
        });
        let unit = self.declared.and_then(|at| Some(birth?.metrics.get(at)?.unit.as_str()));
        for (member, value) in [
            ("alias", Json::from(self.alias)),
            ("unit", unit.filter(|unit| !unit.is_empty()).into()),
            ("quality", self.bad_quality.into()),
            ("historical", self.is_historical.then_some(true).into()),
            ("transient", self.is_transient.then_some(true).into()),
            ("problem", self.value.as_ref().err().cloned().into()),
        ] {
            if !value.is_null() {
                json[member] = value;
            }
        }
        json
    }
}

/// The indexes of metrics by a key. One that metrics of different names share has none: its values could be either's.
fn index<'a, K: Ord>(known: &'a [Declared], key: impl Fn(&'a Declared) -> Option<K>) -> BTreeMap<K, Option<usize>> {
    let mut index = BTreeMap::new();
    for (at, declared) in known.iter().enumerate() {
        if let Some(key) = key(declared) {
            let first = index.entry(key).or_insert(Some(at));
            first.take_if(|first| known[*first].name != declared.name);
        }
    }
    index
}

fn unpack(envelope: &wire::Payload) -> Result<Bytes, String> {
    // The metric `algorithm` is optional. No zlib stream begins as RFC 1952 §2.3.1 does.
    let body = &envelope.body[..];
    let reader: Box<dyn Read> = match body {
        [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(body)),
        _ => Box::new(ZlibDecoder::new(body)),
    };
    let mut bytes = Vec::new();
    match reader.take(UNPACKED_BYTES_MAX as u64 + 1).read_to_end(&mut bytes) {
        Ok(1..=UNPACKED_BYTES_MAX) => Ok(bytes.into()),
        Ok(0) | Err(_) => Err("the payload is cut off, or compressed with neither DEFLATE nor GZIP".to_owned()),
        Ok(_) => Err(format!("the payload unpacks to more than {UNPACKED_BYTES_MAX} bytes")),
    }
}
