//! The time of day by which gateways judge deadlines.

use std::{sync::OnceLock, time::SystemTime};

static SOURCE: OnceLock<fn() -> SystemTime> = OnceLock::new();

/// Makes the gateways of this process go by a node's time of day, which a wrong clock does not move. The first call counts.
pub fn follow(source: fn() -> SystemTime) {
    let _ = SOURCE.set(source);
}

/// The time of day; without [`follow`], the machine's.
pub fn now() -> SystemTime {
    SOURCE.get().map_or_else(SystemTime::now, |source| source())
}
