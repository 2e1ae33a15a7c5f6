//! Test support: records, settings, and a cluster in memory.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use heronry_mqtt::Publish;

use crate::{Access, Batch, Cluster, Context, Position, Problem, Record, RecordId, Settings, Target, Written};

/// A cluster that keeps what it is given.
#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) note: Mutex<String>,
    pub(crate) published: Mutex<Vec<Publish>>,
    pub(crate) restores: Vec<u64>,
    /// The times of records that only a copy of its data has.
    pub(crate) foreign: Vec<u64>,
    pub(crate) lost_sessions: Mutex<usize>,
    pub(crate) has_failed: Mutex<bool>,
    pub(crate) newest: Mutex<Vec<Record>>,
    pub(crate) passed: Mutex<Vec<Record>>,
}

impl Cluster for Memory {
    fn restores(&self) -> Vec<u64> {
        self.restores.clone()
    }

    fn has_position(&self, _: u32, at: u64) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async move { Ok(!self.foreign.contains(&at)) })
    }

    fn has_failed(&self) -> bool {
        *self.has_failed.lock().unwrap()
    }

    fn newest<'a>(&'a self, after: &'a Position) -> BoxFuture<'a, Vec<Record>> {
        let mut newest = self.newest.lock().unwrap().clone();
        newest.retain(|record| !record.id.is_behind(after));
        Box::pin(async { newest })
    }

    fn passed<'a>(&'a self, through: &'a Position) -> BoxFuture<'a, Result<Vec<Record>, Problem>> {
        let all = self.passed.lock().unwrap();
        let passed = &all[..all.partition_point(|record| record.id.is_behind(through))];
        let page = passed[passed.len().saturating_sub(1000)..].to_vec();
        Box::pin(async { Ok(page) })
    }

    fn has_lost_session(&self) {
        *self.lost_sessions.lock().unwrap() += 1;
    }

    fn save_note(&self, note: String) -> BoxFuture<'_, Result<(), Problem>> {
        *self.note.lock().unwrap() = note;
        Box::pin(async { Ok(()) })
    }

    fn publish(&self, messages: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>> {
        let results = vec![Ok(()); messages.len()];
        self.published.lock().unwrap().extend(messages);
        Box::pin(async { Ok(results) })
    }
}

/// A record of part 0.
pub(crate) fn record(at: u64, topic: &str, payload: impl AsRef<[u8]>) -> Record {
    Record {
        id: RecordId { at, part: 0 },
        topic: topic.to_owned(),
        publisher: "fleet@localhost/c1".to_owned(),
        payload: payload.as_ref().to_vec().into(),
        qos: 1,
        ..Record::default()
    }
}

/// A batch that ends with its records.
pub(crate) fn batch(records: impl IntoIterator<Item = Record>) -> Batch {
    let records: Vec<_> = records.into_iter().collect();
    let through = records.iter().map(|record| (record.id.part, record.id.at)).collect();
    Batch {
        records,
        through,
        ..Batch::default()
    }
}

pub(crate) fn settings(json: serde_json::Value) -> Settings {
    serde_json::from_value(json).unwrap()
}

pub(crate) fn access(is_trusted: bool) -> Access {
    Access {
        is_trusted,
        callbacks: Arc::default(),
        read_file: |path, _| std::fs::read_to_string(path),
    }
}

/// A trusted sink at the beginning of a stream with one part.
pub(crate) fn context(settings: Settings, cluster: &Arc<Memory>) -> Context {
    Context {
        domain: "localhost".to_owned(),
        sink: "out".to_owned(),
        stream: "readings".to_owned(),
        stream_id: 1,
        generation: 1,
        version: 1,
        settings,
        access: access(true),
        position: Position::from([(0, 0)]),
        note: cluster.note.lock().unwrap().clone(),
        cluster: Arc::<Memory>::clone(cluster),
    }
}

/// Writes the last batch of a stream, and waits for what the target holds back.
pub(crate) async fn settle(target: &mut dyn Target, batch: &Batch) -> Result<Written, Problem> {
    let mut written = target.write(batch).await?;
    if let Some(due) = target.due() {
        tokio::time::sleep_until(due).await;
        let through = batch.through.clone();
        let later = target
            .write(&Batch {
                through,
                ..Batch::default()
            })
            .await?;
        written.through.extend(later.through);
        written.rejected.extend(later.rejected);
    }
    Ok(written)
}

/// Has an original, its restored copy and an unrelated cluster write in turns, and checks who is warned.
pub(crate) async fn two_writers_are_reported(sink: impl Fn(&Arc<Memory>) -> Context) {
    let mut at = 0;
    let mut is_warned = async |target: &mut Box<dyn Target>| {
        at += 20;
        let records = (at..at + 20).map(|at| record(at, "a", at.to_string()));
        assert!(!target.write(&batch(records)).await.unwrap().through.is_empty());
        target.warning().is_some()
    };
    let mut original = crate::open(sink(&Arc::default())).await.unwrap();
    assert!(!is_warned(&mut original).await && !is_warned(&mut original).await);

    let restores = vec![crate::writers::now()];
    let mut copy = crate::open(sink(&Arc::new(Memory {
        restores,
        ..Memory::default()
    })))
    .await
    .unwrap();
    assert!(
        !is_warned(&mut copy).await && !is_warned(&mut copy).await,
        "the original may be gone"
    );
    assert!(is_warned(&mut original).await && is_warned(&mut copy).await);

    let mut unrelated = crate::open(Context {
        stream_id: 2,
        ..sink(&Arc::default())
    })
    .await
    .unwrap();
    assert!(!is_warned(&mut unrelated).await && is_warned(&mut copy).await && !is_warned(&mut unrelated).await);
}
