//! Terms: how a leader begins, and how sessions and deliveries survive a failover.
//!
//! [`loading`] begins a term, and the shard leads. Accounts are [`waking`] while their edges [`attach`], work is [`waiting`] for
//! them, and [`taking_over`] puts their sessions into memory, with the work of [`recovery`] in slices. [`carried_over`],
//! [`former_leader`] and [`lost`] save what the former leader and a dead edge had. An edge that is [`returning`] gets a round of
//! its own. Sessions are looked up with [`proofs`].

pub(crate) mod attach;
pub(crate) mod carried_over;
pub(crate) mod clients;
pub(crate) mod former_leader;
pub(crate) mod loading;
pub(crate) mod lost;
pub(crate) mod proofs;
pub(crate) mod recovery;
pub(crate) mod returning;
pub(crate) mod taking_over;
pub(crate) mod waiting;
pub(crate) mod waking;
