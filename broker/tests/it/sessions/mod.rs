//! Sessions of XMPP and their promises, while sockets, edges and leaders die.

mod copies;
mod lost;
mod order;
pub(crate) mod promises;
pub(crate) mod repeats;
mod restarts;
mod saved;
mod slow;
mod timeouts;
mod waking;
