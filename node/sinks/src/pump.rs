//! The pump of one sink: it gives the target batch after batch, and moves the position as far as that has confirmed.

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use heronry_broker::link::streams::{Note, What};
use heronry_mqtt::Publish;
use heronry_sinks::{
    Access, Batch, Cluster, Context, Position, Problem, Record, Rejected, Retained, Settings, Target, Written,
};
use heronry_xmpp::backoff::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

use super::{
    metrics,
    parts::{Page, Pages, Parts, Skipped, one_line},
    publishing,
};

/// The rows and the bytes after which a batch takes no further page.
const BATCH_MAX: (usize, usize) = (32_768, 8 << 20);

/// How long a batch waits for the pages of other parts.
const LINGER: Duration = Duration::from_millis(20);

/// The delays between attempts.
const DELAYS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// A target that is open and has had nothing to write for so long has no problem any more.
const CALM: Duration = Duration::from_secs(1);

/// Why a sink waits, and since when, in microseconds since the Unix epoch.
pub(super) type Trouble = Option<(String, u64)>;

/// One sink, under one definition.
#[derive(Clone)]
pub(super) struct Pump {
    pub(super) parts: Parts,
    /// `None` without a lease.
    pub(super) runner: Option<u64>,
    /// The sink's note as the first shard last had it.
    pub(super) note: watch::Sender<Option<String>>,
    pub(super) access: Access,
    pub(super) trouble: watch::Sender<Trouble>,
    /// Ends it once the batch that is under way has been committed.
    pub(super) stop: CancellationToken,
}

/// What the cluster has been told during one connection.
struct Progress {
    committed: Position,
    /// The rejections that no position has passed yet.
    rejected: Vec<Rejected>,
    /// The skipped records that no position has passed yet.
    skipped: Skipped,
    /// The parts whose position has moved.
    begun: BTreeSet<u32>,
}

impl Pump {
    /// Runs until it is stopped. After a problem it waits, and begins again at the last confirmed position.
    pub(super) async fn run(self) {
        let mut delays = Backoff::new(DELAYS.0, DELAYS.1);
        while !self.stop.is_cancelled() {
            let Err(problem) = self.attempt().await else { continue };
            metrics::failed();
            if self.trouble.borrow().is_none() {
                delays = Backoff::new(DELAYS.0, DELAYS.1);
            }
            self.report(Some(one_line(&problem.0)));
            if self
                .stop
                .run_until_cancelled(sleep(delays.next_delay()))
                .await
                .is_none()
            {
                return;
            }
        }
    }

    async fn attempt(&self) -> Result<(), Problem> {
        let Some(opened) = self.stop.run_until_cancelled(self.open()).await else {
            return Ok(());
        };
        let (mut target, position, settings) = opened?;
        if settings.retained == Some(Retained::AtConnect) && position.1.is_none() {
            self.parts.write_retained(&mut *target, &settings).await?;
        }
        self.feed(target, position, settings).await
    }

