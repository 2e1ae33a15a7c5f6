//! Alarms: one timer of the kernel for all devices.
//!
//! tokio's timers tick in milliseconds. They would add about one to every latency, and send in bursts.

use std::{cell::RefCell, collections::BTreeSet, convert::Infallible, io, os::fd::OwnedFd, task::Waker};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::{Interest, unix::AsyncFd};

use crate::measure::machine::monotonic_us;

/// A time that never comes.
pub(super) const NEVER: u64 = u64::MAX;

/// At most one alarm for each device. Times are by [`monotonic_us`].
#[derive(Debug)]
pub(super) struct Alarms {
    timer: AsyncFd<OwnedFd>,
    state: RefCell<State>,
}

#[derive(Debug)]
struct State {
    /// The time and the waker of each device.
    devices: Vec<(u64, Waker)>,
    by_time: BTreeSet<(u64, u32)>,
    /// The time that the timer is set to.
    armed: u64,
}

impl Alarms {
    pub(super) fn new(devices: usize) -> io::Result<Self> {
        let timer = timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
        )?;
        #[expect(
            deprecated,
            reason = "the successor is unsafe; an OwnedFd stays open while it is registered"
        )]
        let timer = AsyncFd::with_interest(timer, Interest::READABLE)?;
        let state = RefCell::new(State {
            devices: vec![(NEVER, Waker::noop().clone()); devices],
            by_time: BTreeSet::new(),
            armed: NEVER,
        });
        Ok(Self { timer, state })
    }

    /// Replaces the alarm of a device.
    pub(super) fn set(&self, device: u32, at: u64, waker: &Waker) {
        let state = &mut *self.state.borrow_mut();
        let alarm = &mut state.devices[device as usize];
        alarm.1.clone_from(waker);
        let before = std::mem::replace(&mut alarm.0, at);
        if before == at {
            return;
        }
        state.by_time.remove(&(before, device));
        if at != NEVER {
            state.by_time.insert((at, device));
        }
        if at < state.armed {
            self.arm(state, at);
        }
    }

    /// Wakes every device, so that it sees a new phase.
    pub(super) fn wake_all(&self) {
        for (_, waker) in &self.state.borrow().devices {
            waker.wake_by_ref();
        }
    }

    /// Wakes devices at their times, until the runtime ends.
    pub(super) async fn ring(&self) -> io::Result<Infallible> {
        loop {
            self.timer.readable().await?.clear_ready();
            let (state, now) = (&mut *self.state.borrow_mut(), monotonic_us());
            state.armed = NEVER;
            while let Some(&(at, device)) = state.by_time.first() {
                if at > now {
                    self.arm(state, at);
                    break;
                }
                state.by_time.pop_first();
                let alarm = &mut state.devices[device as usize];
                alarm.0 = NEVER;
                alarm.1.wake_by_ref();
            }
        }
    }

    /// Setting the timer also clears its count of expiries, so it is never read.
    fn arm(&self, state: &mut State, at: u64) {
        let time = |us: u64| Timespec {
            tv_sec: (us / 1_000_000) as _,
            tv_nsec: (us % 1_000_000 * 1000) as _,
        };
        let once = Itimerspec {
            it_interval: time(0),
            // A time of 0 would stop the timer.
            it_value: time(at.max(1)),
        };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::ABSTIME, &once).expect("a timer takes any valid time");
        state.armed = at;
    }
}
