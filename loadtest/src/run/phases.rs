//! The phases of a run: devices are started, each phase is waited out, and the devices are ended.

use std::{
    cell::Cell,
    rc::Rc,
    sync::mpsc::{self, Receiver, TryRecvError},
    time::Duration,
};

use tokio::{
    task::{JoinSet, yield_now},
    time::sleep,
};

use super::{
    Failure, RunOptions,
    alarms::NEVER,
    device::{Device, between},
    life::Life,
    mqtt::Mqtt,
    outcome::{Counts, Phase},
    progress::Progress,
    scenario::{Protocol, Scenario},
    series::Series,
    world::{Times, World},
    xmpp::Xmpp,
};
use crate::measure::machine::monotonic_us;

/// How often it is looked whether a phase is over.
const LOOK_US: u64 = 50_000;
const SECOND_US: u64 = 1_000_000;
/// The drain goes on until nothing has arrived for so long: repeats and messages of other parts are in no books.
const QUIET_US: u64 = 250_000;
/// The time that each device is given to see a new phase.
const NOTICE_US: u64 = 20;

/// Leads the devices through the phases.
pub(super) struct Conductor<'a> {
    world: Rc<World>,
    scenario: &'a Scenario,
    options: &'a RunOptions,
    /// Set by a signal that asks to end the phase.
    interrupt: &'a Cell<bool>,
    progress: Progress,
    record: Record,
}

/// What the phases have left, beside the world.
pub(super) struct Record {
    pub(super) series: Series,
    /// What each group counted during the measured phase.
    pub(super) measured: Vec<Counts>,
    pub(super) notes: Vec<String>,
}

