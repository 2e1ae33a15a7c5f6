//! Answers of the API as their callers read them: texts of JSON, and a problem as the status that gRPC has for it.

use axum::{body::BodyDataStream, http::header, response::Response};
use bytes::BytesMut;
use futures::{StreamExt as _, stream, stream::BoxStream};
use heronry_node_control::BrokerError;
use serde_json::Value;
use tonic::Status;

use super::{problem::grpc_code, streams::EVENTS};
use crate::http::{COMMAND_NEEDS_TLS, NEEDS_TLS};

/// The largest answer or event. A larger one is an error.
const BYTES_MAX: usize = 64 << 20;

/// A body, and what has arrived of it and is not used yet.
struct Arriving {
    chunks: BodyDataStream,
    bytes: BytesMut,
}

/// The JSON of an answer, which is `null` of an empty one, or that of each of its events.
///
/// # Errors
/// The answer is a problem, or has broken off.
pub async fn answers(response: Response) -> Result<BoxStream<'static, Result<String, Status>>, Status> {
    let (head, body) = response.into_parts();
    let mut body = Arriving {
        chunks: body.into_data_stream(),
        bytes: BytesMut::new(),
    };
    if head
        .headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind == EVENTS)
    {
        return Ok(stream::try_unfold(body, Arriving::next_event).boxed());
    }
    while body.read_more().await? {}
    let text = String::from_utf8_lossy(body.bytes.trim_ascii_end());
    if !head.status.is_success() {
        // One that is no problem comes from a proxy.
        let sentence = format!("the admin port answers {}", head.status);
        return Err(problem(&text).unwrap_or_else(|| match head.status.as_u16() {
            401 => Status::unauthenticated(sentence),
            403 => Status::permission_denied(sentence),
            429 | 502..=504 => Status::unavailable(sentence),
            _ => Status::unknown(sentence),
        }));
    }
    let json = if text.is_empty() { "null" } else { &text };
    Ok(stream::iter([Ok(json.to_owned())]).boxed())
}

impl Arriving {
    /// False at the end of the body.
    async fn read_more(&mut self) -> Result<bool, Status> {
        let Some(chunk) = self.chunks.next().await else {
            return Ok(false);
        };
        let chunk = chunk.map_err(|error| Status::from_error(error.into_inner()))?;
        if self.bytes.len() + chunk.len() > BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "the answer has more than {BYTES_MAX} bytes"
            )));
        }
        self.bytes.extend_from_slice(&chunk);
        Ok(true)
    }

    /// Reads the next item as [`Events`](super::Events) writes it.
    async fn next_event(mut self) -> Result<Option<(String, Self)>, Status> {
        let broken = || Status::unavailable("the answer has broken off");
        loop {
            let Some(end) = memchr::memmem::find(&self.bytes, b"\n\n") else {
                self.read_more().await?.then_some(()).ok_or_else(broken)?;
                continue;
            };
            let event = self.bytes.split_to(end + 2);
            match String::from_utf8_lossy(&event[..end]).split_once("data: ") {
                Some(("", json)) => return Ok(Some((json.to_owned(), self))),
                Some(("event: end\n", _)) => return Ok(None),
                Some(("event: problem\n", json)) => return Err(problem(json).unwrap_or_else(broken)),
                _ => {}
            }
        }
    }
}

fn problem(json: &str) -> Option<Status> {
    let problem: Value = serde_json::from_str(json).ok()?;
    Some(match problem["detail"].as_str()? {
        NEEDS_TLS => Status::failed_precondition(COMMAND_NEEDS_TLS),
        detail if detail == BrokerError::Split.to_string() => BrokerError::Split.into(),
        detail => Status::new(grpc_code(problem["code"].as_str()?), detail),
    })
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use futures::TryStreamExt as _;
    use tonic::Code;

    use super::{
        super::{Events, output::Output as _},
        *,
    };

    /// What is read of events that arrive byte by byte, without the last bytes.
    async fn read(items: Vec<Result<&'static str, Status>>, lost: usize) -> Result<Vec<String>, Code> {
        let (head, body) = Events::new(stream::iter(items)).respond().unwrap().into_parts();
        let mut bytes = to_bytes(body, BYTES_MAX).await.unwrap();
        bytes.truncate(bytes.len() - lost);
        let body = Body::from_stream(stream::iter(bytes).map(|byte| Ok::<_, Status>(vec![byte])));
        let texts = answers(Response::from_parts(head, body)).await.unwrap();
        texts.map_err(|status| status.code()).try_collect().await
    }

    #[tokio::test]
    async fn events_are_whole_only_with_their_end() {
        let texts = read(vec![Ok("é"), Ok("\n\ndata: ")], 0).await;
        assert_eq!(texts.unwrap(), [r#""é""#, r#""\n\ndata: ""#]);
        assert_eq!(read(vec![Ok("a")], 1).await, Err(Code::Unavailable));
        assert_eq!(
            read(vec![Ok("a"), Err(Status::not_found(""))], 0).await,
            Err(Code::NotFound)
        );
    }
}
