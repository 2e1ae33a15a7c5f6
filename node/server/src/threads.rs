//! Threads for one purpose, apart from those for others, so that none starves another.

use heronry_node_config::StartError;
use heronry_node_runtime::{links::flush_now, shard::tell_now};
use tokio::runtime::{Builder, Handle, Runtime};

use super::platform::Run;

/// A runtime that may be dropped anywhere; what still runs on it is dropped too.
pub(super) enum Threads {
    Own(Option<Runtime>),
    /// Nothing ends with this.
    #[cfg(test)]
    Others(Handle),
}

impl Threads {
    /// Starts `count` threads that serve sockets. What they have for shards and other nodes leaves before they rest.
    pub(super) fn of_edge(run: Run, count: usize) -> Result<Self, StartError> {
        let mut builder = Builder::new_multi_thread();
        Self::start(run, builder.enable_all().on_thread_park(send_deferred), "edge", count)
    }

    /// Starts the threads for the links and groups of a node that is only a core.
    pub(super) fn of_links(run: Run) -> Result<Self, StartError> {
        let mut builder = Builder::new_multi_thread();
        builder.enable_all().on_thread_park(send_deferred);
        // Each group that takes a snapshot waits for the disk on a thread.
        Self::start_with(run, &mut builder, "link", (link_threads(), 512))
    }

    /// Starts `count` threads that evaluate; there are no sockets for them.
    pub(super) fn of_shards(run: Run, count: usize) -> Result<Self, StartError> {
        Self::start(run, Builder::new_multi_thread().enable_time(), "shard", count)
    }

    fn start(run: Run, builder: &mut Builder, name: &str, count: usize) -> Result<Self, StartError> {
        Self::start_with(run, builder, name, (count, 8))
    }

    /// Starts so many threads, and allows so many more that wait.
    fn start_with(
        run: Run,
        builder: &mut Builder,
        name: &str,
        (count, waiting): (usize, usize),
    ) -> Result<Self, StartError> {
        match run {
            Run::Apart => {}
            #[cfg(test)]
            Run::Together => return Ok(Self::Others(Handle::current())),
        }
        let runtime = builder
            .worker_threads(count.max(1))
            .max_blocking_threads(waiting)
            .thread_name(name)
            .build()
            .map_err(|error| StartError::Failed(format!("threads cannot be started: {error}")))?;
        Ok(Self::Own(Some(runtime)))
    }

    /// Starts `count` threads for gateways, which also derive keys from passwords.
    pub(super) fn of_gateways(count: usize) -> Result<Self, StartError> {
        Self::start(Run::Apart, Builder::new_multi_thread().enable_all(), "gateway", count)
    }

    /// Starts `count` threads for sinks.
    pub(super) fn of_sinks(count: usize) -> Result<Self, StartError> {
        Self::start(Run::Apart, Builder::new_multi_thread().enable_all(), "sink", count)
    }

    /// Runs `work` on these threads.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, StartError> {
        let done = self.handle()?.spawn(work).await;
        done.map_err(|error| StartError::Failed(format!("a part of the node did not start: {error}")))
    }

    pub(super) fn handle(&self) -> Result<Handle, StartError> {
        let handle = match self {
            Self::Own(runtime) => runtime.as_ref().map(|runtime| runtime.handle().clone()),
            #[cfg(test)]
            Self::Others(handle) => Some(handle.clone()),
        };
        handle.ok_or_else(|| StartError::Failed("threads have ended".to_owned()))
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        match self {
            Self::Own(runtime) => runtime.take().into_iter().for_each(Runtime::shutdown_background),
            #[cfg(test)]
            Self::Others(_) => {}
        }
    }
}

/// How many threads serve links to other nodes: half as many as the process may use processors, for edges and shards have
/// as much to do with each message, and a thread too many is woken for nothing.
pub fn link_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| (processors.get() / 2).max(1))
}

/// Sends what this thread has for shards and other nodes.
fn send_deferred() {
    tell_now();
    flush_now();
}
