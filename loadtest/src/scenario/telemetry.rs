//! Many publishers, few subscribers: server CPU time per publish, publishes per second.
//!
//! The first account owns all nodes, the next ones listen, the others publish. A publish is an item that is kept, a
//! confirmation, and one notification.

use std::{cell::Cell, rc::Rc};

use anyhow::bail;
use heronry_client::connection::Transport;
use serde::Serialize;

use super::measured::measured;
use crate::{
    fleet::Fleet,
    measure::latency::Summary,
    options::{PubsubOptions, TelemetryOptions},
    progress,
    pubsub::{NodeKind, Numbered, Publishes, Sensors, Service, Session},
    report::{Report, Rows, ServerUse, Tabular, microseconds, row},
};

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Telemetry {
    /// Sessions that publish, each to a node of its own.
    pub publishers: u32,
    /// Sessions that share the subscriptions.
    pub subscribers: u32,
    /// Items that each node keeps.
    pub keep: u32,
    /// Bytes of text in each item.
    pub payload_bytes: usize,
    /// Items that were confirmed in the measured time.
    pub publishes: u64,
    #[allow(missing_docs, reason = "said by its name")]
    pub publishes_per_second: f64,
    /// Notifications received in the measured time.
    pub notifications: u64,
    /// Notifications that had not come when it was over.
    pub notifications_missing: usize,
    /// Notifications that came again.
    pub repeated: u64,
    /// CPU time of the server's process for each publish with its notification; `None` when its id was not given.
    pub server_cpu_us_per_publish: Option<f64>,
    /// From the write of the publisher to the answer.
    pub answer: Summary,
    /// From the write of the publisher to the read of the subscriber.
    pub notification: Summary,
    /// The server's process.
    pub server: Option<ServerUse>,
}

/// Logs in, makes nodes, subscribes and measures.
///
/// # Errors
/// When an account cannot log in, a session is lost, or the service refuses.
pub async fn run(options: &TelemetryOptions) -> anyhow::Result<Report<Telemetry>> {
    let fleet = Fleet::new(&options.server, false)?;
    let (publishers, subscribers) = (options.publishers as usize, options.subscribers as usize);
    fleet.check_room(publishers + subscribers + 1)?;
    let service = Service::new(&options.pubsub, &options.server);
    let kind = NodeKind { items: options.keep };
    let tally = Rc::new(Publishes::default());
    let field = Field::make(&fleet, 0, (publishers, subscribers), &service, kind, &options.pubsub).await?;
    let (nodes, mut sensors) = field.sensors(&service, &options.pubsub, tally.clone());
    sensors.pause = options.pause;

    let before = (Cell::new(0), Cell::new(0));
    let begin = || {
        tally.clear();
        before.0.set(tally.confirmed.get());
        before.1.set(tally.notified.get());
    };
    let times = (options.pubsub.warm_up, options.pubsub.duration);
    let (server, verdict) = tokio::select! {
        found = measured("publishes", times, options.server.process(), || tally.confirmed.get(), begin) => found?,
        stopped = sensors.run() => return Err(stopped.into()),
    };
    let publishes = tally.confirmed.get() - before.0.get();
    let missing = tally.missing();
    delete(&fleet, &service, &nodes).await?;
    if publishes == 0 {
        bail!("not one item was published in {:?}", options.pubsub.duration);
    }
    let found = Telemetry {
        publishers: options.publishers,
        subscribers: options.subscribers,
        keep: options.keep,
        payload_bytes: options.pubsub.payload_bytes,
        publishes,
        publishes_per_second: publishes as f64 / verdict.wall_seconds,
        notifications: tally.notified.get() - before.1.get(),
        notifications_missing: missing,
        repeated: tally.repeated.get(),
        server_cpu_us_per_publish: server
            .as_ref()
            .map(|server| server.cpu_seconds * 1e6 / publishes as f64),
        answer: tally.answers.borrow().summary(),
        notification: tally.notifications.borrow().summary(),
        server,
    };
    Ok(Report::new("telemetry", found, verdict))
}

