//! Routes of `heronry apply`.

use heronry_proto::admin::ApplyRequest;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Json, Operation, Problem, Query, Text};
use crate::{
    Role::{Administrator, Reader},
    apply::Outcome,
    policy_file::FILE_BYTES_MAX,
    service::AdminService,
};

/// The largest body: the largest file in UTF-16, with its byte order mark.
const BODY_BYTES_MAX: usize = 2 * FILE_BYTES_MAX + 2;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("POST /apply", "apply_file", Administrator, apply, "Apply a file")
            .grpc(&["Apply"])
            .details(
                "Domains, policies, streams, consumers and sinks become what the file of `heronry apply` says. All is \
                 checked before the first change. After status 503 the request is to be repeated.",
            )
            .body_bytes_max(BODY_BYTES_MAX),
        Operation::new("POST /apply/diff", "diff_file", Reader, diff, "Compare a file")
            .grpc(&["ApplyDiff"])
            .details("The answer is the one that applying the file would have, and nothing is changed.")
            .body_bytes_max(BODY_BYTES_MAX),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct Pruning {
    /// Whether the added domains that the file does not name are removed, and the settings and policies that it leaves
    /// out of the others, with their streams, consumers and sinks.
    #[serde(default)]
    prune: bool,
    /// A domain that `prune` may delete although it has accounts, connections or data; or a stream with records, as
    /// `DOMAIN/NAME`. The parameter may be repeated.
    #[serde(default)]
    allow_removal: Vec<String>,
}

impl Pruning {
    fn request(self, text: String) -> ApplyRequest {
        ApplyRequest {
            text,
            prune: self.prune,
            allow_removal: self.allow_removal,
        }
    }
}

async fn apply(
    admin: AdminService,
    Query(pruning): Query<Pruning>,
    Text(text): Text,
) -> Result<Json<Outcome>, Problem> {
    Ok(Json(admin.apply_file(&pruning.request(text)).await?))
}

async fn diff(admin: AdminService, Query(pruning): Query<Pruning>, Text(text): Text) -> Result<Json<Outcome>, Problem> {
    Ok(Json(admin.diff_file(&pruning.request(text)).await?))
}
