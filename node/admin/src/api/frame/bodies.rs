//! Bodies of requests, read within bounds of size, time and memory.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, BodyDataStream, HttpBody as _},
    http::StatusCode,
};
use bytes::Bytes;
use futures::StreamExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::{Problem, operation::BODY_BYTES_MAX};

/// How long a body may pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Bodies of more than [`BODY_BYTES_MAX`] that are in memory at a time. Full: 429.
const LARGE_MAX: usize = 4;

/// The reader of whole bodies.
pub(super) struct Bodies {
    large: Arc<Semaphore>,
}

/// A body, and its place among the large ones for as long as it is in memory.
struct Held(Vec<u8>, Option<OwnedSemaphorePermit>);

impl Default for Bodies {
    fn default() -> Self {
        Self {
            large: Arc::new(Semaphore::new(LARGE_MAX)),
        }
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Bodies {
    /// A whole body. One that announces too many bytes is refused before it is read.
    pub(super) async fn read(&self, body: Body, bytes_max: usize) -> Result<Bytes, Problem> {
        let too_large = || {
            let detail = format!("the body has more than {bytes_max} bytes");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
        };
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large());
        }
        let (mut chunks, mut held) = (body.into_data_stream(), Held(Vec::new(), None));
        while let Some(chunk) = next_chunk(&mut chunks).await? {
            held.0.extend_from_slice(&chunk);
            if held.0.len() > bytes_max {
                return Err(too_large());
            }
            if held.0.len() > BODY_BYTES_MAX && held.1.is_none() {
                let full = |_| Status::resource_exhausted("this node is busy with other large files; try again");
                held.1 = Some(Arc::clone(&self.large).try_acquire_owned().map_err(full)?);
            }
        }
        Ok(Bytes::from_owner(held))
    }
}

/// The next part of a body; `None` at its end.
pub(crate) async fn next_chunk(chunks: &mut BodyDataStream) -> Result<Option<Bytes>, Problem> {
    let too_slow = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "too_slow", "the body has stopped arriving");
    let chunk = tokio::time::timeout(PAUSE_MAX, chunks.next()).await.map_err(too_slow)?;
    chunk
        .transpose()
        .map_err(|_| Problem::malformed("the body has broken off"))
}
