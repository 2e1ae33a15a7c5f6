//! The clocks and the randomness that `xmpp` gets as arguments.

use std::time::{Duration, SystemTime};

use heronry_cluster::TimeOfDay;
use heronry_rows::Timestamp;
use heronry_xmpp::random::Random;
use tokio::time::Instant;

/// A clock that never jumps, since the start of the node; and the wall's.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    began: Instant,
    wall: fn() -> SystemTime,
}

impl Clock {
    /// A clock that starts now.
    pub fn start() -> Self {
        Self::with_wall(TimeOfDay::now)
    }

    /// A clock that starts now, in a place with another clock on the wall.
    pub fn with_wall(wall: fn() -> SystemTime) -> Self {
        Self {
            began: Instant::now(),
            wall,
        }
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// The wall clock. Before 1970 it is 1970.
    pub fn wall(&self) -> Timestamp {
        let since = (self.wall)().duration_since(SystemTime::UNIX_EPOCH);
        Timestamp(since.map_or(0, |since| u64::try_from(since.as_micros()).unwrap_or(u64::MAX)))
    }
}

/// The wall clock in microseconds since the Unix epoch, for the admin port and commands. No simulation sets it.
pub fn unix_micros() -> u64 {
    micros(unix_time())
}

/// The same as a duration. In a cluster it is the [time of most cores](TimeOfDay), whatever this machine's clock says.
pub fn unix_time() -> Duration {
    TimeOfDay::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

/// A time in microseconds, or the most that there can be.
pub fn micros(time: Duration) -> u64 {
    time.as_micros().try_into().unwrap_or(u64::MAX)
}

/// Cryptographic randomness: ChaCha12 for each thread, which the operating system seeds anew after every 64 KiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemRandom;

#[cfg(feature = "simulation")]
thread_local! {
    /// What this thread draws instead, in a simulation.
    pub static DRAWN: std::cell::RefCell<Option<fastrand::Rng>> = const { std::cell::RefCell::new(None) };
}

impl Random for SystemRandom {
    /// # Panics
    /// When the operating system has no randomness: nothing made without it would be safe.
    fn fill(&mut self, bytes: &mut [u8]) {
        #[cfg(feature = "simulation")]
        if DRAWN.with_borrow_mut(|drawn| drawn.as_mut().map(|drawn| drawn.fill(bytes)).is_some()) {
            return;
        }
        rand::fill(bytes);
    }
}
