//! One publisher, many subscribers: server CPU time per notification, time until the last subscriber has an item; and
//! whether those who read are held up by some who do not.
//!
//! The first account owns the node and publishes, the others subscribe; each with its full JID, without presence and
//! without stream management. Where one process or one edge is not enough, they are shared among several of each.

use std::{net::SocketAddr, ops::Range, rc::Rc, time::Duration};

use anyhow::bail;
use heronry_client::connection::Transport;
use serde::Serialize;
use tokio::sync::mpsc;

use super::measured::measured;
use crate::{
    fleet::{Fleet, together},
    measure::{
        generator::Verdict,
        latency::{Latencies, Summary},
        process::Process,
    },
    options::{FanoutOptions, ServerOptions},
    progress,
    pubsub::{
        Audience, Fanouts, Heard, NodeKind, Numbered, Service, Session, listen,
        part::{Found, Part, take_part},
    },
    report::{Report, Rows, ServerUse, Tabular, microseconds, row},
    traffic::End,
};

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Fanout {
    /// Sessions that are subscribed.
    pub subscribers: u32,
    /// Processes that share them.
    pub processes: usize,
    /// Edges that share them.
    pub edges: usize,
    /// Items that the node keeps.
    pub keep: u32,
    /// Bytes of text in each item.
    pub payload_bytes: usize,
    /// With nobody else there.
    #[serde(flatten)]
    pub measured: Measured,
    /// Further subscribers that read nothing, and what was found with them.
    pub slow: u32,
    #[allow(missing_docs, reason = "said with slow")]
    pub with_slow: Option<Measured>,
    /// How many times as long the 99th percentile of each of the others is then.
    pub p99_ratio: Option<f64>,
}

/// One of up to two measurements.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Items that every subscriber had in the measured time.
    pub items: u64,
    /// Notifications that were received.
    pub notifications: u64,
    #[allow(missing_docs, reason = "said by its name")]
    pub notifications_per_second: f64,
    /// Notifications that came again, or after the next item.
    pub misplaced: u64,
    /// CPU time of the server for each notification, publishing included; `None` when its process id was not given.
    pub server_cpu_us_per_notification: Option<f64>,
    /// CPU time of the generator for each notification.
    pub generator_cpu_us_per_notification: f64,
    /// From the write of the publisher to the read of the last subscriber.
    pub last: Summary,
    /// From the write of the publisher to the read of each subscriber.
    pub each: Summary,
    /// From the write of the publisher to the answer.
    pub answer: Summary,
    /// The server.
    pub server: Option<ServerUse>,
    /// All processes of the generator.
    pub generator: Verdict,
}

/// How subscribers are shared.
struct Shares<'a> {
    options: &'a FanoutOptions,
    edges: Vec<SocketAddr>,
    processes: usize,
}

impl<'a> Shares<'a> {
    fn new(options: &'a FanoutOptions) -> Self {
        let edges: Vec<_> = [options.server.server]
            .into_iter()
            .chain(options.also.clone())
            .collect();
        let processes = options.processes.max(edges.len()).min(options.subscribers as usize);
        Self {
            options,
            edges,
            processes,
        }
    }

    /// The accounts of one process. The first of all accounts publishes.
    fn accounts(&self, process: usize) -> Range<usize> {
        let begin = |process: usize| 1 + self.options.subscribers as usize * process / self.processes;
        begin(process)..begin(process + 1)
    }

    /// Where they log in.
    fn server(&self, process: usize) -> ServerOptions {
        ServerOptions {
            server: self.edges[process % self.edges.len()],
            ..self.options.server.clone()
        }
    }

    /// Logs a process's accounts in and subscribes them.
    async fn subscribe(&self, process: usize, node: &str) -> anyhow::Result<Vec<End<Transport>>> {
        let fleet = Fleet::new(&self.server(process), false)?;
        let accounts = self.accounts(process);
        fleet.check_room(accounts.len() + self.options.slow as usize + 1)?;
        let service = Service::new(&self.options.pubsub, &self.options.server);
        subscribers(&fleet, accounts, &service, node, self.options.pubsub.concurrency).await
    }
}

