//! Dialing: from a domain to a stream, over its servers in order and their addresses in parallel (RFC 6120 §3.2,
//! XEP-0495).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::{StreamExt as _, stream::FuturesUnordered};
use heronry_broker::federation::{Failure, Pair, Step, stream::Purpose};
use heronry_node_tls::ascii;
use heronry_xmpp::xep::dialback::Dialback;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::dns::{Endpoint, Target};
use super::{Federation, Task, Transcript};
use crate::edge::{admission::ConnectionPermit, listener};

/// The head start of a connection attempt (RFC 8305 §5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The failures of one dial.
struct Attempts<'a> {
    transcript: &'a mut Transcript,
    /// The one that came furthest; of equals, a temporary one.
    furthest: Failure,
}

impl Attempts<'_> {
    fn failed(&mut self, failure: Failure) {
        self.transcript.push((failure.step, failure.reason.clone()));
        if (failure.step, !failure.permanent) >= (self.furthest.step, !self.furthest.permanent) {
            self.furthest = failure;
        }
    }
}

impl Federation {
    /// Opens a stream and serves it until it ends.
    ///
    /// # Errors
    /// When no stream was established.
    pub(super) async fn connect(
        self: &Arc<Self>,
        pair: &Pair,
        purpose: Purpose,
        transcript: &mut Transcript,
    ) -> Result<(), Failure> {
        let began = Instant::now();
        self.may_dial(pair)?;
        transcript.push((Step::Policy, "the domain is allowed".to_owned()));
        let (permits, limit) = match purpose {
            Purpose::Verify(_) => (&self.verifications, "verifications_max"),
            Purpose::Send | Purpose::Test => (&self.outgoing, "outgoing_streams_max"),
        };
        let full = |_| Failure::temporary(Step::Edge, format_args!("limits.federation.{limit} is reached"));
        let _permit = permits.try_acquire().map_err(full)?;
        let targets = self.resolver.targets(&ascii(pair.remote.as_str())).await?;
        let furthest = Failure::temporary(Step::Edge, "no server was tried in time");
        let mut attempts = Attempts { transcript, furthest };
        for group in targets.chunk_by(|a, b| a.priority == b.priority) {
            let mut endpoints = self.resolve(group, &mut attempts).await;
            while began.elapsed() < self.limits.queue_timeout
                && let Some((endpoint, connection)) = self.race(&mut endpoints, &mut attempts).await
            {
                attempts
                    .transcript
                    .push((Step::Tcp, format!("connected to {}", endpoint.address)));
                let mut task = Task::new(
                    Arc::clone(self),
                    connection,
                    endpoint.address,
                    endpoint.target.direct_tls,
                )?;
                let result = task.initiate(endpoint, pair.clone(), purpose.clone(), began).await;
                attempts.transcript.append(&mut task.transcript);
                match result {
                    // Another server of the domain may be in a better state, but would not judge us differently.
                    Err(failure) if (Step::Tcp..Step::Sasl).contains(&failure.step) => attempts.failed(failure),
                    result => return result,
                }
            }
        }
        Err(attempts.furthest)
    }

    /// Asks the authoritative server whether a key is its own. Boxed, because it is a stream within a stream.
    pub(super) fn check_key(self: Arc<Self>, request: Dialback) -> BoxFuture<'static, Result<(), Failure>> {
        let pair = Pair {
            remote: request.to.clone(),
            local: request.from.clone(),
        };
        Box::pin(async move {
            self.connect(&pair, Purpose::Verify(request), &mut Transcript::new())
                .await
        })
    }

    fn may_dial(&self, pair: &Pair) -> Result<(), Failure> {
        self.policy.borrow().required(&pair.remote)?;
        let settings = self.settings()?;
        if settings.serves(&pair.remote) {
            Err(Failure::permanent(Step::Policy, "the domain is served by this cluster"))
        } else if !settings.serves(&pair.local) {
            Err(Failure::permanent(
                Step::Policy,
                format_args!("{} is not served by this cluster", pair.local),
            ))
        } else if self.is_leaving() {
            Err(Failure::temporary(Step::Edge, "this edge is leaving"))
        } else {
            Ok(())
        }
    }

    /// The endpoints of servers of one priority.
    async fn resolve(&self, group: &[Target], attempts: &mut Attempts<'_>) -> Vec<Endpoint> {
        let mut endpoints = Vec::new();
        for found in join_all(group.iter().map(|target| self.resolver.endpoints(target))).await {
            match found {
                Ok(found) => endpoints.extend(found),
                Err(failure) => attempts.failed(failure),
            }
        }
        for Endpoint { target, address, .. } in &endpoints {
            let tls = if target.direct_tls { "direct TLS" } else { "STARTTLS" };
            let signed = if target.secure { ", signed" } else { "" };
            attempts
                .transcript
                .push((Step::Dns, format!("{} is at {address} ({tls}{signed})", target.host)));
        }
        endpoints
    }

    /// Connects to the endpoints in order without waiting for slow ones. Removes the winner and those that fail.
    async fn race(
        &self,
        endpoints: &mut Vec<Endpoint>,
        attempts: &mut Attempts<'_>,
    ) -> Option<(Endpoint, (TcpStream, ConnectionPermit))> {
        let mut running = FuturesUnordered::new();
        while !endpoints.is_empty() {
            if let Some(&Endpoint { address, .. }) = endpoints.get(running.len()) {
                running.push(async move { (address, self.tcp(address).await) });
            }
            let has_more = running.len() < endpoints.len();
            // Both are cancel safe.
            let (address, connected) = tokio::select! {
                finished = running.next() => finished?,
                () = sleep(ATTEMPT_DELAY), if has_more => continue,
            };
            let endpoint = endpoints.remove(endpoints.iter().position(|endpoint| endpoint.address == address)?);
            match connected {
                Ok(connection) => return Some((endpoint, connection)),
                Err(failure) => attempts.failed(failure),
            }
        }
        None
    }

    async fn tcp(&self, address: SocketAddr) -> Result<(TcpStream, ConnectionPermit), Failure> {
        let permit = self.edge.admission.place();
        let permit = permit.ok_or_else(|| Failure::temporary(Step::Edge, "this edge has too many connections"))?;
        let connected = async {
            let stream = timeout(self.limits.connect_timeout, TcpStream::connect(address)).await;
            let stream = stream.map_err(std::io::Error::from)??;
            listener::prepare(&stream, &self.edge.limits).map(|()| (stream, permit))
        };
        connected
            .await
            .map_err(|error| Failure::temporary(Step::Tcp, format_args!("{address}: {error}")))
    }
}