    /// Gives an open target the records after the position that it has, or else after the cluster's. While a part cannot
    /// be read, the others go on; it ends when that part is back.
    async fn feed(
        &self,
        mut target: Box<dyn Target>,
        (committed, stalled): (Position, Option<Problem>),
        settings: Arc<Settings>,
    ) -> Result<(), Problem> {
        let mut batch = Batch {
            through: committed.clone(),
            ..Batch::default()
        };
        let mut progress = Progress {
            committed,
            rejected: Vec::new(),
            skipped: Skipped::new(),
            begun: BTreeSet::new(),
        };
        if let Some(resumed) = target.resumed() {
            let start = &self.parts.definition.consumer.start.position;
            for (part, at) in &mut batch.through {
                // A target that lacks a part has none of its records, even if it is restored from before a split.
                *at = resumed
                    .through
                    .get(part)
                    .copied()
                    .unwrap_or_else(|| start.of_part(*part));
            }
            self.confirm(&mut progress, resumed).await?;
        }
        let mut pages = match target.restored_to() {
            Some(kept) => self.parts.retrying_until(&kept).read(&batch.through, &settings),
            None => self.parts.read(&batch.through, &settings),
        };
        let stalled = stalled.map(|why| one_line(&format!("only a part of its records is written: {why}")));
        let mut more_parts = std::pin::pin!(self.parts.more_than(batch.through.len()));
        if stalled.is_some() {
            self.report(stalled.clone());
        }
        // A target that keeps the last rejections has to keep those of the other parts until they are dead letters.
        let carried = Vec::from_iter(
            progress
                .rejected
                .extract_if(.., |it| !batch.through.contains_key(&it.id.part)),
        );
        loop {
            let (due, has_trouble) = (target.due(), self.trouble.borrow().is_some());
            // All of these are cancel safe.
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return Ok(()),
                () = &mut more_parts, if stalled.is_some() => return Ok(()),
                problem = target.broken() => return Err(problem),
                Some(page) = pages.next.recv() => gather(&mut batch, &mut progress, page?, &mut pages).await?,
                () = until(due) => {}
                () = sleep(CALM), if has_trouble && due.is_none() => {
                    self.report(stalled.clone().or_else(|| target.warning()));
                    continue;
                }
            }
            let began = Instant::now();
            batch.rejected.extend(carried.iter().cloned());
            let written = target.write(&batch).await?;
            batch.rejected.truncate(batch.rejected.len() - carried.len());
            metrics::written(batch.records.len(), written.rejected.len(), began.elapsed());
            metrics::records("rejected", batch.rejected.len());
            batch.records = Vec::new();
            progress.rejected.append(&mut batch.rejected);
            let is_all_confirmed = batch
                .through
                .iter()
                .all(|(part, at)| written.through.get(part) == Some(at));
            self.confirm(&mut progress, written).await?;
            if is_all_confirmed {
                self.report(stalled.clone().or_else(|| target.warning()));
            }
        }
    }

    async fn open(&self) -> Result<(Box<dyn Target>, (Position, Option<Problem>), Arc<Settings>), Problem> {
        let definition = &self.parts.definition;
        let settings = self.parts.settings()?;
        let (note, position) = (self.note(None).await?, self.parts.position().await?);
        let target = heronry_sinks::open(Context {
            domain: self.parts.domain.to_string(),
            sink: definition.sink.name.clone(),
            stream: definition.stream.name.clone(),
            stream_id: definition.stream.id,
            generation: definition.consumer.id,
            version: definition.sink.version,
            settings: settings.clone(),
            access: self.access.clone(),
            position: position.0.clone(),
            note,
            cluster: Arc::new(self.clone()),
        });
        Ok((target.await?, position, Arc::new(settings)))
    }

    /// Tells the cluster what the target has confirmed. Its position there never moves back.
    async fn confirm(&self, progress: &mut Progress, written: Written) -> Result<(), Problem> {
        let Written { mut through, rejected } = written;
        progress.rejected.extend(rejected);
        through.retain(|part, _| progress.committed.contains_key(part));
        let passed = progress
            .rejected
            .extract_if(.., |rejected| rejected.id.is_behind(&through));
        let passed = passed.collect();
        through.retain(|part, at| progress.committed.get(part).is_some_and(|committed| *committed < *at));
        let begun = progress.begun.len();
        progress.begun.extend(through.keys());
        let has_new_parts = progress.begun.len() > begun;
        self.parts
            .commit(&through, passed, &mut progress.skipped, has_new_parts)
            .await?;
        progress.committed.extend(through);
        Ok(())
    }

    /// Notes a problem or its end. The log has a line only when the sentence changes.
    fn report(&self, problem: Option<String>) {
        let (domain, sink) = (&*self.parts.domain, &self.parts.definition.sink.name);
        let former = self.trouble.borrow().clone();
        match (&problem, &former) {
            (Some(problem), former) => {
                if former.as_ref().is_none_or(|(sentence, _)| sentence != problem) {
                    tracing::warn!(domain, sink, problem, "a sink waits");
                }
            }
            (None, Some(_)) => tracing::info!(domain, sink, "a sink works again"),
            (None, None) => return,
        }
        let now = heronry_node_clock::unix_time();
        let since = former.map_or(now.as_micros() as u64, |(_, since)| since);
        self.trouble.send_replace(problem.map(|problem| (problem, since)));
    }

    /// Reads the sink's note, or replaces it.
    async fn note(&self, text: Option<String>) -> Result<String, Problem> {
        let Some(runner) = self.runner else {
            let known = self.note.borrow().clone().filter(|_| text.is_none());
            return known.ok_or_else(|| Problem("the first shard does not answer".to_owned()));
        };
        let (sink, saved) = (self.parts.definition.sink.name.clone(), text.clone());
        let answer = self.parts.ask(0, What::Note(Note { sink, runner, text })).await?;
        self.note.send_replace(saved.or_else(|| Some(answer.note.clone())));
        Ok(answer.note)
    }
}

impl Cluster for Pump {
    fn restores(&self) -> Vec<u64> {
        self.parts.definition.stream.restores.clone()
    }

