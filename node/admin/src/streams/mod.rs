//! Streams, consumers and sinks in the Admin service (`docs/data/streams.md`).
//!
//! Commands, the API and `heronry apply` share one set of settings, and commands and the API one set of answers. So a
//! command travels as a [`Call`] in JSON, and each route calls the function that its call does.

pub(super) mod changes;
mod decoded;
mod metrics;
mod reading;
mod series;
mod settings;
mod sink_control;
mod sinks;
mod survey;

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_broker::{
    link::{
        ShardId,
        streams::{Answer, Catalog, RefusalKind, Request, What},
    },
    policy::FIRST_SHARD,
    shard::{Administer, Administered},
};
use heronry_proto::admin::{StreamJson, StreamReadReply};
use prost::Message as _;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use tonic::Status;

pub(super) use self::{changes::Step, reading::Batch};
pub use self::{
    changes::{Edit, Rehearsal},
    metrics::METRICS,
    reading::{Reading, Selection},
    series::{Chart, SeriesQuery},
    settings::{ConsumerSettings, StreamSettings},
    sinks::{Sample, SinkSettings, SinkTrial},
    survey::{ConsumerState, Progress, SinkState, StreamState, Survey},
};
use super::service::{AdminService, Replies};
use crate::policy_file::shortened;

/// What a command asks. An empty domain is the caller's own, or else all for a survey and the first for the others.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are the arguments of the commands")]
pub enum Call {
    /// It is answered with a [`Survey`], of all streams if none is named.
    Survey { domain: String, stream: String },
    /// It is answered with the [`Survey`] of the stream that it concerns.
    Edit { domain: String, edit: Edit },
    /// The dry run of an edit that adds or changes; it is answered with a [`Rehearsal`]. It is a call of its own, which
    /// an older broker refuses: that would ignore a flag, and make the edit.
    Rehearse { domain: String, edit: Edit },
    /// It is answered with the [`Survey`] of one domain.
    Show { domain: String, stream: String },
    /// It is answered with a [`SinkTrial`].
    Test {
        domain: String,
        sink: SinkSettings,
        sample: Sample,
    },
}

impl AdminService {
    /// Answers a [`Call`].
    pub(super) async fn answer_stream_call(&self, call: StreamJson) -> Result<StreamJson, Status> {
        let answer = match parsed(&call)? {
            Call::Survey { domain, stream } => json!(self.survey(&domain, &stream).await?),
            Call::Show { domain, stream } => json!(self.survey_of_one(&domain, &stream).await?),
            Call::Edit { domain, edit } => json!(self.edit_streams(&domain, edit).await?),
            Call::Rehearse { domain, edit } => json!(self.rehearse_edit(&domain, edit).await?),
            Call::Test { domain, sink, sample } => json!(self.test_sink(&domain, &sink, sample).await?),
        };
        let json = answer.to_string();
        Ok(StreamJson { json })
    }

    /// The replies to a [`Reading`].
    pub(super) async fn record_replies(&self, reading: StreamJson) -> Result<Replies<StreamReadReply>, Status> {
        let batches = self.read_decoded(parsed(&reading)?).await?;
        let replies = batches.map_ok(|(batch, decoded)| StreamReadReply {
            decoded,
            records: batch.records.iter().map(|it| it.encode_to_vec().into()).collect(),
            position: batch.position.to_string(),
        });
        Ok(replies.boxed())
    }

    /// The catalog of a prepared domain.
    pub(super) async fn catalog(&self, domain: &str) -> Result<Catalog, Status> {
        let none = || Catalog {
            domain: domain.to_owned(),
            ..Catalog::default()
        };
        Ok(self.catalogs(domain).await?.pop().unwrap_or_else(none))
    }

    /// The catalog of a prepared domain that has streams, or those of all.
    pub(super) async fn catalogs(&self, domain: &str) -> Result<Vec<Catalog>, Status> {
        let answer = self.ask_about_streams(FIRST_SHARD, domain, What::Catalog(())).await?;
        Ok(answer.catalogs)
    }

    /// Asks a shard, and again while it is unavailable. Its refusal is an error.
    async fn ask_about_streams(&self, shard: ShardId, domain: &str, what: What) -> Result<Answer, Status> {
        let (domain, what) = (domain.to_owned(), Some(what));
        let request = Administer::Streams(Box::new(Request { domain, what }));
        let Administered::Streams(mut answer) = self.insist(shard, request).await? else {
            return Err(Status::internal("the shard has not answered about streams"));
        };
        let Some(refusal) = answer.refusal.take() else {
            return Ok(*answer);
        };
        Err(match refusal.kind() {
            RefusalKind::Invalid => Status::invalid_argument(refusal.sentence),
            RefusalKind::NotFound => Status::not_found(refusal.sentence),
            RefusalKind::Conflict | RefusalKind::Limit => Status::failed_precondition(refusal.sentence),
            RefusalKind::Forbidden => Status::permission_denied(refusal.sentence),
        })
    }
}

fn parsed<T: DeserializeOwned>(request: &StreamJson) -> Result<T, Status> {
    let unknown = |error| Status::invalid_argument(format!("this broker's version lacks that request: {error}"));
    serde_json::from_str(&request.json).map_err(unknown)
}

/// The error for a stream, consumer or sink that does not exist.
fn missing(kind: &str, name: &str) -> Status {
    let name = shortened(name);
    Status::not_found(format!("there is no {kind} {name:?}: see `heronry {kind} list`"))
}
