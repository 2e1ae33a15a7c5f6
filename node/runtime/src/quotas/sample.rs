//! Samples of a domain's counters: its message rate at this edge, and its load averages in the cluster.

use heronry_broker::quotas::{Figure, LOAD_MINUTES, Totals};

use super::PERIOD;

/// The samples over which the message rate is taken.
const RATE_SAMPLES: usize = 4;

/// The counters that have load averages.
const LOADS: [Figure; 7] = [
    Figure::PacketsReceived,
    Figure::PacketsSent,
    Figure::MessagesReceived,
    Figure::MessagesSent,
    Figure::MessagesDropped,
    Figure::BytesReceived,
    Figure::BytesSent,
];

/// What is remembered from one sample to the next.
#[derive(Debug, Default)]
pub(super) struct Sample {
    /// This edge's count of messages at the last samples, oldest first.
    messages: [u64; RATE_SAMPLES],
    /// This node's count of each of [`LOADS`] at the last sample, and that of the others once they have reported.
    counts: [(u64, Option<u64>); LOADS.len()],
    /// Their growth in a minute, for each period.
    loads: [[f64; LOAD_MINUTES.len()]; LOADS.len()],
}

impl Sample {
    /// Takes the sample of one [`PERIOD`].
    pub(super) fn take(&mut self, totals: &Totals) {
        let messages = totals.here(Figure::MessagesReceived);
        let lately = messages - std::mem::replace(&mut self.messages[0], messages);
        self.messages.rotate_left(1);
        let rate = (lately as f64 / (PERIOD * RATE_SAMPLES as u32).as_secs_f64()).ceil();
        totals.set(Figure::MessagesPerSecond, rate as i64);
        totals.set(Figure::SendingEdges, (lately > 0).into());
        for ((figure, last), loads) in LOADS.into_iter().zip(&mut self.counts).zip(&mut self.loads) {
            let (here, elsewhere) = (totals.here(figure), totals.elsewhere(figure));
            // The first report has all that happened before this node started. A node that ends takes its count along.
            let growth = here - last.0 + last.1.map_or(0, |last| elsewhere.saturating_sub(last));
            *last = (here, (elsewhere > 0).then_some(elsewhere));
            if growth == 0 && *loads == [0.0; LOAD_MINUTES.len()] {
                continue;
            }
            let per_minute = growth as f64 * 60.0 / PERIOD.as_secs_f64();
            for (period, (load, minutes)) in loads.iter_mut().zip(LOAD_MINUTES).enumerate() {
                let kept = (-PERIOD.as_secs_f64() / f64::from(minutes * 60)).exp();
                let average = *load * kept + per_minute * (1.0 - kept);
                *load = if average < 0.005 { 0.0 } else { average };
                totals.set_load(figure, period, (*load * 100.0).round() as i64);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_flow_gives_its_rate_and_its_load_and_silence_ends_both() {
        let (totals, mut sample) = (Totals::default(), Sample::default());
        for _ in 0..2400 {
            totals.add(Figure::MessagesReceived, 5);
            sample.take(&totals);
        }
        assert_eq!(totals.get(Figure::MessagesPerSecond), 10);
        assert_eq!(totals.load(Figure::MessagesReceived, 0), 60_000);
        assert!((40_000..50_000).contains(&totals.load(Figure::MessagesReceived, 2)));
        (0..2400).for_each(|_| sample.take(&totals));
        assert_eq!(totals.get(Figure::MessagesPerSecond), 0);
        assert_eq!(totals.load(Figure::MessagesReceived, 0), 0);
    }
}
