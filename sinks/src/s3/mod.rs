//! The S3 target: compressed JSON lines, in a folder for each hour. Each record is in one object.
//!
//! Records are gathered in memory. Before their objects are uploaded, the sink's note gets a [`Plan`]: where they end,
//! and the number in their names. A runner that finds a plan gathers exactly those records again and uploads them under
//! the same names. So it does not matter which uploads of its predecessor have arrived, or still do.

mod bucket;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    time::Duration,
};

use chrono::{DateTime, Timelike as _};
use flate2::{Compression, write::GzEncoder};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::bucket::Bucket;
use crate::{
    Access, Batch, Context, Position, Problem, Record, Rejected, Settings,
    kinds::Kind,
    lines::JsonLines,
    verdict::{Answers, Transport},
    writers::{self, Writers},
};

const OBJECT_BYTES: usize = 32 << 20;
const OBJECT_BYTES_MAX: usize = 256 << 20;
const OBJECT_WAIT: Duration = Duration::from_secs(60);
const OBJECT_WAIT_MAX: Duration = Duration::from_secs(3600);

/// What a rejected record counts towards the size: the runner keeps its reason until the objects are written.
const REJECTED_BYTES: usize = 1024;

const HOUR_MICROS: u64 = 3_600_000_000;

pub(crate) const KIND: Kind = Kind {
    schemes: &["s3"],
    settings: &[
        "columns",
        "each",
        "endpoint",
        "region",
        "access_key",
        "secret_key",
        "object_size",
        "object_wait",
    ],
    check,
    open: |context| Box::pin(open(context)),
    preview: |settings, reading| JsonLines::of(settings).line(reading).map(Some),
    probe: |context| Box::pin(async move { Bucket::open(context.clone()).await.map(|_| context.settings) }),
};

/// The sink's note.
#[derive(Default, Serialize, Deserialize)]
struct Note {
    /// After a seek the rest does not hold: records are to be written again, or not at all.
    generation: u64,
    /// The records up to here are in objects. The runner's position may be behind it, in some parts or in all.
    uploaded: Position,
    /// The number in the names of the latest objects: when they were planned, in microseconds.
    number: u64,
    plan: Option<Plan>,
}

/// Objects that may or may not have been uploaded: one for each hour of the records after [`Note::uploaded`].
#[derive(Serialize, Deserialize)]
struct Plan {
    through: Position,
}

/// The records that wait for their objects.
#[derive(Default)]
struct Gathered {
    /// Lines, by the hour since the Unix epoch.
    hours: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
    due: Option<Instant>,
}

struct S3 {
    context: Context,
    bucket: Bucket,
    lines: JsonLines,
    note: Note,
    gathered: Gathered,
    /// Records behind the end of a plan have been left out, so the runner has to read them again.
    has_left_out: bool,
    writers: Writers,
}

fn check(settings: &Settings, access: &Access) -> Result<Vec<String>, String> {
    if settings.object_size.is_some_and(|size| size.0 > OBJECT_BYTES_MAX) {
        return Err("`object_size` is at most 256MiB, since the lines are kept in memory".to_owned());
    }
    if settings.object_wait.is_some_and(|wait| wait.0 > OBJECT_WAIT_MAX) {
        return Err("`object_wait` is at most 1h".to_owned());
    }
    Ok(bucket::check(settings, access)?.into_iter().collect())
}

async fn open(context: Context) -> Result<Box<dyn Transport>, Problem> {
    let mut note: Note = serde_json::from_str(&context.note).unwrap_or_default();
    if note.generation != context.generation {
        (note.generation, note.uploaded, note.plan) = (context.generation, Position::new(), None);
    }
    Ok(Box::new(S3 {
        bucket: Bucket::open(context.clone()).await?,
        lines: JsonLines::of(&context.settings),
        writers: Writers::of(&context),
        context,
        note,
        gathered: Gathered::default(),
        has_left_out: false,
    }))
}

impl Transport for S3 {
    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>> {
        Box::pin(async move {
            answers
                .rejected
                .extend(batch.records.iter().filter_map(|record| self.gather(record)));
            let through = match self.note.plan.as_ref().map(|plan| plan.through.clone()) {
                Some(planned) => self.make_up_for(planned, &batch.through).await?,
                None if self.gathered.hours.is_empty() => {
                    self.gathered = Gathered::default();
                    batch.through.clone()
                }
                None if self.is_ripe() => self.plan_and_upload(&batch.through).await?,
                None => Position::new(),
            };
            if self.has_left_out && self.note.plan.is_none() {
                answers.reached = through;
                let sentence = "an interrupted upload is complete now, and the sink reads on from there";
                return Err(Problem(sentence.to_owned()));
            }
            Ok(through)
        })
    }

