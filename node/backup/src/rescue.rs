//! Rescue: the rows of a cluster from the disks of its stopped nodes.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use heronry_broker::{
    domains::{DomainRow, DomainState},
    levels, link,
    shard::ShardMap,
    tables::Table,
};
use heronry_cluster::{
    NodeId, Position, RocksStore, ShardId, ShardLog, Store, Write,
    bans::{self as bans_of_cluster, Wanted},
    decode_batches,
    map::{ClusterMap, METADATA},
};
use heronry_node_config::Config;
use prost::Message as _;

use crate::{Error, Head, Result, bans};

/// The data directories of stopped nodes of one cluster. All functions block.
pub struct Disks {
    /// The cluster, as a mark would describe it. Its time is that of the last write.
    pub head: Head,
    /// By shard, the replica that is furthest; `None`: no disk has one.
    pub replicas: Vec<Option<Replica>>,
    map: ShardMap,
    /// The disk with the newest map.
    metadata: Arc<dyn Store>,
}

/// The rows and the log of a shard on one disk.
pub struct Replica {
    /// Whether a majority could have committed entries that none of the disks has.
    pub may_be_behind: bool,
    /// The time of its last write, in microseconds since 1970.
    pub at: u64,
    shard: ShardId,
    store: Arc<dyn Store>,
}

type Writes<'a> = Box<dyn Iterator<Item = Result<Vec<Write>>> + 'a>;

impl Disks {
    /// Opens them, and reads all that will be needed once.
    ///
    /// # Errors
    /// When one is in use, damaged, no core's, or of another cluster.
    pub fn open(directories: &[PathBuf], config: &Config) -> Result<Self> {
        let stores: Vec<_> = directories
            .iter()
            .map(|path| open(path, config))
            .collect::<Result<_>>()?;
        let (cluster, metadata) = newest_map(directories, &stores)?;
        if cluster.feature_level > levels::HIGHEST {
            return Err(Error::Newer(
                "a newer version has written the data: use that".to_owned(),
            ));
        }
        let map = ShardMap::even(cluster.shards_founded());
        let mut disks = Self {
            head: Head {
                cluster: cluster.cluster.to_string(),
                name: cluster.name.clone(),
                founded: cluster.shards_founded().into(),
                shards: cluster.shards_now().into(),
                feature_level: cluster.feature_level,
                ..Head::default()
            },
            replicas: Vec::new(),
            map: map.with_shards(cluster.shards_now()).unwrap_or(map),
            metadata,
        };
        for shard in (0..cluster.shards_now()).map(ShardId) {
            let voters = cluster.shards.get(&shard).map(|it| it.voters()).unwrap_or_default();
            let replica = disks.furthest(shard, &voters, &stores)?;
            disks.replicas.push(replica);
        }
        disks.head.at = disks
            .replicas
            .iter()
            .flatten()
            .map(|it| it.at)
            .max()
            .unwrap_or_default();
        (disks.head.time, disks.head.domains) = (disks.head.at, disks.configured_domains(config)?);
        Ok(disks)
    }

    /// All writes that give the rows. Entries that a replica has not applied count: their senders may have been answered.
    pub fn writes(&self) -> impl Iterator<Item = Result<Vec<Write>>> {
        let of_shards = self.replicas.iter().flatten().flat_map(|replica| {
            let all = replica
                .writes()
                .unwrap_or_else(|error| Box::new(std::iter::once(Err(error))));
            // A replica that has yet to apply a cut has older rows of its successors.
            let is_own = |write: &Write| self.map.shard_of_key(write.key()) == link::ShardId(replica.shard.0);
            all.map(move |writes| Ok(writes?.into_iter().filter(is_own).collect()))
        });
        of_shards.chain(std::iter::once_with(|| self.bans()))
    }

    fn furthest(
        &mut self,
        shard: ShardId,
        voters: &BTreeSet<NodeId>,
        stores: &[Arc<dyn Store>],
    ) -> Result<Option<Replica>> {
        let mut found = Vec::new();
        for store in stores {
            if store.applied(shard)?.is_some() {
                found.push((ShardLog::at_rest(Arc::clone(store), shard)?.last(), store));
            }
        }
        let absent = voters
            .iter()
            .filter(|node| found.iter().all(|(_, store)| store.node_id() != **node));
        let may_be_behind = absent.count() > voters.len() / 2;
        let Some(((term, _), store)) = found.into_iter().max_by_key(|(last, _)| *last) else {
            return Ok(None);
        };
        self.head.term = self.head.term.max(term);
        let (at, store) = (Position::of(store.export(shard)?)?.1.at.0, Arc::clone(store));
        let replica = Replica {
            may_be_behind,
            at,
            shard,
            store,
        };
        let at = replica.unapplied()?.iter().map(|batch| batch.at.0).fold(at, u64::max);
        Ok(Some(Replica { at, ..replica }))
    }

