//! Overload: the server's capacity is measured in a closed loop. Then half of it is offered, more than all of it, and
//! half again.

use std::{ops::Range, rc::Rc, time::Duration};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum, value_parser};
use serde::Serialize;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    fleet::Fleet,
    measure::{generator::Watch, latency::Summary, machine::monotonic_us},
    open_loop::{Flow, Ledger, Period},
    options::{OutputOptions, PubsubOptions, ServerOptions},
    pubsub::{NodeKind, Numbered, Publication, Service, Session},
    report::{Report, Rows, Tabular, bytes, microseconds, row},
    traffic::Stopped,
};

/// The load before and after the overload, in percent of the capacity.
const NORMAL_PERCENT: u32 = 50;
/// Microseconds between two messages of the pair that takes no part in the load.
const BYSTANDER_GAP_US: f64 = 20_000.0;
/// How long stanzas are waited for after the last was due.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Offers more than the server can do, for `--duration`: what is admitted and how late, what is refused with `wait`, memory, recovery.
#[derive(Debug, Args)]
pub struct OverloadOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub pubsub: PubsubOptions,
    /// What the load is.
    #[arg(long, value_enum, default_value_t = Load::Publishes)]
    pub of: Load,
    /// Senders, each with a recipient. One more pair exchanges 50 messages a second beside them.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u32).range(1..))]
    pub pairs: u32,
    /// Stanzas in flight for each sender while the capacity is measured.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..=1000))]
    pub window: u32,
    /// The overload, in percent of the capacity.
    #[arg(long, default_value_t = 150, value_parser = value_parser!(u32).range(1..=10_000))]
    pub percent: u32,
}

/// What the load is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Load {
    /// Items for nodes that keep them, each with one subscriber.
    Publishes,
    /// 1:1 messages.
    Messages,
}

/// What was found.
#[derive(Debug, Serialize)]
pub struct Overload {
    /// Stanzas delivered per second in the closed loop.
    pub capacity_per_second: f64,
    /// Their latency.
    pub at_capacity: Summary,
    /// In their order.
    pub phases: Vec<Phase>,
}

/// What became of the stanzas that were due in one phase.
#[derive(Debug, Serialize)]
pub struct Phase {
    /// `before`, `onset` and `overload` (its two halves), `recovery` (the first second after it), `after`.
    pub name: &'static str,
    /// The load, in percent of the capacity.
    pub percent: u32,
    /// Stanzas sent.
    pub offered: u64,
    /// Those that came back with `wait`.
    pub refused: u64,
    /// Those that neither arrived nor came back.
    pub missing: u64,
    /// Those that arrived, from when they were due.
    pub admitted: Summary,
    /// Messages of the pair that takes no part in the load.
    pub bystander: Summary,
    /// Those of them that came back with `wait`.
    pub bystander_refused: u64,
    /// The most resident memory of the server; `None` when its process id was not given.
    pub server_peak_bytes: Option<u64>,
}

/// Measures the capacity, and then the phases.
///
/// # Errors
/// When an account cannot log in, a session is lost, or a stanza gets another error than `wait`.
pub async fn run(options: &OverloadOptions) -> anyhow::Result<Report<Overload>> {
    let ledgers: [Rc<Ledger>; 2] = Default::default();
    let (mut readers, pairs) = (JoinSet::new(), options.pairs as usize);
    let load = connect(options, options.of, 0..pairs, &ledgers[0], &mut readers).await?;
    let bystander = connect(options, Load::Messages, pairs..pairs + 1, &ledgers[1], &mut readers).await?;
    let measure = async {
        let (capacity_per_second, at_capacity, load) = capacity(options, load, &ledgers[0]).await?;
        let watch = Watch::start()?;
        let phases = phases(options, capacity_per_second, [load, bystander], &ledgers).await?;
        Ok(Report::new(
            "overload",
            Overload {
                capacity_per_second,
                at_capacity,
                phases,
            },
            watch.end()?,
        ))
    };
    tokio::select! {
        report = measure => report,
        Some(stopped) = readers.join_next() => Err(stopped?.into()),
    }
}

async fn connect(
    options: &OverloadOptions,
    load: Load,
    pairs: Range<usize>,
    ledger: &Rc<Ledger>,
    readers: &mut JoinSet<Stopped>,
) -> anyhow::Result<Vec<Flow>> {
    let (fleet, service) = (
        Fleet::new(&options.server, false)?,
        Service::new(&options.pubsub, &options.server),
    );
    fleet.check_room(2 * pairs.end)?;
    let sessions = fleet
        .log_in(2 * pairs.start..2 * pairs.end, options.pubsub.concurrency, |_| {})
        .await?;
    let mut sessions = sessions.into_iter().map(Session::from);
    let mut flows = Vec::new();
    while let Some((mut sender, mut recipient)) = sessions.next().zip(sessions.next()) {
        let payload = Numbered::new(options.pubsub.payload_bytes);
        let publication = match load {
            Load::Messages => Publication::chat(&recipient.jid, payload),
            Load::Publishes => {
                let node = Service::new_node();
                service.create(&mut sender, &node, NodeKind { items: 10 }).await?;
                service.subscribe(&mut recipient, &node).await?;
                service.publication(&node, payload)
            }
        };
        flows.push(Flow::new(
            [sender.end, recipient.end],
            publication,
            Rc::clone(ledger),
            readers,
        ));
    }
    Ok(flows)
}

