//! Routes for streams, consumers and sinks.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{Created, Json, Object, Operation, Page, Paging, Path, Problem, Query};
use crate::{
    Role::{Administrator, Operator, Reader},
    service::AdminService,
    streams::{
        ConsumerSettings, ConsumerState, Edit, Sample, SinkSettings, SinkState, SinkTrial, StreamSettings, StreamState,
    },
};

const ADDING: &str = "One that exists with the same settings is no error.";
const CHANGING: &str = "What the body does not name stays.";
const SEEKING: &str = "Backwards or forwards. What it has done after that place it gets again.";

#[rustfmt::skip]
pub(super) fn streams() -> Vec<Operation> {
    let all = [
        Operation::new("GET /streams", "list_streams", Reader, list_streams, "List streams").grpc(&["StreamCall"]),
        Operation::new("POST /streams", "add_stream", Administrator, add_stream, "Add a stream").details(ADDING),
        Operation::new("GET /streams/{stream}", "show_stream", Reader, show_stream, "Show a stream"),
        Operation::new("PATCH /streams/{stream}", "change_stream", Administrator, change_stream, "Change a stream")
            .details(CHANGING),
        Operation::new("DELETE /streams/{stream}", "remove_stream", Administrator, remove_stream, "Remove a stream")
            .details("Its records and consumers are deleted. One that has a sink is refused."),
    ];
    all.map(Operation::checks_domain).into_iter().chain(super::records::operations()).chain(super::series::operations()).collect()
}

#[rustfmt::skip]
pub(super) fn consumers() -> Vec<Operation> {
    let all = [
        Operation::new("GET /consumers", "list_consumers", Reader, list_consumers, "List the consumers of all streams"),
        Operation::new("GET /streams/{stream}/consumers", "list_stream_consumers", Reader, consumers_of, "List a stream's consumers"),
        Operation::new("POST /streams/{stream}/consumers", "add_consumer", Operator, add_consumer, "Add a consumer")
            .details(ADDING),
        Operation::new("GET /streams/{stream}/consumers/{consumer}", "show_consumer", Reader, show_consumer, "Show a consumer"),
        Operation::new("PATCH /streams/{stream}/consumers/{consumer}", "change_consumer", Operator, change_consumer, "Change a consumer")
            .details(CHANGING),
        Operation::new("DELETE /streams/{stream}/consumers/{consumer}", "remove_consumer", Operator, remove_consumer, "Remove a consumer"),
        Operation::new("POST /streams/{stream}/consumers/{consumer}/seek", "seek_consumer", Operator, seek_consumer, "Move a consumer")
            .details(SEEKING),
    ];
    all.map(Operation::checks_domain).into()
}

/// The handler for an [`Edit`] that only names a sink.
macro_rules! editing {
    ($Edit:ident) => {
        |admin: AdminService, Path(SinkPath { sink }), Query(Within { domain })| async move {
            let survey = admin.edit_streams(&domain, Edit::$Edit { name: sink.clone() }).await?;
            Ok::<_, Problem>(Json(survey.sink(&sink)?))
        }
    };
}

