//! Repeats of POST requests: one with an `Idempotency-Key` is carried out once, and its repeats get the same answer.
//!
//! The answers are in this node's memory. Full: the oldest are forgotten.

use std::{
    collections::VecDeque,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use axum::{
    body::{self, Body},
    http::HeaderValue,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::{Problem, input::Incoming, operation::Running};
use crate::{Caller, access::shown_secret};

pub(super) const HEADER: &str = "Idempotency-Key";
pub(super) const KEY_BYTES_MAX: usize = 255;

const KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);
const KEPT_MAX: usize = 4096;
const KEPT_BYTES_MAX: usize = 16 << 20;

/// The requests that had a key, the oldest first.
#[derive(Default)]
pub(super) struct Repeats(Mutex<VecDeque<Kept>>);

struct Kept {
    mark: Mark,
    at: Instant,
    answer: Answer,
}

/// What a request with a key is recognized by.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// A digest of the caller, its secret and the key. A later holder of the same name has another secret.
    key: [u8; 32],
    /// A digest of the path, the query and the body.
    request: [u8; 32],
}

/// An answer that is being made, or has been.
type Answer = Shared<BoxFuture<'static, Result<Response<Bytes>, Problem>>>;

impl Mark {
    /// The mark of a request that has a key.
    pub(super) fn of(request: &Incoming, caller: &Caller) -> Result<Option<Self>, Problem> {
        let Some(key) = request.head.headers.get(HEADER).filter(|key| !key.is_empty()) else {
            return Ok(None);
        };
        if key.len() > KEY_BYTES_MAX {
            return Err(Problem::malformed(format!(
                "{HEADER} has {KEY_BYTES_MAX} bytes at most"
            )));
        }
        let digest = |line: String, rest: &[u8]| Sha256::new().chain_update(line).chain_update(rest).finalize().into();
        let target = request.head.uri.path_and_query();
        let secret = shown_secret(&request.head);
        Ok(Some(Self {
            key: digest(format!("{caller:?} {secret:?}\n"), key.as_bytes()),
            request: digest(format!("{target:?}\n"), &request.body),
        }))
    }
}

impl Repeats {
    /// The answer to the first request with this key, for which a repeat waits. `work` is dropped in a repeat.
    pub(super) async fn answer(&self, mark: Mark, work: Running) -> Result<Response, Problem> {
        let (answer, is_repeat) = self.find_or_begin(mark, work)?;
        let mut response = answer.await?.map(Body::from);
        if is_repeat {
            let yes = HeaderValue::from_static("true");
            response.headers_mut().insert("idempotent-replayed", yes);
        }
        Ok(response.into_response())
    }

    fn find_or_begin(&self, mark: Mark, work: Running) -> Result<(Answer, bool), Problem> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A request that has failed is carried out again.
        all.retain(|kept| kept.at.elapsed() < KEPT_FOR && !matches!(kept.answer.peek(), Some(Err(_))));
        if let Some(kept) = all.iter().find(|kept| kept.mark.key == mark.key) {
            return match kept.mark.request == mark.request {
                true => Ok((kept.answer.clone(), true)),
                false => Err(Problem::invalid(format!("this {HEADER} was used for another request"))),
            };
        }
        let mut bytes: usize = all.iter().map(Kept::bytes).sum();
        while (all.len() >= KEPT_MAX || bytes > KEPT_BYTES_MAX)
            && let Some(oldest) = all.pop_front()
        {
            bytes = bytes.saturating_sub(oldest.bytes());
        }
        let answer = whole(work).boxed().shared();
        // The work goes on when the caller hangs up: its repeat will ask for the answer.
        tokio::spawn(answer.clone());
        all.push_back(Kept {
            mark,
            at: Instant::now(),
            answer: answer.clone(),
        });
        Ok((answer, false))
    }
}

impl Kept {
    fn bytes(&self) -> usize {
        let response = self.answer.peek().and_then(|answer| answer.as_ref().ok());
        response.map_or(0, |response| response.body().len())
    }
}

async fn whole(work: Running) -> Result<Response<Bytes>, Problem> {
    let (head, body) = work.await?.into_parts();
    let too_large = |_| Problem::failed("the answer is too large to keep");
    let bytes = body::to_bytes(body, KEPT_BYTES_MAX).await.map_err(too_large)?;
    Ok(Response::from_parts(head, bytes))
}
