//! What every shard must know: [`domains`] and their [`policies`], [`owners`], [`roles`], [`grants`] and [`profiles`] of things,
//! and the accounts that are [`departing`]. [`keeping`], [`selling`], [`wanting`] and [`widening`] limit the copies of owners to the shards that need them.

pub(crate) mod departing;
pub(crate) mod domains;
pub(crate) mod grants;
mod keeping;
pub mod owners;
pub(crate) mod policies;
pub(crate) mod profiles;
pub(crate) mod roles;
mod selling;
mod wanting;
mod widening;
