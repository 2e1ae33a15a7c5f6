//! Reading a stream: the pages of its parts, merged by time. A reader holds at most one page of each part.

use std::{collections::VecDeque, sync::Arc};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, try_join_all},
    stream::{self, FuturesUnordered},
};
use heronry_broker::identity;
use heronry_broker::link::streams::{Page, Position, Read, Record, RecordId, Start, Stream, What};
use prost::Message as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::{changes::stream_in, missing, settings::start};
use crate::{
    Role,
    policy_file::shortened,
    service::{AdminService, Replies},
};

/// The records that a part is asked for at once.
const PAGE_RECORDS: u32 = 1024;

/// The bytes at which a batch ends.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// The milliseconds for which a part without further records keeps a request. A cut link is noticed so much later.
const WAIT: u32 = 3000;

/// The most records before the end at which a reading begins.
const LAST_MAX: u32 = 1000;

/// Which records of a stream are wanted.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default)]
pub struct Selection {
    /// Where to begin: `beginning`, `end`, a time, a duration ago such as `1h`, a record's id, or a position
    #[arg(long, value_name = "WHERE", visible_alias = "since")]
    pub from: Option<String>,
    /// Begin so many records before the end, 1000 at most
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    pub last: Option<u32>,
    /// Only the records whose topic matches one of these MQTT filters
    #[arg(long, value_name = "FILTER", num_args = 1..)]
    pub topics: Vec<String>,
    /// Only the records of this device: an account, or ACCOUNT/CLIENT
    #[arg(long, value_name = "DEVICE")]
    pub publisher: Option<String>,
    /// The dead letters of all consumers and sinks, in place of the records
    #[arg(long)]
    pub dead_letters: bool,
    /// Only the dead letters of this consumer or sink
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// The stream's domain; by default the caller's own, or the first
    #[arg(long, default_value = "", hide_default_value = true)]
    pub domain: String,
}

/// A request for the records of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reading {
    /// The stream's name.
    pub stream: String,
    /// The records that are wanted.
    pub selection: Selection,
    /// The most records.
    pub limit: Option<u64>,
    /// Whether it waits for further records, and by default begins at the end.
    pub follows: bool,
}

/// The next records in the order of time. It has none when only the position has moved.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) records: Vec<Record>,
    /// Where reading goes on after them.
    pub(crate) position: Position,
    /// Whether further records are known to wait.
    pub(crate) has_more: bool,
}

type Asked = BoxFuture<'static, (u32, Result<Page, Status>)>;

/// The state of a reading. `ask` requests a page of a part after a time, with the milliseconds that this may wait.
struct Merge<Ask> {
    ask: Ask,
    asked: FuturesUnordered<Asked>,
    parts: Vec<Part>,
    left: usize,
    batch_bytes: usize,
    follows: bool,
    /// Some parts have their publishers' earlier records in others.
    is_split: bool,
}

struct Part {
    /// What has been read and not given out.
    records: VecDeque<Record>,
    /// The time up to which it has been read.
    through: u64,
    has_more: bool,
    is_asked: bool,
}

impl AdminService {
    /// The batches of a reading. The first has no records, and tells where it begins.
    pub(crate) async fn read_stream(&self, reading: Reading) -> Result<Replies<Batch>, Status> {
        self.read_batches(reading, BATCH_BYTES).await
    }

