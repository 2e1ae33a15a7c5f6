//! What well-behaved devices notice of an attack: the same messages are exchanged first alone, then while others do
//! what they can to keep the server from passing them on.

use std::{cell::Cell, rc::Rc, time::Duration};

use anyhow::anyhow;
use serde::Serialize;
use tokio::task::JoinSet;

use super::measured::measured;
use crate::{
    attack::{Attack, Outcomes, Plan},
    fleet::Fleet,
    measure::{generator::Verdict, latency::Summary},
    options::{Attacker, HostileOptions},
    progress,
    report::{Report, Rows, ServerUse, Tabular, microseconds, row},
    traffic::{Pair, Tally},
};

const BODY_BYTES: usize = 100;

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Hostile {
    /// Well-behaved pairs.
    pub pairs: usize,
    /// With nobody else there.
    pub alone: Half,
    /// While others attack.
    pub attacked: Half,
    /// How many times as long the 50th and 99th percentile are then.
    pub p50_ratio: f64,
    #[allow(missing_docs, reason = "said with p50_ratio")]
    pub p99_ratio: f64,
    /// What the attackers tried, and how the server ended it.
    pub attackers: Outcomes,
}

/// One of the two measurements.
#[derive(Clone, Debug, Serialize)]
pub struct Half {
    /// Messages received.
    pub messages: u64,
    /// From the write of the sender to the read of the receiver.
    pub latency: Summary,
    /// The server's process.
    pub server: Option<ServerUse>,
    /// How the generator fared.
    pub generator: Verdict,
}

/// Logs the pairs in, and measures twice.
///
/// # Errors
/// When one of the well-behaved cannot log in, loses its session or is refused, or when the attackers cannot go on.
pub async fn run(options: &HostileOptions) -> anyhow::Result<Report<Hostile>> {
    let fleet = Fleet::new(&options.server, false)?;
    let well_behaved = options.pairs * 2;
    let plan = Plan {
        server: options.server.clone(),
        first_account: well_behaved,
        strangers: options.count(Attacker::Strangers),
        slow_readers: options.count(Attacker::SlowReaders),
        oversized: options.count(Attacker::Oversized),
        guessers: options.count(Attacker::Guessers),
        pause: options.attack_pause,
    };
    fleet.check_room(well_behaved + plan.connections())?;
    let bar = progress::count("sessions", well_behaved as u64);
    let mut ends = fleet.log_in(0..well_behaved, 16, |_| bar.inc(1)).await?.into_iter();
    bar.finish_and_clear();
    let (tally, mut talking) = (Rc::new(Tally::default()), JoinSet::new());
    while let (Some(sender), Some(receiver)) = (ends.next(), ends.next()) {
        let to = receiver.jid.as_str().to_owned();
        let pair = Pair::new(sender.into(), receiver.into(), &to, 1, BODY_BYTES, tally.clone());
        talking.spawn_local(pair.with_pause(options.pause).run());
    }

    let times = (options.warm_up, options.duration);
    let alone = half(times, options, &tally, &mut talking).await?;
    let attack = Attack::begin(plan)?;
    let attacked = half(times, options, &tally, &mut talking).await;
    // Why the attackers could not go on says more than what came of it.
    let attackers = attack.end()?;
    let attacked = attacked?;
    talking.shutdown().await;

    let ratio = |of: fn(&Summary) -> u64| of(&attacked.latency) as f64 / of(&alone.latency).max(1) as f64;
    let generator = attacked.generator.clone();
    let found = Hostile {
        pairs: options.pairs,
        p50_ratio: ratio(|latency| latency.p50_us),
        p99_ratio: ratio(|latency| latency.p99_us),
        alone,
        attacked,
        attackers,
    };
    Ok(Report::new("hostile", found, generator))
}

async fn half(
    times: (Duration, Duration),
    options: &HostileOptions,
    tally: &Tally,
    talking: &mut JoinSet<crate::traffic::Stopped>,
) -> anyhow::Result<Half> {
    let before = Cell::new(0);
    let begin = || {
        tally.latencies.borrow_mut().clear();
        before.set(tally.received.get());
    };
    let received = || tally.received.get();
    let (server, generator) = tokio::select! {
        found = measured("messages", times, options.server.process(), received, begin) => found?,
        Some(stopped) = talking.join_next() => return Err(stopped.map_or_else(|error| anyhow!(error), Into::into)),
    };
    Ok(Half {
        messages: tally.received.get() - before.get(),
        latency: tally.latencies.borrow().summary(),
        server,
        generator,
    })
}

impl Tabular for Hostile {
    fn rows(&self) -> Rows {
        let mut rows = vec![
            row("p99 attacked / alone", format!("{:.2}", self.p99_ratio)),
            row("p50 attacked / alone", format!("{:.2}", self.p50_ratio)),
        ];
        for (when, half) in [("alone", &self.alone), ("attacked", &self.attacked)] {
            rows.push(row(format!("{when}: messages"), half.messages.to_string()));
            rows.push(row("… p50", microseconds(half.latency.p50_us as f64)));
            rows.push(row("… p99", microseconds(half.latency.p99_us as f64)));
            rows.extend(half.server.iter().flat_map(ServerUse::rows));
        }
        for (who, outcome) in &self.attackers {
            rows.push(row(*who, format!("{} attempts", outcome.attempts)));
            let ends = outcome.ends.iter();
            rows.extend(ends.map(|(how, count)| row(format!("… {how}"), count.to_string())));
        }
        rows
    }
}
