//! The rights that the gRPC methods need, and the route that checks them.

use std::{sync::Arc, time::Instant};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header, request::Parts},
    response::{IntoResponse as _, Response},
    routing::any,
};
use futures::{StreamExt as _, stream};
use heronry_proto::admin::admin_server::{AdminServer, SERVICE_NAME};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use tonic::{Code, Status, codegen::Service as _};

use super::RECHECK_AFTER;
use crate::{
    Caller,
    Role::{Administrator, Operator, Reader},
    http::{Shared, is_grpc},
};

/// The largest request, bytes: a restore sends rows, and one row may be almost as large as an entry of the log.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// Refuses a caller that may not call a method. One that is not named here is for administrators of the whole cluster.
/// Methods that both read and change ask for the higher role themselves.
fn require(caller: &Caller, method: &str) -> Result<(), Status> {
    match method {
        // These keep a caller of one domain within it.
        "UserList" | "UserCount" | "UserShow" | "UserTokens" | "UserMessages" | "DomainList" | "PolicyShow"
        | "PolicyExplain" | "SessionList" | "PubsubList" | "PubsubQuery" | "PubsubSubscribers" | "PubsubWatch"
        | "ThingList" | "ThingShow" | "RoomList" | "RoomShow" | "RoomOccupants" | "DeviceSearch" | "DeviceShow"
        | "WhyNot" | "FederationStatus" | "RegistrationKeys" | "AuditList" | "ConsoleLink" | "StreamCall"
        | "StreamRead" => caller.require_role(Reader),
        "ThingCall" | "ThingImport" | "TrustCall" => caller.require_role(Reader),
        "UserAdd" | "UserSet" | "UserDelete" | "UserPasswd" | "UserDisable" | "UserRevoke" | "UserImport"
        | "SessionEnd" | "SendMessage" | "RetainedImport" | "RoomDestroy" | "Trace" => caller.require_role(Operator),
        "UserExport" | "DomainChange" | "PolicyApply" | "PolicyDryRun" | "ApiKeyAdd" | "ApiKeyList"
        | "ApiKeyRemove" => caller.require_role(Administrator),
        // These are about the whole cluster.
        "Status" | "Configuration" | "LogFilter" | "BanList" | "BanExport" | "ClusterStatus" | "ClusterSettings"
        | "ApplyDiff" => caller.require(Reader, None),
        "BanChange" | "BanChangeMany" => caller.require(Operator, None),
        _ => caller.require(Administrator, None),
    }
}

/// The route of all gRPC methods.
pub(crate) fn grpc(shared: Arc<Shared>) -> Router {
    let path = format!("/{SERVICE_NAME}/{{method}}");
    Router::new().route(&path, any(call)).with_state(shared)
}

async fn call(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    // gRPC over HTTP/2, "Requests": whoever speaks something else would take what gRPC says with 200 for a success.
    if !is_grpc(request.headers()) {
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, "this path is for gRPC\n").into_response();
    }
    let (mut head, body) = request.into_parts();
    head.headers.remove(header::COOKIE);
    let method = head.uri.path().rsplit('/').next().unwrap_or_default();
    let service = shared.service_for(&head).await;
    let service = match service.and_then(|service| require(service.caller(), method).map(|()| service)) {
        Ok(service) => service,
        Err(refusal) => return refusal.into_http(),
    };
    let body = requests_while_valid(body, Arc::clone(&shared), head.clone());
    // The server is compiled for each type of body, and backups call it with this one.
    let mut request = Request::from_parts(head.clone(), tonic::body::Body::new(body));
    request.extensions_mut().insert(head.clone());
    let mut server = AdminServer::new(service).max_decoding_message_size(REQUEST_BYTES_MAX);
    let Ok(response) = server.call(request).await;
    let response = response.map(Body::new);
    match Status::from_header_map(response.headers()) {
        Some(_) => response,
        None => response.map(|replies| while_valid(replies, shared, head)),
    }
}

/// Requests that break off when their caller's key has ended: an import, or a call that is held back, has no deadline.
fn requests_while_valid(requests: Body, shared: Arc<Shared>, head: Parts) -> Body {
    let open = (requests.into_data_stream(), shared, head, Instant::now());
    let chunks = stream::unfold(Some(open), |open| async move {
        let (mut chunks, shared, head, mut checked) = open?;
        let chunk = chunks.next().await;
        if checked.elapsed() >= RECHECK_AFTER {
            let refusal = shared.service_for(&head).await.err();
            if let Some(refusal) = refusal.filter(|refusal| refusal.code() == Code::Unauthenticated) {
                return Some((Err(axum::Error::new(refusal)), None));
            }
            checked = Instant::now();
        }
        Some((chunk?, Some((chunks, shared, head, checked))))
    });
    Body::from_stream(chunks.fuse())
}

/// Replies that end when their caller's key does. The first is not held back: it may tell of that key's removal.
fn while_valid(replies: Body, shared: Arc<Shared>, head: Parts) -> Body {
    let open = (BodyStream::new(replies), shared, head, true);
    let frames = stream::unfold(Some(open), |open| async move {
        let (mut frames, shared, head, is_first) = open?;
        let frame = frames.next().await?;
        let is_checked = !is_first && frame.as_ref().is_ok_and(Frame::is_data);
        // A key that cannot be checked during a failover has not been removed.
        if is_checked
            && let Some(refusal) = shared.service_for(&head).await.err()
            && refusal.code() == Code::Unauthenticated
        {
            let mut trailers = HeaderMap::new();
            let added = refusal.add_header(&mut trailers).map_err(axum::Error::new);
            return Some((added.map(|()| Frame::trailers(trailers)), None));
        }
        Some((frame, Some((frames, shared, head, false))))
    });
    Body::new(StreamBody::new(frames))
}