    fn has_position(&self, part: u32, at: u64) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(self.parts.has_position(part, at))
    }

    fn now(&self) -> Duration {
        heronry_node_clock::unix_time()
    }

    fn parts(&self) -> usize {
        self.parts.definition.stream.parts as usize
    }

    fn has_failed(&self) -> bool {
        self.trouble.borrow().is_some()
    }

    fn newest<'a>(&'a self, after: &'a Position) -> BoxFuture<'a, Vec<Record>> {
        Box::pin(self.parts.newest(after))
    }

    fn passed<'a>(&'a self, through: &'a Position) -> BoxFuture<'a, Result<Vec<Record>, Problem>> {
        Box::pin(self.parts.passed(through))
    }

    fn has_lost_session(&self) {
        let (domain, sink) = (&*self.parts.domain, &self.parts.definition.sink.name);
        metrics::session_lost();
        tracing::warn!(
            domain,
            sink,
            "the other broker has forgotten the bridge's session: what waited in it is lost"
        );
    }

    fn save_note(&self, note: String) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move { self.note(Some(note)).await.map(drop) })
    }

    fn publish(&self, messages: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>> {
        Box::pin(async move {
            let messages = messages.into_iter().map(publishing::message).collect();
            let (domain, sink) = (self.parts.domain.to_string(), self.parts.definition.sink.name.clone());
            let refusals = self.parts.shards.publish(domain, sink, messages).await?;
            metrics::bridged(&refusals);
            let result = |refusal: String| if refusal.is_empty() { Ok(()) } else { Err(refusal) };
            Ok(refusals.into_iter().map(result).collect())
        })
    }
}

