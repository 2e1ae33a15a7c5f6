//! Admission to the gRPC methods: each needs the role of its operation, for as long as it lasts.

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

use crate::{
    Role::{self, Administrator, Reader},
    access::RECHECK_AFTER,
    api::{Api, Subject},
    http::{Shared, is_grpc},
};

/// The largest request, bytes: a restore sends rows, and one row may be almost as large as an entry of the log.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The least role for a method, and whether it admits callers of one domain.
///
/// A method that stands for several operations lets in the callers of each, and asks for a higher role itself. One
/// that no operation names is for administrators of the whole cluster.
fn rights(subjects: &[Subject], method: &str) -> (Role, bool) {
    // The operation that is named in the request admits its caller.
    if method == "Operate" {
        return (Reader, true);
    }
    let operations = subjects.iter().flat_map(|subject| &subject.operations);
    let named = operations.filter(|operation| operation.grpc.contains(&method));
    named.fold((Administrator, false), |(role, checks_domain), it| {
        (role.min(it.role.unwrap_or(role)), checks_domain || it.checks_domain)
    })
}

/// The route of all gRPC methods.
pub(crate) fn router(api: Arc<Api>) -> Router {
    let path = format!("/{SERVICE_NAME}/{{method}}");
    Router::new().route(&path, any(call)).with_state(api)
}

async fn call(State(api): State<Arc<Api>>, request: Request) -> Response {
    // gRPC over HTTP/2, "Requests": whoever speaks something else would take what gRPC says with 200 for a success.
    if !is_grpc(request.headers()) {
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, "this path is for gRPC\n").into_response();
    }
    let (mut head, body) = request.into_parts();
    head.headers.remove(header::COOKIE);
    let method = head.uri.path().rsplit('/').next().unwrap_or_default();
    let (shared, (role, checks_domain)) = (Arc::clone(&api.shared), rights(&api.subjects, method));
    let service = match shared.admit(&head, role, checks_domain).await {
        Ok(service) => service,
        Err(refusal) => return refusal.into_http(),
    };
    let all = api.subjects.iter().flat_map(|subject| &subject.operations);
    let frees_room = all
        .filter(|it| it.grpc.contains(&method))
        .any(|it| it.frees_room() && it.role == Some(role));
    if frees_room {
        service.broker().open_reserves().await;
    }
    let body = requests_while_valid(body, Arc::clone(&shared), head.clone());
    // The server is compiled for each type of body, and backups call it with this one.
    let mut request = Request::from_parts(head.clone(), tonic::body::Body::new(body));
    request.extensions_mut().insert(head.clone());
    request.extensions_mut().insert(api);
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Role::Operator, api::operations};

    /// The released methods by their least role, and by whether they admit callers of one domain.
    #[rustfmt::skip]
    const RELEASED: [(Role, bool, &str); 6] = [
        (Reader, true, "UserList UserCount UserShow UserTokens RegistrationKeys DomainList PolicyShow \
            PolicyExplain StreamCall StreamRead UserMessages SessionList DeviceSearch DeviceShow WhyNot PubsubList \
            PubsubQuery PubsubSubscribers PubsubWatch ThingList ThingShow ThingCall TrustCall RoomList RoomShow \
            RoomOccupants ConsoleLink AuditList FederationStatus"),
        (Operator, true, "UserAdd UserSet UserDelete UserPasswd UserDisable UserRevoke UserImport SessionEnd \
            SendMessage RetainedImport ThingImport RoomDestroy Trace"),
        (Administrator, true, "UserExport DomainChange PolicyApply PolicyDryRun ApiKeyAdd ApiKeyList ApiKeyRemove"),
        (Reader, false, "Status ApplyDiff Configuration LogFilter BanList BanExport ClusterStatus \
            ClusterSettings"),
        (Operator, false, "BanChange BanChangeMany"),
        (Administrator, false, "DomainRemove Apply SinkRelay Stop FederationTest Backup BackupSettle BackupShard \
            RestoreBegin RestoreRows RestoreAdvance ClusterInit ClusterDrain ClusterCancelDrain ClusterEvict \
            ClusterRebalance ClusterSplit ClusterCancelSplit ClusterUpgrade"),
    ];

    #[test]
    fn released_methods_keep_their_rights() {
        let subjects = operations();
        for (role, checks_domain, methods) in RELEASED {
            for method in methods.split(' ') {
                assert_eq!(rights(&subjects, method), (role, checks_domain), "{method}");
            }
        }
        assert_eq!(rights(&subjects, "Unknown"), (Administrator, false));
    }

    #[test]
    fn every_method_is_released_and_has_an_operation() {
        let lines = include_str!("../../../../proto/heronry/v1/admin.proto").lines();
        let methods = lines.filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
        let methods = BTreeSet::from_iter(methods.filter(|method| *method != "Operate"));
        let released = RELEASED.iter().flat_map(|(.., methods)| methods.split(' '));
        assert_eq!(
            methods,
            BTreeSet::from_iter(released),
            "a new operation needs no method"
        );
        let all = operations().into_iter().flat_map(|subject| subject.operations);
        // That one carries the requests of a sink's process, which are no acts of an operator.
        let named = all.flat_map(|operation| operation.grpc).copied().chain(["SinkRelay"]);
        assert_eq!(methods, BTreeSet::from_iter(named));
    }
}
