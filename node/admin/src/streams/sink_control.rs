//! Control of a sink: its pause, and another try for its dead letters.

use heronry_broker::link::streams::{Consumer, LEASE, Position, Retry};
use tonic::Status;

use super::{Step, changes::sink_in};
use crate::service::AdminService;

impl AdminService {
    /// Moves a sink back for its dead letters. It is paused meanwhile, since its position must not change.
    pub(super) async fn retry_sink(&self, domain: &str, name: &str, pause: Step) -> Result<(), Status> {
        let sink = sink_in(&self.catalog(domain).await?, name)?.1.clone();
        self.retry_of(domain, &sink).await?;
        self.take_step(domain, pause).await?;
        // Its runner has stopped by then.
        tokio::time::sleep(LEASE).await;
        let retry = self.retry_of(domain, &sink).await;
        self.take_step(domain, Step::control(&sink, sink.is_paused, retry.clone().ok()))
            .await?;
        retry.map(drop)
    }

    async fn retry_of(&self, domain: &str, sink: &Consumer) -> Result<Retry, Status> {
        let progress = self.survey(domain, &sink.stream).await?.sink(&sink.name)?.progress;
        let until = progress.position.parse::<Position>().ok().filter(|_| progress.complete);
        let until = until.ok_or_else(|| Status::unavailable("not all shards tell the position of the sink"))?;
        let mut former = sink.retry.iter().flat_map(|former| &former.until.parts);
        if former.any(|(part, at)| until.of_part(*part) < *at) {
            return Err(Status::failed_precondition(
                "the sink is still trying its former dead letters",
            ));
        }
        Ok(Retry { since: sink.id, until })
    }
}
