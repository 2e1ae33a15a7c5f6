//! BOSH endpoint (XEP-0124): reads a request, hands it to its session, and waits for the response.

mod socket;

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use heronry_node_config::Site;
use heronry_xmpp::xep::bosh::{self, Condition};
use http_body_util::BodyExt as _;
use hyper::{
    Method, StatusCode,
    body::{Body as _, Incoming},
    header,
};
use tokio::sync::{mpsc, oneshot};

pub(in crate::edge) use self::socket::BoshSocket;
use super::{
    Request, metrics,
    peer::{Client, Peer},
    response::{self, HttpError, Response},
};
use crate::edge::socket::Socket;

/// The type of responses unless a session asks for another (§7.1).
const CONTENT_TYPE: &str = "text/xml; charset=utf-8";

/// The sessions of an edge by their identifiers. Each counts as a connection, which bounds them.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<Box<str>, SessionHandle>>);

/// A session, as its requests find it.
#[derive(Clone)]
struct SessionHandle {
    /// Full: the HTTP request waits.
    requests: mpsc::Sender<Box<(bosh::Request, Reply)>>,
    content_type: Option<Box<str>>,
    /// It began encrypted, and stays so (§19.1).
    secure: bool,
    logged_in: bool,
}

/// The way back to an HTTP request.
struct Reply(oneshot::Sender<Bytes>);

/// Serves `/bosh`. Errors of BOSH itself have status 200 (§17.1), and leave the session as it is.
///
/// # Errors
/// The body does not arrive, or a new session is not admitted.
pub(super) async fn serve(peer: &Peer, client: Client, request: Request) -> Result<Response, HttpError> {
    match *request.method() {
        Method::POST => {}
        Method::OPTIONS => return Ok(response::preflight("POST")),
        _ => return Ok(response::method_not_allowed("POST, OPTIONS")),
    }
    let read = tokio::time::timeout(peer.edge.limits.negotiation_timeout, read(peer, request.into_body()));
    let request = match read.await {
        Ok(Ok(request)) => request,
        Ok(Err(condition)) => return Ok(refuse(condition)),
        Err(_) => {
            return Err(HttpError(
                StatusCode::REQUEST_TIMEOUT,
                "the body did not arrive in time",
            ));
        }
    };
    let (reply, replied) = oneshot::channel();
    let content_type = match &request.sid {
        None if request.to.as_deref().is_none_or(str::is_empty) => return Ok(refuse(Condition::ImproperAddressing)),
        None => {
            let stream = peer.admit_stream(Site::Xmpp, client)?;
            let socket = BoshSocket::open(peer, client, &request, Reply(reply));
            stream.start(&peer.edge, Socket::Bosh(Box::new(socket)), &[]);
            request.content_type
        }
        Some(sid) => {
            let Some(session) = peer
                .http
                .bosh
                .find(sid)
                .filter(|session| client.secure || !session.secure)
            else {
                return Ok(refuse(Condition::ItemNotFound));
            };
            if session.logged_in {
                peer.exempt();
            }
            // A session that has ended drops the reply.
            let _ = session.requests.send(Box::new((request, Reply(reply)))).await;
            session.content_type
        }
    };
    Ok(match replied.await {
        Ok(body) => respond(content_type.as_deref().unwrap_or(CONTENT_TYPE), body),
        Err(_) => refuse(Condition::ItemNotFound),
    })
}

/// Reads a request. It may be longer than a negotiation only when its beginning names a session that has logged in.
async fn read(peer: &Peer, mut body: Incoming) -> Result<bosh::Request, Condition> {
    let after_login = peer.http.config.bosh_bytes_max;
    if body.size_hint().lower() > after_login as u64 {
        return Err(Condition::PolicyViolation);
    }
    let mut bytes_max = peer.edge.limits.negotiation_bytes_max.min(after_login);
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend_from_slice(
            &frame
                .map_err(|_| Condition::BadRequest)?
                .into_data()
                .unwrap_or_default(),
        );
        if bytes.len() > bytes_max {
            let session = bosh::session_id(&bytes).and_then(|sid| peer.http.bosh.find(&sid));
            if bytes.len() > after_login || !session.is_some_and(|session| session.logged_in) {
                return Err(Condition::PolicyViolation);
            }
            bytes_max = after_login;
        }
    }
    bosh::Request::parse(&bytes, bytes_max)
}

fn refuse(condition: Condition) -> Response {
    metrics::bosh_refused(condition.name());
    respond(CONTENT_TYPE, bosh::Response::terminal(condition).to_bytes())
}

fn respond(content_type: &str, body: Bytes) -> Response {
    let mut response = response::document(content_type, body);
    response::set(&mut response, header::CACHE_CONTROL, "no-store");
    response
}

impl Sessions {
    fn find(&self, sid: &str) -> Option<SessionHandle> {
        self.lock().get(sid).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Box<str>, SessionHandle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl heronry_broker::edge::bosh::Reply for Reply {
    fn send(self, body: Bytes) {
        // The session keeps a copy for a client that asks again.
        let _ = self.0.send(body);
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}
