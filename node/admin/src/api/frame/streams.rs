//! Outputs that are written while they are made. Their source is polled only as fast as the caller reads, and is dropped
//! when the caller hangs up.

use std::{convert::Infallible, time::Duration};

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use schemars::JsonSchema;
use serde::Serialize;
use tonic::Status;

use super::{Problem, description::Described, output::Output};

pub(super) const EVENTS: &str = "text/event-stream";

/// The longest silence of a stream of events. A comment then keeps proxies open, and finds a reader that has gone.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Events that are ready together and are written together.
const EVENTS_AT_ONCE: usize = 64;

/// Server-sent events. Each item is an event without a name, whose data is JSON. The last event is named `end`, or
/// `problem` with the first error as its data.
pub struct Events<T>(BoxStream<'static, Result<T, Status>>);

/// A file to save. An error breaks the connection, so that no client takes a part for the whole.
pub(crate) struct Download {
    pub(crate) media_type: &'static str,
    /// A name of ASCII letters, digits, dots and hyphens.
    pub(crate) file_name: String,
    pub(crate) chunks: BoxStream<'static, Result<Bytes, Status>>,
}

impl<T> Events<T> {
    pub(crate) fn new(items: impl Stream<Item = Result<T, Status>> + Send + 'static) -> Self {
        Self(items.boxed())
    }
}

/// The event that ends a stream which has failed.
pub(super) fn problem_event(problem: &Problem) -> String {
    format!("event: problem\ndata: {}\n\n", problem.to_json())
}

impl<T: Serialize + JsonSchema + Send + 'static> Output for Events<T> {
    const IS_STREAM: bool = true;

    fn describe(described: &mut Described<'_>) {
        described.events::<T>();
    }

    fn respond(self) -> Result<Response, Problem> {
        let json = |item: T| serde_json::to_string(&item).unwrap_or_default();
        Ok(events(self.0.map_ok(json).boxed()))
    }
}

impl Output for Download {
    const IS_JSON: bool = false;
    const IS_STREAM: bool = true;

    fn describe(described: &mut Described<'_>) {
        described.download();
    }

    fn respond(self) -> Result<Response, Problem> {
        let disposition = format!("attachment; filename=\"{}\"", self.file_name);
        let headers = [
            (header::CONTENT_TYPE, self.media_type.to_owned()),
            (header::CONTENT_DISPOSITION, disposition),
        ];
        Ok((headers, Body::from_stream(self.chunks)).into_response())
    }
}

/// The answer with an event for each text of JSON.
fn events(items: BoxStream<'static, Result<String, Status>>) -> Response {
    let texts = stream::unfold(Some(items.ready_chunks(EVENTS_AT_ONCE)), |batches| async move {
        let mut batches = batches?;
        let items = match tokio::time::timeout(SILENCE_MAX, batches.next()).await {
            Ok(Some(items)) => items,
            Ok(None) => return Some(("event: end\ndata: {}\n\n".to_owned(), None)),
            Err(_) => return Some((":\n\n".to_owned(), Some(batches))),
        };
        let mut text = String::new();
        for item in items {
            match item {
                Ok(item) => text.extend(["data: ", &item, "\n\n"]),
                Err(status) => return Some((text + &problem_event(&status.into()), None)),
            }
        }
        Some((text, Some(batches)))
    });
    // Some proxies and browsers wait for the first byte of the body.
    let texts = stream::iter([":\n\n".to_owned()]).chain(texts);
    let headers = [("content-type", EVENTS), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(texts.map(Ok::<_, Infallible>))).into_response()
}
