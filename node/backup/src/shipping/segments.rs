//! Writing segments: the entries up to a mark, and the first segment of a series.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use heronry_cluster::{NodeId, ShardId, decode_batches, encode_writes};
use heronry_node_clock::micros;
use heronry_proto::backup::{LogCursor, LogPage};

use super::{Shipper, marking::Mark};
use crate::{
    Error, Head, Result, Store, bans,
    error::unavailable,
    questions::{Question, Reading},
    store::{OBJECT_BYTES, Pause},
};

/// Shards whose logs are read at a time.
const READS_MAX: usize = 16;

/// A mark that is later than its interval by more than this ends a [`Pause`].
const LATE_MAX: Duration = Duration::from_secs(5);

impl Shipper<'_> {
    /// Begins a series where the logs are now. Its base is still to be written.
    pub(super) async fn begin_series(&mut self) -> Result<()> {
        let backups = &self.cluster.backups;
        let (map, mut head) = (backups.map()?, self.head.next_series(backups.now()));
        for shard in 0..map.shards_now().into() {
            let reply = backups.ask(backups.leader(shard)?, Question::Applied(shard)).await?;
            head.cursors.extend(reply.page.unwrap_or_default().cursors);
        }
        (head.bans, head.shards) = (map.bans, map.shards_now().into());
        (self.base, self.whole_base) = (None, None);
        self.append(head, Vec::new()).await
    }

    /// Refuses a store that overwrites an object which should only be created: nothing would be fenced there.
    pub(super) async fn try_conditional_write(&mut self) -> Result<()> {
        // A further attempt writes the same segment again, or a refused store would fill up.
        if self.tried != Some(self.head.number) {
            self.append(self.head.next(), Vec::new()).await?;
            self.tried = Some(self.head.number);
        }
        match self.store.append(&self.head, Bytes::new()).await {
            Err(Error::Overtaken) => Ok(()),
            Err(error) => Err(error),
            Ok(()) => Err(Store::lacks_conditions("ignores")),
        }
    }

    /// Writes all entries before a mark. `false`: some are gone, or are not those of the series.
    pub(super) async fn ship(&mut self, mark: &Mark) -> Result<bool> {
        let (mut head, mut writes) = (self.head.next(), Vec::new());
        let current_until = self.marked.max(head.time);
        let late_before = mark
            .time
            .saturating_sub(micros(self.cluster.backups.config.backup.mark_interval + LATE_MAX));
        let is_late = head.base.is_some() && current_until < late_before;
        // Bans and the writes of an attempt that has broken off have no known time.
        let is_changed = head.last_change > head.reach || self.cluster.backups.map()?.bans > head.bans;
        let mut first_change = if is_changed { 0 } else { u64::MAX };
        loop {
            // A successor has a cursor only when its parent is read up to the cut.
            let behind = head.cursors.iter().filter_map(|cursor| {
                let (leader, note) = mark.shards.get(cursor.shard as usize)?;
                (cursor.index < note.index).then_some((*leader, *cursor, note.index))
            });
            let behind = Vec::from_iter(behind.take(READS_MAX));
            if behind.is_empty() {
                break;
            }
            let reads = Vec::from_iter(
                behind
                    .into_iter()
                    .map(|(leader, after, upto)| self.read(leader, after, upto)),
            );
            for page in try_join_all(reads).await? {
                let Some(page) = page else { return Ok(false) };
                writes.extend_from_slice(&page.writes);
                if is_late {
                    let batches = decode_batches(page.writes)?
                        .into_iter()
                        .filter(|batch| !batch.writes.is_empty());
                    first_change = batches.fold(first_change, |first, batch| first.min(batch.at.0));
                }
                for cursor in page.cursors {
                    match head.cursors.binary_search_by_key(&cursor.shard, |it| it.shard) {
                        Ok(place) => head.cursors[place] = cursor,
                        Err(place) => head.cursors.insert(place, cursor),
                    }
                }
            }
            if writes.len() >= OBJECT_BYTES {
                self.append(head, std::mem::take(&mut writes)).await?;
                head = self.head.next();
            }
        }
        if !mark.is_shipped(&head) {
            return Ok(false);
        }
        if self.cluster.backups.map()?.bans > head.bans {
            let (changes, number) = bans::since(&self.cluster.backups.member()?, head.bans).await?;
            writes.extend_from_slice(&encode_writes(changes));
            head.bans = number;
        }
        // Marks have whole milliseconds.
        let from = current_until.max(first_change / 1000 * 1000);
        if is_late && from < late_before {
            head.pause = Some(Pause {
                mark: head.reach,
                from,
                until: mark.time,
            });
            (head.gap_from, head.gap_until) = (from, mark.time);
        }
        self.note_mark(&mut head, mark);
        self.append(head, writes).await?;
        self.whole_base = None;
        Ok(true)
    }

    /// Writes the next segment, with what the cluster is now.
    pub(super) async fn append(&mut self, mut head: Head, writes: Vec<u8>) -> Result<()> {
        let (backups, map) = (&self.cluster.backups, self.cluster.backups.map()?);
        (head.name, head.domains) = (map.name.clone(), backups.config.domains.clone());
        (head.founded, head.feature_level) = (map.shards_founded().into(), map.feature_level);
        head.secrets = self.secrets.clone().unwrap_or(head.secrets);
        if !writes.is_empty() {
            head.last_change = head.number;
        }
        self.attempted.clone_from(&head);
        self.store.append(&head, writes.into()).await?;
        (self.head, self.checked) = (head, Some(tokio::time::Instant::now()));
        Ok(())
    }

    fn note_mark(&self, head: &mut Head, mark: &Mark) {
        (head.time, head.shards) = (head.time.max(mark.time), mark.shards.len() as u32);
        for (_, note) in &mark.shards {
            (head.term, head.at) = (head.term.max(note.term), head.at.max(note.at));
        }
        if head.base.is_none() && self.whole_base.is_some() && head.gap_from > 0 {
            head.gap_until = head.time;
        }
        head.base = self.whole_base.or(head.base);
        if let Some(base) = head.base {
            (head.reach, head.reach_time, head.last_base) = (head.number, head.time, base.after);
            head.is_last = self.is_fenced;
        }
    }

    /// A page from the leader or, if that has begun with a later snapshot, from another replica.
    async fn read(&self, leader: NodeId, after: LogCursor, upto: u64) -> Result<Option<LogPage>> {
        let (backups, question) = (&self.cluster.backups, Question::Read(Reading { after, upto }));
        let mut page = backups.ask(leader, question.clone()).await?.page;
        let map = backups.map()?;
        let placement = map.shards.get(&ShardId(after.shard as u16));
        for node in placement.ok_or_else(|| unavailable("the map lacks a shard"))?.voters() {
            if page.is_none() && node != leader {
                page = backups.ask(node, question.clone()).await.unwrap_or_default().page;
            }
        }
        Ok(page)
    }
}
