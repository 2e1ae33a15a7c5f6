//! `/v1/streams` and `/v1/queues`: the records of a stream, by position or as a member of a consumer.

use std::{
    collections::VecDeque,
    convert::Infallible,
    time::{Duration, Instant, UNIX_EPOCH},
};

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, sse},
};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use heronry_client::streams::{RECORDS_MAX, WAIT_MAX};
use heronry_gateway::{Outcome, Read, Session, Start, StreamRecord};
use serde::Deserialize;
use serde_json::json;

use crate::{
    event::{self, Event},
    problem::{Answer, Json, Problem},
    request::{Caller, Query, json_body},
    stream::{respond, sent_as},
    topics::limit,
};

/// How long a read goes on, also without a wait, while it only passes records that its reader does not get.
const PASSING_MAX: Duration = Duration::from_secs(1);

/// Records that wait in the gateway for one reader of events.
const AHEAD_MAX: usize = 100;

/// The body that settles records.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settled {
    ids: Vec<String>,
    reason: Option<String>,
}

/// The records of a stream, one by one.
struct Follower {
    session: Session,
    read: Read,
    ahead: VecDeque<StreamRecord>,
}

pub(crate) async fn read(Caller(session): Caller, Path(name): Path<String>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["from", "topic", "limit", "wait"])?;
    let (began, wait) = (Instant::now(), wait(&query)?);
    let mut read = Read {
        max: limit(&query, RECORDS_MAX)?,
        wait,
        ..read_of(name, &query, Start::Beginning)?
    };
    loop {
        let page = session.read_stream(read.clone()).await?;
        let from = Start::Position(page.position.clone());
        read.wait = wait.saturating_sub(began.elapsed());
        if !page.records.is_empty() || from == read.from || began.elapsed() >= wait.max(PASSING_MAX) {
            return Ok(Json(json!({"records": events(&page.records), "next": page.position})));
        }
        read.from = from;
    }
}

/// An event's id is the position after its record.
pub(crate) async fn follow(
    Caller(session): Caller,
    Path(name): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> Answer<impl IntoResponse> {
    let mut read = read_of(name, &Query::of(&uri, &["from", "topic"])?, Start::End)?;
    if let Some(last) = headers.get("last-event-id").filter(|id| !id.is_empty()) {
        read.from = Start::Position(String::from_utf8_lossy(last.as_bytes()).into_owned());
    }
    let position = session.read_stream(read.clone()).await?.position;
    let ready = sent_as(&json!({"type": "ready", "jid": session.jid().as_str()}), &position);
    (read.from, read.max) = (Start::Position(position), AHEAD_MAX);
    (read.wait, read.has_positions) = (WAIT_MAX, true);
    let ahead = VecDeque::new();
    let records = stream::unfold(Follower { session, read, ahead }, |mut follower| async move {
        Some((follower.next().await?, follower))
    });
    Ok(respond(stream::iter([ready]).chain(records).map(Ok::<_, Infallible>)))
}

pub(crate) async fn fetch(Caller(session): Caller, Path((name, consumer)): Path<(String, String)>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["limit", "wait"])?;
    let (max, wait) = (limit(&query, RECORDS_MAX)?, wait(&query)?);
    let records = session.queue(&name, &consumer)?.fetch(max, wait).await?;
    Ok(Json(json!({"records": events(&records)})))
}

pub(crate) async fn settle(
    Caller(session): Caller,
    Path((name, consumer, verb)): Path<(String, String, String)>,
    uri: Uri,
    body: Bytes,
) -> Answer<StatusCode> {
    let outcome: fn(String) -> Outcome = match &*verb {
        "acknowledge" => |_| Outcome::Acknowledge,
        "release" => |_| Outcome::Release,
        "reject" => Outcome::Reject,
        _ => return Err(Problem::not_found("a queue has fetch, acknowledge, release and reject")),
    };
    Query::of(&uri, &[])?;
    let Settled { ids, reason } = json_body(&body)?;
    if ids.len() > RECORDS_MAX {
        return Err(Problem::bad_request(format!(
            "a request has at most {RECORDS_MAX} `ids`"
        )));
    }
    let outcome = outcome(reason.unwrap_or_default());
    session.queue(&name, &consumer)?.settle(&ids, &outcome).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Follower {
    /// `None` when the stream cannot be read any more: the client reconnects, and learns why.
    async fn next(&mut self) -> Option<sse::Event> {
        while self.ahead.is_empty() {
            let page = self.session.read_stream(self.read.clone()).await.ok()?;
            (self.ahead, self.read.from) = (page.records.into(), Start::Position(page.position));
        }
        let record = self.ahead.pop_front().filter(|_| !self.session.is_closed())?;
        Some(sent_as(&event::record(&record), record.position.as_deref()?))
    }
}

/// The read that only asks for the position at which a request begins.
fn read_of(stream: String, query: &Query, default: Start) -> Answer<Read> {
    let from = query.get::<String>("from")?;
    Ok(Read {
        stream,
        from: from.map_or(default, |text| start(&text)),
        filters: query.all("topic").into_iter().map(str::to_owned).collect(),
        max: 0,
        wait: Duration::ZERO,
        has_positions: false,
    })
}

/// The place that a text names, which may also be a duration ago.
fn start(text: &str) -> Start {
    let Ok(ago) = humantime::parse_duration(text) else {
        // The `+` of a time zone arrives as a space unless it was escaped.
        return Start::parse(&text.replace(' ', "+"));
    };
    let now = heronry_gateway::clock::now().duration_since(UNIX_EPOCH);
    let time = now.unwrap_or_default().saturating_sub(ago);
    Start::Time(u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

pub(crate) fn wait(query: &Query) -> Answer<Duration> {
    let wait = query.get("wait").ok();
    let wait = wait.map(|seconds| Duration::from_secs(seconds.unwrap_or(0)));
    wait.filter(|wait| *wait <= WAIT_MAX).ok_or_else(|| {
        let max = WAIT_MAX.as_secs();
        Problem::bad_request(format!("parameter `wait` is a number of seconds from 0 to {max}"))
    })
}

fn events(records: &[StreamRecord]) -> Vec<Event> {
    records.iter().map(event::record).collect()
}
