//! What is measured, one file each.

pub mod bystander;
pub mod check;
pub mod fanout;
pub mod floor;
pub mod hostile;
pub mod idle;
pub mod login;
mod measured;
pub mod messages;
pub mod mixed;
pub mod mqtt;
pub mod overload;
pub mod readings;
pub mod replay;
pub mod room;
pub mod steady;
pub mod storm;
pub mod telemetry;
pub mod things;
