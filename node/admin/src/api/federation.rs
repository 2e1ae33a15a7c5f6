//! Routes for streams with other servers.

use heronry_proto::federation as wire;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Json, NodeName, Operation, Page, Paging, Problem};
use crate::{
    Role::{Administrator, Reader},
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /federation", "list_federation", Reader, list, "List streams and queues for other servers")
            .grpc(&["FederationStatus"])
            .checks_domain(),
        Operation::new("POST /federation/test", "test_federation", Administrator, test, "Test the way to another server")
            .grpc(&["FederationTest"])
            .details("This node connects and authenticates to the domain, and sends no stanza."),
    ]
}

/// What one of our domains has for a remote one.
#[derive(Serialize, JsonSchema)]
struct DomainPair {
    local: String,
    remote: String,
    /// Stanzas that the remote server has not acknowledged.
    queued: u64,
    streams: Vec<ServerStream>,
    /// Why the last attempt has failed, unless one has succeeded since.
    failure: Option<DialFailure>,
}

/// A stream with another server.
#[derive(Serialize, JsonSchema)]
struct ServerStream {
    /// The remote IP address and port.
    address: String,
    /// `dialback`, `certificate`, `posh` or `dane`.
    proof: String,
    sends: bool,
    receives: bool,
    tls: bool,
    /// Whether stanzas are acknowledged (XEP-0198).
    managed: bool,
    /// The cluster node that holds it.
    node: NodeName,
}

/// The reason why another server is not reached.
#[derive(Serialize, JsonSchema)]
struct DialFailure {
    /// `policy`, `edge`, `dns`, `tcp`, `stream`, `tls`, `certificate`, `sasl` or `dialback`.
    step: String,
    reason: String,
    /// Whether another attempt would fail too.
    permanent: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TestedPair {
    /// The other server's domain.
    remote: String,
    /// The domain to authenticate as. The default is the first.
    #[serde(default)]
    local: String,
}

/// The outcome of a test.
#[derive(Serialize, JsonSchema)]
struct FederationTest {
    /// Whether the other server has accepted us.
    passed: bool,
    transcript: Vec<DialStep>,
    failure: Option<DialFailure>,
}

#[derive(Serialize, JsonSchema)]
struct DialStep {
    /// As in a failure.
    step: String,
    text: String,
}

impl From<wire::Failure> for DialFailure {
    fn from(
        wire::Failure {
            step,
            reason,
            permanent,
        }: wire::Failure,
    ) -> Self {
        Self {
            step,
            reason,
            permanent,
        }
    }
}

impl From<wire::PairStatus> for DomainPair {
    fn from(status: wire::PairStatus) -> Self {
        let wire::Pair { local, remote } = status.pair.unwrap_or_default();
        let streams = status.streams.into_iter().map(|stream| ServerStream {
            address: stream.address,
            proof: stream.proof,
            sends: stream.sends,
            receives: stream.receives,
            tls: stream.tls,
            managed: stream.managed,
            node: stream.node.into(),
        });
        Self {
            local,
            remote,
            queued: status.queued,
            streams: streams.collect(),
            failure: status.failure.map(DialFailure::from),
        }
    }
}

async fn list(admin: AdminService, paging: Paging) -> Result<Page<DomainPair>, Problem> {
    let pairs = admin.federation_pairs().await?.pairs;
    paging.cut(
        pairs.into_iter().map(DomainPair::from).collect(),
        |pair: &DomainPair| (pair.remote.clone(), pair.local.clone()),
    )
}

async fn test(admin: AdminService, Json(pair): Json<TestedPair>) -> Result<Json<FederationTest>, Problem> {
    let TestedPair { remote, local } = pair;
    let reply = admin.test_federation(wire::Pair { remote, local }).await?;
    let transcript = reply.transcript.into_iter().map(|line| DialStep {
        step: line.step,
        text: line.text,
    });
    Ok(Json(FederationTest {
        passed: reply.failure.is_none(),
        transcript: transcript.collect(),
        failure: reply.failure.map(DialFailure::from),
    }))
}
