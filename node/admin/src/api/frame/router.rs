//! The router of the API. A request meets, in this order: its operation, its caller's rights, the bound of its body, the
//! inputs, the answers kept for repeats, and the handler.

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse as _, Response},
    routing::any,
};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::{
    Operation, Problem, Subject,
    bodies::Bodies,
    description,
    fields::{Fields, decoded},
    input::{Incoming, JSON},
    repeats::{Mark, Repeats},
    streams::{EVENTS, problem_event},
};
use crate::{Caller, Role, access::RECHECK_AFTER, api::operations, http::Shared, metrics, service::AdminService};

/// What the paths of all operations begin with.
pub(crate) const PREFIX: &str = "/api/v1";

/// The table of operations at a port, with the bounds that its requests share.
pub(crate) struct Api {
    pub(crate) shared: Arc<Shared>,
    pub(crate) subjects: Vec<Subject>,
    /// It is made when it is first asked for.
    description: OnceLock<Bytes>,
    bodies: Bodies,
    repeats: Repeats,
    /// Answers that are streams may take three quarters of the port's connections. Full: 429.
    streams: Arc<Semaphore>,
}

/// The routes of all paths that begin with `/api`.
pub(crate) fn router(api: Arc<Api>) -> Router {
    Router::new()
        .route("/api", any(serve))
        .route("/api/", any(serve))
        .route("/api/{*path}", any(serve))
        .route("/api/v1/openapi.json", any(describe))
        .with_state(api)
}

/// The description has no secrets, and tools fetch it without credentials.
async fn describe(State(api): State<Arc<Api>>, method: Method) -> Response {
    if method != Method::GET && method != Method::HEAD {
        return wrong_method(&[&Method::GET]);
    }
    let make = || format!("{:#}\n", description::document(&api.subjects)).into();
    (
        [(header::CONTENT_TYPE, JSON)],
        api.description.get_or_init(make).clone(),
    )
        .into_response()
}

async fn serve(State(api): State<Arc<Api>>, request: Request) -> Response {
    let at_path = api.operations_at(request.uri().path());
    let method = match request.method() {
        &Method::HEAD => Method::GET,
        method => method.clone(),
    };
    let mut response = match at_path.iter().find(|operation| operation.method == method) {
        Some(operation) => api.respond(operation, request).await,
        None if at_path.is_empty() => {
            Problem::not_found(format!("there is no such path; {PREFIX}/openapi.json lists all")).into_response()
        }
        None => wrong_method(&at_path.iter().map(|operation| &operation.method).collect::<Vec<_>>()),
    };
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn wrong_method(allowed: &[&Method]) -> Response {
    let allowed = allowed.iter().map(|method| method.as_str());
    let allowed = allowed.collect::<Vec<_>>().join(", ");
    let detail = format!("this path takes only {allowed}");
    let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail);
    ([(header::ALLOW, allowed)], problem).into_response()
}

