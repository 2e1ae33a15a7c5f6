//! Tests that drive whole shards. They are one program, which links the library: as unit tests they would have all of
//! its code generated a second time.

#![allow(clippy::unwrap_used, reason = "tests may fail loudly")]

mod architecture;
mod crowds;
mod fuzz;
mod mqtt;
mod operations;
mod rights;
mod sessions;
mod shard;
mod streams;
mod things;
mod world;
mod xmpp;
