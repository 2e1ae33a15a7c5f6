//! Idle sessions: bytes of server memory for each, and its CPU time.

use std::{
    future::poll_fn,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use heronry_client::connection::OpenSession;
use serde::Serialize;
use tokio::{task::JoinSet, time::sleep};

use crate::{
    fleet::{Fleet, together},
    measure::{
        generator::Watch,
        process::{Process, Sample},
    },
    options::IdleOptions,
    progress,
    report::{Report, Rows, Tabular, bytes, row},
    traffic::{End, Stopped},
};

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Idle {
    /// The server's process before the first session; `None` when its id was not given.
    pub before: Option<Sample>,
    /// CPU time it took then, in microseconds each second; `None` when it was not watched.
    pub cpu_us_per_second_before: Option<f64>,
    /// One entry for each number of sessions.
    pub steps: Vec<Step>,
}

/// Memory at one number of sessions.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    /// Sessions open.
    pub sessions: usize,
    /// Sessions that the server had closed by then.
    pub lost: usize,
    /// The server's process.
    pub server: Option<Sample>,
    /// Resident memory per session beyond what was there before the first.
    pub rss_bytes_per_session: Option<f64>,
    /// The same with shared pages divided by their users.
    pub pss_bytes_per_session: Option<f64>,
    /// CPU time of the server, in microseconds each second; `None` when it was not watched.
    pub cpu_us_per_second: Option<f64>,
    /// Of that what it took beyond what it had taken without a session, for each of them.
    pub cpu_us_per_session_and_second: Option<f64>,
}

/// Opens sessions step by step and reads the server's memory at each.
///
/// # Errors
/// When an account cannot log in, steps are not ascending, or sockets do not suffice.
pub async fn run(options: &IdleOptions) -> anyhow::Result<Report<Idle>> {
    let presence = options.presence;
    let open = |fleet: Fleet, number| async move { Ok(stay(fleet.open(number).await?, presence)) };
    measure("idle", options, open).await
}

/// The same for any protocol. `open` logs an account in, and gives a future that ends when its connection does.
pub(super) async fn measure<Opening, Staying>(
    scenario: &'static str,
    options: &IdleOptions,
    open: impl Fn(Fleet, usize) -> Opening,
) -> anyhow::Result<Report<Idle>>
where
    Opening: Future<Output = anyhow::Result<Staying>> + 'static,
    Staying: Future + 'static,
{
    let Some(most) = options.steps.last().copied() else {
        bail!("no steps")
    };
    if options.steps.first() == Some(&0) || !options.steps.is_sorted_by(|a, b| a < b) {
        bail!("steps are ascending numbers of sessions");
    }
    let fleet = Fleet::new(&options.server, false)?;
    fleet.check_room(most)?;
    let process = options.server.process();
    let sample = |process: &Option<Process>| process.as_ref().map(Process::sample).transpose();
    let before = sample(&process).context("reading the server's process")?;
    let cpu_us_per_second_before = watched(process.as_ref(), options.watch).await?;
    let watch = Watch::start()?;

    let mut idle = JoinSet::new();
    let (mut steps, mut opened, mut lost) = (Vec::new(), 0, 0);
    let bar = progress::count("sessions", most as u64);
    for &sessions in &options.steps {
        let open = |number| open(fleet.clone(), number);
        for session in together(opened..sessions, options.concurrency, open, |_| bar.inc(1)).await? {
            idle.spawn_local(session);
        }
        opened = sessions;
        sleep(options.settle).await;
        let cpu = watched(process.as_ref(), options.watch).await?;
        while idle.try_join_next().is_some() {
            lost += 1;
        }
        let server = sample(&process).context("reading the server's process")?;
        let mut step = Step::new(sessions, lost, before.as_ref(), server);
        step.took(cpu, cpu_us_per_second_before);
        steps.push(step);
    }
    bar.finish_and_clear();
    let verdict = watch.end()?;
    let found = Idle {
        before,
        cpu_us_per_second_before,
        steps,
    };
    Ok(Report::new(scenario, found, verdict))
}

