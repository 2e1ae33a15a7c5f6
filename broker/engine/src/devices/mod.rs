//! Devices as operators look for them (`docs/operate/why-not.md`). A device is a session, or an account that has none.
//!
//! A [`Search`] finds devices in the rows of a shard. An [`Incident`] says what has gone wrong for one: edges and shards
//! put it out where they refuse, lose or disconnect, and their caller keeps the record. `events` has the form
//! in which streams record that a device connects and disconnects.

mod causes;
mod contact;
pub mod events;
mod incident;
mod search;

pub use causes::Cause;
pub use contact::{Certificate, Contact, Protocol, Remote};
pub use heronry_broker_conditions as conditions;
pub use incident::{Incident, IncidentKind};
pub use search::{Cell, Found, FoundDevice, NamePart, Search, Searcher};