    /// The domains that have accounts and were not added by command. Those of the configuration come first, and count in any case
    /// if it has them all.
    fn configured_domains(&self, config: &Config) -> Result<Vec<String>> {
        let (mut found, mut added) = (BTreeSet::new(), BTreeSet::new());
        for writes in self.writes() {
            for write in writes? {
                match (Table::of_key(write.key()), write) {
                    (Some(Table::Account), Write::Put(key, _)) => {
                        found.extend(
                            String::from_utf8_lossy(&key[3..])
                                .split(['@', '\0'])
                                .nth(1)
                                .map(str::to_owned),
                        );
                    }
                    (Some(Table::Domain), Write::Put(_, row)) => {
                        added.extend(
                            DomainRow::decode(row)
                                .ok()
                                .filter(|row| row.state() != DomainState::NotAdded)
                                .map(|row| row.name),
                        );
                    }
                    _ => {}
                }
            }
        }
        let found = Vec::from_iter(&found - &added);
        Ok(if found.iter().all(|it| config.domains.contains(it)) {
            config.domains.clone()
        } else {
            found
        })
    }

    fn bans(&self) -> Result<Vec<Write>> {
        let (rows, mut writes, mut after) = (self.metadata.rows(METADATA), Vec::new(), None);
        loop {
            let part =
                bans_of_cluster::read(&rows, Wanted::List(after)).map_err(|error| Error::Damaged(error.to_string()))?;
            writes.extend(part.changes.iter().map(bans::write_of));
            after = part.changes.last().map(|ban| ban.network);
            if !part.more {
                return Ok(writes);
            }
        }
    }
}

impl Replica {
    fn writes(&self) -> Result<Writes<'_>> {
        let (mut reader, _) = Position::of(self.store.export(self.shard)?)?;
        let rows = std::iter::from_fn(move || reader.rows().transpose());
        let rows = rows.map(|rows| Ok(rows?.into_iter().map(|row| Write::Put(row.key, row.value)).collect()));
        Ok(Box::new(
            rows.chain(self.unapplied()?.into_iter().map(|batch| Ok(batch.writes))),
        ))
    }

    /// The log's bound is theirs.
    fn unapplied(&self) -> Result<Vec<heronry_cluster::Batch>> {
        let log = ShardLog::at_rest(Arc::clone(&self.store), self.shard)?;
        let (mut cursor, mut batches) = (log.applied()?, Vec::new());
        while let Some(mut page) = log.read(&cursor, log.last().1)? {
            cursor = page.cursors.pop().unwrap_or_default();
            batches.extend(decode_batches(page.writes)?);
        }
        Ok(batches)
    }
}

fn open(path: &Path, config: &Config) -> Result<Arc<dyn Store>> {
    if !RocksStore::is_in(path) {
        return Err(Error::Unusable(format!(
            "{} is no data directory of a node",
            path.display()
        )));
    }
    let store = RocksStore::open(path, config.limits.store_options());
    Ok(Arc::new(store.map_err(|error| {
        Error::Unusable(format!("{error}; name each stopped node once"))
    })?))
}

/// The newest map on any of the disks, and that disk.
fn newest_map(directories: &[PathBuf], stores: &[Arc<dyn Store>]) -> Result<(ClusterMap, Arc<dyn Store>)> {
    let mut maps = Vec::new();
    for store in stores {
        let version = ShardLog::at_rest(Arc::clone(store), METADATA)?.applied()?.index;
        let map =
            ClusterMap::read(&store.rows(METADATA), version).map_err(|error| Error::Damaged(error.to_string()))?;
        maps.extend(map.map(|map| (map, Arc::clone(store))));
    }
    let newest = maps.into_iter().max_by_key(|(map, _)| map.version);
    let (map, store) = newest
        .ok_or_else(|| Error::Unusable("none of these has the cluster's map: name the data of cores".to_owned()))?;
    match directories
        .iter()
        .zip(stores)
        .find(|(_, store)| !map.nodes.contains_key(&store.node_id()))
    {
        Some((path, _)) => Err(Error::Unusable(format!(
            "{} is of no node of the cluster {}",
            path.display(),
            map.cluster
        ))),
        None => Ok((map, store)),
    }
}
