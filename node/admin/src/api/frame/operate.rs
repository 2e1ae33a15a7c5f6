//! The gRPC method `Operate`. Its request becomes one of its operation's route, and so meets all that those meet.

use axum::{extract::Request, http::request::Parts};
use futures::{StreamExt as _, TryStreamExt as _};
use heronry_proto::admin::{OperateReply, OperateRequest};
use serde_json::Map;
use tonic::Status;

use super::{
    Api, PREFIX,
    answers::answers,
    non_empty,
    outgoing::{Outgoing, TEXT_BYTES_MAX, too_long},
};
use crate::{policy_file::shortened, service::Replies};

impl Api {
    /// The replies to a call. `head` has its credentials and its peer.
    pub(crate) async fn operate(&self, mut head: Parts, call: OperateRequest) -> Result<Replies<OperateReply>, Status> {
        let operation = self
            .subjects
            .iter()
            .find_map(|subject| subject.operations.iter().find(|it| it.id == call.operation));
        let unknown = || Status::unimplemented(format!("there is no operation {:?}", shortened(&call.operation)));
        let operation = operation.ok_or_else(unknown)?;
        let (id, method, path) = (operation.id, &operation.method, operation.path);
        if !operation.writes_json {
            let sentence = format!("the answer of {id} is more than JSON: use {method} {PREFIX}{path}");
            return Err(Status::invalid_argument(sentence));
        }
        let unusable = |error| Status::invalid_argument(format!("the parameters are no object of JSON: {error}"));
        let outgoing = Outgoing {
            parameters: match call.parameters.len() {
                0 => Map::new(),
                1..=TEXT_BYTES_MAX => serde_json::from_str(&call.parameters).map_err(unusable)?,
                _ => return Err(too_long()),
            },
            body: call.body,
            media_type: non_empty(call.media_type),
        };
        let (routed, body) = outgoing.into_request(&format!("{method} {path}"))?.into_parts();
        (head.method, head.uri) = (routed.method, routed.uri);
        head.headers.extend(routed.headers);
        let response = self.respond(operation, Request::from_parts(head, body)).await;
        Ok(answers(response).await?.map_ok(|json| OperateReply { json }).boxed())
    }
}
