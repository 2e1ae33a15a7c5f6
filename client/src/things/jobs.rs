//! Jobs of rollouts: each runs in a task of its own, and once, however often the service sends it.

use std::collections::HashMap;

use futures_core::future::BoxFuture;
use heronry_xmpp::{
    stanza::{ErrorType, StanzaError},
    xep::iot::{self, NS_HERONRY},
    xml::{Element, are_chars},
};
use tokio::task::JoinSet;
use tracing::warn;

use super::access::Access;
use crate::RequestError;

/// Jobs that run, or whose result the service lacks. Full: `resource-constraint`, and the next session gets it again.
const JOBS_MAX: usize = 100;

/// Characters of a failure that are told.
const DETAIL_CHARS_MAX: usize = 256;

/// What a rollout asks of a thing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Job {
    /// The name of the rollout.
    pub id: String,
    /// A JSON object. That of an update has `package`, with `fileName`, `url`, `signature` and `bytes`.
    pub document: String,
}

/// An error is a reason for people.
type Outcome = Result<(), String>;

/// The application's work on a job.
pub(super) type Handler = Box<dyn FnMut(Job) -> BoxFuture<'static, Outcome> + Send>;

#[derive(Default)]
pub(super) struct Jobs {
    pub(super) handler: Option<Handler>,
    /// By their ids; `None` while one runs.
    known: HashMap<String, Option<Outcome>>,
    tasks: JoinSet<(String, Outcome)>,
}

impl Jobs {
    /// Notes a `<job/>` of the service. Returns it if it is new.
    pub(super) fn accept(&mut self, payload: &Element) -> Result<Option<Job>, StanzaError> {
        let (id, document) = (iot::required(payload, "id")?.to_owned(), payload.text());
        if self.handler.is_none() {
            return Err(StanzaError::feature_not_implemented().with_text("the thing takes no jobs"));
        }
        if self.known.contains_key(&id) {
            return Ok(None);
        }
        if self.known.len() >= JOBS_MAX {
            return Err(StanzaError::resource_constraint());
        }
        self.known.insert(id.clone(), None);
        Ok(Some(Job { id, document }))
    }

    /// Tells the service first: the job may end the process.
    pub(super) async fn begin(&mut self, access: &Access, job: Job) {
        tell(access, &job.id, "running", "").await;
        if let Some(handler) = &mut self.handler {
            let (id, work) = (job.id.clone(), handler(job));
            self.tasks.spawn(async move { (id, work.await) });
        }
    }

    /// Returns when a job has ended; `None` at once if none runs. Cancel safe.
    pub(super) async fn next_end(&mut self) -> Option<()> {
        match self.tasks.join_next().await? {
            Ok((id, outcome)) => drop(self.known.insert(id, Some(outcome))),
            Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
        }
        Some(())
    }

    /// Whether the service lacks a result.
    pub(super) fn has_results(&self) -> bool {
        self.known.values().any(Option::is_some)
    }

    /// Tells the results, and forgets those that the service has heard.
    pub(super) async fn tell_results(&mut self, access: &Access) {
        for (id, outcome) in self.known.clone() {
            let is_heard = match outcome {
                Some(Ok(())) => tell(access, &id, "succeeded", "").await,
                Some(Err(reason)) => tell(access, &id, "failed", &reason).await,
                None => false,
            };
            if is_heard {
                self.known.remove(&id);
            }
        }
    }
}

/// Returns whether the service has answered for good.
async fn tell(access: &Access, id: &str, state: &str, detail: &str) -> bool {
    let detail = detail.chars().filter(|c| are_chars(c.encode_utf8(&mut [0; 4])));
    let detail = String::from_iter(detail.take(DETAIL_CHARS_MAX));
    let payload = Element::new("jobState", NS_HERONRY)
        .with_attr("id", id)
        .with_attr("state", state);
    let told = access.tell(payload.with_text(detail)).await;
    match told.inspect_err(|error| warn!(job = id, %error, "the state of a job is not taken")) {
        Ok(()) => true,
        Err(RequestError::Refused(error)) => error.type_ != ErrorType::Wait,
        Err(_) => false,
    }
}