/// Logs in, subscribes and measures.
///
/// # Errors
/// When an account cannot log in, a session is lost, or the service refuses.
pub async fn run(options: &FanoutOptions) -> anyhow::Result<Report<Fanout>> {
    let shares = Shares::new(options);
    let fleet = Fleet::new(&options.server, false)?;
    let service = Service::new(&options.pubsub, &options.server);
    let node = Service::new_node();
    let mut publisher = Session::from(fleet.open(0).await?);
    service
        .create(&mut publisher, &node, NodeKind { items: options.keep })
        .await?;

    let (complete, completed) = mpsc::unbounded_channel();
    let (mut parts, mut own) = (Vec::new(), Vec::new());
    if shares.processes == 1 {
        own = shares.subscribe(0, &node).await?;
    } else {
        let part = |number: usize| {
            let arguments = [
                "--part".to_owned(),
                number.to_string(),
                "--node".to_owned(),
                node.clone(),
            ];
            let complete = complete.clone();
            async move { Part::start(&arguments, complete).await }
        };
        parts = together(0..shares.processes, shares.processes, part, |_| {}).await?;
    }
    let heard = Rc::new(Heard::new(own.len(), complete));

    let tally = Rc::new(Fanouts::default());
    let audience = Audience {
        publisher,
        publication: service.publication(&node, Numbered::new(options.pubsub.payload_bytes)),
        processes: shares.processes,
        completed,
        pause: options.pause,
        tally: tally.clone(),
    };
    let times = (options.pubsub.warm_up, options.pubsub.duration);
    let mut measure_all = async || {
        measure(
            options.subscribers,
            times,
            options.server.process(),
            &tally,
            &heard,
            &mut parts,
        )
        .await
    };
    let measuring = async {
        let alone = measure_all().await?;
        if options.slow == 0 {
            return Ok((alone, None));
        }
        let accounts = options.subscribers as usize + 1..(options.subscribers + options.slow) as usize + 1;
        let mut deaf = subscribers(&fleet, accounts, &service, &node, options.pubsub.concurrency).await?;
        for subscriber in &mut deaf {
            subscriber.write(b"<enable xmlns='urn:xmpp:sm:3'/>").await?;
        }
        let with_slow = measure_all().await?;
        anyhow::Ok((alone, Some(with_slow)))
    };
    let (measured, with_slow) = tokio::select! {
        found = measuring => found?,
        error = audience.publish() => return Err(error),
        stopped = listen(own, heard.clone()) => return Err(stopped.into()),
    };
    drop(parts);
    // All sessions are gone; another one tidies up.
    let mut owner = Session::from(fleet.open_afterwards(0).await?);
    service.delete(&mut owner, &node).await?;

    let generator = measured.generator.clone();
    let p99 = |measured: &Measured| measured.each.p99_us as f64;
    let found = Fanout {
        subscribers: options.subscribers,
        processes: shares.processes,
        edges: shares.edges.len(),
        keep: options.keep,
        payload_bytes: options.pubsub.payload_bytes,
        slow: options.slow,
        p99_ratio: with_slow
            .as_ref()
            .map(|with_slow| p99(with_slow) / p99(&measured).max(1.0)),
        measured,
        with_slow,
    };
    Ok(Report::new("fanout", found, generator))
}

/// What one of several processes does: its subscribers listen, and it says what they hear.
///
/// # Errors
/// When somebody cannot subscribe, or loses its session.
pub async fn part(options: &FanoutOptions, number: u32, node: &str) -> anyhow::Result<()> {
    take_part(Shares::new(options).subscribe(number as usize, node)).await
}

