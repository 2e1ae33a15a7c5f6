//! Sparkplug B: births name the metrics of an edge node and of its devices, data messages have their values, and NCMD
//! and DCMD set them. Sections cited are those of Sparkplug 3.0.

use prost::Message as _;

use heronry_broker_engine::profiles::values::Form;
use heronry_broker_engine::profiles::{Command, Heard};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::{Value, ValueType};

/// The field that births set and deaths clear.
const ONLINE: &str = "Online";

/// The year 10000, in milliseconds.
const TIME_MAX: u64 = 253_402_300_800_000;

/// §6.4.5, without the members that are not used, as the messages below.
#[derive(Clone, PartialEq, prost::Message)]
struct Payload {
    #[prost(uint64, optional, tag = "1")]
    timestamp: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<Metric>,
}

/// §6.4.6.
#[derive(Clone, PartialEq, prost::Message)]
struct Metric {
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
    #[prost(uint64, optional, tag = "2")]
    alias: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    timestamp: Option<u64>,
    #[prost(uint32, optional, tag = "4")]
    datatype: Option<u32>,
    #[prost(bool, tag = "5")]
    is_historical: bool,
    #[prost(bool, tag = "7")]
    is_null: bool,
    #[prost(message, optional, tag = "9")]
    properties: Option<Properties>,
    #[prost(oneof = "Scalar", tags = "10, 11, 12, 13, 14, 15")]
    value: Option<Scalar>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Scalar {
    /// `uint32` in the schema; some encoders extend the sign of a negative number to 64 bits.
    #[prost(uint64, tag = "10")]
    Int(u64),
    #[prost(uint64, tag = "11")]
    Long(u64),
    #[prost(float, tag = "12")]
    Float(f32),
    #[prost(double, tag = "13")]
    Double(f64),
    #[prost(bool, tag = "14")]
    Boolean(bool),
    #[prost(string, tag = "15")]
    Text(String),
}

/// §6.4.8.
#[derive(Clone, PartialEq, prost::Message)]
struct Properties {
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    values: Vec<Property>,
}

/// §6.4.9.
#[derive(Clone, PartialEq, prost::Message)]
struct Property {
    #[prost(bool, tag = "7")]
    boolean: bool,
    #[prost(string, tag = "8")]
    text: String,
}

/// What the last birth of an edge node or a device has said.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Birth {
    /// The topic of its commands.
    #[prost(string, tag = "1")]
    pub(super) topic: String,
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<Declared>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Declared {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, optional, tag = "2")]
    alias: Option<u64>,
    /// §6.4.16.
    #[prost(uint32, tag = "3")]
    datatype: u32,
    #[prost(string, tag = "4")]
    unit: String,
    #[prost(bool, tag = "5")]
    is_read_only: bool,
}

/// The topic of a birth, a death or data (§4.1).
pub(super) struct Subject<'a> {
    group: &'a str,
    /// Without its first letter.
    kind: &'a str,
    edge: &'a str,
    /// Empty for the edge node itself.
    pub(super) device: &'a str,
}

impl<'a> Subject<'a> {
    /// Reads a topic of the edge node with this name, in any group.
    pub(super) fn of(name: &str, topic: &'a str) -> Option<Self> {
        let (group, kind, edge, device) = match topic.strip_prefix("spBv1.0/")?.split('/').collect::<Vec<_>>()[..] {
            [group, kind, edge] => (group, kind.strip_prefix('N')?, edge, ""),
            [group, kind, edge, device] if !device.is_empty() => (group, kind.strip_prefix('D')?, edge, device),
            _ => return None,
        };
        (edge == name && matches!(kind, "BIRTH" | "DATA" | "DEATH")).then_some(Self {
            group,
            kind,
            edge,
            device,
        })
    }

    /// Adds the fields of a message. A birth replaces the former one.
    pub(super) fn read(&self, birth: &mut Birth, payload: &[u8], heard: &mut Heard) -> Result<(), String> {
        heard.check_size(payload)?;
        let payload = Payload::decode(payload).map_err(|_| "the payload is no Sparkplug B")?;
        if self.kind != "DATA" {
            let is_online = Ok(Some((self.kind == "BIRTH").into()));
            heard.add((self.device, ONLINE), is_online, "", false);
        }
        match self.kind {
            "DEATH" => return Ok(()),
            "BIRTH" => *birth = self.birth(&payload),
            _ => {}
        }
        // Devices send metrics in the order of their birth, mostly.
        let mut next = 0;
        for metric in payload.metrics.iter().filter(|metric| !metric.is_historical) {
            let is_it = |at: &usize| match (&metric.name, &birth.metrics[*at]) {
                (Some(name), declared) if !name.is_empty() => *name == declared.name,
                (_, declared) => metric.alias.is_some() && metric.alias == declared.alias,
            };
            let Some(at) = (next..birth.metrics.len()).chain(0..next).find(is_it) else {
                let name = metric.name.clone().unwrap_or_else(|| metric.alias().to_string());
                return Err(format!("no birth has named the metric `{name}`"));
            };
            let declared = &birth.metrics[at];
            next = at + 1;
            if let Some(scalar) = metric.value.as_ref().filter(|_| !metric.is_null && declared.is_field()) {
                let (name, value) = ((self.device, declared.name.as_str()), declared.value(scalar));
                let at = metric.timestamp.or(payload.timestamp).filter(|at| *at < TIME_MAX);
                if let (Some(field), Some(at)) = (heard.add(name, value, &declared.unit, !declared.is_read_only), at) {
                    field.timestamp = date_time(at * 1000);
                }
            }
        }
        Ok(())
    }

