//! Setup for production. `heronry init` writes files that meet the checklist of `docs/operate/production.md`, and
//! `heronry doctor` checks a running cluster against it.

pub(crate) mod doctor;
pub(crate) mod init;
