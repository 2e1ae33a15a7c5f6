//! Publish-subscribe traffic: who publishes, who is notified, and how long that takes.
//!
//! Sessions are raw, as for messages: a subscriber costs the generator a read and a search for the number in the
//! payload.

mod audience;
mod listeners;
mod number;
pub mod part;
mod room;
mod sensors;
mod service;

pub(crate) use self::service::is_error;
pub use self::{
    audience::{Audience, Fanouts},
    listeners::{Complete, Completed, Heard, listen},
    number::Numbered,
    room::Room,
    sensors::{Publishes, Sensors},
    service::{NodeKind, Publication, Service, Session},
};