/// Fills a batch with a page and those that follow soon.
async fn gather(batch: &mut Batch, progress: &mut Progress, mut page: Page, pages: &mut Pages) -> Result<(), Problem> {
    let (deadline, mut rows, mut bytes) = (Instant::now() + LINGER, 0, 0);
    loop {
        (rows, bytes) = (rows + page.size.0, bytes + page.size.1);
        batch.through.insert(page.part, page.through);
        // A restored target gets records again that are counted already.
        if page.skipped > 0 && progress.committed.get(&page.part).is_some_and(|at| *at < page.through) {
            progress.skipped.insert((page.part, page.through), page.skipped);
        }
        batch.records.append(&mut page.records);
        batch.rejected.append(&mut page.rejected);
        if rows + batch.rejected.len() >= BATCH_MAX.0 || bytes >= BATCH_MAX.1 {
            break;
        }
        let Ok(Some(next)) = timeout_at(deadline, pages.next.recv()).await else {
            break;
        };
        page = next?;
    }
    batch.records.sort_by_key(|record| record.id);
    Ok(())
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use heronry_broker::link::{
        mqtt::Message,
        streams::{self, Answer, Era, Request, Retry, SinkDefinition, Stream},
    };
    use tokio::sync::mpsc;

    use super::*;
    use crate::Shards;
    use heronry_node_config::Config;

    /// The times in each part of a stream that was made in one shard. Part 3 descends from 1, and all from 0.
    const TIMES: [&[u64]; 4] = [&[1, 2, 3, 20], &[4, 5, 6], &[], &[7, 8]];

    /// Shards that answer with one record a page, the lower ones more slowly. They note the parts that are committed.
    #[derive(Default)]
    struct Split(Mutex<Vec<u32>>);

    impl Shards for Split {
        fn ask(&self, shard: u32, request: Request) -> BoxFuture<'_, Result<Answer, Problem>> {
            Box::pin(async move {
                sleep(Duration::from_millis(4 - u64::from(shard))).await;
                let Some(What::Read(read)) = request.what else {
                    self.0.lock().unwrap().push(shard);
                    return Ok(Answer::default());
                };
                let is_meant = |at: &&u64| **at > read.after && **at <= read.before.wrapping_sub(1);
                let mut later = TIMES[shard as usize].iter().filter(is_meant);
                let later: &mut (dyn Iterator<Item = _> + Send) = match read.before {
                    0 => &mut later,
                    _ => &mut later.rev(),
                };
                let next = later.next().map(|&at| streams::Record {
                    at,
                    part: read.part,
                    ..streams::Record::default()
                });
                if next.is_none() && read.wait > 0 {
                    return pending().await;
                }
                let page = streams::Page {
                    through: next.as_ref().map_or(read.after, |record| record.at),
                    records: Vec::from_iter(next),
                    has_more: later.next().is_some(),
                    parts: 4,
                };
                Ok(Answer {
                    page: Some(page),
                    ..Answer::default()
                })
            })
        }

        fn publish(&self, _: String, _: String, _: Vec<Message>) -> BoxFuture<'_, Result<Vec<String>, Problem>> {
            unreachable!("the target is no bridge")
        }
    }

    /// A target that may hold a position, and passes the times of its records on.
    struct Database(Option<Position>, mpsc::UnboundedSender<u64>);

    impl Target for Database {
        fn resumed(&mut self) -> Option<Written> {
            let (through, rejected) = (self.0.clone()?, Vec::new());
            Some(Written { through, rejected })
        }

        fn restored_to(&self) -> Option<Position> {
            self.0.clone()
        }

        fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Written, Problem>> {
            batch
                .records
                .iter()
                .for_each(|record| self.1.send(record.id.at).unwrap());
            let (through, rejected) = (batch.through.clone(), Vec::new());
            Box::pin(async { Ok(Written { through, rejected }) })
        }
    }

    /// A sink that tries its dead letters up to a time again; 0: none.
    fn parts(shards: Arc<Split>, retried_until: u64) -> Parts {
        let mut definition = SinkDefinition {
            stream: Stream {
                parts: 4,
                eras: vec![Era {
                    parts: 1,
                    shards: 1,
                    first: 0,
                }],
                ..Stream::default()
            },
            ..SinkDefinition::default()
        };
        "{}".clone_into(&mut definition.sink.settings);
        definition.consumer.retry = (retried_until > 0).then(|| Retry {
            since: 1,
            until: streams::Position::before(retried_until + 1),
        });
        Parts {
            shards,
            domain: "example.org".into(),
            definition: Arc::new(definition),
        }
    }

    /// The times that the target gets, and the parts that are committed, each in their order.
    async fn pumped(of_cluster: [u64; 4], of_target: Option<Position>, retried_until: u64) -> (Vec<u64>, Vec<u32>) {
        let (shards, (written, mut got)) = (Arc::new(Split::default()), mpsc::unbounded_channel());
        let pump = Pump {
            parts: parts(Arc::clone(&shards), retried_until),
            runner: Some(1),
            note: watch::Sender::new(None),
            access: crate::access(&Config::default(), false),
            trouble: watch::Sender::new(None),
            stop: CancellationToken::new(),
        };
        let target = Box::new(Database(of_target, written));
        let feeding = pump.feed(target, ((0..).zip(of_cluster).collect(), None), Arc::default());
        // The clock is paused, so this ends when nothing else can happen.
        assert!(tokio::time::timeout(Duration::from_secs(60), feeding).await.is_err());
        let commits = shards.0.lock().unwrap().clone();
        (std::iter::from_fn(|| got.try_recv().ok()).collect(), commits)
    }

    #[tokio::test(start_paused = true)]
    async fn the_parts_of_a_split_are_written_and_committed_after_their_ancestors() {
        let (mut got, commits) = pumped([0; 4], None, 0).await;
        assert_eq!(got.len(), 9, "{got:?}");
        // That record is later than the split.
        got.retain(|at| *at != 20);
        assert_eq!(got, [1, 2, 3, 4, 5, 6, 7, 8]);
        let first = |part| commits.iter().position(|other| *other == part).unwrap();
        assert!(first(0) < first(1) && first(1) < first(3), "{commits:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_database_that_is_restored_from_before_a_split_gets_all_of_the_new_parts() {
        let (mut got, _) = pumped([20, 6, 0, 8], Some(Position::from([(0, 2)])), 0).await;
        got.sort_unstable();
        assert_eq!(got, [3, 4, 5, 6, 7, 8, 20]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_database_that_is_restored_from_before_a_retry_gets_more_than_dead_letters() {
        let (mut got, _) = pumped([20, 6, 0, 8], Some(Position::from([(0, 2)])), 10).await;
        got.sort_unstable();
        assert_eq!(got, [3, 4, 5, 6, 7, 8, 20]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_passed_records_end_at_the_position() {
        let position = Position::from([(0, 3), (1, 5), (2, 0), (3, 0)]);
        let passed = parts(Arc::default(), 0).passed(&position).await.unwrap();
        assert_eq!(Vec::from_iter(passed.iter().map(|it| it.id.at)), [3, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_records_are_those_that_are_yet_to_be_written() {
        let position = Position::from([(0, 1), (1, 6), (2, 0), (3, 0)]);
        for (retried_until, expected) in [(0, &[20, 8][..]), (10, &[20])] {
            let newest = parts(Arc::default(), retried_until).newest(&position).await;
            assert_eq!(Vec::from_iter(newest.iter().map(|it| it.id.at)), expected);
        }
    }
}
