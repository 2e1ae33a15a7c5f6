//! Devices as operators look for them (`docs/operate/why-not.md`). A device is a session, or an account that has none.
//!
//! A [`Search`] finds devices in the rows of a shard. An [`Incident`] says what has gone wrong for one: edges and shards
//! put it out where they refuse, lose or disconnect, and their caller keeps the record. `events` has the form
//! in which streams record that a device connects and disconnects.
//!
//! Most refusals are recorded where all of their kind pass, so a new one needs no call of its own:
//!
//! | what | is recorded in |
//! |---|---|
//! | an error stanza for a client, from any service, room or server | the edge, by [`Incident::of_error`] |
//! | a reason code in the answer to an MQTT publish or subscription | the edge's `Session::done` |
//! | a refused login, a stream error, a closed MQTT connection | the edge, where it writes the last packet |
//! | a connection that is not admitted, or is slowed down | the runtime's `edge/incidents.rs` and `Task::record_delay` |
//! | a session that a shard ends | `Io::report_end` |
//! | a denial by rules, labels, access lists or isolation | `engine/rights/recording.rs` |
//! | a message or request that an account does not get, for both ends | `Engine::report_undelivered` |
//! | an acknowledged message that is lost: full queues, expiry, federation | `Engine::count_loss` |
//! | a refusal by a pubsub node or by the things service, with its topic | [`Incident::of_service_error`] |
//! | a gateway's refusal of a client that has logged in | the gateways' `Session::report_refusal` |
//!
//! What is dropped without an answer, such as a will or a publish with QoS 0, is reported where it is dropped.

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
