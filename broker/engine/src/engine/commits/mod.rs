//! Commits: each evaluation is a [`transaction`], whose effects wait in the [`pipeline`] and are then [performed](performing).

pub(crate) mod holds;
pub(crate) mod performing;
pub(crate) mod pipeline;
pub(crate) mod transaction;
