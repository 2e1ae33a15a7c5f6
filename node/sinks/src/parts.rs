//! The parts of a sink's stream: reading them ahead of the target, and moving the sink's position in them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::future::{join_all, try_join_all};
use heronry_broker::link::streams::{self, Commit, Read, Request, Retry, SinkDefinition, What};
use heronry_sinks::{Position, Problem, Record, Rejected, Selected, Settings};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{Shards, lookups::Lookups, metrics};

/// Pages that are read ahead, besides one for each part. Full: the parts are not read.
const PAGES_AHEAD: usize = 4;

/// The rows and their bytes after which a page ends. Decoding and lists make more of records than a shard has counted.
const PAGE_MAX: (usize, usize) = (32_768, 4 << 20);

/// Milliseconds for which a shard holds a read while its part has no record.
const WAIT: u32 = 20_000;

/// The least time between two reads of a part that has no backlog. A busy shard then answers with larger pages.
const PACE: Duration = Duration::from_millis(100);

/// For how long a shard that does not answer is asked again before that is the sink's problem.
const PATIENCE: Duration = Duration::from_secs(10);

const TRY_AGAIN: Duration = Duration::from_millis(200);

/// Dead letters in one commit.
const REJECTED_MAX: usize = 64;

/// The latest records of each part among which a target gets witnesses, and how many it gets.
const NEWEST: (u32, usize) = (64, 8);

/// The records of each part that [`Parts::passed`] reads at most.
const PASSED: u32 = 1000;

/// Bytes of a sentence about a record or a sink. A target's own words are in it.
const SENTENCE_BYTES_MAX: usize = 512;

/// The parts of one sink.
#[derive(Clone)]
pub(super) struct Parts {
    pub(super) shards: Arc<dyn Shards>,
    pub(super) domain: Arc<str>,
    pub(super) definition: Arc<SinkDefinition>,
}

/// The next records of a part that pass the filter.
#[derive(Default)]
pub(super) struct Page {
    pub(super) part: u32,
    pub(super) records: Vec<Record>,
    /// Those for which the filter cannot be decided.
    pub(super) rejected: Vec<Rejected>,
    /// The number of those that do not pass it, or give no row.
    pub(super) skipped: usize,
    /// The time of the last record that was looked at.
    pub(super) through: u64,
    /// The rows that its records give, and about their bytes.
    pub(super) size: (usize, usize),
}

/// The numbers of skipped records, by their part and the time up to which they were read.
pub(super) type Skipped = BTreeMap<(u32, u64), usize>;

/// The pages of all parts, those of each in order. The reading ends when this is dropped.
pub(super) struct Pages {
    pub(super) next: mpsc::Receiver<Result<Page, Problem>>,
    _readers: JoinSet<()>,
}

/// For each part, the time up to which its pages are among the [`Pages`]. It is `u64::MAX` once a read has reached the
/// end, since all that precedes a successor was committed before the reading began.
type Passed = BTreeMap<u32, watch::Sender<u64>>;

impl Parts {
    pub(super) fn settings(&self) -> Result<Settings, Problem> {
        let settings = serde_json::from_str(&self.definition.sink.settings);
        settings.map_err(|_| Problem("its settings are of a newer version than its runner".to_owned()))
    }

