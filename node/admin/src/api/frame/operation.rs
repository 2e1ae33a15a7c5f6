//! Operations: the entries of the table that gives both the router and the description.

use axum::{http::Method, response::Response};
use futures::future::BoxFuture;

use super::{
    Problem,
    description::Described,
    input::{Incoming, Input},
    output::Output,
};
use crate::{Role, service::AdminService};

/// The largest body of a request, unless its operation says otherwise.
pub(super) const BODY_BYTES_MAX: usize = 1 << 20;

/// The operations about one thing.
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(super) sentence: &'static str,
    pub(crate) operations: Vec<Operation>,
}

/// One method at one path.
pub(crate) struct Operation {
    pub(crate) method: Method,
    /// Below `/api/v1`. A segment such as `{domain}` is a field of the handler's [`Path`](super::Path).
    pub(crate) path: &'static str,
    /// Its name in generated clients and in metrics.
    pub(crate) id: &'static str,
    pub(super) summary: &'static str,
    pub(super) details: &'static str,
    /// The least role of a caller; `None` when no credentials are needed.
    pub(crate) role: Option<Role>,
    pub(crate) checks_domain: bool,
    /// The released gRPC methods that have its rights.
    pub(crate) grpc: &'static [&'static str],
    pub(super) body_bytes_max: usize,
    /// Whether the handler reads the body while it arrives.
    pub(super) reads_stream: bool,
    /// Whether the answer is written while it is made.
    pub(super) writes_stream: bool,
    /// Whether JSON says all of the answer.
    pub(super) writes_json: bool,
    pub(super) describe: fn(&mut Described<'_>),
    pub(super) start: Start,
}

/// Reads the inputs of a handler, and calls it.
type Start = Box<dyn Fn(AdminService, &mut Incoming) -> Result<Running, Problem> + Send + Sync>;

/// A handler at work.
pub(super) type Running = BoxFuture<'static, Result<Response, Problem>>;

/// A function that answers an operation; `Inputs` is the tuple of its arguments after the service.
pub(crate) trait Handler<Inputs>: Send + Sync + 'static {
    /// Whether one of its inputs is a stream.
    const READS_STREAM: bool;
    /// Whether its output is one.
    const WRITES_STREAM: bool;
    /// Whether JSON says all of its output.
    const WRITES_JSON: bool;

    fn describe(described: &mut Described<'_>);

    fn start(&self, admin: AdminService, request: &mut Incoming) -> Result<Running, Problem>;
}

impl Subject {
    pub(crate) const fn new(name: &'static str, sentence: &'static str, operations: Vec<Operation>) -> Self {
        Self {
            name,
            sentence,
            operations,
        }
    }
}

impl Operation {
    /// An operation for callers that have `role` for the whole cluster. `route` is a method and a path, such as
    /// `GET /domains/{domain}`; `summary` is a few words in the imperative, without a full stop.
    ///
    /// # Panics
    /// When `route` is not of that form.
    pub(crate) fn new<H: Handler<Inputs>, Inputs>(
        route: &'static str,
        id: &'static str,
        role: Role,
        handler: H,
        summary: &'static str,
    ) -> Self {
        let start: Start = Box::new(move |admin, request| handler.start(admin, request));
        let mut operation = Self::of_any(route, id, role, summary, H::describe, start);
        (operation.reads_stream, operation.writes_stream) = (H::READS_STREAM, H::WRITES_STREAM);
        operation.writes_json = H::WRITES_JSON;
        operation
    }

    /// The part of [`Self::new`] that is compiled once.
    fn of_any(
        route: &'static str,
        id: &'static str,
        role: Role,
        summary: &'static str,
        describe: fn(&mut Described<'_>),
        start: Start,
    ) -> Self {
        let (method, path) = route.split_once(' ').expect("a route is a method and a path");
        Self {
            method: method.parse().expect("a route begins with a method"),
            path,
            id,
            summary,
            details: "",
            role: Some(role),
            checks_domain: false,
            grpc: &[],
            body_bytes_max: BODY_BYTES_MAX,
            reads_stream: false,
            writes_stream: false,
            writes_json: false,
            describe,
            start,
        }
    }

    /// Adds sentences to the description, in Markdown.
    pub(crate) const fn details(mut self, details: &'static str) -> Self {
        self.details = details;
        self
    }

    /// Admits callers of one domain too. The handler must keep them from seeing and changing anything of another.
    pub(crate) const fn checks_domain(mut self) -> Self {
        self.checks_domain = true;
        self
    }

    /// Gives released gRPC methods its role. A new operation has none: gRPC reaches it by `Operate`.
    pub(crate) const fn grpc(mut self, methods: &'static [&'static str]) -> Self {
        self.grpc = methods;
        self
    }

    /// Admits requests without credentials. The handler's caller is a reader of no domain.
    pub(crate) const fn public(mut self) -> Self {
        self.role = None;
        self
    }

    /// Takes bodies up to another size than 1 MiB.
    pub(crate) const fn body_bytes_max(mut self, bytes: usize) -> Self {
        self.body_bytes_max = bytes;
        self
    }

    /// Whether it may delete data, and so has to work while disks are full.
    pub(crate) fn frees_room(&self) -> bool {
        self.role > Some(Role::Reader) && (self.method == Method::DELETE || self.id == "apply_policy")
    }

    /// Whether its answers are kept for repeats with the same `Idempotency-Key`.
    pub(super) fn takes_key(&self) -> bool {
        self.method == Method::POST && self.role.is_some() && !self.reads_stream && !self.writes_stream
    }
}

macro_rules! handler_with {
    ($($input:ident: $Input:ident),*) => {
        impl<F, Work, O, $($Input),*> Handler<($($Input,)*)> for F
        where
            F: Fn(AdminService, $($Input),*) -> Work + Send + Sync + 'static,
            Work: Future<Output = Result<O, Problem>> + Send + 'static,
            O: Output,
            $($Input: Input,)*
        {
            const READS_STREAM: bool = false $(|| $Input::IS_STREAM)*;
            const WRITES_STREAM: bool = O::IS_STREAM;
            const WRITES_JSON: bool = O::IS_JSON;

            fn describe(described: &mut Described<'_>) {
                $($Input::describe(described);)*
                O::describe(described);
            }

            fn start(&self, admin: AdminService, request: &mut Incoming) -> Result<Running, Problem> {
                $(let $input = $Input::read(request)?;)*
                request.check_all_read()?;
                let work = self(admin, $($input),*);
                Ok(Box::pin(async move { work.await?.respond() }))
            }
        }
    };
}

handler_with!();
handler_with!(first: First);
handler_with!(first: First, second: Second);
handler_with!(first: First, second: Second, third: Third);
handler_with!(first: First, second: Second, third: Third, fourth: Fourth);
