//! The life cycle of sessions.
//!
//! [`negotiation`] binds and resumes, [`resumptions`] wait for open frames, and [`displacement`] makes room for new sessions.
//! [`detach`], [`endings`] and [`sweeps`] end them; [`handover`] passes unconfirmed messages on, and [`gone`] keeps the counters.
//! [`connections`] records these events in streams.

pub mod connections;
pub(crate) mod detach;
pub(crate) mod displacement;
pub mod endings;
pub(crate) mod gone;
pub(crate) mod handover;
pub(crate) mod negotiation;
pub(crate) mod resumptions;
pub mod sweeps;
