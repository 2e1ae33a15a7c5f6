//! The runner of a process: it renews its leases at the first shard, and has a pump for each.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{BoxFuture, OptionFuture, join_all};
use heronry_broker::link::streams::{LEASE, Lease, Renewal, SinkDefinition, SinkState, What};
use heronry_node_config::Config;
use heronry_sinks::{Access, Problem};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{Shards, metrics, parts::Parts, pump::Pump};

/// The time between two renewals, and so how soon a change or a free sink is noticed.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// How long a pump that is to stop may take to finish its batch.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the first shard has to stay silent after the end of a lease, until the sink goes on without one. Across a
/// split of the network, another runner may have the sink meanwhile.
const SILENCE: Duration = Duration::from_secs(10);

/// How long a runner that leaves waits for the first shard. Without its answer the leases run out.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the sinks that the first shard gives it.
pub struct Runner {
    id: u64,
    name: String,
    shards: Arc<dyn Shards>,
    access: Access,
    /// By domain and name.
    running: BTreeMap<(String, String), Running>,
    /// When its leases end.
    expires: Instant,
    /// Why the last renewal has failed, or that there has been none.
    contact: watch::Sender<Result<(), Problem>>,
}

/// A pump, which ends at once when this is dropped.
struct Running {
    revision: u64,
    pump: Pump,
    task: AbortOnDropHandle<()>,
}

impl Runner {
    /// A runner that operators know by this name.
    pub fn new(name: String, shards: Arc<dyn Shards>, config: &Config) -> Self {
        Self {
            id: rand::random::<u64>().max(1),
            name,
            shards,
            access: super::access(config, false),
            running: BTreeMap::new(),
            expires: Instant::now(),
            contact: watch::Sender::new(Err(Problem("the broker has not answered yet".to_owned()))),
        }
    }

    /// Whether the first shard has answered its last renewal.
    pub fn contact(&self) -> watch::Receiver<Result<(), Problem>> {
        self.contact.subscribe()
    }

    /// Runs until `stop`, and then hands its sinks over. While it has none and `is_wanted` is false, it does nothing.
    #[inline(never)]
    pub fn run(mut self, mut is_wanted: watch::Receiver<bool>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let work = async {
                while !self.running.is_empty() || is_wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
                    let next = Instant::now() + RENEW_EVERY;
                    self.renew().await;
                    metrics::running(self.running.len());
                    sleep_until(next).await;
                }
            };
            stop.run_until_cancelled(work).await;
            join_all(std::mem::take(&mut self.running).into_values().map(Running::finish)).await;
            metrics::running(0);
            let _ = timeout(LEAVE_TIMEOUT, self.shards.request("", 0, self.renewal(true))).await;
        })
    }

    async fn renew(&mut self) {
        // A pump ends by itself only by a panic. It is not named, so its definition comes again.
        self.running.retain(|_, running| !running.task.is_finished());
        let asked = Instant::now();
        let has_leases = self.running.values().any(Running::has_lease);
        let deadline = if has_leases { self.expires } else { asked + LEASE };
        let answer = timeout_at(deadline, self.shards.request("", 0, self.renewal(false))).await;
        let answer = answer.unwrap_or_else(|_| Err(Problem("the first shard does not answer".to_owned())));
        self.contact
            .send_modify(|contact| *contact = answer.as_ref().map(drop).map_err(Problem::clone));
        match answer {
            Ok(answer) => {
                self.expires = asked + LEASE;
                self.adopt(answer.leases);
            }
            Err(problem) if has_leases && Instant::now() + RENEW_EVERY >= self.expires => {
                tracing::warn!(%problem, "sinks stop here, because their leases cannot be renewed");
                for running in self.running.values_mut() {
                    let pump = Pump {
                        runner: None,
                        ..running.pump.clone()
                    };
                    *running = Running::after(sleep(SILENCE), running.revision, pump);
                }
            }
            Err(_) => {}
        }
    }

    fn renewal(&self, is_leaving: bool) -> What {
        let leased = self.running.iter().filter(|(_, running)| running.has_lease());
        let states = leased.map(|((domain, name), running)| {
            let (problem, since) = running.pump.trouble.borrow().clone().unwrap_or_default();
            SinkState {
                domain: domain.clone(),
                name: name.clone(),
                revision: running.revision,
                runner: String::new(),
                problem,
                since,
            }
        });
        What::Renew(Renewal {
            runner: self.id,
            name: self.name.clone(),
            running: states.collect(),
            is_leaving,
            level: heronry_broker::levels::HIGHEST,
        })
    }

    /// Runs these sinks, and no others.
    fn adopt(&mut self, leases: Vec<Lease>) {
        let mut former = std::mem::take(&mut self.running);
        for lease in leases {
            let key = (lease.domain, lease.name);
            let running = match (lease.definition, former.remove(&key)) {
                (Some(definition), former) => Some(self.start(&key.0, lease.revision, definition, former)),
                (None, running) => running.filter(Running::has_lease),
            };
            self.running.extend(running.map(|running| (key, running)));
        }
        for ((domain, sink), running) in former {
            tokio::spawn(running.finish());
            tracing::info!(
                domain,
                sink,
                "a sink stops here: it is paused or removed, or another runner has it"
            );
        }
    }

    fn start(&self, domain: &str, revision: u64, definition: SinkDefinition, former: Option<Running>) -> Running {
        tracing::info!(domain, sink = definition.sink.name, "a sink starts here");
        let pump = Pump {
            access: Access {
                is_trusted: definition.sink.is_trusted,
                ..self.access.clone()
            },
            parts: Parts {
                shards: Arc::clone(&self.shards),
                domain: domain.into(),
                definition: Arc::new(definition),
            },
            runner: Some(self.id),
            note: watch::Sender::new(None),
            trouble: watch::Sender::new(None),
            stop: CancellationToken::new(),
        };
        Running::after(OptionFuture::from(former.map(Running::finish)), revision, pump)
    }
}

impl Running {
    /// Starts a pump when `event` has happened.
    fn after(event: impl Future + Send + 'static, revision: u64, pump: Pump) -> Self {
        let started = pump.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            started.stop.run_until_cancelled(event).await;
            started.run().await;
        }));
        Self { revision, pump, task }
    }

    const fn has_lease(&self) -> bool {
        self.pump.runner.is_some()
    }

    async fn finish(self) {
        self.pump.stop.cancel();
        let _ = timeout(FINISH_TIMEOUT, self.task).await;
    }
}

#[cfg(test)]
mod tests;