impl Api {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let connections = usize::from(shared.service.config().limits.admin_connections_max);
        Self {
            shared,
            subjects: operations(),
            description: OnceLock::new(),
            bodies: Bodies::default(),
            repeats: Repeats::default(),
            streams: Arc::new(Semaphore::new((connections * 3 / 4).max(1))),
        }
    }

    /// The answer of an operation, or its problem.
    pub(super) async fn respond(&self, operation: &Operation, request: Request) -> Response {
        let began = Instant::now();
        let answer = self.answer(operation, request).await;
        let response = answer.unwrap_or_else(Problem::into_response);
        metrics::answered(operation.id, response.status(), began.elapsed());
        response
    }

    /// The operations of a path. A word in a pattern counts before a name in braces.
    fn operations_at(&self, path: &str) -> Vec<&Operation> {
        let path = path.strip_prefix(PREFIX).unwrap_or_default();
        let all = self.subjects.iter().flat_map(|subject| &subject.operations);
        let mut found: Vec<_> = all.filter(|operation| fits(operation.path, path)).collect();
        let names = |operation: &Operation| operation.path.matches('{').count();
        let fewest = found.iter().map(|operation| names(operation)).min();
        found.retain(|operation| Some(names(operation)) == fewest);
        found
    }

    async fn answer(&self, operation: &Operation, request: Request) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let admin = admitted(&self.shared, operation.role, operation.checks_domain, &head).await?;
        let checked = Instant::now();
        let (body, stream) = match operation.reads_stream {
            true => (Bytes::new(), body),
            false => (self.bodies.read(body, operation.body_bytes_max).await?, Body::empty()),
        };
        // A body that is held back must not outlast the removal of its key.
        if checked.elapsed() >= RECHECK_AFTER {
            admitted(&self.shared, operation.role, operation.checks_domain, &head).await?;
        }
        let mut request = Incoming {
            path: path_fields(operation.path, head.uri.path())?,
            query: Fields::of_query(head.uri.query().unwrap_or_default())?,
            head,
            body,
            stream,
            metrics: self.shared.metrics.clone(),
        };
        let mark = match operation.takes_key() {
            true => Mark::of(&request, admin.caller())?,
            false => None,
        };
        if operation.frees_room() {
            admin.broker().open_reserves().await;
        }
        let work = (operation.start)(admin, &mut request)?;
        match mark {
            Some(mark) => self.repeats.answer(mark, work).await,
            None if operation.writes_stream => {
                let full = |_| Status::resource_exhausted("too many streams are open at this node: close one");
                let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(full)?;
                Ok(self.watched(operation, request.head, work.await?, permit))
            }
            None => work.await,
        }
    }

    /// A stream that holds its permit, and ends when its caller has lost the right to it.
    fn watched(
        &self,
        operation: &Operation,
        head: Parts,
        response: Response,
        permit: OwnedSemaphorePermit,
    ) -> Response {
        let (role, checks_domain) = (operation.role, operation.checks_domain);
        let kind = response.headers().get(header::CONTENT_TYPE);
        let has_events = kind.is_some_and(|kind| kind == EVENTS);
        let (answer, body) = response.into_parts();
        let open = (body.into_data_stream(), Arc::clone(&self.shared), head, permit);
        let chunks = stream::unfold(Some(open), move |open| async move {
            let (mut chunks, shared, head, permit) = open?;
            let chunk = chunks.next().await?;
            let refusal = admitted(&shared, role, checks_domain, &head).await.err();
            // A key that cannot be checked during a failover has not been revoked.
            match refusal.filter(|problem| problem.status().is_client_error()) {
                None => Some((chunk, Some((chunks, shared, head, permit)))),
                Some(problem) if has_events => Some((Ok(problem_event(&problem).into()), None)),
                Some(_) => Some((Err(axum::Error::new("the caller has lost its right")), None)),
            }
        });
        Response::from_parts(answer, Body::from_stream(chunks))
    }
}

/// The service for the caller of a request, if that has the role.
async fn admitted(
    shared: &Shared,
    role: Option<Role>,
    checks_domain: bool,
    head: &Parts,
) -> Result<AdminService, Problem> {
    let Some(role) = role else {
        return Ok(shared.service.for_caller(Caller {
            name: "anonymous".to_owned(),
            role: Role::Reader,
            domain: Some(String::new()),
        }));
    };
    Ok(shared.admit(head, role, checks_domain).await?)
}

/// Whether a path has the segments of a pattern.
fn fits(pattern: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    let is_next = |wanted: &str| match segments.next() {
        Some(segment) if wanted.starts_with('{') => !segment.is_empty(),
        segment => segment == Some(wanted),
    };
    pattern.split('/').all(is_next) && segments.next().is_none()
}

fn path_fields(pattern: &str, path: &str) -> Result<Fields, Problem> {
    let segments = pattern.split('/').zip(path[PREFIX.len()..].split('/'));
    let named = segments.filter_map(|(wanted, segment)| Some((wanted.strip_prefix('{')?.strip_suffix('}')?, segment)));
    let fields = named.map(|(name, segment)| Ok((name.to_owned(), decoded(segment)?)));
    fields.collect::<Result<_, _>>().map(Fields)
}