async fn capacity(
    options: &OverloadOptions,
    mut flows: Vec<Flow>,
    ledger: &Ledger,
) -> anyhow::Result<(f64, Summary, Vec<Flow>)> {
    flows = saturate(flows, options.window, options.pubsub.warm_up).await?;
    let began = monotonic_us();
    ledger.0.borrow_mut().push(Period {
        due: began..u64::MAX,
        ..Period::default()
    });
    flows = saturate(flows, options.window, options.pubsub.duration / 2).await?;
    let delivered = ledger.0.take()[0].latencies.summary();
    ensure!(
        delivered.count > 0,
        "nothing was delivered while the capacity was measured"
    );
    let per_second = delivered.count as f64 * 1e6 / (monotonic_us() - began) as f64;
    Ok((per_second, delivered, flows))
}

async fn saturate(flows: Vec<Flow>, window: u32, time: Duration) -> anyhow::Result<Vec<Flow>> {
    let (mut running, until) = (JoinSet::new(), monotonic_us() + time.as_micros() as u64);
    for mut flow in flows {
        running.spawn_local(async move { flow.saturate(window as usize, until).await.map(|()| flow) });
    }
    let flows = timeout(time + DRAIN_TIMEOUT, running.join_all()).await;
    let flows = flows.context("stanzas neither arrived nor were refused")?;
    Ok(flows.into_iter().collect::<Result<_, _>>()?)
}

async fn phases(
    options: &OverloadOptions,
    capacity: f64,
    [load, bystander]: [Vec<Flow>; 2],
    ledgers: &[Rc<Ledger>; 2],
) -> anyhow::Result<Vec<Phase>> {
    let steps = steps(options);
    for ledger in ledgers {
        let period = |step: &Step| Period {
            due: step.due.clone(),
            ..Period::default()
        };
        ledger.0.replace(steps.iter().map(period).collect());
    }
    let mut senders = JoinSet::new();
    let gap_us = |step: &Step| 1e6 * f64::from(options.pairs) / (capacity * f64::from(step.percent) / 100.0);
    start(load, &steps, gap_us, &mut senders);
    start(bystander, &steps, |_| BYSTANDER_GAP_US, &mut senders);
    let (process, mut peaks) = (options.server.process(), Vec::new());
    for step in &steps {
        process.iter().for_each(|process| process.forget_peak());
        sleep(Duration::from_micros(step.due.end.saturating_sub(monotonic_us()))).await;
        peaks.push(process.as_ref().map(|process| process.peak()).transpose()?);
    }
    // What has not come by then is reported as missing.
    for sent in timeout(DRAIN_TIMEOUT, senders.join_all()).await.unwrap_or_default() {
        sent?;
    }
    let (load, bystander) = (ledgers[0].0.take(), ledgers[1].0.take());
    let phase = |n: usize| Phase::new(&steps[n], &load[n], &bystander[n], peaks[n]);
    Ok((0..steps.len()).map(phase).collect())
}

/// A phase as it is planned.
struct Step {
    name: &'static str,
    percent: u32,
    due: Range<u64>,
}

fn steps(options: &OverloadOptions) -> [Step; 5] {
    let (time, mut end) = (options.pubsub.duration, monotonic_us());
    let steps = [
        ("before", NORMAL_PERCENT, time / 2),
        ("onset", options.percent, time / 2),
        ("overload", options.percent, time / 2),
        ("recovery", NORMAL_PERCENT, Duration::from_secs(1)),
        ("after", NORMAL_PERCENT, time / 2),
    ];
    steps.map(|(name, percent, time)| {
        let due = end..end + time.as_micros() as u64;
        end = due.end;
        Step { name, percent, due }
    })
}

/// Has each flow send a stanza every `gap_us` microseconds, their turns evenly spread.
fn start(
    flows: Vec<Flow>,
    steps: &[Step; 5],
    gap_us: impl Fn(&Step) -> f64,
    senders: &mut JoinSet<std::io::Result<()>>,
) {
    let count = flows.len() as f64;
    for (number, mut flow) in flows.into_iter().enumerate() {
        let schedule = steps.each_ref().map(|step| {
            let first = step.due.start + (gap_us(step) * number as f64 / count) as u64;
            (first..step.due.end).step_by(gap_us(step).max(1.0) as usize)
        });
        senders.spawn_local(async move { flow.follow(schedule.into_iter().flatten()).await });
    }
}

impl Phase {
    fn new(step: &Step, load: &Period, bystander: &Period, server_peak_bytes: Option<u64>) -> Self {
        let admitted = load.latencies.summary();
        Self {
            name: step.name,
            percent: step.percent,
            offered: load.offered,
            refused: load.refused,
            missing: load.offered.saturating_sub(load.refused + admitted.count),
            admitted,
            bystander: bystander.latencies.summary(),
            bystander_refused: bystander.refused,
            server_peak_bytes,
        }
    }
}

impl Tabular for Overload {
    fn rows(&self) -> Rows {
        let latency = |of: &Summary| {
            format!(
                "{} / {}",
                microseconds(of.p50_us as f64),
                microseconds(of.p99_us as f64)
            )
        };
        let mut rows = vec![
            row("capacity", format!("{:.0} a second", self.capacity_per_second)),
            row("… p50 / p99", latency(&self.at_capacity)),
        ];
        for phase in &self.phases {
            let counts = format!(
                "{} admitted, {} refused with wait, {} missing",
                phase.admitted.count, phase.refused, phase.missing
            );
            rows.push(row(format!("{}, {} %", phase.name, phase.percent), counts));
            rows.push(row("… admitted p50 / p99", latency(&phase.admitted)));
            let bystander = format!("{}, {} refused", latency(&phase.bystander), phase.bystander_refused);
            rows.push(row("… bystander p50 / p99", bystander));
            rows.extend(
                phase
                    .server_peak_bytes
                    .map(|peak| row("… server memory at most", bytes(peak as f64))),
            );
        }
        rows
    }
}