    /// The same in batches that end at so many bytes.
    pub(super) async fn read_batches(&self, reading: Reading, batch_bytes: usize) -> Result<Replies<Batch>, Status> {
        let (domain, stream, read) = self.readable(&reading.stream, &reading.selection).await?;
        let (parts, is_split, stream) = (stream.parts, stream.added_parts() > 0, Arc::new(stream));
        let default = if reading.follows { "end" } else { "beginning" };
        let from = start(reading.selection.from.as_deref().unwrap_or(default)).map_err(Status::invalid_argument)?;
        let from = match reading.selection.last {
            None => from,
            Some(count @ 1..=LAST_MAX) if reading.selection.from.is_none() => {
                let latest = self.latest(&domain, &stream, &read, count).await?;
                Start {
                    is_end: latest.is_empty(),
                    position: latest
                        .first()
                        .map_or_else(Position::default, |first| Position::before(first.at)),
                }
            }
            Some(_) => {
                return Err(Status::invalid_argument(format!(
                    "`last` is from 1 to {LAST_MAX}, without `from`"
                )));
            }
        };
        let admin = self.clone();
        let ask = move |part, after, wait| -> Asked {
            let (admin, domain, stream) = (admin.clone(), domain.clone(), Arc::clone(&stream));
            let read = Read {
                part,
                after,
                wait,
                ..read.clone()
            };
            Box::pin(async move { (part, admin.page(&domain, &stream, read).await) })
        };
        let times = match from.is_end {
            true => {
                let ends = (0..parts).map(|part| ask(part, u64::MAX, 0).map(|(_, page)| page.map(|page| page.through)));
                try_join_all(ends.collect::<Vec<_>>()).await?
            }
            false => (0..parts).map(|part| from.position.of_part(part)).collect(),
        };
        let limit = reading.limit.and_then(|limit| usize::try_from(limit).ok());
        let merge = Merge::new(ask, times, limit.unwrap_or(usize::MAX), reading.follows);
        Ok(Merge {
            batch_bytes,
            is_split,
            ..merge
        }
        .batches())
    }

    /// The domain and the definition of a stream that the caller may read, and what each part is asked.
    async fn readable(&self, stream: &str, selection: &Selection) -> Result<(String, Stream, Read), Status> {
        let domain = self.domain_for(&selection.domain, Role::Reader)?;
        let catalog = self.catalog(&domain).await?;
        let stream = stream_in(&catalog, stream)?.clone();
        let of_all = selection.dead_letters.then(String::new);
        let mut read = Read {
            stream: stream.name.clone(),
            limit: PAGE_RECORDS,
            dead_letters: selection.consumer.clone().or(of_all),
            ..Read::default()
        };
        // Dead letters outlast their consumer.
        if let Some(name) = selection.consumer.as_deref().filter(|name| !name.is_empty())
            && !catalog
                .consumers
                .iter()
                .any(|it| it.stream == stream.name && it.name == name)
            && self.latest(&domain, &stream, &read, 1).await?.is_empty()
        {
            return Err(missing("consumer", name));
        }
        read.topics.clone_from(&selection.topics);
        if let Some(text) = &selection.publisher {
            read.publisher = self.publisher(text, &domain)?;
        }
        Ok((domain, stream, read))
    }

    /// A publisher as records have it. A name is of the stream's domain, and its account need not exist any more.
    fn publisher(&self, text: &str, domain: &str) -> Result<String, Status> {
        let (name, resource) = self.split_resource(text);
        let account = identity::account_of(name, domain);
        let invalid = |error| Status::invalid_argument(format!("{:?} is no device: {error}", shortened(text)));
        Ok(format!("{}{resource}", account.map_err(invalid)?))
    }

    /// The ids of the last records that a request selects, the oldest first.
    async fn latest(&self, domain: &str, stream: &Stream, read: &Read, count: u32) -> Result<Vec<RecordId>, Status> {
        let of_part = |part| async move {
            let (mut ids, mut next) = (Vec::new(), Some(u64::MAX));
            while let Some(before) = next.filter(|_| ids.len() < count as usize) {
                let read = Read {
                    part,
                    before,
                    limit: count,
                    ..read.clone()
                };
                let page = self.page(domain, stream, read).await?;
                ids.extend(page.records.iter().map(Record::id));
                next = page.has_more.then_some(page.through);
            }
            Ok::<_, Status>(ids)
        };
        let mut ids = try_join_all((0..stream.parts).map(of_part)).await?.concat();
        ids.sort_unstable();
        Ok(ids.split_off(ids.len().saturating_sub(count as usize)))
    }

    async fn page(&self, domain: &str, stream: &Stream, read: Read) -> Result<Page, Status> {
        let shard = stream.shard_of(read.part, self.broker().shard_map()?.founded());
        let page = self.ask_about_streams(shard, domain, What::Read(read)).await?.page;
        page.ok_or_else(|| Status::internal("the shard has not answered with records"))
    }
}

impl Part {
    fn after(through: u64) -> Self {
        Self {
            records: VecDeque::new(),
            through,
            has_more: true,
            is_asked: false,
        }
    }

