//! Packet identifiers and the DUP flag of deliveries (§4.4, `docs/decisions/0034-path-of-a-publish.md`).
//!
//! The lower half of the identifiers is counted for each session, and kept in the keys of its queue. Its last quarter is
//! left to [records](super::record_ids). A delivery that is sent [without a row](super::rowless) has a *lasting*
//! identifier of the upper half instead. That follows from its number in the sending shard's outbox, so every leader finds
//! the same one.
//!
//! Each sending shard has a *lane* of that half. So two deliveries with one identifier are from one outbox, whose order
//! every leader keeps, and the later one waits until the earlier one is acknowledged.

use std::ops::Range;

use super::Client;
use crate::rows::Position;
use heronry_broker_engine::engine::Engine;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::tables::mqtt::QueueRow;

/// The first lasting identifier, and how many there are.
const LASTING: u32 = 1 << 15;

/// The identifiers of records for a persistent session: two windows of them.
pub(super) const OF_RECORDS: Range<u16> = 3 << 13..1 << 15;

/// In a narrower lane, deliveries would often wait for each other. Only sessions that fail together with their leader
/// use such a lane.
const LANE_MIN: u32 = 256;

/// The counted identifier that comes so many places, at least one, after `last`.
pub(super) fn counted_after(last: u16, places: u32) -> u16 {
    ((u32::from(last) + places - 1) % u32::from(OF_RECORDS.start - 1) + 1) as u16
}

fn lane_width(engine: &Engine) -> u32 {
    (LASTING / u32::from(engine.config().map.shards())).max(1)
}

/// The lasting identifier of a durable effect.
pub(super) fn lasting_id(engine: &Engine, (from, number): (ShardId, u64)) -> u32 {
    let width = lane_width(engine);
    LASTING + u32::from(from.0) * width + (number % u64::from(width)) as u32
}

/// The packet identifier of a row.
pub(super) fn id_of(position: Position, row: &QueueRow) -> u16 {
    match row.id {
        0 => position.id,
        id => id as u16,
    }
}

impl Client {
    /// Whether a delivery with QoS 1 that has no row, or may have had none, gets a lasting identifier.
    pub(super) fn needs_lasting_id(&self, engine: &Engine, deliver: &Deliver) -> bool {
        self.is_persistent
            && engine.feature_level() >= levels::LASTING_PACKET_IDS
            && (deliver.first_sent_in.is_some() || engine.fails_with(self.edge.node) || lane_width(engine) >= LANE_MIN)
    }

    /// Whether a former leader may have sent a delivery to an earlier connection. A leader writes the rows of a connection
    /// that it ends, so that one has outlived it.
    pub(super) fn may_have_had(&self, first_sent_in: Option<u64>) -> bool {
        first_sent_in.is_some_and(|term| term < self.left_in)
    }
}
