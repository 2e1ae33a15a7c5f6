//! Changes of a domain's catalog: an edit is checked against the caller and the catalog, made, and audited.

use heronry_broker::{
    link::streams::{
        Catalog, Change, Changing, Consumer, LEASE, Retry, Seek, Sink, SinkControl, Stream, What, WhenFull,
    },
    policy::FIRST_SHARD,
    streams::rehearse,
};
use heronry_sinks::Settings;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{ConsumerSettings, SinkSettings, StreamSettings, Survey, missing, settings::start};
use crate::{Role, domains::to_the_end, service::AdminService};

/// What a caller wants changed. To add what exists with the same settings is no error.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(
    missing_docs,
    reason = "each variant is the command of that name, with its arguments"
)]
pub enum Edit {
    AddStream(StreamSettings),
    ChangeStream(StreamSettings),
    RemoveStream { name: String },
    AddConsumer(ConsumerSettings),
    ChangeConsumer(ConsumerSettings),
    SeekConsumer { stream: String, name: String, to: String },
    RemoveConsumer { stream: String, name: String },
    AddSink(SinkSettings),
    ChangeSink(SinkSettings),
    SeekSink { name: String, to: String },
    RemoveSink { name: String },
    PauseSink { name: String },
    ResumeSink { name: String },
    RetrySink { name: String },
}

/// What an [`Edit`] would make of a stream, consumer or sink. Settings are without their secrets.
#[derive(Debug, Serialize, Deserialize)]
pub struct Rehearsal {
    /// Its kind and name, such as `stream readings`.
    pub subject: String,
    /// Its present settings; null if it is new.
    pub before: Value,
    /// Its settings after the edit.
    pub after: Value,
    /// What the edit deletes, in a sentence.
    pub loss: Option<String>,
}

/// A change of a catalog, with its entry in the audit log.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) changing: Changing,
    act: &'static str,
    subject: String,
    /// The stream that it concerns; empty for a removal.
    stream: String,
}

impl AdminService {
    /// Makes a change in all shards. The answer is the survey of its stream, or after a removal an empty one.
    pub(crate) async fn edit_streams(&self, domain: &str, edit: Edit) -> Result<Survey, Status> {
        let domain = self.domain_for(domain, edit.role())?;
        if !matches!(edit, Edit::AddStream(_) | Edit::AddConsumer(_) | Edit::AddSink(_)) {
            self.broker().open_reserves().await;
        }
        // A runner has stopped by then, or has taken the sink and is named in the answer.
        let runners_time = match edit {
            Edit::PauseSink { .. } => Some(LEASE),
            Edit::ResumeSink { .. } | Edit::RetrySink { .. } => Some(LEASE / 4),
            _ => None,
        };
        let retried = if let Edit::RetrySink { name } = &edit {
            Some(name.clone())
        } else {
            None
        };
        let step = self.step_for(edit, &self.catalog(&domain).await?).await?;
        let (admin, own, stream) = (self.clone(), domain.clone(), step.stream.clone());
        to_the_end(async move {
            match retried {
                Some(name) => admin.retry_sink(&own, &name, step).await,
                None => admin.take_step(&own, step).await,
            }
        })
        .await?;
        if let Some(time) = runners_time {
            tokio::time::sleep(time).await;
        }
        match stream.as_str() {
            "" => Ok(Survey::default()),
            stream => self.survey(&domain, stream).await,
        }
    }

    /// Tries an edit that adds or changes on a copy of the catalog. Only the cluster's feature level is not checked.
    pub(super) async fn rehearse_edit(&self, domain: &str, edit: Edit) -> Result<Rehearsal, Status> {
        let domain = self.domain_for(domain, edit.role())?;
        let held = self.catalog(&domain).await?;
        let changing = self.step_for(edit, &held).await?.changing;
        let tried = rehearse(&held, std::iter::once(&changing), &self.config().limits.streams);
        tried.map_err(|refusal| Status::failed_precondition(refusal.sentence))?;
        match (&changing.change, &changing.consumer) {
            (Some(Change::PutStream(new)), _) => Ok(Rehearsal {
                subject: format!("stream {}", new.name),
                before: json!(stream_in(&held, &new.name).ok().map(StreamSettings::from)),
                after: json!(StreamSettings::from(new)),
                loss: stream_in(&held, &new.name).ok().and_then(|former| loss(former, new)),
            }),
            (Some(Change::PutConsumer(new)), _) => Ok(Rehearsal {
                subject: format!("consumer {}", path(new)),
                before: json!(
                    consumer_in(&held, &new.stream, &new.name)
                        .ok()
                        .map(ConsumerSettings::from)
                ),
                after: json!(ConsumerSettings::from(new)),
                loss: None,
            }),
            (Some(Change::PutSink(new)), Some(consumer)) => Ok(Rehearsal {
                subject: format!("sink {}", new.name),
                before: json!(sink_in(&held, &new.name).ok().map(|it| SinkSettings::shown(it.0, it.1))),
                after: json!(SinkSettings::shown(new, consumer)),
                loss: None,
            }),
            _ => Err(Status::invalid_argument(
                "only an edit that adds or changes can be tried",
            )),
        }
    }

