//! Streams: the records of all publishes that match some filters, with a part in each shard
//! (`docs/decisions/0041-streams.md`).
//!
//! The engine appends, and knows the catalogs and the ends of the parts (`engine/streams`). The rest is here:
//!
//! - `changes` and `checks`: what the first shard makes of a change of a catalog; `catalog`: how all shards take it;
//! - `retention` deletes records by age and by size, and `sizes` tells it what the other shards have;
//! - `reading` and `figures` answer operators and sinks, and `leases` gives each sink to one runner;
//! - `index` finds the records of one publisher;
//! - `lookup` tells readers the attributes of accounts and Sparkplug's births, and `births` is how they ask for those;
//! - `consumers`: positions and dead letters, beside the parts; `members`: those that take records, beside their sessions;
//! - `erasing` leaves blanks in place of the records of an erased account;
//! - `xmpp` is the service `streams.DOMAIN`.

mod births;
mod catalog;
mod changes;
mod checks;
mod consumers;
mod erasing;
mod figures;
mod index;
mod leases;
mod lookup;
pub mod members;
mod reading;
mod retention;
mod service;
mod sizes;
mod xmpp;

pub use births::Births;
pub use changes::rehearse;
pub use heronry_broker_engine::config::streams::Limits;
pub use heronry_broker_engine::levels::STREAMS as FEATURE_LEVEL;
pub use leases::has_sinks;
pub use reading::WAIT_MAX;
pub use service::StreamsService;

use std::collections::BTreeMap;

use heronry_broker_engine::engine::Effect;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::streams::PartId;

/// A leader's state of streams, beside that of the engine.
#[derive(Debug, Default)]
pub struct Streams {
    retention: retention::Retention,
    sizes: sizes::Reports,
    readers: reading::Readers,
    index: BTreeMap<PartId, index::Progress>,
    leases: leases::Leases,
    consumers: consumers::Consumers,
    /// The members of consumers whose sessions are in this shard.
    pub members: members::Members,
    xmpp: xmpp::Requests,
}

/// Work that the service leaves to itself.
#[derive(Debug)]
pub enum Task {
    /// A scan has read a page.
    Read(Box<reading::Reading>),
    /// A scan has made the next rows of a part's index.
    Index(Box<index::Round>),
    /// These are committed, or that scan has failed.
    Indexed(PartId, Option<index::Progress>),
    /// A scan has read the next records of a consumer in a part, or has failed.
    Backlog(consumers::CursorId, Option<Box<consumers::BacklogPage>>),
    /// The row of a consumer in a part is committed, with this position.
    Saved(consumers::CursorId, u64),
    /// A change of the stream with this domain and name, or of its consumers, is committed.
    Changed(Box<(String, String)>),
    /// A member tells its parts and its owner what is due.
    Pump(members::MemberId),
    /// The settlement with this number concerns no part.
    Settled(u64),
}

impl From<Task> for Effect {
    fn from(task: Task) -> Self {
        Self::Service(ServiceTask::of::<StreamsService>(task))
    }
}
