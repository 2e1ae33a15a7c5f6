//! Tests of the reader, through its public functions.

mod formats;
mod fuzz;
mod linking;
mod schemas;
mod tokens;

use crate::{Format, Reader, SchemaSource};

const PROTO: &str = r#"syntax = "proto3";
package plant;
import "nanopb.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message Pump {
  enum Mode { OFF = 0; AUTO = 1; }
  uint64 run_hours = 1;
  optional float bar = 2;
  Mode mode = 3;
  repeated Pump stages = 4 [(nanopb).max_count = 4];
  map<string, sint32> offsets = 5;
  google.protobuf.Timestamp at = 6;
  google.protobuf.BoolValue is_dry = 7;
}"#;

/// A `Pump` with all its fields, and an unknown one.
const PUMP: &str = "08ffffffffffffffffff01 15cdcca841 1801 22021807 2a050a01621001 2a050a01611002 3202083c 3a00 7801";

fn bytes(hex: &str) -> Vec<u8> {
    let hex = hex.replace(' ', "");
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}

fn reader(format: Format, schema: &str) -> Reader {
    Reader::with_schema(format, SchemaSource::new("s", schema, "").unwrap())
}
