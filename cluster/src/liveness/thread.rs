//! The thread of liveness, which sends and answers the pings of a process. It does nothing else and sleeps most of the
//! time, so the kernel runs it soon however busy the other threads are.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::blocking::is_simulated;

static THREAD: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let mut builder = Builder::new_multi_thread();
    let started = builder.worker_threads(1).thread_name("liveness").enable_all().build();
    started
        .inspect_err(|error| tracing::warn!(%error, "pings get no thread of their own"))
        .ok()
});

/// Starts the thread for pings now rather than on its first use, so that it keeps the scheduling policy that the caller
/// has at present.
pub fn start_liveness_thread() {
    LazyLock::force(&THREAD);
}

/// Its runtime; in a simulation that of the caller.
pub(crate) fn handle() -> Handle {
    let own = if is_simulated() { None } else { THREAD.as_ref() };
    own.map_or_else(Handle::current, |runtime| runtime.handle().clone())
}