/// Measures the notifications of so many subscribers, in this process and in `parts`.
pub(super) async fn measure(
    subscribers: u32,
    (warm_up, duration): (Duration, Duration),
    process: Option<Process>,
    tally: &Fanouts,
    heard: &Heard,
    parts: &mut [Part],
) -> anyhow::Result<Measured> {
    let notified = || tally.items.get() * u64::from(subscribers);
    let begin = || {
        tally.clear();
        heard.clear();
        parts.iter_mut().for_each(Part::begin);
    };
    let (server, verdict) = measured("notifications", (warm_up, duration), process, notified, begin).await?;
    let mut found = vec![Found::new(heard, verdict)];
    // The publisher goes on while the parts answer, so all counts end before the first answer is awaited.
    let items = tally.items.get();
    parts.iter_mut().for_each(Part::end);
    for part in parts {
        found.push(part.found().await?);
    }
    let notifications = found.iter().map(|found| found.notified).sum::<u64>();
    if items == 0 || notifications == 0 {
        bail!("not one item reached everybody in {duration:?}");
    }
    let mut each = Latencies::default();
    found.iter().for_each(|found| each.add(&found.each));
    let (own, others) = (found[0].generator.clone(), &found[1..]);
    let generator = others.iter().fold(own, |sum, part| sum.with(&part.generator));
    let per_notification = |cpu_seconds: f64| cpu_seconds * 1e6 / notifications as f64;
    Ok(Measured {
        items,
        notifications,
        notifications_per_second: notifications as f64 / generator.wall_seconds,
        misplaced: found.iter().map(|found| found.misplaced).sum(),
        server_cpu_us_per_notification: server.as_ref().map(|server| per_notification(server.cpu_seconds)),
        generator_cpu_us_per_notification: per_notification(generator.cpu_seconds),
        last: tally.last.borrow().summary(),
        each: each.summary(),
        answer: tally.answers.borrow().summary(),
        server,
        generator,
    })
}

/// Logs accounts in and subscribes them to a node.
pub(super) async fn subscribers(
    fleet: &Fleet,
    numbers: Range<usize>,
    service: &Service,
    node: &str,
    concurrency: usize,
) -> anyhow::Result<Vec<End<Transport>>> {
    let bar = progress::count("subscribers", numbers.len() as u64);
    let subscribe = |number| {
        let (fleet, service, node) = (fleet.clone(), service.clone(), node.to_owned());
        async move {
            let mut session = Session::from(fleet.open(number).await?);
            service.subscribe(&mut session, &node).await?;
            Ok(session.end)
        }
    };
    let subscribed = together(numbers, concurrency, subscribe, |_| bar.inc(1)).await;
    bar.finish_and_clear();
    subscribed
}

impl Tabular for Fanout {
    fn rows(&self) -> Rows {
        let mut rows = self.measured.rows();
        let shared = format!(
            "{} at {} edges, by {} processes",
            self.subscribers, self.edges, self.processes
        );
        rows.push(row("subscribers", shared));
        if let (Some(with_slow), Some(ratio)) = (&self.with_slow, self.p99_ratio) {
            rows.push(row("and those who read nothing", self.slow.to_string()));
            rows.push(row("each subscriber p99, with / without them", format!("{ratio:.2}")));
            rows.extend(with_slow.rows());
        }
        rows
    }
}

impl Tabular for Measured {
    fn rows(&self) -> Rows {
        let mut rows = Vec::new();
        if let Some(cost) = self.server_cpu_us_per_notification {
            rows.push(row("server CPU per notification", microseconds(cost)));
        }
        rows.push(row("last subscriber p50", microseconds(self.last.p50_us as f64)));
        rows.push(row("last subscriber p99", microseconds(self.last.p99_us as f64)));
        rows.push(row("each subscriber p50", microseconds(self.each.p50_us as f64)));
        rows.push(row("each subscriber p99", microseconds(self.each.p99_us as f64)));
        if self.answer.count > 0 {
            rows.push(row("answer p50", microseconds(self.answer.p50_us as f64)));
        }
        rows.push(row("items", self.items.to_string()));
        let rate = format!("{:.0}", self.notifications_per_second);
        rows.push(row("notifications per second", rate));
        rows.push(row("misplaced notifications", self.misplaced.to_string()));
        let generator = microseconds(self.generator_cpu_us_per_notification);
        rows.push(row("generator CPU per notification", generator));
        rows.extend(self.server.iter().flat_map(ServerUse::rows));
        rows
    }
}
