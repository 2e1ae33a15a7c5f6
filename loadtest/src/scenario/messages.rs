//! Messages between pairs of sessions: server CPU time per message, latencies, messages per second.
//!
//! The second half of the accounts receives what the first half sends, to full JIDs, without presence and without
//! stream management.

use std::{cell::Cell, rc::Rc};

use anyhow::bail;
use serde::Serialize;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    task::JoinSet,
};

use super::measured::measured;
use crate::{
    fleet::Fleet,
    measure::{generator::Verdict, latency::Summary, process::Process},
    options::{MessagesOptions, TrafficOptions},
    progress,
    report::{Report, Rows, ServerUse, Tabular, microseconds, row},
    traffic::{Pair, Stopped, Tally},
};

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Messages {
    /// Pairs of sessions.
    pub pairs: usize,
    /// Messages on the way in each pair.
    pub window: u32,
    /// Bytes of text in each message.
    pub body_bytes: usize,
    /// Messages received in the measured time.
    pub messages: u64,
    #[allow(missing_docs, reason = "said by its name")]
    pub messages_per_second: f64,
    /// Messages that were repeated or overtaken, since the first one. A server that keeps order has none.
    pub misplaced: u64,
    /// Messages that never arrived; `None` in a scenario that does not wait for the last ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<u64>,
    /// From the write of the sender to the read of the receiver.
    pub latency: Summary,
    /// CPU time of the server's process for each message; `None` when its id was not given.
    pub server_cpu_us_per_message: Option<f64>,
    /// The server's process.
    pub server: Option<ServerUse>,
}

/// Logs in and measures.
///
/// # Errors
/// When an account cannot log in, a session is lost, or a message is refused.
pub async fn run(options: &MessagesOptions) -> anyhow::Result<Report<Messages>> {
    let pairs = options.traffic.pairs;
    let senders = Fleet::new(&options.server, false)?;
    let mut elsewhere = options.server.clone();
    elsewhere.server = options.receivers.unwrap_or(elsewhere.server);
    let receivers = Fleet::new(&elsewhere, false)?;
    senders.check_room(pairs * 2)?;
    let bar = progress::count("sessions", pairs as u64 * 2);
    let senders = senders.log_in(0..pairs, 16, |_| bar.inc(1)).await?;
    let receivers = receivers.log_in(pairs..pairs * 2, 16, |_| bar.inc(1)).await?;
    bar.finish_and_clear();

    let tally = Rc::new(Tally::default());
    let mut ready = Vec::with_capacity(pairs);
    for (sender, receiver) in senders.into_iter().zip(receivers) {
        let to = receiver.jid.as_str().to_owned();
        let traffic = &options.traffic;
        let (sender, receiver) = (sender.into(), receiver.into());
        ready.push(Pair::new(
            sender,
            receiver,
            &to,
            traffic.window,
            traffic.body_bytes,
            tally.clone(),
        ));
    }
    let (result, verdict) = measure(ready, &options.traffic, &tally, options.server.process()).await?;
    Ok(Report::new("messages", result, verdict))
}

/// Lets pairs exchange messages, and measures after the warm-up.
///
/// # Errors
/// When a pair stops, or the process cannot be read.
pub async fn measure<S: AsyncRead + AsyncWrite + Unpin + 'static>(
    pairs: Vec<Pair<S>>,
    traffic: &TrafficOptions,
    tally: &Rc<Tally>,
    process: Option<Process>,
) -> anyhow::Result<(Messages, Verdict)> {
    let count = pairs.len();
    let (stopped, mut first_stopped) = mpsc::channel::<Stopped>(1);
    let mut running = JoinSet::new();
    for (number, pair) in pairs.into_iter().enumerate() {
        let pair = pair.with_pace(traffic.pace(number));
        let stopped = stopped.clone();
        running.spawn_local(async move {
            // Full: another one was the first to stop, and the run ends anyway.
            let _ = stopped.try_send(pair.run().await);
        });
    }
    let found = tokio::select! {
        found = watch(traffic, tally, process) => found,
        Some(stopped) = first_stopped.recv() => Err(stopped.into()),
    };
    running.shutdown().await;
    let (mut result, verdict) = found?;
    result.pairs = count;
    Ok((result, verdict))
}

/// Measures what `tally` counts after the warm-up.
pub(super) async fn watch(
    traffic: &TrafficOptions,
    tally: &Tally,
    process: Option<Process>,
) -> anyhow::Result<(Messages, Verdict)> {
    let before = Cell::new(0);
    let begin = || {
        tally.latencies.borrow_mut().clear();
        before.set(tally.received.get());
    };
    let times = (traffic.warm_up, traffic.duration);
    let (server, verdict) = measured("messages", times, process, || tally.received.get(), begin).await?;
    let messages = tally.received.get() - before.get();
    if messages == 0 {
        bail!("not one message arrived in {:?}", traffic.duration);
    }
    let latency = tally.latencies.borrow().summary();
    let found = Messages {
        pairs: 0,
        window: traffic.window,
        body_bytes: traffic.body_bytes,
        messages,
        messages_per_second: messages as f64 / verdict.wall_seconds,
        misplaced: tally.misplaced.get(),
        missing: None,
        latency,
        server_cpu_us_per_message: server.as_ref().map(|server| server.cpu_seconds * 1e6 / messages as f64),
        server,
    };
    Ok((found, verdict))
}

impl Tabular for Messages {
    fn rows(&self) -> Rows {
        let mut rows = Vec::new();
        if let Some(cost) = self.server_cpu_us_per_message {
            rows.push(row("server CPU per message", microseconds(cost)));
        }
        rows.push(row("messages per second", format!("{:.0}", self.messages_per_second)));
        rows.push(row("pairs, window", format!("{}, {}", self.pairs, self.window)));
        rows.push(row("latency p50", microseconds(self.latency.p50_us as f64)));
        rows.push(row("latency p99", microseconds(self.latency.p99_us as f64)));
        rows.push(row("latency p99.9", microseconds(self.latency.p999_us as f64)));
        rows.push(row("latency max", microseconds(self.latency.max_us as f64)));
        rows.push(row("misplaced messages", self.misplaced.to_string()));
        rows.extend(self.missing.map(|missing| row("missing messages", missing.to_string())));
        rows.extend(self.server.iter().flat_map(ServerUse::rows));
        rows
    }
}
