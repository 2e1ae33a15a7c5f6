//! Writing a base: the rows of one shard after the other, in objects of one size.

use std::{sync::mpsc, time::Duration};

use futures::StreamExt as _;
use heronry_cluster::{SnapshotReader, Write, encode_writes};
use tokio::time::sleep;

use crate::{
    Cluster, Head, Result, Store, bans,
    error::unavailable,
    store::{Base, OBJECT_BYTES},
};

/// How often a shard is read before the base is given up, and the pause in between.
const ATTEMPTS: (u32, Duration) = (30, Duration::from_secs(1));

struct Writer {
    cluster: Cluster,
    store: Store,
    after: Head,
    parts: u64,
    writes: Vec<u8>,
}

/// Writes the base that follows a segment. A split ends it with an error.
pub(super) async fn write(cluster: Cluster, store: Store, after: Head) -> Result<Base> {
    store.delete_bases(after.last_base + 1..after.number).await?;
    let (bans, _) = bans::all(&cluster.backups.member()?).await?;
    let mut writer = Writer {
        cluster,
        store,
        after,
        parts: 0,
        writes: Vec::new(),
    };
    writer.add(bans.iter().map(bans::write_of).collect()).await?;
    for shard in 0..writer.after.shards {
        let mut attempts = 1;
        // The rows of an attempt that has broken off are as true as any others.
        while let Err(error) = writer.add_shard(shard as u16).await {
            if attempts == ATTEMPTS.0 {
                return Err(error);
            }
            attempts += 1;
            sleep(ATTEMPTS.1).await;
        }
        if u32::from(writer.cluster.broker.shard_map()?.shards()) != writer.after.shards {
            return Err(unavailable("the shards have been split during a base"));
        }
    }
    writer.end_part().await?;
    Ok(Base {
        after: writer.after.number,
        parts: writer.parts,
        time: writer.after.time,
    })
}

impl Writer {
    async fn add_shard(&mut self, shard: u16) -> Result<()> {
        let mut chunks = self.cluster.broker.backup_shard(shard).await?;
        // The reader takes one chunk in each call.
        let (arrived, arrivals) = mpsc::channel();
        let (mut arrivals, mut reader) = (Some(arrivals), None);
        while let Some(chunk) = chunks.next().await {
            let _ = arrived.send(Ok(chunk?));
            if let Some(arrivals) = arrivals.take() {
                reader = Some(SnapshotReader::start(Box::new(arrivals.into_iter()))?.0);
            } else if let Some(reader) = &mut reader {
                let Some(rows) = reader.rows()? else { return Ok(()) };
                self.add(rows.into_iter().map(|row| Write::Put(row.key, row.value)).collect())
                    .await?;
            }
        }
        Err(unavailable(format!("the rows of shard {shard} came in part only")))
    }

    async fn add(&mut self, writes: Vec<Write>) -> Result<()> {
        if self.writes.len() >= OBJECT_BYTES {
            self.end_part().await?;
        }
        self.writes.extend_from_slice(&encode_writes(writes));
        Ok(())
    }

    async fn end_part(&mut self) -> Result<()> {
        self.store
            .put_part(&self.after, self.parts, self.writes.clone().into())
            .await?;
        self.writes.clear();
        self.parts += 1;
        Ok(())
    }
}
