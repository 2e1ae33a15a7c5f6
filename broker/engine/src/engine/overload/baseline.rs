//! Baseline of commit times: the time that disks and links need without a queue, which no refusal shortens.

use std::time::Duration;

/// A slower commit moves the baseline by this part of the difference.
const RISE: u32 = 32;

/// How long a shard that sheds load must have admitted the minimum before its baseline rises.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a commit has waited for, besides disks and links.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    Nothing,
    /// The shard admits the minimum, but shares the processor with refusals and with other shards.
    Processor,
    Queue,
}

/// The baseline falls at once, and rises only by commits that had no queue before them.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    time: Duration,
    /// The start of the current run of slower commits with [`Wait::Processor`], and the fastest of them.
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
