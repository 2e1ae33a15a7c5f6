//! Other shards: [`peers`] keeps unanswered messages, with [`patience`] for shards that make [`progress`].
//!
//! [`gathering`] collects the answers of several shards, and [`revocations`] holds answers until a roster change is applied.

pub(crate) mod gathering;
pub(crate) mod patience;
pub(crate) mod peers;
pub(crate) mod progress;
pub(crate) mod revocations;