#[rustfmt::skip]
pub(super) fn sinks() -> Vec<Operation> {
    let all = [
        Operation::new("GET /sinks", "list_sinks", Reader, list_sinks, "List sinks"),
        Operation::new("POST /sinks", "add_sink", Administrator, add_sink, "Add a sink")
            .details("Files, variables and addresses that `gateway.callbacks` refuses need rights for the whole cluster."),
        Operation::new("GET /sinks/{sink}", "show_sink", Reader, show_sink, "Show a sink").details("Secrets are `***`."),
        Operation::new("PATCH /sinks/{sink}", "change_sink", Administrator, change_sink, "Change a sink")
            .details("What the body does not name stays, and null takes a setting of the target away. With another URL, \
                      or when a caller of one domain changes a trusted sink, its secrets must be given again. \
                      An administrator of the cluster who gives a tenant's sink a URL replaces all its settings."),
        Operation::new("DELETE /sinks/{sink}", "remove_sink", Administrator, remove_sink, "Remove a sink")
            .details("What it has written stays in the target."),
        Operation::new("POST /sinks/{sink}/seek", "seek_sink", Administrator, seek_sink, "Move a sink").details(SEEKING),
        Operation::new("POST /sinks/{sink}/pause", "pause_sink", Administrator, editing!(PauseSink), "Pause a sink")
            .details("It finishes its batch and keeps its position. The stream's retention goes on."),
        Operation::new("POST /sinks/{sink}/resume", "resume_sink", Administrator, editing!(ResumeSink), "Let a paused sink go on"),
        Operation::new("POST /sinks/{sink}/retry", "retry_sink", Administrator, editing!(RetrySink), "Send a sink's dead letters again")
            .details("Those since its last seek or retry, as far as the stream still has their records."),
        Operation::new("POST /sinks/{sink}/test", "test_sink", Administrator, test_sink, "Test a sink")
            .details("This node connects to the target, and makes the row of a sample. Nothing is written."),
    ];
    all.map(Operation::checks_domain).into()
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct StreamPath {
    /// The name of the stream.
    pub(super) stream: String,
}

#[derive(Deserialize, JsonSchema)]
struct ConsumerPath {
    /// The name of the stream.
    stream: String,
    /// The name of the consumer.
    consumer: String,
}

#[derive(Deserialize, JsonSchema)]
struct SinkPath {
    /// The name of the sink.
    sink: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Within {
    /// Without it: the caller's own domain, or the first.
    domain: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Among {
    /// Only those of this domain.
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Seek {
    /// `beginning`, `end`, a time, a duration ago such as `1h`, a record's id, or a position.
    #[schemars(example = &"beginning")]
    to: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct SinkTest {
    sample: Option<Object<Sample>>,
    /// Settings that are tried in place of the sink's own. With `stream` and `to`, the sink need not exist.
    settings: Option<SinkSettings>,
}

/// Gives a body the name in its path. Another one would be a renaming.
fn name(of_body: &mut String, of_path: &str) -> Result<(), Problem> {
    if !of_body.is_empty() && of_body != of_path {
        return Err(Problem::invalid(
            "the body has another name than the path, and names cannot be changed",
        ));
    }
    of_path.clone_into(of_body);
    Ok(())
}

async fn list_streams(
    admin: AdminService,
    Query(Among { domain }): Query<Among>,
    paging: Paging,
) -> Result<Page<StreamState>, Problem> {
    let streams = admin.survey(&domain, "").await?.streams;
    paging.cut(streams, |it| (it.domain.clone(), it.settings.name.clone()))
}

async fn add_stream(
    admin: AdminService,
    Query(Within { domain }): Query<Within>,
    Json(new): Json<StreamSettings>,
) -> Result<Created<StreamState>, Problem> {
    let stream = new.name.clone();
    Ok(Created(
        admin
            .edit_streams(&domain, Edit::AddStream(new))
            .await?
            .stream(&stream)?,
    ))
}

async fn show_stream(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<Json<StreamState>, Problem> {
    Ok(Json(admin.survey_of_one(&domain, &stream).await?.stream(&stream)?))
}

async fn change_stream(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(Within { domain }): Query<Within>,
    Json(mut new): Json<StreamSettings>,
) -> Result<Json<StreamState>, Problem> {
    name(&mut new.name, &stream)?;
    Ok(Json(
        admin
            .edit_streams(&domain, Edit::ChangeStream(new))
            .await?
            .stream(&stream)?,
    ))
}

async fn remove_stream(
    admin: AdminService,
    Path(StreamPath { stream: name }): Path<StreamPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<(), Problem> {
    admin.edit_streams(&domain, Edit::RemoveStream { name }).await?;
    Ok(())
}

async fn list_consumers(
    admin: AdminService,
    Query(Among { domain }): Query<Among>,
    paging: Paging,
) -> Result<Page<ConsumerState>, Problem> {
    let key = |it: &ConsumerState| (it.domain.clone(), it.settings.stream.clone(), it.settings.name.clone());
    paging.cut(admin.survey(&domain, "").await?.consumers, key)
}

async fn consumers_of(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(Within { domain }): Query<Within>,
    paging: Paging,
) -> Result<Page<ConsumerState>, Problem> {
    let consumers = admin.survey_of_one(&domain, &stream).await?.consumers;
    paging.cut(consumers, |it| it.settings.name.clone())
}

async fn add_consumer(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(Within { domain }): Query<Within>,
    Json(mut new): Json<ConsumerSettings>,
) -> Result<Created<ConsumerState>, Problem> {
    name(&mut new.stream, &stream)?;
    let consumer = new.name.clone();
    Ok(Created(
        admin
            .edit_streams(&domain, Edit::AddConsumer(new))
            .await?
            .consumer(&consumer)?,
    ))
}

async fn show_consumer(
    admin: AdminService,
    Path(ConsumerPath { stream, consumer }): Path<ConsumerPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<Json<ConsumerState>, Problem> {
    Ok(Json(admin.survey_of_one(&domain, &stream).await?.consumer(&consumer)?))
}

async fn change_consumer(
    admin: AdminService,
    Path(ConsumerPath { stream, consumer }): Path<ConsumerPath>,
    Query(Within { domain }): Query<Within>,
    Json(mut new): Json<ConsumerSettings>,
) -> Result<Json<ConsumerState>, Problem> {
    name(&mut new.stream, &stream)?;
    name(&mut new.name, &consumer)?;
    Ok(Json(
        admin
            .edit_streams(&domain, Edit::ChangeConsumer(new))
            .await?
            .consumer(&consumer)?,
    ))
}

async fn remove_consumer(
    admin: AdminService,
    Path(ConsumerPath { stream, consumer: name }): Path<ConsumerPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<(), Problem> {
    admin
        .edit_streams(&domain, Edit::RemoveConsumer { stream, name })
        .await?;
    Ok(())
}

async fn seek_consumer(
    admin: AdminService,
    Path(ConsumerPath { stream, consumer }): Path<ConsumerPath>,
    Query(Within { domain }): Query<Within>,
    Json(Seek { to }): Json<Seek>,
) -> Result<Json<ConsumerState>, Problem> {
    let name = consumer.clone();
    let survey = admin
        .edit_streams(&domain, Edit::SeekConsumer { stream, name, to })
        .await?;
    Ok(Json(survey.consumer(&consumer)?))
}

async fn list_sinks(
    admin: AdminService,
    Query(Among { domain }): Query<Among>,
    paging: Paging,
) -> Result<Page<SinkState>, Problem> {
    let sinks = admin.survey(&domain, "").await?.sinks;
    paging.cut(sinks, |it| (it.domain.clone(), it.settings.name.clone()))
}

async fn add_sink(
    admin: AdminService,
    Query(Within { domain }): Query<Within>,
    Json(new): Json<SinkSettings>,
) -> Result<Created<SinkState>, Problem> {
    let sink = new.name.clone();
    Ok(Created(
        admin.edit_streams(&domain, Edit::AddSink(new)).await?.sink(&sink)?,
    ))
}

async fn show_sink(
    admin: AdminService,
    Path(SinkPath { sink }): Path<SinkPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<Json<SinkState>, Problem> {
    Ok(Json(admin.survey_of_one(&domain, "").await?.sink(&sink)?))
}

async fn change_sink(
    admin: AdminService,
    Path(SinkPath { sink }): Path<SinkPath>,
    Query(Within { domain }): Query<Within>,
    Json(mut new): Json<SinkSettings>,
) -> Result<Json<SinkState>, Problem> {
    name(&mut new.name, &sink)?;
    Ok(Json(
        admin.edit_streams(&domain, Edit::ChangeSink(new)).await?.sink(&sink)?,
    ))
}

async fn remove_sink(
    admin: AdminService,
    Path(SinkPath { sink: name }): Path<SinkPath>,
    Query(Within { domain }): Query<Within>,
) -> Result<(), Problem> {
    admin.edit_streams(&domain, Edit::RemoveSink { name }).await?;
    Ok(())
}

async fn seek_sink(
    admin: AdminService,
    Path(SinkPath { sink }): Path<SinkPath>,
    Query(Within { domain }): Query<Within>,
    Json(Seek { to }): Json<Seek>,
) -> Result<Json<SinkState>, Problem> {
    let name = sink.clone();
    Ok(Json(
        admin
            .edit_streams(&domain, Edit::SeekSink { name, to })
            .await?
            .sink(&sink)?,
    ))
}

async fn test_sink(
    admin: AdminService,
    Path(SinkPath { sink }): Path<SinkPath>,
    Query(Within { domain }): Query<Within>,
    Json(test): Json<SinkTest>,
) -> Result<Json<SinkTrial>, Problem> {
    let (mut settings, sample) = (test.settings.unwrap_or_default(), test.sample.map(|sample| sample.0));
    name(&mut settings.name, &sink)?;
    Ok(Json(
        admin.test_sink(&domain, &settings, sample.unwrap_or_default()).await?,
    ))
}