    /// Audits a step unless it is refused: one that has failed may have been taken.
    pub(crate) async fn take_step(&self, domain: &str, step: Step) -> Result<(), Status> {
        let change = What::Change(Box::new(step.changing));
        let taken = self.ask_about_streams(FIRST_SHARD, domain, change).await.map(drop);
        if taken
            .as_ref()
            .err()
            .is_none_or(|status| matches!(status.code(), Code::Unavailable | Code::Internal))
        {
            self.audit_in(domain, step.act, &format!("{domain} {}", step.subject));
        }
        taken
    }

    async fn step_for(&self, edit: Edit, catalog: &Catalog) -> Result<Step, Status> {
        let (domain, invalid) = (&catalog.domain, Status::invalid_argument);
        Ok(match edit {
            Edit::AddStream(new) => Step::put_stream(new.onto(Stream::default()).map_err(invalid)?, true),
            Edit::ChangeStream(new) => {
                let former = stream_in(catalog, &new.name)?.clone();
                Step::put_stream(new.onto(former).map_err(invalid)?, false)
            }
            Edit::RemoveStream { name } => Step::remove_stream(stream_in(catalog, &name)?),
            Edit::AddConsumer(new) => Step::put_consumer(new.onto(Consumer::default(), domain).map_err(invalid)?, true),
            Edit::ChangeConsumer(ConsumerSettings { start: Some(_), .. })
            | Edit::ChangeSink(SinkSettings { start: Some(_), .. }) => {
                return Err(invalid(
                    "`start` is only for what is new: move this one with `seek`".to_owned(),
                ));
            }
            Edit::ChangeConsumer(new) => {
                let former = consumer_in(catalog, &new.stream, &new.name)?.clone();
                Step::put_consumer(new.onto(former, domain).map_err(invalid)?, false)
            }
            Edit::SeekConsumer { stream, name, to } => Step::seek(consumer_in(catalog, &stream, &name)?, &to)?,
            Edit::RemoveConsumer { stream, name } => Step::remove_consumer(consumer_in(catalog, &stream, &name)?),
            Edit::AddSink(new) => Step::put_sink(self.checked_sink(&new, None).await?, true),
            Edit::ChangeSink(new) => {
                let former = sink_in(catalog, &new.name)?;
                Step::put_sink(self.checked_sink(&new, Some(former)).await?, false)
            }
            Edit::SeekSink { name, to } => Step::seek(sink_in(catalog, &name)?.1, &to)?,
            Edit::PauseSink { name } | Edit::RetrySink { name } => {
                Step::control(sink_in(catalog, &name)?.1, true, None)
            }
            Edit::ResumeSink { name } => Step::control(sink_in(catalog, &name)?.1, false, None),
            Edit::RemoveSink { name } => Step::remove_sink(sink_in(catalog, &name)?.0),
        })
    }
}

impl Edit {
    /// Streams and sinks decide what is kept and where it goes, as policies do.
    const fn role(&self) -> Role {
        match self {
            Self::AddConsumer(_)
            | Self::ChangeConsumer(_)
            | Self::SeekConsumer { .. }
            | Self::RemoveConsumer { .. } => Role::Operator,
            _ => Role::Administrator,
        }
    }
}

impl Step {
    pub(crate) fn put_stream(stream: Stream, is_new: bool) -> Self {
        let act = if is_new { "add-stream" } else { "change-stream" };
        let (subject, name) = (
            format!("{} {}", stream.name, stream.topics.join(" ")),
            stream.name.clone(),
        );
        Self::new(Change::PutStream(stream), act, subject, name).if_new(is_new)
    }

    pub(crate) fn put_consumer(consumer: Consumer, is_new: bool) -> Self {
        let act = if is_new { "add-consumer" } else { "change-consumer" };
        let (subject, stream) = (path(&consumer), consumer.stream.clone());
        Self::new(Change::PutConsumer(consumer), act, subject, stream).if_new(is_new)
    }

