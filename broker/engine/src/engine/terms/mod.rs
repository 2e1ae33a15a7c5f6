//! Terms: how a leader begins, and how sessions and deliveries survive a failover.
//!
//! [`loading`], [`attach`] and [`taking_over`] begin a term, with the work of [`recovery`] in slices. [`carried_over`],
//! [`former_leader`] and [`lost`] save what the former leader and a dead edge had. An edge that is [`returning`] gets a round of
//! its own.

pub(crate) mod attach;
pub(crate) mod carried_over;
pub(crate) mod former_leader;
pub(crate) mod loading;
pub(crate) mod lost;
pub(crate) mod recovery;
pub(crate) mod returning;
pub(crate) mod taking_over;