impl<'a> Conductor<'a> {
    pub(super) fn new(
        world: Rc<World>,
        scenario: &'a Scenario,
        options: &'a RunOptions,
        interrupt: &'a Cell<bool>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            progress: Progress::new(options.progress, world.plan.devices()),
            record: Record {
                series: Series::new(&options.pid, world.began)?,
                measured: Vec::new(),
                notes: Vec::new(),
            },
            world,
            scenario,
            options,
            interrupt,
        })
    }

    /// Runs all phases, inside a [`tokio::task::LocalSet`].
    pub(super) async fn conduct(mut self) -> Result<Record, Failure> {
        let world = Rc::clone(&self.world);
        let mut devices = spawn(&world);
        // Neither arm needs to be cancel safe: the end of one ends the run.
        let performed = tokio::select! {
            performed = self.perform() => performed,
            Err(error) = world.alarms.ring() => Err(Failure::Generator(format!("the timer has failed: {error}"))),
            Some(Err(ended)) = devices.join_next() => Err(Failure::Generator(format!("a device has failed: {ended}"))),
        };
        world.phase.set(Phase::Done);
        world.alarms.wake_all();
        // Each connected device says goodbye in one turn of its task.
        let (devices_left, until) = (
            world.plan.devices() - world.tally.borrow().connected,
            monotonic_us() + 5 * SECOND_US,
        );
        while devices.len() as u64 > devices_left && monotonic_us() < until {
            yield_now().await;
            while devices.try_join_next().is_some() {}
        }
        devices.shutdown().await;
        performed?;
        world.books.borrow().close(&mut world.tally.borrow_mut().counts);
        self.progress.show(self.record.series.add(&world));
        Ok(self.record)
    }

    async fn perform(&mut self) -> Result<(), Failure> {
        self.ramp().await?;
        let start = self.hold().await?;
        let measure = start + self.scenario.warmup.us();
        let end = measure + self.scenario.duration.us();
        self.world.times.set(Times { start, measure, end });
        self.world.alarms.wake_all();
        if self.options.start_at.is_some() {
            self.pass(Phase::Hold, start, |_| Ok(false)).await?;
        }
        self.pass(Phase::Warmup, measure, |_| Ok(false)).await?;
        let before = self.world.tally.borrow().counts.clone();
        self.pass(Phase::Measure, end, |_| Ok(false)).await?;
        let after = self.world.tally.borrow().counts.clone();
        let during = after
            .into_iter()
            .zip(before)
            .map(|(after, before)| after.zip(before, u64::saturating_sub));
        self.record.measured = during.collect();
        if self.interrupt.take() {
            let end = monotonic_us().min(end);
            self.world.times.set(Times { start, measure, end });
            self.record
                .notes
                .push("the run was interrupted before the end of the measured phase".to_owned());
        }
        self.drain().await
    }

    async fn ramp(&mut self) -> Result<(), Failure> {
        let devices = self.world.plan.devices();
        let planned_us = self.world.plan.groups.iter().map(|group| group.ramp_us).max();
        let (mut arrived, mut moved_at) = (0, self.world.began + planned_us.unwrap_or(0));
        self.pass(Phase::Ramp, NEVER, |world| {
            let (tally, now) = (world.tally.borrow(), monotonic_us());
            if tally.arrived > arrived {
                (arrived, moved_at) = (tally.arrived, moved_at.max(now));
            }
            if now > moved_at + world.patience_us {
                let why = tally.last_setback.as_deref().unwrap_or("the server does not answer");
                return Err(Failure::Server(format!(
                    "only {arrived} of {devices} devices have connected: {why}"
                )));
            }
            Ok(arrived == devices)
        })
        .await
    }

    /// Waits to be told, if that is wanted, and gives the start of the warm-up.
    async fn hold(&mut self) -> Result<u64, Failure> {
        if self.options.hold {
            let line = next_line();
            self.pass(Phase::Hold, NEVER, |_| match line.try_recv() {
                Ok(()) => Ok(true),
                Err(TryRecvError::Empty) => Ok(false),
                Err(TryRecvError::Disconnected) => Err(Failure::Generator(
                    "standard input ended while --hold waited for a line".to_owned(),
                )),
            })
            .await?;
        }
        let earliest = monotonic_us() + self.world.plan.devices() * NOTICE_US;
        let Some(wanted) = self.options.start_at else {
            return Ok(earliest);
        };
        let wanted = self.world.time_of(wanted.as_micros() as u64).unwrap_or(0);
        if wanted < earliest {
            self.record
                .notes
                .push("the ramp ended after the time of --start-at, so this part started late".to_owned());
        }
        Ok(wanted.max(earliest))
    }

    async fn drain(&mut self) -> Result<(), Failure> {
        self.world.phase.set(Phase::Drain);
        self.world.alarms.wake_all();
        let (mut arrivals, mut arrived_at) = (0, monotonic_us());
        let mut is_settled = false;
        self.pass(Phase::Drain, arrived_at + self.scenario.drain.us(), |world| {
            let (tally, now) = (world.tally.borrow(), monotonic_us());
            let totals = tally.totals();
            let so_far = totals.delivered + totals.repeated + totals.redelivered;
            if so_far > arrivals {
                (arrivals, arrived_at) = (so_far, now);
            }
            let is_quiet = now - arrived_at >= QUIET_US && tally.finished == world.plan.devices();
            is_settled = is_quiet && world.books.borrow().are_balanced();
            Ok(is_settled)
        })
        .await?;
        if !is_settled && arrivals > 0 && monotonic_us() - arrived_at < QUIET_US {
            self.record
                .notes
                .push("messages were still arriving when the drain ended: try a longer `drain`".to_owned());
        }
        Ok(())
    }

    /// Stays in a phase until a time, until `is_over`, or until an interrupt, and adds its entries to the series.
    async fn pass(
        &mut self,
        phase: Phase,
        until: u64,
        mut is_over: impl FnMut(&World) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let (world, began) = (&*self.world, monotonic_us());
        if until <= began {
            return Ok(());
        }
        world.phase.set(phase);
        self.progress
            .begin(phase, (until != NEVER).then(|| between(began, until)));
        loop {
            if let Some(failure) = world.failure.take() {
                return Err(failure);
            }
            if self.interrupt.get() && phase <= Phase::Hold {
                return Err(Failure::Generator(
                    "interrupted before anything was measured".to_owned(),
                ));
            }
            let (now, entry_at) = (monotonic_us(), self.record.series.last_at + SECOND_US);
            let is_last = now >= until || self.interrupt.get() || is_over(world)?;
            // A very short entry at the end of a phase would have wild rates, so the one before takes it in.
            if is_last || (now >= entry_at && until - now > SECOND_US / 4) {
                self.progress.show(self.record.series.add(world));
            }
            if is_last {
                return Ok(());
            }
            let next = if entry_at > now { entry_at.min(until) } else { until };
            sleep(Duration::from_micros(LOOK_US.min(next - now))).await;
        }
    }
}

fn spawn(world: &Rc<World>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (position, group) in world.plan.groups.iter().enumerate() {
        for index in group.slice.clone() {
            let device = Device::new(Rc::clone(world), tasks.len() as u32, position, index);
            match group.protocol {
                Protocol::Mqtt | Protocol::Mqtt5 => tasks.spawn_local(Life::<Mqtt>::new(device).run()),
                Protocol::Xmpp => tasks.spawn_local(Life::<Xmpp>::new(device).run()),
            };
        }
    }
    tasks
}

/// Tells of the next line of standard input. A read of tokio's would keep the process from ending.
fn next_line() -> Receiver<()> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        if matches!(std::io::stdin().read_line(&mut String::new()), Ok(1..)) {
            let _ = sender.send(());
        }
    });
    receiver
}
