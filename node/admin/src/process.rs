//! This process in the Admin service: its status, its log, its end, and a test of its way to another server.

use std::time::Duration;

use heronry_node_telemetry as telemetry;
use heronry_proto::{
    admin::{Health, LogFilterReply, LogFilterRequest, StatusReply},
    federation,
};
use tonic::Status;

use super::{Role, service::AdminService};

/// How long the node goes on after it was told to stop, so that the answer reaches whoever has said so.
const STOP_AFTER: Duration = Duration::from_millis(100);

impl AdminService {
    /// This node at a glance.
    pub(super) async fn node_status(&self) -> StatusReply {
        let status = self.broker().status().await;
        let health = if status.problems.is_empty() {
            Health::Healthy
        } else {
            Health::Degraded
        };
        StatusReply {
            node_id: status.node_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            roles: self.config().roles.iter().map(|role| role.name().to_owned()).collect(),
            domains: self.domain_names(),
            uptime_seconds: self.uptime().as_secs(),
            health: health.into(),
            problems: status.problems,
            warnings: status.warnings,
            shards: status.shards,
            totals: Some(status.totals),
            fanout: Some(status.fanout),
            resources: Some(status.resources),
            sharding: status.sharding,
        }
    }

    /// The filter of the log, after the change if the request has one.
    pub(super) fn change_log_filter(&self, request: LogFilterRequest) -> Result<LogFilterReply, Status> {
        if let Some(filter) = request.filter {
            self.caller().require(Role::Administrator, None)?;
            telemetry::set_log_filter(&filter).map_err(|error| Status::invalid_argument(error.to_string()))?;
            self.audit("log-filter", &filter);
        }
        let filter = telemetry::log_filter();
        Ok(LogFilterReply { filter })
    }

    /// Stops this node as SIGTERM does, soon after the call has returned.
    pub(super) fn stop_process(&self) {
        self.audit("stop", "*");
        tokio::spawn(async {
            // The answer first.
            tokio::time::sleep(STOP_AFTER).await;
            let own = rustix::process::getpid();
            if let Err(error) = rustix::process::kill_process(own, rustix::process::Signal::TERM) {
                tracing::error!(%error, "the process cannot tell itself to stop");
            }
        });
    }

    /// The streams and queues for other servers, of the domains that the caller sees.
    pub(super) async fn federation_pairs(&self) -> Result<federation::StatusReply, Status> {
        let mut status = self.broker().federation_status().await?;
        let local = |status: &federation::PairStatus| status.pair.clone().unwrap_or_default().local;
        status.pairs.retain(|status| self.caller().sees(&local(status)));
        Ok(status)
    }

    /// Authenticates to a remote domain and sends nothing. An empty local domain is the first that is served.
    pub(super) async fn test_federation(&self, mut pair: federation::Pair) -> Result<federation::TestReply, Status> {
        if pair.local.is_empty() {
            pair.local = self.config().domains.first().cloned().unwrap_or_default();
        }
        let pair = heronry_node_runtime::wire::federation::pair(&pair)
            .map_err(|_| Status::invalid_argument("that is not a domain"))?;
        Ok(self.broker().federation_test(pair).await?)
    }
}
