//! The targets of sinks: what a sink does with the records of a stream (`docs/decisions/0042-sinks.md`).
//!
//! [`Settings`] name a target by a URL. A runner, which is not in this crate, [opens](open) the [`Target`], gives it
//! [batches](Batch) of [records](Record), and moves the sink's position as far as the target has confirmed.

mod access;
mod choices;
mod filter;
mod json;
mod kinds;
mod mapping;
#[cfg(feature = "postgres")]
mod postgres;
mod record;
mod secret;
mod settings;
mod source;
mod target;
#[cfg(test)]
mod testing;
mod value;

pub use self::{
    access::Access,
    choices::{Format, Sasl, Size},
    filter::Condition,
    kinds::{Trial, check, open, probe, try_record},
    mapping::{Column, row},
    record::{Position, Record, RecordId},
    secret::Secret,
    settings::{Settings, Span},
    source::Source,
    target::{Batch, Cluster, Context, Problem, Rejected, Target, Written},
    value::{Type, Value},
};
