//! Services and extensions of XMPP in a cluster with faults.

mod aggregators;
mod archive;
pub(crate) mod components;
mod inbox;
mod notifications;
mod presence;
mod rights;
pub(crate) mod rooms;
