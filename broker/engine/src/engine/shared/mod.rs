//! What every shard must know: [`domains`] and their [`policies`], [`owners`], [`roles`], [`grants`] and [`profiles`] of things,
//! and the accounts that are [`departing`]. [`keeping`] and [`selling`] limit the copies of owners to the shards that need them.
//! Other shards get them by [`wanting`], [`lending`], [`following`] and [`widening`].

pub(crate) mod departing;
pub(crate) mod domains;
mod following;
pub(crate) mod grants;
mod keeping;
mod lending;
pub mod owners;
pub(crate) mod policies;
pub(crate) mod profiles;
pub(crate) mod roles;
mod selling;
mod wanting;
mod widening;