    fn birth(&self, payload: &Payload) -> Birth {
        let metrics = payload.metrics.iter().map(|metric| {
            let property = |name: &str| {
                let Properties { keys, values } = metric.properties.as_ref()?;
                values.get(keys.iter().position(|key| key == name)?)
            };
            Declared {
                name: metric.name().to_owned(),
                alias: metric.alias,
                datatype: metric.datatype(),
                unit: property("engUnit").map(|unit| unit.text.clone()).unwrap_or_default(),
                is_read_only: property("readOnly").is_some_and(|flag| flag.boolean),
            }
        });
        let Self { group, edge, .. } = self;
        Birth {
            topic: match self.device {
                "" => format!("spBv1.0/{group}/NCMD/{edge}"),
                device => format!("spBv1.0/{group}/DCMD/{edge}/{device}"),
            },
            metrics: metrics.collect(),
        }
    }
}

impl Birth {
    /// The command that sets a metric, if there is such a one. The error is a clause about the value.
    pub(super) fn command(&self, name: &str, value: &Value, now: u64) -> Option<Result<Command, String>> {
        let mut metrics = self.metrics.iter();
        let declared = metrics.find(|declared| declared.name == name && !declared.is_read_only)?;
        let command = |scalar: Scalar| {
            let awaited = declared.value(&scalar).ok().flatten().filter(|_| declared.is_field());
            let timestamp = Some(now / 1000);
            // §6.4.6: an alias replaces the name. A rebirth is asked for by name (§5.15).
            let alias = declared.alias.filter(|_| declared.is_field());
            let metrics = vec![Metric {
                name: alias.is_none().then(|| name.to_owned()),
                alias,
                timestamp,
                datatype: Some(declared.datatype),
                value: Some(scalar),
                ..Metric::default()
            }];
            Command {
                topic: self.topic.clone(),
                payload: Payload { timestamp, metrics }.encode_to_vec().into(),
                qos: 0,
                awaited,
            }
        };
        let scalar = declared.scalar(value);
        Some(
            scalar
                .map(command)
                .ok_or_else(|| "is no value of the metric's data type".to_owned()),
        )
    }
}

impl Declared {
    /// Whether it is a value of the device, and not a part of the protocol.
    fn is_field(&self) -> bool {
        self.name != "bdSeq" && !self.name.starts_with("Node Control/") && !self.name.starts_with("Device Control/")
    }

    fn value(&self, scalar: &Scalar) -> Result<Option<Value>, String> {
        let as_type = |type_, text: &str| {
            let form = Form {
                type_,
                ..Form::default()
            };
            form.read_text(text)
        };
        let whole = match *scalar {
            Scalar::Int(whole) | Scalar::Long(whole) => whole,
            Scalar::Float(number) => return as_type("number", &number.to_string()),
            Scalar::Double(number) => return as_type("number", &number.to_string()),
            Scalar::Boolean(flag) => return Ok(Some(flag.into())),
            Scalar::Text(ref text) => return as_type("string", text),
        };
        Ok(Some(match self.datatype {
            1 => i32::from(whole as i8).into(),
            2 => i32::from(whole as i16).into(),
            3 => (whole as i32).into(),
            4 => (whole as i64).into(),
            13 if whole < TIME_MAX => Value::new(ValueType::DateTime, date_time(whole * 1000)),
            _ => i64::try_from(whole).map_or_else(|_| Value::new(ValueType::Number, whole), Value::from),
        }))
    }

    fn scalar(&self, value: &Value) -> Option<Scalar> {
        let text = value.text.trim();
        let whole = text.strip_suffix(".0").unwrap_or(text);
        let signed = |number: i32| Scalar::Int(number.cast_unsigned().into());
        Some(match self.datatype {
            1 => signed(whole.parse::<i8>().ok()?.into()),
            2 => signed(whole.parse::<i16>().ok()?.into()),
            3 => signed(whole.parse().ok()?),
            4 => Scalar::Long(whole.parse::<i64>().ok()?.cast_unsigned()),
            5 => Scalar::Int(whole.parse::<u8>().ok()?.into()),
            6 => Scalar::Int(whole.parse::<u16>().ok()?.into()),
            7 => Scalar::Int(whole.parse::<u32>().ok()?.into()),
            8 => Scalar::Long(whole.parse().ok()?),
            9 => Scalar::Float(text.parse().ok().filter(|number: &f32| number.is_finite())?),
            10 => Scalar::Double(text.parse().ok().filter(|number: &f64| number.is_finite())?),
            11 => Scalar::Boolean(value.boolean()?),
            12 | 14 | 15 => Scalar::Text(value.text.clone()),
            _ => return None,
        })
    }
}
