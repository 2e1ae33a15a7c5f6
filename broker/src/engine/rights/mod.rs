//! Rights: who may read, and who may write.

mod accounts;
mod nodes;
mod verdict_cache;

pub(crate) use accounts::Accounts;
pub(crate) use nodes::{AccessModel, Affiliation, PublishModel};
pub(crate) use verdict_cache::{Asked, VerdictCache};
