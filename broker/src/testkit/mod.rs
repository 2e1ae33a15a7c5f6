//! A whole cluster in one thread under virtual time: devices, edges, shards, the messages between them, the disk under
//! them, and what may go wrong with each.
//!
//! [`World`] takes one step at a time: a message arrives, a batch is committed, a page is read, a device does the next
//! thing of its script. Which step comes next is drawn from a seed, so a run can be repeated, and stopped anywhere for
//! a [`Fault`]. [`World::verdict`] reads what the devices saw and says which promise was broken. [`conversation`]s are
//! played in it, and on other stages, word by word. Each `step` of a shard is checked for the amount of its work.
//!
//! The broker's own tests are in `broker/tests/it`, with the helpers that need nothing private. [`probe`] and [`rows`]
//! show them what the crate's interface does not. A unit test must not build a shard: the code of the whole crate
//! would be generated a second time.

mod actors;
mod components;
pub mod conversation;
mod counter;
mod device;
mod lone;
mod network;
pub mod probe;
pub mod rows;
mod staged;
mod step;
mod verdict;
mod world;

pub use actors::{Actors, Outcome};
pub use components::{SECRET as COMPONENT_SECRET, listener as component_listener, named as component_named};
pub use counter::Counter;
pub use device::{Act, Device, Log, keys as device_keys};
pub use heronry_broker_engine::testkit::{Disk, Seed, written_rules};
pub use lone::Lone;
pub use step::{STEP_READ_MAX, STEP_WORK_MAX, take_step};
pub use verdict::Leniency;
pub use world::{Client, Fault, Stall, Topology, Work, World};
