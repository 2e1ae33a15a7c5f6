//! What every shard must know: [`domains`] and their [`policies`], [`owners`], [`roles`], [`grants`] and [`profiles`] of things,
//! and the accounts that are [`departing`].

pub(crate) mod departing;
pub(crate) mod domains;
pub(crate) mod grants;
pub mod owners;
pub(crate) mod policies;
pub(crate) mod profiles;
pub(crate) mod roles;
