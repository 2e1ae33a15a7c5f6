//! The process from outside: what an operator, a script and a client see.

#![allow(clippy::unwrap_used)]

mod accounts;
mod admin;
mod backup;
mod bans;
mod broker;
mod certified;
mod commands;
mod confined;
mod conversations;
mod dashboard;
mod doap;
mod door;
mod drained;
mod exit_codes;
mod failover;
mod fake;
mod faults;
mod fleet;
mod forward;
mod full_disk;
mod guide;
mod inspection;
mod interop;
mod kill;
mod kubernetes;
mod load;
mod log_reader;
mod operators;
mod process;
mod proxied;
mod proxy;
mod quiet;
mod readme;
mod released;
mod said;
mod sdk;
mod sdk_pubsub;
mod secret;
mod security;
mod seen;
mod sessions;
mod slow;
mod traces;
mod unruly;
