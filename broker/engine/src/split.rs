//! Split of all shards: the steps that a coordinator has each shard take (`docs/decisions/0043-split.md`).
//!
//! ```text
//! Whole ─Prepare─► Copying ─► Ready ─Drain─► Draining ─Seal─► Sealed ─Cut─► Whole, with more shards
//!   ▲                 │        │ ▲              │               │
//!   └──────Cancel─────┴────────┘ └────Resume────┴───────────────┘
//! ```
//!
//! Devices wait from `Drain` until the successors lead. The coordinator decides for the cut only when all shards are
//! sealed in one attempt. Then no durable effect is under way, so shards of different maps never exchange one.

use heronry_rows::{Batch, Successor};

/// A step of a split, for one shard. Each may be repeated, and is answered with [`Progress`] once it is committed. A step
/// that does not fit the shard's phase, or is of an earlier attempt, changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// What the shard does.
    pub action: Action,
    /// The number of shards after the split.
    pub shards: u16,
    /// Grows with each attempt at a cut, also from one split to the next.
    pub attempt: u64,
}

/// What a [`Step`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing: the answer is wanted.
    Look,
    /// The shard begins to copy its own rows into the slots of its successors, and goes on serving.
    Prepare,
    /// A shard that is ready pauses its edges and timers, and finishes its durable effects. It resumes by
    /// itself unless it is sealed within [`DRAIN_TIMEOUT`].
    Drain,
    /// A shard that drains and has nothing left stops evaluating, in this and all later terms.
    Seal,
    /// The attempt is given up: the shard serves again, and refuses later steps of that attempt.
    Resume,
    /// The split is decided: a sealed shard gives its successors their slots.
    Cut,
    /// The split is given up: the shard serves again and deletes the copies.
    Cancel,
}

/// How long a shard drains at most.
pub const DRAIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// Where a shard is in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of shards by which it evaluates.
    pub shards: u16,
    /// Its phase.
    pub phase: Phase,
    /// The latest attempt that it has heard of.
    pub attempt: u64,
    /// Durable effects, and other work that has to be finished before it can be sealed.
    pub backlog: u64,
    /// Changes whenever it sends or takes a durable effect. Two rounds of answers without a backlog and with the same
    /// numbers show that none is under way.
    pub effects: u64,
}

/// The phase of a shard in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No split is under way.
    Whole,
    /// It copies its own rows.
    Copying,
    /// The copies are complete, and follow each write.
    Ready,
    /// It takes no new work.
    Draining,
    /// It evaluates nothing.
    Sealed,
}

/// The last entry of a shard under its old map (`Output::Cut`).
#[derive(Clone, Debug)]
pub struct Cut {
    /// Applied before the slots are given away, so it may write into them.
    pub batch: Batch,
    /// The new shards, and the slots that each takes with all their rows. The shard itself keeps the rest.
    pub successors: Vec<Successor>,
}

/// Which successors get a copy of one of a shard's own rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heirs {
    /// The one that has this slot of an address.
    OfSlot(u16),
    /// The one that has an MQTT client: by the first slot, its account's, if this shard has that, else by the second,
    /// which is that of its full JID.
    OfClient(u16, u16),
    /// All of them.
    All,
    /// None: the row is gone before the cut, or is made anew, or stays in the lasting slot.
    None,
}
