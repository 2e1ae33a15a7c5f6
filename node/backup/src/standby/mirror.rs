//! The mirror: another cluster's writes go into this one's dormant shards, and at the end those serve them.

use std::{collections::BTreeMap, time::Duration};

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::try_join_all, stream, stream::Fuse};
use heronry_broker::{
    link::streams::{Change, Changing},
    standby::{Promotion, Reading, State, Step, Writes},
    tables::{LeftOut, OnRestore, Outward, OwnSlot, Table, mqtt::SessionRow, restored_stream},
};
use heronry_cluster::{
    Key, Value, Write,
    map::{Command, SplitCommand},
};
use heronry_node_control::ShardOfMap;
use prost::Message as _;
use tokio::time::sleep;

use super::flags::Flags;
use crate::{Cluster, Error, Head, Result, bans, error::unavailable, store::OBJECT_BYTES};

/// Shards that are written or read at a time.
pub(super) const SHARDS_AT_ONCE: usize = 16;

/// How often it is looked whether a split has ended.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The tables that [`Outward`] knows.
const OUTWARD: [Table; 4] = [
    Table::StreamCatalog,
    Table::GatewayRecord,
    Table::PushRegistrations,
    Table::FederationQueue,
];

/// Writes to the shards of a cluster that follows. After an error it is of no further use.
pub struct Mirror<'c> {
    pub(super) cluster: &'c Cluster,
    /// Whether the cluster is only a step on the way to a single backup.
    is_scratch: bool,
}

impl<'c> Mirror<'c> {
    /// Gives a new cluster of one node these writes, which lead to a mark, and has it serve them without the wills of connections.
    ///
    /// # Errors
    /// Those of the writes, and when the node cannot take them.
    pub async fn load(
        cluster: &'c Cluster,
        mark: &Head,
        writes: impl Stream<Item = Result<Vec<Write>>> + Unpin,
    ) -> Result<()> {
        let mirror = Self {
            cluster,
            is_scratch: true,
        };
        cluster.enter(State::Following).await?;
        mirror.clear(&[]).await?;
        mirror.apply(mark, writes).await?;
        mirror.promote(mark, mark.at, false).await
    }

    pub(crate) const fn of_standby(cluster: &'c Cluster) -> Self {
        Self {
            cluster,
            is_scratch: false,
        }
    }

    /// The rows of the admin keys.
    pub(crate) async fn keys(&self) -> Result<Vec<Key>> {
        let mut keys = Vec::new();
        let note = |key, _| {
            keys.push(key);
            None
        };
        self.rewrite(self.cluster.shards()?[0], Some(Table::ApiKey), note)
            .await?;
        Ok(keys)
    }

    /// Deletes all bans and rows, but for the shards' state, the sessions and the audit log of operators, and these keys.
    pub(super) async fn clear(&self, own_keys: &[Key]) -> Result<()> {
        self.grow(0).await?;
        let stays = |table| {
            matches!(
                table,
                Table::Split | Table::Standby | Table::AdminSession | Table::Audit | Table::ApiKey
            )
        };
        for shard in self.cluster.shards()? {
            self.rewrite(shard, None, |key, _| deletions(&key, |table| !stays(table)))
                .await?;
        }
        let foreign = |key, _| (!own_keys.contains(&key)).then_some(Write::Delete(key));
        self.rewrite(self.cluster.shards()?[0], Some(Table::ApiKey), foreign)
            .await?;
        bans::apply(&self.cluster.backups.member()?, vec![bans::lifting()]).await
    }

    /// Commits the writes that lead to a mark. Those of one shard keep their order.
    pub(super) async fn apply(
        &self,
        mark: &Head,
        objects: impl Stream<Item = Result<Vec<Write>>> + Unpin,
    ) -> Result<()> {
        self.grow(mark.shards).await?;
        let mut objects = objects.fuse();
        while let Some(writes) = gather(&mut objects).await? {
            self.commit(writes).await?;
        }
        Ok(())
    }