    fn due(&self) -> Option<Instant> {
        self.gathered.due.filter(|_| self.note.plan.is_none())
    }

    fn warning(&self) -> Option<String> {
        self.writers.warning()
    }
}

impl S3 {
    /// Keeps the lines of a record, unless it is in an object already or belongs into a later one.
    fn gather(&mut self, record: &Record) -> Option<Rejected> {
        let (id, gathered) = (record.id, &mut self.gathered);
        if self.note.plan.as_ref().is_some_and(|plan| !id.is_behind(&plan.through)) {
            self.has_left_out = true;
            return None;
        }
        match self.context.settings.rows(record, |it| self.lines.line(it)) {
            Ok(_) if id.is_behind(&self.note.uploaded) => None,
            Ok(rows) => {
                let lines = gathered.hours.entry(record.time() / HOUR_MICROS).or_default();
                for line in rows {
                    lines.extend_from_slice(line.as_bytes());
                    lines.push(b'\n');
                    gathered.bytes += line.len() + 1;
                }
                let wait = self.context.settings.object_wait.map_or(OBJECT_WAIT, |wait| wait.0);
                gathered.due.get_or_insert_with(|| Instant::now() + wait);
                None
            }
            Err(reason) => {
                gathered.bytes += REJECTED_BYTES;
                Some(Rejected { id, reason })
            }
        }
    }

    fn is_ripe(&self) -> bool {
        let bytes_max = self.context.settings.object_size.map_or(OBJECT_BYTES, |size| size.0);
        self.gathered.bytes >= bytes_max || self.gathered.due.is_some_and(|due| due <= Instant::now())
    }

    /// Uploads what is gathered, and returns the position that is confirmed by it.
    async fn plan_and_upload(&mut self, read: &Position) -> Result<Position, Problem> {
        let mut through = self.note.uploaded.clone();
        for (part, at) in read {
            let end = through.entry(*part).or_default();
            *end = (*end).max(*at);
        }
        if let Some(&hour) = self.gathered.hours.keys().last()
            && let Some(mark) = self.bucket.latest_mark(&self.name(hour)).await
        {
            self.writers.found(&self.context, &mark);
        }
        let now = writers::now();
        (self.note.number, self.note.plan) = (now.max(self.note.number + 1), Some(Plan { through }));
        self.save_note().await?;
        self.upload(false).await?;
        Ok(read.clone())
    }

    /// Carries out the plan of a predecessor once all its records have been read, and returns what is confirmed.
    async fn make_up_for(&mut self, planned: Position, read: &Position) -> Result<Position, Problem> {
        if (planned.iter()).any(|(part, end)| read.get(part).is_none_or(|at| at < end)) {
            return Ok(Position::new());
        }
        self.upload(true).await?;
        Ok(planned)
    }

    /// Carries out the plan. An object that is there stays: retention may have deleted some of its records since.
    async fn upload(&mut self, is_repeat: bool) -> Result<(), Problem> {
        for (hour, lines) in std::mem::take(&mut self.gathered).hours {
            let name = self.name(hour);
            let compressed = tokio::task::spawn_blocking(move || compress(&lines)).await;
            let compressed = compressed.unwrap_or_else(|error| Err(error.into()));
            let compressed = compressed.map_err(|error| Problem(format!("an object cannot be compressed: {error}")))?;
            self.bucket.put(&name, compressed, is_repeat).await?;
        }
        if let Some(plan) = self.note.plan.take() {
            self.note.uploaded = plan.through;
        }
        self.save_note().await
    }

    /// The folders are named as Hive's partitions, which query engines read as columns.
    fn name(&self, hour: u64) -> String {
        let time = DateTime::from_timestamp_micros((hour * HOUR_MICROS).cast_signed()).unwrap_or_default();
        let (date, hour, sink, number) = (time.date_naive(), time.hour(), &self.context.sink, self.note.number);
        format!("date={date}/hour={hour:02}/{sink}-{number}.jsonl.gz")
    }

    fn save_note(&self) -> BoxFuture<'_, Result<(), Problem>> {
        let note = serde_json::to_string(&self.note).unwrap_or_default();
        self.context.cluster.save_note(note)
    }
}

fn compress(lines: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(lines)?;
    encoder.finish()
}