/// Publishers with their nodes, and who listens.
pub(super) struct Field {
    nodes: Vec<String>,
    publishers: Vec<Session>,
    subscribers: Vec<Session>,
}

impl Field {
    /// Makes a node for each publisher, owned by the first account, and subscribes to all of them in turn. The accounts
    /// of listeners and publishers are those behind `first`.
    pub(super) async fn make(
        fleet: &Fleet,
        first: usize,
        (publishers, subscribers): (usize, usize),
        service: &Service,
        kind: NodeKind,
        options: &PubsubOptions,
    ) -> anyhow::Result<Self> {
        let sessions = publishers + subscribers;
        let bar = progress::count("sessions and nodes", (sessions + publishers) as u64);
        let numbers = first + 1..first + 1 + sessions;
        let sessions = fleet.log_in(numbers, options.concurrency, |_| bar.inc(1)).await?;
        let mut subscribers_first = sessions.into_iter().map(Session::from);
        let mut subscribers: Vec<Session> = subscribers_first.by_ref().take(subscribers).collect();
        let publishers: Vec<Session> = subscribers_first.collect();
        let mut owner = Session::from(fleet.open(0).await?);
        let prefix = Service::new_node();
        let mut nodes = Vec::with_capacity(publishers.len());
        let listeners = subscribers.len();
        for index in 0..publishers.len() {
            let node = format!("{prefix}/{index}");
            service.create(&mut owner, &node, kind).await?;
            service.subscribe(&mut subscribers[index % listeners], &node).await?;
            nodes.push(node);
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(Self {
            nodes,
            publishers,
            subscribers,
        })
    }

    /// The nodes, and who uses them.
    pub(super) fn sensors(
        self,
        service: &Service,
        options: &PubsubOptions,
        tally: Rc<Publishes>,
    ) -> (Vec<String>, Sensors<Transport>) {
        let payload = Numbered::new(options.payload_bytes);
        let publishers = self.publishers.into_iter().zip(&self.nodes);
        let sensors = Sensors {
            publishers: publishers
                .map(|(session, node)| (session.end, service.publication(node, payload.clone())))
                .collect(),
            subscribers: self.subscribers.into_iter().map(|session| session.end).collect(),
            pause: std::time::Duration::ZERO,
            tally,
        };
        (self.nodes, sensors)
    }
}

/// Deletes nodes of the first account.
pub(super) async fn delete(fleet: &Fleet, service: &Service, nodes: &[String]) -> anyhow::Result<()> {
    let mut owner = Session::from(fleet.open_afterwards(0).await?);
    for node in nodes {
        service.delete(&mut owner, node).await?;
    }
    Ok(())
}

impl Tabular for Telemetry {
    fn rows(&self) -> Rows {
        let mut rows = Vec::new();
        if let Some(cost) = self.server_cpu_us_per_publish {
            rows.push(row("server CPU per publish", microseconds(cost)));
        }
        rows.push(row("publishes per second", format!("{:.0}", self.publishes_per_second)));
        rows.push(row(
            "publishers, subscribers",
            format!("{}, {}", self.publishers, self.subscribers),
        ));
        rows.push(row("answer p50", microseconds(self.answer.p50_us as f64)));
        rows.push(row("answer p99", microseconds(self.answer.p99_us as f64)));
        rows.push(row("notification p50", microseconds(self.notification.p50_us as f64)));
        rows.push(row("notification p99", microseconds(self.notification.p99_us as f64)));
        rows.push(row(
            "notifications, missing, repeated",
            format!(
                "{}, {}, {}",
                self.notifications, self.notifications_missing, self.repeated
            ),
        ));
        rows.extend(self.server.iter().flat_map(ServerUse::rows));
        rows
    }
}