    /// Has the shards serve their rows, which are those of a mark. `at` is the same in each attempt, and later than all stamps.
    pub(super) async fn promote(&self, mark: &Head, at: u64, is_rehearsal: bool) -> Result<()> {
        self.cluster.broker.announce_revocations().await?;
        let shards = self.cluster.shards()?;
        try_join_all(shards.iter().map(|shard| self.prepare(*shard, mark, at, is_rehearsal))).await?;
        let step = Step::Promote(Promotion { term: mark.term, at });
        try_join_all(shards.iter().map(|shard| self.cluster.step(*shard, Some(step.clone())))).await?;
        // A shard answers again when it has loaded its sessions.
        try_join_all(shards.iter().map(|shard| self.cluster.step(*shard, None)))
            .await
            .map(drop)
    }

    /// Deletes the copies of a split that the original had not cut, and tells its streams that they are restored.
    async fn prepare(&self, shard: ShardOfMap, mark: &Head, at: u64, is_rehearsal: bool) -> Result<()> {
        if self.cluster.step(shard, None).await?.state() != State::Following {
            return Ok(());
        }
        self.delete_copies(shard, 0).await?;
        if !self.is_scratch {
            let restored = |key: Key, row: Value| match Changing::decode(row.clone()).ok()?.change? {
                Change::PutStream(stream) if stream.copy() < at => {
                    restored_stream(&key, &row, at).map(|row| Write::Put(key, row))
                }
                _ => None,
            };
            self.rewrite(shard, Some(Table::StreamCatalog), restored).await?;
        }
        let flags = Flags::of(&self.cluster.id()?);
        for table in if mark.is_last { &Flags::TABLES[..] } else { &[] } {
            let exact = |key: Key, row: Value| flags.remove(&key, &row).map(|row| Write::Put(key, row));
            self.rewrite(shard, Some(*table), exact).await?;
        }
        for table in if is_rehearsal { &OUTWARD[..] } else { &[] } {
            let at_rest = |key: Key, row: Value| match Outward::of(&key, &row)?.at_rest {
                Some(row) => Some(Write::Put(key, row)),
                None => Some(Write::Delete(key)),
            };
            self.rewrite(shard, Some(*table), at_rest).await?;
        }
        Ok(())
    }

    /// Deletes the own slots that the shard neither uses nor passes on in a split into so many.
    async fn delete_copies(&self, shard: ShardOfMap, shards: u32) -> Result<()> {
        let map = self.cluster.broker.shard_map()?;
        let maps = [
            map.with_shards(map.founded()),
            map.with_shards(shards as u16),
            Some(map),
        ];
        let is_used = |slot: OwnSlot| maps.iter().flatten().any(|map| map.own_slot(slot.shard()) == slot);
        self.rewrite(shard, None, |key, _| {
            deletions(&key, |_| !OwnSlot::of_key(&key).is_none_or(is_used))
        })
        .await
    }

