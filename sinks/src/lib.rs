//! The targets of sinks: what a sink does with the records of a stream (`docs/decisions/0042-sinks.md`).
//!
//! [`Settings`] name a target by a URL. A runner, which is not in this crate, [opens](open) the [`Target`], gives it
//! [batches](Batch) of [records](Record), and moves the sink's position as far as the target has confirmed.

mod access;
mod choices;
mod filter;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
mod kinds;
#[cfg(any(feature = "http", feature = "kafka", feature = "s3"))]
mod lines;
mod mapping;
#[cfg(feature = "mqtt")]
mod mqtt;
#[cfg(any(feature = "http", feature = "kafka", feature = "mqtt", feature = "s3"))]
mod network;
#[cfg(feature = "postgres")]
mod postgres;
mod reading;
mod record;
#[cfg(feature = "s3")]
mod s3;
mod secret;
#[cfg(test)]
mod servers;
mod settings;
mod source;
mod target;
#[cfg(test)]
mod testing;
mod value;
mod verdict;
#[cfg(any(feature = "kafka", feature = "postgres", feature = "s3"))]
mod writers;
mod zone;

pub use self::{
    access::Access,
    choices::{Format, PlainFields, Retained, Sasl, Size},
    filter::Condition,
    kinds::{Trial, TrialRows, check, open, probe, try_record, try_rows},
    mapping::{Column, row},
    reading::Selected,
    record::{Decoder, Position, Record, RecordId},
    secret::Secret,
    settings::{Settings, Span},
    source::Source,
    target::{Batch, Cluster, Context, Problem, Rejected, Target, Written},
    value::{Type, Value},
    zone::TimeZone,
};
