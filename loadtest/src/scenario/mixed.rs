//! What a broker of things does all day, at once: sensors publish, everybody hears of a configuration, and a few
//! exchange messages.

use std::{cell::Cell, rc::Rc};

use anyhow::anyhow;
use serde::Serialize;
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    fanout::subscribers,
    measured::measured,
    telemetry::{Field, delete},
};
use crate::{
    fleet::Fleet,
    measure::latency::Summary,
    options::MixedOptions,
    pubsub::{Audience, Fanouts, Heard, NodeKind, Numbered, Publishes, Service, Session, listen},
    report::{Report, Rows, ServerUse, Tabular, microseconds, row},
    traffic::{Pair, Tally},
};

/// Items that a sensor's node keeps.
const KEEP: u32 = 10;
/// Sessions that listen to the sensors.
const LISTENERS: usize = 3;
/// Bytes of text in a message.
const BODY_BYTES: usize = 100;

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Mixed {
    /// Sessions that publish.
    pub publishers: u32,
    /// Sessions that are subscribed to the configuration.
    pub subscribers: u32,
    /// Pairs that exchange messages.
    pub pairs: usize,
    /// Items of sensors that were confirmed.
    pub publishes: u64,
    /// From the write of a sensor to the read of who listens.
    pub publish: Summary,
    /// Configurations that every subscriber had.
    pub configurations: u64,
    /// From the write of a configuration to the read of the last subscriber.
    pub configuration: Summary,
    /// Messages between pairs.
    pub messages: u64,
    /// From the write of a message to the read of its recipient.
    pub message: Summary,
    /// CPU time of the server's process for each stanza that it has delivered; `None` when its id was not given.
    pub server_cpu_us_per_delivery: Option<f64>,
    /// The server's process.
    pub server: Option<ServerUse>,
}

/// Logs in, makes nodes, subscribes and measures.
///
/// # Errors
/// When an account cannot log in, a session is lost, or the service refuses.
pub async fn run(options: &MixedOptions) -> anyhow::Result<Report<Mixed>> {
    let fleet = Fleet::new(&options.server, false)?;
    let (audience, sensors) = (options.subscribers as usize, options.publishers as usize);
    let first_pair = 1 + audience + LISTENERS + sensors;
    fleet.check_room(first_pair + 2 * options.pairs)?;
    let service = Service::new(&options.pubsub, &options.server);
    let concurrency = options.pubsub.concurrency;

    // First: it logs the account in that is to configure.
    let kind = NodeKind { items: KEEP };
    let field = Field::make(&fleet, audience, (sensors, LISTENERS), &service, kind, &options.pubsub).await?;

    let configuration = Service::new_node();
    let mut publisher = Session::from(fleet.open(0).await?);
    service
        .create(&mut publisher, &configuration, NodeKind { items: 1 })
        .await?;
    let subscribers = subscribers(&fleet, 1..1 + audience, &service, &configuration, concurrency).await?;
    let fanouts = Rc::new(Fanouts::default());
    let (complete, completed) = mpsc::unbounded_channel();
    let heard = Rc::new(Heard::new(audience, complete));
    let configuring = Audience {
        publisher,
        publication: service.publication(&configuration, Numbered::new(options.pubsub.payload_bytes)),
        processes: 1,
        completed,
        pause: options.configure_every,
        tally: fanouts.clone(),
    };

    let publishes = Rc::new(Publishes::default());
    let (mut nodes, mut sensing) = field.sensors(&service, &options.pubsub, publishes.clone());
    sensing.pause = options.publish_every;
    nodes.push(configuration);

    let messages = Rc::new(Tally::default());
    let ends = fleet
        .log_in(first_pair..first_pair + 2 * options.pairs, concurrency, |_| {})
        .await?;
    let mut talking = JoinSet::new();
    let mut ends = ends.into_iter();
    while let (Some(sender), Some(receiver)) = (ends.next(), ends.next()) {
        let to = receiver.jid.as_str().to_owned();
        talking.spawn_local(Pair::new(sender.into(), receiver.into(), &to, 1, BODY_BYTES, messages.clone()).run());
    }

    let before = Cell::new([0; 4]);
    let counts = || {
        [
            publishes.confirmed.get(),
            publishes.notified.get(),
            heard.notified.get(),
            messages.received.get(),
        ]
    };
    let begin = || {
        publishes.clear();
        fanouts.clear();
        messages.latencies.borrow_mut().clear();
        before.set(counts());
    };
    let deliveries = || counts()[1..].iter().sum();
    let times = (options.pubsub.warm_up, options.pubsub.duration);
    let (server, verdict) = tokio::select! {
        found = measured("deliveries", times, options.server.process(), deliveries, begin) => found?,
        error = configuring.publish() => return Err(error),
        stopped = listen(subscribers, heard.clone()) => return Err(stopped.into()),
        stopped = sensing.run() => return Err(stopped.into()),
        Some(stopped) = talking.join_next() => return Err(stopped.map_or_else(|error| anyhow!(error), Into::into)),
    };
    let now = counts();
    talking.shutdown().await;
    delete(&fleet, &service, &nodes).await?;

    let since = |index: usize| now[index] - before.get()[index];
    let delivered = (since(1) + since(2) + since(3)).max(1);
    let found = Mixed {
        publishers: options.publishers,
        subscribers: options.subscribers,
        pairs: options.pairs,
        publishes: since(0),
        publish: publishes.notifications.borrow().summary(),
        configurations: fanouts.items.get(),
        configuration: fanouts.last.borrow().summary(),
        messages: since(3),
        message: messages.latencies.borrow().summary(),
        server_cpu_us_per_delivery: server
            .as_ref()
            .map(|server| server.cpu_seconds * 1e6 / delivered as f64),
        server,
    };
    Ok(Report::new("mixed", found, verdict))
}

impl Tabular for Mixed {
    fn rows(&self) -> Rows {
        let mut rows = Vec::new();
        if let Some(cost) = self.server_cpu_us_per_delivery {
            rows.push(row("server CPU per delivery", microseconds(cost)));
        }
        let three = [
            ("publishes", self.publishes, &self.publish),
            ("configurations", self.configurations, &self.configuration),
            ("messages", self.messages, &self.message),
        ];
        for (what, count, latency) in three {
            rows.push(row(what, count.to_string()));
            rows.push(row("… wait p50", microseconds(latency.p50_us as f64)));
            rows.push(row("… wait p99", microseconds(latency.p99_us as f64)));
            rows.push(row("… wait max", microseconds(latency.max_us as f64)));
        }
        rows.push(row("publishers", self.publishers.to_string()));
        rows.push(row("subscribers", self.subscribers.to_string()));
        rows.push(row("pairs", self.pairs.to_string()));
        rows.extend(self.server.iter().flat_map(ServerUse::rows));
        rows
    }
}
