//! Operations on a cluster: access to the admin port, restores and splits.

mod admin_access;
pub(crate) mod migrations;
pub(crate) mod restored;
mod split;
