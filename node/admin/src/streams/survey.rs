//! The survey of streams, consumers and sinks: their settings, with the figures of all parts summed.

use std::{collections::HashMap, time::Duration};

use futures::future::join_all;
use heronry_broker::{
    link::{
        ShardId,
        streams::{Catalog, Consumer, LEASE, PartFigures, Position, Repeats, Stream, What},
    },
    policy::FIRST_SHARD,
};
use heronry_node_clock::{micros, unix_micros};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::Status;

use super::{ConsumerSettings, SinkSettings, StreamSettings, missing};
use crate::{
    Role,
    api::{Time, non_empty},
    service::AdminService,
};

/// How long the figures of a shard are waited for. A list is wanted most when something has failed.
const FIGURES_PATIENCE: Duration = Duration::from_secs(2);

/// The problem of a sink that no runner has taken, unless it is new.
const NO_RUNNER: &str =
    "no process runs it: if that stays so, see `sinks.run` of the nodes, or start `heronry sink run`";

/// The problem of a sink that is paused.
const PAUSED: &str = "it is paused: `heronry sink resume` lets it go on";

/// What some domains have, each list in the order of the domains and names.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    /// The streams.
    pub streams: Vec<StreamState>,
    /// Their consumers.
    pub consumers: Vec<ConsumerState>,
    /// Their sinks.
    pub sinks: Vec<SinkState>,
}

/// A stream, with what it has.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Stream")]
pub struct StreamState {
    /// Its domain.
    pub domain: String,
    /// Its settings.
    #[serde(flatten)]
    pub settings: StreamSettings,
    /// The records that it has.
    pub records: u64,
    /// Their size, as `max_bytes` counts it.
    pub bytes: u64,
    /// The records that it has ever taken.
    pub(crate) appended: u64,
    /// With `unique_by`: the repeats that it has not recorded again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) repeats: Option<u64>,
    /// With `unique_by`: the messages that were like an earlier one, and were recorded because they lack that key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keyless_repeats: Option<u64>,
    /// The time of its oldest record.
    pub(crate) oldest: Option<Time>,
    /// The time of its newest record.
    pub(crate) newest: Option<Time>,
    /// Whether it is full and refuses publishes.
    pub refusing: bool,
    /// Whether all shards have answered. Else the figures lack their parts.
    pub complete: bool,
}

/// A consumer, with how far it has come.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Consumer")]
pub struct ConsumerState {
    /// Its domain.
    pub domain: String,
    /// Its settings.
    #[serde(flatten)]
    pub settings: ConsumerSettings,
    /// Its progress in the stream.
    #[serde(flatten)]
    pub progress: Progress,
    /// The clients that take its records.
    pub members: u32,
    /// The records that are at members.
    pub unacknowledged: u64,
    /// The records that it has skipped because their member had no right to read them.
    pub skipped: u64,
}

/// A sink, with how far it has come.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Sink")]
pub struct SinkState {
    /// Its domain.
    pub domain: String,
    /// Its settings.
    #[serde(flatten)]
    pub settings: SinkSettings,
    /// Whether an administrator of the cluster has written it, so that it may name files, variables and any address.
    pub(crate) trusted: bool,
    /// Its progress in the stream.
    #[serde(flatten)]
    pub progress: Progress,
    /// The records since its last seek that did not meet its conditions, or gave no row.
    #[serde(default)]
    pub skipped: u64,
    /// Whether an operator or a rehearsal has paused it.
    #[serde(default)]
    pub(crate) paused: bool,
    /// The process that runs it.
    pub runner: Option<String>,
    /// What keeps it from writing, in a sentence.
    pub problem: Option<String>,
    /// Since when its runner has had a problem.
    pub(crate) problem_since: Option<Time>,
}

/// How far a consumer or sink has come.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// The records that it has not done, with those that its filters will skip. Null if the shards that have answered
    /// have none, and others have not answered.
    pub lag: Option<u64>,
    /// The age of the oldest of them; 0 without any, and null as `lag` is.
    pub lag_seconds: Option<f64>,
    /// The records that it has given up since its last seek.
    pub dead_letters: u64,
    /// The records that the stream has deleted before they were done.
    pub missed: u64,
    /// The place in the stream up to which it has done all.
    pub position: String,
    /// Whether all shards have answered. Else the figures lack their parts.
    pub complete: bool,
}

