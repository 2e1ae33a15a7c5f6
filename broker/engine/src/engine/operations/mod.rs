//! What a shard does for operators.
//!
//! It answers them by [`inspection`], [`browsing`], [`scans`] and dry runs of [`rules`], and reports through [`audit`],
//! [`incidents`], [`losses`], [`refusals`] and [`metering`]. [`backlog`], [`restore`] and [`standby`] serve backups.

pub(crate) mod audit;
pub(crate) mod backlog;
pub mod browsing;
pub(crate) mod incidents;
pub(crate) mod inspection;
pub(crate) mod losses;
pub(crate) mod metering;
pub(crate) mod refusals;
pub(crate) mod restore;
pub(crate) mod rules;
pub mod scans;
pub(crate) mod standby;
