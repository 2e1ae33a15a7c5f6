//! `heronry-loadtest run FILE`: a load test from a scenario in TOML, for any MQTT or XMPP server.
//!
//! The way through: `file` reads the [`scenario`], and `plan` checks it and cuts out one part. `phases` starts a task
//! for each `device`, whose `life` keeps it connected over `mqtt` or `xmpp` and sends what its `schedule` says. Devices
//! count in the `world` and keep the `books`. `conclusion` makes the [`outcome`] of that, and [`threshold`] judges it.

mod alarms;
mod behaviour;
mod books;
mod conclusion;
mod device;
mod file;
mod life;
mod mqtt;
mod options;
pub mod outcome;
pub mod pattern;
pub mod payload;
mod phases;
mod plan;
mod progress;
mod route;
pub mod scenario;
mod schedule;
mod series;
mod summary;
pub mod threshold;
mod world;
mod xmpp;

use std::{
    cell::Cell,
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::Path,
    rc::Rc,
};

use tokio::{
    signal::unix::{SignalKind, signal},
    task::LocalSet,
};

use self::{
    conclusion::{DESERTED, conclude},
    outcome::Outcome,
    phases::Conductor,
    summary::one_line,
    world::World,
};
pub use self::{
    file::load,
    options::RunOptions,
    plan::{Mistake, Part, Plan},
    progress::Style,
    series::Pid,
};
use crate::{fleet::check_room, html, measure::machine};

/// Why `run` does not exit with 0. Each is one sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A threshold was missed.
    #[error("{}", one_line(.0))]
    Missed(String),
    /// The command line or the scenario is wrong.
    #[error("{}", one_line(.0))]
    Usage(String),
    /// The server cannot be reached, or refuses for good.
    #[error("{}", one_line(.0))]
    Server(String),
    /// The load tool could not go on.
    #[error("{}", one_line(.0))]
    Generator(String),
}

impl Failure {
    /// The exit code of the process.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Missed(_) => 1,
            Self::Usage(_) => 2,
            Self::Server(_) => 3,
            Self::Generator(_) => 4,
        }
    }
}

/// The command: runs the scenario on an event loop of its own, heeds SIGINT and SIGTERM, and writes the results.
///
/// # Errors
/// Also when a threshold is missed; the results are written then.
pub fn command(options: &RunOptions) -> Result<(), Failure> {
    if options.check {
        let plan = plan(&options.scenario()?, options.part)?;
        return print(&format!(
            "{}: {} devices, no mistakes\n",
            options.file.display(),
            plan.devices()
        ));
    }
    let json = options.json.as_deref().filter(|path| *path != Path::new("-"));
    [json, options.out.as_deref(), options.acknowledged.as_deref()]
        .into_iter()
        .flatten()
        .try_for_each(probe)?;
    let no_runtime = |error| Failure::Generator(format!("the event loop cannot start: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(no_runtime)?;
    let interrupt = Cell::new(false);
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = perform(options, &interrupt) => outcome,
            Err(error) = heed_signals(&interrupt) => Err(no_runtime(error)),
        }
    })?;
    publish(options, &outcome)?;
    verdict(&outcome)
}

/// Runs the scenario and gives the outcome, of which only `--acknowledged` is written. Setting `interrupt` ends the
/// measured phase, and setting it again the drain.
///
/// # Errors
/// Any but [`Failure::Missed`].
pub async fn perform(options: &RunOptions, interrupt: &Cell<bool>) -> Result<Outcome, Failure> {
    let scenario = options.scenario()?;
    let plan = plan(&scenario, options.part)?;
    machine::raise_open_files_max();
    let room = check_room(plan.devices(), machine::open_files_max());
    room.map_err(|error| Failure::Generator(format!("{error} with --part")))?;
    let world = Rc::new(World::new(&scenario, plan)?);
    let conductor = Conductor::new(Rc::clone(&world), &scenario, options, interrupt)?;
    let record = LocalSet::new().run_until(conductor.conduct()).await?;
    if let Some(path) = &options.acknowledged {
        let write = |file| world.books.borrow().write_csv(&world.plan, &mut BufWriter::new(file));
        File::create(path)
            .and_then(write)
            .map_err(|error| unwritten(path, &error))?;
    }
    Ok(conclude(&scenario, options.label.as_deref(), &world, record))
}

fn plan(scenario: &scenario::Scenario, part: Part) -> Result<Plan, Failure> {
    Plan::new(scenario, part).map_err(|mistake| Failure::Usage(mistake.to_string()))
}

async fn heed_signals(interrupt: &Cell<bool>) -> io::Result<std::convert::Infallible> {
    let (mut keyboard, mut system) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    loop {
        tokio::select! {
            _ = keyboard.recv() => interrupt.set(true),
            _ = system.recv() => interrupt.set(true),
        }
    }
}

/// Finds out before a long run that its result could not be written.
fn probe(path: &Path) -> Result<(), Failure> {
    let is_new = fs::symlink_metadata(path).is_err();
    let opened = File::options().append(true).create(true).open(path);
    let probed = opened.and_then(|_| if is_new { fs::remove_file(path) } else { Ok(()) });
    probed.map_err(|error| Failure::Usage(unwritten(path, &error).to_string()))
}

fn publish(options: &RunOptions, outcome: &Outcome) -> Result<(), Failure> {
    let json = || serde_json::to_string(outcome).unwrap_or_default() + "\n";
    let is_json_printed = options.json.as_deref() == Some(Path::new("-"));
    if let Some(path) = options.json.as_deref().filter(|_| !is_json_printed) {
        fs::write(path, json()).map_err(|error| unwritten(path, &error))?;
    }
    if let Some(path) = &options.out {
        let written = html::of_run(outcome).write(path);
        written.map_err(|error| Failure::Generator(format!("{error:#}")))?;
    }
    match options.progress {
        _ if is_json_printed => print(&json()),
        Style::Json => Ok(()),
        _ => print(&outcome.summary()),
    }
}

fn verdict(outcome: &Outcome) -> Result<(), Failure> {
    if outcome.is_deserted() {
        return Err(Failure::Server(DESERTED.to_owned()));
    }
    let missed = outcome.thresholds.iter().filter(|judgement| !judgement.passed);
    let missed: Vec<String> = missed.map(|it| format!("{} ({})", it.rule(), it.found)).collect();
    match missed.is_empty() {
        true => Ok(()),
        false => Err(Failure::Missed(format!("missed: {}", missed.join(", ")))),
    }
}

/// A reader such as `head` may have gone away.
fn print(text: &str) -> Result<(), Failure> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(unwritten(Path::new("standard output"), &error)),
        _ => Ok(()),
    }
}

fn unwritten(path: &Path, error: &io::Error) -> Failure {
    Failure::Generator(format!("{} cannot be written: {error}", path.display()))
}
