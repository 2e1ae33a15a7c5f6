//! Log shipping: the applied entries of a shard, for whoever keeps them elsewhere.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use heronry_proto::backup::{LogCursor, LogPage};
use heronry_storage::{Batch, ShardId, Store, StoreError, Write};
use openraft::EntryPayload;
use prost::Message as _;

use super::{
    Group,
    chain::{Chain, Link},
    convert::Applied,
    cut, decode, encode,
    log::Log,
    type_config::Entry,
};
use crate::Options;

/// Bytes of entries after which a page ends.
const PAGE_BYTES: usize = 256 << 10;

/// The fields of `heronry.log.v1.Entry` without its batches.
#[derive(prost::Message)]
struct Linked {
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(uint32, tag = "3")]
    round: u32,
}

/// A shard's log in a store, of a running group or of a stopped node.
pub struct ShardLog {
    shard: ShardId,
    store: Arc<dyn Store>,
    log: Log,
}

impl ShardLog {
    /// The log in a store on which no group runs.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn at_rest(store: Arc<dyn Store>, shard: ShardId) -> Result<Self, StoreError> {
        let log = Log::open(shard, Arc::clone(&store), &Options::default())?;
        Ok(Self { shard, store, log })
    }

    /// The term and the index of its last entry, committed or not.
    pub fn last(&self) -> (u64, u64) {
        self.log.last().map_or((0, 0), |last| (*last.leader_id, last.index))
    }

    /// The place up to which it is applied.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn applied(&self) -> Result<LogCursor, StoreError> {
        let applied = self.store.applied(self.shard)?.map(Applied::from_bytes).transpose()?;
        let Applied { log_id, chain, .. } = applied.unwrap_or_default();
        Ok(cursor(self.shard.0, log_id.map_or(0, |it| it.index), chain, None))
    }

    /// The next entries behind a cursor, up to an index. `None`: they are purged, or the cursor is of another log. Blocks.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn read(&self, after: &LogCursor, upto: u64) -> Result<Option<LogPage>, StoreError> {
        let last = self.log.read(after.index, after.index + 1, 0)?.pop();
        let entries = self.log.read(after.index + 1, upto + 1, PAGE_BYTES)?;
        let differs = last
            .zip(after.checksum)
            .is_some_and(|(last, sum)| checksum(&last) != sum);
        let goes_on = entries
            .first()
            .is_some_and(|first| first.log_id.index == after.index + 1);
        let Some(last) = entries.last().filter(|_| goes_on && !differs) else {
            return Ok(None);
        };
        let mut chain = Chain {
            term: after.chain_term,
            link: Link {
                round: after.chain_round,
                number: after.chain_number,
            },
        };
        let (mut writes, mut cursors) = (Vec::new(), Vec::new());
        for entry in &entries {
            let EntryPayload::Normal(normal) = &entry.payload else {
                continue;
            };
            let Linked { number, round } = Linked::decode(&normal.0[..]).map_err(unreadable)?;
            if chain.goes_on(*entry.log_id.leader_id, Link { round, number }) {
                // Encoded messages in a row are one message with all their batches.
                writes.extend_from_slice(&normal.0);
                let successors = cut::successors(entry)?.into_iter();
                cursors.extend(successors.map(|it| cursor(it.shard, entry.log_id.index, Chain::default(), None)));
            }
        }
        cursors.push(cursor(self.shard.0, last.log_id.index, chain, Some(checksum(last))));
        let writes = writes.into();
        Ok(Some(LogPage { writes, cursors }))
    }
}

impl Group {
    /// Its log. Only entries up to [`applied`](Self::applied) are certain to stay.
    pub fn log(&self) -> ShardLog {
        ShardLog {
            shard: self.0.shard,
            store: Arc::clone(&self.0.store),
            log: self.0.log.clone(),
        }
    }

    /// Keeps the entries from this index on, until the log has `log_held_bytes_max`.
    pub fn hold_log_from(&self, index: u64) {
        self.0.state.held_from.store(index, Ordering::Release);
    }
}

/// The batches in the writes of one [`LogPage`], or of several in a row.
///
/// # Errors
/// When they are none.
pub fn decode_batches(writes: Bytes) -> Result<Vec<Batch>, StoreError> {
    Ok(decode(writes).map_err(unreadable)?.0)
}

/// Writes in the form of a [`LogPage`].
pub fn encode_writes(writes: Vec<Write>) -> Bytes {
    encode(
        vec![Batch {
            writes,
            ..Batch::default()
        }],
        Link::default(),
    )
}

fn cursor(shard: u16, index: u64, chain: Chain, checksum: Option<u32>) -> LogCursor {
    LogCursor {
        shard: shard.into(),
        index,
        chain_term: chain.term,
        chain_round: chain.link.round,
        chain_number: chain.link.number,
        checksum,
    }
}

fn checksum(entry: &Entry) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(&entry.log_id.leader_id.to_be_bytes());
    if let EntryPayload::Normal(normal) = &entry.payload {
        sum.update(&normal.0);
    }
    sum.finalize()
}

fn unreadable(_: prost::DecodeError) -> StoreError {
    StoreError::Corrupt("a log entry's batches cannot be read".to_owned())
}
