//! Two live writers of one sink: a cluster that is restored from a backup, and its original.
//!
//! They meet only in the target. Each leaves a mark on what it writes there, and looks for the other's.

use std::time::UNIX_EPOCH;

#[cfg(any(feature = "kafka", feature = "s3"))]
use crate::Context;

/// The name of a mark, as a header or in metadata.
#[cfg(any(feature = "kafka", feature = "s3"))]
pub(crate) const MARK: &str = "heronry-writer";

/// A copy counts as running for so long after it has written, in microseconds.
const RUNS_FOR: u64 = 300_000_000;

/// What a sink has seen of its copies. Times are microseconds since the Unix epoch.
pub(crate) struct Writers {
    /// When this cluster was restored; 0 for the original.
    restored_at: u64,
    other_wrote_at: u64,
}

impl Writers {
    #[cfg(any(feature = "kafka", feature = "s3"))]
    pub(crate) fn of(context: &Context) -> Self {
        Self::since(context.cluster.restores().pop().unwrap_or_default())
    }

    /// For a copy that has parted from the others at that time.
    pub(crate) const fn since(restored_at: u64) -> Self {
        Self {
            restored_at,
            other_wrote_at: 0,
        }
    }

    /// Another copy has written at that time. It counts only if this one existed then.
    pub(crate) fn other_wrote(&mut self, at: u64) {
        if at > self.restored_at {
            self.other_wrote_at = self.other_wrote_at.max(at);
        }
    }

    /// Takes a [`mark`] that was found in the target. Own ones, and those of other sinks, are passed over.
    #[cfg(any(feature = "kafka", feature = "s3"))]
    pub(crate) fn found(&mut self, context: &Context, mark: &str) {
        let rest = mark.strip_prefix(&format!("{} {} ", context.sink, context.stream_id));
        if let Some((copy, at)) = rest.and_then(|rest| rest.split_once(' '))
            && copy.parse() != Ok(context.copy())
        {
            self.other_wrote(at.parse::<u64>().unwrap_or_default().min(now()));
        }
    }

    /// See [`Target::warning`](crate::Target::warning).
    pub(crate) fn warning(&self) -> Option<String> {
        let sentence = "it writes, and so does the same sink of another cluster, since one is a copy of the other: \
                        `heronry sink pause` stops the one that should not";
        (now() < self.other_wrote_at.saturating_add(RUNS_FOR)).then(|| sentence.to_owned())
    }
}

/// A text that says which copy of which sink writes now.
#[cfg(any(feature = "kafka", feature = "s3"))]
pub(crate) fn mark(context: &Context) -> String {
    format!("{} {} {} {}", context.sink, context.stream_id, context.copy(), now())
}

/// The time of a write.
pub(crate) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}