    /// Splits the shards until there are at least so many, and no split is under way.
    async fn grow(&self, shards: u32) -> Result<()> {
        let backups = &self.cluster.backups;
        loop {
            let map = backups.map()?;
            if map.split().is_none() && u32::from(map.shards_now()) < shards {
                for shard in self.cluster.shards()? {
                    self.delete_copies(shard, shards).await?;
                }
                let command = Command::Split(SplitCommand::Begin(shards));
                command
                    .evaluate(&map)
                    .map_err(|refused| Error::Unusable(refused.to_string()))?;
                backups.member()?.command(&command).await.map_err(unavailable)?;
            } else if map.split().is_none() && backups.router.shards() == map.shards_now() {
                return Ok(());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn commit(&self, mut writes: Vec<Write>) -> Result<()> {
        let bans = Vec::from_iter(writes.extract_if(.., |write| bans::is_ban(write)));
        bans::apply(&self.cluster.backups.member()?, bans).await?;
        let has_domains = writes
            .iter()
            .any(|write| Table::of_key(write.key()) == Some(Table::Domain));
        let flags = Flags::of(&self.cluster.id()?);
        let writes = Vec::from_iter(writes.into_iter().filter_map(|write| self.adapted(write, &flags)));
        self.distribute(writes).await?;
        if has_domains {
            // An edge tells a device to try later only if it knows its domain.
            self.cluster.broker.announce_revocations().await?;
        }
        Ok(())
    }

    /// A write as it holds in a cluster that may have missed the last moments of its original.
    fn adapted(&self, write: Write, flags: &Flags) -> Option<Write> {
        let Write::Put(key, mut value) = write else {
            return Some(write);
        };
        match Table::of_key(&key) {
            Some(Table::Standby) => return None,
            Some(table) if table.on_restore() == OnRestore::LeftOut(LeftOut::Tokens) => return None,
            Some(Table::MqttSession) if self.is_scratch => {
                let without_will = |row| SessionRow { will: None, ..row }.encode_to_vec().into();
                value = SessionRow::decode(value.clone()).map_or(value, without_will);
            }
            _ => {}
        }
        let value = flags.add(&key, value);
        Some(Write::Put(key, value))
    }

    /// Commits writes as they are, each in the shard of its key.
    pub(super) async fn distribute(&self, writes: Vec<Write>) -> Result<()> {
        let map = self.cluster.broker.shard_map()?;
        let by_shard = grouped(writes, |key| ShardOfMap::new(map.shard_of_key(key), &map));
        let commits = stream::iter(by_shard).map(|(shard, writes)| self.write(shard, writes));
        commits.buffer_unordered(SHARDS_AT_ONCE).try_collect::<()>().await
    }

    async fn write(&self, shard: ShardOfMap, writes: Vec<Write>) -> Result<()> {
        for batch in self.batches(writes) {
            let all = batch.into_iter().map(Into::into).collect();
            self.cluster.step(shard, Some(Step::Write(Writes { all }))).await?;
        }
        Ok(())
    }

    /// The writes in parts that each fit into an entry.
    pub(super) fn batches(&self, writes: Vec<Write>) -> Vec<Vec<Write>> {
        let bytes_max = self.cluster.backups.config.limits.import_batch_bytes;
        let (mut writes, mut batches) = (writes.into_iter().peekable(), Vec::new());
        while let Some(first) = writes.next() {
            let (mut bytes, mut batch) = (first.size(), vec![first]);
            while let Some(write) = writes.next_if(|write| bytes + write.size() <= bytes_max) {
                bytes += write.size();
                batch.push(write);
            }
            batches.push(batch);
        }
        batches
    }

    /// Commits what `change` makes of each row of a table or, without one, of the first row in each slot.
    async fn rewrite<W: IntoIterator<Item = Write>>(
        &self,
        shard: ShardOfMap,
        table: Option<Table>,
        mut change: impl FnMut(Key, Value) -> W,
    ) -> Result<()> {
        let (table, mut next) = (table.map(|table| table as u32), Some(Key::new()));
        while let Some(from) = next {
            let page = self
                .cluster
                .step(shard, Some(Step::Read(Reading { table, from })))
                .await?;
            let writes = page
                .rows
                .into_iter()
                .flat_map(|row| change(row.key, row.value.unwrap_or_default()))
                .collect();
            self.write(shard, writes).await?;
            next = page.next;
        }
        Ok(())
    }
}

/// The next writes, about as many as an object has; `None` at the end.
pub(super) async fn gather(
    objects: &mut Fuse<impl Stream<Item = Result<Vec<Write>>> + Unpin>,
) -> Result<Option<Vec<Write>>> {
    let (mut pending, mut bytes) = (Vec::new(), 0);
    while let Some(writes) = objects.try_next().await? {
        bytes += writes.iter().map(Write::size).sum::<usize>();
        pending.extend(writes);
        if bytes >= OBJECT_BYTES {
            break;
        }
    }
    Ok((!pending.is_empty()).then_some(pending))
}

/// The writes by the group of their key, each group in its order.
pub(super) fn grouped<G: Ord>(writes: Vec<Write>, group_of: impl Fn(&[u8]) -> G) -> BTreeMap<G, Vec<Write>> {
    let mut groups = BTreeMap::<G, Vec<Write>>::new();
    for write in writes {
        groups.entry(group_of(write.key())).or_default().push(write);
    }
    groups
}

/// The deletions of some tables in the slot of a key.
fn deletions(key: &[u8], goes: impl Fn(Table) -> bool) -> Vec<Write> {
    let tables = Vec::from_iter((0..u8::MAX).filter_map(Table::of_number));
    let runs = tables
        .chunk_by(|one, next| goes(*one) == goes(*next))
        .filter(|run| goes(run[0]));
    let bound = |table: u8| Key::from(vec![key[0], key[1], table]);
    runs.map(|run| Write::DeleteRange(bound(run[0] as u8), bound(run[run.len() - 1] as u8 + 1)))
        .collect()
}
