//! The tests that every kind of target passes: it neither loses, multiplies nor stalls.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Context, Position, Problem, Record, Settings, open,
    testing::{Memory, batch, context, record, settle},
};

/// The payload that each target refuses. Any other is its record's time.
pub(crate) const BAD: &str = "bad-payload";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    RefusesBad,
    /// In the words with which it refuses a bad one, if it has such words.
    RefusesAll,
    Unavailable,
}

/// The other end of a sink.
pub(crate) trait Stand {
    /// Makes it behave so, and returns the settings of a sink to it.
    async fn behave(&mut self, mode: Mode) -> Settings;

    /// The payloads that it has taken, in order.
    async fn taken(&mut self) -> Vec<u64>;
}

#[derive(Default)]
struct Sink {
    cluster: Arc<Memory>,
    stream: Vec<Record>,
    position: Position,
    dead_letters: BTreeSet<u64>,
}

impl Sink {
    /// Adds a bad record for each `x`, and a good one for each `o`.
    fn record(&mut self, kinds: &str) {
        for (at, kind) in (self.stream.len() as u64 + 1..).zip(kinds.chars()) {
            let payload = if kind == 'x' { BAD.to_owned() } else { at.to_string() };
            self.stream.push(record(at, "t", payload));
        }
    }

    /// One connection of a pump, with batches of this size.
    async fn attempt(&mut self, settings: Settings, size: usize) -> Result<(), Problem> {
        let (position, sink) = (self.position.clone(), context(settings, &self.cluster));
        let mut target = open(Context { position, ..sink }).await?;
        if let Some(resumed) = target.resumed() {
            assert_eq!(resumed.through, self.position);
        }
        let mut chunks = self.stream[self.position[&0] as usize..].chunks(size);
        while let Some(records) = chunks.next() {
            let batch = batch(records.to_vec());
            let written = match chunks.len() {
                0 => settle(&mut *target, &batch).await?,
                _ => target.write(&batch).await?,
            };
            self.position.extend(written.through);
            self.dead_letters.extend(written.rejected.iter().map(|it| it.id.at));
        }
        Ok(())
    }

    /// Checks that all good records arrive in order, but for so many witnesses once, and all bad ones are dead letters.
    async fn catch_up(&mut self, stand: &mut impl Stand, size: usize, witnesses: usize) {
        self.attempt(stand.behave(Mode::RefusesBad).await, size).await.unwrap();
        let times = |is_bad| {
            self.stream
                .iter()
                .filter(move |it| (it.payload == BAD) == is_bad)
                .map(|it| it.id.at)
        };
        assert_eq!(self.position[&0], self.stream.len() as u64);
        assert_eq!(self.dead_letters, times(true).collect());
        let mut taken = stand.taken().await;
        assert!(taken.len() <= times(false).count() + witnesses, "{taken:?}");
        taken.dedup();
        assert_eq!(taken, Vec::from_iter(times(false)));
    }
}

pub(crate) async fn run(mut stand: impl Stand) {
    let mut sink = Sink {
        position: Position::from([(0, 0)]),
        ..Sink::default()
    };
    // The first batch that the target ever gets is bad as a whole.
    sink.record("xxxxoxox");
    sink.catch_up(&mut stand, 4, 0).await;

    for (mode, count) in [(Mode::RefusesAll, 1), (Mode::RefusesAll, 40), (Mode::Unavailable, 3)] {
        sink.record(&"o".repeat(count));
        let before = (sink.position.clone(), sink.dead_letters.clone());
        sink.attempt(stand.behave(mode).await, 30).await.unwrap_err();
        assert_eq!((sink.position.clone(), sink.dead_letters.clone()), before, "{mode:?}");
        sink.catch_up(&mut stand, 30, 0).await;
    }

    sink.record(&format!("o{}o", "x".repeat(45)));
    sink.catch_up(&mut stand, 20, 3).await;
}
