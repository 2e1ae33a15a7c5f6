//! A room beside a pubsub node with the same audience, in one run: server CPU time per delivery of each, and memory per
//! occupant.

use std::{cell::RefCell, rc::Rc, time::Duration};

use anyhow::{Context, ensure};
use clap::Args;
use heronry_client::connection::Transport;
use serde::Serialize;
use tokio::sync::mpsc;

use super::{fanout::subscribers, measured::measured};
use crate::{
    fleet::{Fleet, together},
    measure::{generator::Verdict, latency::Summary, process::Process},
    options::{OutputOptions, PubsubOptions, ServerOptions},
    pubsub::{Audience, Fanouts, Heard, NodeKind, Numbered, Publication, Room, Service, Session, listen},
    report::{Report, Rows, Tabular, bytes, microseconds, row},
    traffic::End,
};

/// One speaks in a room (XEP-0045), a message at a time, and then publishes to as many subscribers: CPU time per delivery of each,
/// and memory per occupant.
#[derive(Debug, Args)]
#[allow(missing_docs, reason = "options common to scenarios")]
pub struct RoomOptions {
    #[command(flatten)]
    pub server: ServerOptions,
    #[command(flatten)]
    pub output: OutputOptions,
    #[command(flatten)]
    pub pubsub: PubsubOptions,
    /// Sessions that listen.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub occupants: u32,
    /// Address of the room service, if it is not conference.DOMAIN.
    #[arg(long, value_name = "DOMAIN")]
    pub room_service: Option<String>,
    /// Have the room archive the messages, and the node keep items.
    #[arg(long)]
    pub keep: bool,
}

/// What was found. Figures of the server are `None` when its process id was not given.
#[derive(Clone, Debug, Serialize)]
pub struct RoomFigures {
    /// Sessions that listen.
    pub occupants: u32,
    /// Messages of the room.
    pub room: Deliveries,
    /// Notifications of the node.
    pub node: Deliveries,
    /// Server CPU time of a room's delivery to that of a notification.
    pub cpu_ratio: Option<f64>,
    /// Growth of the server's resident memory by entering, its store's write buffers included.
    pub rss_bytes_per_occupant: Option<f64>,
}

/// One of the two measurements.
#[derive(Clone, Debug, Serialize)]
pub struct Deliveries {
    /// Stanzas that listeners have received.
    pub deliveries: u64,
    /// Those that came again, or after the next one.
    pub misplaced: u64,
    /// CPU time of the server for each.
    pub server_cpu_us_per_delivery: Option<f64>,
    /// From the write of the sender to the read of the last listener.
    pub last: Summary,
}

/// Measures the room, and then the node.
///
/// # Errors
/// When an account cannot log in, a session is lost, or a service refuses.
pub async fn run(options: &RoomOptions) -> anyhow::Result<Report<RoomFigures>> {
    let fleet = Fleet::new(&options.server, true)?;
    let (accounts, concurrency) = (1..options.occupants as usize + 1, options.pubsub.concurrency);
    fleet.check_room(accounts.end)?;
    let payload = Numbered::new(options.pubsub.payload_bytes);

    let mut speaker = Session::from(fleet.open(0).await?);
    let service = options
        .room_service
        .clone()
        .unwrap_or_else(|| format!("conference.{}", options.server.domain));
    let room = Room::create(&service, &mut speaker).await?;
    let sessions = RefCell::new(fleet.log_in(accounts.clone(), concurrency, |_| {}).await?);
    let enter = |number| {
        let (room, session) = (room.clone(), sessions.borrow_mut().pop());
        async move {
            let mut session = Session::from(session.context("a session is missing")?);
            room.enter(&mut session, number).await.map(|()| session.end)
        }
    };
    let before = resident_bytes(options)?;
    let occupants = together(accounts.clone(), concurrency, enter, |_| {}).await?;
    let growth = resident_bytes(options)?
        .zip(before)
        .map(|(after, before)| after - before);
    let (room, generator) = measure(
        options,
        speaker,
        room.publication(payload.clone(), options.keep),
        occupants,
    )
    .await?;

    let (service, id) = (Service::new(&options.pubsub, &options.server), Service::new_node());
    let mut publisher = Session::from(fleet.open_afterwards(0).await?);
    service
        .create(
            &mut publisher,
            &id,
            NodeKind {
                items: options.keep.into(),
            },
        )
        .await?;
    let subscribers = subscribers(&fleet, accounts, &service, &id, concurrency).await?;
    let (node, _) = measure(options, publisher, service.publication(&id, payload), subscribers).await?;
    service
        .delete(&mut Session::from(fleet.open_afterwards(0).await?), &id)
        .await?;

    let costs = room.server_cpu_us_per_delivery.zip(node.server_cpu_us_per_delivery);
    let found = RoomFigures {
        occupants: options.occupants,
        room,
        node,
        cpu_ratio: costs.map(|(room, node)| room / node),
        rss_bytes_per_occupant: growth.map(|bytes| bytes / f64::from(options.occupants)),
    };
    Ok(Report::new("room", found, generator))
}