impl AdminService {
    /// The survey of a domain, or of all that the caller sees; with the name of a stream, only of that.
    pub(crate) async fn survey(&self, domain: &str, stream: &str) -> Result<Survey, Status> {
        let domain = self.domain_or_all(domain)?.unwrap_or_default();
        let mut catalogs = self.catalogs(&domain).await?;
        for catalog in &mut catalogs {
            catalog.streams.retain(|it| stream.is_empty() || it.name == stream);
        }
        catalogs.retain(|catalog| !catalog.streams.is_empty());
        if catalogs.is_empty() {
            return match stream {
                "" => Ok(Survey::default()),
                name => Err(missing("stream", name)),
            };
        }
        let ask = |shard| self.ask_about_streams(ShardId(shard), &domain, What::Figures(stream.to_owned()));
        let answers = join_all((0..self.shards()?).map(|shard| timeout(FIGURES_PATIENCE, ask(shard)))).await;
        let figures = Vec::from_iter(
            answers
                .into_iter()
                .flatten()
                .flatten()
                .flat_map(|answer| answer.figures),
        );
        let mut survey = Survey::new(&catalogs, &figures, unix_micros());
        if !survey.sinks.is_empty() {
            for run in self
                .ask_about_streams(FIRST_SHARD, &domain, What::Sinks(()))
                .await?
                .sinks
            {
                let is_it = |sink: &&mut SinkState| sink.domain == run.domain && sink.settings.name == run.name;
                if let Some(sink) = survey.sinks.iter_mut().find(is_it).filter(|sink| !sink.paused) {
                    (sink.runner, sink.problem) = (Some(run.runner), non_empty(run.problem));
                    sink.problem_since = (sink.problem.is_some() && run.since > 0).then_some(Time(run.since));
                }
            }
        }
        Ok(survey)
    }

    /// As [`survey`](Self::survey), but without the name of a domain it is of the caller's own or the first.
    pub(crate) async fn survey_of_one(&self, domain: &str, stream: &str) -> Result<Survey, Status> {
        self.survey(&self.domain_for(domain, Role::Reader)?, stream).await
    }
}

impl Survey {
    fn new(catalogs: &[Catalog], figures: &[PartFigures], now: u64) -> Self {
        let mut by_stream = HashMap::<_, Vec<_>>::new();
        for part in figures {
            by_stream.entry((&part.domain, &part.stream)).or_default().push(part);
        }
        let mut survey = Self::default();
        for catalog in catalogs {
            for stream in &catalog.streams {
                let parts = by_stream.remove(&(&catalog.domain, &stream.name)).unwrap_or_default();
                survey.add(catalog, stream, &parts, now);
            }
        }
        survey
    }

    fn add(&mut self, catalog: &Catalog, stream: &Stream, parts: &[&PartFigures], now: u64) {
        let times = |time: fn(&PartFigures) -> u64| parts.iter().map(move |part| time(part)).filter(|at| *at > 0);
        let repeats = |count: fn(Repeats) -> u64| {
            let of_parts = parts.iter().filter_map(|part| part.repeats);
            stream.unique.as_ref().map(|_| of_parts.map(count).sum())
        };
        self.streams.push(StreamState {
            domain: catalog.domain.clone(),
            settings: stream.into(),
            records: parts.iter().map(|part| part.records).sum(),
            bytes: parts.iter().map(|part| part.bytes).sum(),
            appended: parts.iter().map(|part| part.appended).sum(),
            repeats: repeats(|it| it.skipped),
            keyless_repeats: repeats(|it| it.keyless),
            oldest: times(|part| part.first_at).min().map(Time),
            newest: times(|part| part.last_at).max().map(Time),
            refusing: parts.iter().any(|part| part.is_refusing),
            complete: parts.len() >= stream.parts as usize,
        });
        for consumer in catalog.consumers.iter().filter(|it| it.stream == stream.name) {
            let state = ConsumerState::new(&catalog.domain, stream, consumer, parts, now);
            match catalog
                .sinks
                .iter()
                .find(|sink| consumer.is_sink && sink.name == consumer.name)
            {
                None => self.consumers.push(state),
                Some(sink) => self.sinks.push(SinkState {
                    domain: state.domain,
                    settings: SinkSettings::shown(sink, consumer),
                    trusted: sink.is_trusted,
                    progress: state.progress,
                    skipped: state.skipped,
                    runner: None,
                    paused: consumer.is_paused,
                    problem: match consumer.is_paused {
                        true => Some(PAUSED.to_owned()),
                        false => (now.saturating_sub(sink.version) > micros(LEASE)).then(|| NO_RUNNER.to_owned()),
                    },
                    problem_since: None,
                }),
            }
        }
    }

