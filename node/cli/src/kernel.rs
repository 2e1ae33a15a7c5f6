//! Kernel settings of a node's process: page size and scheduling policy. Threads that start later inherit them.

use rustix::thread::{SecureComputingMode, secure_computing_mode};
use thread_priority::{
    NormalThreadSchedulePolicy::{Batch, Other},
    ThreadPriority, ThreadPriorityOsValue,
    ThreadSchedulePolicy::Normal,
};

/// Memory is taken from the kernel in pages of 4 KiB. The allocator asks for large ones, and so for all of what the
/// groups reserve for the worst case (some 2 MB each, of which an idle one uses a tenth). Where the kernel refuses, the
/// process needs more memory.
pub(super) fn small_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "large pages of memory cannot be switched off");
    }
}

/// Switches to `SCHED_BATCH` (sched(7)) as the key `batch_scheduling` says. A policy or a nice value that the operator
/// chose is kept.
pub(super) fn batch_scheduling(configured: Option<bool>) {
    // A filter may answer the call with SIGSYS, as systemd's `SystemCallFilter=~@resources` does.
    let is_unfiltered = || secure_computing_mode() == Ok(SecureComputingMode::Disabled);
    if !configured.unwrap_or_else(is_unfiltered) || !has_default_scheduling() {
        return;
    }
    let nice = ThreadPriority::Os(ThreadPriorityOsValue::default());
    let thread = thread_priority::thread_native_id();
    if let Err(error) = thread_priority::set_thread_priority_and_policy(thread, nice, Normal(Batch)) {
        tracing::info!(%error, "the kernel refuses batch scheduling: logins and publishes cost more CPU under load");
    }
}

fn has_default_scheduling() -> bool {
    thread_priority::thread_schedule_policy() == Ok(Normal(Other))
        && rustix::process::getpriority_process(None) == Ok(0)
}
