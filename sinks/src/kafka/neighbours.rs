//! Other producers of a topic, among which may be a copy of this sink ([`crate::writers`]).
//!
//! The last message of each request has a mark. When offsets show that somebody has written between two requests, the
//! last message of that producer is fetched. Without the right to read, nothing is found.

use std::{collections::BTreeMap, time::Duration};

use rskafka::client::partition::PartitionClient;
use tokio::time::{Instant, timeout};

use crate::writers::MARK;

/// The pause after a fetch, and after one that has failed.
const PAUSES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(600));

/// How long a fetch may hold up the sink.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Where other producers have written.
#[derive(Default)]
pub(super) struct Neighbours {
    /// The offset behind the last own message of each partition.
    ends: BTreeMap<usize, i64>,
    /// The partition and the offset of another's message.
    foreign: Option<(usize, i64)>,
    rests_until: Option<Instant>,
}

impl Neighbours {
    /// Takes the offsets of the messages that a batch has put into a partition, in order.
    pub(super) fn produced(&mut self, partition: usize, offsets: &[i64]) {
        for &offset in offsets {
            if self.ends.insert(partition, offset + 1).is_some_and(|end| end < offset) {
                self.foreign = Some((partition, offset - 1));
            }
        }
    }

    /// The mark of another's message, if it is time to fetch one.
    pub(super) async fn mark(&mut self, leaders: &[Option<PartitionClient>]) -> Option<String> {
        let is_due = self.rests_until.is_none_or(|until| until <= Instant::now());
        let (partition, offset) = self.foreign.take_if(|_| is_due)?;
        // KIP-74: the first batch comes whole, however few bytes are asked for.
        let fetch = leaders.get(partition)?.as_ref()?.fetch_records(offset, 1..1024, 0);
        let fetched = timeout(FETCH_TIMEOUT, fetch).await.ok().and_then(Result::ok);
        self.rests_until = Some(Instant::now() + if fetched.is_some() { PAUSES.0 } else { PAUSES.1 });
        String::from_utf8(fetched?.0.first_mut()?.record.headers.remove(MARK)?).ok()
    }
}