    /// The stream of this name in the survey of one domain.
    pub fn stream(self, name: &str) -> Result<StreamState, Status> {
        let found = self.streams.into_iter().find(|it| it.settings.name == name);
        found.ok_or_else(|| missing("stream", name))
    }

    /// The consumer of this name in the survey of one stream.
    pub fn consumer(self, name: &str) -> Result<ConsumerState, Status> {
        let found = self.consumers.into_iter().find(|it| it.settings.name == name);
        found.ok_or_else(|| missing("consumer", name))
    }

    /// The sink of this name in the survey of one domain.
    pub fn sink(self, name: &str) -> Result<SinkState, Status> {
        let found = self.sinks.into_iter().find(|it| it.settings.name == name);
        found.ok_or_else(|| missing("sink", name))
    }
}

impl ConsumerState {
    fn new(domain: &str, stream: &Stream, consumer: &Consumer, parts: &[&PartFigures], now: u64) -> Self {
        let mut state = Self {
            domain: domain.to_owned(),
            settings: consumer.into(),
            progress: Progress::default(),
            members: 0,
            unacknowledged: 0,
            skipped: 0,
        };
        let (progress, mut position, mut oldest) = (&mut state.progress, Position::default(), now);
        let mut lag = 0;
        for part in parts {
            let Some(own) = part.consumers.iter().find(|it| it.name == consumer.name) else {
                continue;
            };
            position.parts.insert(part.part, own.position);
            if own.oldest_at > 0 {
                oldest = oldest.min(own.oldest_at);
            }
            lag += own.lag;
            progress.dead_letters += own.dead_letters;
            progress.missed += own.missed;
            state.members = state.members.max(own.members);
            state.unacknowledged += own.unacknowledged;
            state.skipped += own.skipped;
        }
        progress.complete = position.parts.len() >= stream.parts as usize;
        progress.lag = (progress.complete || lag > 0).then_some(lag);
        progress.lag_seconds = progress.lag.map(|_| ((now - oldest) / 1000) as f64 / 1000.0);
        position.parts.retain(|_, at| *at > 0);
        progress.position = position.to_string();
        state
    }
}

#[cfg(test)]
mod tests {
    use heronry_broker::link::streams::ConsumerFigures;
    use serde_json::json;

    use super::*;

    #[test]
    fn lag_is_the_sum_of_the_records_and_the_age_of_the_oldest_and_a_silent_part_is_noticed() {
        let catalog = Catalog {
            streams: vec![Stream {
                parts: 3,
                ..Stream::default()
            }],
            consumers: vec![Consumer::default()],
            ..Catalog::default()
        };
        let part = |(part, lag, oldest_at)| PartFigures {
            part,
            first_at: oldest_at,
            consumers: vec![ConsumerFigures {
                lag,
                oldest_at,
                members: 2,
                skipped: 1,
                ..ConsumerFigures::default()
            }],
            ..PartFigures::default()
        };
        let figures = [(0, 0, 0), (1, 5, 7_500_000), (2, 4, 9_000_000)].map(part);
        let seen = |parts: usize| {
            let survey = Survey::new(std::slice::from_ref(&catalog), &figures[..parts], 10_000_000);
            // Commands read it as JSON.
            let Survey { streams, consumers, .. } = serde_json::from_value(json!(survey)).unwrap();
            let (progress, members) = (&consumers[0].progress, consumers[0].members);
            assert_eq!(
                (streams[0].oldest, streams[0].complete),
                (progress.lag.map(|_| Time(7_500_000)), progress.complete)
            );
            assert_eq!(consumers[0].skipped, parts as u64);
            json!([progress.lag, progress.lag_seconds, members, progress.complete])
        };
        assert_eq!(seen(3), json!([9, 2.5, 2, true]));
        assert_eq!(seen(2), json!([5, 2.5, 2, false]));
        assert_eq!(seen(1), json!([null, null, 2, false]));
    }
}
