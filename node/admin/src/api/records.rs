//! Routes for the records of streams. Commands print a record as they write it.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use futures::TryStreamExt as _;
use heronry_broker::link::streams::{Record, RecordId};
use heronry_mqtt::{Properties, Property};
use heronry_proto::admin::stream_read_reply::Decoded;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    Events, Json, Operation, Path, Problem, Query, Time,
    streams::StreamPath,
    topics::{Encoding, written},
};
use crate::{
    Role::Reader,
    service::AdminService,
    streams::{Batch, Reading, Selection},
};

const LIMIT_DEFAULT: u16 = 100;
const LIMIT_MAX: u16 = 10_000;

/// An answer ends when its payloads have so many bytes, or when filters have been skipping records for so long.
const ANSWER_BYTES: usize = 4 << 20;
const ANSWER_TIME: Duration = Duration::from_secs(2);

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let all = [
        Operation::new("GET /streams/{stream}/records", "read_stream", Reader, read, "Read records")
            .grpc(&["StreamRead"])
            .details("In the order of time, by default from the beginning. Pass `position` as `from` to go on."),
        Operation::new("GET /streams/{stream}/live", "tail_stream", Reader, tail, "Follow a stream")
            .details("By default from its end. None is skipped, also not in a failover. The first event has no records."),
    ];
    all.map(Operation::checks_domain).into()
}

#[derive(Deserialize, JsonSchema)]
struct Limit {
    /// The most records; by default 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u16>,
}

/// The next records of a stream.
#[derive(Default, Serialize, JsonSchema)]
struct StreamRecords {
    /// There may be fewer than were asked for, or none, although the stream has more.
    records: Vec<StreamRecord>,
    /// Where reading goes on after them.
    position: String,
    /// Whether the stream has further records at present.
    has_more: bool,
}

/// A publish that a stream has recorded.
#[derive(Serialize, JsonSchema)]
pub struct StreamRecord {
    /// Unique in its stream.
    pub id: String,
    /// When the stream has taken it.
    pub time: Time,
    /// The topic to which it was published.
    pub topic: String,
    /// An account with its client identifier or resource; empty for the broker itself.
    pub publisher: String,
    /// The content.
    pub payload: String,
    /// How `payload` is written.
    pub encoding: Encoding,
    /// The content as the text of JSON, if its topic has the format `cbor`, `senml`, `protobuf` or `sparkplug`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded: Option<String>,
    /// Why it does not have the present format of its topic, or does not fit the schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invalid: Option<String>,
    /// The length of the content.
    bytes: usize,
    qos: u32,
    /// Whether it was published to be retained.
    retain: bool,
    /// As its publisher has named it.
    #[serde(skip_serializing_if = "Option::is_none")]
    media_type: Option<String>,
    /// Where its publisher wants a response.
    #[serde(skip_serializing_if = "Option::is_none")]
    response_topic: Option<String>,
    /// What ties a response to its request, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_data: Option<String>,
    /// The user properties of MQTT 5, each a name and a value.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    user_properties: Vec<[String; 2]>,
    /// Why it is a dead letter, if it is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
}

/// The cause of a dead letter.
#[derive(Serialize, JsonSchema)]
pub struct DeadLetter {
    /// The consumer or sink that has given the record up.
    pub consumer: String,
    /// A sentence.
    pub reason: String,
    /// The id of that record.
    original: String,
}

async fn read(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(selection): Query<Selection>,
    Query(Limit { limit }): Query<Limit>,
) -> Result<Json<StreamRecords>, Problem> {
    let all_wanted = selection
        .last
        .and_then(|last| u16::try_from(last).ok())
        .filter(|last| (1..=LIMIT_MAX).contains(last));
    let limit @ 1..=LIMIT_MAX = limit.or(all_wanted).unwrap_or(LIMIT_DEFAULT) else {
        return Err(Problem::malformed(format!("limit: it is from 1 to {LIMIT_MAX}")));
    };
    let reading = Reading {
        stream,
        selection,
        limit: Some(limit.into()),
        follows: false,
    };
    let mut batches = admin.read_decoded(reading).await?;
    let (mut answer, mut bytes, began) = (StreamRecords::default(), 0, Instant::now());
    while let Some(batch) = batches.try_next().await? {
        let more = StreamRecords::from(batch);
        bytes += more
            .records
            .iter()
            .map(|it| it.bytes + it.decoded.as_ref().map_or(0, String::len))
            .sum::<usize>();
        answer.records.extend(more.records);
        (answer.position, answer.has_more) = (more.position, more.has_more);
        if bytes >= ANSWER_BYTES || began.elapsed() >= ANSWER_TIME {
            break;
        }
    }
    Ok(Json(answer))
}

async fn tail(
    admin: AdminService,
    Path(StreamPath { stream }): Path<StreamPath>,
    Query(selection): Query<Selection>,
) -> Result<Events<StreamRecords>, Problem> {
    let reading = Reading {
        stream,
        selection,
        limit: None,
        follows: true,
    };
    Ok(Events::new(
        admin.read_decoded(reading).await?.map_ok(StreamRecords::from),
    ))
}

impl From<(Batch, Vec<Decoded>)> for StreamRecords {
    fn from((batch, decoded): (Batch, Vec<Decoded>)) -> Self {
        let mut decoded = decoded.into_iter();
        let shown = |record| StreamRecord::new(record, decoded.next().unwrap_or_default());
        Self {
            records: batch.records.into_iter().map(shown).collect(),
            position: batch.position.to_string(),
            has_more: batch.has_more,
        }
    }
}

impl StreamRecord {
    /// A record, with what the format of its topic makes of it.
    pub fn new(record: Record, decoded: Decoded) -> Self {
        let (id, message) = (record.id(), record.message);
        let (payload, encoding) = written(&message.payload, false);
        let mut shown = Self {
            id: id.to_string(),
            time: Time(id.at),
            topic: message.topic,
            publisher: record.publisher,
            payload,
            encoding,
            decoded: decoded.json,
            invalid: decoded.invalid,
            bytes: message.payload.len(),
            qos: message.qos,
            retain: message.retain,
            media_type: None,
            response_topic: None,
            correlation_data: None,
            user_properties: Vec::new(),
            dead_letter: record.dead_letter.map(|dead| DeadLetter {
                original: RecordId {
                    at: dead.original_at,
                    ..id
                }
                .to_string(),
                consumer: dead.consumer,
                reason: dead.reason,
            }),
        };
        for property in Properties::new(message.properties).unwrap_or_default().iter() {
            match property {
                Property::ContentType(text) => shown.media_type = Some(text.as_str().to_owned()),
                Property::ResponseTopic(name) => shown.response_topic = Some(name.as_str().to_owned()),
                Property::CorrelationData(data) => shown.correlation_data = Some(BASE64.encode(data)),
                Property::User(name, value) => shown
                    .user_properties
                    .push([name, value].map(|it| it.as_str().to_owned())),
                _ => {}
            }
        }
        shown
    }
}