fn resident_bytes(options: &RoomOptions) -> anyhow::Result<Option<f64>> {
    let sample = options.server.process().as_ref().map(Process::sample).transpose();
    Ok(sample
        .context("reading the server's process")?
        .map(|sample| sample.rss_bytes as f64))
}

async fn measure(
    options: &RoomOptions,
    publisher: Session,
    publication: Publication,
    listeners: Vec<End<Transport>>,
) -> anyhow::Result<(Deliveries, Verdict)> {
    let (complete, completed) = mpsc::unbounded_channel();
    let (heard, tally) = (
        Rc::new(Heard::new(listeners.len(), complete)),
        Rc::new(Fanouts::default()),
    );
    let audience = Audience {
        publisher,
        publication,
        processes: 1,
        completed,
        pause: Duration::ZERO,
        tally: tally.clone(),
    };
    let begin = || {
        tally.clear();
        heard.clear();
    };
    let times = (options.pubsub.warm_up, options.pubsub.duration);
    let delivered = || heard.notified.get() * tally.items.get().min(1);
    let (server, verdict) = tokio::select! {
        found = measured("deliveries", times, options.server.process(), delivered, begin) => found?,
        error = audience.publish() => return Err(error),
        stopped = listen(listeners, heard.clone()) => return Err(stopped.into()),
    };
    ensure!(
        tally.items.get() > 0,
        "not one message reached everybody in {:?}",
        times.1
    );
    let deliveries = Deliveries {
        deliveries: heard.notified.get(),
        misplaced: heard.misplaced.get(),
        server_cpu_us_per_delivery: server.map(|server| server.cpu_seconds * 1e6 / heard.notified.get() as f64),
        last: tally.last.borrow().summary(),
    };
    Ok((deliveries, verdict))
}

impl Tabular for RoomFigures {
    fn rows(&self) -> Rows {
        let mut rows = vec![row("occupants, and subscribers", self.occupants.to_string())];
        for (name, found) in [("room", &self.room), ("node", &self.node)] {
            rows.extend(
                found
                    .server_cpu_us_per_delivery
                    .map(|cost| row(format!("{name}: server CPU per delivery"), microseconds(cost))),
            );
            rows.push(row(
                format!("{name}: last listener p50"),
                microseconds(found.last.p50_us as f64),
            ));
            rows.push(row(
                format!("{name}: deliveries / misplaced"),
                format!("{} / {}", found.deliveries, found.misplaced),
            ));
        }
        rows.extend(
            self.cpu_ratio
                .map(|ratio| row("server CPU, room / node", format!("{ratio:.2}"))),
        );
        rows.extend(
            self.rss_bytes_per_occupant
                .map(|size| row("server memory per occupant", bytes(size))),
        );
        rows
    }
}
