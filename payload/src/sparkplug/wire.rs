//! The Protobuf messages of Sparkplug B (§6.4.1), without the members that are not used. Lists of messages stay bytes
//! until they are counted, since an empty message of two bytes takes a hundred times that in memory.

use bytes::Bytes;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Payload {
    #[prost(uint64, optional, tag = "1")]
    pub(super) timestamp: Option<u64>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) metrics: Vec<Bytes>,
    #[prost(uint64, optional, tag = "3")]
    pub(super) seq: Option<u64>,
    #[prost(string, tag = "4")]
    pub(super) uuid: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) body: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, optional, tag = "2")]
    pub(super) alias: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub(super) timestamp: Option<u64>,
    #[prost(uint32, tag = "4")]
    pub(super) datatype: u32,
    #[prost(bool, tag = "5")]
    pub(super) is_historical: bool,
    #[prost(bool, tag = "6")]
    pub(super) is_transient: bool,
    #[prost(bool, tag = "7")]
    pub(super) is_null: bool,
    #[prost(message, optional, tag = "9")]
    pub(super) properties: Option<Properties>,
    #[prost(oneof = "Value", tags = "10, 11, 12, 13, 14, 15, 16, 17, 18")]
    pub(super) value: Option<Value>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Value {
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
    #[prost(bytes = "bytes", tag = "16")]
    Bytes(Bytes),
    #[prost(bytes = "bytes", tag = "17")]
    DataSet(Bytes),
    #[prost(bytes = "bytes", tag = "18")]
    Template(Bytes),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Properties {
    #[prost(string, repeated, tag = "1")]
    pub(super) keys: Vec<String>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) values: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Property {
    #[prost(uint32, tag = "1")]
    pub(super) datatype: u32,
    #[prost(uint64, optional, tag = "3")]
    pub(super) int: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub(super) long: Option<u64>,
    #[prost(float, optional, tag = "5")]
    pub(super) float: Option<f32>,
    #[prost(double, optional, tag = "6")]
    pub(super) double: Option<f64>,
    #[prost(bool, tag = "7")]
    pub(super) boolean: bool,
    #[prost(string, tag = "8")]
    pub(super) text: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Template {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) metrics: Vec<Bytes>,
    #[prost(bool, tag = "5")]
    pub(super) is_definition: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DataSet {
    #[prost(string, repeated, tag = "2")]
    pub(super) columns: Vec<String>,
    #[prost(uint32, repeated, tag = "3")]
    pub(super) types: Vec<u32>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) rows: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Row {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) cells: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Cell {
    #[prost(uint64, optional, tag = "1")]
    pub(super) int: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    pub(super) long: Option<u64>,
    #[prost(float, optional, tag = "3")]
    pub(super) float: Option<f32>,
    #[prost(double, optional, tag = "4")]
    pub(super) double: Option<f64>,
    #[prost(bool, optional, tag = "5")]
    pub(super) boolean: Option<bool>,
    #[prost(string, optional, tag = "6")]
    pub(super) text: Option<String>,
}

impl Metric {
    pub(super) fn property(&self, name: &str) -> Option<Property> {
        let Properties { keys, values } = self.properties.as_ref()?;
        decode(values.get(keys.iter().position(|key| key == name)?)?).ok()
    }
}

impl Property {
    pub(super) fn number(&self) -> Option<Value> {
        let kinds = [
            self.int.or(self.long).map(Value::Long),
            self.float.map(Value::Float),
            self.double.map(Value::Double),
        ];
        kinds.into_iter().flatten().next()
    }
}

impl Cell {
    pub(super) fn value(self) -> Option<Value> {
        let kinds = [
            self.int.or(self.long).map(Value::Long),
            self.float.map(Value::Float),
            self.double.map(Value::Double),
            self.boolean.map(Value::Boolean),
            self.text.map(Value::Text),
        ];
        kinds.into_iter().flatten().next()
    }
}

pub(super) fn decode<M: prost::Message + Default>(bytes: &Bytes) -> Result<M, String> {
    M::decode(bytes.clone()).map_err(|_| "the payload is no Sparkplug B".to_owned())
}