/// The CPU time that a process takes, in microseconds each second, for so long.
async fn watched(process: Option<&Process>, time: Duration) -> anyhow::Result<Option<f64>> {
    let Some(process) = process.filter(|_| !time.is_zero()) else {
        return Ok(None);
    };
    let cpu = || process.cpu().context("reading the server's process");
    let (began, before, threads) = (Instant::now(), cpu()?, process.thread_times());
    sleep(time).await;
    let since = |(id, time): (_, Duration)| time.saturating_sub(threads.get(&id).copied().unwrap_or_default());
    let took = match threads.is_empty() {
        true => cpu()?.saturating_sub(before),
        false => process.thread_times().into_iter().map(since).sum(),
    };
    Ok(Some(took.as_secs_f64() * 1e6 / began.elapsed().as_secs_f64()))
}

/// Keeps a session open until the server ends it. Its socket is read, its stanzas are dropped.
async fn stay(session: OpenSession, presence: bool) -> Stopped {
    let mut end = End::from(session);
    if presence && let Err(error) = end.write(b"<presence/>").await {
        return Stopped::Io(error);
    }
    loop {
        if let Err(stopped) = poll_fn(|cx| end.poll_elements(cx, |_| Ok(()))).await {
            return stopped;
        }
    }
}

impl Step {
    fn new(sessions: usize, lost: usize, before: Option<&Sample>, server: Option<Sample>) -> Self {
        let per_session = |after: u64, before: u64| (after as f64 - before as f64) / sessions as f64;
        let both = before.zip(server.as_ref());
        Self {
            sessions,
            lost,
            rss_bytes_per_session: both.map(|(before, after)| per_session(after.rss_bytes, before.rss_bytes)),
            pss_bytes_per_session: both
                .and_then(|(before, after)| after.pss_bytes.zip(before.pss_bytes))
                .map(|(after, before)| per_session(after, before)),
            server,
            cpu_us_per_second: None,
            cpu_us_per_session_and_second: None,
        }
    }

    /// Notes the server's CPU time, and what it was without a session.
    fn took(&mut self, cpu: Option<f64>, before: Option<f64>) {
        self.cpu_us_per_second = cpu;
        let both = cpu.zip(before);
        self.cpu_us_per_session_and_second = both.map(|(cpu, before)| (cpu - before) / self.sessions as f64);
    }
}

impl Tabular for Idle {
    fn rows(&self) -> Rows {
        let mut rows: Rows = self
            .before
            .iter()
            .map(|before| row("server before", bytes(before.rss_bytes as f64)))
            .collect();
        for step in &self.steps {
            let size = step
                .rss_bytes_per_session
                .map_or_else(|| "open".to_owned(), |size| format!("{} each", bytes(size)));
            let lost = if step.lost == 0 {
                String::new()
            } else {
                format!(", {} lost", step.lost)
            };
            rows.push(row(format!("{} sessions", step.sessions), size + &lost));
            if let (Some(each), Some(all)) = (step.cpu_us_per_session_and_second, step.cpu_us_per_second) {
                let cpu = format!("{each:.3} µs each, {:.1} ms in all", all / 1000.0);
                rows.push(row("… CPU time each second", cpu));
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_divided_by_sessions() {
        let before = Sample {
            rss_bytes: 10_000,
            pss_bytes: Some(9_000),
            ..Sample::default()
        };
        let after = Sample {
            rss_bytes: 30_000,
            pss_bytes: None,
            ..Sample::default()
        };
        let step = Step::new(10, 1, Some(&before), Some(after));
        assert_eq!(
            (step.rss_bytes_per_session, step.pss_bytes_per_session),
            (Some(2_000.0), None)
        );
        let idle = Idle {
            before: Some(before),
            cpu_us_per_second_before: None,
            steps: vec![step, Step::new(20, 0, None, None)],
        };
        assert_eq!(idle.rows()[1], row("10 sessions", "1.95 KiB each, 1 lost"));
        assert_eq!(idle.rows()[2], row("20 sessions", "open"));
    }

    #[test]
    fn cpu_time_is_what_sessions_add() {
        let mut step = Step::new(1000, 0, None, None);
        step.took(Some(5_200.0), Some(5_000.0));
        assert_eq!(step.cpu_us_per_session_and_second, Some(0.2));
        let idle = Idle {
            before: None,
            cpu_us_per_second_before: Some(5_000.0),
            steps: vec![step],
        };
        assert_eq!(
            idle.rows()[1],
            row("… CPU time each second", "0.200 µs each, 5.2 ms in all")
        );
    }
}
