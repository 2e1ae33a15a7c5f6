//! Choices and sizes in the settings of HTTP, Kafka and S3 targets. They exist in every build, as the settings do.

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How an HTTP target is sent a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SinkFormat")]
pub enum Format {
    /// As a JSON object with its columns.
    Json,
    /// As a point in the line protocol of InfluxDB.
    Influx,
}

/// The names of the fields for a payload that is no JSON object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SinkPlainFields")]
pub enum PlainFields {
    /// `plain_number`, `plain_boolean` and `plain_text`.
    Typed,
    /// `value`, `state` and `text`, which members of other payloads may have with another type.
    Short,
}

/// The SASL mechanism of a login to Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SinkSasl")]
pub enum Sasl {
    /// RFC 4616.
    #[serde(rename = "plain")]
    Plain,
    /// RFC 7677.
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    /// The same with SHA-512.
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
}

/// A number of bytes that is written as `32MiB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct Size(#[serde(with = "units::Bytes")] pub usize);

/// When a bridge sends retained values out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SinkRetained")]
pub enum Retained {
    /// Each when it is published.
    OnChange,
    /// Also all of them at each connection.
    AtConnect,
}
