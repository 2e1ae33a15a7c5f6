//! How long a commit takes without a queue: what disks and links need, and no refusal shortens.

use std::time::Duration;

/// A slower commit moves the baseline by this part of the difference.
const RISE: u32 = 32;

/// How long a shard that sheds load must have admitted the least before its baseline rises.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a commit has waited for, besides disks and links.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    Nothing,
    /// Its shard admits the least, but shares the processor with refusals and with other shards.
    Processor,
    Queue,
}

/// It falls at once, and rises only by commits that had no queue before them.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    time: Duration,
    /// Since when all commits were of [`Wait::Processor`] and slower, and the fastest of them.
    slow: Option<(Duration, Duration)>,
}

impl Baseline {
    pub(super) fn get(&self) -> Duration {
        self.time
    }

    /// Takes note of a commit.
    pub(super) fn follow(&mut self, took: Duration, wait: Wait, now: Duration) {
        let slow = self.slow.take();
        match wait {
            _ if took < self.time => self.time = took,
            Wait::Nothing => self.time += (took - self.time) / RISE,
            // If these counted one by one, shards would raise each other's baselines, and so their limits, without end.
            Wait::Processor => {
                let (since, fastest) = slow.map_or((now, took), |(since, fastest)| (since, fastest.min(took)));
                if now < since + PATIENCE {
                    self.slow = Some((since, fastest));
                } else {
                    self.time = fastest;
                }
            }
            Wait::Queue => {}
        }
    }
}