    pub(crate) fn put_sink((sink, consumer, _): (Sink, Consumer, Settings), is_new: bool) -> Self {
        let act = if is_new { "add-sink" } else { "change-sink" };
        let shown = SinkSettings::shown(&sink, &consumer);
        let (subject, stream) = (format!("{} {}", sink.name, shown.url()), sink.stream.clone());
        let mut step = Self::new(Change::PutSink(sink), act, subject, stream).if_new(is_new);
        step.changing.consumer = Some(consumer);
        step
    }

    pub(crate) fn remove_stream(stream: &Stream) -> Self {
        let name = stream.name.clone();
        Self::new(Change::RemoveStream(name.clone()), "remove-stream", name, String::new())
    }

    pub(crate) fn remove_consumer(consumer: &Consumer) -> Self {
        let change = Change::RemoveConsumer(consumer.into());
        Self::new(change, "remove-consumer", path(consumer), String::new())
    }

    pub(crate) fn remove_sink(sink: &Sink) -> Self {
        let name = sink.name.clone();
        Self::new(Change::RemoveSink(name.clone()), "remove-sink", name, String::new())
    }

    pub(super) fn control(sink: &Consumer, is_paused: bool, retry: Option<Retry>) -> Self {
        let act = match (&retry, is_paused) {
            (Some(_), _) => "retry-sink",
            (None, true) => "pause-sink",
            (None, false) => "resume-sink",
        };
        let control = SinkControl {
            consumer: sink.into(),
            is_paused,
            retry,
        };
        Self::new(
            Change::ControlSink(control),
            act,
            sink.name.clone(),
            sink.stream.clone(),
        )
    }

    fn seek(consumer: &Consumer, to: &str) -> Result<Self, Status> {
        let seek = Seek {
            consumer: consumer.into(),
            to: start(to).map_err(Status::invalid_argument)?,
        };
        let (act, subject) = match consumer.is_sink {
            true => ("seek-sink", format!("{} {to}", consumer.name)),
            false => ("seek-consumer", format!("{} {to}", path(consumer))),
        };
        Ok(Self::new(Change::Seek(seek), act, subject, consumer.stream.clone()))
    }

    fn new(change: Change, act: &'static str, subject: String, stream: String) -> Self {
        Self {
            changing: change.into(),
            act,
            subject,
            stream,
        }
    }

    fn if_new(mut self, is_new: bool) -> Self {
        self.changing.is_new = is_new;
        self
    }
}

pub(crate) fn stream_in<'c>(catalog: &'c Catalog, name: &str) -> Result<&'c Stream, Status> {
    let found = catalog.streams.iter().find(|stream| stream.name == name);
    found.ok_or_else(|| missing("stream", name))
}

/// A consumer that is no sink's.
pub(crate) fn consumer_in<'c>(catalog: &'c Catalog, stream: &str, name: &str) -> Result<&'c Consumer, Status> {
    stream_in(catalog, stream)?;
    let mut consumers = catalog.consumers.iter().filter(|it| !it.is_sink);
    let found = consumers.find(|it| it.stream == stream && it.name == name);
    found.ok_or_else(|| missing("consumer", name))
}

/// A sink with its consumer.
pub(crate) fn sink_in<'c>(catalog: &'c Catalog, name: &str) -> Result<(&'c Sink, &'c Consumer), Status> {
    let sink = catalog.sinks.iter().find(|sink| sink.name == name);
    let consumer = catalog.consumers.iter().find(|it| it.is_sink && it.name == name);
    sink.zip(consumer).ok_or_else(|| missing("sink", name))
}

/// A consumer as `STREAM/NAME`.
pub(crate) fn path(consumer: &Consumer) -> String {
    format!("{}/{}", consumer.stream, consumer.name)
}

/// The warning about a change that lets a stream keep fewer of its records.
pub(crate) fn loss(former: &Stream, new: &Stream) -> Option<String> {
    // 0 stands for no bound.
    let is_lower = |former: u64, new: u64| new != 0 && (former == 0 || new < former);
    let stops_refusing =
        new.max_bytes != 0 && former.when_full() == WhenFull::Refuse && new.when_full() != WhenFull::Refuse;
    let records = match (
        is_lower(former.max_age, new.max_age),
        is_lower(former.max_bytes, new.max_bytes) || stops_refusing,
    ) {
        (true, true) => "its records beyond the new age and size",
        (true, false) => "its records beyond the new age",
        (false, true) => "its oldest records beyond its size",
        (false, false) => return None,
    };
    Some(format!("the stream {} deletes {records}", new.name))
}
