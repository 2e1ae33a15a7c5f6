//! Sizes of streams with `max_bytes`, which bounds the sum of all parts: each shard tells the others what it has.
//!
//! A shard reports when its oldest record is another one, and when it has grown by its share of a quarter of the room
//! that is left. So a stream that is far from its bound costs few messages, an idle one none, and the sum is exact by
//! the time that it matters.

use std::collections::BTreeMap;

use super::StreamsService;
use heronry_broker_engine::engine::streams::{Part, PartId};
use heronry_broker_engine::engine::{Effect, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{PeerBody, Size, Sizes, Stream, WhenFull};

/// A stream that refuses reports between ticks too, at most for every so many of a shard's equal share.
const STEPS_MAX: u64 = 64;

/// The last report of each shard, this one included, by the id of the stream.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<u64, BTreeMap<ShardId, Size>>);

pub(super) fn size_of_part(part: &Part) -> Size {
    Size {
        stream: part.id.stream,
        bytes: part.bytes(),
        first_at: part.first_at,
        last_at: if part.first_at == 0 { 0 } else { part.head.at },
        floor_at: part.floor.at,
    }
}

fn refuses(stream: &Stream) -> bool {
    stream.max_bytes > 0 && stream.when_full() == WhenFull::Refuse
}

impl StreamsService<'_> {
    /// The stream with an id.
    pub(super) fn stream_by_id(&self, id: u64) -> Option<&Stream> {
        let part = self.engine.parts().of(id).next()?;
        self.engine.catalogs().stream(&part.domain, &part.stream)
    }

    /// The sizes of this shard's parts of a stream, and those that the other shards have reported.
    pub(super) fn sizes_of(&self, stream: u64) -> impl Iterator<Item = Size> {
        let reports = self.streams.sizes.0.get(&stream).into_iter().flatten();
        let others = reports.filter(|(shard, _)| **shard != self.engine.id());
        let own = self.engine.parts().of(stream).map(size_of_part);
        own.chain(others.map(|(_, size)| *size))
    }

    /// The bytes that a stream has room for, as far as this shard knows.
    fn room_in(&self, stream: &Stream) -> u64 {
        let bytes = self.sizes_of(stream.id).map(|size| size.bytes).sum();
        stream.max_bytes.saturating_sub(bytes)
    }

    /// The growth of this shard that the others have to hear of.
    fn step_of(&self, stream: &Stream) -> u64 {
        self.room_in(stream) / (4 * u64::from(self.engine.config().map.shards()))
    }

    /// Tells the engine when a stream begins to refuse publishes, and when the other shards have to hear of it.
    pub(super) fn set_room(&mut self, stream: u64) {
        let id = self.engine.parts().own(stream);
        let refusing = self.stream_by_id(stream).filter(|stream| refuses(stream));
        let Some((stream, part)) = refusing.zip(self.engine.parts().get(id)) else {
            return self.engine.parts_mut().set_room(id, None);
        };
        let least = stream.max_bytes / (STEPS_MAX * u64::from(self.engine.config().map.shards()));
        let room = self.room_in(stream);
        let report_at = part.committed.bytes + self.step_of(stream).max(least);
        let parts = self.engine.parts_mut();
        parts.set_room(id, Some(room));
        parts.await_bytes(id, report_at);
    }

    /// Reports the sizes of those of these streams that have changed enough, once these sizes are committed.
    pub(super) fn share_sizes(&mut self, ids: &[u64], io: &mut Io<'_>) {
        let mut sizes = Vec::new();
        for id in ids {
            if let Some(size) = self.unreported_size(*id) {
                let reports = self.streams.sizes.0.entry(*id).or_default();
                reports.insert(self.engine.id(), size);
                sizes.push(size);
            }
            self.set_room(*id);
        }
        let here = self.engine.id();
        let shards = (0..self.engine.config().map.shards()).map(ShardId);
        self.send_sizes(shards.filter(|shard| *shard != here), &sizes, io);
    }

    /// As [`Self::share_sizes`], between two ticks. Only a stream that refuses cannot wait for the next.
    pub(super) fn share_growth(&mut self, parts: &[PartId], io: &mut Io<'_>) {
        let ids = parts.iter().map(|id| id.stream);
        let ids = Vec::from_iter(ids.filter(|id| self.stream_by_id(*id).is_some_and(refuses)));
        self.share_sizes(&ids, io);
    }

    /// A term begins. The other shards have the reports of the former leader.
    pub(super) fn share_all_sizes(&mut self, io: &mut Io<'_>) {
        let catalogs = self.engine.catalogs();
        let all = catalogs.domains().flat_map(|domain| catalogs.of(domain));
        let ids = Vec::from_iter(all.map(|definition| definition.stream.id));
        self.share_sizes(&ids, io);
    }

    /// Repeats the last reports for another shard's new leader.
    pub(super) fn repeat_sizes(&mut self, peer: ShardId, io: &mut Io<'_>) {
        let reports = self.streams.sizes.0.values();
        let sizes = Vec::from_iter(reports.filter_map(|reports| reports.get(&self.engine.id()).copied()));
        self.send_sizes([peer], &sizes, io);
    }

    /// Takes the report of another shard. It may have heard of a new stream before this one.
    pub(super) fn sizes_arrive(&mut self, peer: ShardId, sizes: Sizes) {
        for size in sizes.sizes {
            let reports = self.streams.sizes.0.entry(size.stream).or_default();
            reports.insert(peer, size);
            self.set_room(size.stream);
            let id = self.engine.parts().own(size.stream);
            self.engine.parts_mut().note_change(id);
        }
    }

    /// Forgets a removed stream, and the late reports about those that were removed before.
    pub(super) fn forget_sizes(&mut self, removed: u64) {
        let parts = self.engine.parts();
        let is_needed = |id: u64| id > removed || parts.of(id).next().is_some();
        self.streams.sizes.0.retain(|id, _| is_needed(*id));
    }

    fn unreported_size(&self, id: u64) -> Option<Size> {
        let stream = self.stream_by_id(id).filter(|stream| stream.max_bytes > 0)?;
        let parts = self.engine.parts().of(id).map(size_of_part);
        let size = parts.reduce(|sum, size| Size {
            stream: id,
            bytes: sum.bytes + size.bytes,
            first_at: [sum, size]
                .iter()
                .map(|it| it.first_at)
                .filter(|at| *at > 0)
                .min()
                .unwrap_or(0),
            last_at: sum.last_at.max(size.last_at),
            floor_at: sum.floor_at.max(size.floor_at),
        })?;
        let reported = self.streams.sizes.0.get(&id);
        let is_news = |reported: &Size| {
            let has_grown = size.bytes >= reported.bytes + self.step_of(stream).max(1);
            has_grown || size.bytes < reported.bytes || size.first_at != reported.first_at
        };
        let reported = reported.and_then(|reports| reports.get(&self.engine.id()));
        reported.is_none_or(is_news).then_some(size)
    }

    fn send_sizes(&mut self, shards: impl IntoIterator<Item = ShardId>, sizes: &[Size], io: &mut Io<'_>) {
        if sizes.is_empty() {
            return;
        }
        let mut transaction = Transaction::of_shard();
        for shard in shards {
            let sizes = sizes.to_vec();
            transaction.cause(Effect::Peer(shard, PeerBody::Sizes(Sizes { sizes }).into()));
        }
        self.engine.finish(transaction, io);
    }
}