    pub(super) fn lookups(&self, part: u32, settings: &Settings) -> Lookups<'_> {
        let stream = &self.definition.stream;
        Lookups::new(
            Box::new(|part, what| Box::pin(self.ask(part, what))),
            stream,
            part,
            settings,
        )
    }

    /// The sink's position in the parts that can be read now, and why another cannot.
    pub(super) async fn position(&self) -> Result<(Position, Option<Problem>), Problem> {
        let stream = &self.definition.stream;
        let answers = join_all(Vec::from_iter((0..stream.parts).map(|part| self.position_in(part)))).await;
        let mut position = Position::from_iter(answers.iter().flatten().copied());
        position.retain(|part, _| {
            stream
                .ancestors(*part)
                .all(|it| matches!(answers.get(it as usize), Some(Ok(_))))
        });
        match answers.into_iter().find_map(Result::err) {
            Some(problem) if position.is_empty() => Err(problem),
            problem => Ok((position, problem)),
        }
    }

    /// Waits until more than so many parts can be read.
    pub(super) async fn more_than(&self, count: usize) {
        while !self.position().await.is_ok_and(|(position, _)| position.len() > count) {
            sleep(TRY_AGAIN).await;
        }
    }

    /// Whether a part has a record or a dead letter of this time, or no earlier record that the time would pass over.
    pub(super) async fn has_position(&self, part: u32, at: u64) -> Result<bool, Problem> {
        let SinkDefinition { consumer, stream, .. } = &*self.definition;
        let last = async |dead_letters| {
            let read = Read {
                stream: stream.name.clone(),
                part,
                before: at.saturating_add(1),
                limit: 1,
                dead_letters,
                ..Read::default()
            };
            let page = self.ask(part, What::Read(read)).await?.page.unwrap_or_default();
            Ok::<_, Problem>(page.records.first().map(|record| record.at))
        };
        // A retry passes the times of records that may be deleted, and ends where a seek may have left the sink.
        Ok(consumer.retry.iter().any(|retry| at <= retry.until.of_part(part))
            || last(None).await?.is_none_or(|last| last == at)
            || last(Some(String::new())).await? == Some(at))
    }

    /// Reads all parts from a position on. A part that a split has added follows the older records of its ancestors.
    pub(super) fn read(&self, position: &Position, settings: &Arc<Settings>) -> Pages {
        let ((pages, next), mut readers) = (mpsc::channel(PAGES_AHEAD), JoinSet::new());
        let passed: Arc<Passed> = Arc::new(
            position
                .iter()
                .map(|(part, at)| (*part, watch::Sender::new(*at)))
                .collect(),
        );
        for (&part, &after) in position {
            let (parts, settings, pages, passed) = (self.clone(), Arc::clone(settings), pages.clone(), passed.clone());
            readers.spawn(async move {
                if let Err(problem) = parts.read_part(part, after, &settings, (&pages, &passed)).await {
                    let _ = pages.send(Err(problem)).await;
                }
            });
        }
        Pages {
            next,
            _readers: readers,
        }
    }

    /// The same parts, where a retry ends at a position if not earlier.
    pub(super) fn retrying_until(&self, position: &Position) -> Self {
        let mut definition = SinkDefinition::clone(&self.definition);
        if let Some(Retry { until, .. }) = &mut definition.consumer.retry {
            let ends = position.iter().map(|(part, at)| (*part, until.of_part(*part).min(*at)));
            let parts = ends.collect();
            *until = streams::Position { at: 0, parts };
        }
        Self {
            definition: Arc::new(definition),
            ..self.clone()
        }
    }

    /// See [`Cluster::newest`](heronry_sinks::Cluster::newest). The latest of each topic come first.
    pub(super) async fn newest(&self, after: &Position) -> Vec<Record> {
        let SinkDefinition { stream, consumer, .. } = &*self.definition;
        let Ok(settings) = self.settings() else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for (&part, &after) in after.range(..stream.parts) {
            let page = self.page_before(part, u64::MAX, NEWEST.0).await;
            let after = after.max(consumer.retry.as_ref().map_or(0, |retry| retry.until.of_part(part)));
            let records = page.unwrap_or_default().into_iter();
            found
                .extend(records.filter(|it| it.id.at > after && matches!(settings.select(it), Ok(Selected::Rows(..)))));
            found.sort_by_key(|it| Reverse(it.id));
            let mut topics = HashSet::new();
            let (firsts, others): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| topics.insert(it.topic.clone()));
            found = firsts.into_iter().chain(others).take(NEWEST.1).collect();
        }
        found
    }

    /// See [`Cluster::passed`](heronry_sinks::Cluster::passed).
    pub(super) async fn passed(&self, through: &Position) -> Result<Vec<Record>, Problem> {
        let mut found = Vec::new();
        for (&part, &at) in through.range(..self.definition.stream.parts) {
            found.extend(self.page_before(part, at.saturating_add(1), PASSED).await?);
        }
        found.sort_by_key(|it| it.id);
        Ok(found)
    }

    /// At most `limit` records of the sink's topics from before a time, the latest first.
    async fn page_before(&self, part: u32, before: u64, limit: u32) -> Result<Vec<Record>, Problem> {
        let read = Read {
            stream: self.definition.stream.name.clone(),
            part,
            before,
            limit,
            topics: self.definition.consumer.topics.clone(),
            ..Read::default()
        };
        let (page, policy_version) = self.page(read).await?;
        let mut lookups = self.lookups(part, &self.settings()?);
        lookups.complete(page.records, policy_version).await
    }

    /// A page, with the version of its shard's policy.
    async fn page(&self, read: Read) -> Result<(streams::Page, u64), Problem> {
        let answer = self.ask(read.part, What::Read(read)).await?;
        Ok((answer.page.unwrap_or_default(), answer.policy_version))
    }

    /// Moves the position in some parts, and makes dead letters of the rejected records that it passes. It takes the
    /// counts that it passes out of `skipped`. With `ancestors_first` no crash repeats an ancestor's records without
    /// the later ones of its successors.
    pub(super) async fn commit(
        &self,
        through: &Position,
        rejected: Vec<Rejected>,
        skipped: &mut Skipped,
        ancestors_first: bool,
    ) -> Result<(), Problem> {
        let mut by_part = BTreeMap::<u32, BTreeMap<u64, String>>::new();
        for Rejected { id, reason } in rejected {
            by_part.entry(id.part).or_default().insert(id.at, one_line(&reason));
        }
        let mut waves = BTreeMap::<usize, Vec<_>>::new();
        for (&part, &through) in through {
            let wave = usize::from(ancestors_first) * self.definition.stream.ancestors(part).count();
            let passed = skipped.extract_if((part, 0)..=(part, through), |_, _| true);
            let count = passed.map(|(_, count)| count as u64).sum();
            let commit = self.commit_part(part, through, by_part.remove(&part).unwrap_or_default(), count);
            waves.entry(wave).or_default().push(commit);
        }
        for commits in waves.into_values() {
            try_join_all(commits).await?;
        }
        Ok(())
    }

    async fn position_in(&self, part: u32) -> Result<(u32, u64), Problem> {
        // Figures do not say whether the shard has heard of the last seek. A commit is refused until it has.
        self.commit_part(part, 0, BTreeMap::new(), 0).await?;
        let SinkDefinition { sink, stream, .. } = &*self.definition;
        let figures = self.ask(part, What::Figures(stream.name.clone())).await?.figures;
        let mut consumers = figures
            .into_iter()
            .filter(|it| it.part == part)
            .flat_map(|it| it.consumers);
        let own = consumers.find(|consumer| consumer.name == sink.name);
        let own = own.ok_or_else(|| Problem(format!("part {part} of the stream does not know the sink yet")))?;
        Ok((part, own.position))
    }

    async fn read_part(
        &self,
        part: u32,
        mut after: u64,
        settings: &Settings,
        (pages, passed): (&mpsc::Sender<Result<Page, Problem>>, &Passed),
    ) -> Result<(), Problem> {
        let mut ancestors = Vec::from_iter(self.definition.stream.ancestors(part));
        let (mut has_ended, mut letters_after, mut lookups) = (false, 0, self.lookups(part, settings));
        loop {
            let read = Read {
                stream: self.definition.stream.name.clone(),
                part,
                after,
                wait: if has_ended { WAIT } else { 0 },
                topics: self.definition.consumer.topics.clone(),
                ..Read::default()
            };
            let (page, policy_version) = match &self.definition.consumer.retry {
                Some(retry) if after < retry.until.of_part(part) => {
                    self.given_up(read, retry, &mut letters_after).await?
                }
                _ => self.page(read).await?,
            };
            let (next, through) = (Instant::now() + PACE, page.through);
            if let Some(first) = page.records.first() {
                for ancestor in std::mem::take(&mut ancestors)
                    .iter()
                    .filter_map(|part| passed.get(part))
                {
                    // The sender outlives this task.
                    let _ = ancestor.subscribe().wait_for(|passed| *passed >= first.at).await;
                }
            }
            let mut records = lookups.complete(page.records, policy_version).await?.into_iter();
            while through > after {
                let selected = Page::of(part, &mut records, through, settings).await;
                after = selected.through;
                if pages.send(Ok(selected)).await.is_err() {
                    return Ok(());
                }
            }
            has_ended |= !page.has_more;
            if let Some(own) = passed.get(&part) {
                own.send_replace(if has_ended { u64::MAX } else { after });
            }
            if !page.has_more {
                sleep_until(next).await;
            }
        }
    }

    /// The page for a read, with only the records that a retry is for. Their dead letters are in the same order.
    async fn given_up(
        &self,
        read: Read,
        retry: &Retry,
        letters_after: &mut u64,
    ) -> Result<(streams::Page, u64), Problem> {
        let (after, until) = (read.after, retry.until.of_part(read.part));
        let letters = Read {
            after: *letters_after,
            dead_letters: Some(self.definition.sink.name.clone()),
            ..read
        };
        let (mut page, policy_version) = self.page(letters).await?;
        let mut last = after;
        page.records.retain_mut(|record| {
            let Some(letter) = record.dead_letter.take() else {
                return false;
            };
            // Older programs name no generation.
            let is_meant = letter.generation == retry.since || (letter.generation == 0 && record.at > retry.since);
            let is_next = is_meant && (last + 1..=until).contains(&letter.original_at);
            if is_next {
                (record.at, last) = (letter.original_at, letter.original_at);
            }
            is_next
        });
        *letters_after = page.through;
        (page.through, page.has_more) = (if page.has_more { last } else { until }, true);
        Ok((page, policy_version))
    }

    async fn commit_part(
        &self,
        part: u32,
        through: u64,
        rejected: BTreeMap<u64, String>,
        skipped: u64,
    ) -> Result<(), Problem> {
        let consumer = &self.definition.consumer;
        let mut left = rejected.into_iter();
        loop {
            let rejected = left.by_ref().take(REJECTED_MAX);
            let rejected: Vec<_> = rejected.map(|(at, reason)| streams::Rejected { at, reason }).collect();
            let is_last = left.len() == 0;
            let commit = Commit {
                consumer: consumer.into(),
                id: consumer.id,
                part,
                through: rejected.last().filter(|_| !is_last).map_or(through, |last| last.at),
                rejected,
                skipped: if is_last { skipped } else { 0 },
            };
            self.ask(part, What::Commit(commit)).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Asks the shard of a part, through a failover. A refusal is a problem at once.
    pub(super) async fn ask(&self, part: u32, what: What) -> Result<streams::Answer, Problem> {
        let (domain, mut failed_at) = (self.domain.to_string(), None);
        let request = Request {
            domain,
            what: Some(what),
        };
        // The lease of an older first shard has no era, and the node then takes the remainder.
        let shard = self.definition.stream.shard_of(part, u16::MAX);
        loop {
            match self.shards.ask(shard.0.into(), request.clone()).await {
                Ok(streams::Answer {
                    refusal: Some(refusal), ..
                }) => return Err(Problem(refusal.sentence)),
                Err(_) if failed_at.get_or_insert_with(Instant::now).elapsed() < PATIENCE => sleep(TRY_AGAIN).await,
                result => return result,
            }
        }
    }
}

impl Page {
    /// Takes as many records as fit. `through` is the time up to which all of them were read.
    async fn of(part: u32, records: &mut std::vec::IntoIter<Record>, through: u64, settings: &Settings) -> Self {
        let mut page = Self::default();
        (page.part, page.through) = (part, through);
        for record in records {
            let id = record.id;
            if record.decoder.is_some() {
                // Unpacking may take milliseconds, and the runner's leases are renewed on the same threads.
                tokio::task::yield_now().await;
            }
            match settings.select(&record) {
                Ok(Selected::Rows(rows, bytes)) => {
                    page.size = (page.size.0 + rows, page.size.1 + bytes);
                    page.records.push(record);
                }
                Ok(Selected::Unmet(_) | Selected::Empty) => page.skipped += 1,
                Err(reason) => page.rejected.push(Rejected { id, reason }),
            }
            if page.size.0 >= PAGE_MAX.0 || page.size.1 >= PAGE_MAX.1 {
                page.through = id.at;
                break;
            }
        }
        metrics::records("skipped", page.skipped);
        page
    }
}

/// The beginning of a sentence, without control characters.
pub(super) fn one_line(sentence: &str) -> String {
    let beginning = &sentence[..sentence.floor_char_boundary(SENTENCE_BYTES_MAX)];
    beginning.replace(char::is_control, " ")
}
