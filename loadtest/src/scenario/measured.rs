//! The measured time of a scenario: the server's process, the generator, and a bar that shows how it goes.

use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use crate::{
    measure::{
        generator::{Verdict, Watch},
        process::Process,
    },
    progress,
    report::ServerUse,
};

/// How much longer a measurement takes at most while nothing has been counted.
const PATIENCE: Duration = Duration::from_secs(30);

/// Lets the warm-up pass, calls `begin`, and measures for a while, and on a slow machine until `count` has grown. The bar
/// shows the rate of that count.
///
/// # Errors
/// When a process cannot be read.
pub(super) async fn measured(
    what: &str,
    (warm_up, duration): (Duration, Duration),
    process: Option<Process>,
    count: impl Fn() -> u64,
    begin: impl FnOnce(),
) -> anyhow::Result<(Option<ServerUse>, Verdict)> {
    show("warm-up", what, warm_up, &count).await;
    let sample = || {
        let sample = process.as_ref().map(Process::sample).transpose();
        sample.context("reading the server's process")
    };
    begin();
    let (before, counted) = (sample()?, count());
    let watch = Watch::start()?;
    show(what, what, duration, &count).await;
    let ended = Instant::now();
    while count() == counted && ended.elapsed() < PATIENCE {
        sleep(Duration::from_millis(10)).await;
    }
    // The server first: looking at ourselves costs it nothing.
    let after = sample()?;
    let verdict = watch.end()?;
    let server = before
        .zip(after)
        .map(|(before, after)| ServerUse::between(before, after, verdict.wall_seconds));
    Ok((server, verdict))
}

/// Lets `duration` pass, with a bar that shows the rate.
async fn show(title: &str, what: &str, duration: Duration, count: impl Fn() -> u64) {
    let bar = progress::clock(title, duration);
    let (start, before) = (Instant::now(), count());
    while start.elapsed() < duration {
        sleep(Duration::from_millis(200).min(duration.saturating_sub(start.elapsed()))).await;
        let seconds = start.elapsed().as_secs_f64().max(1e-3);
        bar.set_prefix(format!("{:.0} {what}/s", (count() - before) as f64 / seconds));
        bar.set_position(start.elapsed().as_millis() as u64);
    }
    bar.finish_and_clear();
}