    /// The time up to which its records are given out.
    fn passed(&self) -> u64 {
        let next = self.records.front();
        next.map_or(self.through, |next| next.at.saturating_sub(1))
    }
}

impl<Ask: Fn(u32, u64, u32) -> Asked + Send + 'static> Merge<Ask> {
    /// A reading that begins in each part after its time.
    fn new(ask: Ask, times: Vec<u64>, limit: usize, follows: bool) -> Self {
        Self {
            ask,
            asked: FuturesUnordered::new(),
            parts: times.into_iter().map(Part::after).collect(),
            left: limit,
            batch_bytes: BATCH_BYTES,
            follows,
            is_split: false,
        }
    }

    fn batches(mut self) -> Replies<Batch> {
        let first = self.take();
        let further = stream::try_unfold(self, |mut merge| async move {
            let batch = merge.next_batch().await?;
            Ok::<_, Status>(batch.map(|batch| (batch, merge)))
        });
        stream::iter([Ok(first)]).chain(further).boxed()
    }

    /// What can be given out, at once or when a further page has come; `None` at the end.
    async fn next_batch(&mut self) -> Result<Option<Batch>, Status> {
        while self.left > 0 {
            self.ask_empty_parts();
            let ready = self.take();
            if !ready.records.is_empty() {
                return Ok(Some(ready));
            }
            let Some((number, page)) = self.asked.next().await else {
                break;
            };
            let parts = page.as_ref().map_or(0, |page| page.parts as usize);
            self.is_split |= parts > 0;
            if parts > self.parts.len() {
                self.grow(parts);
                continue;
            }
            let part = &mut self.parts[number as usize];
            part.is_asked = false;
            let page = match page {
                // The other parts go on while this one has no leader, unless their records may have to follow its own.
                Err(status) if self.follows && status.code() == Code::Unavailable => Page {
                    has_more: part.has_more && self.is_split,
                    ..Page::default()
                },
                page => page?,
            };
            let has_moved = page.through > part.through;
            (part.through, part.has_more) = (part.through.max(page.through), page.has_more);
            part.records.extend(page.records);
            let batch = self.take();
            if has_moved || !batch.records.is_empty() || !(self.follows || batch.has_more) {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// The time up to which the records of all parts are given out.
    fn passed(&self) -> u64 {
        self.parts.iter().map(Part::passed).min().unwrap_or_default()
    }

    /// Takes up the parts that a split has added. All pages so far are from before it, so they precede the new parts,
    /// and every part may have more.
    fn grow(&mut self, parts: usize) {
        let passed = self.passed();
        self.asked.clear();
        self.parts.resize_with(parts, || Part::after(passed));
        for part in &mut self.parts {
            (part.has_more, part.is_asked) = (true, false);
        }
    }

    fn ask_empty_parts(&mut self) {
        for (number, part) in (0..).zip(&mut self.parts) {
            if part.records.is_empty() && !part.is_asked && (part.has_more || self.follows) {
                let wait = if part.has_more { 0 } else { WAIT };
                self.asked.push((self.ask)(number, part.through, wait));
                part.is_asked = true;
            }
        }
    }

    /// Takes the records that no unread one can precede.
    fn take(&mut self) -> Batch {
        let unread = self.parts.iter().filter(|part| part.has_more);
        let horizon = unread.map(|part| part.through).min().unwrap_or(u64::MAX);
        let (mut records, mut bytes) = (Vec::new(), 0);
        while self.left > 0 && bytes < self.batch_bytes {
            let ready = self
                .parts
                .iter_mut()
                .filter_map(|part| Some((part.records.front()?.at, part)));
            let Some((_, part)) = ready.min_by_key(|(at, _)| *at).filter(|(at, _)| *at <= horizon) else {
                break;
            };
            let record = part.records.pop_front();
            bytes += record.as_ref().map_or(0, Record::encoded_len);
            records.extend(record);
            self.left -= 1;
        }
        let at = self.passed();
        let parts = (0..)
            .zip(self.parts.iter().map(Part::passed))
            .filter(|(_, own)| *own != at);
        Batch {
            records,
            position: Position {
                at,
                parts: parts.collect(),
            },
            has_more: self.parts.iter().any(|part| part.has_more || !part.records.is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures::{TryStreamExt as _, executor::block_on, future};
    use proptest::{collection, prelude::*};

    use super::*;

    /// A page of two from a part with records at these times.
    fn page(part: u32, times: &[u64], after: u64) -> Page {
        let later = Vec::from_iter(times.iter().copied().filter(|at| *at > after));
        let record = |at: &u64| Record {
            at: *at,
            part,
            ..Record::default()
        };
        let records = Vec::from_iter(later.iter().take(2).map(record));
        Page {
            through: records.last().map_or(after, |last| last.at),
            has_more: later.len() > 2,
            records,
            parts: 0,
        }
    }

    proptest! {
        #[test]
        fn readings_that_go_on_at_each_other_have_every_record_once_and_by_time(
            parts in collection::vec(collection::btree_set(1..40u64, 0..9), 1..5),
            limit in 1..12usize,
        ) {
            let parts = Vec::from_iter(parts.into_iter().map(Vec::from_iter));
            let mut all = Vec::from_iter((0u32..).zip(&parts).flat_map(|(part, times)| times.iter().map(move |at| (*at, part))));
            all.sort_unstable();
            let (mut read, mut position, mut has_more) = (Vec::new(), Position::default(), true);
            while has_more {
                let held = parts.clone();
                let ask = move |part: u32, after: u64, _: u32| -> Asked {
                    Box::pin(future::ready((part, Ok(page(part, &held[part as usize], after)))))
                };
                let times = (0..parts.len() as u32).map(|part| position.of_part(part)).collect();
                let batches: Vec<_> = block_on(Merge::new(ask, times, limit, false).batches().try_collect()).unwrap();
                let before = read.len();
                for batch in batches {
                    read.extend(batch.records.iter().map(|record| (record.at, record.part)));
                    (position, has_more) = (batch.position, batch.has_more);
                }
                prop_assert!(read.len() - before <= limit);
            }
            prop_assert!(read.is_sorted_by_key(|(at, _)| *at));
            read.sort_unstable();
            prop_assert_eq!(read, all);
        }
    }

    #[test]
    fn a_follower_outlasts_a_part_without_a_leader_and_then_waits_at_the_parts() {
        let has_failed = AtomicBool::new(false);
        let ask = move |part: u32, after: u64, wait: u32| -> Asked {
            let page = page(part, &[u64::from(part) + 1], after);
            if part == 0 && !has_failed.swap(true, Ordering::Relaxed) {
                return Box::pin(future::ready((part, Err(Status::unavailable("no leader")))));
            }
            if page.records.is_empty() {
                assert_eq!(wait, WAIT);
                return Box::pin(future::pending());
            }
            Box::pin(future::ready((part, Ok(page))))
        };
        let mut batches = Merge::new(ask, vec![0, 0], usize::MAX, true).batches();
        let mut times = Vec::new();
        while let Some(batch) = batches.next().now_or_never() {
            times.extend(batch.unwrap().unwrap().records.iter().map(|record| record.at));
        }
        times.sort_unstable();
        assert_eq!(times, [1, 2]);
    }

    #[test]
    fn a_follower_takes_up_the_parts_of_a_split_behind_their_ancestor() {
        let (is_split, has_failed) = (AtomicBool::new(false), AtomicBool::new(false));
        let ask = move |part: u32, after: u64, _: u32| -> Asked {
            let page = match (is_split.swap(true, Ordering::Relaxed), part) {
                (false, _) => page(0, &[1], after),
                (true, 0) if after == 3 && !has_failed.swap(true, Ordering::Relaxed) => {
                    return Box::pin(future::ready((part, Err(Status::unavailable("no leader")))));
                }
                (true, _) => Page {
                    parts: 2,
                    ..page(part, if part == 0 { &[1, 2, 3, 4, 5, 8] } else { &[6, 7] }, after)
                },
            };
            match page.records.is_empty() {
                true => Box::pin(future::pending()),
                false => Box::pin(future::ready((part, Ok(page)))),
            }
        };
        let mut batches = Merge::new(ask, vec![0], usize::MAX, true).batches();
        let mut times = Vec::new();
        while let Some(batch) = batches.next().now_or_never() {
            times.extend(batch.unwrap().unwrap().records.iter().map(|record| record.at));
        }
        assert_eq!(times, [1, 2, 3, 4, 5, 6, 7, 8]);
    }
}
